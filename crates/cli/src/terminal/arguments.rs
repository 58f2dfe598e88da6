//! Parsers for the values of options that several commands have.

use common::types::Uuid;
use storage::compress::Codec;
use storage::kafka_uuid;

pub fn assignment(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    pair.map(|(key, value)| (key.into(), value.into())).ok_or_else(|| "expected key=value".into())
}

pub fn topic_id(text: &str) -> Result<Uuid, String> {
    kafka_uuid::decode(text).ok_or_else(|| "expected a 22-character topic id".into())
}

pub fn codec(text: &str) -> Result<Codec, String> {
    Codec::from_name(text).ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".into())
}
