//! Variables of the apache/kafka image that name files with secrets.
//!
//! ```text
//!   KAFKA_SSL_KEYSTORE_FILENAME=broker.p12           a file in /etc/kafka/secrets
//!   KAFKA_SSL_KEYSTORE_CREDENTIALS=password.txt      a file there that holds the password
//!   KAFKA_OPTS=-Djava.security.auth.login.config=F   a JAAS file
//!   KAFKA_OPTS=-Djava.security.krb5.conf=F           the Kerberos configuration
//! ```

use super::{Origin, Setting};
use crate::decode_text;
use crate::security::{JAAS_FILE, expand_properties};
use std::fs;

const DIRECTORY: &str = "/etc/kafka/secrets";
const OPTIONS: &str = "KAFKA_OPTS";
const KERBEROS_FILE: &str = "java.security.krb5.conf";

/// The key and value that the variable stands for. `None` for other variables; the error is a message.
pub(super) fn setting(name: &str, value: &str) -> Option<Result<(String, String), String>> {
    let (key, is_password) = match name {
        "KAFKA_SSL_KEYSTORE_FILENAME" => ("ssl.keystore.location", false),
        "KAFKA_SSL_TRUSTSTORE_FILENAME" => ("ssl.truststore.location", false),
        "KAFKA_SSL_KEYSTORE_CREDENTIALS" => ("ssl.keystore.password", true),
        "KAFKA_SSL_KEY_CREDENTIALS" => ("ssl.key.password", true),
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS" => ("ssl.truststore.password", true),
        _ => return None,
    };
    let path = format!("{DIRECTORY}/{}", value.trim());
    if !is_password {
        return Some(Ok((key.into(), path)));
    }
    let password = read_text(&path).map_err(|error| format!("{name}: cannot read {path}: {error}"));
    Some(password.map(|password| (key.into(), password.trim_end().to_owned())))
}

fn read_text(path: &str) -> Result<String, String> {
    let bytes = fs::read(path).map_err(|error| error.to_string())?;
    decode_text(&bytes).map_err(str::to_owned)
}

/// The names and values of `-Dname=value` among the options of a JVM.
fn java_properties(options: &str) -> impl Iterator<Item = (&str, &str)> {
    let properties = options.split_whitespace().filter_map(|word| word.strip_prefix("-D"));
    properties
        .map(|text| text.split_once('=').unwrap_or((text, "")))
        .map(|(name, value)| (name, value.trim_matches(['"', '\''])))
}

/// As in Java, the last value counts.
fn java_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    java_properties(options).filter(|(known, _)| *known == name).last().map(|(_, value)| value)
}

fn variable<'a>(variables: &'a [(String, String)], name: &str) -> Option<&'a str> {
    variables.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// The Kerberos configuration file that `KAFKA_OPTS` names.
pub fn kerberos_file() -> Option<String> {
    java_property(&std::env::var(OPTIONS).ok()?, KERBEROS_FILE).map(str::to_owned)
}

/// The content of the JAAS file, as a setting of its own, with the values of the system properties that it refers to.
pub(crate) fn jaas_file(variables: &[(String, String)]) -> Result<Option<Setting>, String> {
    let options = variable(variables, OPTIONS).unwrap_or_default();
    let Some(path) = java_property(options, JAAS_FILE) else { return Ok(None) };
    let text = read_text(path).map_err(|error| format!("{OPTIONS}: cannot read {path}: {error}"))?;
    let built_in = |name: &str| match name {
        "/" | "file.separator" => Some("/"),
        "user.home" => variable(variables, "HOME"),
        "user.name" => variable(variables, "USER"),
        "user.dir" => variable(variables, "PWD"),
        _ => None,
    };
    let value = expand_properties(&text, |name| java_property(options, name).or_else(|| built_in(name)));
    let value = value.map_err(|name| {
        format!("the JAAS file {path} refers to the system property {name}, which is not set: add -D{name}=VALUE to {OPTIONS}")
    })?;
    Ok(Some(Setting { key: JAAS_FILE.into(), value, origin: Origin::Environment(OPTIONS.into()) }))
}

/// The system properties in `KAFKA_OPTS` that nothing uses, without their values.
pub(crate) fn ignored_java_properties(variables: &[(String, String)]) -> Vec<String> {
    let options = variable(variables, OPTIONS).unwrap_or_default();
    let logins = java_property(options, JAAS_FILE).and_then(|path| read_text(path).ok()).unwrap_or_default();
    let is_used =
        |name: &str| [JAAS_FILE, KERBEROS_FILE].contains(&name) || logins.contains(&format!("${{{name}}}"));
    let ignored = java_properties(options).filter(|(name, _)| !is_used(name));
    ignored.map(|(name, _)| format!("-D{name} in {OPTIONS}")).collect()
}
