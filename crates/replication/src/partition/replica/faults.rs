//! Failures of a log that leave the replica online.

use super::Replica;
use common::types::Offset;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFault {
    CorruptBatch,
    Compaction,
    Retention,
}

#[derive(Debug)]
pub(super) struct RecordedFault {
    fault: LogFault,
    error: String,
    log_start: Offset,
}

impl Replica {
    /// The current faults, with their errors. Does not lock the log.
    pub fn faults(&self) -> Vec<(LogFault, String)> {
        let mut faults = self.faults.lock();
        faults.retain(|recorded| match recorded.fault {
            // The batch may be deleted now. Otherwise the next read records it again.
            LogFault::CorruptBatch => recorded.log_start == self.published_offsets().log_start,
            LogFault::Compaction => self.is_compacted(),
            LogFault::Retention => true,
        });
        faults.iter().map(|recorded| (recorded.fault, recorded.error.clone())).collect()
    }

    /// `None` ends the fault.
    pub(in crate::partition) fn set_fault(&self, fault: LogFault, error: Option<String>) {
        let log_start = self.published_offsets().log_start;
        let mut faults = self.faults.lock();
        faults.retain(|recorded| recorded.fault != fault);
        faults.extend(error.map(|error| RecordedFault { fault, error, log_start }));
    }
}
