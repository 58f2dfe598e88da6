//! Settings of metrics, health checks and the console.

use super::{RemoteConsoleSettings, SchemaRegistrySettings, SettingType, settings};
use crate::key::{Key, int, list, long, text};
use crate::read::{ConfigReader, dialable, invalid};
use crate::{HostPort, HttpAddress, InvalidSetting};
use std::time::Duration;

settings! {
    /// Metrics, health checks and the console of this node.
    pub struct MonitoringSettings {
        /// The HTTP listeners for metrics, health checks and the console, as host:port. An empty host means all
        /// interfaces; an empty list disables HTTP.
        listeners: HttpListeners = list("drave.http.listeners").default("127.0.0.1:9404"),
        /// Whether the web console is accessible from this machine only (local), from any machine (true), or not at all
        /// (false).
        console: ConsoleAccess = text("drave.console.enable").default("local").any_case(&["local", "true", "false"]),
        /// A node that leads more than this number of partitions exports per-topic instead of per-partition metrics.
        /// It also limits the lag metrics of groups without consumers.
        max_partitions: usize = int("drave.metrics.max.partitions").default("2000").at_least(0),
        /// How long after its start a node fails /health/ready while its replicas are catching up; -1 means no limit.
        ready_timeout: Option<Duration> = long("drave.health.ready.timeout.ms").default("600000").at_least(-1),
        /// An extra line to log when the node is ready, for tools that wait for another server's startup message.
        ready_message: Option<String> = text("drave.ready.message"),
        /// The listeners for Amazon SQS clients, as host:port, usually on port 9324. An empty host means all
        /// interfaces; an empty list disables the SQS protocol.
        sqs_listeners: HttpListeners = list("drave.sqs.listeners").default(""),
    }
    with {
        remote_console: RemoteConsoleSettings,
        schema_registry: SchemaRegistrySettings,
    }
}

settings! {
    /// Metrics that clients send (KIP-714).
    pub struct TelemetrySettings {
        /// The http or https URL of the OTLP receiver to which client metrics are forwarded. If not set, no metrics are
        /// requested from clients.
        receiver: Option<HttpAddress> = text("drave.client.telemetry.receiver"),
        /// Whether clients report counters as deltas or as cumulative totals. Prometheus requires cumulative.
        temporality: Temporality = text("drave.client.telemetry.temporality")
            .default("delta")
            .one_of(&["cumulative", "delta"]),
        /// The maximum size of a client's metrics payload, after compression.
        max_bytes: usize = int("telemetry.max.bytes").default("1048576").at_least(1),
    }
}

impl TelemetrySettings {
    /// Whether clients send the growth of their counters.
    pub fn has_deltas(&self) -> bool {
        self.temporality == Temporality::Delta
    }
}

/// Addresses to listen on. An empty host means all interfaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListeners(pub Vec<HostPort>);

impl SettingType for HttpListeners {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<HttpListeners, InvalidSetting> {
        let address = |item: &String| match item.strip_prefix(':') {
            Some(port) => port.parse().ok().map(|port| HostPort { host: String::new(), port }),
            // Ignoring `https://` would serve plain HTTP.
            None => dialable(item).filter(|_| !item.contains("://")),
        };
        let items = read.list(name);
        let given = items.iter().filter(|item| !item.is_empty());
        let addresses =
            given.map(|item| address(item).ok_or_else(|| invalid(name, item, "a list of host:port")));
        addresses.collect::<Result<_, _>>().map(HttpListeners)
    }
}

impl SettingType for Option<HttpAddress> {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Option<HttpAddress>, InvalidSetting> {
        HttpAddress::read(read, name, "/v1/metrics")
    }
}

/// The machines from which browsers can open the console.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsoleAccess {
    None,
    Local,
    All,
}

impl SettingType for ConsoleAccess {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<ConsoleAccess, InvalidSetting> {
        Ok(match &*read.text(name).to_ascii_lowercase() {
            "true" => ConsoleAccess::All,
            "false" => ConsoleAccess::None,
            _ => ConsoleAccess::Local,
        })
    }
}

/// The values of counters that clients send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Temporality {
    /// Since the start of the client.
    Cumulative,
    /// Since the last metrics.
    Delta,
}

impl SettingType for Temporality {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<Temporality, InvalidSetting> {
        let is_cumulative = read.text(name) == "cumulative";
        Ok(if is_cumulative { Temporality::Cumulative } else { Temporality::Delta })
    }
}
