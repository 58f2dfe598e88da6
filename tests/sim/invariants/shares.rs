//! Records that the members of a share group receive (KIP-932).
//!
//! ```text
//!   leader epoch 4   a gets 7, count 1 ── crashes ── b gets 7, count 2 ── accepts it: 7 never comes back
//!   leader epoch 5   a record that was locked may have the same count again, as locks are not saved
//! ```
//! A replaced leader may deliver any record until it learns of its successor. The share coordinator then refuses the
//! acknowledgements. So only the deliveries of the newest leader are compared.

use crate::net::Machine;
use crate::setup::{DELIVERY_LIMIT, RECORD_LOCK_MS};
use std::collections::{BTreeMap, BTreeSet};

/// Acknowledgement types.
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

/// The most by which the clock of a node runs ahead of the simulation, ms.
const CLOCK_ERROR_MS: u64 = 50;

/// All deliveries to the share group, by partition of its topic.
#[derive(Default)]
pub struct Shares {
    partitions: BTreeMap<i32, SharedPartition>,
    open_sessions: BTreeSet<u64>,
    /// Sessions that have received records since their last acknowledgement.
    owing_sessions: BTreeSet<u64>,
    /// Sessions that have fetched in that state. The leader may take them for stuck, and not count their deliveries.
    silent_sessions: BTreeSet<u64>,
    last_session: u64,
    pub deliveries: usize,
}

#[derive(Default)]
struct SharedPartition {
    /// The newest leader epoch.
    epoch: i32,
    /// Its leader. `None` while that broker does not run.
    leader: Option<Machine>,
    records: BTreeMap<i64, SharedRecord>,
}

#[derive(Default)]
struct SharedRecord {
    /// The last delivery by a leader whose epoch is known.
    last: Option<Delivery>,
    /// The highest delivery count.
    count: i16,
    /// The time at which a member learnt that the record is finished, ms.
    finished_at: Option<u64>,
    /// An acknowledgement may have finished the record, or not.
    is_in_doubt: bool,
    /// A member has accepted the record, and was not refused.
    may_be_accepted: bool,
}

struct Delivery {
    epoch: i32,
    count: i16,
    session: u64,
    /// The lock lasts at least until then, unless the member gives it up, ms.
    locked_until: u64,
}

/// A request for records.
pub struct RecordRequest {
    pub partition: i32,
    session: u64,
    broker: Machine,
    sent: u64,
    /// The epoch of the broker, if it is the newest leader.
    epoch: Option<i32>,
}

/// A request with acknowledgements.
pub struct Answers {
    session: u64,
    partition: i32,
    sent: u64,
    /// Offsets and acknowledgement types.
    kinds: Vec<(i64, i8)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnswerOutcome {
    Written,
    Refused,
    Unknown,
}

impl SharedPartition {
    fn epoch_of(&self, broker: Machine) -> Option<i32> {
        (self.leader == Some(broker)).then_some(self.epoch)
    }
}

impl SharedRecord {
    /// Whether the group may have finished the record or given it up. A member has seen the last delivery: brokers that
    /// send no response lose their count.
    fn has_ended(&self) -> bool {
        self.finished_at.is_some() || self.is_in_doubt || self.count >= DELIVERY_LIMIT
    }

    /// The last delivery, if it was for this session.
    fn delivery_to(&mut self, session: u64) -> Option<&mut Delivery> {
        self.last.as_mut().filter(|last| last.session == session)
    }
}

impl Shares {
    /// The newest leader among the running brokers, and its epoch. Called in each step of the simulation: clients get
    /// no response from a leader before.
    pub fn led(&mut self, partition: i32, newest: Option<(Machine, i32)>) {
        let known = self.partitions.entry(partition).or_default();
        let newest = newest.filter(|(_, epoch)| *epoch >= known.epoch);
        known.leader = newest.map(|(broker, _)| broker);
        known.epoch = newest.map_or(known.epoch, |(_, epoch)| epoch);
    }

    /// Returns the number of a new session.
    pub fn open(&mut self) -> u64 {
        self.last_session += 1;
        self.open_sessions.insert(self.last_session);
        self.last_session
    }

    /// The session is about to end: from now on, others may get its records.
    pub fn close(&mut self, session: u64) {
        self.open_sessions.remove(&session);
    }

    /// A member is about to ask a broker for records.
    pub fn ask(&mut self, session: u64, partition: i32, broker: Machine, now: u64) -> RecordRequest {
        let epoch = self.partitions.entry(partition).or_default().epoch_of(broker);
        self.silent_sessions.extend(self.owing_sessions.get(&session));
        RecordRequest { partition, session, broker, sent: now, epoch }
    }

    /// A member received a record.
    pub fn delivered(
        &mut self,
        request: &RecordRequest,
        offset: i64,
        count: i16,
        now: u64,
    ) -> Option<String> {
        self.deliveries += 1;
        self.owing_sessions.insert(request.session);
        let partition = self.partitions.entry(request.partition).or_default();
        let epoch = partition.epoch_of(request.broker).filter(|epoch| request.epoch == Some(*epoch));
        let record = partition.records.entry(offset).or_default();
        record.count = record.count.max(count);
        let epoch = epoch?;
        let locked_until = lock_end(request.sent);
        let delivery = Delivery { epoch, count, session: request.session, locked_until };
        let last = record.last.replace(delivery).filter(|last| last.epoch == epoch);
        if record.finished_at.is_some_and(|at| at < request.sent) {
            return Some(format!("record {offset} is finished, and comes back in leader epoch {epoch}"));
        }
        let last = last?;
        if last.locked_until > now && self.open_sessions.contains(&last.session) {
            return Some(format!("two members have record {offset} in leader epoch {epoch}"));
        }
        let before = last.count;
        let is_uncounted = count == before && self.silent_sessions.contains(&last.session);
        (count <= before && !is_uncounted).then(|| {
            format!("record {offset} has the delivery count {count} after {before} in leader epoch {epoch}")
        })
    }

