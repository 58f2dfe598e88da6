//! Selects log lines by `RUST_LOG`.

pub(crate) mod levels;

pub use levels::allow_changes;

use common::audit::AUDIT_TARGET;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// `raft` logs the failures of openraft itself.
const DEFAULT: &str = "info,openraft=off";

/// The target under which Kafka logs denied requests. It selects those events of the audit log.
const AUTHORIZER_TARGET: &str = "authorizer";

/// The directives with which the process starts.
pub fn from_env() -> String {
    let filter = std::env::var(EnvFilter::DEFAULT_ENV).map(|filter| with_audit(&filter));
    filter.ok().filter(|filter| EnvFilter::try_new(filter).is_ok()).unwrap_or_else(|| DEFAULT.into())
}

/// Enables the audit log unless a directive names it, or turns off the whole log.
fn with_audit(filter: &str) -> String {
    let directives = || filter.split(',').map(str::trim);
    let general = directives().rev().find_map(|directive| directive.parse::<LevelFilter>().ok());
    // A general level such as `debug` does not add the accesses.
    let mut added =
        if general == Some(LevelFilter::OFF) { String::new() } else { format!("{AUDIT_TARGET}=info,") };
    for (target, level) in directives().filter_map(|directive| directive.split_once('=')) {
        if target == AUTHORIZER_TARGET {
            added += &format!("{AUDIT_TARGET}[{{denied}}]={level},");
        }
    }
    added + filter
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_filter_that_names_the_audit_log_or_the_authorizer_changes_it() {
        use tracing::{Level, event_enabled};
        use tracing_subscriber::layer::SubscriberExt;
        // A change of a topic, a login, a denial, an access.
        for (filter, expected) in [
            ("info", [true, true, true, false]),
            ("warn,drave=error", [true, true, true, false]),
            ("trace", [true, true, true, false]),
            ("info,audit=debug", [true; 4]),
            ("info,audit=off", [false; 4]),
            ("off", [false; 4]),
            ("info,authorizer=off", [true, true, false, false]),
        ] {
            let subscriber = tracing_subscriber::registry().with(EnvFilter::new(with_audit(filter)));
            let enabled = tracing::subscriber::with_default(subscriber, || {
                [
                    event_enabled!(target: AUDIT_TARGET, Level::INFO, change, topic),
                    event_enabled!(target: AUDIT_TARGET, Level::INFO, login),
                    event_enabled!(target: AUDIT_TARGET, Level::INFO, denied),
                    common::audit::records_access(),
                ]
            });
            assert_eq!(enabled, expected, "{filter}");
        }
    }
}
