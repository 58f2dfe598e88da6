//! Work for the share coordinators: the states that they have to create or delete. The machine does no I/O. A task of
//! the broker asks for the work, does it, and reports the outcome.
//!
//! At most one piece of work of a group is under way, so that its changes take effect in order.

use super::ShareProtocolGroup;
use super::command::*;
use super::records::ShareGroupChange;
use crate::group::any::Group;
use crate::group::fields::PartitionSet;
use crate::group::machine::{GroupMachine, GroupOutput};
use crate::group::timers::Deadlines;
use crate::machine::{Reply, StepOutput, Ticket};
use common::types::{ErrorCode, Mono, Now, Offset, TopicPartition};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

/// The most groups in one answer to the task.
const GROUPS_PER_ANSWER: usize = 100;
/// Time until work that failed is offered again.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);
/// The longest time for which an administrator's request waits. Clients wait for 30 s.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(15);

/// The work of all groups of a shard. All of this is lost with the coordinator: the next one offers the work that
/// follows from the log.
#[derive(Default)]
pub struct ShareWorkQueue {
    /// When the next work of each group is due. Work that is under way is offered again then.
    due: Deadlines<String>,
    /// By group.
    under_way: HashMap<String, WorkUnderWay>,
    /// By group: the members for the next [`ShareStateWork::expired`].
    expired: HashMap<String, Vec<String>>,
    /// The request of the task for more work.
    task: Option<Ticket<Vec<ShareStateWork>>>,
    /// In the order of their timeouts. At most one for each group.
    waiting: VecDeque<WaitingAdmin>,
    /// The request of an administrator whose changes the log does not have yet. If it refuses them, no other step may
    /// take the request for its own.
    begun: Option<WaitingAdmin>,
}

struct WorkUnderWay {
    state_epoch: i32,
    /// An administrator has deleted states since. Members that joined later need new ones.
    is_obsolete: bool,
}

struct FinishedWork {
    is_obsolete: bool,
    /// The request of an administrator that it has fulfilled.
    admin: Option<AdminChange>,
}

/// A request of an administrator that waits for the share coordinators.
struct WaitingAdmin {
    group: String,
    /// The group epoch that it has started.
    epoch: i32,
    until: Mono,
    change: AdminChange,
}

/// The part of a request that is not in the log.
pub(super) struct AdminChange {
    pub start_offsets: BTreeMap<TopicPartition, Option<Offset>>,
    /// The partitions that lose their state.
    pub delete: PartitionSet,
    pub deletes_group: bool,
    pub answer: AdminAnswer,
}

pub(super) type AdminAnswer = Box<dyn FnOnce(Result<(), ErrorCode>) -> Reply + Send>;

impl AdminChange {
    pub fn new(answer: AdminAnswer) -> Self {
        let start_offsets = BTreeMap::new();
        AdminChange { start_offsets, delete: PartitionSet::new(), deletes_group: false, answer }
    }
}

impl ShareWorkQueue {
    /// The log has a change of a group.
    pub(in crate::group) fn follow(&mut self, group: &str, change: &ShareGroupChange) {
        match change {
            ShareGroupChange::Epoch(Some(_)) => self.epoch_started(),
            ShareGroupChange::States(Some(states)) if states.is_changing() => self.begin(group),
            _ => {}
        }
    }

    /// A group may have new work.
    pub fn begin(&mut self, group: &str) {
        if !self.under_way.contains_key(group) {
            self.due.set(group.to_owned(), Mono::MIN);
        }
    }

    pub(super) fn member_expired(&mut self, group: &str, member: &str) {
        self.expired.entry(group.to_owned()).or_default().push(member.to_owned());
        self.begin(group);
    }

    /// When [`GroupMachine::offer_share_work`] has something to do.
    pub fn deadline(&self) -> Option<Mono> {
        let due = self.due.next_visit().filter(|_| self.task.is_some());
        let timeout = self.waiting.front().map(|waiting| waiting.until);
        let refused = self.begun.as_ref().map(|_| Mono::MIN);
        [due, timeout, refused].into_iter().flatten().min()
    }

    pub(super) fn has_admin(&self, group: &str) -> bool {
        self.waiting.iter().any(|admin| admin.group == group)
    }

    /// Lets the request of an administrator wait. Its step starts the group epoch `epoch`.
    pub(super) fn wait(&mut self, group: &str, epoch: i32, change: AdminChange, now: Now) {
        let until = now.mono.plus(ADMIN_TIMEOUT);
        self.begun = Some(WaitingAdmin { group: group.to_owned(), epoch, until, change });
    }

    /// The log has the epoch that the last step started.
    fn epoch_started(&mut self) {
        let Some(admin) = self.begun.take() else { return };
        if let Some(work) = self.under_way.get_mut(&admin.group) {
            work.is_obsolete |= !admin.change.delete.is_empty();
        }
        self.begin(&admin.group);
        self.waiting.push_back(admin);
    }

    /// Called at the start of a step. The log has refused a request that is still at its beginning.
    pub(super) fn fail_refused(&mut self) {
        if let Some(admin) = self.begun.take() {
            self.waiting.push_front(WaitingAdmin { epoch: i32::MAX, until: Mono::MIN, ..admin });
        }
    }

