//! Lets the topics from which the source was promoted follow it in turn.

use super::report::positions;
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, TOPIC_OPERATIONS, read_settings};
use super::{Mirror, MirrorResult};
use crate::services::topics::configs;
use client::{ClusterClient, NamedPartition};
use common::mirror::*;
use common::types::{Offset, TopicPartition};
use config::{Overrides, TopicConfig, may_have_remote_segments};
use metadata::change::{AclResourceType, Operation};
use metadata::controller::MirrorEdit;
use metadata::image::{ConfigResource, TopicImage};
use metadata::principals::ConfigRequester;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// A local topic, and its promoted copy at the source.
pub(super) struct Rejoined {
    local: Arc<TopicImage>,
    copy: MirroredTopic,
}

/// The offsets that a failback discards, for each partition. They can be empty.
pub(super) type Tails = BTreeMap<TopicPartition, Range<Offset>>;

impl Mirror {
    pub(super) async fn find_rejoined(
        &self,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        owner: &ConfigRequester,
        is_failback: bool,
        findings: &mut SyncFindings,
    ) -> MirrorResult<Vec<Rejoined>> {
        let described = source.mirror(&MirrorRequest::Describe).await;
        let copies = if is_failback { described? } else { described.unwrap_or_default() }.topics;
        let mut copies = BTreeMap::from_iter(copies.into_iter().map(|copy| (copy.link.source_topic, copy)));
        let (image, mut rejoined) = (self.image(), vec![]);
        let operations = [TOPIC_OPERATIONS, is_failback.then_some(Operation::Delete).as_slice()].concat();
        for (name, topic) in topics {
            self.authorize(owner, &operations, AclResourceType::Topic, name)
                .unwrap_or_else(|why| findings.topic_failed(name, why));
            let Some(local) = image.topics.by_name(name) else { continue };
            let own = local
                .mirror
                .as_deref()
                .filter(|link| link.state != MirrorState::Rejoining && link.source_topic == topic.id);
            let why = match copies.remove(&local.id) {
                _ if own
                    .is_some_and(|link| link.mirror == self.name && link.state == MirrorState::Following) =>
                {
                    continue;
                }
                None if own.is_some_and(|link| link.state.is_writable()) => {
                    "this cluster was promoted from the source; fail back in the other direction"
                }
                None => "it exists here; delete it, or use --exclude-topic",
                Some(copy) if !copy.link.state.is_writable() => {
                    "the source still mirrors it from here; promote it there, or use --exclude-topic"
                }
                Some(copy) if own.is_some_and(|link| link.since > copy.link.since) => {
                    "this cluster has mirrored it since; fail back in the other direction"
                }
                Some(_) if !is_failback => {
                    "it exists here, and the source was promoted from it; use --failback"
                }
                Some(copy) if copy.partition_count < local.partition_count() => {
                    "it has more partitions here; add them at the source"
                }
                Some(copy) => {
                    rejoined.push(Rejoined { local: local.clone(), copy });
                    continue;
                }
            };
            findings.topic_failed(name, why.into());
        }
        Ok(rejoined)
    }

