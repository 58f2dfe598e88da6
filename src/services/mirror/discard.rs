//! Returns writable topics to a source with which they share a history, for a failback or a rejoin.
//!
//! ```text
//!   plan ─► read-only ─► plan again ─► fence producers ─► reset groups ─► copy ACLs ─► truncate and follow
//! ```
//! No record is discarded that the confirmed plan did not count.

use super::compare::{Comparison, ComparisonScope, Differences};
use super::logs::{LogCleanup, LogState};
use super::supervisor::SyncFindings;
use super::{Mirror, MirrorResult};
use crate::services::topics::configs;
use client::ClusterClient;
use common::mirror::*;
use common::types::{Offset, TopicPartition, Uuid};
use config::may_have_remote_segments;
use metadata::image::{ConfigResource, TopicImage};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// A local topic that one cluster has copied from the other, before both accepted records.
pub(super) struct ForkedTopic {
    pub local: Arc<TopicImage>,
    /// The link of the promoted copy.
    pub link: TopicMirror,
    /// The copy is in this cluster, as in a rejoin.
    pub is_copy: bool,
}

#[derive(Default)]
pub(super) struct DiscardPlan {
    pub topics: Vec<PlannedCopy>,
    pub differences: Differences,
    /// By topic: the offset to which each partition is truncated.
    pub ends: BTreeMap<Uuid, Vec<Offset>>,
    /// The remaining offsets of the partitions that lose their tails.
    truncated: BTreeMap<TopicPartition, Range<Offset>>,
}

/// The records that one partition loses.
#[derive(Debug, PartialEq)]
struct Discard {
    /// The source has deleted them, although this cluster's retention keeps them.
    head: Range<Offset>,
    /// Only this cluster contains them.
    tail: Range<Offset>,
    /// All records are discarded, and those of the source copied again.
    is_renewed: bool,
}

impl DiscardPlan {
    pub fn count(&self) -> i64 {
        self.topics.iter().map(|topic| topic.to_discard).sum()
    }
}

impl Mirror {
    /// Compares the `forked` topics of the scope. Refusals go to `findings`.
    pub(super) async fn plan_return(
        &self,
        source: &mut ClusterClient,
        scope: ComparisonScope,
        forked: &[ForkedTopic],
        findings: &mut SyncFindings,
    ) -> MirrorResult<(ComparisonScope, DiscardPlan)> {
        let Comparison { scope, source, local, differences } = self.compare(source, scope).await?;
        let mut plan = self.plan_discards(forked, &source.logs, &local.logs, findings)?;
        let is_failback = forked.iter().any(|it| !it.is_copy);
        plan.differences.extend(differences.into_iter().map(|it| as_planned(it, is_failback)));
        plan.differences.sort();
        Ok((scope, plan))
    }

    /// The topics must be read-only. Returns the final plan, whose truncation is the last step.
    pub(super) async fn prepare_return(
        &self,
        source: &mut ClusterClient,
        scope: &ComparisonScope,
        forked: &[ForkedTopic],
        confirmed: i64,
    ) -> MirrorResult<DiscardPlan> {
        let (ids, mut findings) =
            (BTreeSet::from_iter(forked.iter().map(|it| it.local.id)), SyncFindings::default());
        self.settled(&ids).await?;
        let local = LogState::of_local(self, scope).await;
        let logs = LogState::of_source(self, source, scope, &local).await?;
        let plan = self.plan_discards(forked, &logs, &local, &mut findings)?;
        if plan.count() > confirmed {
            let why = "more records would be discarded than the plan counted: stop the producers of this cluster, and repeat the command";
            return Err(why.to_owned().into());
        }
        findings.check()?;
        self.fence_transactions(&ids).await?;
        self.clamp_groups(&plan.truncated, true, &mut findings).await?;
        findings.check()?;
        self.adopt_groups(&ids).await.map(|()| plan)
    }

