//! Creates and drops the Iceberg tables of topics.

use super::configs::{differences, values_of};
use super::{ApiError, Command, Decision, Inputs, ItemResult};
use crate::change::{Change, TableDefinition, TableRemoved};
use crate::image::{ConfigResource, MetadataImage};
use crate::principals::TABLE_PRINCIPAL;
use common::types::{ErrorCode, Offset, Uuid};
use config::{BrokerConfig, TABLE_VALUE, TopicConfig, TopicFeature, TopicPolicy};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Each edit may be repeated, and has no effect if it is outdated.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum EditTable {
    Create {
        topic: Uuid,
        first_offsets: Vec<Range<Offset>>,
    },
    /// Also turns the table off, so that it is not built again at once.
    Drop(Uuid),
    /// The files of this dropped table are gone.
    Remove(Uuid),
    /// The table has its first commit.
    MarkWritten(Uuid),
}

impl Command for EditTable {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        let changes = match self {
            EditTable::Create { topic, first_offsets } => {
                let wanted = image.topics.by_id(*topic).filter(|it| image.configs.has_table(&it.name));
                Vec::from_iter(wanted.filter(|it| image.table_of(it.id).is_none()).map(|topic| {
                    Change::TableSet(TableDefinition {
                        id: (inputs.fresh_id)(),
                        topic: topic.id,
                        topic_name: topic.name.clone(),
                        first_offsets: first_offsets.clone(),
                        is_dropped: false,
                        is_written: false,
                    })
                }))
            }
            EditTable::Drop(id) => {
                let table = image.tables.get(id).filter(|table| !table.is_dropped);
                table.map(|table| drop_table(image, table)).unwrap_or_default()
            }
            EditTable::Remove(id) => {
                let table = image.tables.get(id).filter(|table| table.is_dropped);
                Vec::from_iter(table.map(|table| Change::TableRemoved(TableRemoved { id: table.id })))
            }
            EditTable::MarkWritten(id) => {
                let table = image.tables.get(id).filter(|table| !table.is_written);
                let written = table.map(|table| TableDefinition { is_written: true, ..(**table).clone() });
                Vec::from_iter(written.map(Change::TableSet))
            }
        };
        Ok((changes, ()))
    }
}

fn drop_table(image: &MetadataImage, table: &TableDefinition) -> Vec<Change> {
    let mut changes = vec![Change::TableSet(TableDefinition { is_dropped: true, ..table.clone() })];
    if image.topics.by_id(table.topic).is_some() {
        let resource = ConfigResource::topic(&table.topic_name);
        let stored = values_of(image, &resource);
        let mut kept = stored.clone();
        kept.retain(|key, _| key != TABLE_VALUE && key != TABLE_PRINCIPAL);
        changes.extend(differences(&resource, &stored, &kept));
    }
    changes
}

pub(super) fn check_switch(old: &TopicConfig, new: &TopicConfig, config: &BrokerConfig) -> ItemResult<()> {
    let [had, has] = [old, new].map(|topic| TopicPolicy::of(topic).has(TopicFeature::Table));
    if has && !had && config.remote_storage.url.is_none() {
        let refusal =
            format!("{TABLE_VALUE} requires an object store: set drave.remote.storage.url on all nodes.");
        return Err(ApiError::new(ErrorCode::InvalidConfig, refusal));
    }
    Ok(())
}
