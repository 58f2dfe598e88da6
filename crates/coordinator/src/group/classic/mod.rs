//! A group of the classic protocol: members join, the elected leader assigns partitions, and all members sync.
//!
//! ```text
//!          join                     all joined, or timeout                leader's sync (recorded)
//!  Empty ───────► PreparingRebalance ───────────────────────► CompletingRebalance ─────────► Stable
//!    ▲                │   ▲                                          │                         │
//!    └── none left ◄──┘   └──── join, leave, expiry ◄────────────────┴─────────────────────────┘
//!       (recorded)
//! ```
//! Only Empty and Stable are recorded in the log, with the generation, its members and their assignments. The other
//! states are lost with the coordinator, and members rejoin.

mod durable;
mod join;
mod leave;
mod member;
mod members;
mod pending;
mod rebalance;
mod returning;
mod sync;
mod timers;

use super::any::Group;
use super::command::CommitOffsets;
use super::records::GroupEvent;
use super::subscription;
use common::types::{ErrorCode, Mono, Wall};
pub(crate) use member::MEMBER_OVERHEAD_BYTES;
pub use member::{GroupMember, as_millis};
use members::GroupMembers;
use pending::PendingMemberIds;
pub use returning::ReturningMember;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClassicGroupState {
    #[default]
    Empty,
    PreparingRebalance,
    CompletingRebalance,
    Stable,
}

impl ClassicGroupState {
    /// The name in DescribeGroups and ListGroups.
    pub fn name(self) -> &'static str {
        match self {
            ClassicGroupState::Empty => "Empty",
            ClassicGroupState::PreparingRebalance => "PreparingRebalance",
            ClassicGroupState::CompletingRebalance => "CompletingRebalance",
            ClassicGroupState::Stable => "Stable",
        }
    }
}

/// A classic group. A group without a protocol type has only offsets.
#[derive(Debug, Default)]
pub struct ClassicGroup {
    pub state: ClassicGroupState,
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    /// When the last recorded state began.
    pub since: Option<Wall>,
    pub members: GroupMembers,
    /// Whether the log has a record of this group.
    recorded: bool,
    pending: PendingMemberIds,
    /// Members of this generation that have not synced, and their deadline.
    unsynced: BTreeSet<String>,
    sync_deadline: Option<Mono>,
    /// Unsynced members whose sync is complete once the assignments are recorded.
    syncing: Vec<String>,
    join_timer: Option<JoinTimer>,
    /// The rebalance began with an empty group, which waits for more members.
    is_initial_rebalance: bool,
    /// A member joined since the join timer was set.
    has_new_members: bool,
    /// The topics that the members consume. `None` if unknown.
    subscribed: Option<HashSet<String>>,
    /// The replacement of a static member, in effect once its record is written.
    replacement: Option<(String, GroupMember)>,
    /// The epochs of members that come from a group of the consumer protocol. Each counts as the member's generation
    /// until the next one begins.
    epochs: HashMap<String, i32>,
    /// Tombstones for the records of the consumer protocol that the log still has of this group. They are written with
    /// its next record.
    replaced: Vec<GroupEvent>,
}

/// The timer that ends the join phase without the members that have not joined.
#[derive(Clone, Copy, Debug)]
struct JoinTimer {
    at: Mono,
    /// The timer's delay, and how much longer an initial rebalance may be extended after it.
    delay: Duration,
    extension: Duration,
}

impl Group for ClassicGroup {
    fn is_empty(&self) -> bool {
        self.state == ClassicGroupState::Empty
    }

    fn is_abandoned(&self) -> bool {
        self.is_empty() && self.pending.is_empty()
    }

    /// A consumer group whose subscription is unknown counts as subscribed to every topic.
    fn is_subscribed_to(&self, topic: &str) -> bool {
        self.subscribed.as_ref().map_or(self.is_consumer(), |topics| topics.contains(topic))
    }

    fn is_consumer(&self) -> bool {
        self.protocol_type.as_deref() == Some(subscription::CONSUMER)
    }

    /// Includes pending member ids.
    fn memory(&self) -> usize {
        self.members.memory() + self.pending.memory()
    }

