//! The log levels that administrators change at run time, until the process ends.
//!
//! Every logger stands for a prefix of Drave's own modules. A change therefore reaches neither the audit log, nor
//! libraries, whose debug lines can contain secrets.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use storage::sync::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{EnvFilter, reload};

/// Kafka's name for the logger from which all others inherit.
const ROOT: &str = "root";
/// The beginning of the names of most packages.
const ROOT_TARGET: &str = "drave";
/// The other packages that log.
const UNPREFIXED: [&str; 5] = ["raft", "schedule", "share", "storage", "tiered"];
/// The packages with the prefix that log, and the layers of this one.
const TARGETS: &[&str] = &[
    ROOT_TARGET,
    "drave::api",
    "drave::broker",
    "drave::console",
    "drave::http",
    "drave::monitoring",
    "drave::services",
    "drave_backup",
    "drave_common",
    "drave_coordinator",
    "drave_credentials",
    "drave_host",
    "drave_metadata",
    "drave_net",
    "drave_peer",
    "drave_replication",
    "drave_transport",
];
/// Kafka's names. The error that ends the process is written at any level.
const LEVELS: [(&str, LevelFilter); 6] = [
    ("FATAL", LevelFilter::OFF),
    ("ERROR", LevelFilter::ERROR),
    ("WARN", LevelFilter::WARN),
    ("INFO", LevelFilter::INFO),
    ("DEBUG", LevelFilter::DEBUG),
    ("TRACE", LevelFilter::TRACE),
];

static PROCESS: OnceLock<ProcessLog> = OnceLock::new();

/// The filter of the process's subscriber.
pub(crate) struct ProcessLog {
    levels: Mutex<LogLevels>,
    install: Box<dyn Fn(EnvFilter) -> Result<(), reload::Error> + Send + Sync>,
}

#[derive(Clone)]
struct LogLevels {
    /// The directives with which the process has started.
    initial: String,
    /// By target.
    changed: BTreeMap<String, LevelFilter>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum LogLevelError {
    #[error("there is no logger {0:.200}; only RUST_LOG sets the levels of the audit log and of libraries")]
    UnknownLogger(String),
    #[error("the level of logger {0} must be FATAL, ERROR, WARN, INFO, DEBUG or TRACE")]
    UnknownLevel(String),
    #[error("cannot replace the log filter: {0}")]
    Install(#[from] reload::Error),
}

/// Lets clients change the filter that `handle` refers to, which was made from the [requested](super::from_env)
/// directives `initial`.
pub fn allow_changes<S: 'static>(initial: String, handle: reload::Handle<EnvFilter, S>) {
    let levels = Mutex::new(LogLevels { initial, changed: BTreeMap::new() });
    PROCESS.get_or_init(|| ProcessLog { levels, install: Box::new(move |filter| handle.reload(filter)) });
}

pub(crate) fn parse_level(text: &str) -> Option<LevelFilter> {
    LEVELS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, level)| *level)
}

impl ProcessLog {
    /// `None` if the node runs inside another program, which owns the subscriber.
    pub(crate) fn get() -> Option<&'static ProcessLog> {
        PROCESS.get()
    }

    /// Each logger with its effective level.
    pub(crate) fn describe(&self) -> BTreeMap<String, &'static str> {
        self.levels.lock().describe()
    }

    /// Sets the levels of loggers, all or none. Without a level, a logger is reset to its state at the start.
    pub(crate) fn change(
        &self,
        changes: &[(&str, Option<&str>)],
        validate_only: bool,
    ) -> Result<(), LogLevelError> {
        let mut levels = self.levels.lock();
        let new = levels.with(changes)?;
        if !validate_only {
            (self.install)(EnvFilter::new(new.directives()))?;
            *levels = new;
        }
        Ok(())
    }
}

impl LogLevels {
    /// Of several directives for one target, the last one applies.
    fn directives(&self) -> String {
        let root = self.changed.get(ROOT_TARGET).into_iter();
        let inherited = root.flat_map(|level| UNPREFIXED.map(|target| format!("{target}={level}")));
        let changed = self.changed.iter().map(|(target, level)| format!("{target}={level}"));
        Vec::from_iter(inherited.chain([self.initial.clone()]).chain(changed)).join(",")
    }

