//! The deadline of a request between nodes. TCP can deliver a request long after its sender has given up and sent newer
//! ones, which it would undo. A node therefore executes no request whose deadline has passed.
//!
//! Nodes share no clock, so a deadline counts the milliseconds since the receiver accepted the connection:
//!
//! ```text
//!   request, negative correlation id ─►
//!                                    ◄─    refusal, with the age of the connection
//!   request, deadline                ─►    executed, or refused in the same way if it is late
//! ```
//! Both values are a tagged field of the header. In a request it follows the [`NodeIdentity`].

use super::ResponseFrame;
use super::header::find_tagged_field;
use super::node_identity::NodeIdentity;
use std::time::Duration;

const TAG: u32 = 10_001;
/// That tag as a varint, and the length of the value.
const FIELD: [u8; 3] = [0x91, 0x4e, 8];
/// The offsets of the correlation id and of the tagged fields in the request of a node.
const CORRELATION_ID_AT: usize = 4;
const TAGGED_FIELDS_AT: usize = 10;

/// Turns the id of a request into one that asks for the age of the connection.
pub fn asking_for_age(correlation_id: i32) -> i32 {
    correlation_id | i32::MIN
}

/// The end of the header of a request with a deadline.
pub fn tagged_fields(to: &NodeIdentity, deadline: Duration) -> Vec<u8> {
    [&[2], &to.tagged_fields()[1..], &field(deadline)].concat()
}

/// The deadline of a request with a [`NodeIdentity`]. One that asks for the age is always late. `frame` lacks its
/// length.
pub fn in_request(frame: &[u8]) -> Option<Duration> {
    let asks = frame.get(CORRELATION_ID_AT).is_some_and(|high| high.cast_signed() < 0);
    if asks { Some(Duration::ZERO) } else { read(frame.get(TAGGED_FIELDS_AT..)?) }
}

/// The response to a late request on a connection of this age.
pub fn refusal(correlation_id: i32, age: Duration) -> ResponseFrame {
    ResponseFrame::without_body(correlation_id, &[&[1], &field(age)[..]].concat())
}

/// The age of the connection, or `None` for any other response. `frame` lacks its length.
pub fn age_in_refusal(frame: &[u8]) -> Option<Duration> {
    read(frame.get(4..)?)
}

fn field(time: Duration) -> Vec<u8> {
    [&FIELD[..], &(time.as_millis() as u64).to_be_bytes()].concat()
}

fn read(mut tagged_fields: &[u8]) -> Option<Duration> {
    let value = find_tagged_field(&mut tagged_fields, TAG).ok()??;
    Some(Duration::from_millis(u64::from_be_bytes(value.try_into().ok()?)))
}
