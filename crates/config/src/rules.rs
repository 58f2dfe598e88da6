//! Constraints between broker settings.

use super::check::{InvalidSetting, Value};
use super::key::Scope;
use super::layers::Layers;
use super::listeners::conflict;
use super::read::ConfigReader;
use super::settings::ControllerSettings;
use super::validate::GROUP_BOUNDS;
use super::{keys, unenforced};

/// Pairs in which the first value must not exceed the second.
const ORDERED: &[(&str, &str)] = &[
    ("log.cleaner.min.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms"),
    ("group.share.max.size", "group.share.max.share.sessions"),
];

/// Pairs that are checked only if the second value is set, as its default differs from Kafka's.
const ORDERED_IF_SET: &[(&str, &str)] = &[
    ("replica.fetch.wait.max.ms", "replica.lag.time.max.ms"),
    ("replica.fetch.wait.max.ms", "replica.socket.timeout.ms"),
];

/// Pairs in which the first value must be less than the second.
const LESS: &[(&str, &str)] = &[
    ("group.consumer.heartbeat.interval.ms", "group.consumer.session.timeout.ms"),
    ("group.share.heartbeat.interval.ms", "group.share.session.timeout.ms"),
    ("group.streams.heartbeat.interval.ms", "group.streams.session.timeout.ms"),
];

/// Checks all constraints.
pub(super) fn check(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let static_layers = Layers { fixed: read.layers.fixed.clone(), ..Layers::default() };
    check_static(&ConfigReader::of(&static_layers))?;
    retention(read)?;
    memory(read)?;
    ORDERED.iter().try_for_each(|(less, more)| ordered(read, less, more))?;
    let set = ORDERED_IF_SET.iter().filter(|(_, more)| read.is_set(more));
    set.into_iter().try_for_each(|(less, more)| ordered(read, less, more))?;
    heartbeats(read)?;
    idle_connections(read)?;
    connections(read)?;
    early_listeners(read)?;
    auto_join(read)?;
    voters(read)
}

/// Constraints on the static configuration only. A dynamic value that violates them must not invalidate all other
/// dynamic values.
fn check_static(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    zookeeper(read)?;
    cordoned(read)?;
    unenforced::check_fixed(&read.layers.fixed, &read.listener_names())?;
    groups(read)?;
    cleaner(read)
}

pub(super) fn ordered(
    read: &ConfigReader<'_>,
    less: &'static str,
    more: &'static str,
) -> Result<(), InvalidSetting> {
    match (read.long(less), read.long(more)) {
        (low, high) if low > high => Err(disordered(read, less, low, "more than", more, high)),
        _ => Ok(()),
    }
}

fn less(read: &ConfigReader<'_>, less: &'static str, more: &'static str) -> Result<(), InvalidSetting> {
    match (read.long(less), read.long(more)) {
        (low, high) if low >= high => Err(disordered(read, less, low, "not less than", more, high)),
        _ => Ok(()),
    }
}

/// The error names a key that was set, rather than one with its default.
fn disordered(
    read: &ConfigReader<'_>,
    less: &'static str,
    low: i64,
    how: &str,
    more: &'static str,
    high: i64,
) -> InvalidSetting {
    let name = if read.is_set(less) { less } else { more };
    conflict(name, format!("{less} is {low}, {how} {more}, which is {high}"))
}

/// Refuses the configuration of a broker in ZooKeeper mode: each broker would start a cluster of its own.
fn zookeeper(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let name = "zookeeper.connect";
    let is_given = read.layers.fixed.get(name).is_some_and(|value| !value.trim().is_empty());
    if is_given && !read.is_set("process.roles") {
        Err(conflict(
            name,
            format!(
                "{name}: ZooKeeper is not supported; set process.roles and controller.quorum.voters instead"
            ),
        ))
    } else {
        Ok(())
    }
}

/// `cordoned.log.dirs` is `*` or some of the log directories.
pub(super) fn cordoned(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let name = crate::CORDONED_LOG_DIRS;
    let cordoned = read.list(name);
    let dirs = read.list(if read.is_set("log.dirs") { "log.dirs" } else { "log.dir" });
    let why = match cordoned.iter().find(|dir| !dirs.contains(dir)) {
        None => return Ok(()),
        Some(all) if all == "*" && cordoned.len() == 1 => return Ok(()),
        Some(all) if all == "*" => {
            format!("{name}: * means all directories and cannot be combined with other values")
        }
        Some(other) => format!("{name}: {other} is not in log.dirs"),
    };
    Err(conflict(name, why))
}

