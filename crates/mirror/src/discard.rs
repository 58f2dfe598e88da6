//! Returns writable topics to a source with which they share a history, for a failback or a rejoin.
//!
//! ```text
//!   plan ─► read-only ─► plan again ─► fence producers ─► reset groups ─► copy ACLs ─► truncate and follow
//! ```
//! No record is discarded that the confirmed plan did not count.

use super::compare::{ClusterComparison, ComparisonScope, Differences};
use super::fork::{Discard, ForkedPartition};
use super::logs::{LogCleanup, LogState};
use super::supervisor::SyncFindings;
use super::{Mirror, MirrorError, MirrorResult};
use client::ClusterClient;
use common::mirror::*;
use common::types::{Offset, TopicPartition, Uuid};
use config::{TopicPolicy, may_have_remote_segments};
use host::configs;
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

impl DiscardPlan {
    pub fn count(&self) -> i64 {
        self.topics.iter().map(|topic| topic.to_discard).sum()
    }

    fn add(&mut self, at: TopicPartition, label: &str, discard: &Discard) {
        self.differences.extend(discard.describe(label));
        self.ends.entry(at.topic).or_default().push(discard.kept());
        // The records before the tail return at their offsets, even if they are copied again.
        self.truncated.extend((!discard.tail.is_empty()).then_some((at, 0..discard.tail.start)));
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
        let ClusterComparison { scope, source: original, local, differences } =
            self.compare(source, scope).await?;
        let mut plan =
            self.plan_discards(source, &scope, forked, [&original.logs, &local.logs], findings).await?;
        plan.differences.extend(differences.into_iter().map(|it| as_planned(it, scope.is_failback)));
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
        let plan = self.plan_discards(source, scope, forked, [&logs, &local], &mut findings).await?;
        if plan.count() > confirmed {
            return Err(MirrorError::OutdatedPlan);
        }
        findings.check()?;
        self.fence_transactions(&ids).await?;
        self.clamp_groups(&plan.truncated, true, &mut findings).await?;
        findings.check()?;
        self.adopt_groups(&ids).await.map(|()| plan)
    }

    /// `logs` are those of the source and of this cluster.
    async fn plan_discards(
        &self,
        client: &mut ClusterClient,
        scope: &ComparisonScope,
        forked: &[ForkedTopic],
        logs: [&LogState; 2],
        findings: &mut SyncFindings,
    ) -> MirrorResult<DiscardPlan> {
        let mut plan = DiscardPlan::default();
        for ForkedTopic { local: topic, link, is_copy } in forked {
            let name = &topic.name;
            let [Some(there), Some(here)] = logs.map(|all| all.topics.get(name)) else {
                return Err(MirrorError::Deleted(name.clone()));
            };
            let (rules, own_rules) =
                there.cleanup.zip(here.cleanup).ok_or_else(|| MirrorError::UnknownSettings.about(name))?;
            let (partitions, mut to_copy, mut to_discard) = (there.partitions.len(), 0, 0);
            for (index, source) in (0..).zip(&there.partitions) {
                let (label, mut kept) = (format!("{name}-{index}"), 0);
                let source = source.as_ref().ok_or_else(|| MirrorError::OfflineAtSource(label.clone()))?;
                if let Some(local) = here.partitions.get(index as usize) {
                    let local = local.as_ref().ok_or_else(|| MirrorError::Offline(label.clone()))?;
                    let (copy, away_ms, is_copy) = (link.partition(index), self.age_ms(link.since), *is_copy);
                    let partition =
                        ForkedPartition { source, rules, local, own_rules, copy, away_ms, is_copy };
                    let discard =
                        partition.discard(client, &(name.clone(), index), &scope.topics[name]).await?;
                    (kept, to_discard) = (discard.kept(), to_discard + discard.count(local));
                    if let Some(why) = self.protection(
                        topic,
                        discard.count(local),
                        (kept < local.end).then_some((index, kept, local)),
                    ) {
                        findings.topic_failed(&label, why.into());
                    }
                    plan.add(TopicPartition { topic: topic.id, partition: index }, &label, &discard);
                }
                to_copy += (source.end - source.start.max(kept)).max(0);
            }
            if !is_copy && removes_more(rules, own_rules) && self.image().configs.is_protected(name) {
                findings.topic_failed(name, "the source's shorter retention or its compaction would apply at the target; change it at the source, or set drave.deletion.protection=false".into());
            }
            plan.topics.push(PlannedCopy { topic: name.clone(), partitions, to_copy, to_discard });
        }
        Ok(plan)
    }

    /// The reason why a partition of `topic` may not lose records. `cut` has its index, new end and present log.
    fn protection(
        &self,
        topic: &TopicImage,
        discarded: i64,
        cut: Option<(i32, Offset, &MirrorPosition)>,
    ) -> Option<&'static str> {
        let image = self.image();
        let config = configs::effective(&self.services.broker.config, &image);
        let policy = TopicPolicy::of(&configs::of_topic(&config, &image, &topic.name));
        let is_tiered =
            may_have_remote_segments(&configs::overrides(&image, &ConfigResource::topic(&topic.name)));
        // With a local retention, any replica may remove the last shared record from its disk at any time.
        let is_on_disk = |(index, kept, log): (i32, Offset, &MirrorPosition)| {
            let has_all =
                policy.local_retention == policy.retention && log.local_start.is_some_and(|it| it <= kept);
            (!is_tiered || has_all)
                && topic.restored_in_store(index).is_none_or(|restored| restored.end <= kept)
        };
        if cut.is_some_and(|cut| !is_on_disk(cut)) {
            Some(
                "a tiered topic whose records leave the disk cannot be truncated; save those that exist only at the target, then delete the topic there",
            )
        } else if discarded > 0 && image.configs.is_protected(&topic.name) {
            Some(
                "discarding records, even to copy them again, requires drave.deletion.protection=false at the target",
            )
        } else {
            None
        }
    }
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
    let is_loss = is_progress && !difference.is_lag && difference.blocks_promotion();
    if difference.effect == DifferenceEffect::Warning || is_loss || !(is_failback || is_progress) {
        return difference;
    }
    MirrorDifference { effect: DifferenceEffect::ChangesBehaviour, is_lag: is_progress, ..difference }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_retention_or_new_compaction_removes_more() {
        let (plain, week) =
            (LogCleanup::default(), LogCleanup { retention_ms: Some(7), ..Default::default() });
        assert!(removes_more(week, plain) && !removes_more(plain, week) && !removes_more(week, week));
        assert!(removes_more(LogCleanup { tombstone_ms: Some(1), ..plain }, plain));
    }
}
