//! The records of a schedule topic.

use super::content::RecordContent;
use super::pending::aside_fields;
use common::timing::{is_cancellation, stored_due};
use common::types::Offset;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

/// The hash of a key. It has so many bits that two keys never share one in practice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyHash([u64; 2]);

/// A record by its due time, which is the order of deliveries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct DueRecord {
    /// In milliseconds since the epoch.
    pub due: i64,
    pub offset: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ScheduledRecord {
    pub at: DueRecord,
    pub timestamp: i64,
    pub key: Option<KeyHash>,
    /// The record has a key and nothing else: earlier records with this key that still wait are not delivered.
    pub is_cancellation: bool,
    /// A header has no valid time, and the record is due at once. Produce rejects such records in a schedule topic.
    pub is_malformed: bool,
    pub is_set_aside: bool,
    /// The key that the record had before it was set aside. It cancels the record too.
    pub original_key: Option<KeyHash>,
}

impl KeyHash {
    pub fn of(key: &[u8]) -> KeyHash {
        let hash = XxHash3_128::oneshot(key);
        KeyHash([(hash >> 64) as u64, hash as u64])
    }
}

impl DueRecord {
    pub const MIN: DueRecord = DueRecord { due: i64::MIN, offset: Offset::MIN };
    pub const MAX: DueRecord = DueRecord { due: i64::MAX, offset: Offset::MAX };
}

impl ScheduledRecord {
    pub fn of(offset: Offset, content: &RecordContent<'_>) -> ScheduledRecord {
        let headers = content.headers.iter().copied();
        let due = stored_due(content.timestamp, headers.clone());
        let aside = due.and_then(|due| aside_fields(due, content));
        ScheduledRecord {
            at: DueRecord { due: due.unwrap_or(content.timestamp), offset },
            timestamp: content.timestamp,
            key: content.key.map(KeyHash::of),
            is_cancellation: is_cancellation(content.key, content.value, headers),
            is_malformed: due.is_none(),
            is_set_aside: aside.is_some(),
            original_key: aside.and_then(|(_, _, key)| key).map(KeyHash::of),
        }
    }

    /// The keys whose cancellation removes the record.
    pub(super) fn keys(&self) -> impl Iterator<Item = KeyHash> {
        self.key.into_iter().chain(self.original_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::timing::{DELAY, DELIVER_AT};
    use storage::batch::Header;

    fn parsed(value: Option<&[u8]>, headers: &[Header<'_>]) -> ScheduledRecord {
        let content = RecordContent { timestamp: 1_000, key: Some(b"key"), value, headers: headers.to_vec() };
        ScheduledRecord::of(0, &content)
    }

    #[test]
    fn headers_name_a_time_or_a_delay() {
        let header = |name: &'static [u8], value: &'static str| (name, Some(value.as_bytes()));
        let cases: [(&[Header<'_>], i64, bool); 11] = [
            (&[], 1_000, false),
            (&[header(DELAY, "1h")], 1_000, true),
            (&[header(DELAY, "500"), header(DELAY, "900")], 1_500, false),
            (&[header(DELIVER_AT, "7000"), header(DELAY, "500")], 7_000, false),
            (&[header(DELAY, "500")], 1_500, false),
            (&[header(DELIVER_AT, " 7000 ")], 7_000, false),
            (&[header(DELAY, "500"), header(DELIVER_AT, "7000")], 7_000, false),
            (&[header(DELAY, "9223372036854775807")], i64::MAX, false),
            (&[header(DELAY, "-1")], 1_000, true),
            (&[header(DELIVER_AT, "tomorrow")], 1_000, true),
            (&[(DELAY, None)], 1_000, true),
        ];
        for (headers, due, is_malformed) in cases {
            let record = parsed(Some(b"value"), headers);
            assert_eq!((record.at.due, record.is_malformed), (due, is_malformed), "{headers:?}");
        }
    }

    #[test]
    fn a_key_without_value_and_time_is_a_cancellation() {
        assert!(parsed(None, &[]).is_cancellation);
        assert!(!parsed(Some(b""), &[]).is_cancellation);
        assert!(!parsed(None, &[(DELAY, Some(b"1"))]).is_cancellation);
    }
}
