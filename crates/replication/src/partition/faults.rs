//! Failures of a log that leave the replica online.

use super::Replica;
use crate::partition::changes::BackgroundTask;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFault {
    Compaction,
    Retention,
}

impl Replica {
    /// The current faults, with their errors. Does not lock the log.
    pub fn faults(&self) -> Vec<(LogFault, String)> {
        let mut faults = self.faults.lock();
        faults.retain(|(fault, _)| *fault != LogFault::Compaction || self.is_compacted());
        faults.clone()
    }

    /// `None` ends the fault.
    pub(in crate::partition) fn set_fault(&self, fault: LogFault, error: Option<String>) {
        if error.is_some() {
            self.marker.mark_dirty(BackgroundTask::ProblemCheck);
        }
        let mut faults = self.faults.lock();
        faults.retain(|(recorded, _)| *recorded != fault);
        faults.extend(error.map(|error| (fault, error)));
    }
}
