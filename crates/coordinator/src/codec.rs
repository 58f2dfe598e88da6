//! Primitives of Kafka's record schemas, in the fixed and in the flexible (compact, tagged) encoding.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use common::types::Uuid;
use storage::varint::{self, VarintError};

/// Reads fields in order. Returns `None` if the bytes do not match the schema.
#[derive(Debug)]
pub struct SchemaReader {
    remaining: Bytes,
    /// The flexible encoding: lengths are varints, and structures end with tagged fields.
    pub flexible: bool,
}

impl SchemaReader {
    pub fn new(bytes: Bytes) -> Self {
        SchemaReader { remaining: bytes, flexible: false }
    }

    pub fn i8(&mut self) -> Option<i8> {
        self.remaining.try_get_i8().ok()
    }

    pub fn i16(&mut self) -> Option<i16> {
        self.remaining.try_get_i16().ok()
    }

    pub fn i32(&mut self) -> Option<i32> {
        self.remaining.try_get_i32().ok()
    }

    pub fn i64(&mut self) -> Option<i64> {
        self.remaining.try_get_i64().ok()
    }

    pub fn uuid(&mut self) -> Option<Uuid> {
        uuid(&self.nullable(16)??)
    }

    pub fn string(&mut self) -> Option<String> {
        self.nullable_string()?
    }

    /// The outer `None` means malformed, the inner one null.
    pub(crate) fn nullable_string(&mut self) -> Option<Option<String>> {
        let length = if self.flexible { self.varint_length()? } else { i64::from(self.i16()?) };
        match self.nullable(length)? {
            Some(bytes) => Some(Some(String::from_utf8(bytes.into()).ok()?)),
            None => Some(None),
        }
    }

    pub fn bytes(&mut self) -> Option<Bytes> {
        self.nullable_bytes()?
    }

    /// The outer `None` means malformed, the inner one null.
    pub(crate) fn nullable_bytes(&mut self) -> Option<Option<Bytes>> {
        let length = self.length()?;
        self.nullable(length)
    }

    /// The number of elements that follow. A count above the number of remaining bytes is malformed, which bounds what
    /// the caller allocates.
    pub fn array(&mut self) -> Option<usize> {
        self.nullable_array()?
    }

    /// The outer `None` means malformed, the inner one null.
    pub(crate) fn nullable_array(&mut self) -> Option<Option<usize>> {
        let Ok(count) = usize::try_from(self.length()?) else { return Some(None) };
        (count <= self.remaining.len()).then_some(Some(count))
    }

    /// Reads the tagged fields at the end of a flexible structure and passes each to `on_field`.
    pub fn tags(&mut self, mut on_field: impl FnMut(u32, &Bytes)) -> Option<()> {
        let count = if self.flexible { self.varint()? } else { 0 };
        for _ in 0..count {
            let tag = self.varint()?;
            let length = self.varint()?;
            let value = self.nullable(i64::from(length))??;
            on_field(tag, &value);
        }
        Some(())
    }

    fn length(&mut self) -> Option<i64> {
        if self.flexible { self.varint_length() } else { self.i32().map(i64::from) }
    }

    /// Flexible lengths are encoded plus one, and 0 means null.
    fn varint_length(&mut self) -> Option<i64> {
        self.varint().map(|length| i64::from(length) - 1)
    }

    fn nullable(&mut self, length: i64) -> Option<Option<Bytes>> {
        if length < 0 {
            return Some(None);
        }
        let length = usize::try_from(length).ok().filter(|&length| length <= self.remaining.len())?;
        Some(Some(self.remaining.split_to(length)))
    }

    fn varint(&mut self) -> Option<u32> {
        let next_byte = || self.remaining.try_get_u8().map_err(|_| VarintError::Truncated);
        Some(varint::unsigned(u32::BITS, next_byte).ok()? as u32)
    }
}

/// Parses the 16 bytes of a UUID.
pub fn uuid(bytes: &Bytes) -> Option<Uuid> {
    Uuid::from_slice(bytes).ok()
}

/// Appends fields. The names of those in the flexible encoding begin with `compact`.
pub(crate) trait SchemaWrite {
    fn string(&mut self, text: &str);
    fn nullable_string(&mut self, text: Option<&str>);
    fn byte_array(&mut self, bytes: &[u8]);
    /// An unsigned varint.
    fn varint(&mut self, value: u32);
    fn compact_string(&mut self, text: &str);
    fn compact_nullable_string(&mut self, text: Option<&str>);
    /// The length of an array. Its elements follow.
    fn compact_array(&mut self, length: usize);
    /// The tagged fields 0, 1 … at the end of a flexible structure.
    fn tags(&mut self, fields: &[Bytes]);
    /// The same for fields with any numbers, in ascending order.
    fn numbered_tags(&mut self, fields: &[(u32, Bytes)]);
}

impl SchemaWrite for BytesMut {
    fn string(&mut self, text: &str) {
        self.put_i16(text.len() as i16);
        self.put_slice(text.as_bytes());
    }

    fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None => self.put_i16(-1),
        }
    }

    fn byte_array(&mut self, bytes: &[u8]) {
        self.put_i32(bytes.len() as i32);
        self.put_slice(bytes);
    }

    fn varint(&mut self, value: u32) {
        varint::put_unsigned(value.into(), |byte| self.put_u8(byte));
    }

    fn compact_string(&mut self, text: &str) {
        self.compact_array(text.len());
        self.put_slice(text.as_bytes());
    }

    fn compact_nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.compact_string(text),
            None => self.varint(0),
        }
    }

    fn compact_array(&mut self, length: usize) {
        self.varint(length as u32 + 1);
    }

    fn tags(&mut self, fields: &[Bytes]) {
        let numbered: Vec<(u32, Bytes)> = (0..).zip(fields.iter().cloned()).collect();
        self.numbered_tags(&numbered);
    }

    fn numbered_tags(&mut self, fields: &[(u32, Bytes)]) {
        self.varint(fields.len() as u32);
        for (tag, value) in fields {
            self.varint(*tag);
            self.varint(value.len() as u32);
            self.put_slice(value);
        }
    }
}
