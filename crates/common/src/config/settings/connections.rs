//! Settings of connections with clients.

use super::{SettingType, settings};
use crate::config::InvalidSetting;
use crate::config::check::split_list;
use crate::config::key::{Key, int, long, text};
use crate::config::listeners::{conflict, is_host};
use crate::config::read::{ConfigReader, invalid};
use std::collections::BTreeMap;
use std::time::Duration;

settings! {
    /// Connections with clients, and the memory for their requests.
    pub struct SocketSettings {
        /// The largest request that is accepted; a larger one closes its connection.
        request_max_bytes: usize = int("socket.request.max.bytes").default("104857600").at_least(1),
        /// The send buffer of a client connection; with -1 the kernel adapts it.
        send_buffer_bytes: i32 = int("socket.send.buffer.bytes").default("-1"),
        /// The receive buffer of a client connection; with -1 the kernel adapts it.
        receive_buffer_bytes: i32 = int("socket.receive.buffer.bytes").default("-1"),
        /// The number of connections that may wait to be accepted.
        listen_backlog: i32 = int("socket.listen.backlog.size").default("1024").at_least(1),
        /// The time after which a connection without requests is closed; a negative value means never.
        max_idle: Option<Duration> = long("connections.max.idle.ms").default("600000"),
        /// The number of open connections; the listener of brokers is exempt if there are others.
        max_connections: usize = int("max.connections").default("2147483647").at_least(0),
        /// The number of open connections from one IP address.
        max_connections_per_ip: usize = int("max.connections.per.ip").default("2147483647").at_least(0),
        /// Other limits for single hosts, as host:count.
        max_connections_per_ip_overrides: BTreeMap<String, usize> = text("max.connections.per.ip.overrides")
            .default(""),
        /// The bytes of requests that are held in memory at a time; -1 derives a limit from the available memory.
        queued_max_request_bytes: i64 = long("queued.max.request.bytes").default("-1"),
    }
}

settings! {
    /// Fetch requests of consumers.
    pub struct FetchSettings {
        /// The largest fetch response; only its first batch may exceed it.
        max_bytes: i32 = int("fetch.max.bytes").default("57671680").at_least(1_024),
        /// The number of incremental fetch sessions that are kept.
        max_sessions: usize = int("max.incremental.fetch.session.cache.slots").default("1000").at_least(0),
        /// The class that chooses the replica from which a consumer reads: LeaderSelector or RackAwareReplicaSelector.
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
