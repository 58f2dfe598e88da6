//! The offsets that the partitions of both clusters contain, and how they differ.

use super::compare::{ComparisonScope, Differences};
use super::report::positions;
use super::source_log::SourceLog;
use super::supervisor::SyncFindings;
use super::topics::{SourceTopics, read_settings};
use super::{Mirror, MirrorResult};
use client::{ClusterClient, OffsetAt, SourceTopic};
use common::mirror::DifferenceEffect::*;
use common::mirror::*;
use common::seam::Clock;
use common::types::{Offset, TopicPartition, counted};
use config::{TopicConfig, TopicPolicy};
use host::configs;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct LogState {
    pub topics: BTreeMap<String, TopicLog>,
}

#[derive(Clone, Default)]
pub(super) struct TopicLog {
    /// `None` while a partition is offline. The source reports only its offsets and `is_compacted`.
    pub partitions: Vec<Option<MirrorPosition>>,
    /// The source's is read only where it can explain a difference.
    pub cleanup: Option<LogCleanup>,
    /// Only in this cluster, for a read-only topic.
    pub link: Option<Arc<TopicMirror>>,
}

/// The rules by which a topic removes records.
#[derive(Clone, Copy, Default)]
pub(super) struct LogCleanup {
    pub retention_ms: Option<u64>,
    pub retention_bytes: Option<u64>,
    /// `delete.retention.ms`, if the topic is compacted.
    pub tombstone_ms: Option<i64>,
    pub deletes_finished_records: bool,
}

impl LogCleanup {
    fn of(name: &str, settings: &TopicConfig) -> LogCleanup {
        let policy = TopicPolicy::of(settings);
        LogCleanup {
            retention_ms: policy.retention.ms,
            retention_bytes: policy.retention.bytes,
            tombstone_ms: settings.cleanup.compact.then_some(settings.delete_retention_ms),
            deletes_finished_records: policy.deletes_finished_records() || name.ends_with("-repartition"),
        }
    }

    /// Whether the `local` log lacks first records of the `source`, which has these rules. Segments differ between the
    /// clusters, so records do not count that the source's retention may delete at any time.
    pub(crate) fn misses_start(self, source: &MirrorPosition, local: &MirrorPosition) -> bool {
        let is_full = self.retention_bytes.is_some_and(|limit| local.size >= limit);
        !is_full && source.start.max(source.retained_from.unwrap_or(0)) < local.start
    }
}

impl TopicLog {
    pub fn partition(&self, index: usize) -> Option<&MirrorPosition> {
        self.partitions.get(index)?.as_ref()
    }

    /// A source that has turned compaction off may have compacted the same records as the `local` copy.
    async fn find_compaction(
        &mut self,
        source: &mut ClusterClient,
        name: &str,
        topic: &SourceTopic,
        local: &TopicLog,
    ) {
        if self.cleanup.is_none_or(|it| it.tombstone_ms.is_some()) {
            return;
        }
        for (index, (log, leader)) in self.partitions.iter_mut().zip(&topic.leaders).enumerate() {
            if let (Some(log), Some((leader, _))) = (log, *leader)
                && local.partition(index).is_some_and(|own| own.is_compacted)
            {
                let mut original = SourceLog { source, leader, place: (name.into(), index as i32) };
                log.is_compacted = original.has_gap().await.unwrap_or(false);
            }
        }
    }

    fn needs_cleanup_of(&self, source: &TopicLog) -> bool {
        let is_suspect = |(own, original): (&Option<MirrorPosition>, &Option<MirrorPosition>)| {
            own.as_ref()
                .zip(original.as_ref())
                .is_some_and(|(own, it)| own.is_compacted || it.start < own.start)
        };
        let is_following = self.link.as_ref().is_some_and(|link| link.state != MirrorState::Rejoining);
        !is_following || self.partitions.iter().zip(&source.partitions).any(is_suspect)
    }
}

impl LogState {
    pub(crate) async fn of_local(mirror: &Mirror, scope: &ComparisonScope) -> LogState {
        let image = mirror.image();
        let topics = Vec::from_iter(scope.topics.keys().filter_map(|name| image.topics.by_name(name)));
        let mut found =
            positions(&mirror.services, &BTreeSet::from_iter(topics.iter().map(|it| it.id))).await;
        let (broker, mut state) =
            (configs::effective(&mirror.services.broker.config, &image), LogState::default());
        for topic in topics {
            let take = |partition| found.remove(&TopicPartition { topic: topic.id, partition });
            let log = TopicLog {
                partitions: (0..topic.partition_count()).map(take).collect(),
                cleanup: Some(LogCleanup::of(&topic.name, &configs::of_topic(&broker, &image, &topic.name))),
                link: topic.mirror.clone().filter(|_| topic.is_read_only()),
            };
            state.topics.insert(topic.name.clone(), log);
        }
        state
    }

