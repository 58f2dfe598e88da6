//! Lets new topics, added partitions and topic settings follow the source.

use super::supervisor::SyncFindings;
use super::{Mirror, MirrorResult, item_error, source_error};
use client::{ClusterClient, ConfigOwner, MirroredSettings, NamedPartition, OffsetAt, SourceTopic};
use common::mirror::{MirrorState, NameMatcher};
use common::seam::Clock;
use common::types::{ErrorCode, Offset};
use config::{Overrides, TopicConfig, TopicPolicy, has_internal_name};
use metadata::change::{AclResourceType, Operation};
use metadata::controller::MirrorEdit;
use schema::registry::SCHEMAS_TOPIC;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const TOPIC_OPERATIONS: &[Operation] =
    &[Operation::Create, Operation::Write, Operation::AlterConfigs];
const TOPICS_PER_REQUEST: usize = 500;

pub(super) type SourceTopics = BTreeMap<String, SourceTopic>;

/// Omits the topics whose settings cannot be read: this cluster's defaults could delete their records.
pub(super) async fn read_settings(
    source: &mut ClusterClient,
    topics: &SourceTopics,
    findings: &mut SyncFindings,
) -> MirrorResult<BTreeMap<String, Overrides>> {
    let mut settings = BTreeMap::new();
    for names in Vec::from_iter(topics.keys().cloned()).chunks(TOPICS_PER_REQUEST) {
        for (name, configs) in source.each_config(ConfigOwner::Topic, names).await? {
            match configs.map(MirroredSettings::of) {
                Ok(MirroredSettings { copied, omitted }) => {
                    omitted
                        .into_iter()
                        .for_each(|(setting, _)| findings.note(format!("{setting} is not copied"), &name));
                    settings.insert(name, copied);
                }
                Err(error) => findings.topic_failed(&name, item_error(&error, "DescribeConfigs")),
            }
        }
    }
    settings.retain(|name, _| topics.contains_key(name));
    Ok(settings)
}

impl Mirror {
    /// The topics of coordinators and of tiered storage begin with two underscores. Records need their schemas, so
    /// these follow whatever the patterns include, unless this cluster's registry has its own.
    pub(super) fn is_selected(&self, names: &NameMatcher, name: &str, topic: &SourceTopic) -> bool {
        let fills_registry = name == SCHEMAS_TOPIC
            && self.services.schemas.is_enabled()
            && !names.excludes(name)
            && self.image().topics.by_name(name).is_none();
        !topic.is_internal
            && !has_internal_name(name)
            && topic.error.is_none()
            && (names.matches(name) || fills_registry)
    }

    /// The partitions that lack the first records of the source, given the `local` log start offsets. Segments differ
    /// between the clusters, so records do not count that the source's retention may delete at any time.
    pub(super) async fn missing_starts(
        &self,
        source: &mut ClusterClient,
        all: &SourceTopics,
        mut local: BTreeMap<NamedPartition, Offset>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<BTreeSet<NamedPartition>> {
        let starts = source.source_offsets(all, OffsetAt::Start).await?;
        local.retain(|place, own| starts.get(place).is_some_and(|start| start < own));
        let topics = SourceTopics::from_iter(
            local.keys().filter_map(|(name, _)| Some((name.clone(), all.get(name)?.clone()))),
        );
        for (name, own) in read_settings(source, &topics, findings).await? {
            let settings = TopicConfig::resolve(&self.services.broker.config, &own);
            let retention = TopicPolicy::of(&settings).retention;
            if retention.bytes.is_some() {
                findings
                    .note("the source has older records, presumably beyond retention.bytes".into(), &name);
                local.retain(|place, _| place.0 != name);
            } else if let Some(retention_ms) = retention.ms {
                let oldest = OffsetAt::Time(oldest_retained(self.services.broker.clock, retention_ms));
                let retained =
                    source.source_offsets(&[(name.clone(), topics[&name].clone())].into(), oldest).await?;
                local.retain(|place, own| retained.get(place).is_none_or(|first| (0..*own).contains(first)));
            }
        }
        Ok(local.into_keys().collect())
    }

    pub(super) async fn sync_topics(
        &self,
        source: &mut ClusterClient,
        all: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> MirrorResult<()> {
        let (definition, image, mut topics) = (self.definition()?, self.image(), all.clone());
        let names = definition.options.topics.compile()?;
        topics.retain(|name, topic| {
            let local = image.topics.by_name(name);
            if let Some(link) =
                local.and_then(|it| it.mirror.as_ref()).filter(|link| link.mirror == self.name)
            {
                let follows = matches!(link.state, MirrorState::Following | MirrorState::Promoting);
                return follows && topic.error.is_none() && !link.is_replaced_by(topic.id);
            }
            let is_wanted =
                self.is_selected(&names, name, topic) && !definition.promoted_topics.contains(name);
            if is_wanted && local.is_some() {
                findings.topic_failed(
                    name,
                    "another topic with that name exists here; delete or exclude it".into(),
                );
            }
            is_wanted && local.is_none()
        });
        let mut edits = vec![];
        for (name, settings) in read_settings(source, &topics, findings).await? {
            let SourceTopic { id, leaders, may_read, .. } = &topics[&name];
            let (partitions, local) = (leaders.len() as i32, image.topics.by_name(&name));
            if let Err(why) =
                self.authorize(&definition.owner, TOPIC_OPERATIONS, AclResourceType::Topic, &name)
            {
                findings.topic_failed(&name, why);
            } else if let Some(local) = local {
                if local.partition_count() < partitions {
                    edits.push((name.clone(), MirrorEdit::Grow { topic: local.id, partitions }));
                }
                if local.mirror.as_ref().is_some_and(|link| link.settings != settings) {
                    edits.push((name, MirrorEdit::Configure { topic: local.id, settings }));
                }
            } else if *may_read {
                edits.push((
                    name.clone(),
                    MirrorEdit::AddTopic { name, source_topic: *id, partitions, settings },
                ));
            } else {
                findings.topic_failed(&name, source_error(ErrorCode::TopicAuthorizationFailed, "Read"));
            }
        }
        let (names, edits): (Vec<_>, Vec<_>) = edits.into_iter().unzip();
        for (name, outcome) in names.iter().zip(self.edit(edits).await?) {
            outcome.unwrap_or_else(|error| findings.topic_failed(name, error.message));
        }
        Ok(())
    }
}

/// The timestamp from which retention must keep records. Never negative: in ListOffsets, such values are no times.
fn oldest_retained(clock: Clock, retention_ms: u64) -> i64 {
    clock.for_expiry(clock.now()).wall.unix_ms().saturating_sub_unsigned(retention_ms).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::{START, guard_at_start};

    #[tokio::test(start_paused = true)]
    async fn a_clock_that_is_ahead_excuses_no_missing_records() {
        let clock = guard_at_start().clock();
        assert_eq!(oldest_retained(clock, 1000), START.wall.unix_ms() - 1000);
        assert_eq!(oldest_retained(clock, u64::MAX), 0);
    }
}
