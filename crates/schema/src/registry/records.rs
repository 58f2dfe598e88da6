//! The records of `_schemas`, as Confluent's registry writes them.

use super::state::StoredVersion;
use crate::protobuf::ProtobufSchema;
use crate::{SchemaSource, SchemaType, SubjectVersion};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub(super) const SCHEMA: &str = "SCHEMA";
pub(super) const DELETE_SUBJECT: &str = "DELETE_SUBJECT";
pub(super) const CLEAR_SUBJECT: &str = "CLEAR_SUBJECT";
pub(super) const CONFIG: &str = "CONFIG";
pub(super) const MODE: &str = "MODE";
/// Other registries skip these records, whereas an unknown key type would stop them.
pub(super) const NOOP: &str = "NOOP";
pub(super) const RETIRED_PREFIX: &str = "drave.retired.id.";
pub(super) const HIGHEST_IMPORTED: &str = "drave.imported.id";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaRecord {
    pub key: Vec<u8>,
    pub value: Option<Vec<u8>>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RecordKey {
    pub keytype: String,
    pub subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<i32>,
    #[serde(skip_deserializing)]
    magic: u8,
    /// Redpanda's expected offset. A record at another offset has lost a race.
    #[serde(skip_serializing)]
    pub seq: Option<i64>,
}

/// An id whose last version was deleted permanently. Compaction keeps this record, so the id is never reassigned.
#[derive(Serialize, Deserialize)]
pub(super) struct RetiredId {
    pub id: i32,
    pub guid: Uuid,
    /// No other schema was served under this id when the record was written. Release 0.4.0 did not ensure that.
    #[serde(default)]
    pub exclusive: bool,
    /// The hash of the schema's format and of its references' contents, which the GUID omits. Since release 0.7.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub context: Option<Uuid>,
}

/// The highest id that an import has brought. Its source may have assigned the next ones since.
#[derive(Serialize, Deserialize)]
pub(super) struct ImportedId {
    pub id: i32,
}

pub(super) struct RecordedSchema {
    pub guid: Uuid,
    /// The hash of the schema as it is served, if that differs from the GUID. Some clients compute it themselves.
    pub alias: Option<Uuid>,
    pub source: SchemaSource,
}

/// Confluent's registry encrypts sensitive metadata, and keeps the hash of the plain schema beside it.
#[derive(Deserialize)]
struct PlainHash {
    md5: String,
}

/// Parsing and hashing take most of a replay. They need no state, so several threads can share that work.
pub struct ParsedSchemaRecord {
    pub(super) offset: i64,
    pub(super) key_bytes: Vec<u8>,
    /// Normalized. `None` if it is unreadable.
    pub(super) key: Option<RecordKey>,
    /// This registry would write the key differently.
    pub(super) is_foreign: bool,
    pub(super) value: RecordValue,
}

pub(super) enum RecordValue {
    Tombstone,
    /// The id is taken even if the schema is invalid.
    Version {
        id: i32,
        is_deleted: bool,
        schema: Option<RecordedSchema>,
    },
    Other(Vec<u8>),
    Invalid,
}

impl ParsedSchemaRecord {
    pub fn new(offset: i64, key_bytes: &[u8], value: Option<&[u8]>) -> ParsedSchemaRecord {
        let plain = RecordKey::parse_plain(key_bytes);
        let is_plain = plain.is_some();
        let key = plain.or_else(|| serde_json::from_slice(key_bytes).ok());
        let value = match (key.as_ref().filter(|key| key.seq.is_none_or(|seq| seq == offset)), value) {
            // Karapace deletes with an empty value.
            (_, None | Some([])) => RecordValue::Tombstone,
            (None, _) => RecordValue::Invalid,
            (Some(key), Some(value)) if key.keytype == SCHEMA => {
                parse_version(value).unwrap_or(RecordValue::Invalid)
            }
            (_, Some(value)) => RecordValue::Other(value.into()),
        };
        let key = key.map(RecordKey::normalized);
        let is_foreign = !is_plain && key.as_ref().is_some_and(|key| key.encode() != key_bytes);
        ParsedSchemaRecord { offset, key_bytes: key_bytes.into(), key, is_foreign, value }
    }
}

fn parse_version(value: &[u8]) -> Option<RecordValue> {
    let record: SubjectVersion = serde_json::from_slice(value).ok()?;
    let (id, guid, is_deleted) = (record.id?, record.guid, record.deleted == Some(true));
    let schema = record.into_source().ok().map(|source| {
        let guid = guid.or_else(|| plain_hash(is_sensitive(&source).then_some(value)?));
        let guid = guid.unwrap_or_else(|| source.guid());
        let alias = may_be_altered(&source).then(|| served(&source).guid()).filter(|hash| *hash != guid);
        RecordedSchema { guid, alias, source }
    });
    Some(RecordValue::Version { id, is_deleted, schema })
}

fn is_sensitive(source: &SchemaSource) -> bool {
    source.metadata.as_ref().is_some_and(|it| it["sensitive"].get(0).is_some())
}

/// Whether clients may receive the schema in another form than the one whose hash is its GUID.
pub(super) fn may_be_altered(source: &SchemaSource) -> bool {
    is_sensitive(source)
        || source.kind == SchemaType::Protobuf && ProtobufSchema::has_structured_option(&source.text)
}

fn plain_hash(value: &[u8]) -> Option<Uuid> {
    let PlainHash { md5 } = serde_json::from_slice(value).ok()?;
    Uuid::from_slice(&BASE64_STANDARD.decode(md5).ok()?).ok()
}

/// A stored schema as clients receive it.
pub(super) fn served(source: &SchemaSource) -> SchemaSource {
    SchemaSource { text: source.readable_text().into_owned(), ..source.clone() }
}

/// Whether the subject is qualified with a schema context other than the default one.
pub(super) fn is_in_context(subject: &str) -> bool {
    subject.starts_with(":.") && !subject.starts_with(":.:")
}

pub(super) fn version_record(
    subject: &str,
    version: StoredVersion,
    guid: Uuid,
    source: SchemaSource,
) -> SchemaRecord {
    RecordKey::of_version(subject, version.number).with(&SubjectVersion {
        subject: Some(subject.into()),
        version: Some(version.number),
        id: Some(version.id),
        guid: Some(guid),
        deleted: Some(version.is_deleted),
        ..source.into()
    })
}

impl RecordKey {
    pub fn new(keytype: &str, subject: Option<&str>) -> RecordKey {
        RecordKey {
            keytype: keytype.into(),
            subject: subject.map(Into::into),
            version: None,
            magic: 0,
            seq: None,
        }
    }

    pub(crate) fn of_version(subject: &str, version: i32) -> RecordKey {
        RecordKey { version: Some(version), ..RecordKey::new(SCHEMA, Some(subject)) }.normalized()
    }

    /// Recognizes nearly all keys of a log: those of versions, as `encode` writes them, without escape sequences.
    fn parse_plain(bytes: &[u8]) -> Option<RecordKey> {
        let rest = str::from_utf8(bytes).ok()?.strip_prefix(r#"{"keytype":"SCHEMA","subject":""#)?;
        let (subject, rest) =
            rest.split_at(rest.bytes().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?);
        let digits = rest.strip_prefix(r#"","version":"#)?.strip_suffix(r#","magic":1}"#)?;
        let version = digits.parse().ok().filter(|_| matches!(digits.as_bytes(), [b'1'..=b'9', ..]))?;
        Some(RecordKey::of_version(subject, version))
    }

    pub(crate) fn normalized(self) -> RecordKey {
        RecordKey { magic: (self.keytype == SCHEMA).into(), seq: None, ..self }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn with(&self, value: &impl Serialize) -> SchemaRecord {
        SchemaRecord { key: self.encode(), value: Some(serde_json::to_vec(value).unwrap_or_default()) }
    }
}

/// The id must not be in use once the records of the same change are applied.
pub(super) fn retirement(id: i32, guid: Uuid, context: Option<Uuid>) -> SchemaRecord {
    RecordKey::new(NOOP, Some(&format!("{RETIRED_PREFIX}{id}"))).with(&RetiredId {
        id,
        guid,
        exclusive: true,
        context,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_encoding_of_a_key_is_plain() {
        let key = RecordKey::of_version("café-value", 12);
        let encoded = key.encode();
        assert_eq!(RecordKey::parse_plain(&encoded), Some(key));
        for place in 0..encoded.len() {
            for byte in 0..=u8::MAX {
                let mut changed = encoded.clone();
                changed[place] = byte;
                let key = RecordKey::parse_plain(&changed);
                assert!(key.is_none_or(|key| key.encode() == changed), "{}", changed.escape_ascii());
            }
        }
    }
}
