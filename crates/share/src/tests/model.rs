//! A share partition with one entry for each offset, where every operation looks at all of them.

use super::soak::name;
use crate::breaker::Breaker;
use crate::delivery::Saved;
use crate::silent_members::SilentMembers;
use crate::*;
use common::types::{ErrorCode, Mono, Offset, ShareState, StoredDeliveryState};

/// No scenario reaches this offset.
pub const END: Offset = 100;

pub const RENEW: i8 = 4;

#[derive(Clone)]
pub struct Model {
    pub limits: ShareLimits,
    pub start: Offset,
    reopened_below: Offset,
    records: Vec<Record>,
    dead_letters_fail: bool,
    pub breaker: Breaker,
    has_retried: bool,
    silent: SilentMembers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Record {
    place: Place,
    count: i16,
    saved: Saved,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Place {
    Free,
    BackingOff(Mono),
    Locked(Lock),
    /// Acknowledged, but not yet written.
    Answered(Outcome, Lock),
    Ended(Outcome),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Outcome {
    Release,
    DeadLetter,
    Finish,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Lock {
    member: usize,
    until: Mono,
}

impl Model {
    pub fn load(state: &ShareState, limits: ShareLimits) -> Model {
        let new = Record { place: Place::Free, count: 0, saved: Saved::Yes };
        let mut records = vec![new; END as usize];
        for batch in &state.batches {
            let place = match batch.state {
                StoredDeliveryState::Available => Place::Free,
                StoredDeliveryState::Archiving => Place::Ended(Outcome::DeadLetter),
                _ => Place::Ended(Outcome::Finish),
            };
            let range = batch.first as usize..=batch.last as usize;
            records[range].fill(Record { place, count: batch.delivery_count, saved: Saved::Yes });
        }
        let start = state.start_offset.unwrap_or_default();
        let mut model = Model {
            limits,
            start,
            reopened_below: start,
            records,
            dead_letters_fail: false,
            breaker: Breaker::CLOSED,
            has_retried: false,
            silent: SilentMembers::default(),
        };
        if model.finished() > Offset::from(limits.record_locks) {
            model.reopened_below = start + model.finished();
        }
        model.skip_finished();
        model
    }

    pub fn finished(&self) -> i64 {
        let is_finished = |record: &&Record| {
            matches!(record.place, Place::Ended(Outcome::Finish) | Place::Answered(Outcome::Finish, _))
        };
        self.records[self.start as usize..].iter().filter(is_finished).count() as i64
    }

    /// The records from an offset on as a new leader finds them, if everything is written.
    pub fn without_locks(&self, from: Offset) -> Vec<(Place, i16)> {
        let without_lock = |record: &Record| match record.place {
            Place::Locked(_) => (Place::Free, record.count - 1),
            Place::BackingOff(_) => (Place::Free, record.count),
            Place::Ended(Outcome::Finish) => (record.place, 0),
            place => (place, record.count),
        };
        self.records[from as usize..].iter().map(without_lock).collect()
    }

    pub fn next_read(&self, log_end: Offset) -> Option<Offset> {
        let waits = self.dead_letters_fail && !self.dead_letters().is_empty();
        let is_paused = self.breaker.pause_end().is_some();
        if waits || is_paused && self.is_probe(0) || self.free_locks() == 0 {
            return None;
        }
        let count = |offset: &Offset| self.records[*offset as usize].count;
        let mut free = Vec::from_iter((self.start..self.limit().min(log_end)).filter(|it| self.is_free(*it)));
        let untried = free.iter().copied().find(|offset| count(offset) == 0);
        if self.limits.backs_off() {
            free.retain(|offset| count(offset) > 0 && !is_paused);
            if free.is_empty() || self.has_retried && untried.is_some() {
                return untried;
            }
        } else if !self.breaker.is_open() {
            return free.first().copied();
        }
        if self.breaker.probes_newest() {
            free.reverse();
        }
        free.into_iter().min_by_key(count)
    }

    /// Whether either offset may come next. The scenarios have the order among the retries that are due.
    pub fn are_due_retries(&self, offsets: [Option<Offset>; 2]) -> bool {
        let is_due = |offset: Offset| self.is_free(offset) && self.records[offset as usize].count > 0;
        self.limits.backs_off() && !self.breaker.is_open() && offsets.iter().all(|it| it.is_some_and(is_due))
    }

    fn is_probe(&self, count: i16) -> bool {
        self.breaker.is_open() && (count > 0 || !self.limits.backs_off())
    }

    /// Only a group with a back-off counts its locks.
    fn free_locks(&self) -> i32 {
        let is_locked = |record: &&Record| matches!(record.place, Place::Locked(_) | Place::Answered(..));
        let locked = self.records[self.start as usize..].iter().filter(is_locked).count() as i32;
        if self.limits.backs_off() { (self.limits.record_locks as i32 - locked).max(0) } else { i32::MAX }
    }

    pub fn locked_by(&self, member: usize) -> Vec<Offset> {
        let is_locked = |offset: &Offset| matches!(self.records[*offset as usize].place, Place::Locked(lock) if lock.member == member);
        (self.start..END).filter(is_locked).collect()
    }

    pub fn acquire(&mut self, member: usize, read: &Acquisition<'_>, now: Mono) -> Vec<(Offset, i16)> {
        let single = Acquisition { max_records: 1, mode: AcquireMode::RecordLimit, ..*read };
        if self.silent.is_paused(&name(member), now) {
            return vec![];
        }
        let is_stuck = self.silent.is_stuck(&name(member));
        let limited = Acquisition { max_records: read.max_records.min(self.free_locks()), ..*read };
        let acquired = self.select(if self.is_probe(0) || is_stuck { &single } else { &limited });
        if let Some(&(_, count)) = acquired.first() {
            self.has_retried = count > 1;
            self.silent.acquired(&name(member), now.plus(self.limits.lock_duration));
            if self.is_probe(count - 1) && !is_stuck {
                self.breaker.delivered(self.limits, now);
            }
        }
        for (offset, _) in &acquired {
            let record = &mut self.records[*offset as usize];
            record.place = Place::Locked(Lock { member, until: now.plus(self.limits.lock_duration) });
            record.count += 1;
        }
        acquired
    }

    fn select(&mut self, read: &Acquisition<'_>) -> Vec<(Offset, i16)> {
        let (mut acquired, mut next, mut part) = (vec![], read.read_from, None);
        let max = read.max_records as usize;
        let is_strict = read.mode == AcquireMode::RecordLimit;
        let skips_some = self.breaker.is_open() || self.limits.backs_off();
        let from = if skips_some { read.read_from.max(self.start) } else { self.start };
        for batch in read.batches {
            (next..batch.first).for_each(|offset| self.archive(offset));
            if batch.first >= self.limit() {
                break;
            }
            for skipped in read.skipped.iter().filter_map(|skipped| skipped.overlap(*batch)) {
                (skipped.first..=skipped.last).for_each(|offset| self.archive(offset));
            }
            for expired in read.expired.iter().filter_map(|expired| expired.overlap(*batch)) {
                (expired.first..=expired.last).for_each(|offset| self.give_up(offset));
            }
            for offset in batch.first.max(from)..=batch.last {
                let record = self.records[offset as usize];
                if !self.is_free(offset) || is_strict && (offset >= self.limit() || acquired.len() == max) {
                    continue;
                }
                let is_probe = self.is_probe(record.count);
                if is_probe && (!acquired.is_empty() || self.breaker.pause_end().is_some()) {
                    return acquired;
                }
                let most = read.max_records.max(batch.count() as i32).into();
                let late = self.limits.isolated_part(record.count, || self.run_length(offset).min(most));
                match acquired.last() {
                    None => part = late,
                    Some(last) if late.or(part).is_some() && *last != (offset - 1, record.count + 1) => {
                        return acquired;
                    }
                    Some(_) => {}
                }
                let has_redelivery = record.count > 0 || acquired.iter().any(|(_, count)| *count > 1);
                if has_redelivery && acquired.len() >= max {
                    return acquired;
                }
                acquired.push((offset, record.count + 1));
                if is_probe || part == Some(acquired.len() as i64) {
                    return acquired;
                }
            }
            if acquired.len() >= max {
                break;
            }
            next = batch.last + 1;
        }
        acquired
    }

    /// The number of records around one that may be acquired or are, and were delivered at least as often.
    fn run_length(&self, offset: Offset) -> i64 {
        let belongs = |other: &Offset| {
            let record = self.records[*other as usize];
            let is_unfinished = matches!(record.place, Place::Free | Place::Locked(_));
            is_unfinished && record.count >= self.records[offset as usize].count
        };
        let before = (self.start..offset).rev().take_while(belongs).count();
        (before + (offset..END).take_while(belongs).count()) as i64
    }

    pub fn acknowledge(
        &mut self,
        member: usize,
        answers: &[(Offset, i8)],
        now: Mono,
    ) -> Result<(), ErrorCode> {
        self.silent.acknowledged(&name(member));
        let locked = self.locked_by(member);
        let answers = || answers.iter().filter(|(offset, _)| *offset >= self.start).copied();
        if answers().any(|(offset, _)| !locked.contains(&offset)) {
            return Err(ErrorCode::InvalidRecordState);
        }
        let lock = Lock { member, until: now.plus(self.limits.lock_duration) };
        for (offset, kind) in answers().collect::<Vec<_>>() {
            let record = &mut self.records[offset as usize];
            let Place::Locked(old_lock) = record.place else { unreachable!("it is locked") };
            match kind {
                1 => self.breaker.succeeded(1),
                3 => self.breaker.rejected(1, self.limits, now),
                2 => self.breaker.failed(1, self.limits, now),
                _ => {}
            }
            let outcome = match kind {
                RENEW => {
                    record.place = Place::Locked(lock);
                    continue;
                }
                2 => after_release(self.limits, record.count),
                3 => failure(self.limits),
                _ => Outcome::Finish,
            };
            (record.place, record.saved) = (Place::Answered(outcome, old_lock), Saved::InNextWrite);
        }
        Ok(())
    }

    pub fn reopen(&mut self, offsets: OffsetRange) {
        if offsets.first < self.start {
            self.reopened_below = self.reopened_below.max(self.start);
            let finished = Record { place: Place::Ended(Outcome::Finish), count: 0, saved: Saved::Yes };
            self.records[offsets.first as usize..self.start as usize].fill(finished);
            self.start = offsets.first;
        }
        for record in &mut self.records[offsets.first as usize..=offsets.last as usize] {
            if matches!(record.place, Place::Ended(_)) {
                *record = Record { place: Place::Free, count: 0, saved: Saved::InNextWrite };
            }
        }
    }

    pub fn expire(&mut self, now: Mono) {
        self.breaker.end_pause(now);
        self.end_locks(|lock| lock.until <= now, now);
        for record in &mut self.records {
            if matches!(record.place, Place::BackingOff(until) if until <= now) {
                record.place = Place::Free;
            }
        }
    }

    pub fn leave(&mut self, member: usize, now: Mono) {
        self.end_locks(|lock| lock.member == member, now);
        self.silent.left(&name(member));
        for record in &mut self.records {
            if let Place::Answered(_, lock) = &mut record.place
                && lock.member == member
            {
                lock.until = Mono::MIN;
            }
        }
    }

    fn end_locks(&mut self, ends: impl Fn(Lock) -> bool, now: Mono) {
        for record in &mut self.records[self.start as usize..] {
            let Place::Locked(lock) = record.place else { continue };
            if !ends(lock) {
                continue;
            }
            let (member, has_expired) = (name(lock.member), lock.until <= now);
            if has_expired {
                self.silent.lock_expired(&member, lock.until, self.limits, now);
            }
            record.saved = Saved::InNextWrite;
            if self.silent.counts(&member, lock.until, record.count, self.limits) {
                self.breaker.failed(has_expired.into(), self.limits, now);
                let outcome = after_release(self.limits, record.count);
                record.place = ended(outcome, self.limits.backoff_end(record.count, now));
            } else {
                (record.place, record.count) = (Place::Free, record.count - 1);
            }
        }
    }

    pub fn start_write(&mut self) {
        for record in self.records.iter_mut().filter(|record| record.saved == Saved::InNextWrite) {
            record.saved = Saved::InFlight;
        }
    }

    pub fn end_write(&mut self, is_committed: bool, now: Mono) {
        for record in self.records.iter_mut().filter(|record| record.saved == Saved::InFlight) {
            record.saved = if is_committed { Saved::Yes } else { Saved::InNextWrite };
            if let Place::Answered(outcome, lock) = record.place {
                let backoff_end = self.limits.backoff_end(record.count, now);
                record.place = if is_committed { ended(outcome, backoff_end) } else { Place::Locked(lock) };
            }
        }
        self.expire(now);
        self.skip_finished();
    }

    pub fn dead_letters(&self) -> Vec<Offset> {
        let is_letter = |offset: &Offset| {
            let record = self.records[*offset as usize];
            record.place == Place::Ended(Outcome::DeadLetter) && record.saved == Saved::Yes
        };
        (self.start..END).filter(is_letter).collect()
    }

    pub fn dead_letters_failed(&mut self) {
        self.dead_letters_fail = true;
    }

    pub fn dead_letters_written(&mut self, letters: &[Offset]) {
        self.dead_letters_fail = false;
        for offset in self.dead_letters().into_iter().filter(|offset| letters.contains(offset)) {
            let record = &mut self.records[offset as usize];
            (record.place, record.saved) = (Place::Ended(Outcome::Finish), Saved::InNextWrite);
        }
    }

    pub fn log_start_moved(&mut self, log_start: Offset) {
        self.start = self.start.max(log_start);
        self.skip_finished();
    }

    fn skip_finished(&mut self) {
        let is_finished =
            |record: &Record| record.place == Place::Ended(Outcome::Finish) && record.saved == Saved::Yes;
        while is_finished(&self.records[self.start as usize]) {
            self.start += 1;
        }
    }

    fn limit(&self) -> Offset {
        if self.limits.backs_off() {
            return END;
        }
        let has_gaps = self.limits.has_filter || self.start < self.reopened_below;
        let passed_over = if has_gaps { self.finished() } else { 0 };
        END.min(self.start + passed_over + Offset::from(self.limits.record_locks))
    }

    fn is_free(&self, offset: Offset) -> bool {
        offset >= self.start && self.records[offset as usize].place == Place::Free
    }

    fn archive(&mut self, offset: Offset) {
        self.end_free(offset, Outcome::Finish);
    }

    fn give_up(&mut self, offset: Offset) {
        self.end_free(offset, failure(self.limits));
    }

    fn end_free(&mut self, offset: Offset, outcome: Outcome) {
        if self.is_free(offset) {
            let record = &mut self.records[offset as usize];
            (record.place, record.saved) = (Place::Ended(outcome), Saved::InNextWrite);
        }
    }
}

fn ended(outcome: Outcome, backoff_end: Mono) -> Place {
    if outcome == Outcome::Release { Place::BackingOff(backoff_end) } else { Place::Ended(outcome) }
}

fn after_release(limits: ShareLimits, count: i16) -> Outcome {
    if count < limits.delivery_count { Outcome::Release } else { failure(limits) }
}

fn failure(limits: ShareLimits) -> Outcome {
    if limits.has_dead_letter_topic { Outcome::DeadLetter } else { Outcome::Finish }
}
