//! The state that members have on their disks, by which the assignor returns tasks to it. A new coordinator learns it
//! from their next reports.

use super::command::StreamsHeartbeat;
use super::tasks::TaskId;
use crate::group::consumer::JOIN_EPOCH;
use crate::group::membership::{ByMember, put};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The memory of an entry in a B-tree that is half full, with a subtopology id of its own.
const OFFSET_BYTES: usize = 96;

/// The sum of the changelog offsets of each task.
pub type TaskOffsets = Arc<BTreeMap<TaskId, i64>>;

/// The last report of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportedOffsets {
    /// The progress of its copies of the state.
    pub offsets: TaskOffsets,
    /// The ends of the changelogs, as far as it knows them.
    pub end_offsets: TaskOffsets,
    /// It came with the member's join.
    pub is_first: bool,
}

#[derive(Clone, Debug, Default)]
pub(in crate::group) struct StateReports {
    by_member: ByMember<ReportedOffsets>,
    memory: usize,
}

impl StateReports {
    pub fn memory(&self) -> usize {
        self.memory
    }

    pub fn of(&self, member: &str) -> Option<&ReportedOffsets> {
        self.by_member.get(member).map(|report| &**report)
    }

    /// A part of the report that the heartbeat omits stays as it is.
    pub fn update(&mut self, heartbeat: &StreamsHeartbeat) {
        let StreamsHeartbeat { member, task_offsets: offsets, task_end_offsets: end_offsets, .. } = heartbeat;
        if offsets.is_none() && end_offsets.is_none() {
            return;
        }
        let known = self.remove(member).unwrap_or_default();
        let report = ReportedOffsets {
            offsets: offsets.as_ref().unwrap_or(&known.offsets).clone(),
            end_offsets: end_offsets.as_ref().unwrap_or(&known.end_offsets).clone(),
            is_first: heartbeat.epoch == JOIN_EPOCH,
        };
        self.memory += report.heap_size();
        put(&mut self.by_member, member, &Some(report));
    }

    pub fn remove(&mut self, member: &str) -> Option<Arc<ReportedOffsets>> {
        let report = self.by_member.get(member).cloned()?;
        self.by_member.remove_mut(member);
        self.memory -= report.heap_size();
        Some(report)
    }
}

impl ReportedOffsets {
    fn heap_size(&self) -> usize {
        let tasks = self.offsets.keys().chain(self.end_offsets.keys());
        tasks.map(|task| OFFSET_BYTES + task.subtopology.len()).sum()
    }
}
