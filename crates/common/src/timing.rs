//! Record headers with times: the due time in a schedule topic, and the time to live in a share group.
//!
//! The meaning of a stored record must never change, because the progress of a schedule refers to due times. Stored
//! headers are therefore read in one way by all releases: whole milliseconds, from the first header of a name. Produce
//! accepts more forms and lets the last header win, and rewrites such records before it stores them ([`TimingRules`]).

mod mistakes;
mod rules;
#[cfg(test)]
mod tests;
mod text;

pub use mistakes::{TimingMistake, acceptable_due, meant_time};
pub use rules::{CheckedBatch, RecordFault, TargetRules, TimingError, TimingRules, max_encoded_size};

use std::str::FromStr;
use std::time::Duration;
use storage::batch::Header;

/// The due time, in milliseconds since the epoch.
pub const DELIVER_AT: &[u8] = b"drave.deliver.at";
/// The time from the record's timestamp to its delivery, in milliseconds.
pub const DELAY: &[u8] = b"drave.delay.ms";
/// The time from the record's timestamp to its expiry, in milliseconds.
pub const TTL: &[u8] = b"drave.ttl.ms";

/// The headers that set the due time, in their order of precedence in a stored record.
const DUE_HEADERS: &[&[u8]] = &[DELIVER_AT, DELAY];

#[inline]
pub fn is_due_header(name: &[u8]) -> bool {
    DUE_HEADERS.contains(&name)
}

/// Whether a record of a schedule topic cancels the earlier ones with its key. With a due time it is a tombstone for a
/// compacted target instead.
pub fn is_cancellation<'a>(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    mut headers: impl Iterator<Item = Header<'a>>,
) -> bool {
    key.is_some() && value.is_none() && !headers.any(|(name, _)| is_due_header(name))
}

/// The due time of a stored record, in milliseconds since the epoch. `None` if its header is malformed.
pub fn stored_due<'a>(timestamp: i64, headers: impl Iterator<Item = Header<'a>> + Clone) -> Option<i64> {
    let Some((name, value)) = stored_header(DUE_HEADERS, &headers) else { return Some(timestamp) };
    let time = stored_number::<i64>(value).filter(|time| *time >= 0)?;
    Some(if name == DELAY { timestamp.saturating_add(time) } else { time })
}

/// The time to live of a stored record. A malformed header has no effect.
pub fn stored_ttl<'a>(headers: impl Iterator<Item = Header<'a>> + Clone) -> Option<Duration> {
    let (_, value) = stored_header(&[TTL], &headers)?;
    stored_number(value).map(Duration::from_millis)
}

fn stored_header<'a>(
    names: &[&[u8]],
    headers: &(impl Iterator<Item = Header<'a>> + Clone),
) -> Option<Header<'a>> {
    names.iter().find_map(|wanted| headers.clone().find(|(name, _)| name == wanted))
}

fn stored_number<T: FromStr>(value: Option<&[u8]>) -> Option<T> {
    std::str::from_utf8(value?).ok()?.trim().parse().ok()
}
