//! Avro's container files, as far as manifests need them. Drave reads back only a JSON value in their header.

use bytes::Bytes;
use common::types::Uuid;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use storage::varint::{self, VarintError, put_zigzag};

const MAGIC: &[u8] = b"Obj\x01";
/// The first key of the header.
const OWN_KEY: &str = "drave";

/// Records in Avro's binary encoding.
#[derive(Default)]
pub(super) struct AvroRecords {
    encoded: Vec<u8>,
    count: i64,
}

impl AvroRecords {
    pub fn begin_record(&mut self) {
        self.count += 1;
    }

    /// Also an `int`, the branch of a union, and the length of an array.
    pub fn long(&mut self, value: i64) {
        put_zigzag(&mut self.encoded, value);
    }

    pub fn bytes(&mut self, value: impl AsRef<[u8]>) {
        self.long(value.as_ref().len() as i64);
        self.encoded.extend(value.as_ref());
    }

    pub fn into_file(self, schema: &Value, header: &[(&str, String)], own: &impl Serialize) -> Bytes {
        let (mut file, marker) = (AvroRecords { encoded: MAGIC.into(), count: 0 }, Uuid::new_v4());
        let own = serde_json::to_string(own).unwrap_or_default();
        let fixed = [(OWN_KEY, own), ("avro.schema", schema.to_string()), ("avro.codec", "null".into())];
        file.long((fixed.len() + header.len()) as i64);
        for (key, value) in fixed.iter().chain(header) {
            file.bytes(key);
            file.bytes(value);
        }
        file.long(0);
        file.encoded.extend(marker.as_bytes());
        if self.count > 0 {
            file.long(self.count);
            file.bytes(self.encoded);
            file.encoded.extend(marker.as_bytes());
        }
        file.encoded.into()
    }
}

/// The value `own` of [`AvroRecords::into_file`].
pub(super) fn own_value<T: DeserializeOwned>(file: &[u8]) -> Option<T> {
    let mut rest = file.strip_prefix(MAGIC)?;
    read_long(&mut rest)?;
    read_bytes(&mut rest).filter(|key| *key == OWN_KEY.as_bytes())?;
    serde_json::from_slice(read_bytes(&mut rest)?).ok()
}

fn read_long(input: &mut &[u8]) -> Option<i64> {
    varint::zigzag::<VarintError>(64, varint::bytes_of(input)).ok()
}

fn read_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::try_from(read_long(input)?).ok()?;
    input.split_off(..len)
}