    pub(crate) async fn of_source(
        mirror: &Mirror,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
        local: &LogState,
    ) -> MirrorResult<LogState> {
        let starts = source.source_offsets(&scope.topics, OffsetAt::Start).await?;
        let (ends, mut state) =
            (source.source_offsets(&scope.topics, OffsetAt::End).await?, LogState::default());
        let mut suspects = SourceTopics::new();
        for (name, topic) in &scope.topics {
            let range = |index| {
                let place = (name.clone(), index as i32);
                Some(MirrorPosition {
                    start: *starts.get(&place)?,
                    end: *ends.get(&place)?,
                    ..Default::default()
                })
            };
            let log =
                TopicLog { partitions: (0..topic.leaders.len()).map(range).collect(), ..Default::default() };
            if local.topics.get(name).is_some_and(|own| own.needs_cleanup_of(&log)) {
                suspects.insert(name.clone(), topic.clone());
            }
            state.topics.insert(name.clone(), log);
        }
        state.read_cleanup(mirror, source, &suspects).await?;
        for (name, topic) in &suspects {
            state
                .topics
                .entry(name.clone())
                .or_default()
                .find_compaction(source, name, topic, &local.topics[name])
                .await;
        }
        Ok(state)
    }

    async fn read_cleanup(
        &mut self,
        mirror: &Mirror,
        source: &mut ClusterClient,
        topics: &SourceTopics,
    ) -> MirrorResult<()> {
        let (broker, mut by_retention) = (&mirror.services.broker, BTreeMap::<u64, SourceTopics>::new());
        for (name, own) in
            read_settings(source, &mirror.image(), topics, &mut SyncFindings::default()).await?
        {
            let cleanup = LogCleanup::of(&name, &TopicConfig::resolve(&broker.config, &own));
            self.topics.entry(name.clone()).or_default().cleanup = Some(cleanup);
            if let Some(ms) = cleanup.retention_ms {
                by_retention.entry(ms).or_default().insert(name.clone(), topics[&name].clone());
            }
        }
        for (ms, topics) in by_retention {
            let oldest = OffsetAt::Time(oldest_retained(broker.clock, ms));
            for ((name, index), first) in source.source_offsets(&topics, oldest).await? {
                let log =
                    self.topics.get_mut(&name).and_then(|it| it.partitions.get_mut(index as usize)?.as_mut());
                if let Some(log) = log {
                    log.retained_from = Some(if first < 0 { log.end } else { first });
                }
            }
        }
        Ok(())
    }

    /// Skips the topics that do not follow: the plan of a failback or rejoin lists the records that it discards.
    pub fn compare(source: &LogState, local: &LogState, found: &mut Differences) {
        for (name, own) in &local.topics {
            let Some((original, link)) = source.topics.get(name).zip(own.link.as_deref()) else { continue };
            if link.state == MirrorState::Rejoining {
                continue;
            }
            if own.partitions.len() < original.partitions.len() {
                let detail = format!(
                    "it has {} at the target and {} at the source",
                    counted(own.partitions.len(), "partition"),
                    original.partitions.len()
                );
                found.push(
                    MirrorDifference::new(LosesRecords, DifferenceKind::Topic, name, detail).lag_if(true),
                );
            }
            for index in 0..own.partitions.len() {
                let (label, stored) = (format!("{name}-{index}"), link.partition(index as i32));
                found.extend(known_here(&label, own.partition(index), &stored));
                match (original.partition(index), own.partition(index)) {
                    (_, None) => {}
                    (None, _) => found.push(records(Warning, &label, "it is unavailable at the source")),
                    (Some(there), Some(here)) => {
                        found.extend(compare_ends(&label, there.end, here));
                        found.extend(compare_removed(
                            &label,
                            (there, original.cleanup),
                            (here, own.cleanup),
                            &stored,
                        ));
                    }
                }
            }
        }
    }

    /// The number of offsets that the read-only `local` topics lack at their ends.
    pub fn missing(source: &LogState, local: &LogState) -> i64 {
        let copies = local.topics.iter().filter(|(_, own)| own.link.is_some());
        let pairs = copies
            .filter_map(|(name, own)| Some(source.topics.get(name)?.partitions.iter().zip(&own.partitions)));
        let lag = |(there, here): (&Option<MirrorPosition>, &Option<MirrorPosition>)| {
            there
                .as_ref()
                .zip(here.as_ref())
                .map_or(0, |(there, here)| (there.end - here.end.max(there.start)).max(0))
        };
        pairs.flatten().map(lag).sum()
    }

