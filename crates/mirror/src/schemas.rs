//! Compares the schema ids of the two clusters, unless `_schemas` is mirrored.
//!
//! Records carry only the id of their schema. A consumer that looks it up here fails, or decodes them wrongly.

use super::compare::{ComparisonScope, Differences};
use super::source_log::SourceLog;
use super::{Mirror, MirrorError, MirrorResult, item_error, source_error};
use client::{ClusterClient, SourceTopic};
use common::mirror::{DifferenceEffect, DifferenceKind, MirrorDifference, MirrorState};
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Offset, Uuid};
use mirror_fetcher::SourceError;
use schema::registry::{ParsedSchemaRecord, RegistryState, SCHEMAS_TOPIC};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::batch::{BatchCursor, CursorEntry};
use tokio::time::Instant;

/// The keys and values that are replayed, with a charge for each record. This bounds the memory.
const MAX_BYTES: usize = 128 << 20;
const RECORD_BYTES: usize = 256;
/// The next comparison continues a longer replay.
const MAX_READ_TIME: Duration = Duration::from_secs(5);
/// After this time, the log is read from its start again, because compaction may have removed tombstones.
const MAX_AGE: Duration = Duration::from_secs(600);
const LISTED_IDS: usize = 5;

#[derive(Debug)]
pub(super) enum SchemaState {
    /// The comparison of its records covers `_schemas`.
    Mirrored,
    /// The GUID of each id.
    Known(BTreeMap<i32, Uuid>),
    /// With the reason.
    Unknown(String),
}

/// The source's registry, as far as it is replayed.
pub(super) struct SourceRegistry {
    /// The topic id, and the leader with its epoch. Another leader may have another log.
    log: (Uuid, i32, LeaderEpoch),
    begun: Instant,
    end: Offset,
    bytes: usize,
    state: RegistryState,
}

impl SchemaState {
    pub(super) async fn of_source(
        mirror: &Mirror,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
    ) -> MirrorResult<Self> {
        if is_mirrored(mirror, scope) {
            return Ok(SchemaState::Mirrored);
        }
        let topics = source.source_topics(Some(vec![SCHEMAS_TOPIC.into()])).await?;
        let ids = match topics.get(SCHEMAS_TOPIC) {
            None | Some(SourceTopic { error: Some(ErrorCode::UnknownTopicOrPartition), .. }) => {
                Ok(BTreeMap::new())
            }
            Some(SourceTopic { error: Some(code), .. }) => Err(source_error(*code, "Describe")),
            Some(_) if !mirror.services.schemas.is_enabled() => {
                return Ok(SchemaState::Unknown(format!(
                    "the source has {SCHEMAS_TOPIC}, but it is not mirrored and this cluster has no built-in registry"
                )));
            }
            Some(topic) => read_ids(mirror, source, topic).await,
        };
        let unknown = |error| {
            let why = match error {
                MirrorError::Source(SourceError::Request(error)) => item_error(&error, "Read"),
                error => error.to_string(),
            };
            SchemaState::Unknown(format!("{SCHEMAS_TOPIC} of the source cannot be read: {why}"))
        };
        Ok(ids.map_or_else(unknown, SchemaState::Known))
    }

    pub(super) async fn of_local(mirror: &Mirror, scope: &ComparisonScope) -> MirrorResult<Self> {
        let registry = &mirror.services.schemas;
        if is_mirrored(mirror, scope) {
            return Ok(SchemaState::Mirrored);
        }
        if !registry.is_enabled() {
            return Ok(SchemaState::Unknown("this cluster has no built-in registry".into()));
        }
        let unknown =
            |code| SchemaState::Unknown(format!("{SCHEMAS_TOPIC} is unavailable at the target ({code})"));
        Ok(registry.ids().await.map_or_else(unknown, SchemaState::Known))
    }

    pub(super) fn compare(source: &Self, local: &Self, _scope: &ComparisonScope, found: &mut Differences) {
        found.extend(source.differences(local));
    }

    fn differences(&self, local: &Self) -> Differences {
        let difference =
            |effect, detail| MirrorDifference::new(effect, DifferenceKind::Schema, SCHEMAS_TOPIC, detail);
        let (theirs, own) = match (self, local) {
            (Self::Mirrored, _) | (_, Self::Mirrored) => return vec![],
            (Self::Known(theirs), _) if theirs.is_empty() => return vec![],
            (Self::Unknown(why), _) | (_, Self::Unknown(why)) => {
                return vec![difference(
                    DifferenceEffect::Warning,
                    format!("schema ids are not compared: {why}"),
                )];
            }
            (Self::Known(theirs), Self::Known(own)) => (theirs, own),
        };
        let differing = theirs.iter().filter(|(id, guid)| own.get(id) != Some(guid)).map(|(id, _)| *id);
        let (other, missing): (Vec<_>, Vec<_>) = differing.partition(|id| own.contains_key(id));
        let all = [
            (other, "name other schemas at the target than at the source", "decode their records wrongly"),
            (missing, "exist only at the source", "cannot decode their records"),
        ];
        let all = all.into_iter().filter(|(ids, ..)| !ids.is_empty()).map(|(ids, what, effect)| {
            let detail =
                format!("schema ids {what} ({}), so consumers that use this registry {effect}", list(&ids));
            difference(DifferenceEffect::ChangesBehaviour, detail)
        });
        all.collect()
    }
}

