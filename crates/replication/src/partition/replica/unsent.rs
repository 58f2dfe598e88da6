//! Notifies followers and consumers once for all partitions of a Produce request.

use super::Acks;
use crate::partition::changes::WakeUps;
use std::mem::take;

/// Beyond this, the tasks of the streams send the records, while that of the request goes on.
const MAX_SENT_INLINE: usize = 128 << 10;

/// Appends whose readers have not been notified yet. It must be sent or dropped before its task waits.
#[derive(Debug, Default)]
pub struct UnsentAppends {
    wake_ups: WakeUps,
    bytes: usize,
    /// The response has to wait for the followers anyway.
    awaits_followers: bool,
}

impl UnsentAppends {
    pub(super) fn add(&mut self, wake_ups: WakeUps, acks: Acks, bytes: usize) {
        self.wake_ups.merge(wake_ups);
        self.bytes += bytes;
        self.awaits_followers = acks == Acks::All;
        if self.bytes > MAX_SENT_INLINE {
            self.send();
        }
    }

    /// Wakes the readers, or sends the records to followers from this task. No partition may be locked.
    pub fn send(&mut self) {
        let wake_ups = take(&mut self.wake_ups);
        if self.awaits_followers && self.bytes <= MAX_SENT_INLINE && !std::thread::panicking() {
            wake_ups.run_inline();
        }
    }
}

impl Drop for UnsentAppends {
    fn drop(&mut self) {
        self.send();
    }
}