    fn describe(&self) -> BTreeMap<String, &'static str> {
        let directives = self.directives();
        let set = Vec::from_iter(directives.split(',').filter_map(target_and_level));
        let is_own = |target: &&str| {
            target.starts_with(ROOT_TARGET) || UNPREFIXED.iter().any(|package| target.starts_with(package))
        };
        let own = set.iter().map(|(target, _)| *target).filter(is_own);
        let describe = |logger: &str| {
            let applying = set.iter().filter(|(target, _)| logger.starts_with(target));
            let level =
                applying.max_by_key(|(target, _)| target.len()).map_or(LevelFilter::OFF, |(_, level)| *level);
            let (name, _) = LEVELS.into_iter().find(|(_, known)| *known == level)?;
            Some((if logger == ROOT_TARGET { ROOT } else { logger }.to_owned(), name))
        };
        TARGETS.iter().copied().chain(UNPREFIXED).chain(own).filter_map(describe).collect()
    }

    fn with(&self, changes: &[(&str, Option<&str>)]) -> Result<LogLevels, LogLevelError> {
        let (loggers, mut new) = (self.describe(), self.clone());
        for &(logger, level) in changes {
            if !loggers.contains_key(logger) {
                return Err(LogLevelError::UnknownLogger(logger.into()));
            }
            let target = if logger == ROOT { ROOT_TARGET } else { logger };
            match level.map(parse_level) {
                Some(Some(level)) => new.changed.insert(target.into(), level),
                Some(None) => return Err(LogLevelError::UnknownLevel(logger.into())),
                None => new.changed.remove(target),
            };
        }
        Ok(new)
    }
}

/// A general level has the empty target. `None` for a directive that selects by span or field.
fn target_and_level(directive: &str) -> Option<(&str, LevelFilter)> {
    let directive = Some(directive.trim()).filter(|it| !it.is_empty() && !it.contains('['))?;
    match directive.split_once('=') {
        Some((target, level)) => Some((target, level.parse().ok()?)),
        None => Some(directive.parse().map_or((directive, LevelFilter::TRACE), |level| ("", level))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::audit::{AUDIT_TARGET, records_access};
    use tracing::{Level, event_enabled};
    use tracing_subscriber::layer::SubscriberExt;

    fn started(initial: &str) -> LogLevels {
        LogLevels { initial: initial.into(), changed: BTreeMap::new() }
    }

    #[test]
    fn a_logger_inherits_its_level_unless_it_has_one() {
        let shown = |levels: &LogLevels| {
            ["root", "drave_net", "drave_peer", "drave_peer::service"].map(|logger| levels.describe()[logger])
        };
        let initial = started("warn,openraft=off,drave_peer::service,drave_net[{id}]=debug");
        assert_eq!(shown(&initial), ["WARN", "WARN", "WARN", "TRACE"]);
        let changes =
            [("root", Some("debug")), ("drave_net", Some("FATAL")), ("drave_peer::service", Some("INFO"))];
        let changed = initial.with(&changes).unwrap();
        assert_eq!(shown(&changed), ["DEBUG", "FATAL", "DEBUG", "INFO"]);
        let reset = changed.with(&changes.map(|(logger, _)| (logger, None))).unwrap();
        assert_eq!(shown(&reset), shown(&initial));
        assert!(matches!(
            initial.with(&[("root", Some("info,audit=off"))]),
            Err(LogLevelError::UnknownLevel(_))
        ));
    }

    #[test]
    fn packages_without_the_prefix_follow_the_root_too() {
        let shown = started("info,raft=warn").with(&[("root", Some("DEBUG"))]).unwrap().describe();
        assert_eq!([shown["storage"], shown["raft"]], ["DEBUG", "WARN"]);
    }

    #[test]
    fn each_logger_has_the_name_under_which_its_package_is_compiled() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
        let is_renamed = |package: &str| {
            let manifest =
                |dir: &str| std::fs::read_to_string(root.join(dir).join(package).join("Cargo.toml"));
            let manifest = manifest("crates").or_else(|_| manifest(".")).expect(package);
            manifest.contains(&format!("\nname = \"{package}\"\n"))
        };
        assert!(UNPREFIXED.into_iter().all(is_renamed));
        assert!(!TARGETS.iter().filter_map(|target| target.strip_prefix("drave_")).any(is_renamed));
        for module in TARGETS.iter().filter_map(|target| target.strip_prefix("drave::")) {
            assert!(root.join("src").join(module).is_dir(), "{module}");
        }
    }

    #[test]
    fn no_change_reaches_the_audit_log_or_a_library() {
        let initial = started("info,openraft=off,audit=info");
        for logger in ["audit", "a", "", "openraft", "drave_net=off,audit"] {
            assert!(matches!(initial.with(&[(logger, Some("FATAL"))]), Err(LogLevelError::UnknownLogger(_))));
        }
        for (level, is_own_enabled) in [("FATAL", false), ("TRACE", true)] {
            let filter = EnvFilter::new(initial.with(&[("root", Some(level))]).unwrap().directives());
            let enabled =
                tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
                    [
                        event_enabled!(target: "drave_net::accept", Level::DEBUG),
                        event_enabled!(target: AUDIT_TARGET, Level::INFO),
                        records_access(),
                        event_enabled!(target: "hyper", Level::DEBUG),
                    ]
                });
            assert_eq!(enabled, [is_own_enabled, true, false, false], "{level}");
        }
    }
}