    /// The labels of the partitions without a leader.
    pub fn leaderless(&self) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        for (name, topic) in &self.topics {
            let offline = topic.partitions.iter().enumerate().filter(|(_, log)| log.is_none());
            found.extend(offline.map(|(index, _)| format!("{name}-{index}")));
        }
        found
    }

    /// The partitions of the source that are not at rest, with the reason.
    pub(crate) fn moving_partitions(&self, earlier: &LogState) -> Vec<(String, &'static str)> {
        let mut found = vec![];
        for (name, topic) in &self.topics {
            for (index, log) in topic.partitions.iter().enumerate() {
                let before = earlier.topics.get(name).and_then(|it| it.partitions.get(index));
                let why = match (before.map_or(Some(0), |it| Some(it.as_ref()?.end)), log) {
                    (None, _) | (_, None) => "it is unavailable at the source",
                    (Some(end), Some(log)) if end != log.end => {
                        "the source is still growing; stop its producers"
                    }
                    _ => continue,
                };
                found.push((format!("{name}-{index}"), why));
            }
        }
        found
    }
}

fn records(effect: DifferenceEffect, label: &str, detail: impl Into<String>) -> MirrorDifference {
    MirrorDifference::new(effect, DifferenceKind::Records, label, detail)
}

/// The differences that this cluster knows without the source.
pub(super) fn known_here(label: &str, log: Option<&MirrorPosition>, stored: &PartitionMirror) -> Differences {
    let Some(log) = log else { return vec![records(LosesRecords, label, "it has no leader at the target")] };
    let mut found = Vec::from_iter(
        log.stopped_by.iter().map(|why| records(LosesRecords, label, format!("it has stopped: {why}"))),
    );
    if let Some(lost) = &stored.lost {
        let detail = format!(
            "the source deleted records from offset {} to {} before they were copied",
            lost.start,
            lost.end - 1
        );
        found.push(records(if log.start < lost.start { ChangesBehaviour } else { Warning }, label, detail));
    }
    if stored.may_lack_tombstones {
        let detail = "the mirror lagged by more than delete.retention.ms, and may lack tombstones; delete the topic at the target to copy it again";
        found.push(records(ExposesRecords, label, detail));
    }
    for (producer, offset) in &log.open_transactions {
        let detail = format!(
            "a transaction is open; in a failover, that of producer {producer} from offset {offset} on is aborted"
        );
        found.push(
            MirrorDifference::new(LosesRecords, DifferenceKind::Transaction, label, detail).lag_if(true),
        );
    }
    found
}

pub(super) fn compare_ends(
    label: &str,
    source_end: Offset,
    local: &MirrorPosition,
) -> Option<MirrorDifference> {
    match source_end - local.end {
        0 => None,
        lag @ 1.. => {
            let detail =
                format!("offsets {} to {} have yet to arrive, a lag of {lag}", local.end, source_end - 1);
            Some(records(LosesRecords, label, detail).lag_if(true))
        }
        _ => Some(records(
            ExposesRecords,
            label,
            format!("the source ends at offset {source_end}, before this copy"),
        )),
    }
}

/// The records that one cluster has deleted or compacted, and the other keeps.
fn compare_removed(
    label: &str,
    (source, rules): (&MirrorPosition, Option<LogCleanup>),
    (local, own_rules): (&MirrorPosition, Option<LogCleanup>),
    stored: &PartitionMirror,
) -> Option<MirrorDifference> {
    const REMEDY: &str = "delete the topic at the target to copy it again, or fail over";
    let kept_from = local.start.max(local.retained_from.unwrap_or(0));
    let keeps_gap = stored.lost.as_ref().is_some_and(|lost| local.start < lost.start);
    if rules.unwrap_or_default().misses_start(source, local) {
        let detail = format!(
            "this cluster has deleted records that the source keeps, up to offset {}; {REMEDY}",
            local.start - 1
        );
        Some(records(LosesRecords, label, detail))
    } else if local.is_compacted && !source.is_compacted && rules.is_some_and(|it| it.tombstone_ms.is_none())
    {
        Some(records(
            LosesRecords,
            label,
            format!("this cluster has compacted records that the source keeps; {REMEDY}"),
        ))
    } else if kept_from < source.start.min(local.end)
        && !own_rules.is_some_and(|it| it.deletes_finished_records)
    {
        let detail = format!(
            "the source has deleted its records up to offset {}, which are still at the target",
            source.start - 1
        );
        let remedy = if keeps_gap { format!("; {REMEDY}") } else { String::new() };
        Some(records(ExposesRecords, label, detail + &remedy).lag_if(!keeps_gap))
    } else if local.is_compacted && source.is_compacted {
        let detail = "the source no longer compacts it, and may keep records that this cluster has compacted";
        Some(records(Warning, label, detail))
    } else {
        None
    }
}

/// The timestamp from which retention must keep records. Never negative: in ListOffsets, such values are no times.
fn oldest_retained(clock: Clock, retention_ms: u64) -> i64 {
    clock.for_expiry(clock.now()).wall.unix_ms().saturating_sub_unsigned(retention_ms).max(0)
}

#[cfg(test)]
pub(super) mod tests;
