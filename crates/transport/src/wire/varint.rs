//! Unsigned varints, as Kafka's compact arrays and Protocol Buffers have them.

use super::sink::Sink;
use storage::varint::put_unsigned;

pub(crate) fn put_varint(out: &mut impl Sink, value: u32) {
    put_unsigned(value.into(), |byte| out.add(&[byte]));
}
