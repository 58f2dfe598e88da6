//! The records of `_schemas`, as Confluent's registry writes them.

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

    pub fn of_version(subject: &str, version: i32) -> RecordKey {
        RecordKey { version: Some(version), ..RecordKey::new(SCHEMA, Some(subject)) }.normalized()
    }

    pub fn normalized(self) -> RecordKey {
        RecordKey { magic: (self.keytype == SCHEMA).into(), seq: None, ..self }
    }

    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn with(&self, value: &impl Serialize) -> SchemaRecord {
        SchemaRecord { key: self.encode(), value: Some(serde_json::to_vec(value).unwrap_or_default()) }
    }
}

impl RetiredId {
    pub fn record(&self) -> SchemaRecord {
        RecordKey::new(NOOP, Some(&format!("{RETIRED_PREFIX}{}", self.id))).with(self)
    }
}
