//! A streams group (KIP-1071): its members run one application of Kafka Streams, and the coordinator assigns its tasks.
//!
//! ```text
//!   members, topology, topics ──► group epoch ──► target assignment ──► current assignment of each member
//! ```
//! Members move towards their target by the rules of the consumer protocol, with tasks instead of partitions. There are
//! no tasks before all topics of the topology exist. The API layer creates those that belong to the application.
//!
//! The log contains all of this, one record for each entry of the maps below.

mod assignor;
pub mod command;
mod describe;
mod draft;
mod machine;
mod plan;
pub mod records;
pub mod tasks;
pub mod topology;

use super::any::{Group, MemberEpochs};
use super::classic::MEMBER_OVERHEAD_BYTES;
use super::command::CommitOffsets;
use super::consumer::put;
use super::records::GroupEvent;
use super::subscribed::pairs_size;
use common::btree::IntoBTree;
use common::types::{ErrorCode, Mono, TopicPartition, Wall};
use plan::TopologyPlan;
use records::*;
use rpds::RedBlackTreeMapSync;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tasks::{Task, TaskRole, TaskSet};
use topology::StreamsTopology;

/// The protocol type and the group type.
pub const STREAMS: &str = "streams";

/// Its clones share all entries, so that a step can work on a copy.
#[derive(Clone, Debug, Default)]
pub struct StreamsProtocolGroup {
    epoch: StreamsGroupEpoch,
    /// The group epoch for which the target assignment was computed.
    target_epoch: i32,
    topology: Option<Arc<StreamsTopology>>,
    /// The subtopology that reads each topic.
    readers: Arc<BTreeMap<String, Arc<str>>>,
    pub(super) members: RedBlackTreeMapSync<String, Arc<StreamsMember>>,
    target: RedBlackTreeMapSync<String, Arc<TaskSet>>,
    current: RedBlackTreeMapSync<String, Arc<CurrentTasks>>,
    /// The members that have a task, or have not given it up yet.
    holders: RedBlackTreeMapSync<Task, Arc<BTreeSet<String>>>,
    memory: usize,
    /// Changes with the tasks of members that have an endpoint. After loading, it may be another number: clients then
    /// learn the endpoints once more.
    endpoint_epoch: i32,
    /// The rest is lost with the coordinator.
    volatile: VolatileState,
}

#[derive(Clone, Debug, Default)]
struct VolatileState {
    /// When the last target assignment was computed.
    assigned_at: Option<Mono>,
    /// The plan for the topics at one entry of the metadata log.
    plan: Option<(u64, Arc<TopologyPlan>)>,
    /// The member that has stopped the application.
    stopped_by: Option<String>,
}

impl Group for StreamsProtocolGroup {
    fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn is_subscribed_to(&self, topic: &str) -> bool {
        !self.is_empty() && self.readers.contains_key(topic)
    }

    fn is_consumer(&self) -> bool {
        true
    }

    fn memory(&self) -> usize {
        self.memory
    }

    fn member_count(&self) -> usize {
        self.members.size()
    }

    /// Also in StreamsGroupDescribe.
    fn state(&self) -> &'static str {
        let is_reconciled = |id: &String| self.current(id).has_reached(self.target_epoch);
        if self.is_empty() {
            "Empty"
        } else if self.epoch.validated_topology.is_none() {
            "NotReady"
        } else if self.epoch.epoch > self.target_epoch {
            "Assigning"
        } else if !self.members.keys().all(is_reconciled) {
            "Reconciling"
        } else {
            "Stable"
        }
    }

    fn kind(&self) -> &'static str {
        STREAMS
    }

    fn protocol_type(&self) -> String {
        STREAMS.to_owned()
    }

    fn retained_from(&self, committed_at: Wall) -> Option<Wall> {
        Some(committed_at).max(self.epoch.empty_since)
    }

    fn tombstones(&self, group: &str) -> Vec<GroupEvent> {
        let current = self.current.keys().map(|id| StreamsGroupChange::Current(id.clone(), None));
        let target = self.target.keys().map(|id| StreamsGroupChange::Target(id.clone(), None));
        let members = self.members.keys().map(|id| StreamsGroupChange::Member(id.clone(), None));
        let of_group = [
            StreamsGroupChange::TargetEpoch(None),
            StreamsGroupChange::Topology(None),
            StreamsGroupChange::Epoch(None),
        ];
        let changes = current.chain(target).chain(members).chain(of_group);
        changes.map(|change| GroupEvent::Streams { group: group.to_owned(), change }).collect()
    }
}

impl MemberEpochs for StreamsProtocolGroup {
    fn check_committer(&self, commit: &CommitOffsets, is_transactional: bool) -> Result<(), ErrorCode> {
        if commit.generation < 0 && self.is_empty() {
            return Ok(());
        }
        if !self.members.contains_key(&commit.member) {
            Err(ErrorCode::UnknownMemberId)
        } else if is_transactional || commit.knows_member_epoch {
            Ok(())
        } else {
            Err(ErrorCode::UnsupportedVersion)
        }
    }

