//! Selects log lines by `RUST_LOG`. Filters name modules, so those that name a released path also apply to its new one.

pub(crate) mod levels;

pub use levels::allow_changes;

use common::audit::AUDIT_TARGET;
use common::sorting::SharedSort;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

/// `raft` logs the failures of openraft itself.
const DEFAULT: &str = "info,openraft=off";

/// Modules that log in a release, and the modules that write those lines now. A row includes the submodules.
const MOVED: &[(&str, &str)] = &[
    ("drave::services::auto_create", "drave::services::topics::auto_create"),
    ("drave::services::backup", "drave_backup"),
    ("drave::services::markers", "drave::services::transactions::markers"),
    ("drave::services::metadata_wait", "drave_host::metadata_wait"),
    ("drave::services::protections", "drave::services::access::node_security"),
    ("drave::services::share_state", "drave::services::share_groups::share_state"),
    ("drave::services::share_work", "drave::services::share_groups::share_work"),
    ("drave::services::topics::metadata_wait", "drave_host::metadata_wait"),
    ("drave_replication::partition::reconcile::set_aside", "drave_replication::partition::reconcile::stray"),
    ("drave_transport::sasl::kerberos::initiator", "drave_credentials::sasl::kerberos::initiator"),
    ("drave_transport::tls::authority", "drave_credentials::authority"),
    ("drave_transport::tls::key_store", "drave_credentials::key_store"),
];

/// Released targets whose lines are audit events now, and the fields that select those events.
const AUDITED: &[(&str, &str)] =
    &[("authorizer", "denied"), ("drave::api::topic_log", "topic"), ("drave::http::login", "login")];

/// The directives with which the process starts.
pub fn from_env() -> String {
    translate(&requested(), MOVED)
}

/// Like [`from_env`], without the copies for moved modules.
pub fn requested() -> String {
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
        if let Some((_, field)) = AUDITED.iter().find(|(old, _)| *old == target) {
            added += &format!("{AUDIT_TARGET}[{{{field}}}]={level},");
        }
    }
    added + filter
}

/// Repeats each directive, `target[span{field=value}]=level`, for the modules that have moved out of its target.
///
/// A target is any prefix of a path. The longest one that matches wins, and of equal ones the last. The copies are
/// therefore sorted by the length of their original target, and precede the directives that the user has written.
fn translate(filter: &str, moved: &[(&str, &str)]) -> String {
    let mut directives: Vec<_> = filter.split(',').map(split_target).collect();
    directives.shared_sort_by_key(|(target, _)| target.len());
    let mut copies = String::new();
    for (target, rest) in directives {
        for (old, new) in moved {
            if old.starts_with(target) && !new.starts_with(target) {
                copies.extend([*new, rest, ","]);
            } else if let Some(submodule) = target.strip_prefix(old).filter(|it| it.starts_with("::")) {
                copies.extend([*new, submodule, rest, ","]);
            }
        }
    }
    copies + filter
}

fn split_target(directive: &str) -> (&str, &str) {
    directive.split_at(directive.find(['[', '=']).unwrap_or(directive.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    const EXAMPLE: &[(&str, &str)] = &[("a::old", "a::new")];

    #[test]
    fn directives_that_no_move_affects_are_unchanged() {
        for filter in ["", DEFAULT, "a=debug,", "a::new=off", "a::older=off", "[span{id=1}]=trace"] {
            assert_eq!(translate(filter, EXAMPLE), filter);
        }
    }

    #[test]
    fn a_copy_keeps_the_span_the_fields_and_the_level() {
        for rest in ["", "=debug", "[span]", "[{id}]=off", "[span{path=a::old}]=trace"] {
            for target in ["a::old", "a::o"] {
                let filter = format!("warn,{target}{rest}");
                assert_eq!(translate(&filter, EXAMPLE), format!("a::new{rest},{filter}"));
            }
        }
    }

    #[test]
    fn a_submodule_moves_with_its_parent() {
        assert_eq!(translate("a::old::jobs=off", EXAMPLE), "a::new::jobs=off,a::old::jobs=off");
    }

    #[test]
    fn the_most_specific_directive_wins() {
        for filter in [
            "a::old=debug,a::o=off",
            "a::o=off,a::old=debug",
            "a::old=off,a::old=debug",
            "a::new=debug,a::old=off",
        ] {
            let parsed = EnvFilter::try_new(translate(filter, EXAMPLE)).unwrap().to_string().to_lowercase();
            assert!(parsed.contains("a::new=debug") && !parsed.contains("a::new=off"), "{filter}: {parsed}");
        }
    }

    #[test]
    fn only_a_filter_that_names_the_audit_log_or_its_predecessors_changes_it() {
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
            ("info,drave::api::topic_log=warn", [false, true, true, false]),
            ("off,drave::http::login=info", [false, true, false, false]),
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

    #[test]
    fn the_new_modules_exist() {
        for (_, new) in MOVED {
            let (package, module) = new.split_once("::").unwrap_or((new, "lib"));
            let package =
                package.strip_prefix("drave_").map_or(String::new(), |name| format!("crates/{name}"));
            let path = Path::new(env!("CARGO_MANIFEST_DIR"))
                .join(package)
                .join("src")
                .join(module.replace("::", "/"));
            assert!(path.is_dir() || path.with_extension("rs").is_file(), "{new}");
        }
    }
}
