//! The schema id that Confluent's serializers put in front of a key or value, or into a header: the byte 0 and a
//! number, or the byte 1 and a GUID.

use crate::batch::Header;
use serde::{Deserialize, Serialize};
use std::fmt;
use uuid::Uuid;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SchemaId {
    Number(i32),
    Guid(Uuid),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPart {
    Key,
    Value,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FramedContent<'a> {
    pub id: SchemaId,
    /// The rest of the header, if the id is in one.
    pub suffix: Option<&'a [u8]>,
    pub content: &'a [u8],
}

impl SchemaId {
    /// Ids begin at 1, whereas many binary numbers begin with five zeros.
    #[inline]
    fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
        match bytes.split_first()? {
            (0, rest) => {
                let (id, rest) = rest.split_first_chunk()?;
                Some((SchemaId::Number(Some(i32::from_be_bytes(*id)).filter(|id| *id > 0)?), rest))
            }
            (1, rest) => {
                rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
            }
            _ => None,
        }
    }

    pub fn encode(self) -> Vec<u8> {
        match self {
            SchemaId::Number(id) => [&[0][..], &id.to_be_bytes()].concat(),
            SchemaId::Guid(guid) => [&[1][..], guid.as_bytes()].concat(),
        }
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(id) => id.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}

impl RecordPart {
    pub const BOTH: [RecordPart; 2] = [RecordPart::Key, RecordPart::Value];

    pub fn name(self) -> &'static str {
        ["key", "value"][self as usize]
    }

    #[inline]
    pub fn header(self) -> &'static [u8] {
        [&b"__key_schema_id"[..], b"__value_schema_id"][self as usize]
    }

    /// By the default naming strategy, `TopicNameStrategy`.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{}", self.name())
    }

    /// As in the deserializers, the last header takes precedence over the prefix.
    #[inline]
    pub fn split<'a>(
        self,
        bytes: &'a [u8],
        headers: impl Iterator<Item = Header<'a>>,
    ) -> Option<FramedContent<'a>> {
        match headers.filter(|(name, _)| *name == self.header()).last().and_then(|(_, value)| value) {
            Some(header) => SchemaId::split(header).map(|(id, rest)| FramedContent {
                id,
                suffix: Some(rest),
                content: bytes,
            }),
            None => SchemaId::split(bytes).map(|(id, content)| FramedContent { id, suffix: None, content }),
        }
    }
}
