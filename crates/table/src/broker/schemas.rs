//! The schemas that a table may use: those that its principal may read.

use super::TableServices;
use crate::error::{TableError, TableResult};
use config::BrokerConfig;
use host::acls;
use host::copy_permission::{CopyDenied, authorize_table};
use metadata::MetadataImage;
use metadata::change::{AclResourceType, Operation};
use metadata::principals::ConfigRequester;
use schema::ParsedSchema;
use schema::registry::{RegistryState, SchemaMiss, parse_stored, readable_id};
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::schema_id::SchemaId;

pub(crate) struct Schemas {
    config: Arc<BrokerConfig>,
    image: Arc<MetadataImage>,
    /// `None` without an authorizer.
    principal: Option<ConfigRequester>,
    registry: Arc<RegistryState>,
    /// The schemas that cannot be parsed, so that each record does not try again.
    invalid: BTreeMap<i32, String>,
}

impl Schemas {
    /// Knows no schema yet. Fails unless the user who has turned on the table of `topic` may read the topic now.
    pub fn authorize(tables: &TableServices, topic: &str) -> TableResult<Schemas> {
        let (config, image) = (tables.broker.config.clone(), tables.broker.metadata.image());
        if !image.configs.has_table(topic) {
            return Err(TableError::Off);
        }
        let denied = |why: CopyDenied| TableError::Forbidden { why: why.to_string(), remedy: why.remedy() };
        let principal = authorize_table(&config, &image, topic).map_err(denied)?;
        Ok(Schemas { config, image, principal, registry: Arc::default(), invalid: BTreeMap::new() })
    }

    /// A producer registers its schema first. So afterwards, an unknown id in an earlier record is really unknown.
    pub async fn catch_up(&mut self, tables: &TableServices) -> TableResult<()> {
        self.registry = (tables.registry)().await.map_err(|code| TableError::Registry(code.to_string()))?;
        Ok(())
    }

    fn may(&self, operation: Operation, topic: &str) -> bool {
        let Some(user) = &self.principal else { return true };
        acls::refusal(&self.config, &self.image, user.asking(operation), AclResourceType::Topic, topic)
            .is_none()
    }

    /// The error is for `kafka_error`.
    pub fn parse(&mut self, id: SchemaId) -> Result<ParsedSchema, String> {
        let may_read =
            |topic: &str| [Operation::Read, Operation::Write].into_iter().any(|it| self.may(it, topic));
        let number = readable_id(&self.registry, id, may_read).map_err(|miss| match miss {
            SchemaMiss::Unknown => format!("schema {id} is not in the registry"),
            SchemaMiss::Forbidden => format!("the user who set drave.table.value may not read schema {id}"),
        })?;
        if let Some(why) = self.invalid.get(&number) {
            return Err(why.clone());
        }
        let parsed = parse_stored(&self.registry, number).map_err(|error| format!("schema {id}: {error}"));
        parsed.inspect_err(|why| _ = self.invalid.insert(number, why.clone()))
    }
}
