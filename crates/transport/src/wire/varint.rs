//! Unsigned varints, as Kafka's compact arrays and Protocol Buffers have them.

use super::sink::Sink;

pub(crate) fn put_varint(out: &mut impl Sink, mut value: u32) {
    while value >= 0x80 {
        out.add(&[value as u8 | 0x80]);
        value >>= 7;
    }
    out.add(&[value as u8]);
}
