//! This broker's part in elections that compare logs.

use super::Reconciler;
use crate::partition::replica::FetchedAt;
use crate::partition::truncation::drop_lost_tail;
use common::types::{LeaderEpoch, Mono, Now, TopicPartition};
use metadata::MetadataImage;
use metadata::controller::{ElectionWait, ReportedLog, wants_log_ends};
use metadata::image::TopicsDelta;
use std::time::Duration;

/// How long the last leader waits for absent replicas. With the start of the quorum, writes resume within 15 s.
const ABSENT_REPLICA_WAIT: Duration = Duration::from_secs(8);
/// Delays the reports that only an unclean election can use, so that an ordinary restart causes none.
const REPORT_DELAY: Duration = Duration::from_secs(1);
/// How long an unclean election waits for the reports of other replicas once this one is available.
const REPORT_WAIT: Duration = Duration::from_secs(2);

/// A partition without a leader.
pub(super) struct PendingElection {
    epoch: LeaderEpoch,
    has_no_eligible_replica: bool,
    /// The last change of the fields above.
    since: Mono,
    /// Since when this broker has also been active.
    available_since: Option<Mono>,
}

impl Reconciler {
    pub(super) fn note_elections(&mut self, delta: &TopicsDelta, image: &MetadataImage, now: Mono) {
        self.elections.retain(|at, _| image.topics.partition(*at).is_some());
        for topic in &delta.changed {
            for partition in topic.partitions() {
                let at = TopicPartition { topic: topic.id, partition: partition.index };
                let known = self.elections.remove(&at);
                if partition.leader.is_none() && partition.replica_on(self.parts.me).is_some() {
                    let (epoch, has_no_eligible_replica) =
                        (partition.leader_epoch, partition.has_no_eligible_replica());
                    let same = known.filter(|known| {
                        known.epoch == epoch && known.has_no_eligible_replica == has_no_eligible_replica
                    });
                    let new =
                        PendingElection { epoch, has_no_eligible_replica, since: now, available_since: None };
                    self.elections.insert(at, same.unwrap_or(new));
                }
            }
        }
    }

    /// No checksum covers the leader epoch of a batch, and a damaged one would win the election. After a power failure,
    /// such a last batch is truncated like a torn write. Only restored logs can be ahead of the metadata.
    pub(super) fn check_last_epochs(&self, image: &MetadataImage, now: Now) {
        for (at, election) in &self.elections {
            if let Some(partition) = image.topics.partition(*at)
                && wants_log_ends(partition)
                && !partition.is_recovering()
                && !partition.elr.contains(&self.parts.me)
                && let Ok(replica) = self.parts.table.get(*at)
                && let Some(tail) = replica.tail_with_epoch_after(election.epoch)
            {
                tracing::warn!(partition = %replica.name(), from = tail.end, to = tail.start,
                    "the last batch has a damaged leader epoch; truncating the log");
                let position = FetchedAt { epoch: election.epoch, offset: tail.end };
                // After an error, the batch remains marked for repair.
                let _ = drop_lost_tail(&self.parts.table, &replica, position, tail.start, now);
            }
        }
    }

    /// The replicas have their roles in `image`, so these logs cannot grow before the next leader epoch. The last
    /// leader reports first, so that the others can leave out the records that diverge from its log.
    pub(super) fn log_ends(&self, image: &MetadataImage, now: Mono) -> Vec<ReportedLog> {
        let me = self.parts.me;
        let logs = self.elections.iter().filter_map(|(at, election)| {
            let partition = image.topics.partition(*at).filter(|partition| wants_log_ends(partition))?;
            let last = partition.last_known_leader.filter(|_| !partition.is_recovering());
            let last_end = last.and_then(|last| partition.recovery.log_end(last));
            let is_due = partition.is_recovering()
                || (election.has_no_eligible_replica && (last == Some(me) || last_end.is_some()))
                || now.since(election.since) >= REPORT_DELAY;
            if !is_due || partition.recovery.log_end(me).is_some() {
                return None;
            }
            let replica = self.parts.table.get(*at).ok()?;
            let end = last_end
                .and_then(|last| replica.divergence_from(last))
                .unwrap_or_else(|| replica.end_for_election());
            Some(ReportedLog { topic: at.topic, partition: at.partition, leader_epoch: election.epoch, end })
        });
        logs.collect()
    }

    /// Only the controller knows whether unclean elections are enabled: its static configuration counts.
    pub(super) fn overdue_elections(
        &mut self,
        image: &MetadataImage,
        now: Mono,
    ) -> Vec<(TopicPartition, LeaderEpoch, ElectionWait)> {
        let (me, table) = (self.parts.me, &self.parts.table);
        let overdue = self.elections.iter_mut().filter_map(|(at, election)| {
            let partition = image.topics.partition(*at)?;
            election.available_since =
                image.brokers.is_active(me).then(|| election.available_since.unwrap_or(now));
            let ends_all_waits = election.has_no_eligible_replica
                && now.since(election.since) >= ABSENT_REPLICA_WAIT
                && partition.last_known_leader == Some(me)
                && table.get(*at).is_ok_and(|replica| !replica.has_cut_intact_batches());
            if ends_all_waits {
                return Some((*at, election.epoch, ElectionWait::AbsentReplicas));
            }
            (now.since(election.available_since?) >= REPORT_WAIT).then_some((
                *at,
                election.epoch,
                ElectionWait::Reports,
            ))
        });
        overdue.collect()
    }
}
