//! A queue whose index of failed records is full, beside a model that knows each of them.

use super::saved::SavedState;
use crate::failures::{IndexRead, IndexReply, IndexSizes};
use crate::*;
use common::testing::START;
use common::types::{GivenUpIndex, GivenUpRange, LeaderEpoch, Offset, RedriveSource, TopicPartition, Uuid};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const ACCEPT: i8 = 1;
const REJECT: i8 = 3;
/// In place of an acknowledgement type: the worker keeps the record.
const KEEP: i8 = 0;
const AT: TopicPartition = TopicPartition { topic: Uuid::nil(), partition: 0 };
const EPOCH: LeaderEpoch = LeaderEpoch(0);
const ALL: OffsetRange = OffsetRange { first: 0, last: Offset::MAX - 1 };
const LIMITS: ShareLimits = ShareLimits {
    lock_duration: Duration::from_mins(30),
    delivery_count: 25,
    backoff: Duration::ZERO,
    max_backoff: Duration::ZERO,
    breaker_pause: Duration::ZERO,
    record_locks: 2_000,
    has_dead_letter_topic: true,
    has_filter: false,
};

#[derive(Clone, Debug)]
enum Op {
    /// Adds so many jobs. The worker answers all of its records with these types in turn.
    Work(i64, Vec<i8>),
    Reopen(Offset, i64),
    Discard(Offset, i64),
    /// A client produces a dead letter for this record.
    Forge(Offset),
    DeleteLetters(Offset),
    DeleteFinished,
    BeginRead,
    EndRead {
        succeeds: bool,
    },
    ChangeLeader,
}

struct Queue {
    sizes: IndexSizes,
    partition: SharePartition,
    saved: SavedState,
    log: std::ops::Range<Offset>,
    /// The record that each dead letter names. `None`: it is of another share partition.
    letters: Vec<Option<Offset>>,
    letters_start: Offset,
    letters_read: i64,
    read: Option<IndexRead>,
    locked: BTreeSet<Offset>,
    /// The records that await a redrive, and those that have returned, each with its dead letter.
    failed: BTreeMap<Offset, Offset>,
    returned: BTreeMap<Offset, Offset>,
}

impl Queue {
    fn new(sizes: IndexSizes) -> Queue {
        let saved = SavedState::default();
        let mut queue = Queue {
            sizes,
            partition: SharePartition::load(saved.read(), 0, LIMITS),
            saved,
            log: 0..0,
            letters: vec![],
            letters_start: 0,
            letters_read: 0,
            read: None,
            locked: BTreeSet::new(),
            failed: BTreeMap::new(),
            returned: BTreeMap::new(),
        };
        queue.run(&Op::ChangeLeader);
        queue
    }

    fn run(&mut self, op: &Op) {
        let among = |first: Offset, count, end: Offset| {
            OffsetRange { first: first % end.max(1), ..ALL }.limited_to(count)
        };
        match op {
            Op::Work(jobs, types) => self.work(*jobs, types),
            Op::Reopen(first, count) => self.reopen(among(*first, *count, self.log.end)),
            Op::Discard(first, count) => {
                let records = among(*first, *count, self.log.end);
                self.request(&Redrive::Discard(vec![records]));
                self.failed.retain(|record, _| !(records.first..=records.last).contains(record));
            }
            Op::Forge(record) => self.letters.push(Some(record % self.log.end.max(1))),
            Op::DeleteLetters(count) => {
                self.letters_start = (self.letters_start + count).min(self.letters.len() as Offset);
            }
            Op::DeleteFinished => self.log.start = self.log.start.max(self.partition.stats().start_offset),
            Op::BeginRead => self.read = self.read.or(self.partition.next_index_read()),
            Op::EndRead { succeeds } => self.end_read(*succeeds),
            Op::ChangeLeader => {
                self.partition = SharePartition::load(self.saved.read(), 0, LIMITS);
                if let Some(stored) = &self.saved.given_up {
                    self.partition.restore_failures(stored.clone());
                }
                self.partition.set_index_sizes(self.sizes);
                (self.read, self.locked) = Default::default();
            }
        }
        self.commit();
        self.write_letters();
    }

    fn commit(&mut self) {
        self.partition.log_start_moved(self.log.start);
        while let Some(write) = self.partition.next_write(START.mono) {
            self.saved.apply(&write.change);
            self.partition.write_committed(write.number, START.mono);
            self.partition.log_start_moved(self.log.start);
        }
    }

