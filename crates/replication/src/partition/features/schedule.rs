//! The checks of appends to schedule topics, and to topics with a time to live for each record.

use super::{AppendRejected, Replica, ReplicaSettings};
use common::metrics::TopicCount;
use common::timing::{RecordFault, TimingError, TimingMistake};
use common::types::{ErrorCode, Mono, Offset};
use std::sync::atomic::Ordering;
use storage::batch::Prepared;

impl Replica {
    /// Notes that `pending` of the records below `applied` are not delivered yet. All later ones count as pending, so
    /// the limit also holds while the schedule is loading, or is slower than its producers.
    pub fn note_pending(&self, pending: usize, applied: Offset) {
        self.settled_records.store(applied - pending as i64, Ordering::Relaxed);
    }

    /// Whether producers have to wait until records are delivered or cancelled.
    pub fn is_full_schedule(&self) -> bool {
        self.settings.load().max_pending.is_some_and(|limit| {
            let offsets = self.published_offsets();
            let settled = self.settled_records.load(Ordering::Relaxed).max(offsets.log_start);
            offsets.leads && offsets.log_end - settled >= limit
        })
    }

    /// The last likely mistake of a producer in a schedule topic, and its time.
    pub fn timing_mistake(&self) -> Option<(TimingMistake, Mono)> {
        *self.timing_mistake.lock()
    }

    /// Checks the times in a valid batch, and brings them into their stored form.
    pub(super) fn check_timing(
        &self,
        batch: &mut Prepared,
        settings: &ReplicaSettings,
        now: Mono,
    ) -> Result<(), AppendRejected> {
        let Some(timing) = &settings.timing else { return Ok(()) };
        let checked = timing.apply(batch, &settings.rules);
        let checked = checked.inspect_err(|_| self.topic.add(TopicCount::InvalidBatches, 1))?;
        if let Some(mistake) = checked.mistake {
            *self.timing_mistake.lock() = Some((mistake, now));
        }
        if self.is_full_schedule() && checked.adds_records {
            let message = "the schedule topic is full (drave.schedule.max.records) until pending records \
             are delivered or cancelled";
            // Clients retry after this error.
            return Err(AppendRejected {
                message: Some(message.into()),
                ..ErrorCode::NotEnoughReplicas.into()
            });
        }
        Ok(())
    }
}

impl From<TimingError> for AppendRejected {
    fn from(error: TimingError) -> AppendRejected {
        let message = Some(error.to_string());
        let is_too_large = |(_, fault): &(i32, RecordFault)| matches!(fault, RecordFault::TooLarge { .. });
        match error {
            TimingError::Records(faults) if !faults.iter().all(is_too_large) => {
                let records = faults.into_iter().map(|(index, fault)| (index, fault.to_string())).collect();
                AppendRejected { code: ErrorCode::InvalidRecord, message, records, needs_schemas: false }
            }
            _ => AppendRejected { message, ..ErrorCode::MessageTooLarge.into() },
        }
    }
}
