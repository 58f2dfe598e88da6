//! Leases across leaders, in large numbers, and against the limits of retries.

use super::saved::SavedState;
use crate::budget::OrderBudget;
use crate::key_index::HashedKey;
use crate::*;
use common::testing::START;
use common::types::{Now, Offset, ShareState};
use std::time::Duration;

const HOUR: Duration = Duration::from_hours(1);
const SECOND: Duration = Duration::from_secs(1);

/// A partition whose writes succeed at once, and a log with one batch.
struct Queue {
    partition: SharePartition,
    limits: ShareLimits,
    saved: SavedState,
    now: Now,
    end: Offset,
}

impl Queue {
    fn new(attempts: i16, end: Offset) -> Queue {
        let limits = ShareLimits {
            lock_duration: HOUR,
            delivery_count: attempts,
            backoff: SECOND,
            max_backoff: 60 * SECOND,
            breaker_pause: Duration::ZERO,
            record_locks: 2_000,
            has_dead_letter_topic: false,
            has_filter: false,
        };
        let mut saved = SavedState::default();
        saved.write(&ShareState { start_offset: Some(0), ..saved.read() });
        let partition = SharePartition::load(saved.read(), 0, limits);
        let mut queue = Queue { partition, limits, saved, now: START, end };
        queue.elect();
        queue
    }

    /// The previous leader has crashed.
    fn elect(&mut self) {
        let retry_duration = self.partition.leases.retry_duration;
        self.partition = SharePartition::load(self.saved.read(), 0, self.limits);
        self.partition.restart_backoffs(self.now.mono);
        self.partition.restore_leases(&self.saved.leases, self.now);
        self.partition.leases.retry_duration = retry_duration;
        self.partition.has_leases = true;
    }

    /// For a log with one record.
    fn order(&mut self) {
        self.partition.set_order(Some(100), &OrderBudget::new(usize::MAX));
        self.partition.scanned(OffsetRange::single(0), &[(0, HashedKey::new(2))], &[], &[]);
    }

    /// Returns the offset and the delivery count of each record.
    fn receive(&mut self, holder: &str, duration: Duration) -> Vec<(Offset, i16)> {
        let Some(read) = self.partition.next_read(self.now.mono, self.end) else { return vec![] };
        let acquisition = Acquisition {
            member: holder,
            max_records: 10,
            mode: AcquireMode::RecordLimit,
            joins_others: false,
            read_from: read.first,
            batches: &[OffsetRange { first: 0, last: self.end - 1 }],
            skipped: &[],
            expired: &[],
        };
        let acquired = self.partition.acquire_for(Some(duration), &acquisition, self.now.mono);
        let records =
            |it: AcquiredRange| (it.offsets.first..=it.offsets.last).map(move |at| (at, it.delivery_count));
        acquired.into_iter().flat_map(records).collect()
    }

    fn hide(&mut self, holder: &str, offset: Offset, duration: Duration) {
        self.partition.set_lease_end(holder, offset, self.now.mono.plus(duration), self.now.mono).unwrap();
    }

    /// Returns whether there was a write at the end.
    fn wait(&mut self, duration: Duration) -> bool {
        self.now = self.now.plus(duration);
        let Some(write) = self.partition.next_write(self.now.mono) else { return false };
        self.saved.apply_leased(&write.change, &self.partition.leases_of(&write.change.state.batches));
        self.partition.write_committed(write.number, self.now.mono);
        true
    }
}

const ANN: (&str, u64) = ("ann", 1);

/// Ann has asked for the only record of an ordered queue.
fn handed_out() -> Queue {
    let mut queue = Queue::new(5, 1);
    queue.order();
    assert_eq!(queue.receive(ANN.0, HOUR), [(0, 1)]);
    let records = vec![AcquiredRange { offsets: OffsetRange::single(0), delivery_count: 1 }];
    queue.partition.hand_out(ANN, records, queue.now.mono);
    queue.partition.write_leases();
    queue
}

#[test]
fn a_failed_handout_uses_no_attempt_unless_a_repeat_has_taken_it_over() {
    for (is_repeated, expected) in [(false, vec![(0, 1)]), (true, vec![])] {
        let mut queue = handed_out();
        assert!(!is_repeated || queue.partition.repeat(ANN, HOUR, queue.now.mono).is_some());
        queue.partition.take_back(ANN);
        assert_eq!(queue.receive("bob", HOUR), expected);
    }
}

#[test]
fn a_lease_does_not_end_before_its_holder_has_the_record() {
    for (is_stored, expected) in [(false, (0, 1)), (true, (0, 2))] {
        let mut queue = handed_out();
        queue.wait(2 * HOUR);
        if is_stored {
            queue.partition.handed_out(ANN, HOUR, queue.now.mono);
            queue.wait(HOUR - SECOND);
            assert_eq!(queue.receive("bob", HOUR), []);
            queue.wait(SECOND);
        } else {
            queue.partition.take_back(ANN);
        }
        assert_eq!(queue.receive("bob", HOUR), [expected]);
    }
}

