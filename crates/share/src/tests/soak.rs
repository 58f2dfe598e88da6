//! Random operations on a share partition beside the model, with lost responses and new leaders.

use super::model::{END, Model, RENEW};
use super::saved::SavedState;
use crate::ranges::DeliveryRange;
use crate::*;
use common::testing::START;
use common::types::{Mono, Offset, StoredDeliveryState};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const LOCK_MS: u64 = 1000;
const MEMBERS: usize = 4;
/// In place of an acknowledgement type: the member does not acknowledge the record.
const NO_ANSWER: i8 = 5;

#[derive(Clone, Debug)]
enum Op {
    Fetch {
        member: usize,
        max_records: i32,
        mode: i8,
        batches: usize,
    },
    /// Types for the records that the member has locked, again from the first type on after the last one.
    Answer {
        member: usize,
        types: Vec<i8>,
    },
    /// An offset that the member may have or not.
    AnswerOne {
        member: usize,
        offset: Offset,
    },
    Leave {
        member: usize,
    },
    Wait {
        ms: u64,
    },
    Commit,
    /// The share coordinator may have applied the write.
    Fail {
        is_applied: bool,
    },
    StartDeadLetters,
    EndDeadLetters {
        are_written: bool,
    },
    Compact {
        batch: usize,
    },
    Retain {
        batches: usize,
    },
    Reopen {
        first: Offset,
        count: i64,
    },
    ChangeLeader {
        is_applied: bool,
    },
}

fn op() -> impl Strategy<Value = Op> {
    let types = prop::collection::vec(0..=NO_ANSWER, 1..6);
    prop_oneof![
        10 => (0..MEMBERS, 1..12, 0..2i8, 1..5usize)
            .prop_map(|(member, max_records, mode, batches)| Op::Fetch { member, max_records, mode, batches }),
        8 => (0..MEMBERS, types).prop_map(|(member, types)| Op::Answer { member, types }),
        2 => (0..MEMBERS, 0..END).prop_map(|(member, offset)| Op::AnswerOne { member, offset }),
        1 => (0..MEMBERS).prop_map(|member| Op::Leave { member }),
        4 => (0..LOCK_MS * 3 / 2).prop_map(|ms| Op::Wait { ms }),
        8 => Just(Op::Commit),
        2 => any::<bool>().prop_map(|is_applied| Op::Fail { is_applied }),
        3 => Just(Op::StartDeadLetters),
        3 => any::<bool>().prop_map(|are_written| Op::EndDeadLetters { are_written }),
        1 => (0..10usize).prop_map(|batch| Op::Compact { batch }),
        1 => (1..4usize).prop_map(|batches| Op::Retain { batches }),
        1 => (0..END, 1..5i64).prop_map(|(first, count)| Op::Reopen { first, count }),
        1 => any::<bool>().prop_map(|is_applied| Op::ChangeLeader { is_applied }),
    ]
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    offsets: OffsetRange,
    is_aborted: bool,
    is_expired: bool,
}

/// Batches by their size, the offsets missing before them, whether their transaction was aborted, and whether they are
/// too old.
fn log() -> impl Strategy<Value = Vec<Batch>> {
    let rarely = || prop::bool::weighted(0.1);
    let batch = (1..8i64, prop_oneof![4 => Just(0), 1 => 1..3i64], rarely(), rarely());
    prop::collection::vec(batch, 2..9).prop_map(|sizes| {
        let mut next: Offset = 0;
        let batch = |(size, missing, is_aborted, is_expired): (i64, i64, bool, bool)| {
            let first = next + missing;
            next = first + size;
            Batch { offsets: OffsetRange { first, last: next - 1 }, is_aborted, is_expired }
        };
        sizes.into_iter().map(batch).collect()
    })
}

