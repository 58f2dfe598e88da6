//! The events that clients have observed. Nothing here comes from the state of a share partition.

use super::ORDERED;
use crate::invariants::shares::{ACCEPT, AnswerOutcome, RELEASE};
use crate::net::Machine;
use common::types::ShareOutcomes;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A partition and an offset.
pub type Place = (i32, i64);
/// The number of an event. All clients share one sequence.
pub type Moment = u64;
pub type SharedHistory = Arc<Mutex<JobHistory>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Nature {
    Good,
    /// Its worker releases the whole poll.
    Malformed,
    /// Its worker dies with the whole poll.
    Crashing,
    /// Its worker accepts the poll after the locks have expired.
    Slow,
    /// Its worker rejects it, and nothing else.
    Invalid,
    /// Its worker releases it, and nothing else.
    Failing,
    /// It is older than the TTL when it is produced.
    Expired,
}

#[derive(Clone, Copy, Debug)]
pub struct Job {
    pub key: Option<u8>,
    pub nature: Nature,
    pub produced: Moment,
}

/// A ShareFetch with a response.
#[derive(Clone, Copy, Debug)]
pub struct Poll {
    pub requested: Moment,
    pub received: Moment,
    /// The number of its jobs, in all partitions.
    pub size: usize,
}

/// A job in a poll.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    pub poll: Poll,
    pub count: i16,
    /// Another broker had taken over the partition before the request.
    pub has_replaced_leader: bool,
    pub acknowledgement: Option<Acknowledgement>,
}

#[derive(Clone, Copy, Debug)]
pub struct Acknowledgement {
    pub kind: i8,
    pub sent: Moment,
    pub outcome: AnswerOutcome,
}

/// A ShareFetch without a response. It may have used up a delivery attempt of any record in its partitions.
#[derive(Debug)]
pub struct LostPoll {
    pub requested: Moment,
    pub failed: Moment,
    pub partitions: Vec<i32>,
}

/// The figures of `drave group show` for one partition.
#[derive(Clone, Copy, Debug)]
pub struct Report {
    pub lag: Option<i64>,
    pub counters: ShareOutcomes,
}

#[derive(Default)]
pub struct GroupHistory {
    pub attempts: BTreeMap<Place, Vec<Attempt>>,
    pub lost_polls: Vec<LostPoll>,
    /// The jobs that may have been complete when the group left its previous cluster.
    pub completed_elsewhere: BTreeSet<Place>,
    /// By partition, once the group has finished all jobs.
    pub final_reports: BTreeMap<i32, Report>,
}

#[derive(Default)]
pub struct JobHistory {
    pub jobs: BTreeMap<Place, Job>,
    pub groups: BTreeMap<&'static str, GroupHistory>,
    pub delivery_limit: i16,
    /// A queue applies late acknowledgements, and parts of those that it refuses.
    pub is_queue: bool,
    /// The highest leader epoch of each partition, and its leader. Only tracked during faults.
    pub leaders: BTreeMap<i32, (i32, Machine)>,
    /// Clients run until this number changes.
    pub shift: usize,
    last_moment: Moment,
}

