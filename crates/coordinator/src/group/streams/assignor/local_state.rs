//! The state that each process has on its disk. Its threads share it, and any of them may report it.

use super::TaskOwner;
use crate::group::streams::tasks::TaskId;
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, VecDeque};

pub(super) struct LocalState<'a> {
    /// The highest offset of each task, by process.
    offsets: Vec<BTreeMap<&'a TaskId, i64>>,
    /// Whether each process has sent only the reports of its joins, which list all its state.
    is_starting: Vec<bool>,
    /// The offset and the process of each copy of a task's state, the highest offset first.
    holders: HashMap<&'a TaskId, Vec<(i64, usize)>>,
    /// The tasks for which each process has state, first those for which the fewest others have more.
    wanted: Vec<VecDeque<&'a TaskId>>,
}

impl<'a> LocalState<'a> {
    /// `processes` has the process of each owner, as a number below `count`.
    pub fn of(owners: &[TaskOwner<'a>], processes: &[usize], count: usize) -> Self {
        let (mut offsets, mut is_starting) = (vec![BTreeMap::new(); count], vec![true; count]);
        for (owner, process) in owners.iter().zip(processes) {
            is_starting[*process] &= owner.is_starting;
            for (id, offset) in owner.offsets.into_iter().flatten() {
                let highest = offsets[*process].entry(id).or_insert(*offset);
                *highest = (*offset).max(*highest);
            }
        }
        let mut holders: HashMap<_, Vec<_>> = HashMap::new();
        for (process, tasks) in offsets.iter().enumerate() {
            tasks.iter().for_each(|(id, offset)| holders.entry(*id).or_default().push((*offset, process)));
        }
        holders.values_mut().for_each(|copies| copies.sort_by_key(|(offset, _)| Reverse(*offset)));
        let in_order = |tasks: &BTreeMap<&'a TaskId, i64>| {
            let mut tasks = Vec::from_iter(tasks.iter().map(|(id, offset)| (*id, *offset)));
            tasks.sort_by_key(|(id, own)| (holders[id].partition_point(|it| it.0 > *own), Reverse(*own)));
            tasks.into_iter().map(|(id, _)| id).collect()
        };
        LocalState { wanted: offsets.iter().map(in_order).collect(), offsets, is_starting, holders }
    }

    pub fn is_reported(&self) -> bool {
        !self.holders.is_empty()
    }

    pub fn offset(&self, id: &TaskId, process: usize) -> Option<i64> {
        self.offsets[process].get(id).copied()
    }

    /// Whether a process has started without this state, and has reported no change since. A process that started with
    /// no state at all does not count: it may have restored its tasks without any change of its report.
    pub fn lacks(&self, id: &TaskId, process: usize) -> bool {
        let offsets = &self.offsets[process];
        self.is_starting[process] && !offsets.is_empty() && !offsets.contains_key(id)
    }

    pub fn holders(&self, id: &TaskId) -> &[(i64, usize)] {
        self.holders.get(id).map_or(&[], Vec::as_slice)
    }

    pub fn wanted(&self, process: usize) -> impl Iterator<Item = &'a TaskId> {
        self.wanted[process].iter().copied()
    }

    /// Drops the first wanted tasks of a process as far as they are `settled`, so that no search visits them again.
    pub(crate) fn skip_wanted(&mut self, process: usize, settled: impl Fn(&TaskId) -> bool) {
        while self.wanted[process].pop_front_if(|id| settled(id)).is_some() {}
    }
}