    /// A member is about to acknowledge records. Except for those whose locks it renews, others may get them.
    pub fn answering(&mut self, session: u64, partition: i32, kinds: Vec<(i64, i8)>, now: u64) -> Answers {
        self.owing_sessions.remove(&session);
        let known = self.partitions.entry(partition).or_default();
        for (offset, _) in kinds.iter().filter(|(_, kind)| *kind != RENEW) {
            if let Some(delivery) = known.records.entry(*offset).or_default().delivery_to(session) {
                delivery.locked_until = 0;
            }
        }
        Answers { session, partition, sent: now, kinds }
    }

    pub fn answered(&mut self, answers: &Answers, outcome: AnswerOutcome, now: u64) {
        let known = self.partitions.entry(answers.partition).or_default();
        for (offset, kind) in &answers.kinds {
            let record = known.records.entry(*offset).or_default();
            record.may_be_accepted |= *kind == ACCEPT && outcome != AnswerOutcome::Refused;
            match (*kind, outcome) {
                (ACCEPT | REJECT, AnswerOutcome::Written) => _ = record.finished_at.get_or_insert(now),
                (ACCEPT | REJECT, AnswerOutcome::Unknown) => record.is_in_doubt = true,
                (RENEW, AnswerOutcome::Written) => {
                    if let Some(delivery) = record.delivery_to(answers.session) {
                        delivery.locked_until = lock_end(answers.sent);
                    }
                }
                _ => {}
            }
        }
    }

    /// Whether the group may have finished a record or given it up.
    pub fn has_ended(&self, partition: i32, offset: i64) -> bool {
        self.record(partition, offset).is_some_and(SharedRecord::has_ended)
    }

    pub fn may_be_accepted(&self, partition: i32, offset: i64) -> bool {
        self.record(partition, offset).is_some_and(|record| record.may_be_accepted)
    }

    fn record(&self, partition: i32, offset: i64) -> Option<&SharedRecord> {
        self.partitions.get(&partition)?.records.get(&offset)
    }
}

/// The earliest end of a lock that began after a request was sent.
fn lock_end(sent: u64) -> u64 {
    sent + RECORD_LOCK_MS - CLOCK_ERROR_MS
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two sessions with the leader on machine 1.
    fn begin() -> (Shares, [u64; 2]) {
        let mut shares = Shares::default();
        shares.led(0, Some((1, 4)));
        let sessions = [shares.open(), shares.open()];
        (shares, sessions)
    }

    /// Machine 1 delivers record 7.
    fn deliver(shares: &mut Shares, session: u64, count: i16, now: u64) -> Option<String> {
        let request = shares.ask(session, 0, 1, now);
        shares.delivered(&request, 7, count, now + 1)
    }

    fn acknowledge(shares: &mut Shares, session: u64, kind: i8, now: u64) {
        let answers = shares.answering(session, 0, vec![(7, kind)], now);
        shares.answered(&answers, AnswerOutcome::Written, now + 1);
    }

    #[test]
    fn a_record_comes_back_until_it_is_accepted() {
        let (mut shares, [a, b]) = begin();
        assert_eq!(deliver(&mut shares, a, 1, 10), None);
        acknowledge(&mut shares, a, RELEASE, 20);
        assert_eq!(deliver(&mut shares, b, 2, 30), None);
        shares.close(b);
        assert_eq!(deliver(&mut shares, a, 3, 40), None);
        assert_eq!(deliver(&mut shares, b, 4, 40 + RECORD_LOCK_MS), None, "the lock has ended");
        assert!(!shares.has_ended(0, 7) && !shares.may_be_accepted(0, 7));
        acknowledge(&mut shares, b, ACCEPT, 2_000);
        assert!(shares.has_ended(0, 7) && shares.may_be_accepted(0, 7));
        assert!(!shares.has_ended(0, 8));
    }

    #[test]
    fn each_fault_is_found() {
        type Fault = fn(&mut Shares, [u64; 2]);
        let faults: [(Fault, u64, i16, &str); 4] = [
            (|_, _| {}, 900, 2, "two members have record 7"),
            (|shares, [a, _]| acknowledge(shares, a, RENEW, 900), 1_500, 2, "two members have record 7"),
            (|shares, [a, _]| shares.close(a), 900, 1, "the delivery count 1 after 1"),
            (|shares, [a, _]| acknowledge(shares, a, ACCEPT, 20), 900, 2, "record 7 is finished"),
        ];
        for (fault, now, count, expected) in faults {
            let (mut shares, sessions) = begin();
            assert_eq!(deliver(&mut shares, sessions[0], 1, 10), None);
            fault(&mut shares, sessions);
            let found = deliver(&mut shares, sessions[1], count, now).unwrap_or_default();
            assert!(found.contains(expected), "{expected:?}: {found:?}");
        }
    }

    #[test]
    fn only_the_newest_leader_is_compared() {
        let (mut shares, [a, b]) = begin();
        assert_eq!(deliver(&mut shares, a, 1, 10), None);
        shares.led(0, Some((2, 5)));
        assert_eq!(deliver(&mut shares, b, 1, 20), None, "machine 1 does not know its successor");
        shares.led(0, Some((1, 4)));
        assert_eq!(deliver(&mut shares, b, 1, 30), None, "the successor has failed");
        shares.led(0, Some((1, 6)));
        assert_eq!(deliver(&mut shares, b, 1, 40), None, "the next leader does not know the lock");
        assert!(deliver(&mut shares, a, 2, 50).is_some());
    }
}