#[test]
fn a_holder_receives_its_records_again_while_their_leases_are_unchanged() {
    let elect = |queue: &mut Queue| {
        queue.elect();
        queue.order();
        queue.partition.restore_handouts(queue.now.mono);
    };
    type Event = fn(&mut Queue);
    let stories: [(_, Event, _, _); _] = [
        ("at once", |_| {}, ANN, true),
        ("under the next leader", elect, ANN, true),
        ("another holder with the same hash", |_| {}, ("ann", 2), false),
        ("after five minutes", |queue| _ = queue.wait(300 * SECOND), ANN, false),
        ("after a change", |queue| queue.hide(ANN.0, 0, 2 * HOUR), ANN, false),
    ];
    for (story, event, holder, expected) in stories {
        let mut queue = handed_out();
        assert!(queue.wait(Duration::ZERO), "the lease is written at once");
        event(&mut queue);
        assert_eq!(queue.partition.repeat(holder, HOUR, queue.now.mono).is_some(), expected, "{story}");
    }
}

#[test]
fn a_crash_forgets_only_the_leases_of_the_last_second() {
    let mut queue = Queue::new(5, 1);
    assert_eq!(queue.receive("a", HOUR), [(0, 1)]);
    assert!(!queue.wait(Duration::ZERO), "a lease causes no write at once");
    assert!(queue.partition.next_deadline() < Some(queue.now.mono.plus(SECOND)) && queue.wait(SECOND));
    queue.end = 2;
    assert_eq!(queue.receive("b", HOUR), [(1, 1)]);
    queue.elect();
    assert_eq!(queue.receive("c", 2 * HOUR), [(1, 1)]);

    queue.wait(HOUR - 2 * SECOND);
    assert_eq!(queue.receive("c", HOUR), []);
    queue.wait(SECOND);
    assert_eq!(queue.receive("c", HOUR), [(0, 2)]);
    assert_eq!(queue.partition.leases.first_deliveries(OffsetRange::single(0))[0].1, Some(START.wall));
}

#[test]
fn a_purge_never_moves_back_over_later_records() {
    let mut queue = Queue::new(5, 3);
    assert_eq!(queue.receive("a", HOUR), [(0, 1), (1, 1), (2, 1)]);
    for end in [2, 1] {
        queue.partition.purge(end);
        queue.wait(SECOND);
    }
    queue.elect();
    assert_eq!(queue.receive("b", HOUR), []);
    queue.wait(2 * HOUR);
    assert_eq!(queue.receive("b", HOUR), [(2, 2)]);
}

#[test]
fn hidden_records_stop_a_partition_only_at_the_limit_of_ranges() {
    let mut queue = Queue::new(i16::MAX, 30_000);
    let mut hidden = 0;
    while let received @ [_, ..] = &queue.receive("a", HOUR)[..] {
        hidden += received.len();
        // Half of them get their own ends only after the limit is reached.
        for &(offset, _) in received.iter().filter(|(offset, _)| *offset < 10_000) {
            queue.hide("a", offset, HOUR + offset as u32 * SECOND);
        }
    }
    assert!((21_990..22_010).contains(&hidden), "{hidden}");
    assert_eq!(queue.partition.stall(queue.now.mono.plus(10 * SECOND)), Some(Stall::Retries { oldest: 0 }));
    queue.wait(HOUR);
    assert_eq!(queue.receive("b", HOUR)[0], (0, 2));
}

#[test]
fn a_record_is_given_up_at_the_first_failure_after_both_its_attempts_and_its_time() {
    let mut queue = Queue::new(3, 1);
    queue.partition.leases.retry_duration = Some(6 * HOUR);
    for attempt in 1..=6 {
        assert_eq!(queue.receive("a", Duration::ZERO), [(0, attempt)]);
        queue.wait(Duration::ZERO);
        queue.wait(HOUR);
        queue.elect();
    }
    assert_eq!(queue.receive("a", Duration::ZERO), [(0, 7)]);
    assert_eq!(queue.receive("a", Duration::ZERO), []);

    queue.end = 2;
    for attempt in 1..=3 {
        assert_eq!(queue.receive("a", 12 * HOUR), [(1, attempt)]);
        queue.wait(12 * HOUR);
    }
    assert_eq!(queue.partition.outcomes().dropped, 2);
}

#[test]
fn any_limit_of_attempts_is_exact_and_only_the_last_ones_are_isolated() {
    for (limit, together) in [(1, 1), (2, 1), (26, 19), (1_000, 993)] {
        let mut queue = Queue::new(limit, 10);
        let polls = std::iter::repeat_with(|| queue.receive("a", Duration::ZERO).len());
        let sizes = Vec::from_iter(polls.take_while(|size| *size > 0));
        assert_eq!(sizes.iter().sum::<usize>(), 10 * limit as usize);
        assert_eq!(sizes.iter().take_while(|size| **size == 10).count(), together, "{limit} attempts");
    }
    let mut queue = Queue::new(i16::MAX, 10);
    assert!((0..100).all(|_| queue.receive("a", Duration::ZERO).len() == 10));
}