    fn max_poll_interval(&self) -> Duration {
        self.rebalance_timeout()
    }

    fn member_count(&self) -> usize {
        self.members.len()
    }

    fn state(&self) -> &'static str {
        self.state.name()
    }

    fn kind(&self) -> &'static str {
        "classic"
    }

    fn protocol_type(&self) -> String {
        self.protocol_type.clone().unwrap_or_default()
    }

    /// While the group has members, only the offsets of topics that a stable consumer group no longer reads expire.
    fn retained_from(&self, committed_at: Wall) -> Option<Wall> {
        match self.state {
            _ if self.protocol_type.is_none() => Some(committed_at),
            ClassicGroupState::Empty => Some(committed_at).max(self.since),
            ClassicGroupState::Stable if self.is_consumer() && self.knows_subscription() => {
                Some(committed_at)
            }
            _ => None,
        }
    }

    fn tombstones(&self, group: &str) -> Vec<GroupEvent> {
        let own = GroupEvent::Group { group: group.to_owned(), value: None };
        self.replaced.iter().cloned().chain([own]).collect()
    }
}

impl ClassicGroup {
    /// Whether the group can be removed from memory: it is abandoned and has no record in the log.
    pub fn is_removable(&self) -> bool {
        self.is_abandoned() && !self.recorded
    }

    /// Whether the subscribed topics are known.
    pub(crate) fn knows_subscription(&self) -> bool {
        self.subscribed.is_some()
    }

    /// The earliest of all deadlines.
    pub fn deadline(&self) -> Option<Mono> {
        let sessions = self.members.values().filter_map(|member| member.session);
        let pending = self.pending.deadlines();
        let timer = self.join_timer.map(|timer| timer.at);
        sessions.chain(pending).chain(timer).chain(self.sync_deadline).min()
    }

    /// The longest rebalance timeout of all members.
    fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    fn is_leader(&self, member: &str) -> bool {
        self.leader.as_deref() == Some(member)
    }

    fn static_member(&self, instance: &str) -> Option<&str> {
        self.members.with_instance(instance)
    }

    /// Checks that `member` is in the group and is the current member of its instance id.
    pub(crate) fn check_member(&self, member: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        if let Some(instance) = instance {
            match self.static_member(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if current != member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if self.members.contains_key(member) { Ok(()) } else { Err(ErrorCode::UnknownMemberId) }
    }

    /// Checks that `member` is in the group, and in its current generation.
    fn check_generation(
        &self,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> Result<(), ErrorCode> {
        self.check_member(member, instance)?;
        if generation == self.generation_of(member) { Ok(()) } else { Err(ErrorCode::IllegalGeneration) }
    }

    /// The generation that a member has.
    pub(crate) fn generation_of(&self, member: &str) -> i32 {
        self.epochs.get(member).copied().unwrap_or(self.generation)
    }

    /// Checks whether this sender may commit offsets. Senders outside of any group use generation -1.
    pub(crate) fn check_commit(
        &self,
        commit: &CommitOffsets,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        let CommitOffsets { member, instance, generation, .. } = commit;
        if *generation < 0 && self.is_empty() {
            return Ok(());
        } else if commit.names_member() {
            self.check_generation(member, instance.as_deref(), *generation)?
        } else if is_transactional {
        } else {
            return Err(ErrorCode::UnknownMemberId);
        }
        // An error would end the producer. It commits offsets of records that it has processed before the rebalance.
        match self.state {
            ClassicGroupState::CompletingRebalance if !is_transactional => {
                Err(ErrorCode::RebalanceInProgress)
            }
            _ => Ok(()),
        }
    }

    fn update_subscription(&mut self) {
        self.subscribed = if self.is_consumer() { self.subscribed_topics() } else { None };
    }

    fn subscribed_topics(&self) -> Option<HashSet<String>> {
        if self.members.is_empty() {
            return Some(HashSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut all = HashSet::new();
        for member in self.members.values() {
            all.extend(subscription::topics(&member.metadata(protocol))?);
        }
        Some(all)
    }
}
