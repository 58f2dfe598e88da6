//! The stored form of heads and footers: a format version, the fields, and a CRC of both.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

const VERSION: u8 = 1;

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    let mut bytes =
        postcard::to_extend(value, vec![VERSION]).unwrap_or_else(|_| unreachable!("a vector can grow"));
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes.into()
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (body, crc) = bytes.split_last_chunk()?;
    let fields = body.strip_prefix(&[VERSION]).filter(|_| crc32c::crc32c(body).to_be_bytes() == *crc)?;
    postcard::from_bytes(fields).ok()
}
