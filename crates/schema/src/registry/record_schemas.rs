//! The schemas that records name, for a broker that decodes them itself.

use super::identity::imports;
use super::{RegistryResult, RegistryState, topic_of};
use crate::ParsedSchema;
use storage::schema_id::SchemaId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SchemaMiss {
    Unknown,
    Forbidden,
}

/// The id of the schema that a record names, if its reader may read the topic of one of the schema's subjects.
pub fn readable_id(
    state: &RegistryState,
    id: SchemaId,
    may_read: impl Fn(&str) -> bool,
) -> Result<i32, SchemaMiss> {
    let ids = match id {
        SchemaId::Number(id) if state.schemas.contains_key(&id) => vec![id],
        SchemaId::Number(id) => Vec::from_iter(state.successor(id)),
        SchemaId::Guid(guid) => state.ids_by_guid(guid).collect(),
    };
    let is_readable =
        |id: &i32| state.schemas[id].uses.iter().any(|(subject, _)| may_read(topic_of(subject)));
    let miss = if ids.is_empty() { SchemaMiss::Unknown } else { SchemaMiss::Forbidden };
    ids.into_iter().find(is_readable).ok_or(miss)
}

/// `id` comes from [`readable_id`].
pub fn parse_stored(state: &RegistryState, id: i32) -> RegistryResult<ParsedSchema> {
    Ok(ParsedSchema::new(&imports(state, &state.schemas[&id].source)?)?)
}
