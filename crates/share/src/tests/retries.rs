//! Records that succeed, among many that keep failing.

use crate::budget::OrderBudget;
use crate::key_index::HashedKey;
use crate::*;
use common::testing::START;
use common::types::{LeaderEpoch, Mono, Offset, ShareState};
use std::time::Duration;

const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const POLL: i64 = 500;
const LIMITS: ShareLimits = ShareLimits {
    lock_duration: Duration::from_mins(30),
    delivery_count: 366,
    backoff: Duration::from_secs(1),
    max_backoff: Duration::from_mins(1),
    breaker_pause: Duration::ZERO,
    record_locks: 2_000,
    has_dead_letter_topic: true,
    has_filter: false,
};

/// One worker, and a log in which each record has its own key.
struct Queue {
    partition: SharePartition,
    now: Mono,
    end: Offset,
}

impl Queue {
    fn new(is_ordered: bool, end: Offset) -> Queue {
        let state = ShareState {
            state_epoch: 1,
            leader_epoch: LeaderEpoch(0),
            start_offset: Some(0),
            delivery_complete_count: 0,
            batches: vec![],
        };
        let mut partition = SharePartition::load(state, 0, LIMITS);
        partition.set_order(is_ordered.then_some(100_000), &OrderBudget::new(usize::MAX));
        Queue { partition, now: START.mono, end }
    }

    fn acquire(&mut self) -> Option<Vec<AcquiredRange>> {
        let read = self.partition.next_read(self.now, self.end)?.limited_to(POLL);
        let acquisition = Acquisition {
            member: "a",
            max_records: POLL as i32,
            mode: AcquireMode::RecordLimit,
            joins_others: false,
            read_from: read.first,
            batches: &[OffsetRange { last: read.last.min(self.end - 1), ..read }],
            skipped: &[],
            expired: &[],
        };
        if !self.partition.is_ordered() {
            return Some(self.partition.acquire(&acquisition, self.now));
        }
        if let Some(offsets) = self.partition.next_scan(self.end).map(|offsets| offsets.limited_to(POLL)) {
            let keys =
                (offsets.first..=offsets.last).map(|offset| (offset, HashedKey::new(2 + offset as u64)));
            self.partition.scanned(offsets, &Vec::from_iter(keys), &[], &[]);
        }
        Some(self.partition.acquire_heads(None, &self.partition.heads(POLL as usize), &acquisition, self.now))
    }

    /// Returns the accepted records. `None` if there was nothing to read.
    fn poll(&mut self, fails: impl Fn(Offset) -> bool) -> Option<Vec<Offset>> {
        let mut offsets =
            Vec::from_iter(self.acquire()?.iter().flat_map(|it| it.offsets.first..=it.offsets.last));
        let acknowledgements = Vec::from_iter(offsets.iter().map(|offset| Acknowledgement {
            offsets: OffsetRange::single(*offset),
            types: if fails(*offset) { &[RELEASE] } else { &[ACCEPT] },
        }));
        self.partition.acknowledge("a", &acknowledgements, false, self.now).unwrap();
        if let Some(write) = self.partition.next_write(self.now) {
            self.partition.write_committed(write.number, self.now);
        }
        offsets.retain(|offset| !fails(*offset));
        Some(offsets)
    }

    fn wait(&mut self, duration: Duration) {
        self.now = self.now.plus(duration);
    }
}

#[test]
fn a_new_record_is_in_one_of_the_next_two_polls_behind_ten_thousand_that_fail() {
    for (is_ordered, every) in [(false, 1), (false, 2), (true, 1), (true, 2)] {
        let fails = |offset: Offset| offset < 10_000 * every && offset % every == 0;
        let mut queue = Queue::new(is_ordered, 10_000 * every);
        while queue.poll(fails).is_some() {}
        for _ in 0..10 {
            queue.wait(LIMITS.max_backoff);
            queue.end += 1;
            let accepted = [(); 2].map(|()| queue.poll(fails).unwrap()).concat();
            assert_eq!(accepted, [queue.end - 1], "ordered: {is_ordered}, one in {every}");
        }
    }
}

#[test]
fn a_record_with_many_attempts_is_retried_while_new_ones_keep_failing() {
    for is_ordered in [false, true] {
        let mut queue = Queue::new(is_ordered, 3);
        for _ in 0..10 {
            while queue.poll(|_| true).is_some() {}
            queue.wait(LIMITS.max_backoff);
        }
        let is_accepted = (0..40).any(|_| {
            queue.end += 1;
            queue.wait(LIMITS.max_backoff);
            queue.poll(|offset| offset != 1).unwrap() == [1]
        });
        assert!(is_accepted, "ordered: {is_ordered}");
    }
}

#[test]
fn failures_between_successes_stop_at_the_limit_of_ranges_and_recover() {
    let mut queue = Queue::new(false, 24_000);
    while queue.poll(|offset| offset % 2 == 0).is_some() {}
    assert!((22_000..=22_500).contains(&queue.partition.ranges.count()));
    queue.wait(Duration::from_secs(10));
    assert_eq!(queue.partition.stall(queue.now), Some(Stall::Retries { oldest: 0 }));
    while queue.poll(|_| false).is_some() {}
    assert_eq!(queue.partition.stats().start_offset, queue.end);
}