fn limits() -> impl Strategy<Value = ShareLimits> {
    let backoff_ms = prop_oneof![Just(0), 1..LOCK_MS];
    let breaker_ms = prop_oneof![Just(0), 1..LOCK_MS];
    (1..7i16, backoff_ms, breaker_ms, 1..40u32, any::<(bool, bool)>()).prop_map(
        |(delivery_count, backoff_ms, breaker_ms, record_locks, (has_dead_letter_topic, has_filter))| {
            ShareLimits {
                lock_duration: Duration::from_millis(LOCK_MS),
                delivery_count,
                backoff: Duration::from_millis(backoff_ms),
                max_backoff: Duration::from_millis(2 * LOCK_MS),
                breaker_pause: Duration::from_millis(breaker_ms),
                record_locks,
                has_dead_letter_topic,
                has_filter,
            }
        },
    )
}

struct World {
    now: Mono,
    limits: ShareLimits,
    log: Vec<Batch>,
    log_end: Offset,
    saved: SavedState,
    partition: SharePartition,
    /// Gets each acknowledged offset in a batch of its own.
    twin: SharePartition,
    model: Model,
    write: Option<ShareWrite>,
    letters: Vec<DeadLetters>,
    /// Acknowledged offsets by the write on which they wait.
    waiting: Vec<(WriteNumber, Vec<Offset>)>,
    facts: Facts,
}

/// The knowledge of clients and operators.
#[derive(Default)]
struct Facts {
    start: Offset,
    /// The end of the lock of each record that is being processed, by its member.
    processed: BTreeMap<Offset, (usize, Mono)>,
    deliveries: BTreeMap<Offset, i16>,
    /// Accepted, rejected, or known to have no record.
    answered: BTreeSet<Offset>,
    /// Likewise, and the response said so.
    confirmed: BTreeSet<Offset>,
    /// Aborted, compacted or deleted by retention.
    gone: BTreeSet<Offset>,
}

impl World {
    fn new(log: Vec<Batch>, limits: ShareLimits) -> World {
        let saved = SavedState::default();
        let load = || load(&saved, limits);
        let mut world = World {
            now: START.mono,
            limits,
            log_end: log.last().map_or(0, |batch| batch.offsets.last + 1),
            partition: load(),
            twin: load(),
            model: Model::load(&saved.read(), limits),
            saved,
            log,
            write: None,
            letters: vec![],
            waiting: vec![],
            facts: Facts::default(),
        };
        let offsets = |range: OffsetRange| range.first..=range.last;
        let stored: BTreeSet<Offset> = world.log.iter().flat_map(|batch| offsets(batch.offsets)).collect();
        let unwanted = world.log.iter().filter(|batch| batch.is_aborted || batch.is_expired);
        world.facts.gone = unwanted.flat_map(|batch| offsets(batch.offsets)).collect();
        world.facts.gone.extend((0..world.log_end).filter(|offset| !stored.contains(offset)));
        world.start_write();
        world.end_write(true);
        world
    }

    fn run(&mut self, op: &Op) {
        match op {
            Op::Fetch { member, max_records, mode, batches } => {
                let mode = AcquireMode::from_code(*mode).unwrap();
                self.fetch(*member, *max_records, mode, *batches);
            }
            Op::Answer { member, types } => {
                let locked = self.model.locked_by(*member).into_iter().zip(types.iter().copied().cycle());
                self.answer(*member, &locked.filter(|(_, kind)| *kind != NO_ANSWER).collect::<Vec<_>>());
            }
            Op::AnswerOne { member, offset } => self.answer(*member, &[(offset % self.log_end, 1)]),
            Op::Leave { member } => {
                self.partition.release_member(&name(*member), self.now);
                self.twin.release_member(&name(*member), self.now);
                self.model.expire(self.now);
                self.model.leave(*member, self.now);
                self.facts.processed.retain(|_, (holder, _)| holder != member);
            }
            Op::Wait { ms } => self.now = self.now.plus(Duration::from_millis(*ms)),
            Op::Commit => self.end_write(true),
            Op::Fail { is_applied } => {
                self.apply_write(*is_applied);
                self.end_write(false);
            }
            Op::StartDeadLetters => self.start_dead_letters(),
            Op::EndDeadLetters { are_written } => self.end_dead_letters(*are_written),
            Op::Compact { batch } => {
                // The log always keeps its end.
                if batch + 1 < self.log.len() {
                    let OffsetRange { first, last } = self.log.remove(*batch).offsets;
                    self.facts.gone.extend(first..=last);
                }
            }
            Op::Retain { batches } => {
                self.log.drain(..self.log.len().saturating_sub(*batches));
                self.move_log_start();
            }
            Op::Reopen { first, count } => self.reopen(first % self.log_end, *count),
            Op::ChangeLeader { is_applied } => self.change_leader(*is_applied),
        }
        self.check();
        self.start_write();
    }

