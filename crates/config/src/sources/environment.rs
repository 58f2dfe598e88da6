//! Settings from environment variables, with the names that container images of Kafka use.
//!
//! ```text
//!   apache/kafka, confluentinc/cp-kafka   KAFKA_LOG_RETENTION_MS
//!   bitnami/kafka                         KAFKA_CFG_LOG_RETENTION_MS
//! ```
//! The images write the values to a properties file, in which `\n` is a line end and `\"` a quotation mark. Earlier
//! releases took values literally, and this one does so if a value would be invalid with the escapes replaced.

use super::properties::unescape_variable;
use super::{Origin, Setting, image_secrets};
use crate::security::is_jaas;

/// The prefix of settings in the bitnami/kafka image.
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// Variables of the images and of Kafka's start scripts that look like settings. They have no effect here.
const NOT_SETTINGS: &[&str] = &[
    "KAFKA_CLIENT_LISTENER_NAME",
    "KAFKA_CLUSTER_ID",
    "KAFKA_DEBUG",
    "KAFKA_ENABLE_KRAFT",
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_LOG_LEVEL",
    "KAFKA_OPTS",
    "KAFKA_SKIP_KRAFT_STORAGE_INIT",
    "KAFKA_TLS_CLIENT_AUTH",
    "KAFKA_TLS_TYPE",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// The ends of keys for passwords and paths. Their values have no control characters.
const WITHOUT_CONTROL_CHARACTERS: [&str; 5] =
    [".password", ".secret.key", ".location", "log.dir", "log.dirs"];

/// Variables for the cluster's id in the images.
const CLUSTER_ID: [&str; 3] = ["CLUSTER_ID", "KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

const NO_USERS: &str = "not supported; set KAFKA_CFG_SASL_ENABLED_MECHANISMS, and define the users \
                        in a JAAS file specified in KAFKA_OPTS";
const NO_TLS: &str =
    "not supported; set KAFKA_CFG_SSL_KEYSTORE_LOCATION and the other KAFKA_CFG_SSL_* variables";

/// Returns the settings, sorted by key, or one error message for each invalid variable.
pub(crate) fn from_environment(variables: &[(String, String)]) -> Result<Vec<Setting>, Vec<String>> {
    let refused =
        variables.iter().filter_map(|(name, value)| Some(format!("{name}: {}", refusal(name, value)?)));
    let mut wrong: Vec<_> = refused.collect();
    let mut settings = Vec::new();
    for setting in variables.iter().filter_map(|(name, value)| read_variable(name, value)) {
        match setting {
            Ok(setting) => settings.push(setting),
            Err(why) => wrong.push(why),
        }
    }
    let bitnami =
        |origin: &Origin| matches!(origin, Origin::Environment(name) if name.starts_with(BITNAMI_PREFIX));
    settings.sort_by_key(|setting| (setting.key.clone(), bitnami(&setting.origin)));
    wrong.extend(settings.windows(2).filter_map(|pair| contradiction(&pair[0], &pair[1])));
    wrong.sort();
    if wrong.is_empty() { Ok(settings) } else { Err(wrong) }
}

/// The setting that a variable stands for. `None` if it is no setting; the error is a message.
fn read_variable(name: &str, value: &str) -> Option<Result<Setting, String>> {
    if is_service_link(name, value) {
        return None;
    }
    let secret = image_secrets::setting(name, value);
    let found = secret.or_else(|| setting_of(name, value).map(Ok))?;
    let origin = Origin::Environment(name.to_owned());
    Some(found.map(|(key, value)| Setting { key, value, origin }))
}

/// The id of the cluster. A new cluster gets it, and an existing one must have it.
pub(crate) fn cluster_id(variables: &[(String, String)]) -> Result<Option<String>, String> {
    let set = variables.iter().filter(|(name, id)| CLUSTER_ID.contains(&&**name) && !id.trim().is_empty());
    let set: Vec<_> = set.map(|(name, id)| (name, id.trim())).collect();
    match set.iter().find(|(_, id)| *id != set[0].1) {
        Some((name, _)) => {
            Err(format!("{} and {name} specify different cluster ids: remove one of them", set[0].0))
        }
        None => Ok(set.first().map(|(_, id)| (*id).to_owned())),
    }
}

/// Kubernetes adds such variables for a service with the name `kafka`: `KAFKA_PORT=tcp://…`, `KAFKA_SERVICE_HOST`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_address = ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme));
    let rest = name.strip_prefix("KAFKA_").unwrap_or_default();
    (rest == "PORT" && is_address)
        || ["SERVICE_HOST", "SERVICE_PORT"].iter().any(|known| rest.starts_with(known))
        || rest
            .strip_prefix("PORT_")
            .is_some_and(|port| port.starts_with(|digit: char| digit.is_ascii_digit()))
}

/// Converts the name of a variable to a key: `___` is a hyphen, `__` an underscore, `_` a dot.
fn key_of(name: &str) -> Option<String> {
    let rest = name.strip_prefix(BITNAMI_PREFIX).or(name.strip_prefix("KAFKA_"))?;
    if rest.is_empty() || NOT_SETTINGS.contains(&name) {
        return None;
    }
    Some(rest.to_lowercase().replace("___", "-").replace("__", "\0").replace('_', ".").replace('\0', "_"))
}

/// The key and the value of a variable.
pub(super) fn setting_of(name: &str, text: &str) -> Option<(String, String)> {
    let key = key_of(name)?;
    let value = unescape_variable(text);
    let is_literal = if key.ends_with("sasl.jaas.config") {
        // In "a\"b", the backslash belongs to the JAAS text.
        !is_jaas(&value) && is_jaas(text)
    } else {
        let is_plain = WITHOUT_CONTROL_CHARACTERS.iter().any(|end| key.ends_with(end));
        is_plain && value.contains(char::is_control)
    };
    Some((key, if is_literal { text.to_owned() } else { value }))
}

/// Refuses different values for one key, as the images disagree about their precedence. `log.dirs` is exempt, as an
/// image may itself set `KAFKA_LOG_DIRS`: the value with the prefix [`BITNAMI_PREFIX`] then takes effect.
fn contradiction(a: &Setting, b: &Setting) -> Option<String> {
    let (Origin::Environment(name), Origin::Environment(other_name)) = (&a.origin, &b.origin) else {
        return None;
    };
    let differ = a.key == b.key && a.value.trim() != b.value.trim() && a.key != "log.dirs";
    differ.then(|| format!("{name} and {other_name} set {} to different values: remove one of them", a.key))
}

/// The reason why a variable of the bitnami/kafka image is refused. Ignoring it would disable security or change the
/// node's identity.
fn refusal(name: &str, value: &str) -> Option<&'static str> {
    let value = value.trim().to_lowercase();
    let is_yes = ["yes", "true", "1"].contains(&&*value);
    // With the suffix `_FILE`, the variable names a file with the secret.
    match name.strip_suffix("_FILE").unwrap_or(name) {
        _ if value.is_empty() => None,
        "ALLOW_PLAINTEXT_LISTENER" if !is_yes => {
            Some("not supported; make sure that no listener uses PLAINTEXT, and remove this variable")
        }
        "KAFKA_ENABLE_KRAFT" if !is_yes => Some("ZooKeeper is not supported; remove this variable"),
        "KAFKA_KRAFT_BOOTSTRAP_SCRAM_USERS" if is_yes => Some(NO_USERS),
        "KAFKA_CLIENT_USERS" | "KAFKA_CLIENT_PASSWORDS" => Some(NO_USERS),
        "KAFKA_INTER_BROKER_USER" | "KAFKA_INTER_BROKER_PASSWORD" => Some(NO_USERS),
        "KAFKA_CONTROLLER_USER" | "KAFKA_CONTROLLER_PASSWORD" => Some(NO_USERS),
        "KAFKA_CERTIFICATE_PASSWORD" | "KAFKA_TLS_TRUSTSTORE" => Some(NO_TLS),
        tls if tls.starts_with("KAFKA_TLS_") && tls.ends_with("CLIENT_AUTH") && value != "none" => {
            Some(NO_TLS)
        }
        "KAFKA_NODE_ID_COMMAND" | "KAFKA_BROKER_ID_COMMAND" | "BROKER_ID_COMMAND" => {
            Some("running a command is not supported; set KAFKA_NODE_ID")
        }
        "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND" => {
            Some("running a command is not supported; set KAFKA_CONTROLLER_QUORUM_VOTERS")
        }
        _ => None,
    }
}