    /// The partitions that the difference would not complete: they lack older records, or the source may have removed
    /// tombstones and transaction markers since the promotion.
    pub(super) async fn find_incomplete(
        &self,
        source: &mut ClusterClient,
        topics: &SourceTopics,
        rejoined: &[Rejoined],
        ends: &BTreeMap<NamedPartition, Offset>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<BTreeSet<NamedPartition>> {
        let by_id = BTreeMap::from_iter(rejoined.iter().map(|it| (it.local.id, &it.copy)));
        let topics = SourceTopics::from_iter(
            rejoined.iter().map(|it| (it.local.name.clone(), topics[&it.local.name].clone())),
        );
        let (settings, broker) = (read_settings(source, &topics, findings).await?, &self.services.broker);
        let (ids, mut starts, mut found) =
            (BTreeSet::from_iter(by_id.keys().copied()), BTreeMap::new(), BTreeSet::new());
        for (at, log) in positions(&self.services, &ids).await {
            let MirroredTopic { name, link, .. } = by_id[&at.topic];
            let (place, away) =
                ((name.clone(), at.partition), broker.clock.now().wall.unix_ms() - link.since);
            let end = ends
                .get(&place)
                .ok_or_else(|| format!("{name}-{} is offline at the source", at.partition))?;
            let settings = settings.get(name).map(|own| TopicConfig::resolve(&broker.config, own));
            // The other half is for catching up.
            if *end > log.end
                && settings.is_some_and(|it| it.cleanup.compact && away > it.delete_retention_ms / 2)
            {
                found.insert(place.clone());
            }
            starts.insert(place, log.start);
        }
        found.extend(self.missing_starts(source, &topics, starts, findings).await?);
        Ok(found)
    }

    pub(super) async fn tails(
        &self,
        rejoined: &[Rejoined],
        renewed: &BTreeSet<NamedPartition>,
        findings: &mut SyncFindings,
    ) -> MirrorResult<Tails> {
        let ids = BTreeSet::from_iter(rejoined.iter().map(|it| it.local.id));
        let (logs, image, mut tails) = (positions(&self.services, &ids).await, self.image(), Tails::new());
        let broker = configs::effective(&self.services.broker.config, &image);
        for Rejoined { local, copy } in rejoined {
            let (name, settings) = (&local.name, configs::of_topic(&broker, &image, &local.name));
            let is_tiered =
                may_have_remote_segments(&configs::overrides(&image, &ConfigResource::topic(name)));
            for partition in 0..local.partition_count() {
                let (at, label) =
                    (TopicPartition { topic: local.id, partition }, format!("{name}-{partition}"));
                let log = logs.get(&at).ok_or_else(|| format!("{label} is offline"))?;
                let mut tail = common_end(log, &copy.link.partition(partition))..log.end;
                if !tail.is_empty() {
                    findings.note(
                        format!(
                            "offsets {} to {} exist only here; a failback discards them",
                            tail.start,
                            tail.end - 1
                        ),
                        &label,
                    );
                }
                // The discarded records may have replaced older ones.
                if settings.cleanup.compact && !tail.is_empty()
                    || renewed.contains(&(name.clone(), partition))
                {
                    findings.note("all records are copied again, because the clusters have deleted or compacted different ones".into(), &label);
                    tail.start = 0;
                }
                if !tail.is_empty() && (is_tiered || local.origin.is_some()) {
                    findings.topic_failed(
                        &label,
                        "tiered records cannot be truncated; save those that exist only here, then delete the topic here".into(),
                    );
                } else if !tail.is_empty() && image.configs.is_protected(name) {
                    findings.topic_failed(
                        &label,
                        "discarding records requires drave.deletion.protection=false".into(),
                    );
                }
                tails.insert(at, tail);
            }
        }
        Ok(tails)
    }

    /// Fences the producers first, so that no record is discarded that the plan did not show.
    pub(super) async fn fail_back(
        &self,
        rejoined: &[Rejoined],
        renewed: &BTreeSet<NamedPartition>,
        confirmed: i64,
    ) -> MirrorResult<()> {
        if rejoined.is_empty() {
            return Ok(());
        }
        let begin = |Rejoined { local, copy }: &Rejoined| MirrorEdit::BeginFailback {
            topic: local.id,
            source_topic: copy.id,
            settings: copied_settings(configs::overrides(&self.image(), &ConfigResource::topic(&local.name))),
        };
        self.edit_all(rejoined.iter().map(begin).collect()).await?;
        let (ids, mut findings) =
            (BTreeSet::from_iter(rejoined.iter().map(|it| it.local.id)), SyncFindings::default());
        self.settled(&ids).await?;
        let tails = self.tails(rejoined, renewed, &mut findings).await?;
        if tails.values().map(|tail| tail.end - tail.start).sum::<i64>() > confirmed {
            return Err("records have arrived here since the plan: stop the producers of this cluster, and repeat the command".to_owned().into());
        }
        let kept = BTreeMap::from_iter(
            tails.iter().filter(|(_, tail)| !tail.is_empty()).map(|(at, tail)| (*at, 0..tail.start)),
        );
        self.clamp_groups(&kept, true, &mut findings).await?;
        findings.errors().pop().map_or(Ok(()), Err)?;
        self.adopt_groups(&ids).await?;
        let truncate = |Rejoined { local, .. }: &Rejoined| {
            let ends = (0..local.partition_count())
                .map(|partition| tails[&TopicPartition { topic: local.id, partition }].start);
            MirrorEdit::FailBack { topic: local.id, ends: ends.collect() }
        };
        self.edit_all(rejoined.iter().map(truncate).collect()).await
    }
}

fn copied_settings(mut own: Overrides) -> Overrides {
    own.retain(|key, value| {
        matches!(TopicSettingRule::of(key, value), TopicSettingRule::Copied | TopicSettingRule::Essential)
    });
    own
}

/// This log may have lost copied records in the outage, and have received others at their offsets in a later epoch.
fn common_end(log: &MirrorPosition, copy: &PartitionMirror) -> Offset {
    let copied_end = copy.promotion.map_or(0, |(end, _)| end.offset);
    let later = copy.source_epoch.and_then(|last| log.epochs.iter().find(|(epoch, _)| *epoch > last));
    later.map_or(log.end, |(_, start)| log.start.max(*start)).min(copied_end).min(log.end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::LeaderEpoch;

    #[test]
    fn a_failback_keeps_the_records_that_both_clusters_have() {
        let promotion = Some((MirrorEnd { offset: 50, last_marker_at: -1 }, LeaderEpoch(4)));
        let copy = PartitionMirror { source_epoch: Some(LeaderEpoch(1)), promotion, ..Default::default() };
        for (next_epoch_start, end, kept) in [(70, 80, 50), (40, 40, 40), (40, 80, 40)] {
            let epochs = vec![(LeaderEpoch(1), 0), (LeaderEpoch(2), next_epoch_start)];
            assert_eq!(common_end(&MirrorPosition { epochs, end, ..Default::default() }, &copy), kept);
        }
    }
}
