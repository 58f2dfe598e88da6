//! Transactions on the leader: the check that the coordinator knows them, and the markers that end them.
//!
//! Before the first batch of a transaction, the leader asks the coordinator whether the partition belongs to it
//! (KIP-890). The response may arrive after the transaction was aborted. A batch that is appended then would never be
//! ended. So the leader creates a [`VerificationGuard`] before it asks. The append needs the same guard, and the marker
//! removes it.
//!
//! Without KIP-890, consecutive transactions have the same producer epoch, and TCP can deliver the abandoned first copy
//! of a marker during the next one. The leader recognises that copy by its [`MarkerTag`].

use super::{Acks, AppendRejected, Inner, Replica};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset, ProducerIdAndEpoch};
use std::collections::HashMap;
use std::sync::Arc;
use storage::batch::{BatchHeader, EndTxn, Outcome, Prepared};
use storage::producers::{ProducerState, Producers};

/// The most verifications under way. Beyond that, all of them fail, and their producers retry.
const MAX_VERIFICATIONS: usize = 10_000;

/// Permits the first batch of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VerificationGuard(u64);

/// The end of a producer's transaction in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransactionMarker {
    pub producer: ProducerIdAndEpoch,
    pub committed: bool,
    /// Leader epoch of the coordinator's partition.
    pub coordinator_epoch: LeaderEpoch,
    /// The marker has the epoch after that of the transaction (KIP-890, `transaction.version` 2).
    pub bumps_epoch: bool,
    /// `None` from administrators.
    pub tag: Option<MarkerTag>,
}

/// Identifies the transaction for which a coordinator has sent a marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerTag {
    /// Grows with each transaction of a producer, within a coordinator epoch.
    pub serial: u64,
    /// The marker is valid only in this leader epoch of the partition. A later leader may not have seen the retry.
    pub leader_epoch: LeaderEpoch,
}

/// The last tagged marker of each producer in this leader epoch: its coordinator epoch and serial.
#[derive(Debug, Default)]
pub(super) struct LastMarkers(HashMap<i64, (LeaderEpoch, u64)>);

impl LastMarkers {
    /// Whether this marker or a later one has arrived before.
    fn covers(&self, marker: TransactionMarker) -> bool {
        let last = self.0.get(&marker.producer.id);
        marker.tag.is_some_and(|tag| last >= Some(&(marker.coordinator_epoch, tag.serial)))
    }

    /// Also forgets the producers that have expired in the log, once they are the majority.
    fn note(&mut self, marker: TransactionMarker, known: &Producers) {
        let Some(tag) = marker.tag else { return };
        self.0.insert(marker.producer.id, (marker.coordinator_epoch, tag.serial));
        if self.0.len() > 2 * known.len() {
            self.0.retain(|id, _| known.get(*id).is_some());
        }
    }
}

/// A transaction that is open in a partition that this broker leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnmarkedTransaction {
    pub producer: ProducerIdAndEpoch,
    pub first_offset: Offset,
    coordinator_epoch: LeaderEpoch,
}

impl UnmarkedTransaction {
    /// A marker with the next producer epoch. It fences the producer, and the log refuses it for a later epoch.
    pub fn marker(&self, committed: bool) -> TransactionMarker {
        let producer = ProducerIdAndEpoch { epoch: self.producer.epoch.saturating_add(1), ..self.producer };
        TransactionMarker {
            producer,
            committed,
            coordinator_epoch: self.coordinator_epoch,
            bumps_epoch: true,
            tag: None,
        }
    }
}

/// The verifications under way, by producer id.
#[derive(Debug, Default)]
pub(super) struct Verifications {
    by_producer: HashMap<i64, Verification>,
    last_guard: u64,
}

#[derive(Clone, Copy, Debug)]
struct Verification {
    guard: VerificationGuard,
    epoch: i16,
    /// The lowest sequence of the batches that wait. It must be appended first, although a later batch may be verified
    /// sooner.
    lowest_sequence: i32,
}

