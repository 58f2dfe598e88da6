//! The settings of brokers and clients for SASL_SSL. `dir` is the directory of a system.

use std::path::{Path, PathBuf};

const JAAS: &str =
    r#"org.apache.kafka.common.security.plain.PlainLoginModule required username="app" password="secret""#;

/// The file with the certificate of the brokers' CA.
pub fn trust_store(dir: &Path) -> PathBuf {
    dir.join("ca.pem")
}

/// The nodes use the listener too.
pub fn broker_settings(dir: &Path) -> [String; 6] {
    [
        "inter.broker.listener.name=SASL_SSL".into(),
        "sasl.enabled.mechanisms=PLAIN".into(),
        "sasl.mechanism.inter.broker.protocol=PLAIN".into(),
        format!(r#"listener.name.sasl_ssl.plain.sasl.jaas.config={JAAS} user_app="secret";"#),
        "ssl.truststore.type=PEM".into(),
        format!("ssl.truststore.location={}", trust_store(dir).display()),
    ]
}

pub fn java_settings(dir: &Path) -> [String; 5] {
    [
        "security.protocol=SASL_SSL".into(),
        "sasl.mechanism=PLAIN".into(),
        format!("sasl.jaas.config={JAAS};"),
        "ssl.truststore.type=PEM".into(),
        format!("ssl.truststore.location={}", trust_store(dir).display()),
    ]
}

pub fn librdkafka_settings(dir: &Path) -> [String; 5] {
    [
        "security.protocol=SASL_SSL".into(),
        "sasl.mechanism=PLAIN".into(),
        "sasl.username=app".into(),
        "sasl.password=secret".into(),
        format!("ssl.ca.location={}", trust_store(dir).display()),
    ]
}
