//! Failures of a log that leave its replica online.

use common::types::Offset;
use std::sync::atomic::Ordering;
use storage::sync::{AtomicBool, AtomicI64, Mutex};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFault {
    Compaction,
    Retention,
}

/// The end of the log as recovery has found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecoveredTail {
    Intact,
    /// The tail is lost, and the replica has neither led nor fetched since, so nobody relies on these records.
    Unclaimed,
    /// The tail was lost. It has been repaired or dropped, or the replica has led with it.
    Settled,
}

/// Readable without the replica's lock, which a hanging disk may hold.
#[derive(Debug)]
pub(super) struct ReplicaHealth {
    faults: Mutex<Vec<(LogFault, String)>>,
    tail: Mutex<RecoveredTail>,
    has_blocked_client: AtomicBool,
    /// The offset to which this follower refuses to truncate its log, or -1.
    conflict: AtomicI64,
}

impl ReplicaHealth {
    pub(crate) fn after_recovery(has_lost_tail: bool) -> ReplicaHealth {
        let tail = Mutex::new(if has_lost_tail { RecoveredTail::Unclaimed } else { RecoveredTail::Intact });
        let (has_blocked_client, conflict) = (AtomicBool::new(false), AtomicI64::new(-1));
        ReplicaHealth { faults: Mutex::default(), tail, has_blocked_client, conflict }
    }

    /// The current faults, with their errors.
    pub fn faults(&self) -> Vec<(LogFault, String)> {
        self.faults.lock().clone()
    }

    /// `None` ends the fault.
    pub(crate) fn set_fault(&self, fault: LogFault, error: Option<String>) {
        let mut faults = self.faults.lock();
        faults.retain(|(recorded, _)| *recorded != fault);
        faults.extend(error.map(|error| (fault, error)));
    }

    pub fn conflict(&self) -> Option<Offset> {
        Some(self.conflict.load(Ordering::Relaxed)).filter(|offset| *offset >= 0)
    }

    /// `None` ends the conflict.
    pub(crate) fn set_conflict(&self, offset: Option<Offset>) {
        self.conflict.store(offset.unwrap_or(-1), Ordering::Relaxed);
    }

    pub fn had_lost_tail(&self) -> bool {
        *self.tail.lock() != RecoveredTail::Intact
    }

    pub(crate) fn has_unclaimed_tail(&self) -> bool {
        *self.tail.lock() == RecoveredTail::Unclaimed
    }

    pub(crate) fn settle_tail(&self) {
        let mut tail = self.tail.lock();
        if *tail == RecoveredTail::Unclaimed {
            *tail = RecoveredTail::Settled;
        }
    }

    /// Damage has failed a request.
    pub(crate) fn note_blocked_client(&self) {
        self.has_blocked_client.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_blocked_client(&self) -> bool {
        self.has_blocked_client.swap(false, Ordering::Relaxed)
    }
}
