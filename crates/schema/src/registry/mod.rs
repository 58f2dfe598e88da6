//! Confluent's REST API as a function of the state.
//!
//! ```text
//!   request ──► RegistryState::respond ──► response, and the records that must be committed before it is sent
//!   committed record of _schemas ──► RegistryState::apply
//! ```

mod access;
mod compatibility;
mod contracts;
mod delete;
mod error;
mod identity;
mod ids;
mod import;
mod lookup;
mod read;
mod record_schemas;
mod records;
mod register;
mod routes;
mod settings;
mod state;

pub use access::topic_of;
pub use error::{RegistryCode, RegistryError};
pub use record_schemas::{SchemaMiss, parse_stored, readable_id};
pub use records::{ParsedSchemaRecord, SchemaRecord};
pub use state::{RegistryState, RegistryTotals};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub const SCHEMAS_TOPIC: &str = "_schemas";
pub const REGISTRY_CONTENT_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// With this header, a client accepts response fields that it does not know.
pub const NEW_FIELDS_HEADER: &str = "confluent-accept-unknown-properties";
/// An import reserves an id by registering and deleting this schema. The id's records have another one.
pub const ID_PLACEHOLDER: &str = r#"{"type":"fixed","name":"Retired","size":1}"#;
pub const MAX_BODY_BYTES: usize = 4 << 20;

type RegistryResult<T> = Result<T, RegistryError>;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RegistryRequest {
    pub method: String,
    /// The path and the query, percent-encoded.
    pub target: String,
    pub body: String,
    pub accepts_new_fields: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryResponse {
    pub status: u16,
    pub body: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectPermission {
    Read,
    Write,
    Delete,
    AlterConfigs,
}

/// The facts about the cluster and the user that a request depends on.
pub struct RegistryContext<'a> {
    pub cluster_id: &'a str,
    /// Identifies the restore or failover that made this log a copy, which may lack the latest ids of its original.
    pub copy: Option<Uuid>,
    /// `None` without an authorizer.
    pub permits: Option<SubjectAuthorizer<'a>>,
    /// Whether a topic has deletion protection.
    pub is_protected: &'a dyn Fn(&str) -> bool,
}

/// Checks a permission on a topic, or without one, on the cluster.
pub type SubjectAuthorizer<'a> = &'a dyn Fn(SubjectPermission, Option<&str>) -> bool;

impl RegistryRequest {
    pub fn new(method: &str, target: String, body: String) -> RegistryRequest {
        RegistryRequest { method: method.into(), target, body, accepts_new_fields: true }
    }

    /// The response does not depend on the state.
    pub fn is_constant(&self) -> bool {
        self.target.starts_with("/associations") || ["/", "/schemas/types"].contains(&&*self.target)
    }

    /// The subject in the path of a request that can change it.
    pub fn subject(&self) -> Option<String> {
        let mut segments = self.target.split('?').next()?.split('/').filter(|segment| !segment.is_empty());
        segments.next().filter(|first| ["subjects", "config", "mode"].contains(first))?;
        Some(percent_encoding::percent_decode_str(segments.next()?).decode_utf8_lossy().into_owned())
    }

    /// A registration or a compatibility check. Any other request at most parses schemas.
    pub fn may_compare(&self) -> bool {
        let path = self.target.split('?').next().unwrap_or_default();
        self.method == "POST" && path.trim_matches('/').split('/').count() > 2
    }

    /// A successful response is never outdated, and needs no parsing.
    pub fn is_lookup_by_id(&self) -> bool {
        let rest =
            ["/schemas/ids/", "/schemas/guids/"].iter().find_map(|prefix| self.target.strip_prefix(prefix));
        let is_plain = |pair: &str| {
            pair.is_empty() || ["subject=", "fetchMaxId=false"].iter().any(|it| pair.starts_with(it))
        };
        let parts = rest.map(|rest| rest.split_once('?').unwrap_or((rest, "")));
        self.method == "GET"
            && parts.is_some_and(|(id, query)| !id.contains('/') && query.split('&').all(is_plain))
    }
}

impl RegistryResponse {
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// A subject as a segment of a path.
pub fn path_segment(subject: &str) -> String {
    const ESCAPED: &percent_encoding::AsciiSet =
        &percent_encoding::NON_ALPHANUMERIC.remove(b'-').remove(b'_');
    percent_encoding::utf8_percent_encode(subject, ESCAPED).to_string()
}
