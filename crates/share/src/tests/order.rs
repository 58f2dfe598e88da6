//! Order by key: random operations against the invariant.

mod bounds;

use super::saved::SavedState;
use super::soak::name;
use crate::budget::OrderBudget;
use crate::delivery::Delivery;
use crate::key_index::HashedKey;
use crate::*;
use common::testing::START;
use common::types::{Mono, Offset, ShareState, StoredDeliveryState};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const LOCK_MS: u64 = 1_000;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const LIMITS: ShareLimits = ShareLimits {
    lock_duration: Duration::from_millis(LOCK_MS),
    delivery_count: 5,
    backoff: Duration::from_secs(600),
    max_backoff: Duration::from_secs(600),
    breaker_pause: Duration::ZERO,
    record_locks: 2_000,
    has_dead_letter_topic: false,
    has_filter: false,
};

/// The contents of an offset.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stored {
    Key(u64),
    Filtered(u64),
    NoKey,
    Unreadable,
    /// A marker, or a record that compaction has removed.
    Nothing,
}

impl Stored {
    /// Four bits, so that keys collide.
    fn hash(self) -> Option<HashedKey> {
        match self {
            Stored::Key(key) | Stored::Filtered(key) => Some(HashedKey::new(2 + key % 16)),
            Stored::NoKey => Some(HashedKey::NULL),
            Stored::Unreadable => Some(HashedKey::UNREADABLE),
            Stored::Nothing => None,
        }
    }

    /// Whether two records may have the same key, or have the same hash.
    fn conflicts_with(self, other: Stored) -> bool {
        let is_keyed = |hash: HashedKey| hash != HashedKey::NULL;
        self.hash().zip(other.hash()).is_some_and(|(own, other)| {
            is_keyed(own)
                && is_keyed(other)
                && (own == other || [own, other].contains(&HashedKey::UNREADABLE))
        })
    }
}

#[derive(Clone, Debug)]
enum Op {
    Fetch {
        member: usize,
        max_records: usize,
        scanned: i64,
    },
    Answer {
        member: usize,
        types: Vec<i8>,
    },
    Leave {
        member: usize,
    },
    Wait {
        ms: u64,
    },
    Commit,
    Fail {
        is_applied: bool,
    },
    WriteDeadLetters,
    Compact {
        offset: usize,
    },
    Retain {
        from: Offset,
    },
    Redrive {
        offset: Offset,
    },
    ChangeLeader {
        is_applied: bool,
    },
    /// A restore or the promotion of a mirror, which knows only an earlier start offset.
    Rewind {
        by: Offset,
    },
}

struct World {
    now: Mono,
    limits: ShareLimits,
    lookahead: usize,
    budget: Arc<OrderBudget>,
    log: Vec<Stored>,
    log_start: Offset,
    saved: SavedState,
    partition: SharePartition,
    write: Option<ShareWrite>,
    /// The member that last got each record.
    holders: BTreeMap<Offset, usize>,
}

impl World {
    fn new(log: Vec<Stored>, limits: ShareLimits, lookahead: usize, budget: Arc<OrderBudget>) -> World {
        let mut saved = SavedState::default();
        saved.write(&ShareState { start_offset: Some(0), ..saved.read() });
        let partition = SharePartition::load(saved.read(), 0, limits);
        let (now, holders) = (START.mono, BTreeMap::new());
        let mut world = World {
            now,
            limits,
            lookahead,
            budget,
            log,
            log_start: 0,
            saved,
            partition,
            write: None,
            holders,
        };
        world.load();
        world
    }

    fn of(log: impl Iterator<Item = Stored>, lookahead: usize) -> World {
        World::new(log.collect(), LIMITS, lookahead, OrderBudget::new(usize::MAX))
    }

    fn end(&self) -> Offset {
        self.log.len() as Offset
    }

    fn load(&mut self) {
        self.write = None;
        self.partition = SharePartition::load(self.saved.read(), 0, self.limits);
        self.partition.restart_backoffs(self.now);
        self.partition.set_order(Some(self.lookahead), &self.budget);
        self.partition.log_start_moved(self.log_start);
    }

    fn run(&mut self, op: &Op) {
        match *op {
            Op::Fetch { member, max_records, scanned } => {
                let complete = self.stored_as_complete();
                self.fetch(member, max_records, scanned)
                    .iter()
                    .for_each(|at| self.check_order(*at, &complete));
            }
            Op::Answer { member, ref types } => self.answer(member, |nth, _| types[nth % types.len()]),
            Op::Leave { member } => self.partition.release_member(&name(member), self.now),
            Op::Wait { ms } => self.now = self.now.plus(Duration::from_millis(ms)),
            Op::Commit => self.end_write(true, true),
            Op::Fail { is_applied } => self.end_write(is_applied, false),
            Op::WriteDeadLetters => {
                let letters = self.partition.next_dead_letters(self.now);
                self.partition
                    .dead_letters_written(&WrittenLetters { letters, ..Default::default() }, |_| true);
            }
            Op::Compact { offset } => {
                let offset = offset % self.log.len();
                self.log[offset] = Stored::Nothing;
            }
            Op::Retain { from } => {
                self.log_start = self.log_start.max(from.min(self.end()));
                self.partition.log_start_moved(self.log_start);
            }
            Op::Redrive { offset } => {
                self.partition.reopen(&[OffsetRange::single(offset % self.end())]).unwrap();
                self.partition.log_start_moved(self.log_start);
            }
            Op::ChangeLeader { is_applied } => {
                self.end_write(is_applied, false);
                self.load();
            }
            Op::Rewind { by } => {
                let start_offset = self.saved.read().start_offset.map(|start| (start - by).max(0));
                self.saved = SavedState::default();
                self.saved.write(&ShareState { start_offset, ..self.saved.read() });
                self.load();
            }
        }
        self.start_write();
        self.check_index();
    }

