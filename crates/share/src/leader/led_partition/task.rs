//! The task of a share partition: loads the state, writes its changes and dead letters, and ends locks.
//!
//! One write is in flight at a time. The next one has all changes that were made meanwhile.

use super::lifecycle::LoadState;
use super::{Inner, LedPartition, NO_END};
use crate::failures::{IndexRead, IndexReply};
use crate::leader::dead_letters::GivenUpRecords;
use crate::leader::store::ShareStateStore;
use crate::{SharePartition, ShareWrite, WriteNumber, WrittenLetters};
use common::types::{ErrorCode, LeaderEpoch, Mono, ShareLeases, ShareOutcomes, ShareStateSummary};
use futures_util::future::{BoxFuture, FutureExt};
use std::future::pending;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::yield_now;
use tokio::time::{Instant, Sleep, sleep};

/// The failure in a row that is logged. A new leader of the topic for dead letters usually accepts the second attempt.
const LOGGED_FAILURE: u32 = 2;
/// The time between a failed recovery of merged ranges and the next one. Each can read a whole partition.
const RECOVERY_DELAY: Duration = Duration::from_secs(5);

/// Work that begins now.
struct DueWork {
    write: Option<DueWrite>,
    letters: Option<GivenUpRecords>,
    index_read: Option<IndexRead>,
    checks_for_seek: bool,
}

struct DueWrite {
    write: ShareWrite,
    outcomes: ShareOutcomes,
    leases: ShareLeases,
}

/// The number of a write, and the leader epoch in which it has succeeded.
type WriteResult = (WriteNumber, Result<LeaderEpoch, ErrorCode>);

/// Wakes the task when a lock ends.
struct LockTimer {
    sleep: Pin<Box<Sleep>>,
    /// `Mono::MAX`: the timer is not set.
    at: Mono,
}

/// The reason for which the task stops to write changes.
enum WriteEnd {
    /// The share coordinator has another state.
    Outdated,
    /// The partition has ended.
    Ended,
}

impl LedPartition {
    /// Runs until the partition ends. Fails with the share coordinator's error if the state cannot be loaded.
    pub async fn run(&self, store: Arc<dyn ShareStateStore>) -> Result<(), ErrorCode> {
        let _running = self.running.lock().await;
        loop {
            let epoch = match self.load(&store).await {
                Ok(epoch) => epoch,
                Err(code) => {
                    tracing::debug!(share_partition = %self.key, %code, "failed to load a share partition");
                    self.end(code_for_fetch(code));
                    return Err(code);
                }
            };
            if let WriteEnd::Ended = self.write_changes(&store, epoch).await {
                return Ok(());
            }
        }
    }

    /// `stored_epoch` is the leader epoch that the share coordinator knows.
    async fn write_changes(
        &self,
        store: &Arc<dyn ShareStateStore>,
        mut stored_epoch: LeaderEpoch,
    ) -> WriteEnd {
        let (mut write, mut letters, mut index_read, mut seek_check) = (None, None, None, None);
        let mut timer = LockTimer { sleep: Box::pin(sleep(Duration::ZERO)), at: Mono::MAX };
        loop {
            if write.is_none() {
                // Acknowledgements that have arrived on other connections become part of the next write.
                yield_now().await;
            }
            let due = match self.look(&mut timer, write.is_some()) {
                Ok(due) => due,
                Err(end) => {
                    self.hand_over(store, write, stored_epoch).await;
                    return end;
                }
            };
            if let Some(due) = due.write {
                write = Some(self.write(store, due, stored_epoch).boxed());
            }
            if let Some(given_up) = due.letters {
                letters = Some(self.letters.clone().write(given_up));
            }
            if let Some(read) = due.index_read {
                index_read = Some(self.read_for_index(read).boxed());
            }
            if due.checks_for_seek {
                seek_check = Some(store.clone().summary(self.key.clone()));
            }
            tokio::select! {
                biased;
                (number, outcome) = completed(&mut write) => {
                    stored_epoch = outcome.unwrap_or(stored_epoch);
                    self.written(number, outcome.map(drop));
                }
                outcome = completed(&mut letters) => self.letters_written(outcome),
                outcome = completed(&mut index_read) => self.index_read_ended(outcome),
                summary = completed(&mut seek_check) => self.seek_checked(summary),
                () = self.work.notified() => {}
                () = timer.elapsed() => {}
            }
        }
    }

    /// Makes the last write of a partition that has ended while its leases were in use. The next leader waits for it.
    async fn hand_over(
        &self,
        store: &Arc<dyn ShareStateStore>,
        in_flight: Option<BoxFuture<'_, WriteResult>>,
        mut stored_epoch: LeaderEpoch,
    ) {
        let Some(mut state) = self.inner.lock().leases.unwritten.take() else { return };
        if let Some(write) = in_flight {
            stored_epoch = write.await.1.unwrap_or(stored_epoch);
        }
        let Some(write) = state.last_write(self.clock.mono()) else { return };
        if let Err(code) = self.write(store, DueWrite::of(&state, write), stored_epoch).await.1 {
            tracing::debug!(share_partition = %self.key, %code, "failed to write the last leases");
        }
    }