impl JobHistory {
    pub fn new(groups: &[&'static str], delivery_limit: i16) -> JobHistory {
        let groups = groups.iter().map(|group| (*group, GroupHistory::default())).collect();
        JobHistory { groups, delivery_limit, ..JobHistory::default() }
    }

    pub fn now(&mut self) -> Moment {
        self.last_moment += 1;
        self.last_moment
    }

    pub fn group_mut(&mut self, group: &str) -> &mut GroupHistory {
        self.groups.get_mut(group).expect("a known group")
    }

    /// Each partition has one producer at a time, so the offset of a job is known before it is sent.
    pub fn add(&mut self, partition: i32, key: Option<u8>, nature: Nature) -> Place {
        let (place, produced) = ((partition, self.end(partition)), self.now());
        self.jobs.insert(place, Job { key, nature, produced });
        place
    }

    pub fn end(&self, partition: i32) -> i64 {
        self.places(partition).count() as i64
    }

    pub fn places(&self, partition: i32) -> impl Iterator<Item = Place> {
        self.jobs.range((partition, 0)..(partition + 1, 0)).map(|(place, _)| *place)
    }

    /// The earlier jobs with the same key. A null key has none.
    pub fn predecessors(&self, place: Place) -> impl Iterator<Item = Place> {
        let key = self.jobs[&place].key;
        let earlier = self.jobs.range((place.0, 0)..place);
        earlier.filter(move |(_, job)| key.is_some() && job.key == key).map(|(place, _)| *place)
    }

    pub fn attempts(&self, group: &str, place: Place) -> &[Attempt] {
        self.groups[group].attempts.get(&place).map(Vec::as_slice).unwrap_or_default()
    }

    /// Whether a broker has confirmed an acknowledgement of this type.
    pub fn is_confirmed(&self, group: &str, place: Place, kind: i8) -> bool {
        let mut sent = self.attempts(group, place).iter().filter_map(|it| it.acknowledgement);
        sent.any(|it| it.kind == kind && it.outcome == AnswerOutcome::Written)
    }

    pub fn may_be_accepted(&self, group: &str, place: Place) -> bool {
        let mut sent = self.attempts(group, place).iter().filter_map(|it| it.acknowledgement);
        sent.any(|it| it.kind == ACCEPT && it.outcome != AnswerOutcome::Refused)
    }

    /// The earliest moment at which a job can have been complete. `None` if it is certainly incomplete.
    pub fn earliest_end(&self, group: &str, place: Place) -> Option<Moment> {
        if self.jobs[&place].nature == Nature::Expired || self.stays_complete(group, place) {
            return Some(0);
        }
        let attempts = self.attempts(group, place).iter();
        let is_final = |it: &Acknowledgement| it.kind != RELEASE && it.outcome != AnswerOutcome::Refused;
        let acknowledged = attempts.clone().filter_map(|it| it.acknowledgement).filter(is_final);
        // A delivery proves that the earlier attempts have not reached the limit.
        let newest = attempts.clone().filter(|it| !it.has_replaced_leader).map(|it| it.poll.requested).max();
        let exhausted = attempts
            .filter(|it| Some(it.poll.received) > newest)
            .map(|it| (it.count, it.poll.requested))
            .chain(newest.is_none().then_some((0, self.jobs[&place].produced)))
            .filter_map(|(count, moment)| self.last_attempt(group, place.0, count, moment));
        acknowledged.map(|it| it.sent).chain(exhausted).min()
    }

    /// The earliest moment of the last attempt at a job that had `count` attempts at `moment`, if all further ones
    /// were in lost polls.
    fn last_attempt(&self, group: &str, partition: i32, count: i16, moment: Moment) -> Option<Moment> {
        let lost = self.groups[group].lost_polls.iter();
        let lost = lost.filter(|it| it.failed > moment && it.partitions.contains(&partition));
        let mut moments = Vec::from_iter(lost.map(|it| it.requested.max(moment)).chain([moment]));
        moments.sort_unstable();
        moments.get((self.delivery_limit - count).max(0) as usize).copied()
    }

    /// Whether a job was complete in the previous cluster, and its key has not been rewound that far.
    pub fn stays_complete(&self, group: &str, place: Place) -> bool {
        let earlier = self.predecessors(place).filter(|_| group == ORDERED);
        self.groups[group].completed_elsewhere.contains(&place)
            && earlier.chain([place]).all(|it| self.attempts(group, it).is_empty())
    }

    /// The groups continue in another cluster, which knows their progress up to `moment` at most.
    pub fn move_groups(&mut self, moment: Moment) {
        for group in Vec::from_iter(self.groups.keys().copied()) {
            let has_ended = |place: &Place| self.earliest_end(group, *place).is_some_and(|end| end < moment);
            let completed_elsewhere = self.jobs.keys().copied().filter(has_ended).collect();
            self.groups.insert(group, GroupHistory { completed_elsewhere, ..GroupHistory::default() });
        }
    }

    pub fn describe(&self, group: &str, place: Place) -> String {
        format!("{place:?} of {group}, {:?}, {:?}", self.jobs[&place], self.attempts(group, place))
    }
}