    /// Scans at most `scanned` offsets, and acquires heads.
    fn fetch(&mut self, member: usize, max_records: usize, scanned: i64) -> Vec<Offset> {
        self.partition.member_fetches(&name(member), self.now);
        if self.partition.next_read(self.now, self.end()).is_none() {
            return vec![];
        }
        if let Some(offsets) = self.partition.next_scan(self.end()).map(|next| next.limited_to(scanned)) {
            let all = offsets.first..=offsets.last;
            let keys = all.clone().filter_map(|offset| Some((offset, self.log[offset as usize].hash()?)));
            self.partition.scanned(offsets, &Vec::from_iter(keys), &self.unwanted(all), &[]);
        }
        let heads = self.partition.heads(max_records);
        let acquisition = Acquisition {
            member: &name(member),
            max_records: max_records as i32,
            mode: AcquireMode::BatchOptimized,
            joins_others: false,
            read_from: 0,
            batches: &[],
            skipped: &self.unwanted(heads.iter().copied()),
            expired: &[],
        };
        let acquired = self.partition.acquire_heads(None, &heads, &acquisition, self.now);
        let acquired =
            Vec::from_iter(acquired.iter().flat_map(|range| range.offsets.first..=range.offsets.last));
        assert!(acquired.len() <= max_records);
        assert!(self.partition.stats().locked <= self.limits.record_locks.into());
        self.holders.extend(acquired.iter().map(|offset| (*offset, member)));
        acquired
    }

    fn unwanted(&self, offsets: impl Iterator<Item = Offset>) -> Vec<OffsetRange> {
        let is_unwanted =
            |at: &Offset| matches!(self.log[*at as usize], Stored::Filtered(_) | Stored::Nothing);
        offsets.filter(is_unwanted).map(OffsetRange::single).collect()
    }

    /// `kind` gives the type for the nth record of the member, and its offset. Its lock may have ended.
    fn answer(&mut self, member: usize, kind: impl Fn(usize, Offset) -> i8) {
        let held = Vec::from_iter(self.holders.extract_if(.., |_, holder| *holder == member));
        for (nth, (offset, _)) in held.into_iter().enumerate() {
            let answer =
                Acknowledgement { offsets: OffsetRange::single(offset), types: &[kind(nth, offset)] };
            _ = self.partition.acknowledge(&name(member), &[answer], false, self.now);
        }
    }

    fn start_write(&mut self) {
        self.partition.expire(self.now);
        self.write = self.write.take().or_else(|| self.partition.next_write(self.now));
    }

    fn end_write(&mut self, is_applied: bool, is_confirmed: bool) {
        let Some(write) = self.write.take() else { return };
        if is_applied {
            self.saved.apply(&write.change);
        }
        if is_confirmed {
            self.partition.write_committed(write.number, self.now);
        } else {
            self.partition.write_failed(write.number, self.now);
        }
    }

    fn stored_as_complete(&self) -> BTreeSet<Offset> {
        let ShareState { start_offset, batches, .. } = self.saved.read();
        let ends = [StoredDeliveryState::Acknowledged, StoredDeliveryState::Archived];
        let ended = batches.iter().filter(|batch| ends.contains(&batch.state)).map(|batch| batch.first);
        ended.chain(0..start_offset.unwrap()).collect()
    }

    fn delivery(&self, offset: Offset) -> Delivery {
        let is_tracked = offset >= self.partition.ranges.start();
        if is_tracked { self.partition.ranges.get(offset).delivery } else { Delivery::FINISHED }
    }

    /// The invariant, for a record that was just acquired.
    fn check_order(&self, acquired: Offset, complete: &BTreeSet<Offset>) {
        let own = self.log[acquired as usize];
        for other in (self.log_start..self.end()).filter(|other| *other != acquired) {
            if own.conflicts_with(self.log[other as usize]) {
                assert_eq!(self.delivery(other).member, None, "{acquired} and {other} are both locked");
                assert!(other > acquired || complete.contains(&other), "{acquired} overtakes {other}");
            }
        }
    }