    fn work(&mut self, jobs: i64, types: &[i8]) {
        self.log.end += jobs;
        while let Some(OffsetRange { first, .. }) = self.partition.next_read(START.mono, self.log.end) {
            if first < self.log.start {
                let (letter, copies) = (self.returned[&first], self.partition.next_copies(first, 1));
                let Some(copies) = copies else {
                    assert!(letter < self.letters_start, "{first} is skipped, although it has a dead letter");
                    continue;
                };
                assert_eq!(copies.offsets, [(first, letter)]);
                if letter < self.letters_start {
                    self.partition.copy_deleted(first);
                    self.returned.remove(&first);
                    continue;
                }
            }
            let acquisition = Acquisition {
                member: "a",
                max_records: 1,
                mode: AcquireMode::RecordLimit,
                joins_others: false,
                read_from: first,
                batches: &[OffsetRange::single(first)],
                skipped: &[],
                expired: &[],
            };
            assert_eq!(self.partition.acquire(&acquisition, START.mono).len(), 1);
            self.locked.insert(first);
        }
        let answers = self.locked.clone().into_iter().zip(types.iter().cycle());
        for (record, kind) in answers.filter(|(_, kind)| **kind != KEEP) {
            // A record that neither topic contains can get no dead letter.
            let is_gone = record < self.log.start && self.returned[&record] < self.letters_start;
            let types = &[if is_gone { ACCEPT } else { *kind }];
            let answer = Acknowledgement { offsets: OffsetRange::single(record), types };
            self.partition.acknowledge("a", &[answer], false, START.mono).unwrap();
            self.locked.remove(&record);
            self.returned.remove(&record);
        }
    }

    /// Another share partition writes a dead letter after every other one of this queue.
    fn write_letters(&mut self) {
        while self.partition.has_dead_letters() {
            let (letters, mut sources) = (self.partition.next_dead_letters(START.mono), vec![]);
            if letters.is_empty() {
                self.read = self.read.or(self.partition.next_index_read());
                self.end_read(true);
                continue;
            }
            for record in letters.iter().flat_map(|letters| letters.offsets.first..=letters.offsets.last) {
                let letter = self.letters.len() as Offset;
                self.letters.push(Some(record));
                self.letters.extend((letter % 3 == 1).then_some(None));
                self.failed.insert(record, letter);
                sources.push(copy(record, letter));
            }
            let log_start = Some((AT, self.letters_start));
            self.partition.dead_letters_written(&WrittenLetters { letters, sources, log_start }, |_| true);
            self.commit();
        }
    }

    fn find(&mut self, search: LetterSearch) -> FoundLetters {
        let (LetterSearch { records, limit, .. }, mut found) = (search, BTreeMap::new());
        for letter in search.letters.first.max(self.letters_start)..=search.letters.last {
            self.letters_read += 1;
            let named =
                self.letters[letter as usize].filter(|it| (records.first..=records.last).contains(it));
            found.extend(named.map(|record| (record, FoundLetter { record, letter, epoch: EPOCH })));
        }
        let last = found.keys().nth(limit).map_or(records.last, |dropped| dropped - 1);
        FoundLetters { letters: found.into_values().take(limit).collect(), last }
    }

    fn end_read(&mut self, succeeds: bool) {
        let reply = match self.read.take() {
            None => return,
            Some(IndexRead::Search(search)) => IndexReply::Found(self.find(search)),
            Some(IndexRead::Recover(MergedRecords { records, limit, .. })) => {
                let letters = OffsetRange { first: 0, last: self.letters.len() as Offset - 1 };
                let found = self.find(LetterSearch { at: AT, epoch: EPOCH, letters, records, limit });
                let mut failed = GivenUpIndex::default();
                found.letters.iter().for_each(|found| failed.apply(copy(found.record, found.letter)));
                IndexReply::Recovered(Some(RecoveredRecords { failed, last: found.last }))
            }
        };
        self.partition.index_read_ended(succeeds.then_some(reply));
    }

    /// Runs the reads that are due.
    fn settle(&mut self) {
        self.run(&Op::BeginRead);
        while self.read.is_some() {
            self.run(&Op::EndRead { succeeds: true });
            self.run(&Op::BeginRead);
        }
    }

    fn request(&mut self, request: &Redrive) {
        while let Some(span) = self.partition.span_to_unpack(request).unwrap() {
            self.read = self.read.or(self.partition.unpack(span, request));
            self.end_read(true);
        }
        self.partition.redrive(request).unwrap();
    }

    fn reopen(&mut self, records: OffsetRange) {
        let has_ended = |queue: &Queue, record: &Offset| {
            *record < queue.partition.ranges.start()
                || queue.partition.ranges.get(*record).delivery.has_ended()
        };
        let ended = (records.first..=records.last.min(self.log.end)).filter(|record| has_ended(self, record));
        let ended = Vec::from_iter(ended);
        self.request(&Redrive::Reopen(vec![records]));
        for record in ended {
            let letter = self.failed.remove(&record);
            if has_ended(self, &record) {
                assert!(letter < Some(self.letters_start), "{record} has a dead letter, but does not return");
            } else {
                self.returned.insert(record, letter.unwrap_or_else(|| panic!("{record} has not failed")));
            }
        }
    }

    fn index(&self) -> Vec<GivenUpRange> {
        self.saved.given_up.iter().flat_map(|index| index.within(0, Offset::MAX)).collect()
    }

