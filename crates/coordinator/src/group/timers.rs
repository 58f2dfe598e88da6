//! Deadlines of members and groups.

use common::types::Mono;
use smol_str::SmolStr;
use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::time::Duration;

/// The heartbeat interval of a member that waits for partitions or tasks: it gets them soon after they are free.
const WAITING_INTERVAL: Duration = Duration::from_millis(500);
/// Members of larger groups do not send additional heartbeats.
const WAITING_MEMBERS_MAX: usize = 100;

/// Postponed deadlines are visited together, a little early, so that thousands of members need few wake-ups.
const VISIT_INTERVAL_MS: u64 = 1000;

/// A deadline after which a member is removed. Ids of up to 23 bytes, as clients generate for members, are stored
/// inline: each heartbeat looks a timer up, and would otherwise wait for two more reads from memory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MemberTimer {
    group: SmolStr,
    member: SmolStr,
    pub kind: MemberTimerKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum MemberTimerKind {
    /// The end of the session. Each heartbeat renews it.
    Session,
    /// The end of the time in which the member must revoke partitions and leave this epoch.
    Revocation(i32),
    /// The end of the time in which a member of the classic protocol must join again.
    Join,
    /// The end of the time in which a member of the classic protocol must sync.
    Sync,
    /// The end of the time for which the first assignment of a streams group waits for more members. It has no member.
    FirstAssignment,
}

impl MemberTimer {
    pub fn new(group: &str, member: &str, kind: MemberTimerKind) -> MemberTimer {
        MemberTimer { group: group.into(), member: member.into(), kind }
    }

    pub fn session(group: &str, member: &str) -> MemberTimer {
        MemberTimer::new(group, member, MemberTimerKind::Session)
    }

    pub fn group(&self) -> &str {
        &self.group
    }

    pub fn member(&self) -> &str {
        &self.member
    }
}

/// The timers of all groups of a shard, except classic ones.
pub(crate) type MemberTimers = Deadlines<MemberTimer>;

/// At most one deadline for each `K`.
#[derive(Debug)]
pub(crate) struct Deadlines<K> {
    /// When to look at each deadline. Nearly all are postponed many times, by heartbeats, which leave this as it is.
    visits: BTreeSet<(Mono, K)>,
    deadlines: HashMap<K, Deadline>,
}

#[derive(Clone, Copy, Debug)]
struct Deadline {
    at: Mono,
    /// Not later than `at`.
    visit: Mono,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Deadlines { visits: BTreeSet::new(), deadlines: HashMap::new() }
    }
}

impl<K: Clone + Ord + Hash> Deadlines<K> {
    pub fn set(&mut self, key: K, at: Mono) {
        if !self.postpone(&key, at) {
            self.cancel(&key);
            self.visits.insert((at, key.clone()));
            self.deadlines.insert(key, Deadline { at, visit: at });
        }
    }

    /// Moves a deadline that is set, unless it would need an earlier visit. Returns whether it has moved.
    pub fn postpone(&mut self, key: &K, at: Mono) -> bool {
        let deadline = self.deadlines.get_mut(key).filter(|deadline| deadline.visit <= at);
        deadline.map(|deadline| deadline.at = at).is_some()
    }

    /// Leaves a deadline that is set as it is.
    pub fn start(&mut self, key: K, at: Mono) {
        if !self.deadlines.contains_key(&key) {
            self.set(key, at);
        }
    }

    pub fn cancel(&mut self, key: &K) {
        if let Some(deadline) = self.deadlines.remove(key) {
            self.visits.remove(&(deadline.visit, key.clone()));
        }
    }

    pub fn contains(&self, key: &K) -> bool {
        self.deadlines.contains_key(key)
    }

    /// When to call [`Deadlines::expired`] next.
    pub(crate) fn next_visit(&self) -> Option<Mono> {
        self.visits.first().map(|(at, _)| *at)
    }

    /// Visits the first deadline. Returns its key if it has passed; it remains until it is cancelled.
    pub fn expired(&mut self, now: Mono) -> Option<K> {
        let (_, key) = self.visits.first().filter(|(visit, _)| *visit <= now)?;
        let deadline = self.deadlines.get_mut(key)?;
        if deadline.at <= now {
            return Some(key.clone());
        }
        let with_others = Mono::from_ms(deadline.at.ms() / VISIT_INTERVAL_MS * VISIT_INTERVAL_MS);
        deadline.visit = if with_others > now { with_others } else { deadline.at };
        let (_, key) = self.visits.pop_first()?;
        self.visits.insert((deadline.visit, key));
        None
    }
}

impl MemberTimers {
    /// Renews the session of a member until `session`. `revocation` is the end of the time in which it must leave this
    /// epoch, if it has partitions or tasks to revoke.
    pub fn renew(&mut self, group: &str, member: &str, epoch: i32, session: Mono, revocation: Option<Mono>) {
        let timer = |kind| MemberTimer::new(group, member, kind);
        self.set(timer(MemberTimerKind::Session), session);
        let revoking = timer(MemberTimerKind::Revocation(epoch));
        match revocation {
            Some(deadline) => self.start(revoking, deadline),
            None => self.cancel(&revoking),
        }
    }

    /// Cancels the timers of a member that is gone, except those for a revocation. They have no effect then.
    pub fn cancel_all(&mut self, group: &str, member: &str) {
        for kind in [MemberTimerKind::Session, MemberTimerKind::Join, MemberTimerKind::Sync] {
            self.cancel(&MemberTimer::new(group, member, kind));
        }
    }
}

/// The time until the next heartbeat of a member. `interval` is that of a member that does not wait.
pub fn heartbeat_interval(interval: Duration, waits: bool, members: usize) -> Duration {
    if waits && members <= WAITING_MEMBERS_MAX { interval.min(WAITING_INTERVAL) } else { interval }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono::MIN.plus(Duration::from_millis(ms))
    }

    #[test]
    fn the_last_deadline_of_a_key_counts() {
        let mut deadlines = Deadlines::default();
        deadlines.set("postponed", at(10));
        deadlines.set("postponed", at(30));
        deadlines.set("advanced", at(40));
        deadlines.set("advanced", at(20));
        assert_eq!(deadlines.expired(at(10)), None);
        assert_eq!((deadlines.next_visit(), deadlines.expired(at(19))), (Some(at(20)), None));
        assert_eq!(deadlines.expired(at(20)), Some("advanced"));
        deadlines.cancel(&"advanced");
        assert_eq!((deadlines.next_visit(), deadlines.expired(at(29))), (Some(at(30)), None));
        assert_eq!(deadlines.expired(at(30)), Some("postponed"));
        deadlines.cancel(&"postponed");
        assert_eq!((deadlines.next_visit(), deadlines.expired(at(99))), (None, None));
    }

    #[test]
    fn postponed_deadlines_are_visited_together_and_expire_on_time() {
        let mut deadlines = Deadlines::default();
        for (key, end) in [("first", 5_200), ("second", 5_700)] {
            deadlines.set(key, at(10));
            assert!(deadlines.postpone(&key, at(end)));
            assert_eq!(deadlines.expired(at(10)), None);
        }
        assert_eq!(deadlines.next_visit(), Some(at(5_000)));
        assert!(deadlines.postpone(&"first", at(9_000)));
        assert_eq!([deadlines.expired(at(5_000)), deadlines.expired(at(5_000))], [None, None]);
        assert_eq!((deadlines.next_visit(), deadlines.expired(at(5_700))), (Some(at(5_700)), Some("second")));
        assert!(!deadlines.postpone(&"first", at(8_000)) && !deadlines.postpone(&"unknown", at(9_000)));
    }
}