    /// The heads are those that the log and the states imply, and the oldest record is never out of reach.
    fn check_index(&mut self) {
        let index = self.partition.order.as_ref().unwrap();
        let open = Vec::from_iter((0..self.end()).filter(|at| self.delivery(*at) != Delivery::FINISHED));
        // The index still has the keys of records that compaction has removed since the scan.
        let kinds = || open.iter().map(|at| self.log[*at as usize]);
        if !kinds().any(|kind| matches!(kind, Stored::Nothing | Stored::Unreadable)) {
            let blocks = |other: Offset, head: Offset| {
                let is_ahead = other < head || other > head && self.delivery(other).member.is_some();
                is_ahead && self.log[head as usize].conflicts_with(self.log[other as usize])
            };
            let scanned = open.iter().copied().filter(|at| *at < index.scanned);
            let heads = scanned.filter(|at| {
                self.delivery(*at).is_acquirable() && !open.iter().any(|other| blocks(*other, *at))
            });
            assert_eq!(Vec::from_iter(index.heads_from(0, true)), Vec::from_iter(heads));
        }
        let stats = self.partition.stats();
        if open.first().is_some_and(|oldest| self.delivery(*oldest).is_acquirable())
            && stats.locked == 0
            && !stats.is_breaker_open
        {
            assert!(self.partition.next_read(self.now, self.end()).is_some(), "{open:?} are stuck");
        }
    }

    /// One member accepts all but the `failing` records, until it gets no more. Returns the accepted ones.
    fn work(&mut self, failing: &[Offset]) -> Vec<Offset> {
        let mut accepted = vec![];
        while self.partition.next_read(self.now, self.end()).is_some() {
            accepted.extend(self.fetch(0, 500, 1_000).into_iter().filter(|at| !failing.contains(at)));
            self.answer(0, |_, offset| if failing.contains(&offset) { RELEASE } else { ACCEPT });
            self.start_write();
            self.end_write(true, true);
        }
        accepted
    }

    fn stall_after(&self, seconds: u64) -> Option<Stall> {
        self.partition.stall(self.now.plus(Duration::from_secs(seconds)))
    }
}

fn op() -> impl Strategy<Value = Op> {
    prop_oneof![
        20 => (0..3usize, 1..8usize, 1..20i64)
            .prop_map(|(member, max_records, scanned)| Op::Fetch { member, max_records, scanned }),
        14 => (0..3usize, prop::collection::vec(prop_oneof![3 => Just(ACCEPT), 2 => 2..4i8], 1..4))
            .prop_map(|(member, types)| Op::Answer { member, types }),
        1 => (0..3usize).prop_map(|member| Op::Leave { member }),
        6 => (0..LOCK_MS).prop_map(|ms| Op::Wait { ms }),
        16 => Just(Op::Commit),
        4 => any::<bool>().prop_map(|is_applied| Op::Fail { is_applied }),
        4 => Just(Op::WriteDeadLetters),
        1 => (0..60usize).prop_map(|offset| Op::Compact { offset }),
        1 => (0..10i64).prop_map(|from| Op::Retain { from }),
        3 => (0..60i64).prop_map(|offset| Op::Redrive { offset }),
        1 => any::<bool>().prop_map(|is_applied| Op::ChangeLeader { is_applied }),
        1 => (0..10i64).prop_map(|by| Op::Rewind { by }),
    ]
}

fn log() -> impl Strategy<Value = Vec<Stored>> {
    // Six keys with three hashes.
    let key = || (0..3u64, 0..2u64).prop_map(|(hash, collision)| hash + 16 * collision);
    let stored = prop_oneof![
        60 => key().prop_map(Stored::Key),
        6 => key().prop_map(Stored::Filtered),
        8 => Just(Stored::NoKey),
        1 => Just(Stored::Unreadable),
        2 => Just(Stored::Nothing),
    ];
    prop::collection::vec(stored, 5..50)
}

fn limits() -> impl Strategy<Value = ShareLimits> {
    let time = || prop_oneof![Just(0), 1..LOCK_MS].prop_map(Duration::from_millis);
    (2..6i16, time(), time(), 1..10u32, any::<bool>()).prop_map(
        |(delivery_count, backoff, breaker_pause, record_locks, has_dead_letter_topic)| ShareLimits {
            delivery_count,
            backoff,
            max_backoff: Duration::from_millis(LOCK_MS),
            breaker_pause,
            record_locks,
            has_dead_letter_topic,
            ..LIMITS
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        rng_seed: RngSeed::Fixed(932),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_record_overtakes_another_of_its_key(
        log in log(),
        limits in limits(),
        lookahead in 1..40usize,
        ops in prop::collection::vec(op(), 1..200),
    ) {
        let mut world = World::new(log, limits, lookahead, OrderBudget::new(usize::MAX));
        ops.iter().for_each(|op| world.run(op));
        let round = [
            Op::Wait { ms: LOCK_MS },
            Op::Leave { member: 0 },
            Op::Fetch { member: 0, max_records: 10, scanned: 100 },
            Op::Answer { member: 0, types: vec![ACCEPT] },
            Op::Commit,
            Op::WriteDeadLetters,
            Op::Commit,
        ];
        for op in round.iter().cycle().take(2_000) {
            if world.partition.stats().start_offset < world.end() {
                world.run(op);
            }
        }
        prop_assert_eq!(world.partition.stats().start_offset, world.end(), "not all records end");
    }
}
