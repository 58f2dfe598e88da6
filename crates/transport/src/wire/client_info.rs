//! The client of a connection.

use super::client_traffic::ClientTraffic;
use crate::sasl::{ANONYMOUS, Login, SaslServer};
use common::audit::{AuditedClient, HeldLogin};
use common::metrics::{CONNECTIONS, ConnectionGroup, CountedConnection};
use common::quota::ClientPace;
use common::types::{UserGroups, Uuid};
use std::any::Any;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use storage::disk::DiskShare;
use storage::sync::Mutex;
use tokio::time::Instant;

/// The client of a connection.
#[derive(Debug)]
pub struct ClientInfo {
    /// Unique within the process.
    pub id: u64,
    pub connected_at: Instant,
    pub remote: SocketAddr,
    /// The name of its listener in `listeners`.
    pub listener: Arc<str>,
    /// `None` on a listener without SASL.
    pub login: Option<Box<Login>>,
    /// The principal without a login: that of its certificate, or `ANONYMOUS`.
    unlogged: Arc<str>,
    /// The user for whom another broker sends the requests.
    represented: OnceLock<Box<RepresentedUser>>,
    pub pace: ClientPace,
    pub disk_share: DiskShare,
    pub traffic: ClientTraffic,
    host: OnceLock<Box<str>>,
    state: OnceLock<Box<dyn Any + Send + Sync>>,
    is_in_use: OnceLock<fn(&ClientInfo) -> bool>,
    software: OnceLock<Box<ClientSoftware>>,
    accessed: OnceLock<Box<AccessedTopics>>,
    first_login: OnceLock<Box<Mutex<Option<HeldLogin>>>>,
}

/// The topics in the audit log, and whether they were written or read.
type AccessedTopics = Mutex<BTreeSet<(Uuid, bool)>>;

#[derive(Debug)]
struct RepresentedUser {
    principal: Arc<str>,
    groups: UserGroups,
    /// The IP address as text.
    host: String,
}

#[derive(Debug)]
struct ClientSoftware {
    name: Box<str>,
    version: Box<str>,
    _counted: Option<CountedConnection>,
}

impl ClientInfo {
    pub fn new(id: u64, remote: SocketAddr, listener: Arc<str>) -> ClientInfo {
        ClientInfo {
            id,
            connected_at: Instant::now(),
            remote,
            listener,
            login: None,
            unlogged: ANONYMOUS.into(),
            represented: OnceLock::new(),
            pace: ClientPace::default(),
            disk_share: DiskShare::default(),
            traffic: ClientTraffic::default(),
            host: OnceLock::new(),
            state: OnceLock::new(),
            is_in_use: OnceLock::new(),
            software: OnceLock::new(),
            accessed: OnceLock::new(),
            first_login: OnceLock::new(),
        }
    }

    /// A client on a listener with SASL must log in. Otherwise `certificate` is the name in its certificate, if it has
    /// one.
    #[must_use]
    pub fn identified_by(self, sasl: Option<Arc<SaslServer>>, certificate: Option<String>) -> ClientInfo {
        let unlogged = match certificate {
            Some(name) if sasl.is_none() => format!("User:{name}").into(),
            _ => self.unlogged,
        };
        ClientInfo { login: sasl.map(Login::new).map(Box::new), unlogged, ..self }
    }

    /// From now on, the requests of this broker are those of a user at an IP address. Returns `false` if it acts for a
    /// user already.
    pub fn act_for(&self, principal: &str, groups: UserGroups, host: String) -> bool {
        self.represented.set(Box::new(RepresentedUser { principal: principal.into(), groups, host })).is_ok()
    }

    /// The principal of this client, such as `User:alice`.
    pub fn principal(&self) -> Arc<str> {
        self.user().0
    }

    /// The principal, and the groups in its token.
    pub fn user(&self) -> (Arc<str>, UserGroups) {
        if let Some(user) = self.represented.get() {
            return (user.principal.clone(), user.groups.clone());
        }
        let logged_in = self.login.as_deref().and_then(Login::user);
        logged_in.unwrap_or_else(|| (self.unlogged.clone(), UserGroups::default()))
    }

    /// The permissions of a client stay the same while this id and the metadata do. A new token can have other groups.
    pub fn login_id(&self) -> u64 {
        self.login.as_deref().map_or(self.id, Login::id)
    }

    /// The client as the audit log names it.
    pub fn audited(&self, client_id: Option<&str>) -> AuditedClient {
        AuditedClient {
            principal: Some(self.principal().to_string()),
            address: self.host().to_owned(),
            listener: Some(self.listener.to_string()),
            client_id: client_id.map(str::to_owned),
        }
    }

    /// Leaves the first login to the connection, which finds out whether the client is a node. Records a later one.
    pub fn hold_login(&self, login: HeldLogin) {
        self.first_login.get_or_init(|| Box::new(Mutex::new(Some(login))));
    }

    pub fn take_login(&self) -> Option<HeldLogin> {
        self.first_login.get()?.lock().take()
    }

    /// Notes that the client reads or writes a topic. Returns whether it does so for the first time.
    pub fn is_first_access(&self, topic: Uuid, is_write: bool) -> bool {
        self.accessed.get_or_init(Box::default).lock().insert((topic, is_write))
    }

    /// Whether the client has logged in, or need not do so.
    pub fn is_identified(&self) -> bool {
        self.login.as_deref().is_none_or(Login::is_complete)
    }

    /// Whether the client may send any request now.
    pub fn permits_requests(&self) -> bool {
        self.login.as_deref().is_none_or(Login::permits_requests)
    }

    /// Whether the next frame is a SASL token without a request header.
    pub fn expects_bare_token(&self) -> bool {
        self.login.as_deref().is_some_and(Login::expects_bare_token)
    }

    /// Counts this connection as one of a client with this name and version. The first call counts.
    pub fn count_software(&self, name: &str, version: &str) {
        self.software.get_or_init(|| {
            let listener = self.listener.clone();
            let group = ConnectionGroup::Software { name: name.into(), version: version.into(), listener };
            Box::new(ClientSoftware {
                name: name.into(),
                version: version.into(),
                _counted: CONNECTIONS.open(group),
            })
        });
    }

    /// Name and version of the client's software, if it has named them.
    pub fn software(&self) -> Option<(&str, &str)> {
        self.software.get().map(|software| (&*software.name, &*software.version))
    }

    /// The IP address as text.
    pub fn host(&self) -> &str {
        match self.represented.get() {
            Some(user) => &user.host,
            None => self.host.get_or_init(|| self.remote.ip().to_string().into_boxed_str()),
        }
    }

    /// State that a request handler keeps for this connection, created with its default at first use. A connection has
    /// one state: `None` if it has another type.
    pub fn state<T: Any + Send + Sync + Default>(&self) -> Option<&T> {
        self.state.get_or_init(|| Box::<T>::default()).downcast_ref()
    }

    /// Exempts the connection from `connections.max.idle.ms` while `is_in_use` returns true. The first call counts.
    pub fn keep_open_while(&self, is_in_use: fn(&ClientInfo) -> bool) {
        self.is_in_use.get_or_init(|| is_in_use);
    }

    /// Whether the client needs the connection, even if it sends no requests.
    pub fn is_in_use(&self) -> bool {
        self.is_in_use.get().is_some_and(|is_in_use| is_in_use(self))
    }
}
