//! The tasks of a streams group: the units of work that its members share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The work of a subtopology on one partition of each of its input topics.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    pub subtopology: Arc<str>,
    pub partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TaskRole {
    /// The member processes the records.
    Active,
    /// The member keeps a copy of the state.
    Standby,
    /// The member copies the state, to take over the active task. No coordinator assigns such tasks yet.
    Warmup,
}

impl TaskRole {
    /// In the order of the protocol.
    pub const ALL: [TaskRole; 3] = [TaskRole::Active, TaskRole::Standby, TaskRole::Warmup];
}

/// A task in the role that a member has for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Task {
    pub role: TaskRole,
    pub id: TaskId,
}

pub type TaskSet = BTreeSet<Task>;

impl Task {
    pub fn new(role: TaskRole, subtopology: &Arc<str>, partition: i32) -> Task {
        Task { role, id: TaskId { subtopology: subtopology.clone(), partition } }
    }

    /// The same task in another role.
    pub(crate) fn with_role(&self, role: TaskRole) -> Task {
        Task { role, id: self.id.clone() }
    }
}

/// The partitions of the tasks with this role, by subtopology.
pub fn by_subtopology(tasks: &TaskSet, role: TaskRole) -> BTreeMap<Arc<str>, Vec<i32>> {
    let mut subtopologies: BTreeMap<Arc<str>, Vec<i32>> = BTreeMap::new();
    for task in tasks.iter().filter(|task| task.role == role) {
        subtopologies.entry(task.id.subtopology.clone()).or_default().push(task.id.partition);
    }
    subtopologies
}