    fn plan_discards(
        &self,
        forked: &[ForkedTopic],
        source: &LogState,
        local: &LogState,
        findings: &mut SyncFindings,
    ) -> MirrorResult<DiscardPlan> {
        let mut plan = DiscardPlan::default();
        for topic in forked {
            let name = &topic.local.name;
            let (there, here) = source
                .topics
                .get(name)
                .zip(local.topics.get(name))
                .ok_or_else(|| format!("{name} was deleted"))?;
            let (rules, own_rules) = there
                .cleanup
                .zip(here.cleanup)
                .ok_or_else(|| format!("{name}: its settings at the source cannot be read"))?;
            let mut planned = PlannedCopy {
                topic: name.clone(),
                partitions: there.partitions.len(),
                to_copy: 0,
                to_discard: 0,
            };
            for (index, original) in there.partitions.iter().enumerate() {
                let label = format!("{name}-{index}");
                let original =
                    original.as_ref().ok_or_else(|| format!("{label} is offline at the source"))?;
                let mut kept = 0;
                if let Some(log) = here.partitions.get(index) {
                    let log = log.as_ref().ok_or_else(|| format!("{label} is offline"))?;
                    let discard = topic.discard(
                        index as i32,
                        (original, rules),
                        (log, own_rules),
                        self.age_ms(topic.link.since),
                    );
                    kept = if discard.is_renewed { 0 } else { discard.tail.start };
                    planned.to_discard += discard.count(log);
                    plan.differences.extend(discard.describe(&label));
                    if let Some(why) = self.protection(&topic.local, discard.count(log), kept < log.end) {
                        findings.topic_failed(&label, why.into());
                    }
                    plan.ends.entry(topic.local.id).or_default().push(kept);
                    let at = TopicPartition { topic: topic.local.id, partition: index as i32 };
                    plan.truncated.extend((kept < log.end).then_some((at, 0..kept)));
                }
                planned.to_copy += (original.end - original.start.max(kept)).max(0);
            }
            if !topic.is_copy && removes_more(rules, own_rules) && self.image().configs.is_protected(name) {
                findings.topic_failed(name, "the source's shorter retention or its compaction would apply here; change it there, or set drave.deletion.protection=false".into());
            }
            plan.topics.push(planned);
        }
        Ok(plan)
    }

    /// The reason why a partition of `topic` may not lose records.
    fn protection(&self, topic: &TopicImage, discarded: i64, is_truncated: bool) -> Option<&'static str> {
        let image = self.image();
        let is_tiered =
            may_have_remote_segments(&configs::overrides(&image, &ConfigResource::topic(&topic.name)));
        if is_truncated && (is_tiered || topic.origin.is_some()) {
            Some(
                "tiered records cannot be truncated; save those that exist only here, then delete the topic here",
            )
        } else if discarded > 0 && image.configs.is_protected(&topic.name) {
            Some("discarding records requires drave.deletion.protection=false")
        } else {
            None
        }
    }
}

impl ForkedTopic {
    fn discard(
        &self,
        index: i32,
        (source, rules): (&MirrorPosition, LogCleanup),
        (local, own_rules): (&MirrorPosition, LogCleanup),
        away_ms: u64,
    ) -> Discard {
        let stored = self.link.partition(index);
        let common = common_end(local, &stored, self.is_copy);
        let is_flawed = self.is_copy && (stored.diverged_at.is_some() || stored.may_lack_tombstones);
        let discard = Discard::of((source, rules), (local, own_rules), common, away_ms);
        Discard { is_renewed: discard.is_renewed || is_flawed, ..discard }
    }
}

impl Discard {
    fn of(
        (source, rules): (&MirrorPosition, LogCleanup),
        (local, own_rules): (&MirrorPosition, LogCleanup),
        common_end: Offset,
        away_ms: u64,
    ) -> Discard {
        let tail = common_end.max(local.start)..local.end;
        let kept_from = local.start.max(local.retained_from.unwrap_or(0));
        let head_end = if own_rules.deletes_finished_records { 0 } else { source.start.min(tail.start) };
        // The other half of `delete.retention.ms` is for catching up.
        let may_miss_tombstones =
            source.end > common_end && rules.tombstone_ms.is_some_and(|ms| away_ms as i64 > ms / 2);
        // The tail may have replaced older records.
        let is_compacted = own_rules.tombstone_ms.is_some() && !tail.is_empty()
            || local.is_compacted && rules.tombstone_ms.is_none();
        let is_incomplete = rules.misses_start(source, local) || common_end < local.start;
        Discard {
            head: kept_from..head_end.max(kept_from),
            tail,
            is_renewed: may_miss_tombstones || is_compacted || is_incomplete,
        }
    }

    fn count(&self, local: &MirrorPosition) -> i64 {
        if self.is_renewed {
            local.end - local.start
        } else {
            self.head.end - self.head.start + self.tail.end - self.tail.start
        }
    }

    fn describe(&self, label: &str) -> Differences {
        let difference =
            |effect, detail: String| MirrorDifference::new(effect, DifferenceKind::Records, label, detail);
        let ranges = [
            (&self.head, "were deleted at the source, and are discarded here too"),
            (&self.tail, "exist only here, and are discarded"),
        ];
        let lost = ranges.into_iter().filter(|(range, _)| !range.is_empty()).map(|(range, text)| {
            difference(
                DifferenceEffect::LosesRecords,
                format!("offsets {} to {} {text}", range.start, range.end - 1),
            )
        });
        let renewal =
            "all records are copied again, because the clusters have deleted or compacted different ones";
        lost.chain(self.is_renewed.then(|| difference(DifferenceEffect::ChangesBehaviour, renewal.into())))
            .collect()
    }
}

