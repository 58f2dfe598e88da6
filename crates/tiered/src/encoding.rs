//! The stored form of objects: a format version, the fields, and a CRC of both. Each kind has versions of its own.
//!
//! The fields are not self-describing, so those of a released version never change.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The version of the kinds that have only one, such as footers.
const FIRST_VERSION: u8 = 1;

/// A kind of object with several versions.
pub trait VersionedObject: Sized {
    /// Chooses the version for [`StoredFields::encode`].
    fn to_stored(&self) -> Bytes;

    /// `None` for an unknown version.
    fn from_stored(fields: StoredFields<'_>) -> Option<Self>;
}

/// The contents of an object whose CRC is correct.
pub struct StoredFields<'a> {
    pub version: u8,
    bytes: &'a [u8],
}

impl<'a> StoredFields<'a> {
    pub fn encode(version: u8, value: &impl Serialize) -> Bytes {
        let mut bytes = vec![version];
        postcard::to_extend(value, &mut bytes).expect("a vector can grow");
        bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
        bytes.into()
    }

    pub fn of(object: &'a [u8]) -> Option<StoredFields<'a>> {
        let (body, crc) = object.split_last_chunk::<4>()?;
        let (&version, bytes) = body.split_first()?;
        (crc32c::crc32c(body).to_be_bytes() == *crc).then_some(StoredFields { version, bytes })
    }

    pub fn decode<T: DeserializeOwned>(&self) -> Option<T> {
        postcard::from_bytes(self.bytes).ok()
    }

    /// Decodes the next fields.
    pub fn take<T: DeserializeOwned>(&mut self) -> Option<T> {
        let value;
        (value, self.bytes) = postcard::take_from_bytes(self.bytes).ok()?;
        Some(value)
    }
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    StoredFields::encode(FIRST_VERSION, value)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    StoredFields::of(bytes).filter(|fields| fields.version == FIRST_VERSION)?.decode()
}
