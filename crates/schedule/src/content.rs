//! The content of a record, wherever it is in the log.

use serde::{Deserialize, Serialize};
use storage::batch::{BatchBuilder, BatchHeader, Header, Record};

/// Version 0 and type 17475 of a control record, each an i16. Its value is a [`RecordContent`].
const COPY: [u8; 4] = [0, 0, b'D', b'C'];

/// Logs have it: other fields would need another type of control record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordContent<'a> {
    /// In milliseconds since the epoch.
    pub timestamp: i64,
    #[serde(borrow)]
    pub key: Option<&'a [u8]>,
    #[serde(borrow)]
    pub value: Option<&'a [u8]>,
    #[serde(borrow)]
    pub headers: Vec<Header<'a>>,
}

impl<'a> RecordContent<'a> {
    /// `None` for a control record that is no copy.
    pub fn of(header: &BatchHeader, record: &Record<'a>) -> Option<RecordContent<'a>> {
        if header.attributes.is_control() {
            return postcard::from_bytes(record.value.filter(|_| record.key == Some(&COPY[..]))?).ok();
        }
        let Record { timestamp, key, value, headers, .. } = *record;
        Some(RecordContent { timestamp, key, value, headers: headers.collect() })
    }

    /// Adds a copy to a control batch of the same log.
    pub fn copy_to(&self, batch: &mut BatchBuilder, now_ms: i64) {
        let value = postcard::to_vec(self).expect("a vector has room");
        batch.push(now_ms, Some(&COPY), Some(&value), &[]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::{RawBatch, records};
    use storage::compress::Compression;

    #[test]
    fn a_copy_keeps_everything() {
        let content = RecordContent {
            timestamp: 70_000,
            key: Some(b"key"),
            value: None,
            headers: vec![(&b"a"[..], Some(&b"b"[..])), (&b"c"[..], None)],
        };
        let mut batch = BatchBuilder::new(Compression::NONE).control();
        content.copy_to(&mut batch, 1);
        let batch = RawBatch::first(&batch.finish().unwrap().to_bytes()).unwrap();
        let records = records(&batch, 1 << 20).unwrap();
        let copy = records.iter().next().unwrap().unwrap();
        assert_eq!(RecordContent::of(records.header(), &copy), Some(content));
        let bytes =
            [&[0xe0_u8, 0xc5, 8, 1, 3][..], b"key", &[0, 2, 1], b"a", &[1, 1], b"b", &[1], b"c", &[0]]
                .concat();
        assert_eq!(copy.value, Some(&bytes[..]));
    }
}
