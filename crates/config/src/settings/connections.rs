//! Settings of connections with clients.

use super::{SettingType, settings};
use crate::InvalidSetting;
use crate::check::split_list;
use crate::key::{Key, int, long, text};
use crate::listeners::{conflict, is_host};
use crate::read::{ConfigReader, invalid};
use std::collections::BTreeMap;
use std::time::Duration;

settings! {
    /// Connections with clients, and the memory for their requests.
    pub struct SocketSettings {
        /// The maximum request size. A connection that sends a larger request is closed.
        request_max_bytes: usize = int("socket.request.max.bytes").default("104857600").at_least(1),
        /// The socket send buffer size for client connections; -1 lets the kernel tune it.
        send_buffer_bytes: i32 = int("socket.send.buffer.bytes").default("-1"),
        /// The socket receive buffer size for client connections; -1 lets the kernel tune it.
        receive_buffer_bytes: i32 = int("socket.receive.buffer.bytes").default("-1"),
        /// The maximum number of connections waiting to be accepted.
        listen_backlog: i32 = int("socket.listen.backlog.size").default("1024").at_least(1),
        /// How long a connection can be idle before it is closed; a negative value disables the timeout.
        max_idle: Option<Duration> = long("connections.max.idle.ms").default("600000"),
        /// The maximum number of open connections. The inter-broker listener is exempt if there are other listeners.
        max_connections: usize = int("max.connections").default("2147483647").at_least(0),
        /// The maximum number of open connections per IP address.
        max_connections_per_ip: usize = int("max.connections.per.ip").default("2147483647").at_least(0),
        /// Per-host overrides of max.connections.per.ip, as a list of host:count.
        max_connections_per_ip_overrides: BTreeMap<String, usize> = text("max.connections.per.ip.overrides")
            .default(""),
        /// The maximum total size of requests held in memory; -1 derives the limit from the available memory.
        queued_max_request_bytes: i64 = long("queued.max.request.bytes").default("-1"),
    }
}

settings! {
    /// Fetch requests of consumers.
    pub struct FetchSettings {
        /// The maximum size of a fetch response. The first batch is returned even if it is larger.
        max_bytes: i32 = int("fetch.max.bytes").default("57671680").at_least(1_024),
        /// How many incremental fetch sessions the broker can cache.
        max_sessions: usize = int("max.incremental.fetch.session.cache.slots").default("1000").at_least(0),
        /// The class that selects the replica that a consumer fetches from: LeaderSelector, or RackAwareReplicaSelector
        /// for follower fetching.
        replica_selector: ReplicaSelector = text("replica.selector.class"),
    }
}

impl FetchSettings {
    /// Whether consumers are redirected to a replica in their rack.
    pub fn redirects_to_nearest_replica(&self) -> bool {
        self.replica_selector == ReplicaSelector::RackAware
    }
}

/// Limits by address or host name.
impl SettingType for BTreeMap<String, usize> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Self, InvalidSetting> {
        let items = split_list(&read.text(name));
        items
            .iter()
            .map(|item| host_limit(item).ok_or_else(|| invalid(name, item, "a list of host:count")))
            .collect()
    }
}

/// Parses `host:count`.
fn host_limit(item: &str) -> Option<(String, usize)> {
    let (host, count) = item.rsplit_once(':')?;
    // As in Kafka, the count is a number of 32 bits.
    let count = count.trim().parse::<i32>().ok().and_then(|count| usize::try_from(count).ok())?;
    Some((host.trim().to_owned(), count)).filter(|(host, _)| is_host(host))
}

/// The replica from which a consumer reads (KIP-392).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaSelector {
    Leader,
    /// A replica in the rack of the consumer, if there is one in sync.
    RackAware,
}

/// Kafka can load any class. Only its built-in ones are supported.
impl SettingType for ReplicaSelector {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<ReplicaSelector, InvalidSetting> {
        const LEADER: &str = "org.apache.kafka.common.replica.LeaderSelector";
        const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
        match &*read.text(name) {
            "" | LEADER => Ok(ReplicaSelector::Leader),
            RACK_AWARE => Ok(ReplicaSelector::RackAware),
            class => Err(conflict(name, format!("{name} is {class}: expected {LEADER} or {RACK_AWARE}"))),
        }
    }
}
