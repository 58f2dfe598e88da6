//! ConsumerGroupHeartbeat requests without news, and their responses. Each member of a stable group sends one every few
//! seconds. By then the codec for all messages has left the processor's caches, and takes longer than the rest.

use bytes::{Buf, BufMut, BytesMut};
use std::time::Duration;

use super::codec::put_response_header;
use super::header::take_compact;
use super::response::ResponseFrame;
use super::varint::put_varint;

/// The end of a request by version: no rack, rebalance timeout, topics, regular expression (version 1), assignor,
/// partitions or tagged fields.
const REQUEST_ENDS: [&[u8]; 2] =
    [&[0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0], &[0, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0]];
/// No throttle time, no error, no message.
const RESPONSE_START: [u8; 7] = [0; 7];
/// No assignment, no tagged fields.
const RESPONSE_END: [u8; 2] = [0xff, 0];
/// Bytes of a response besides the member id, at most.
const RESPONSE_LEN: usize = 32;

/// A heartbeat that only names its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BareHeartbeat<'a> {
    pub group: &'a str,
    pub member: &'a str,
    pub epoch: i32,
    /// Static members (KIP-345) send it with every heartbeat.
    pub instance: Option<&'a str>,
}

impl BareHeartbeat<'_> {
    /// `None` for a body of any other form.
    pub fn read(mut body: &[u8], version: i16) -> Option<BareHeartbeat<'_>> {
        let group = take_nullable(&mut body)??;
        let member = take_nullable(&mut body)??;
        let epoch = body.try_get_i32().ok()?;
        let instance = take_nullable(&mut body)?;
        let end = REQUEST_ENDS.get(usize::try_from(version).ok()?)?;
        (body == *end).then_some(BareHeartbeat { group, member, epoch, instance })
    }

    /// Encodes the response that confirms the member's epoch. It is the same in all versions.
    pub fn response(&self, correlation_id: i32, interval: Duration) -> ResponseFrame {
        let mut buf = BytesMut::with_capacity(RESPONSE_LEN + self.member.len());
        put_response_header(&mut buf, 0, correlation_id, true);
        buf.put_slice(&RESPONSE_START);
        put_varint(&mut buf, self.member.len() as u32 + 1);
        buf.put_slice(self.member.as_bytes());
        buf.put_i32(self.epoch);
        buf.put_i32(interval.as_millis() as i32);
        buf.put_slice(&RESPONSE_END);
        ResponseFrame::around_records(buf, vec![])
    }
}

/// A compact string, which may be null. `None` if it is malformed, or longer than the protocol allows.
fn take_nullable<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a str>> {
    let Some(bytes) = take_compact(rest).ok()? else { return Some(None) };
    str::from_utf8(bytes).ok().filter(|text| text.len() <= i16::MAX as usize).map(Some)
}