/// The end of the records that both clusters contain. This log may have lost some of them in an outage, and have
/// received others at their offsets in a later epoch.
fn common_end(log: &MirrorPosition, copy: &PartitionMirror, is_copy: bool) -> Offset {
    let Some((copied, writable_from)) = copy.promotion else { return 0 };
    let is_later = |epoch| {
        if is_copy { epoch >= writable_from } else { copy.source_epoch.is_some_and(|last| epoch > last) }
    };
    let later = log.epochs.iter().find(|(epoch, _)| is_later(*epoch));
    later.map_or(log.end, |(_, start)| log.start.max(*start)).min(copied.offset).min(log.end)
}

fn removes_more(new: LogCleanup, old: LogCleanup) -> bool {
    let is_lower = |new: Option<u64>, old: Option<u64>| new.unwrap_or(u64::MAX) < old.unwrap_or(u64::MAX);
    is_lower(new.retention_ms, old.retention_ms)
        || is_lower(new.retention_bytes, old.retention_bytes)
        || new.tombstone_ms.is_some() && old.tombstone_ms.is_none()
}

/// The source's state replaces all local state in a failback, and the progress of groups in a rejoin. That progress
/// keeps changing while the source serves, like lag.
fn as_planned(difference: MirrorDifference, is_failback: bool) -> MirrorDifference {
    let is_progress = matches!(difference.kind, DifferenceKind::Offset | DifferenceKind::ShareState);
    if difference.effect == DifferenceEffect::Warning || !(is_failback || is_progress) {
        return difference;
    }
    MirrorDifference { effect: DifferenceEffect::ChangesBehaviour, is_lag: is_progress, ..difference }
}

#[cfg(test)]
mod tests {
    use super::super::logs::tests::log;
    use super::*;
    use common::types::LeaderEpoch;

    #[test]
    fn the_records_that_both_clusters_have_are_kept() {
        let promotion = Some((MirrorEnd { offset: 50, last_marker_at: -1 }, LeaderEpoch(2)));
        let copy = PartitionMirror { source_epoch: Some(LeaderEpoch(1)), promotion, ..Default::default() };
        for (next_epoch_start, end, kept) in [(70, 80, 50), (40, 40, 40), (40, 80, 40)] {
            let epochs = vec![(LeaderEpoch(1), 0), (LeaderEpoch(2), next_epoch_start)];
            let log = MirrorPosition { epochs, ..log(0..end) };
            assert_eq!([false, true].map(|is_copy| common_end(&log, &copy, is_copy)), [kept; 2]);
        }
    }

    #[test]
    fn the_plan_counts_both_ends_of_the_log() {
        let plain = LogCleanup::default();
        let queue = LogCleanup { deletes_finished_records: true, ..plain };
        let compacted = LogCleanup { tombstone_ms: Some(10_000), ..plain };
        let expired = MirrorPosition { retained_from: Some(30), ..log(0..50) };
        for (story, source, local, rules, away_ms, expected) in [
            ("only the source has grown", log(0..60), log(0..50), plain, 0, (0, false)),
            ("both have grown", log(0..60), log(0..55), plain, 0, (5, false)),
            ("the source has deleted history", log(40..60), log(0..55), plain, 0, (45, false)),
            ("part of it has expired here", log(40..60), expired, plain, 0, (10, false)),
            ("the jobs were finished", log(40..60), log(0..50), queue, 0, (0, false)),
            ("records were deleted here", log(0..60), log(20..50), plain, 0, (30, true)),
            ("the tail has replaced keys", log(0..60), log(0..55), compacted, 0, (55, true)),
            ("a short absence", log(0..60), log(0..50), compacted, 4000, (0, false)),
            ("tombstones may be gone", log(0..60), log(0..50), compacted, 6000, (50, true)),
        ] {
            let discard = Discard::of((&source, rules), (&local, rules), 50, away_ms);
            assert_eq!((discard.count(&local), discard.is_renewed), expected, "{story}");
        }
    }

    #[test]
    fn a_shorter_retention_or_new_compaction_removes_more() {
        let (plain, week) =
            (LogCleanup::default(), LogCleanup { retention_ms: Some(7), ..Default::default() });
        assert!(removes_more(week, plain) && !removes_more(plain, week) && !removes_more(week, week));
        assert!(removes_more(LogCleanup { tombstone_ms: Some(1), ..plain }, plain));
    }
}