    /// The stored index names exactly the failed records whose dead letters exist, and retains none.
    fn check(&mut self) {
        let mut named = BTreeMap::new();
        for range in self.index() {
            let search = LetterSearch::of(range).unwrap_or_else(|| panic!("{range:?} has no dead letters"));
            let found = self.find(search).letters;
            let count = range.span_records(self.letters_start);
            assert!(count.is_none_or(|count| count == found.len() as i64), "{range:?} has {found:?}");
            assert!(count.is_some() || !range.is_span() || search.letters.first < self.letters_start);
            named.extend(found.iter().map(|found| (found.record, found.letter)));
        }
        let mut expected = self.failed.clone();
        expected.extend(&self.returned);
        expected.retain(|_, letter| *letter >= self.letters_start);
        assert_eq!(named, expected);
    }
}

fn copy(record: Offset, letter: Offset) -> GivenUpRange {
    let source = RedriveSource::Copy { at: AT, shift: letter - record, epoch: EPOCH };
    OffsetRange::single(record).with_source(Some(source))
}

fn op() -> impl Strategy<Value = Op> {
    let kind = prop_oneof![4 => Just(ACCEPT), 5 => Just(REJECT), 1 => Just(KEEP)];
    let count = || prop_oneof![3 => Just(1i64), 1 => 1..60i64];
    prop_oneof![
        8 => (0..20i64, prop::collection::vec(kind, 1..8)).prop_map(|(jobs, types)| Op::Work(jobs, types)),
        3 => (0..999i64, count()).prop_map(|(first, count)| Op::Reopen(first, count)),
        2 => (0..999i64, count()).prop_map(|(first, count)| Op::Discard(first, count)),
        2 => (0..999i64).prop_map(Op::Forge),
        1 => (1..12i64).prop_map(Op::DeleteLetters),
        3 => Just(Op::DeleteFinished),
        8 => Just(Op::BeginRead),
        8 => prop::bool::weighted(0.9).prop_map(|succeeds| Op::EndRead { succeeds }),
        1 => Just(Op::ChangeLeader),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 200,
        rng_seed: RngSeed::Fixed(1191),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn exactly_the_failed_records_return_after_random_operations(ops in prop::collection::vec(op(), 1..120)) {
        let mut queue = Queue::new(IndexSizes { ranges: 8, span: 10, read: 16 });
        for op in &ops {
            queue.run(op);
            queue.check();
        }
        queue.run(&Op::Reopen(0, queue.log.end + 1));
        queue.run(&Op::Work(0, vec![ACCEPT]));
        prop_assert_eq!(queue.partition.stats().start_offset, queue.log.end);
        prop_assert_eq!(queue.index(), []);
    }
}

const SIZES: IndexSizes = IndexSizes { ranges: 400, span: 100, read: 500 };

#[test]
fn the_index_and_the_work_for_each_dead_letter_do_not_grow_with_their_number() {
    for count in [1_000, 10_000] {
        let mut queue = Queue::new(SIZES);
        for _ in 0..count / 50 {
            queue.run(&Op::Work(100, vec![ACCEPT, REJECT]));
            queue.run(&Op::DeleteFinished);
            queue.settle();
            assert!(queue.index().len() <= SIZES.ranges);
        }
        assert_eq!(queue.log.start, queue.log.end);
        assert!(std::mem::take(&mut queue.letters_read) <= 2 * queue.letters.len() as i64);
        queue.run(&Op::Reopen(501, 1));
        assert!(queue.letters_read <= 2 * i64::from(SIZES.span), "one record needs one span");
        queue.check();
        for first in (0..2 * count).step_by(1_000) {
            queue.run(&Op::Reopen(first, 1_000));
            queue.run(&Op::Work(0, vec![ACCEPT]));
        }
        assert_eq!((queue.partition.outcomes().redriven, queue.index()), (count, vec![]));
    }
}

#[test]
fn dead_letters_wait_for_a_pass_that_is_far_behind() {
    let mut queue = Queue::new(SIZES);
    for _ in 0..40 {
        queue.run(&Op::Work(100, vec![ACCEPT, REJECT]));
        queue.run(&Op::BeginRead);
        assert!(queue.index().len() <= SIZES.ranges * 5 / 4 + 50);
    }
}

#[test]
fn a_merged_range_is_recovered_from_its_dead_letters() {
    let mut queue = Queue::new(SIZES);
    for _ in 0..3 {
        queue.run(&Op::Work(1_000, vec![ACCEPT, REJECT]));
    }
    let merged = OffsetRange { first: 101, last: 2_999 }.with_source(Some(RedriveSource::Merged));
    queue.saved.given_up.as_mut().unwrap().apply(merged);
    queue.run(&Op::ChangeLeader);
    queue.settle();
    queue.check();
    assert!(queue.index().len() <= SIZES.ranges);
}
