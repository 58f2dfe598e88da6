//! A streams group (KIP-1071): its members run one application of Kafka Streams, and the coordinator assigns its tasks.
//!
//! ```text
//!   members, topology, topics ──► group epoch ──► target assignment ──► current assignment of each member
//! ```
//! Members move towards their target by the rules of the consumer protocol, with tasks instead of partitions. There are
//! no tasks before all topics of the topology exist. The API layer creates those that belong to the application.
//!
//! The log contains all of this, one record for each entry of the maps below. It lacks the state that members report.

mod assignor;
pub mod command;
mod describe;
mod draft;
mod machine;
mod plan;
pub mod records;
pub mod reported;
pub mod tasks;
pub mod topology;

use super::any::Group;
use super::membership::{ByMember, MemberChange, MemberRecord, MemberRules, Roster, member_size, put};
use super::records::GroupEvent;
use super::subscribed::pairs_size;
use common::types::{Mono, TopicPartition, Wall};
use plan::TopologyPlan;
use records::*;
use reported::StateReports;
use rpds::RedBlackTreeMapSync;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tasks::{Task, TaskRole};
use topology::StreamsTopology;

/// The protocol type and the group type.
pub const STREAMS: &str = "streams";

/// Its clones share all entries, so that a step can work on a copy.
#[derive(Clone, Debug, Default)]
pub(crate) struct StreamsProtocolGroup {
    epoch: StreamsGroupEpoch,
    /// The group epoch for which the target assignment was computed.
    target_epoch: i32,
    topology: Option<Arc<StreamsTopology>>,
    /// The subtopology that reads each topic.
    readers: Arc<BTreeMap<String, Arc<str>>>,
    pub(super) members: RedBlackTreeMapSync<String, Arc<StreamsMember>>,
    roster: Roster<Task>,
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
    reports: StateReports,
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
        self.memory + self.volatile.reports.memory()
    }

    fn max_poll_interval(&self) -> std::time::Duration {
        common::types::millis(
            self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or(0),
        )
    }

    fn member_count(&self) -> usize {
        self.members.size()
    }

    /// Also in StreamsGroupDescribe.
    fn state(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if self.epoch.validated_topology.is_none() {
            "NotReady"
        } else if self.epoch.epoch > self.target_epoch {
            "Assigning"
        } else if !self.have_all_reached(self.target_epoch) {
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
        let of_group = [
            StreamsGroupChange::TargetEpoch(None),
            StreamsGroupChange::Topology(None),
            StreamsGroupChange::Epoch(None),
        ];
        let changes = self.member_tombstones().map(Into::into).chain(of_group);
        changes.map(|change| GroupEvent::Streams { group: group.to_owned(), change }).collect()
    }
}

impl MemberRecord for StreamsMember {
    type Unit = Task;

    fn instance(&self) -> Option<&String> {
        self.instance.as_ref()
    }

    fn rebalance_timeout_ms(&self) -> i32 {
        self.rebalance_timeout_ms
    }
}

impl MemberRules for StreamsProtocolGroup {
    type Member = StreamsMember;

    fn members(&self) -> &ByMember<StreamsMember> {
        &self.members
    }

    fn roster(&self) -> &Roster<Task> {
        &self.roster
    }

    fn unit_of(&self, topic: &str, at: TopicPartition) -> Option<Task> {
        Some(Task::new(TaskRole::Active, self.readers.get(topic)?, at.partition))
    }
}

impl From<MemberChange<StreamsMember>> for StreamsGroupChange {
    fn from(change: MemberChange<StreamsMember>) -> StreamsGroupChange {
        match change {
            MemberChange::Member(id, value) => StreamsGroupChange::Member(id, value),
            MemberChange::Target(id, value) => StreamsGroupChange::Target(id, value),
            MemberChange::Current(id, value) => StreamsGroupChange::Current(id, value),
        }
    }
}

impl StreamsProtocolGroup {
    /// The records may come in any order: compaction removes some of them.
    pub(super) fn apply(&mut self, change: &StreamsGroupChange) {
        match change {
            StreamsGroupChange::Epoch(value) => self.epoch = value.unwrap_or_default(),
            StreamsGroupChange::TargetEpoch(value) => self.target_epoch = value.unwrap_or_default(),
            StreamsGroupChange::Member(id, value) => self.put_member(id, value),
            StreamsGroupChange::Target(id, value) => put(&mut self.roster.target, id, value),
            StreamsGroupChange::Current(id, value) => self.put_current(id, value),
            StreamsGroupChange::Topology(value) => self.put_topology(value),
        }
    }

    fn put_topology(&mut self, value: &Option<StreamsTopology>) {
        self.memory -= self.topology.as_ref().map_or(0, |topology| topology.heap_size());
        self.memory += value.as_ref().map_or(0, StreamsTopology::heap_size);
        let subtopologies = value.iter().flat_map(|topology| &topology.subtopologies);
        let readers = subtopologies.flat_map(|subtopology| {
            subtopology.inputs().map(|topic| (topic.to_owned(), subtopology.id.clone()))
        });
        self.readers = Arc::new(readers.collect());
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
        self.roster.index_instance(id, previous.as_deref(), value.as_ref());
        if value.is_none() {
            self.volatile.reports.remove(id);
        }
        put(&mut self.members, id, value);
    }

    fn endpoints_changed(&mut self) {
        self.endpoint_epoch = self.endpoint_epoch.checked_add(1).unwrap_or_default();
    }

    fn put_current(&mut self, id: &str, value: &Option<CurrentTasks>) {
        let previous = self.current(id);
        for task in previous.held() {
            self.hold(task, id, false);
        }
        for task in value.iter().flat_map(CurrentTasks::held) {
            self.hold(task, id, true);
        }
        put(&mut self.roster.current, id, value);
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
    member_size(id, texts) + pairs_size(&member.tags)
}