    /// The share coordinator learns a new leader epoch before any record of that epoch.
    async fn write(
        &self,
        store: &Arc<dyn ShareStateStore>,
        DueWrite { write: ShareWrite { number, mut change }, outcomes, leases }: DueWrite,
        stored_epoch: LeaderEpoch,
    ) -> WriteResult {
        let epoch = self.epoch();
        if epoch != stored_epoch
            && let Err(code) = store.clone().read(self.key.clone(), epoch).await
        {
            return (number, Err(code));
        }
        change.state.leader_epoch = epoch;
        let written = store.clone().write(self.key.clone(), change, Some(outcomes), leases).await;
        (number, written.map(|()| epoch))
    }

    /// Ends locks whose time is over, and returns the next write and the next dead letters.
    fn look(&self, timer: &mut LockTimer, is_writing: bool) -> Result<DueWork, WriteEnd> {
        let now = self.clock.mono();
        let inner = &mut *self.inner.lock();
        let Some(state) = inner.state.loaded_mut() else {
            return Err(if inner.state.ended().is_some() { WriteEnd::Ended } else { WriteEnd::Outdated });
        };
        state.log_start_moved(self.log.published().current().log_start);
        let (are_due, mut index_read) =
            (!inner.seek_check.blocks_deliveries() && !state.is_unpacking(), None);
        for (request, missing, outcome) in Vec::from_iter(inner.redrives.extract_if(.., |_| are_due)) {
            let span = state.span_to_unpack(&request);
            if let Ok(Some(span)) = span {
                index_read = index_read.or_else(|| state.unpack(span, &request));
                inner.redrives.push((request, missing, outcome));
                continue;
            }
            match span.and_then(|_| state.redrive_without(&request, &missing)) {
                Ok((write, reply)) => inner.acknowledged.push((write, Some(reply), outcome)),
                Err(code) => _ = outcome.send(Err(code)),
            }
        }
        let index_read = index_read.or_else(|| state.next_index_read());
        let letters = self.next_given_up(state, now);
        let kept_until = inner.leases.kept_until(now);
        state.set_leases_in_use(kept_until.is_some());
        if state.has_leases || kept_until.is_some() {
            state.leases.clock = self.clock.now();
        }
        let write = state.next_write(now).map(|write| DueWrite::of(state, write));
        if !is_writing && write.is_none() && !state.has_changes() {
            // A redrive may have changed nothing.
            inner.acknowledged.drain(..).for_each(|(_, reply, outcome)| _ = outcome.send(Ok(reply)));
            if inner.sessions == 0 && kept_until.is_none() && !state.has_work() && inner.redrives.is_empty() {
                inner.unload(LoadState::Ended(ErrorCode::ShareSessionNotFound));
                return Err(WriteEnd::Ended);
            }
        }
        timer.set(state.next_deadline().into_iter().chain(kept_until).min().unwrap_or(Mono::MAX), now);
        inner.next_look = timer.at;
        inner.unused_end = NO_END;
        self.log_stuck_members(inner);
        self.serve_next(inner, now);
        Ok(DueWork { write, letters, index_read, checks_for_seek: inner.seek_check.begin() })
    }

    fn next_given_up(&self, state: &mut SharePartition, now: Mono) -> Option<GivenUpRecords> {
        let letters = Some(state.next_dead_letters(now)).filter(|letters| !letters.is_empty())?;
        let copies =
            state.copies_of(letters.iter().flat_map(|letters| letters.offsets.first..=letters.offsets.last));
        Some(GivenUpRecords {
            key: self.key.clone(),
            log: self.log.clone(),
            epoch: self.epoch(),
            letters,
            copies,
        })
    }

    async fn read_for_index(&self, read: IndexRead) -> Result<IndexReply, String> {
        let (letters, key) = (self.letters.clone(), self.key.clone());
        match read {
            IndexRead::Search(search) => letters.find(key, search).await.map(IndexReply::Found),
            IndexRead::Recover(merged) => {
                let recovered = letters.recover(key, self.log.clone(), self.epoch(), merged).await;
                if recovered.is_err() {
                    sleep(RECOVERY_DELAY).await;
                }
                recovered.map(IndexReply::Recovered)
            }
        }
    }

    fn index_read_ended(&self, outcome: Result<IndexReply, String>) {
        let inner = &mut *self.inner.lock();
        let Some(state) = inner.state.loaded_mut() else { return };
        if let Err(reason) = &outcome {
            if inner.search_warning.admit(self.clock.mono()) {
                let (group, partition) = (self.group(), self.log.name());
                tracing::warn!(group, partition, reason, "cannot read the dead letters of a share group");
            }
            for (.., outcome) in inner.redrives.extract_if(.., |_| state.is_unpacking()) {
                _ = outcome.send(Err(ErrorCode::OffsetNotAvailable));
            }
        }
        state.index_read_ended(outcome.ok());
    }

