//! The checks of appends to schedule topics, and to topics with a time to live for each record.

use super::ReplicaView;
use crate::partition::replica::AppendRejected;
use common::metrics::TopicCount;
use common::timing::{RecordFault, TimingError, TimingMistake, TimingRules};
use common::types::{ErrorCode, Mono, Offset};
use std::sync::atomic::Ordering;
use storage::batch::Prepared;
use storage::sync::{AtomicI64, Mutex};
use storage::validate::ValidationRules;
use transport::wire::queues::SCHEDULE_FULL;

#[derive(Debug, Default)]
pub(super) struct ScheduleState {
    /// The number of offsets, from 0 on, that are known to have no pending record.
    settled_records: AtomicI64,
    timing_mistake: Mutex<Option<(TimingMistake, Mono)>>,
}

/// A replica as a part of a schedule topic. Any other topic is never full.
pub struct ReplicaSchedule<'a> {
    state: &'a ScheduleState,
    replica: ReplicaView<'a>,
}

impl<'a> ReplicaSchedule<'a> {
    pub(super) fn new(state: &'a ScheduleState, replica: ReplicaView<'a>) -> Self {
        ReplicaSchedule { state, replica }
    }

    /// Notes that `pending` of the records below `applied` are not delivered yet. All later ones count as pending, so
    /// the limit also holds while the schedule is loading, or is slower than its producers.
    pub fn note_pending(&self, pending: usize, applied: Offset) {
        self.state.settled_records.store(applied - pending as i64, Ordering::Relaxed);
    }

    /// Whether producers have to wait until records are delivered or cancelled.
    pub fn is_full(&self) -> bool {
        self.replica.settings.load().max_pending.is_some_and(|limit| {
            let offsets = self.replica.published.current();
            let settled = self.state.settled_records.load(Ordering::Relaxed).max(offsets.log_start);
            offsets.leads && offsets.log_end - settled >= limit
        })
    }

    /// The last likely mistake of a producer in a schedule topic, and its time.
    pub fn timing_mistake(&self) -> Option<(TimingMistake, Mono)> {
        *self.state.timing_mistake.lock()
    }

    /// Checks the times in a valid batch, and brings them into their stored form.
    pub(super) fn admit(
        &self,
        batch: &mut Prepared,
        timing: &TimingRules,
        rules: &ValidationRules,
        now: Mono,
    ) -> Result<(), AppendRejected> {
        let checked = timing.apply(batch, rules);
        let checked = checked.inspect_err(|_| self.replica.counters.add(TopicCount::InvalidBatches, 1))?;
        if let Some(mistake) = checked.mistake {
            *self.state.timing_mistake.lock() = Some((mistake, now));
        }
        if self.is_full() && checked.adds_records {
            let message = format!(
                "{SCHEDULE_FULL} (drave.schedule.max.records) until pending records \
             are delivered or cancelled"
            );
            // Clients retry after this error.
            return Err(AppendRejected { message: Some(message), ..ErrorCode::NotEnoughReplicas.into() });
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
