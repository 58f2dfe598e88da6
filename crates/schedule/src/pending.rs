//! A pending record outside of its batch, and the form in which it is set aside.

use super::content::RecordContent;
use super::record::DueRecord;
use common::timing::{DELIVER_AT, acceptable_due, is_due_header, max_encoded_size};
use storage::batch::{BatchHeader, Header, Record};
use storage::compress::Codec;

/// The due time of a record that is set aside.
pub(super) const NEVER: i64 = i64::MAX;
/// The start of its key. The original due time and offset follow.
const ASIDE_PREFIX: &str = "drave.set.aside:";
/// Its first two headers.
const ASIDE_REASON: &[u8] = b"drave.set.aside.reason";
const ASIDE_KEY: &[u8] = b"drave.set.aside.key";

/// A record without its scheduling headers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PendingRecord {
    /// In milliseconds since the epoch.
    pub timestamp: i64,
    /// The codec of its batch.
    pub codec: Codec,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// A record that the target has rejected.
///
/// It is stored as a copy that is never due, under a key of its own. Every release keeps such a record, and a
/// cancellation of that key removes it and no other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAsideRecord {
    /// The due time and offset that the record had.
    pub at: DueRecord,
    pub reason: String,
    pub record: PendingRecord,
}

impl PendingRecord {
    pub fn of(batch: &BatchHeader, content: &RecordContent<'_>) -> PendingRecord {
        let headers = content.headers.iter().copied();
        PendingRecord::new(batch, content.timestamp, content.key, content.value, headers)
    }

    /// `None` for a control record that is no copy.
    pub(super) fn in_batch(batch: &BatchHeader, record: &Record<'_>) -> Option<PendingRecord> {
        if batch.attributes.is_control() {
            return Some(PendingRecord::of(batch, &RecordContent::of(batch, record)?));
        }
        Some(PendingRecord::new(batch, record.timestamp, record.key, record.value, record.headers))
    }

    fn new<'a>(
        batch: &BatchHeader,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        stored_headers: impl Iterator<Item = Header<'a>>,
    ) -> PendingRecord {
        let kept = stored_headers.filter(|(name, _)| !is_due_header(name));
        let headers = kept.map(|(name, value)| (name.to_vec(), value.map(<[u8]>::to_vec))).collect();
        let (key, value) = (key.map(<[u8]>::to_vec), value.map(<[u8]>::to_vec));
        let codec = batch.attributes.codec().unwrap_or_default();
        PendingRecord { timestamp, codec, key, value, headers }
    }

    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> + Clone {
        self.headers.iter().map(|(name, value)| (&**name, value.as_deref()))
    }

    /// The record for a schedule topic. `due` is in milliseconds since the epoch.
    #[must_use]
    pub fn due_at(mut self, due: i64) -> PendingRecord {
        self.headers.push((DELIVER_AT.to_vec(), Some(acceptable_due(due).to_string().into_bytes())));
        self
    }

    pub fn content(&self) -> RecordContent<'_> {
        let (key, value) = (self.key.as_deref(), self.value.as_deref());
        RecordContent { timestamp: self.timestamp, key, value, headers: self.headers().collect() }
    }

    /// An upper bound for its bytes in an uncompressed batch.
    pub(super) fn size(&self) -> usize {
        max_encoded_size(self.key.as_deref(), self.value.as_deref(), self.headers())
    }
}

impl SetAsideRecord {
    /// `None` if the stored record is not one that was set aside.
    pub fn of(due: i64, stored: &PendingRecord) -> Option<SetAsideRecord> {
        let (at, reason, key) = aside_fields(due, &stored.content())?;
        let mut record = PendingRecord { key: key.map(<[u8]>::to_vec), ..stored.clone() };
        record.headers.drain(..2);
        Some(SetAsideRecord { at, reason: String::from_utf8_lossy(reason).into_owned(), record })
    }

    /// The key whose cancellation removes the record.
    pub fn stored_key(&self) -> Vec<u8> {
        format!("{ASIDE_PREFIX}{}:{}", self.at.due, self.at.offset).into_bytes()
    }

    /// The due time and offset in a [`SetAsideRecord::stored_key`].
    pub fn place_in_key(key: &[u8]) -> Option<DueRecord> {
        let (due, offset) = std::str::from_utf8(key).ok()?.strip_prefix(ASIDE_PREFIX)?.split_once(':')?;
        Some(DueRecord { due: due.parse().ok()?, offset: offset.parse().ok()? })
    }

    pub fn into_stored(mut self) -> PendingRecord {
        let key = self.record.key.replace(self.stored_key());
        let added = [(ASIDE_REASON.to_vec(), Some(self.reason.into_bytes())), (ASIDE_KEY.to_vec(), key)];
        self.record.headers.splice(..0, added);
        self.record.due_at(NEVER)
    }
}

/// The original due time and offset, the reason, and the original key.
type AsideFields<'a> = (DueRecord, &'a [u8], Option<&'a [u8]>);

pub(super) fn aside_fields<'a>(due: i64, stored: &RecordContent<'a>) -> Option<AsideFields<'a>> {
    let (NEVER, &[(ASIDE_REASON, Some(reason)), (ASIDE_KEY, key), ..]) = (due, &stored.headers[..]) else {
        return None;
    };
    Some((SetAsideRecord::place_in_key(stored.key?)?, reason, key))
}