    fn log_stuck_members(&self, inner: &mut Inner) {
        let stuck = || inner.state.loaded().into_iter().flat_map(SharePartition::stuck_members);
        if stuck().eq(&inner.logged_members) {
            return;
        }
        for member in stuck().filter(|member| !inner.logged_members.iter().any(|logged| logged == member)) {
            let (group, partition) = (self.group(), self.log.name());
            tracing::warn!(
                group,
                partition,
                member,
                "paused a share group member that is not acknowledging records"
            );
        }
        inner.logged_members = stuck().map(str::to_owned).collect();
    }

    /// After an error, deliveries continue: the next write is fenced if there was a seek.
    fn seek_checked(&self, summary: Result<Option<ShareStateSummary>, ErrorCode>) {
        let mut inner = self.inner.lock();
        inner.seek_check.answered();
        let own = inner.state.loaded().map(SharePartition::state_epoch);
        // No leader has read the state of a group that was deleted and created again.
        let is_same = |stored: ShareStateSummary| {
            Some(stored.state_epoch) == own && stored.leader_epoch.known().is_some()
        };
        if summary.is_ok_and(|stored| !stored.is_some_and(is_same)) {
            inner.drop_outdated_state();
        }
    }

    fn letters_written(&self, outcome: Result<WrittenLetters, String>) {
        let now = self.clock.mono();
        let inner = &mut *self.inner.lock();
        let failures = if outcome.is_ok() { 0 } else { inner.dead_letter_failures.saturating_add(1) };
        inner.dead_letter_failures = failures;
        inner.write_failure = outcome.as_ref().err().cloned();
        let Some(state) = inner.state.loaded_mut() else { return };
        match outcome {
            Ok(written) => state.dead_letters_written(&written, |at| self.letters.exists(at)),
            Err(reason) => {
                state.dead_letters_failed(now);
                if failures == LOGGED_FAILURE {
                    let (group, partition) = (&self.key.group, self.log.name());
                    tracing::warn!(
                        "delivery from {partition} to share group {group} is blocked: cannot write to the \
                         dead-letter topic: {reason}"
                    );
                }
            }
        }
    }

    fn written(&self, number: WriteNumber, outcome: Result<(), ErrorCode>) {
        let now = self.clock.mono();
        if outcome == Err(ErrorCode::FencedLeaderEpoch) {
            return self.end(ErrorCode::NotLeaderOrFollower);
        }
        let mut inner = self.inner.lock();
        let Some(state) = inner.state.loaded_mut() else { return };
        match outcome {
            Ok(()) => state.write_committed(number, now),
            Err(ErrorCode::FencedStateEpoch | ErrorCode::InvalidRequest) => {
                return inner.drop_outdated_state();
            }
            Err(code) => {
                tracing::debug!(share_partition = %self.key, %code, "failed to write share partition state");
                if self.is_queue() {
                    state.write_postponed(number, now);
                } else {
                    state.write_failed(number, now);
                }
            }
        }
        let written = inner.acknowledged.partition_point(|(write, ..)| *write <= number);
        let outcome = outcome.map_err(code_for_acknowledgement);
        inner
            .acknowledged
            .drain(..written)
            .for_each(|(_, reply, receiver)| _ = receiver.send(outcome.map(|()| reply)));
    }
}

impl DueWrite {
    fn of(state: &SharePartition, write: ShareWrite) -> DueWrite {
        DueWrite { outcomes: state.outcomes(), leases: state.leases_of(&write.change.state.batches), write }
    }
}

impl LockTimer {
    /// Sets the timer, unless it is set for an earlier time: the first lock ends later with each acknowledgement, and a
    /// look too many costs less than a change each time.
    fn set(&mut self, deadline: Mono, now: Mono) {
        if self.at <= now || deadline < self.at {
            self.at = deadline;
            if deadline < Mono::MAX {
                self.sleep.as_mut().reset(Instant::now() + deadline.since(now));
            }
        }
    }

    async fn elapsed(&mut self) {
        if self.at == Mono::MAX { pending().await } else { self.sleep.as_mut().await }
    }
}

/// Waits for the outcome of the request in flight, and for ever if there is none.
async fn completed<T>(request: &mut Option<BoxFuture<'_, T>>) -> T {
    let Some(running) = request else { return pending().await };
    let outcome = running.await;
    *request = None;
    outcome
}

/// The error of a ShareFetch whose share partition cannot be loaded. Clients give up on errors that they do not expect.
fn code_for_fetch(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower => ErrorCode::NotLeaderOrFollower,
        ErrorCode::KafkaStorageError => ErrorCode::KafkaStorageError,
        // The share coordinator has no state: the group does not use the partition.
        ErrorCode::InvalidRequest => ErrorCode::UnknownServerError,
        _ => ErrorCode::ReplicaNotAvailable,
    }
}

/// The error of an acknowledgement that the share coordinator has not confirmed.
fn code_for_acknowledgement(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress => {
            ErrorCode::CoordinatorNotAvailable
        }
        code => code,
    }
}
