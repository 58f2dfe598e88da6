//! The sessions of users who have logged in.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::sasl::nonce;
use transport::wire::ClientInfo;

/// The time after which a user has to log in again.
const MAX_AGE: Duration = Duration::from_secs(12 * 60 * 60);
/// Beyond this number, the oldest session ends.
const MAX_SESSIONS: usize = 1_000;

#[derive(Default)]
pub struct Sessions {
    /// By the token in the browser's cookie.
    open: Mutex<HashMap<String, Session>>,
}

struct Session {
    client: Arc<ClientInfo>,
    begun: Instant,
}

impl Sessions {
    /// Returns the token of a new session.
    pub fn open(&self, client: Arc<ClientInfo>) -> String {
        let token = nonce();
        let mut open = self.open.lock();
        open.retain(|_, session| session.begun.elapsed() < MAX_AGE);
        if open.len() >= MAX_SESSIONS
            && let Some(oldest) = open.iter().min_by_key(|(_, session)| session.begun)
        {
            let oldest = oldest.0.clone();
            open.remove(&oldest);
        }
        open.insert(token.clone(), Session { client, begun: Instant::now() });
        token
    }

    /// The client to which a token belongs. `None` if the session has ended or has another address.
    pub fn client(&self, token: &str, remote: IpAddr) -> Option<Arc<ClientInfo>> {
        let open = self.open.lock();
        let Session { client, begun } = open.get(token)?;
        let is_valid = client.remote.ip() == remote && begun.elapsed() < MAX_AGE && client.permits_requests();
        is_valid.then(|| client.clone())
    }

    pub fn end(&self, token: &str) {
        self.open.lock().remove(token);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_belongs_to_one_address_and_ends_with_the_login() {
        let sessions = Sessions::default();
        let client = |id| Arc::new(ClientInfo::new(id, "10.0.0.1:5000".parse().unwrap(), "C".into()));
        let [here, there] = ["10.0.0.1", "10.0.0.2"].map(|address| address.parse::<IpAddr>().unwrap());
        let first = sessions.open(client(0));
        assert!(sessions.client(&first, here).is_some());
        assert!(sessions.client(&first, there).is_none() && sessions.client("", here).is_none());
        let others: Vec<String> = (0..MAX_SESSIONS as u64).map(|id| sessions.open(client(id))).collect();
        assert!(sessions.client(&first, here).is_none(), "the oldest of too many sessions has ended");
        sessions.end(&others[0]);
        assert!(sessions.client(&others[0], here).is_none() && sessions.client(&others[1], here).is_some());
    }
}
