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
use crate::security::JAAS_FILE;
use std::fs;

const DIRECTORY: &str = "/etc/kafka/secrets";
const OPTIONS: &str = "KAFKA_OPTS";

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

/// The value of `-Dname=value` among the options of a JVM.
fn java_property<'a>(options: &'a str, name: &str) -> Option<&'a str> {
    let option = format!("-D{name}=");
    let value = options.split_whitespace().find_map(|word| word.strip_prefix(&option))?;
    Some(value.trim_matches(['"', '\'']))
}

/// The Kerberos configuration file that `KAFKA_OPTS` names.
pub fn kerberos_file() -> Option<String> {
    java_property(&std::env::var(OPTIONS).ok()?, "java.security.krb5.conf").map(str::to_owned)
}

/// The content of the JAAS file, as a setting of its own.
pub(crate) fn jaas_file(variables: &[(String, String)]) -> Result<Option<Setting>, String> {
    let mut options = variables.iter().filter(|(name, _)| name == OPTIONS);
    let Some(path) = options.find_map(|(_, value)| java_property(value, JAAS_FILE)) else { return Ok(None) };
    let value = read_text(path).map_err(|error| format!("{OPTIONS}: cannot read {path}: {error}"))?;
    Ok(Some(Setting { key: JAAS_FILE.into(), value, origin: Origin::Environment(OPTIONS.into()) }))
}
