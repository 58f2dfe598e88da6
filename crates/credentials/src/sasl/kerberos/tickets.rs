//! The tickets that a client has obtained with its keytab.

use super::KerberosError;
use super::library::{self, GssCredential, GssUsage};
use std::collections::BTreeMap;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

/// The library counts whole seconds.
const MARGIN: Duration = Duration::from_secs(1);
/// A keytab without keys. With the real one, the library would renew tickets itself, and logins would wait for that.
const NO_KEYTAB: &str = "MEMORY:empty";

/// A ticket-granting ticket and its service tickets, in a cache in memory. A renewal creates another one.
#[derive(Debug)]
pub(super) struct TicketSet {
    cache: String,
    pub obtained: Instant,
    granting_until: Instant,
    /// The end of the service ticket for each host.
    hosts: Mutex<BTreeMap<String, Instant>>,
}

impl TicketSet {
    /// Contacts the KDC.
    pub fn obtain(principal: Option<&str>, keytab_path: &str) -> Result<TicketSet, KerberosError> {
        let (cache, now) = (format!("MEMORY:{}", Uuid::new_v4()), Instant::now());
        let mut tickets = TicketSet { cache, obtained: now, granting_until: now, hosts: Mutex::default() };
        let keytab = format!("FILE:{keytab_path}");
        let store = [(c"ccache", tickets.cache.as_str()), (c"client_keytab", &keytab)];
        let (_, lifetime) = GssCredential::acquire(GssUsage::Initiate, principal, &store)?;
        tickets.granting_until += lifetime;
        Ok(tickets)
    }

    pub fn credential(&self, principal: Option<&str>) -> Result<GssCredential, KerberosError> {
        let store = [(c"ccache", self.cache.as_str()), (c"client_keytab", NO_KEYTAB)];
        Ok(GssCredential::acquire(GssUsage::Initiate, principal, &store)?.0)
    }

    pub(crate) fn add_host(&self, host: &str, lifetime: Duration) {
        self.hosts.lock().insert(host.to_owned(), Instant::now() + lifetime);
    }

    pub fn hosts(&self) -> Vec<String> {
        self.hosts.lock().keys().cloned().collect()
    }

    /// Whether a login at `host` works without the KDC.
    pub fn covers(&self, host: &str) -> bool {
        self.hosts.lock().get(host).is_some_and(|end| Instant::now() + MARGIN < *end)
    }

    pub fn is_valid(&self) -> bool {
        Instant::now() + MARGIN < self.end()
    }

    /// Whether half of the shortest lifetime has passed. The other half bridges an outage of the KDC.
    pub fn is_due(&self) -> bool {
        self.obtained.elapsed() >= (self.end() - self.obtained) / 2
    }

    fn end(&self) -> Instant {
        self.hosts.lock().values().copied().fold(self.granting_until, Instant::min)
    }
}

impl Drop for TicketSet {
    fn drop(&mut self) {
        library::destroy_cache(&self.cache);
    }
}
