//! Records on their way to the topic for dead letters (KIP-1191).

use super::SharePartition;
use crate::delivery::{DeadLetterReason, Delivery, DeliveryState, Saved};
use crate::failures::{IndexRead, IndexReply};
use crate::offsets::OffsetRange;
use common::types::{GivenUpRange, Mono, Offset, TopicPartition};
use std::time::Duration;

/// The most offsets that are handed out at a time.
const BATCH: i64 = 500;
/// The time between a failed write to the topic for dead letters and the next one.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Consecutive records for the topic for dead letters. The log may lack some of them, which need no dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: OffsetRange,
    pub delivery_count: i16,
    pub reason: DeadLetterReason,
}

/// The outcome of a write to the dead-letter topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WrittenLetters {
    /// The records that are done.
    pub letters: Vec<DeadLetters>,
    /// The sources for a redrive of the records that have a new dead letter.
    pub sources: Vec<GivenUpRange>,
    /// The partition of the dead letters, and its log start offset.
    pub log_start: Option<(TopicPartition, Offset)>,
}

#[derive(Default)]
pub(crate) struct DeadLetterQueue {
    is_in_flight: bool,
    retry_at: Mono,
    /// Whether the last attempt has failed.
    pub has_failed: bool,
    pub written: u64,
}

impl DeadLetterQueue {
    /// The time of the next attempt, if there is a reason for one.
    pub fn retry_at(&self, has_dead_letter: bool) -> Option<Mono> {
        (!self.is_in_flight && has_dead_letter).then_some(self.retry_at)
    }
}

impl SharePartition {
    /// The next records for the topic for dead letters. None while others are in flight, and for a moment after a
    /// failure.
    ///
    /// The share coordinator knows that these records are given up. A later leader writes them again if this one fails
    /// before their end is written, so there can be duplicates.
    pub(crate) fn next_dead_letters(&mut self, now: Mono) -> Vec<DeadLetters> {
        if !self.limits.has_dead_letter_topic {
            self.archive_dead_letters();
        }
        let mut letters = vec![];
        let is_due = |at: Mono| at <= now;
        if !self.next_letters_at().is_some_and(is_due) {
            return letters;
        }
        let (mut from, mut room) = (self.ranges.start(), BATCH);
        while room > 0
            && let Some(found) = self.ranges.next(from, |range| range.has_dead_letter)
        {
            let offsets = found.offsets.limited_to(room);
            if let DeliveryState::Archiving(reason) = found.delivery.state {
                letters.push(DeadLetters { offsets, delivery_count: found.delivery.count, reason });
            }
            from = offsets.last + 1;
            room -= offsets.count();
        }
        self.dead_letters.is_in_flight = true;
        letters
    }

    pub(super) fn next_letters_at(&self) -> Option<Mono> {
        let has_room = !self.failures.is_overfull();
        self.dead_letters.retry_at(self.has_dead_letters() && has_room)
    }

    #[cfg(test)]
    pub(crate) fn set_index_sizes(&mut self, sizes: crate::failures::IndexSizes) {
        self.failures.set_sizes(sizes);
    }

    /// The next read of dead letters for the index of failed records. None while another one is in flight.
    pub(crate) fn next_index_read(&mut self) -> Option<IndexRead> {
        self.failures.begin_read(&self.ranges, self.limits.has_dead_letter_topic)
    }

    /// `None`: the read has failed.
    pub(crate) fn index_read_ended(&mut self, reply: Option<IndexReply>) {
        if self.failures.end_read(reply, &self.ranges) {
            self.writes.request();
        }
    }

    /// These records are in the dead-letter topic. `exists` tells whether the partition of older dead letters does.
    pub(crate) fn dead_letters_written(
        &mut self,
        written: &WrittenLetters,
        exists: impl Fn(TopicPartition) -> bool,
    ) {
        let WrittenLetters { letters, sources, log_start } = written;
        for range in sources {
            // A redrive may have returned a record, and a member accepted it, before this response.
            let failed: Vec<_> = self.failures.within((*range).into()).collect();
            failed
                .into_iter()
                .for_each(|part| self.failures.set(GivenUpRange { source: range.source, ..part }));
        }
        if let Some((at, start)) = *log_start {
            self.failures.letters_start_moved(at, start, exists);
        }
        self.dead_letters.has_failed = false;
        self.dead_letters.is_in_flight = false;
        for DeadLetters { offsets, .. } in letters {
            self.dead_letters.written += offsets.count() as u64;
            // Retention may have deleted some of them meanwhile.
            if let Some(offsets) = offsets.starting_at(self.ranges.start()) {
                self.update(offsets, archived);
            }
        }
    }

    /// The topic for dead letters cannot be written. The records are kept, and nothing is delivered until they are
    /// written.
    pub(crate) fn dead_letters_failed(&mut self, now: Mono) {
        self.dead_letters.has_failed = true;
        self.dead_letters.is_in_flight = false;
        self.dead_letters.retry_at = now.plus(RETRY_DELAY);
    }

    /// Whether there are records that the topic for dead letters does not have yet, as far as this leader knows.
    pub fn has_dead_letters(&self) -> bool {
        self.ranges.summary().has_dead_letter
    }

    /// For a group that no longer has a topic for dead letters.
    fn archive_dead_letters(&mut self) {
        while let Some(found) = self.ranges.next(self.ranges.start(), |range| range.has_dead_letter) {
            self.change(found, archived(found.delivery));
        }
    }
}

fn archived(delivery: Delivery) -> Delivery {
    match delivery.state {
        DeliveryState::Archiving(_) if delivery.saved == Saved::Yes => {
            delivery.ended(DeliveryState::Archived)
        }
        _ => delivery,
    }
}