fn list(ids: &[i32]) -> String {
    let listed = Vec::from_iter(ids.iter().take(LISTED_IDS).map(i32::to_string)).join(", ");
    if ids.len() > LISTED_IDS { format!("{listed} and {} more", ids.len() - LISTED_IDS) } else { listed }
}

fn is_mirrored(mirror: &Mirror, scope: &ComparisonScope) -> bool {
    let link = mirror.image().topics.by_name(SCHEMAS_TOPIC).and_then(|topic| topic.mirror.clone());
    let follows = |state| matches!(state, MirrorState::Following | MirrorState::Promoting);
    scope.topics.contains_key(SCHEMAS_TOPIC)
        || link.is_some_and(|it| it.mirror == mirror.name && follows(it.state))
}

/// Continues the replay of the last comparison.
async fn read_ids(
    mirror: &Mirror,
    source: &mut ClusterClient,
    topic: &SourceTopic,
) -> MirrorResult<BTreeMap<i32, Uuid>> {
    let (leader, epoch) =
        topic.leaders.first().copied().flatten().ok_or_else(|| MirrorError::Offline("it".into()))?;
    let mut log = SourceLog { source, leader, place: (SCHEMAS_TOPIC.into(), 0) };
    let (offsets, begun) = (log.stable_offsets().await?, Instant::now());
    let identity = (topic.id, leader, epoch);
    let known = mirror.source_registry.lock().take().filter(|it| {
        it.log == identity && it.begun.elapsed() < MAX_AGE && (offsets.start..=offsets.end).contains(&it.end)
    });
    let mut registry = known.unwrap_or_else(|| SourceRegistry {
        log: identity,
        begun,
        end: offsets.start,
        bytes: 0,
        state: RegistryState::default(),
    });
    while registry.end < offsets.end && registry.bytes <= MAX_BYTES && begun.elapsed() < MAX_READ_TIME {
        let (batches, _) = log.read(registry.end).await?;
        registry = seam::run_blocking(move || registry.apply(batches)).await?;
    }
    let ids = if registry.bytes > MAX_BYTES {
        Err(MirrorError::LargeRegistry { mebibytes: MAX_BYTES >> 20 })
    } else if registry.end < offsets.end {
        Err(MirrorError::LoadingRegistry)
    } else {
        Ok(registry.state.ids().collect())
    };
    *mirror.source_registry.lock() = Some(registry);
    ids
}

impl SourceRegistry {
    /// Blocks.
    fn apply(mut self, mut batches: BatchCursor) -> MirrorResult<SourceRegistry> {
        for entry in &mut batches {
            let batch = match entry? {
                CursorEntry::Records(batch) => batch,
                CursorEntry::Aborted(_) | CursorEntry::Marker(..) | CursorEntry::Control(_) => continue,
                CursorEntry::Unreadable(batch) => return Err(batch.into()),
            };
            let visited = batch.visit_while(|record| {
                let key = record.key.unwrap_or_default();
                self.bytes += RECORD_BYTES + key.len() + record.value.map_or(0, <[u8]>::len);
                if record.offset >= self.end && self.bytes <= MAX_BYTES {
                    self.state.apply(ParsedSchemaRecord::new(record.offset, key, record.value));
                }
                self.bytes <= MAX_BYTES
            });
            visited?;
            if self.bytes > MAX_BYTES {
                return Ok(SourceRegistry { state: RegistryState::default(), ..self });
            }
        }
        Ok(SourceRegistry { end: batches.position(), ..self })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use DifferenceEffect::{ChangesBehaviour, Warning};

    #[test]
    fn each_id_of_the_source_must_name_the_same_schema_here() {
        let known = |ids: &[(i32, u128)]| {
            SchemaState::Known(ids.iter().map(|(id, guid)| (*id, Uuid::from_u128(*guid))).collect())
        };
        let unknown = || SchemaState::Unknown("why".into());
        let many = Vec::from_iter((1..=8).map(|id| (id, 1)));
        for (source, local, expected) in [
            (known(&[(1, 1)]), known(&[(1, 1), (2, 2)]), None),
            (known(&[]), unknown(), None),
            (SchemaState::Mirrored, SchemaState::Mirrored, None),
            (
                known(&[(1, 1)]),
                known(&[(1, 2)]),
                Some((ChangesBehaviour, "other schemas at the target than at the source (1)")),
            ),
            (known(&many), known(&[(1, 1)]), Some((ChangesBehaviour, "source (2, 3, 4, 5, 6 and 2 more)"))),
            (known(&[(1, 1)]), unknown(), Some((Warning, "not compared: why"))),
            (unknown(), known(&[]), Some((Warning, "not compared: why"))),
        ] {
            let found = source.differences(&local);
            assert_eq!(found.len(), expected.iter().len(), "{found:?}");
            for (found, (effect, text)) in found.iter().zip(expected) {
                assert!(found.effect == effect && found.detail.contains(text), "{found:?}");
            }
        }
    }
}
