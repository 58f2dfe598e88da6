//! `drave.share.priority`: the order in which a member gets records from its topics (start-time fair queueing).
//!
//! Each topic with a priority is a lane, and all other topics share one with weight 1. A lane's next turn has a virtual
//! time, which each delivered record postpones by the inverse of the weight. A ShareFetch reads the earliest lane
//! first. No turn is earlier than the session's clock, so an idle lane saves up no credit.
//!
//! The sessions of a member on all brokers follow the same clock. A ShareFetch leaves out a lane while another broker
//! has records of an earlier one, and the member gets those instead.

use common::types::{TopicPartition, Uuid};
use peer::SessionTurns;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The virtual time that a record takes at weight 1.
const RECORD_TIME: u64 = 10_000;
/// A lane that stood in for an earlier one is ahead by at most so many deliveries, so that it cannot starve later.
const MAX_LEAD: u64 = 8;
/// After so many requests in which the member has taken nothing from other brokers, their records are ignored: it may
/// be unable to reach them. The wait doubles with each request, to a quarter of a second in total.
const MAX_STALLS: u32 = 8;

/// The topic, if it has a priority.
type LaneId = Option<Uuid>;

/// A lane that has records, and the virtual time of its next turn.
type ReadyLane = (LaneId, u64);

#[derive(Clone, Copy, Default)]
struct Lane {
    /// The virtual time of its next turn.
    next_turn: u64,
    /// The virtual time by which each delivered record postpones that turn.
    record_time: u64,
    /// Selects the partition that is read first.
    deliveries: usize,
}

/// The lanes of one session.
#[derive(Default)]
pub(super) struct Turns {
    /// The virtual time of the session.
    clock: u64,
    lanes: BTreeMap<LaneId, Lane>,
    /// A checksum of the turns on other brokers at the last request.
    seen: u64,
    /// The requests in a row in which that checksum has not changed.
    stalls: u32,
}

/// The instructions for one ShareFetch.
pub(super) struct Turn {
    /// The partitions to read, in this order.
    pub partitions: Vec<TopicPartition>,
    /// Set if other brokers have records. Some clients fetch from one broker at a time, and must not wait here.
    pub max_wait: Option<Duration>,
}

impl Lane {
    /// Postpones the next turn for a delivery of so many records.
    fn delivered(&mut self, records: u64, clock: u64) {
        let time = records * self.record_time;
        let latest_turn = clock + MAX_LEAD * time;
        if self.next_turn < latest_turn {
            self.next_turn = latest_turn.min(self.next_turn + time);
        }
        self.deliveries = self.deliveries.wrapping_add(1);
    }
}

impl Turns {
    /// `weight` is the priority of a topic, if it has one. `others` are the member's sessions on other brokers.
    pub fn next(
        &mut self,
        fetched: impl Iterator<Item = TopicPartition>,
        weight: impl Fn(Uuid) -> Option<u32>,
        others: &[SessionTurns],
    ) -> Turn {
        let elsewhere = self.follow(others);
        let by_lane = partitions_by_lane(fetched, &weight);
        self.lanes.retain(|id, _| by_lane.contains_key(id));
        let mut due = vec![];
        for (id, mut partitions) in by_lane {
            let lane_weight = id.and_then(&weight).unwrap_or(1);
            let lane = self.update_lane(id, lane_weight, &elsewhere);
            if self.has_earlier_lane(&elsewhere, id, lane.next_turn) {
                continue;
            }
            let first = lane.deliveries % partitions.len();
            partitions.rotate_left(first);
            due.push((lane.next_turn, Reverse(lane_weight), partitions));
        }
        // The earliest lane comes first. Among lanes with the same turn, the heaviest one does.
        due.sort();
        let partitions = due.into_iter().flat_map(|(_, _, partitions)| partitions).collect();
        Turn { partitions, max_wait: self.max_wait(&elsewhere) }
    }

    /// Takes over the clock of the other sessions. Returns their lanes with records, unless the member neglects them.
    fn follow(&mut self, others: &[SessionTurns]) -> Vec<ReadyLane> {
        let mut elsewhere = vec![];
        for other in others {
            self.clock = self.clock.max(other.clock);
            elsewhere.extend_from_slice(&other.ready);
        }
        self.count_stall(checksum(&elsewhere));
        if self.neglects_other_brokers() {
            return vec![];
        }
        elsewhere
    }