    fn fetch(&mut self, member: usize, max_records: i32, mode: AcquireMode, batches: usize) {
        self.model.expire(self.now);
        let Some(read) = self.partition.next_read(self.now, self.log_end) else { return };
        let behind = self.log.partition_point(|batch| batch.offsets.last < read.first);
        let found = &self.log[behind..self.log.len().min(behind + batches)];
        let acquisition = Acquisition {
            member: &name(member),
            max_records,
            mode,
            joins_others: false,
            read_from: read.first,
            batches: &offsets_of(found, |_| true),
            skipped: &offsets_of(found, |batch| batch.is_aborted),
            expired: &offsets_of(found, |batch| batch.is_expired),
        };
        let acquired = self.partition.acquire(&acquisition, self.now);
        assert_eq!(acquired, self.twin.acquire(&acquisition, self.now));
        let single = |range: &AcquiredRange| {
            let count = range.delivery_count;
            (range.offsets.first..=range.offsets.last).map(move |offset| (offset, count))
        };
        let acquired: Vec<_> = acquired.iter().flat_map(single).collect();
        assert_eq!(acquired, self.model.acquire(member, &acquisition, self.now));
        let until = self.now.plus(self.limits.lock_duration);
        for (offset, _) in acquired {
            let holder = self.facts.processed.insert(offset, (member, until));
            assert!(holder.is_none_or(|(_, until)| until <= self.now), "{offset} is acquired twice");
            assert!(!self.facts.confirmed.contains(&offset), "{offset} comes back");
            *self.facts.deliveries.entry(offset).or_default() += 1;
        }
    }

    /// Acknowledges offsets with their types.
    fn answer(&mut self, member: usize, answers: &[(Offset, i8)]) {
        self.model.expire(self.now);
        let is_next = |a: &(Offset, i8), b: &(Offset, i8)| a.0 + 1 == b.0;
        let runs: Vec<(OffsetRange, Vec<i8>)> = answers
            .chunk_by(is_next)
            .map(|run| {
                let offsets = OffsetRange { first: run[0].0, last: run[run.len() - 1].0 };
                (offsets, run.iter().map(|(_, kind)| *kind).collect())
            })
            .collect();
        let runs = runs.iter().map(|(offsets, types)| {
            let has_one_type = types.iter().all(|kind| *kind == types[0]);
            Acknowledgement { offsets: *offsets, types: if has_one_type { &types[..1] } else { types } }
        });
        let singles = answers.iter().map(|(offset, kind)| Acknowledgement {
            offsets: OffsetRange { first: *offset, last: *offset },
            types: std::slice::from_ref(kind),
        });
        let member_name = name(member);
        let outcome = self.partition.acknowledge(&member_name, &runs.collect::<Vec<_>>(), true, self.now);
        let twin = self.twin.acknowledge(&member_name, &singles.collect::<Vec<_>>(), true, self.now);
        assert_eq!(outcome, twin);
        assert_eq!(outcome.map(|_| ()), self.model.acknowledge(member, answers, self.now));
        if let Ok(Some(write)) = outcome {
            self.note_answers(member, answers, write);
        }
    }

