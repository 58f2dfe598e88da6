//! The options of a mirror on the command line.

use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use crate::terminal::setting::parse_size;
use clap::Args;
use common::mirror::{MirrorOptions, MirrorSource};
use config::security::{KerberosKeys, TokenLogin, TokenSource};
use config::{ClientConfig, Overrides};
use std::path::PathBuf;
use transport::sasl::read_keytab;
use transport::tls::{export_key, export_trusted};

const UNLIMITED: u64 = u64::MAX;

#[derive(Clone, Debug, Args)]
pub(crate) struct MirrorSourceArgs {
    /// Bootstrap servers of the source cluster
    #[arg(long, value_name = "host:port,…")]
    from_bootstrap: Option<String>,
    /// Java client properties file with the TLS and SASL settings for the source
    #[arg(long, value_name = "client.properties")]
    from_config: Option<PathBuf>,
}

#[derive(Clone, Debug, Args)]
pub(crate) struct MirrorOptionArgs {
    /// Mirrors only the topics that match this regular expression; may be repeated
    #[arg(long, value_name = "pattern")]
    topic: Vec<String>,
    /// Skips the topics that match; may be repeated
    #[arg(long, value_name = "pattern")]
    exclude_topic: Vec<String>,
    /// Copies the offsets only of the groups that match; may be repeated
    #[arg(long, value_name = "pattern")]
    group: Vec<String>,
    /// Skips the groups that match; may be repeated
    #[arg(long, value_name = "pattern")]
    exclude_group: Vec<String>,
    /// Also copies the ACLs of these topics and groups, and of transactional ids
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    acls: Option<bool>,
    /// The bytes per second that each broker may fetch, such as 20MiB, or none
    #[arg(long, value_name = "size", value_parser = parse_throttle)]
    throttle: Option<u64>,
    /// Replication factor of new topics. Defaults to this cluster's default.replication.factor
    #[arg(long, value_name = "count")]
    replicas: Option<i16>,
}

fn parse_throttle(text: &str) -> Result<u64, &'static str> {
    let rate = if text == "none" { Some(UNLIMITED) } else { text.parse().ok().or_else(|| parse_size(text)) };
    rate.ok_or("expected bytes per second, such as 20MiB, or none")
}

impl MirrorOptionArgs {
    /// Puts the present patterns before the given ones.
    pub(crate) fn added_to(mut self, present: &MirrorOptions) -> MirrorOptionArgs {
        for (present, include, exclude) in [
            (&present.topics, &mut self.topic, &mut self.exclude_topic),
            (&present.groups, &mut self.group, &mut self.exclude_group),
        ] {
            // An empty list selects all names, so a first pattern would narrow the selection.
            if present.include.is_empty() {
                include.clear();
            }
            for (present, given) in [(&present.include, include), (&present.exclude, exclude)] {
                given.retain(|pattern| !present.contains(pattern));
                *given = [present.as_slice(), given.as_slice()].concat();
            }
        }
        self
    }

    pub fn apply(self, mut options: MirrorOptions) -> MirrorOptions {
        for (present, given) in [
            (&mut options.topics.include, self.topic),
            (&mut options.topics.exclude, self.exclude_topic),
            (&mut options.groups.include, self.group),
            (&mut options.groups.exclude, self.exclude_group),
        ] {
            if !given.is_empty() {
                *present = given;
            }
        }
        MirrorOptions {
            copies_acls: self.acls.unwrap_or(options.copies_acls),
            throttle: self.throttle.or(options.throttle).filter(|rate| *rate != UNLIMITED),
            replicas: self.replicas.or(options.replicas),
            ..options
        }
    }
}

impl MirrorSourceArgs {
    pub fn require(&self, screen: &Screen) -> Result<MirrorSource, CommandError> {
        self.read(screen)?.ok_or_else(no_address)
    }

    /// `None` without either option.
    pub fn read(&self, screen: &Screen) -> Result<Option<MirrorSource>, CommandError> {
        let mut properties = match &self.from_config {
            // The console runs in the broker, whose files are not the user's.
            Some(path) => screen
                .need_terminal()
                .and_then(|()| ClientConfig::properties(path).map_err(CommandError::Usage))?,
            None if self.from_bootstrap.is_none() => return Ok(None),
            None => Overrides::new(),
        };
        properties
            .extend(self.from_bootstrap.clone().map(|addresses| ("bootstrap.servers".into(), addresses)));
        let source = without_files(properties).map_err(CommandError::Usage)?;
        if source.bootstrap().is_empty() { Err(no_address()) } else { Ok(Some(source)) }
    }
}

fn no_address() -> CommandError {
    CommandError::Usage("name the source cluster with --from-bootstrap host:port".into())
}

/// Replaces key stores, trust stores and keytabs by their contents. The error is a message.
fn without_files(mut properties: Overrides) -> Result<MirrorSource, String> {
    let security = ClientConfig::read(&properties)?.security;
    match security.kerberos.map(|login| login.keys) {
        Some(KerberosKeys::Keytab(path)) => {
            let content =
                read_keytab(&path).map_err(|error| format!("cannot read the keytab {path}: {error}"))?;
            properties.insert(ClientConfig::KEYTAB.into(), content);
        }
        Some(_) => {}
        None => properties.retain(|key, _| !key.contains("sasl.kerberos.")),
    }
    if security.token.as_ref().is_some_and(|login| matches!(login.source, TokenSource::Person(_))) {
        return Err(
            "a mirror cannot use the tokens of drave login: give it client credentials or a token file"
                .into(),
        );
    }
    match &security.token {
        Some(login) => {
            if let Some(store) = login.client().and_then(|client| client.trust_store.as_ref()) {
                properties.insert(
                    TokenLogin::TRUSTED.into(),
                    export_trusted(store).map_err(|error| error.to_string())?,
                );
            }
        }
        None => {
            properties.retain(|key, _| !key.starts_with("sasl.oauthbearer.") && key != TokenLogin::TRUSTED)
        }
    }
    // Brokers of 0.8.0 do not know librdkafka's name.
    if let Some(mechanism) = properties.remove("sasl.mechanisms") {
        properties.entry("sasl.mechanism".into()).or_insert(mechanism);
    }
    if let Some(tls) = security.tls {
        // Otherwise the brokers use the authorities of their own systems.
        if let Some(store) = tls.trust_store.filter(|_| properties.contains_key("ssl.truststore.location")) {
            properties.insert(
                "ssl.truststore.certificates".into(),
                export_trusted(&store).map_err(|error| error.to_string())?,
            );
        }
        if let Some(store) = tls.key_store {
            let (key, chain) = export_key(&store).map_err(|error| error.to_string())?;
            properties
                .extend([("ssl.keystore.key".into(), key), ("ssl.keystore.certificate.chain".into(), chain)]);
        }
    }
    properties.retain(|key, _| MirrorSource::KEYS.contains(&key.as_str()));
    Ok(MirrorSource(properties))
}