    /// The turns on other brokers change whenever the member takes records from them.
    fn count_stall(&mut self, checksum: u64) {
        if checksum != self.seen {
            self.seen = checksum;
            self.stalls = 0;
        } else if self.stalls < MAX_STALLS {
            self.stalls += 1;
        }
    }

    fn neglects_other_brokers(&self) -> bool {
        self.stalls >= MAX_STALLS
    }

    /// Applies the weight and the clock to a lane, which may be new. Returns the result.
    fn update_lane(&mut self, id: LaneId, weight: u32, elsewhere: &[ReadyLane]) -> Lane {
        // The brokers that have records of a lane divide its weight.
        let other_brokers = elsewhere.iter().filter(|(other, _)| *other == id).count() as u64;
        let lane = self.lanes.entry(id).or_default();
        lane.record_time = RECORD_TIME * (1 + other_brokers) / u64::from(weight);
        lane.next_turn = lane.next_turn.max(self.clock);
        *lane
    }

    /// Whether a lane other than `id` is due before `turn` on another broker.
    fn has_earlier_lane(&self, elsewhere: &[ReadyLane], id: LaneId, turn: u64) -> bool {
        // No lane is due before the clock.
        if turn <= self.clock {
            return false;
        }
        elsewhere.iter().any(|(other, other_turn)| *other != id && *other_turn < turn)
    }

    fn max_wait(&self, elsewhere: &[ReadyLane]) -> Option<Duration> {
        if elsewhere.is_empty() {
            return None;
        }
        Some(Duration::from_millis(2_u64.pow(self.stalls) - 1))
    }

    /// Accounts for the records of a response, by topic. `ready` are the topics that still have records.
    pub fn delivered(&mut self, records: &[(Uuid, u64)], ready: &BTreeSet<Uuid>) {
        let mut counts = BTreeMap::<LaneId, u64>::new();
        for (topic, count) in records {
            *counts.entry(self.lane_of(*topic)).or_default() += count;
        }
        self.advance_clock(counts.keys(), ready);
        for (id, count) in counts {
            if let Some(lane) = self.lanes.get_mut(&id) {
                lane.delivered(count, self.clock);
            }
        }
        if !self.neglects_other_brokers() {
            self.stalls = 0;
        }
    }

    /// Moves the clock to the latest turn of the `served` lanes.
    fn advance_clock<'a>(&mut self, served: impl Iterator<Item = &'a LaneId>, ready: &BTreeSet<Uuid>) {
        let turns = served.filter_map(|id| self.lanes.get(id)).map(|lane| lane.next_turn);
        let mut clock = turns.max().unwrap_or_default();
        // A lane keeps its turn if it was passed over only because another member was reading it.
        for (_, turn) in self.ready_lanes(ready) {
            clock = clock.min(turn);
        }
        self.clock = self.clock.max(clock);
    }

    /// The state for other brokers. `ready` are the topics that have records.
    pub fn report(&self, ready: &BTreeSet<Uuid>) -> SessionTurns {
        SessionTurns { clock: self.clock, ready: self.ready_lanes(ready) }
    }

    fn ready_lanes(&self, topics: &BTreeSet<Uuid>) -> Vec<ReadyLane> {
        let ids: BTreeSet<LaneId> = topics.iter().map(|topic| self.lane_of(*topic)).collect();
        let mut ready = vec![];
        for id in ids {
            if let Some(lane) = self.lanes.get(&id) {
                ready.push((id, lane.next_turn));
            }
        }
        ready
    }

    fn lane_of(&self, topic: Uuid) -> LaneId {
        let own = Some(topic);
        if self.lanes.contains_key(&own) { own } else { None }
    }
}

fn partitions_by_lane(
    partitions: impl Iterator<Item = TopicPartition>,
    weight: impl Fn(Uuid) -> Option<u32>,
) -> BTreeMap<LaneId, Vec<TopicPartition>> {
    let mut by_lane = BTreeMap::<LaneId, Vec<TopicPartition>>::new();
    for at in partitions {
        let has_priority = weight(at.topic).is_some();
        let id = if has_priority { Some(at.topic) } else { None };
        by_lane.entry(id).or_default().push(at);
    }
    by_lane
}