pub(super) fn groups(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    if !read.list("group.coordinator.rebalance.protocols").iter().any(|protocol| protocol == "classic") {
        let name = "group.coordinator.rebalance.protocols";
        return Err(conflict(name, format!("{name} must contain classic")));
    }
    if read.list("group.consumer.assignors").is_empty() {
        let name = "group.consumer.assignors";
        return Err(conflict(name, format!("{name} is empty: expected uniform, range or both")));
    }
    if read.list("group.share.assignors").len() != 1 {
        let name = "group.share.assignors";
        return Err(conflict(name, format!("{name} must contain exactly one assignor")));
    }
    for (name, least, most) in GROUP_BOUNDS {
        let Some(value) = keys::find(Scope::Group, name).and_then(|key| key.broker) else { continue };
        if !least.is_empty() {
            ordered(read, least, value)?;
        }
        if !most.is_empty() {
            ordered(read, value, most)?;
        }
    }
    LESS.iter().try_for_each(|(low, high)| less(read, low, high))
}

/// Checks that the heartbeat interval is less than the session timeout. On a node with only one role, one of them has
/// no effect.
fn heartbeats(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let roles = read.roles()?;
    let heartbeats = read.heartbeats();
    let interval = heartbeats.interval_ms;
    let session = heartbeats.session_timeout_ms;
    if roles.broker && roles.controller && interval >= session {
        let less = "broker.heartbeat.interval.ms";
        let more = "broker.session.timeout.ms";
        Err(disordered(read, less, interval.into(), "not less than", more, session.into()))
    } else {
        Ok(())
    }
}

/// A negative `connections.max.idle.ms` means no limit.
fn idle_connections(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    match read.long("connections.max.idle.ms") {
        0.. => less(read, "connection.failed.authentication.delay.ms", "connections.max.idle.ms"),
        _ => Ok(()),
    }
}

/// Checks the buffer size of each cleaner thread.
pub(super) fn cleaner(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    const MIN_BUFFER: i64 = 1 << 20;
    let buffer = "log.cleaner.dedupe.buffer.size";
    let threads = "log.cleaner.threads";
    let bytes = read.long(buffer);
    let count = read.long(threads);
    if bytes / count <= MIN_BUFFER {
        Err(conflict(
            buffer,
            format!(
                "{buffer} is {bytes}: expected more than {MIN_BUFFER} for each of {threads}, which is {count}"
            ),
        ))
    } else {
        Ok(())
    }
}

/// Refuses a retention time of 0, with which no record could be read.
pub(super) fn retention(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let zero = read.layers.family_value("log.retention.ms") == Some(Value::Number(0));
    let set = ["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
    match set.into_iter().find(|name| zero && read.is_set(name)) {
        Some(name) => {
            Err(conflict(name, format!("{name} is 0: expected -1 for no limit, or a positive duration")))
        }
        None => Ok(()),
    }
}

/// The memory for all requests must be sufficient for a single one.
fn memory(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let queued = read.long("queued.max.request.bytes");
    let request = read.long("socket.request.max.bytes");
    if queued > 0 && queued < request {
        Err(conflict(
            "queued.max.request.bytes",
            format!(
                "queued.max.request.bytes is {queued}, less than socket.request.max.bytes, which is {request}"
            ),
        ))
    } else {
        Ok(())
    }
}

pub(super) fn connections(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let name = "max.connections.per.ip";
    if read.int(name) == 0 && read.text("max.connections.per.ip.overrides").is_empty() {
        Err(conflict(name, format!("{name} is 0 and {name}.overrides is empty: no client could connect")))
    } else {
        Ok(())
    }
}

fn early_listeners(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let name = "early.start.listeners";
    let known = read.listener_names();
    match read
        .list(name)
        .iter()
        .find(|listener| !known.iter().any(|name| name.eq_ignore_ascii_case(listener)))
    {
        Some(unknown) => Err(conflict(name, format!("{name}: {unknown} is not in listeners"))),
        None => Ok(()),
    }
}

fn auto_join(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let name = "controller.quorum.auto.join.enable";
    if read.flag(name) && !read.roles()?.controller {
        return Err(conflict(
            name,
            format!("{name} is true, but this node does not have the controller role"),
        ));
    }
    Ok(())
}

/// If `controller.quorum.voters` is set, it must list this node exactly if this node is a controller. A node without
/// the controller role needs the address of a controller.
fn voters(read: &ConfigReader<'_>) -> Result<(), InvalidSetting> {
    let ControllerSettings { voters, bootstrap_servers, auto_join, .. } = ControllerSettings::read(read)?;
    let id = read.node_id()?;
    let roles = read.roles()?;
    let is_listed = voters.iter().any(|voter| voter.id == id);
    let name = "controller.quorum.voters";
    let why = match roles.controller {
        false if voters.is_empty() && bootstrap_servers.is_empty() => {
            format!("{name} is not set: a node without the controller role needs the address of a controller")
        }
        false if is_listed => {
            format!("{name}: {id} is the node.id of this node, which does not have the controller role")
        }
        // An unlisted controller never forms a cluster. With auto-join, it waits for the listed ones and joins them.
        true if !voters.is_empty() && !is_listed && !auto_join => {
            format!("{name} does not list this controller: node.id is {id}")
        }
        _ => return Ok(()),
    };
    Err(conflict(name, why))
}
