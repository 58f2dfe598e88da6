//! Elections without an eligible replica, as after a power failure of all nodes. Any log may have lost its end, so the
//! most recent one leads.
//!
//! | reports of log ends | election |
//! |---|---|
//! | all replicas | at once |
//! | some, including the last leader | when the last leader ends the wait |
//! | none of the last leader | only an unclean one |
//!
//! The last leader times the wait, because only it knows whether its recovery has truncated intact batches.
//!
//! With `unclean.leader.election.enable`, an election among several replicas waits briefly for their reports. Any
//! replica that can be elected ends that wait.

use super::backup_recovery::have_all_reported;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{can_serve, changed, settle};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::change::LogEnd;
use crate::image::{MetadataImage, PartitionImage};
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, TopicPartition};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectionWait {
    /// The short wait of an unclean election.
    Reports,
    /// Only the last leader ends this one, if it has found no intact batch beyond the end of its log.
    AbsentReplicas,
}

/// `broker` has waited long enough for the other replicas of these partitions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct EndElectionWaits {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// Each with its current leader epoch, which fences a delayed command.
    pub partitions: Vec<(TopicPartition, LeaderEpoch, ElectionWait)>,
}

impl Command for EndElectionWaits {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let mut directories = Directories::new(image);
        let changes = self.partitions.iter().filter_map(|(at, epoch, wait)| {
            let topic = image.topics.by_id(at.topic)?;
            let before = topic.partition(at.partition)?;
            let may_end = match wait {
                ElectionWait::Reports => {
                    is_trusted(before, self.broker) && can_serve(before, self.broker, &image.brokers)
                }
                ElectionWait::AbsentReplicas => before.last_known_leader == Some(self.broker),
            };
            if before.leader_epoch != *epoch || !may_end {
                return None;
            }
            let policy = IsrPolicy { ended_wait: Some(*wait), ..defaults.for_topic(image, &topic.name) };
            Some(changed(topic.id, settle(before, PartitionImage::clone(before), &policy, &mut directories)?))
        });
        Ok((changes.collect(), ()))
    }
}

/// Whether the controller accepts reports of log ends. While the ELR has members, they serve a forced election.
pub fn wants_log_ends(partition: &PartitionImage) -> bool {
    partition.is_recovering() || (partition.leader.is_none() && partition.replicas.len() > 1)
}

/// A log with a later epoch than the last leader's may have diverged from it. Its broker checks that against the last
/// leader's report, and reports again.
pub(super) fn drop_unchecked_reports(partition: &mut PartitionImage, reporter: BrokerId, end: LogEnd) {
    if partition.last_known_leader == Some(reporter) && !partition.is_recovering() {
        partition.recovery.reports.retain(|report| report.end.last_epoch <= end.last_epoch);
    }
}

/// The replica to elect if ISR and ELR are empty. The most recent log is awaited even if its broker has failed again.
pub(super) fn winner(partition: &PartitionImage, policy: &IsrPolicy<'_>) -> Option<BrokerId> {
    let serves = |id: &BrokerId| can_serve(partition, *id, policy.brokers);
    let last = partition
        .last_known_leader
        .filter(|id| partition.has_no_eligible_replica() && is_trusted(partition, *id))?;
    if partition.replicas.len() == 1 {
        return Some(last).filter(|id| serves(id) && !partition.is_recovering());
    }
    let awaits_absent = policy.ended_wait != Some(ElectionWait::AbsentReplicas);
    if partition.recovery.log_end(last).is_none() || (awaits_absent && !have_all_reported(partition)) {
        return None;
    }
    let replicas = Vec::from_iter(partition.replica_brokers());
    let best = best_of(partition, &replicas)?;
    let is_equal = |id: &BrokerId| partition.recovery.log_end(*id) == partition.recovery.log_end(best);
    // Only the last leader is sure to know the latest log start offset.
    if best == last { Some(last).filter(serves) } else { replicas.into_iter().filter(is_equal).find(serves) }
}

fn is_trusted(partition: &PartitionImage, id: BrokerId) -> bool {
    !partition.blank.contains(&id) && !partition.recovery.restored.contains(&id)
}

/// Whether the unclean election of `best` waits, because another replica may be about to offer a more recent log. A
/// fenced broker may be starting. Members of the ELR have failed, and have not restarted from a crash.
pub(super) fn awaits_reports(partition: &PartitionImage, best: BrokerId, policy: &IsrPolicy<'_>) -> bool {
    if policy.ended_wait.is_some() || policy.blank_election {
        return false;
    }
    let is_candidate = |id: &BrokerId| is_trusted(partition, *id) && !partition.elr.contains(id);
    let candidates = Vec::from_iter(partition.replica_brokers().filter(is_candidate));
    let have_reported = candidates.iter().all(|id| partition.recovery.log_end(*id).is_some());
    candidates.len() > 1 && !(have_reported && best_of(partition, &candidates) == Some(best))
}

/// The candidate with the most recent log. The last leader wins unless another log is known to be more recent.
pub(super) fn best_of(partition: &PartitionImage, candidates: &[BrokerId]) -> Option<BrokerId> {
    let last = partition.last_known_leader.filter(|id| candidates.contains(id));
    let is_better = |id, best| match [id, best].map(|id| partition.recovery.log_end(id)) {
        [Some(end), Some(best)] if end.last_epoch.and(best.last_epoch).is_some() => end > best,
        // A log that retention has emptied has no epoch.
        [Some(end), Some(best)] => end.offset > best.offset,
        [end, _] => end.is_some() && Some(best) != last,
    };
    last.iter().chain(candidates).copied().reduce(|best, id| if is_better(id, best) { id } else { best })
}
