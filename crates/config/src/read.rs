//! Typed access to settings, and the ones that several keys define.

use std::path::{Path, PathBuf};

use super::broker::{BrokerHeartbeats, Roles};
use super::check::{InvalidSetting, Value};
use super::describe::effective;
use super::key::Scope;
use super::keys;
use super::layers::{Layers, Overrides};
use super::listeners::{HostPort, conflict};
use crate::BrokerId;

/// Heartbeat intervals per session timeout, so that one late heartbeat does not end a session.
const HEARTBEATS_PER_SESSION: i32 = 4;
const MIN_HEARTBEAT_MS: i32 = 25;

/// An item of `controller.quorum.voters`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumVoter {
    pub id: BrokerId,
    pub address: HostPort,
}

/// Reads the settings of a broker or, with its own values, those of a topic or group. Every key read here has a type
/// in the table, and numbers and flags have a default. Each value was checked against its type, so other cases are
/// `unreachable`. A test reads every key.
pub(super) struct ConfigReader<'a> {
    pub layers: &'a Layers,
    /// The own values of a topic or group.
    pub own: Option<(Scope, &'a Overrides)>,
}

impl ConfigReader<'_> {
    pub fn of(layers: &Layers) -> ConfigReader<'_> {
        ConfigReader { layers, own: None }
    }

    fn value(&self, name: &'static str) -> Option<Value> {
        match self.own {
            Some((scope, overrides)) => effective(self.layers, keys::find(scope, name)?, overrides),
            None => self.layers.own_value(name),
        }
    }

    pub fn is_set(&self, name: &'static str) -> bool {
        self.layers.is_set(name)
    }

    pub fn long(&self, name: &'static str) -> i64 {
        self.optional_long(name).unwrap_or_else(|| unreachable!("{name} is a number with a default"))
    }

    pub(crate) fn optional_long(&self, name: &'static str) -> Option<i64> {
        match self.value(name) {
            Some(Value::Number(number)) => Some(number),
            _ => None,
        }
    }

    /// The table limits the range to 32 bits.
    pub fn int(&self, name: &'static str) -> i32 {
        self.long(name) as i32
    }

    pub fn ratio(&self, name: &'static str) -> f64 {
        match self.value(name) {
            Some(Value::Ratio(ratio)) => ratio,
            _ => unreachable!("{name} is a ratio with a default"),
        }
    }

    pub fn flag(&self, name: &'static str) -> bool {
        matches!(self.value(name), Some(Value::Bool(true)))
    }

    pub fn list(&self, name: &'static str) -> Vec<String> {
        match self.value(name) {
            Some(Value::List(items)) => items,
            _ => Vec::new(),
        }
    }

    /// Empty if unset.
    pub fn text(&self, name: &'static str) -> String {
        self.value(name).map(|value| value.to_string()).unwrap_or_default()
    }

    /// `None` if unset or empty.
    pub(crate) fn optional_text(&self, name: &'static str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// By default the metadata is in the first log directory.
    pub fn metadata_log_dir(&self, working_dir: &Path, log_dirs: &[PathBuf]) -> PathBuf {
        let own = self.optional_text("metadata.log.dir").map(|dir| working_dir.join(dir));
        own.or_else(|| log_dirs.first().cloned()).unwrap_or_default()
    }

    /// The heartbeat interval and the session timeout of brokers. If only one of them is set, the other adapts to it.
    pub fn heartbeats(&self) -> BrokerHeartbeats {
        let interval = "broker.heartbeat.interval.ms";
        let session = "broker.session.timeout.ms";
        let every = self.int(interval);
        let timeout = self.int(session);
        let (interval_ms, session_timeout_ms) = match (self.is_set(interval), self.is_set(session)) {
            (true, false) => (every, timeout.max(every.saturating_mul(HEARTBEATS_PER_SESSION))),
            (false, true) => (every.min((timeout / HEARTBEATS_PER_SESSION).max(MIN_HEARTBEAT_MS)), timeout),
            _ => (every, timeout),
        };
        BrokerHeartbeats { interval_ms, session_timeout_ms }
    }

    pub fn node_id(&self) -> Result<BrokerId, InvalidSetting> {
        let node = self.int("node.id");
        let broker = self.int("broker.id");
        match (self.is_set("node.id"), self.is_set("broker.id") && broker >= 0) {
            (true, true) if node != broker => Err(conflict(
                "broker.id",
                format!("broker.id is {broker} and node.id is {node}: they must be equal"),
            )),
            (false, true) => Ok(BrokerId(broker)),
            _ => Ok(BrokerId(node)),
        }
    }

    pub fn roles(&self) -> Result<Roles, InvalidSetting> {
        let roles = self.list("process.roles");
        let has = |role: &str| roles.iter().any(|item| item == role);
        if roles.is_empty() {
            Err(conflict(
                "process.roles",
                "process.roles is empty: expected broker, controller or both".into(),
            ))
        } else {
            Ok(Roles { broker: has("broker"), controller: has("controller") })
        }
    }

    /// The names in `listeners`, unchanged.
    pub(crate) fn listener_names(&self) -> Vec<String> {
        let name = |item: &String| item.split_once("://").map(|(name, _)| name.to_owned());
        self.list("listeners").iter().filter_map(name).collect()
    }

    /// `log.dirs`, else `log.dir`, as absolute paths.
    pub fn log_dirs(&self, working_dir: &Path) -> Result<Vec<PathBuf>, InvalidSetting> {
        let name = if self.is_set("log.dirs") { "log.dirs" } else { "log.dir" };
        let dirs: Vec<_> = self.list(name).iter().map(|dir| working_dir.join(dir)).collect();
        let twice = dirs.iter().enumerate().find(|(at, dir)| dirs[..*at].contains(dir));
        match (self.list(name).iter().any(String::is_empty) || dirs.is_empty(), twice) {
            (true, _) => Err(conflict(name, format!("{name}: a directory name is empty"))),
            (_, Some((_, dir))) => Err(conflict(name, format!("{name} lists {} twice", dir.display()))),
            _ => Ok(dirs),
        }
    }
}

/// Parses an address to connect to. The host must not be a wildcard address.
pub(super) fn dialable(text: &str) -> Option<HostPort> {
    HostPort::parse_bootstrap(text).filter(|address| !["", "0.0.0.0", "::"].contains(&address.host.as_str()))
}

pub(super) fn invalid(name: &str, item: &str, expected: &str) -> InvalidSetting {
    InvalidSetting::Value { name: name.into(), value: item.into(), expected: expected.into() }
}
