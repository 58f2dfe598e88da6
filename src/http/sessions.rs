//! The sessions of users who have logged in.

use super::single_sign_on::SessionGrant;
use crate::api::ControllerContext;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;
use transport::sasl::{SaslServer, ScramCredential, nonce};
use transport::wire::ClientInfo;

/// The time after which a user has to log in again, unless the identity provider has renewed the login meanwhile.
const MAX_AGE: Duration = Duration::from_secs(12 * 60 * 60);
/// Beyond this number, the oldest session ends.
const MAX_SESSIONS: usize = 1_000;

#[derive(Default)]
pub struct Sessions {
    /// By the token in the browser's cookie.
    open: Mutex<HashMap<String, Session>>,
}

struct Session {
    user: HttpUser,
    begun: Instant,
}

#[derive(Clone)]
pub struct HttpUser {
    pub client: Arc<ClientInfo>,
    /// `None` unless the user has logged in with a password.
    pub(super) password: Option<Arc<PasswordState>>,
    /// `None` unless the identity provider can renew the login.
    pub(super) grant: Option<Arc<SessionGrant>>,
}

/// The stored credentials of a user at one moment.
pub(super) struct PasswordState {
    name: String,
    scram: Vec<ScramCredential>,
    plain: Option<Arc<SaslServer>>,
}

impl PasswordState {
    pub fn of(node: &ControllerContext, listener: &str, name: &str) -> PasswordState {
        let image = node.metadata.image();
        let scram = image.users.of(name).into_iter().flat_map(|all| all.values().cloned()).collect();
        PasswordState { name: name.to_owned(), scram, plain: node.security().of(listener).sasl() }
    }
}

impl HttpUser {
    pub(super) fn new(client: Arc<ClientInfo>) -> HttpUser {
        HttpUser { client, password: None, grant: None }
    }

    /// Whether the user was deleted, or has a new password.
    pub fn is_revoked(&self, node: &ControllerContext) -> bool {
        let Some(then) = &self.password else { return false };
        let now = PasswordState::of(node, &self.client.listener, &then.name);
        let servers = now.plain.as_ref().zip(then.plain.as_ref());
        now.scram != then.scram
            || !servers.is_some_and(|(now, before)| now.has_same_password(before, &then.name))
    }
}

impl Sessions {
    /// Returns the token of a new session.
    pub fn open(&self, user: HttpUser) -> String {
        let token = nonce();
        let mut open = self.open.lock();
        open.retain(|_, session| session.begun.elapsed() < MAX_AGE);
        if open.len() >= MAX_SESSIONS
            && let Some(oldest) = open.iter().min_by_key(|(_, session)| session.begun)
        {
            let oldest = oldest.0.clone();
            open.remove(&oldest);
        }
        open.insert(token.clone(), Session { user, begun: Instant::now() });
        token
    }

    /// The user to whom a token belongs. `None` if the session has ended or has another address. The user's login may
    /// have expired.
    pub fn user(&self, token: &str, remote: IpAddr) -> Option<HttpUser> {
        let open = self.open.lock();
        let Session { user: user @ HttpUser { client, .. }, begun } = open.get(token)?;
        let is_valid = client.remote.ip() == remote && begun.elapsed() < MAX_AGE;
        is_valid.then(|| user.clone())
    }

    /// Continues a session with a new login, unless it has ended.
    pub fn renew(&self, token: &str, user: HttpUser) {
        if let Some(session) = self.open.lock().get_mut(token) {
            *session = Session { user, begun: Instant::now() };
        }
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
        let client = |id| HttpUser::new(client(id));
        let [here, there] = ["10.0.0.1", "10.0.0.2"].map(|address| address.parse::<IpAddr>().unwrap());
        let first = sessions.open(client(0));
        assert!(sessions.user(&first, here).is_some());
        assert!(sessions.user(&first, there).is_none() && sessions.user("", here).is_none());
        let others: Vec<String> = (0..MAX_SESSIONS as u64).map(|id| sessions.open(client(id))).collect();
        assert!(sessions.user(&first, here).is_none(), "the oldest of too many sessions has ended");
        sessions.end(&others[0]);
        assert!(sessions.user(&others[0], here).is_none() && sessions.user(&others[1], here).is_some());
        sessions.renew(&others[0], client(0));
        assert!(sessions.user(&others[0], here).is_none(), "a renewal does not undo a logout");
    }
}