    /// Removes the waiting requests for which `is_meant` is true.
    fn take_waiting(&mut self, is_meant: impl Fn(&WaitingAdmin) -> bool) -> VecDeque<WaitingAdmin> {
        let (taken, rest) = std::mem::take(&mut self.waiting).into_iter().partition(is_meant);
        self.waiting = rest;
        taken
    }

    /// Ends the work under way. `None` if that is other work.
    fn finish(&mut self, group: &str, epoch: i32, now: Now) -> Option<FinishedWork> {
        self.under_way.get(group).filter(|work| work.state_epoch == epoch)?;
        let is_obsolete = self.under_way.remove(group)?.is_obsolete;
        // If everything is done by then, no work is offered.
        self.due.set(group.to_owned(), now.mono.plus(RETRY_BACKOFF));
        let mut fulfilled = self.take_waiting(|admin| admin.group == group && admin.epoch <= epoch);
        Some(FinishedWork { is_obsolete, admin: fulfilled.pop_front().map(|admin| admin.change) })
    }
}

impl GroupMachine {
    /// Asks for work for the share coordinators. There is one such request at a time. It is answered once the log has
    /// the changes that led to the work. Work without an outcome is offered again after
    /// `group.share.initialize.retry.interval.ms`.
    pub(crate) fn await_share_work(&mut self, ticket: Ticket<Vec<ShareStateWork>>, now: Now) -> GroupOutput {
        let replaced = self.share_work.task.replace(ticket);
        let mut out = self.offer_share_work(now);
        out.replies.extend(replaced.map(|replaced| replaced.answer(vec![])));
        out
    }

    /// Answers the task, and requests of administrators that have waited too long.
    pub(in crate::group) fn offer_share_work(&mut self, now: Now) -> GroupOutput {
        self.share_work.fail_refused();
        let late = self.share_work.take_waiting(|admin| admin.until <= now.mono).into_iter();
        let late = late.map(|admin| (admin.change.answer)(Err(ErrorCode::CoordinatorNotAvailable)));
        let mut replies: Vec<Reply> = late.collect();
        let mut offered = Vec::new();
        while self.share_work.task.is_some()
            && offered.len() < GROUPS_PER_ANSWER
            && let Some(group) = self.share_work.due.expired(now.mono)
        {
            let expired = self.share_work.expired.remove(&group).unwrap_or_default();
            match self.work_of(&group, expired) {
                Some(work) => {
                    let retry = now.mono.plus(self.config.share.initialize_retry_interval);
                    self.share_work.due.set(group.clone(), retry);
                    let under_way = WorkUnderWay { state_epoch: work.state_epoch, is_obsolete: false };
                    self.share_work.under_way.insert(group, under_way);
                    offered.push(work);
                }
                None => {
                    self.share_work.due.cancel(&group);
                    self.share_work.under_way.remove(&group);
                }
            }
        }
        if !offered.is_empty() {
            replies.extend(self.share_work.task.take().map(|task| task.answer(offered)));
        }
        StepOutput { replies, ..StepOutput::default() }
    }

    /// The changes that a group needs now.
    fn work_of(&self, id: &str, mut expired: Vec<String>) -> Option<ShareStateWork> {
        let ShareProtocolGroup { states, epoch, members, .. } = self.share(id)?;
        // The member has joined again, or the log has refused its removal.
        expired.retain(|member| !members.contains_key(member));
        let mut initialize = states.to_initialize();
        let mut delete = states.to_delete(&(self.metadata)().topics);
        let admin = self.share_work.waiting.iter().find(|admin| admin.group == id);
        if let Some(admin) = admin {
            initialize.extend(&admin.change.start_offsets);
            delete.extend(&admin.change.delete);
            // A member may have joined since, and need the partition.
            delete.retain(|at| !initialize.contains_key(at));
        }
        // An administrator gets the answer with the outcome, even if earlier work has done everything.
        let is_needed =
            admin.is_some() || !initialize.is_empty() || !delete.is_empty() || !expired.is_empty();
        let state_epoch = epoch.epoch;
        is_needed.then(|| ShareStateWork { group: id.to_owned(), state_epoch, initialize, delete, expired })
    }

    /// The outcome of work for the share coordinators. Ignored if the work has been offered again since, in a later
    /// epoch.
    pub fn share_work_done(
        &mut self,
        outcome: ShareStateOutcome,
        ticket: Ticket<()>,
        now: Now,
    ) -> GroupOutput {
        let mut out = StepOutput::reply(ticket, ());
        let ShareStateWork { group, state_epoch, .. } = &outcome.work;
        let Some(finished) = self.share_work.finish(group, *state_epoch, now) else { return out };
        let admin = finished.admin;
        let image = (self.metadata)();
        let found = self.share(group).cloned().unwrap_or_default();
        let mut draft = self.share_draft(group, found, &image, now);
        if !finished.is_obsolete {
            draft.work_done(&outcome);
        }
        let failure = outcome.failed.values().next().copied();
        let is_unused = draft.group.is_empty() && draft.group.states.is_empty();
        let deletes_group = admin.as_ref().is_some_and(|admin| admin.deletes_group);
        out.events = if deletes_group && is_unused {
            self.group_tombstones(group)
        } else {
            self.finish_share(group, draft)
        };
        // A member may have joined since.
        let kept = (deletes_group && !is_unused).then_some(ErrorCode::NonEmptyGroup);
        let outcome = failure.or(kept).map_or(Ok(()), Err);
        out.replies.extend(admin.map(|admin| (admin.answer)(outcome)));
        out
    }
}
