//! Finds the partitions that wait for a hanging disk of their leader, while the disks of their followers work.

use crate::partition::changes::PartitionOffsets;
use crate::partition::committer::CommitReport;
use crate::partition::replica::Replica;
use crate::partition::table::PartitionTable;
use common::types::{TopicPartition, Uuid};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A disk hangs if it has completed nothing for this time, beyond twice that of its last commit.
const MAX_STALL: Duration = Duration::from_millis(1500);
/// The followers must have been ahead for this time: of equally slow disks, one is always the last. A little less than
/// the time between three checks.
const MIN_LEAD: Duration = Duration::from_millis(900);

#[derive(Debug, Default)]
pub(super) struct StalledLeaders {
    /// Since when the followers have been ahead.
    behind_since: BTreeMap<TopicPartition, Instant>,
}

impl StalledLeaders {
    /// The replicas that should hand over, with their offsets. To be called regularly.
    pub fn check(&mut self, table: &PartitionTable) -> Vec<(Arc<Replica>, PartitionOffsets)> {
        let known = std::mem::take(&mut self.behind_since);
        let reports =
            table.committers().into_iter().map(|committer| (committer.dir().id(), committer.report()));
        let stalled: BTreeMap<Uuid, CommitReport> =
            reports.filter(|(_, it)| it.stall >= MAX_STALL / 3).collect();
        if stalled.is_empty() {
            return vec![];
        }
        let (mut due, now) = (vec![], Instant::now());
        for replica in table.all() {
            let Some(report) = stalled.get(&replica.dir().id()) else { continue };
            let offsets = replica.published_offsets();
            let waits = offsets.leads && offsets.promised_end < offsets.log_end && !offsets.has_handed_over;
            if !waits || !replica.waits_only_for_own_disk() {
                continue;
            }
            let since = known.get(&replica.id()).copied().unwrap_or(now);
            self.behind_since.insert(replica.id(), since);
            if now - since >= MIN_LEAD && report.stall >= MAX_STALL + 2 * report.last_wait {
                due.push((replica, offsets));
            }
        }
        due
    }
}
