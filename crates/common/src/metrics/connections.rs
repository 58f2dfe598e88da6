//! Open connections, by listener and by client software.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use storage::sync::Mutex;

/// Clients choose their names, so that their number is limited. Further ones are not counted.
const MAX_SOFTWARE: usize = 100;

/// The connections of this process.
pub static CONNECTIONS: LazyLock<ConnectionMetrics> = LazyLock::new(ConnectionMetrics::default);

/// Connections by group.
#[derive(Debug, Default)]
pub struct ConnectionMetrics(Mutex<BTreeMap<ConnectionGroup, Arc<ConnectionCounts>>>);

/// The connections that are counted together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConnectionGroup {
    Listener(Arc<str>),
    /// Name and version of the client, as in ApiVersions (KIP-511).
    Software {
        name: String,
        version: String,
        listener: Arc<str>,
    },
}

#[derive(Debug, Default)]
struct ConnectionCounts {
    opened: AtomicU64,
    closed: AtomicU64,
    logins: AtomicU64,
    failed_logins: AtomicU64,
}

/// The connections of one group since the start of the process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConnectionTotals {
    pub opened: u64,
    pub closed: u64,
    /// Clients that logged in with a password or a certificate. Counted for listeners.
    pub logins: u64,
    pub failed_logins: u64,
}

/// Counts a connection until it is dropped.
#[derive(Debug)]
pub struct CountedConnection(Arc<ConnectionCounts>);

impl ConnectionMetrics {
    /// `None` if there are too many kinds of software.
    pub fn open(&self, group: ConnectionGroup) -> Option<CountedConnection> {
        let mut groups = self.0.lock();
        if matches!(group, ConnectionGroup::Software { .. }) && !groups.contains_key(&group) {
            groups.retain(|group, counts| {
                matches!(group, ConnectionGroup::Listener(_)) || Arc::strong_count(counts) > 1
            });
            if groups.len() >= MAX_SOFTWARE {
                return None;
            }
        }
        let counts = groups.entry(group).or_default().clone();
        counts.opened.fetch_add(1, Ordering::Relaxed);
        Some(CountedConnection(counts))
    }

    /// Counts the end of a login on a listener.
    pub fn login(&self, listener: &Arc<str>, has_succeeded: bool) {
        let mut groups = self.0.lock();
        let counts = groups.entry(ConnectionGroup::Listener(listener.clone())).or_default();
        let count = if has_succeeded { &counts.logins } else { &counts.failed_logins };
        count.fetch_add(1, Ordering::Relaxed);
    }

    pub fn read(&self) -> Vec<(ConnectionGroup, ConnectionTotals)> {
        self.0.lock().iter().map(|(group, counts)| (group.clone(), counts.read())).collect()
    }
}

impl ConnectionCounts {
    fn read(&self) -> ConnectionTotals {
        let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
        // In this order, no connection is closed before it was opened.
        let closed = get(&self.closed);
        let opened = get(&self.opened).max(closed);
        let logins = get(&self.logins);
        let failed_logins = get(&self.failed_logins);
        ConnectionTotals { opened, closed, logins, failed_logins }
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        self.0.closed.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_counted_and_kinds_of_software_limited() {
        let metrics = ConnectionMetrics::default();
        let listener: Arc<str> = "PLAINTEXT".into();
        let software = |version: usize| ConnectionGroup::Software {
            name: "a".into(),
            version: version.to_string(),
            listener: listener.clone(),
        };
        let first = metrics.open(ConnectionGroup::Listener(listener.clone()));
        drop(metrics.open(ConnectionGroup::Listener(listener.clone())));
        [true, false, false].into_iter().for_each(|has_succeeded| metrics.login(&listener, has_succeeded));
        let totals = ConnectionTotals { opened: 2, closed: 1, logins: 1, failed_logins: 2 };
        assert_eq!(metrics.read(), [(ConnectionGroup::Listener(listener.clone()), totals)]);
        drop(first);
        let open: Vec<_> = (0..2 * MAX_SOFTWARE).map(|version| metrics.open(software(version))).collect();
        assert_eq!(open.iter().flatten().count(), MAX_SOFTWARE - 1);
        drop(open);
        assert!(metrics.open(software(MAX_SOFTWARE)).is_some(), "closed connections need no place");
    }
}