impl Verifications {
    fn begin(&mut self, producer: ProducerIdAndEpoch, sequence: i32) -> Result<VerificationGuard, ErrorCode> {
        if let Some(known) = self.by_producer.get_mut(&producer.id) {
            if known.epoch > producer.epoch {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            if known.epoch == producer.epoch {
                known.lowest_sequence = known.lowest_sequence.min(sequence);
                return Ok(known.guard);
            }
        }
        if self.by_producer.len() >= MAX_VERIFICATIONS {
            self.by_producer.clear();
        }
        self.last_guard += 1;
        let guard = VerificationGuard(self.last_guard);
        let verification = Verification { guard, epoch: producer.epoch, lowest_sequence: sequence };
        self.by_producer.insert(producer.id, verification);
        Ok(guard)
    }

    /// Removes the guard of the transaction that the marker ends. With KIP-890 the next transaction has the epoch of
    /// the marker, and may be waiting for it already.
    fn end(&mut self, TransactionMarker { producer, bumps_epoch, .. }: TransactionMarker) {
        let is_ended = |known: &Verification| {
            if bumps_epoch { known.epoch < producer.epoch } else { known.epoch <= producer.epoch }
        };
        if self.by_producer.get(&producer.id).is_some_and(is_ended) {
            self.by_producer.remove(&producer.id);
        }
    }
}

impl Replica {
    /// Begins the verification of a transactional batch. Returns `None` if the transaction is open in this partition.
    pub fn begin_verification(
        &self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let mut inner = self.inner.lock();
        inner.state.check_leader(LeaderEpoch::NONE)?;
        if inner.has_newer_epoch(producer) {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if inner.has_open_transaction(producer) {
            return Ok(None);
        }
        inner.verifications.begin(producer, sequence).map(Some)
    }

    /// A producer's open transaction, if this replica may end it.
    pub fn unmarked_transaction(&self, producer_id: i64) -> Option<UnmarkedTransaction> {
        self.inner.lock().unmarked_transaction(producer_id)
    }

    /// The open transactions that this replica may end, if any of them holds back consumers.
    pub fn unmarked_transactions(&self) -> Vec<UnmarkedTransaction> {
        let offsets = self.published_offsets();
        if !offsets.leads || offsets.last_stable >= offsets.high_watermark {
            return vec![];
        }
        let inner = self.inner.lock();
        inner.log.producers().in_transaction().filter_map(|(id, _)| inner.unmarked_transaction(id)).collect()
    }

    /// Appends a marker, if this broker leads, in `required_epoch` if given. Returns the offset to be committed and the
    /// leader epoch.
    pub fn append_marker(
        self: &Arc<Self>,
        marker: TransactionMarker,
        required_epoch: Option<LeaderEpoch>,
        now: Now,
    ) -> Result<(Offset, LeaderEpoch), ErrorCode> {
        self.check_space_for_coordinator()?;
        let mut inner = self.inner.lock();
        if let Some(outcome) = inner.marker_in_mirror() {
            return outcome;
        }
        let epoch = inner.check_append(required_epoch, Acks::All)?;
        let TransactionMarker { producer, committed, coordinator_epoch, bumps_epoch, tag } = marker;
        if tag.is_some_and(|tag| tag.leader_epoch != epoch) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let is_repeated = inner.last_markers.covers(marker);
        if is_repeated && inner.log.producers().has_open_transaction(producer.id) {
            // The open transaction is a later one. KIP-890 gives such a marker the same error.
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        let end =
            EndTxn { outcome: if committed { Outcome::Commit } else { Outcome::Abort }, coordinator_epoch };
        if !inner.has_marker(marker) {
            let appended =
                inner.log.append_marker((producer.id, producer.epoch), end, bumps_epoch, epoch, now);
            let appended = appended.map_err(|error| self.rejection(&mut inner, error).code)?;
            inner.durability.appended(appended.bytes, now);
        }
        if !is_repeated {
            let Inner { verifications, last_markers, log, .. } = &mut *inner;
            verifications.end(marker);
            last_markers.note(marker, log.producers());
        }
        self.log_changed(&mut inner);
        Ok((inner.log.log_end_offset(), epoch))
    }

    /// Ends the transactions that a deletion of the topic has interrupted. Their coordinators wrote no markers here
    /// meanwhile, and may have forgotten them. A new leader does this before its first append. The coordinator refuses
    /// to commit a transaction that is still open, and records in the metadata those that it had committed already.
    ///
    /// Also aborts the transactions of a mirror's source that were open at the promotion.
    pub(super) fn end_interrupted(&self, inner: &mut Inner, now: Now) {
        let interrupted_in =
            inner.state.assignment().restored_in.max(inner.promotion().map(|(_, epoch)| epoch));
        let Some(interrupted_in) = interrupted_in.filter(|_| !inner.is_read_only()) else { return };
        let leader_epoch = inner.state.assignment().leader_epoch;
        for (id, state) in inner.transactions_before(interrupted_in) {
            let has_committed = inner.state.assignment().missed_commits.contains(&id);
            let outcome = if has_committed { Outcome::Commit } else { Outcome::Abort };
            let end = EndTxn { outcome, coordinator_epoch: state.coordinator_epoch.max(LeaderEpoch(0)) };
            match inner.log.append_marker((id, state.epoch), end, false, leader_epoch, now) {
                Ok(appended) => inner.durability.appended(appended.bytes, now),
                Err(error) => {
                    let AppendRejected { code, .. } = self.rejection(inner, error);
                    tracing::error!(
                        partition = %self.name(), producer = id, %code,
                        "failed to complete a transaction after the topic was restored or promoted"
                    );
                }
            }
        }
    }
}

impl Inner {
    /// Followers and mirrors only copy markers. After damage, a repair may still bring the marker back.
    fn unmarked_transaction(&self, id: i64) -> Option<UnmarkedTransaction> {
        let may_end = self.state.leads() && !self.is_read_only() && !self.log.lacks_producer_state();
        let state = self.log.producers().get(id).filter(|_| may_end)?;
        Some(UnmarkedTransaction {
            producer: ProducerIdAndEpoch { id, epoch: state.epoch },
            first_offset: state.txn_first_offset?,
            coordinator_epoch: state.coordinator_epoch.max(LeaderEpoch(0)),
        })
    }

    /// The producers with an open transaction from before a leader epoch.
    fn transactions_before(&self, epoch: LeaderEpoch) -> Vec<(i64, ProducerState)> {
        let is_earlier = |first: Offset| self.log.epochs().epoch_at(first).is_none_or(|began| began < epoch);
        let open = self.log.producers().in_transaction();
        let open = open.filter(|(_, state)| state.txn_first_offset.is_some_and(is_earlier));
        open.map(|(id, state)| (id, state.clone())).collect()
    }

    fn has_open_transaction(&self, producer: ProducerIdAndEpoch) -> bool {
        let state = self.log.producers().get(producer.id);
        state.is_some_and(|state| state.epoch == producer.epoch && state.txn_first_offset.is_some())
    }

    fn has_newer_epoch(&self, producer: ProducerIdAndEpoch) -> bool {
        self.log.producers().get(producer.id).is_some_and(|state| state.epoch > producer.epoch)
    }

    /// Whether the marker is in the log already. A coordinator repeats a marker after a lost response.
    fn has_marker(&self, TransactionMarker { producer, coordinator_epoch, .. }: TransactionMarker) -> bool {
        let state = self.log.producers().get(producer.id);
        state.is_some_and(|state| {
            state.txn_first_offset.is_none()
                && state.epoch == producer.epoch
                && state.coordinator_epoch == coordinator_epoch
        })
    }

    /// Checks that the first batch of a transaction was verified.
    fn check_transaction(
        &mut self,
        header: &BatchHeader,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        if !header.attributes.is_transactional() {
            return Ok(());
        }
        let producer = producer_of(header);
        // An old epoch has an error of its own, which the log returns.
        if self.has_open_transaction(producer) || self.has_newer_epoch(producer) {
            return Ok(());
        }
        let verification = self.verifications.by_producer.get(&producer.id).copied();
        let verification = verification
            .filter(|known| known.epoch == producer.epoch && Some(known.guard) == guard)
            .ok_or(ErrorCode::InvalidTxnState)?;
        // A transaction never spans producer epochs. The verification of the retry aborts the older one.
        if self.unmarked_transaction(producer.id).is_some() {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        // The log accepts any sequence of a producer that it does not know.
        if header.base_sequence > verification.lowest_sequence
            && self.log.producers().get(producer.id).is_none()
        {
            return Err(ErrorCode::OutOfOrderSequenceNumber);
        }
        Ok(())
    }

    /// Checks the batches of a group. They usually belong to one transaction, which the first of them begins.
    pub(super) fn check_transactions(
        &mut self,
        batches: &[Prepared],
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        let first = batches.first().map(|batch| producer_of(&batch.header));
        for (place, Prepared { header, .. }) in batches.iter().enumerate() {
            if place == 0 || first != Some(producer_of(header)) {
                self.check_transaction(header, guard)?;
            }
        }
        Ok(())
    }
}

fn producer_of(header: &BatchHeader) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch }
}