    /// A late commit is valid for the partitions of a task that the member has had since then.
    fn check_commit(
        &self,
        member: &str,
        epoch: i32,
        topic: &str,
        at: TopicPartition,
    ) -> Result<(), ErrorCode> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let current = self.current(member);
        let since = |task: &Task| current.assigned.get(task).or_else(|| current.revoking.get(task)).copied();
        let has_had = || {
            self.readers.get(topic).is_some_and(|subtopology| {
                let task = Task::new(TaskRole::Active, subtopology, at.partition);
                since(&task).is_some_and(|since| since <= epoch)
            })
        };
        if epoch == current.epoch || epoch < current.epoch && has_had() {
            Ok(())
        } else {
            Err(self.wrong_epoch(member))
        }
    }

    fn check_fetch(&self, member: &str, epoch: i32) -> Result<(), ErrorCode> {
        let is_current = self.members.contains_key(member) && epoch == self.current(member).epoch;
        if is_current { Ok(()) } else { Err(self.wrong_epoch(member)) }
    }
}

impl StreamsProtocolGroup {
    fn wrong_epoch(&self, member: &str) -> ErrorCode {
        if self.members.contains_key(member) {
            ErrorCode::StaleMemberEpoch
        } else {
            ErrorCode::UnknownMemberId
        }
    }

    /// The records may come in any order: compaction removes some of them.
    fn apply(&mut self, change: &StreamsGroupChange) {
        match change {
            StreamsGroupChange::Epoch(value) => self.epoch = value.unwrap_or_default(),
            StreamsGroupChange::TargetEpoch(value) => self.target_epoch = value.unwrap_or_default(),
            StreamsGroupChange::Member(id, value) => self.put_member(id, value),
            StreamsGroupChange::Target(id, value) => put(&mut self.target, id, value),
            StreamsGroupChange::Current(id, value) => self.put_current(id, value),
            StreamsGroupChange::Topology(value) => self.put_topology(value),
        }
    }

    fn current(&self, member: &str) -> Arc<CurrentTasks> {
        self.current.get(member).cloned().unwrap_or_default()
    }

    fn put_topology(&mut self, value: &Option<StreamsTopology>) {
        self.memory -= self.topology.as_ref().map_or(0, |topology| topology.heap_size());
        self.memory += value.as_ref().map_or(0, StreamsTopology::heap_size);
        let subtopologies = value.iter().flat_map(|topology| &topology.subtopologies);
        let readers = subtopologies.flat_map(|subtopology| {
            subtopology.inputs().map(|topic| (topic.to_owned(), subtopology.id.clone()))
        });
        self.readers = Arc::new(readers.into_btree());
        self.topology = value.clone().map(Arc::new);
        self.volatile.plan = None;
    }

    fn put_member(&mut self, id: &str, value: &Option<StreamsMember>) {
        let previous = self.members.get(id).cloned();
        self.memory -= previous.as_ref().map_or(0, |member| heap_size(id, member));
        self.memory += value.as_ref().map_or(0, |member| heap_size(id, member));
        let previous_endpoint = previous.as_ref().and_then(|member| member.endpoint.as_ref());
        if previous_endpoint != value.as_ref().and_then(|member| member.endpoint.as_ref()) {
            self.endpoints_changed();
        }
        put(&mut self.members, id, value);
    }

    fn endpoints_changed(&mut self) {
        self.endpoint_epoch = self.endpoint_epoch.checked_add(1).unwrap_or_default();
    }

    fn put_current(&mut self, id: &str, value: &Option<CurrentTasks>) {
        let previous = self.current(id);
        for task in previous.assigned.keys().chain(previous.revoking.keys()) {
            self.hold(task, id, false);
        }
        for task in value.iter().flat_map(|value| value.assigned.keys().chain(value.revoking.keys())) {
            self.hold(task, id, true);
        }
        put(&mut self.current, id, value);
        if self.members.get(id).is_some_and(|member| member.endpoint.is_some()) {
            self.endpoints_changed();
        }
    }

    fn hold(&mut self, task: &Task, member: &str, holds: bool) {
        let mut holders = self.holders.get(task).cloned().unwrap_or_default();
        let changed = Arc::make_mut(&mut holders);
        if holds {
            changed.insert(member.to_owned());
        } else {
            changed.remove(member);
        }
        if holders.is_empty() {
            self.holders.remove_mut(task);
        } else {
            self.holders.insert_mut(task.clone(), holders);
        }
    }

    /// Whether a member may get a task now. No other member may process the same records, and no other member of its
    /// process may use the state of the task.
    fn is_free(&self, task: &Task, member: &str) -> bool {
        let process = |id: &str| self.members.get(id).map(|member| &member.process);
        let own_process = process(member);
        TaskRole::ALL.iter().all(|role| {
            let holders = self.holders.get(&task.with_role(*role));
            let mut others = holders.into_iter().flat_map(|ids| ids.iter()).filter(|id| *id != member);
            let excludes_all = *role == TaskRole::Active && task.role == TaskRole::Active;
            !others.any(|id| excludes_all || process(id) == own_process)
        })
    }
}

/// Approximate memory of a member, in bytes.
fn heap_size(id: &str, member: &StreamsMember) -> usize {
    let texts = [&member.client_id, &member.client_host, &member.process].into_iter();
    let texts = texts.chain(member.instance.iter()).chain(member.rack.iter());
    let texts = texts.chain(member.endpoint.iter().map(|endpoint| &endpoint.host));
    let texts: usize = texts.map(String::len).sum();
    MEMBER_OVERHEAD_BYTES + 4 * id.len() + texts + pairs_size(&member.tags)
}
