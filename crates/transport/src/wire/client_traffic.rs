//! The traffic of each open connection, for administrators. A connection counts for itself; nobody adds it up until
//! somebody asks.

use super::ClientInfo;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use storage::sync::Mutex;

/// The clients of one server with open connections, by id.
#[derive(Debug, Default)]
pub struct OpenClients(Mutex<HashMap<u64, Weak<ClientInfo>>>);

/// The counters of a connection.
#[derive(Debug, Default)]
pub struct ClientTraffic {
    requests: AtomicU64,
    received: AtomicU64,
    sent: AtomicU64,
    /// As in the first request that has one.
    client_id: OnceLock<Box<str>>,
    /// A request was of a kind that only other nodes send. Anybody can claim that.
    is_of_node: AtomicBool,
    pub(super) place: OnceLock<OpenClient>,
}

/// Removes a client from the list when its connection has closed.
#[derive(Debug)]
pub(super) struct OpenClient {
    id: u64,
    clients: Arc<OpenClients>,
}

/// The counters at one moment, or their growth. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    pub requests: u64,
    pub received: u64,
    pub sent: u64,
}

impl OpenClients {
    pub fn add(self: &Arc<OpenClients>, client: &Arc<ClientInfo>) {
        let place = OpenClient { id: client.id, clients: self.clone() };
        if client.traffic.place.set(place).is_ok() {
            self.0.lock().insert(client.id, Arc::downgrade(client));
        }
    }

    fn all(&self) -> Vec<Arc<ClientInfo>> {
        self.0.lock().values().filter_map(Weak::upgrade).collect()
    }
}

impl Drop for OpenClient {
    fn drop(&mut self) {
        self.clients.0.lock().remove(&self.id);
    }
}

impl ClientTraffic {
    pub fn received(&self, requests: usize, bytes: usize, client_id: Option<&str>) {
        self.requests.fetch_add(requests as u64, Ordering::Relaxed);
        self.received.fetch_add(bytes as u64, Ordering::Relaxed);
        if let Some(client_id) = client_id {
            self.client_id.get_or_init(|| client_id.into());
        }
    }

    pub fn mark_as_node(&self) {
        self.is_of_node.store(true, Ordering::Relaxed);
    }

    pub fn is_of_node(&self) -> bool {
        self.is_of_node.load(Ordering::Relaxed)
    }

    pub fn sent(&self, bytes: usize) {
        self.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub fn client_id(&self) -> Option<&str> {
        self.client_id.get().map(|id| &**id)
    }

    pub fn totals(&self) -> TrafficTotals {
        let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
        TrafficTotals { requests: get(&self.requests), received: get(&self.received), sent: get(&self.sent) }
    }
}

impl TrafficTotals {
    pub fn since(self, earlier: TrafficTotals) -> TrafficTotals {
        TrafficTotals {
            requests: self.requests - earlier.requests,
            received: self.received - earlier.received,
            sent: self.sent - earlier.sent,
        }
    }
}

impl ClientInfo {
    /// All clients of its server, with this one.
    pub fn neighbours(&self) -> Vec<Arc<ClientInfo>> {
        self.traffic.place.get().map_or(vec![], |place| place.clients.all())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_listed_until_its_connection_closes() {
        let clients = Arc::<OpenClients>::default();
        let connect = |id| {
            let client = Arc::new(ClientInfo::new(id, "10.0.0.1:5000".parse().unwrap(), "PLAINTEXT".into()));
            clients.add(&client);
            client
        };
        let (first, second) = (connect(1), connect(2));
        second.traffic.received(2, 100, Some("shop"));
        second.traffic.received(1, 10, Some("other"));
        second.traffic.sent(7);
        assert_eq!(first.neighbours().len(), 2);
        assert_eq!(second.traffic.client_id(), Some("shop"));
        assert_eq!(second.traffic.totals(), TrafficTotals { requests: 3, received: 110, sent: 7 });
        drop(second);
        assert_eq!(first.neighbours().len(), 1);
    }
}