fn checksum(lanes: &[ReadyLane]) -> u64 {
    let mut sum = lanes.len() as u64;
    for (_, turn) in lanes {
        sum = sum.wrapping_add(*turn);
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(topic: u128, partition: i32) -> TopicPartition {
        TopicPartition { topic: Uuid::from_u128(topic), partition }
    }

    const URGENT: [TopicPartition; 2] = [at(0, 0), at(0, 1)];
    const NORMAL: TopicPartition = at(1, 0);
    const OTHERS: [TopicPartition; 2] = [at(2, 0), at(3, 0)];
    const ALL: [TopicPartition; 5] = [URGENT[0], URGENT[1], NORMAL, OTHERS[0], OTHERS[1]];

    fn weight(topic: Uuid) -> Option<u32> {
        [6, 3].get(topic.as_u128() as usize).copied()
    }

    /// A member with sessions on three brokers.
    #[derive(Default)]
    struct Member {
        sessions: [Turns; 3],
        /// The leader of each partition in `ALL`.
        leaders: [usize; 5],
        empty: Vec<TopicPartition>,
    }

    impl Member {
        fn led(&self, broker: usize) -> impl Iterator<Item = TopicPartition> + use<> {
            ALL.into_iter().zip(self.leaders).filter(move |(_, leader)| *leader == broker).map(|(at, _)| at)
        }

        fn ready(&self, broker: usize) -> BTreeSet<Uuid> {
            self.led(broker).filter(|at| !self.empty.contains(at)).map(|at| at.topic).collect()
        }

        fn turn(&mut self, broker: usize) -> Turn {
            let others = (0..3).filter(|other| *other != broker);
            let others: Vec<_> =
                others.map(|other| self.sessions[other].report(&self.ready(other))).collect();
            let led = self.led(broker);
            self.sessions[broker].next(led, weight, &others)
        }

        /// Fetches a record from each of these brokers at the same time.
        fn fetch(&mut self, brokers: &[usize]) -> Vec<TopicPartition> {
            let turns: Vec<_> = brokers.iter().map(|broker| (*broker, self.turn(*broker))).collect();
            let take = |(broker, turn): (usize, Turn)| {
                let at = turn.partitions.into_iter().find(|at| !self.empty.contains(at))?;
                let ready = self.ready(broker);
                self.sessions[broker].delivered(&[(at.topic, 1)], &ready);
                Some(at)
            };
            turns.into_iter().filter_map(take).collect()
        }

        /// Checks the percentage of the next 400 records that each partition has.
        fn expect(&mut self, at_once: usize, percents: [usize; 5]) {
            let rounds = [0, 1, 2].chunks(at_once).cycle();
            let got: Vec<_> = rounds.flat_map(|brokers| self.fetch(brokers)).take(400).collect();
            let found = ALL.map(|at| got.iter().filter(|got| **got == at).count() / 4);
            let is_close = found.iter().zip(percents).all(|(found, percent)| found.abs_diff(percent) <= 2);
            assert!(is_close, "{found:?} with the leaders {:?}, {at_once} at once", self.leaders);
        }
    }

    #[test]
    fn the_ratio_holds_wherever_the_partitions_are_led() {
        for layout in 0..81 {
            for at_once in [1, 3] {
                let leaders = [1, 3, 9, 27, 81].map(|digit| layout / digit % 3);
                Member { leaders, ..Member::default() }.expect(at_once, [30, 30, 30, 5, 5]);
            }
        }
    }

    #[test]
    fn an_idle_topic_neither_holds_up_the_others_nor_saves_up_turns() {
        for leaders in [[0; 5], [0, 0, 1, 2, 2]] {
            let mut member = Member { leaders, empty: URGENT.into(), ..Member::default() };
            member.expect(1, [0, 0, 75, 12, 12]);
            let turn = member.turn(0);
            assert_eq!((&turn.partitions[..2], turn.max_wait.is_some()), (&URGENT[..], leaders != [0; 5]));
            member.empty.clear();
            member.expect(1, [30, 30, 30, 5, 5]);
        }
    }

    #[test]
    fn a_broker_that_the_member_does_not_reach_is_ignored() {
        let mut member = Member { leaders: [0, 0, 1, 0, 0], ..Member::default() };
        member.fetch(&[0]);
        let records = (0..100).flat_map(|_| member.fetch(&[1])).count();
        assert!(records >= 100 - MAX_STALLS as usize, "{records}");
    }
}