    fn note_answers(&mut self, member: usize, answers: &[(Offset, i8)], write: WriteNumber) {
        let until = self.now.plus(self.limits.lock_duration);
        for (offset, kind) in answers {
            if *kind == RENEW {
                self.facts.processed.insert(*offset, (member, until));
            } else {
                self.facts.processed.remove(offset);
            }
        }
        let ends = answers.iter().filter(|(_, kind)| [0, 1, 3].contains(kind)).map(|(offset, _)| *offset);
        let ends: Vec<Offset> = ends.collect();
        self.facts.answered.extend(&ends);
        self.waiting.push((write, ends));
    }

    fn start_write(&mut self) {
        let write = self.partition.next_write(self.now);
        assert_eq!(write, self.twin.next_write(self.now));
        if let Some(write) = write {
            assert!(self.write.replace(write).is_none(), "two writes are in flight");
            self.model.start_write();
        }
    }

    fn apply_write(&mut self, is_applied: bool) {
        if let Some(write) = self.write.as_ref().filter(|_| is_applied) {
            self.saved.apply(&write.change);
        }
    }

    fn end_write(&mut self, is_committed: bool) {
        self.apply_write(is_committed);
        let Some(write) = self.write.take() else { return };
        for partition in [&mut self.partition, &mut self.twin] {
            if is_committed {
                partition.write_committed(write.number, self.now);
            } else {
                partition.write_failed(write.number, self.now);
            }
        }
        self.model.end_write(is_committed, self.now);
        for batch in write.change.state.batches.iter().filter(|_| is_committed) {
            let given_up = self.saved.given_up.iter().flat_map(|index| index.within(batch.first, batch.last));
            let count: i64 = given_up.map(|range| OffsetRange::from(range).count()).sum();
            match batch.state {
                StoredDeliveryState::Acknowledged => assert_eq!(count, 0, "a redrive would repeat {batch:?}"),
                StoredDeliveryState::Archiving => assert_eq!(count, batch.last - batch.first + 1),
                _ => {}
            }
        }
        for (_, offsets) in self.waiting.extract_if(.., |(number, _)| *number == write.number) {
            self.facts.confirmed.extend(offsets.iter().filter(|_| is_committed));
        }
    }

    fn start_dead_letters(&mut self) {
        let letters = self.partition.next_dead_letters(self.now);
        assert_eq!(letters, self.twin.next_dead_letters(self.now));
        if !letters.is_empty() {
            assert!(self.letters.is_empty(), "two batches of dead letters are in flight");
            assert_eq!(singles(&letters), self.model.dead_letters());
            self.letters = letters;
        }
    }

    fn end_dead_letters(&mut self, are_written: bool) {
        let letters = std::mem::take(&mut self.letters);
        if letters.is_empty() {
            return;
        }
        for partition in [&mut self.partition, &mut self.twin] {
            if are_written {
                partition.dead_letters_written(
                    &WrittenLetters { letters: letters.clone(), ..Default::default() },
                    |_| true,
                );
            } else {
                partition.dead_letters_failed(self.now);
            }
        }
        if are_written {
            self.model.dead_letters_written(&singles(&letters));
        } else {
            self.model.dead_letters_failed();
        }
    }

    fn move_log_start(&mut self) {
        let log_start = self.log[0].offsets.first;
        self.facts.gone.extend(0..log_start);
        self.partition.log_start_moved(log_start);
        self.twin.log_start_moved(log_start);
        self.model.log_start_moved(log_start);
    }

    fn reopen(&mut self, first: Offset, count: i64) {
        let offsets = OffsetRange { first, last: self.log_end - 1 }.limited_to(count);
        assert_eq!(self.partition.reopen(&[offsets]), self.twin.reopen(&[offsets]));
        self.model.reopen(offsets);
        self.facts.start = self.facts.start.min(first);
        self.facts.confirmed.retain(|offset| !(offsets.first..=offsets.last).contains(offset));
    }

