//! The text of a reference never becomes a password.

use crate::load::{ConfigError, load_with};
use crate::{BrokerConfig, HostEnvironment, Overrides, SecurityConfig};
use std::fs;

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const USERS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";

/// A node with PLAIN, these further settings, and this value of `KAFKA_OPTS`.
fn load(more: &[(&str, &str)], options: &str) -> Result<BrokerConfig, ConfigError> {
    let plain =
        [("listeners", "PLAINTEXT://:9092,SASL_PLAINTEXT://:9093"), ("sasl.enabled.mechanisms", "PLAIN")];
    let settings = plain.iter().chain(more).map(|(key, value)| (key.to_string(), value.to_string()));
    let variables = vec![("KAFKA_OPTS".into(), options.into())];
    let host = HostEnvironment { host_name: "host".into(), working_dir: "/cwd".into() };
    load_with(vec![], variables, &Vec::from_iter(settings), host).map(|loaded| loaded.config)
}

fn password(security: &SecurityConfig) -> &str {
    security.listeners["SASL_PLAINTEXT"].mechanisms[0].users["al"].expose()
}

#[test]
fn a_jaas_file_gets_the_system_properties_of_kafka_opts_or_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!(r#"KafkaServer {{ {MODULE} user_al="${{al.password}}"; }};"#)).unwrap();
    let options = format!("-Djava.security.auth.login.config={}", file.path().display());
    let config = load(&[], &format!("{options} -Dal.password=secret")).unwrap();
    assert_eq!(password(&config.security), "secret");
    let ConfigError(lines) = load(&[], &options).unwrap_err();
    assert!(lines[0].contains("the system property al.password, which is not set"), "{lines:?}");
}

#[test]
fn a_dynamic_password_is_read_from_its_provider_or_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "al=secret\n").unwrap();
    let users = |password: &str| format!(r#"{MODULE} user_al="{password}";"#);
    let fixed = users("first");
    let class = "org.apache.kafka.common.config.provider.FileConfigProvider";
    let settings = [("config.providers", "file"), ("config.providers.file.class", class), (USERS, &fixed)];
    let config = load(&settings, "").unwrap();
    let referring = |key: &str| {
        Overrides::from([(USERS.into(), users(&format!("${{file:{}:{key}}}", file.path().display())))])
    };
    let (none, known) = (Overrides::new(), referring("al"));
    for (default, own) in [(&known, &none), (&none, &known)] {
        assert_eq!(password(&config.dynamic_security(default, own).unwrap().0), "secret");
    }
    let refusal = config.dynamic_security(&none, &referring("bo")).unwrap_err().to_string();
    assert!(refusal.contains("the file does not contain this key"), "{refusal}");
}
