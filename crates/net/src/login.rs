//! Connections whose clients have not logged in yet. Their number and time are limited: they cost memory and processor
//! time, and nobody vouches for them.

use super::registry::{ConnectionControl, ConnectionSlot};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;

/// The time for the TLS handshake, and again for the login. JVM clients on a busy machine need more than 10 s.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Beyond this number, the oldest connection without a login is closed. So clients that send nothing cannot keep others
/// out.
const MAX_PENDING: usize = 1_000;

#[derive(Debug, Default)]
pub(super) struct PendingLogins(Mutex<BTreeMap<u64, Arc<ConnectionControl>>>);

/// The entry of a connection, removed on drop.
#[derive(Debug)]
pub(super) struct PendingLogin {
    all: Arc<PendingLogins>,
    id: u64,
}

impl PendingLogins {
    pub fn add(self: &Arc<PendingLogins>, slot: &ConnectionSlot) -> PendingLogin {
        let mut pending = self.0.lock();
        pending.insert(slot.id, slot.control.clone());
        if pending.len() > MAX_PENDING
            && let Some((_, oldest)) = pending.pop_first()
        {
            oldest.close();
        }
        PendingLogin { all: self.clone(), id: slot.id }
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.id);
    }
}
