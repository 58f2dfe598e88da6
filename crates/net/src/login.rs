//! Connections whose clients have not logged in yet. Their number and time are limited: they cost memory and processor
//! time, and nobody vouches for them.

use super::registry::{ConnectionControl, ConnectionSlot};
use common::metrics::RepeatedWarning;
use common::seam::Clock;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;

/// The time for the TLS handshake, and again for the login. JVM clients on a busy machine need more than 10 s.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The oldest connections without a login keep their whole time. So a crowd of slow clients gets in, part by part.
const OLDEST_KEPT: usize = 500;
/// The newest ones stay too, so that clients that send nothing cannot keep a prompt one out. Any others are closed.
const NEWEST_KEPT: usize = 1_000;

#[derive(Debug)]
pub(super) struct PendingLogins {
    connections: Mutex<BTreeMap<u64, Arc<ConnectionControl>>>,
    warning: Mutex<RepeatedWarning>,
    clock: Clock,
}

impl Default for PendingLogins {
    fn default() -> PendingLogins {
        PendingLogins { connections: Mutex::default(), warning: Mutex::default(), clock: Clock::start() }
    }
}

/// The entry of a connection, removed on drop.
#[derive(Debug)]
pub(super) struct PendingLogin {
    all: Arc<PendingLogins>,
    id: u64,
}

impl PendingLogins {
    pub fn add(self: &Arc<PendingLogins>, slot: &ConnectionSlot) -> PendingLogin {
        if let Some(surplus) = self.insert(slot.id, slot.control.clone()) {
            surplus.close();
            if self.warning.lock().admit(self.clock.mono()) {
                tracing::warn!(
                    "more than {} connections are logging in at once; closing some, whose clients will reconnect",
                    OLDEST_KEPT + NEWEST_KEPT
                );
            }
        }
        PendingLogin { all: self.clone(), id: slot.id }
    }

    /// Returns the connection that has to make room.
    fn insert(&self, id: u64, control: Arc<ConnectionControl>) -> Option<Arc<ConnectionControl>> {
        let mut pending = self.connections.lock();
        pending.insert(id, control);
        let is_full = pending.len() > OLDEST_KEPT + NEWEST_KEPT;
        let surplus = *is_full.then(|| pending.keys().nth(OLDEST_KEPT))??;
        pending.remove(&surplus)
    }
}

impl Drop for PendingLogin {
    fn drop(&mut self) {
        self.all.connections.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_oldest_and_the_newest_logins_of_a_crowd_go_on() {
        let logins = PendingLogins::default();
        let closed = (0..3_000).filter(|id| logins.insert(*id, Arc::default()).is_some()).count();
        let kept: Vec<u64> = logins.connections.lock().keys().copied().collect();
        assert_eq!((closed, kept), (1_500, (0..500).chain(2_000..3_000).collect()));
    }
}