    fn change_leader(&mut self, is_applied: bool) {
        self.apply_write(is_applied);
        self.partition = load(&self.saved, self.limits);
        self.twin = load(&self.saved, self.limits);
        self.model = Model::load(&self.saved.read(), self.limits);
        self.write = None;
        self.letters.clear();
        self.waiting.clear();
        self.facts.processed.clear();
        self.move_log_start();
    }

    fn check(&mut self) {
        self.model.expire(self.now);
        let next = self.partition.next_read(self.now, self.log_end);
        assert_eq!(next, self.twin.next_read(self.now, self.log_end));
        let firsts = [next.map(|read| read.first), self.model.next_read(self.log_end)];
        assert!(firsts[0] == firsts[1] || self.model.are_due_retries(firsts), "{firsts:?}");
        let stats = self.partition.stats();
        assert_eq!(stats.start_offset, self.model.start);
        assert_eq!(stats.delivery_complete_count, self.model.finished());
        assert_eq!(stats.is_breaker_open, self.model.breaker.is_open());
        assert!(stats.start_offset >= self.facts.start, "the start offset falls");
        self.facts.start = stats.start_offset;
        assert_eq!(stats, self.twin.stats());
        assert_eq!(ranges(&self.partition), ranges(&self.twin));
        if self.write.is_none() && !self.partition.ranges.summary().has_change {
            let loaded = Model::load(&self.saved.read(), self.limits);
            assert_eq!(
                self.model.without_locks(stats.start_offset),
                loaded.without_locks(stats.start_offset)
            );
        }
    }

    /// One member accepts everything that it gets.
    fn finish(&mut self) {
        for _ in 0..1000 {
            if self.partition.stats().start_offset >= self.log_end {
                break;
            }
            self.run(&Op::Commit);
            self.run(&Op::StartDeadLetters);
            self.run(&Op::EndDeadLetters { are_written: true });
            self.run(&Op::Fetch { member: 0, max_records: 50, mode: 0, batches: 100 });
            self.run(&Op::Answer { member: 0, types: vec![1] });
            self.run(&Op::Wait { ms: LOCK_MS });
        }
        assert_eq!(self.partition.stats().start_offset, self.log_end, "not all records end");
        let Facts { answered, gone, deliveries, .. } = &self.facts;
        for offset in (0..self.log_end).filter(|offset| !answered.contains(offset) && !gone.contains(offset))
        {
            let deliveries = deliveries.get(&offset).copied().unwrap_or_default();
            assert!(
                deliveries >= self.limits.delivery_count,
                "{offset} is lost after {deliveries} deliveries"
            );
        }
    }
}

pub fn name(member: usize) -> String {
    format!("m{member}")
}

fn load(saved: &SavedState, limits: ShareLimits) -> SharePartition {
    let mut partition = SharePartition::load(saved.read(), 0, limits);
    if let Some(stored) = &saved.given_up {
        partition.restore_failures(stored.clone());
    }
    partition
}

fn offsets_of(batches: &[Batch], are_wanted: impl Fn(&Batch) -> bool) -> Vec<OffsetRange> {
    batches.iter().filter(|batch| are_wanted(batch)).map(|batch| batch.offsets).collect()
}

fn singles(letters: &[DeadLetters]) -> Vec<Offset> {
    letters.iter().flat_map(|letters| letters.offsets.first..=letters.offsets.last).collect()
}

fn ranges(partition: &SharePartition) -> Vec<DeliveryRange> {
    let ranges: Vec<_> = partition.ranges.iter().collect();
    assert_eq!(ranges.len(), partition.ranges.count());
    assert!(
        ranges.windows(2).all(|pair| pair[0].delivery != pair[1].delivery),
        "equal neighbours: {ranges:?}"
    );
    ranges
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 400,
        rng_seed: RngSeed::Fixed(932),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn records_end_once_after_random_operations(
        log in log(),
        limits in limits(),
        ops in prop::collection::vec(op(), 1..150),
    ) {
        let mut world = World::new(log, limits);
        ops.iter().for_each(|op| world.run(op));
        world.finish();
    }
}
