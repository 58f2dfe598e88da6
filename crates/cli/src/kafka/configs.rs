//! `kafka-configs.sh`

use super::{ConnectionOptions, ToolOptions, parse_configs};
use crate::operations::settings::SettingChanges;
use crate::terminal::error::CommandError;
use crate::terminal::output::stdout;
use crate::terminal::screen::Screen;
use clap::{ArgGroup, Parser};
use client::{
    ClusterClient, ConfigOwner, DescribedConfig, ListedQuotas, ListedUser, OwnerFilter, OwnerName,
    QuotaOwner, ValueSource,
};
use common::types::ErrorCode;
use config::ClientConfig;
use config::security::Mechanism;
use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use transport::sasl::ScramHash;

const DEFAULT_ITERATIONS: i32 = 4096;

#[derive(Clone, Debug, Parser)]
#[command(
    name = "kafka-configs.sh",
    about = "Shows and alters the settings of topics, brokers, users, groups and client metrics"
)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(crate) struct ConfigsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Sets or resets an entity's settings
    #[arg(long, group = "action", requires = "entity_type")]
    alter: bool,
    /// Shows each entity's dynamic settings
    #[arg(long, group = "action")]
    describe: bool,
    /// topics, brokers, broker-loggers, users, clients, ips, groups or client-metrics; combine users and clients for
    /// quotas on a user and client id pair
    #[arg(long, required = true, value_parser = entity_type)]
    entity_type: Vec<String>,
    /// One name per entity type. --entity-default applies to all entities without overrides
    #[arg(long)]
    entity_name: Vec<String>,
    /// Includes settings that are not dynamic
    #[arg(long)]
    all: bool,
    /// k1=v1,k2=[v1,v2]
    #[arg(long)]
    add_config: Option<String>,
    /// Reads the new settings from this properties file
    #[arg(long, conflicts_with = "add_config")]
    add_config_file: Option<PathBuf>,
    #[arg(long, value_delimiter = ',')]
    delete_config: Vec<String>,
}

fn entity_type(text: &str) -> Result<String, String> {
    match text {
        "topics" | "brokers" | "broker-loggers" | "users" | "clients" | "ips" | "groups"
        | "client-metrics" => Ok(text.to_owned()),
        _ => Err("expected topics, brokers, broker-loggers, users, clients, ips, groups or client-metrics"
            .to_owned()),
    }
}

/// Options that stand for a type and a name: `--user alice`. With `-defaults`, they take no name.
const SHORT_FORMS: [(&str, &str); 8] = [
    ("--topic", "topics"),
    ("--broker", "brokers"),
    ("--broker-logger", "broker-loggers"),
    ("--user", "users"),
    ("--client", "clients"),
    ("--ip", "ips"),
    ("--group", "groups"),
    ("--client-metrics", "client-metrics"),
];

impl ToolOptions for ConfigsOptions {
    const FAILURE: &'static str = "Error while executing config command with args: ";

    /// An empty name stands for the defaults.
    fn prepared(args: Vec<OsString>) -> Vec<OsString> {
        args.into_iter().flat_map(expanded).collect()
    }

    async fn run(self) -> Result<(), CommandError> {
        let owner = match &*self.entity_type[0] {
            "topics" => Some((ConfigOwner::Topic, "topic")),
            "brokers" => Some((ConfigOwner::Node, "broker")),
            "broker-loggers" => Some((ConfigOwner::Loggers, "broker-logger")),
            "groups" => Some((ConfigOwner::Group, "group")),
            "client-metrics" => Some((ConfigOwner::ClientMetrics, "client-metric")),
            _ => None,
        };
        let added = match &self.add_config_file {
            Some(path) => ClientConfig::properties(path).map_err(CommandError::Usage)?.into_iter().collect(),
            None => parse_configs(self.add_config.as_deref().unwrap_or(""))?,
        };
        if self.entity_name.len() > self.entity_type.len() || (owner.is_some() && self.entity_type.len() > 1)
        {
            return Err(CommandError::Usage(
                "multiple entities were specified: run the tool once for each".into(),
            ));
        }
        if self.alter && added.is_empty() && self.delete_config.is_empty() && self.add_config_file.is_none() {
            return Err(CommandError::Usage("--alter requires --add-config or --delete-config".into()));
        }
        let mut cluster = self.connection.connect().await?;
        let is_credential = |key: &String| Mechanism::by_name(key).is_some();
        match (owner, self.alter) {
            (None, true)
                if added.iter().map(|(key, _)| key).chain(&self.delete_config).any(is_credential) =>
            {
                self.alter_user(&mut cluster, &added).await
            }
            (None, true) => self.alter_quotas(&mut cluster, &added).await,
            (None, false) => self.describe_clients(&mut cluster).await,
            (Some((owner, kind)), true) => {
                let name = self.name()?;
                let changes =
                    SettingChanges { owner, name: &name, values: &added, reset: &self.delete_config };
                changes.warn_of_mistakes(&mut cluster, &mut Screen::Terminal(None)).await?;
                // Like Kafka's tool, this one never asks.
                changes.review(&mut cluster, &mut Screen::Terminal(None), true).await?;
                cluster.set_configs(owner, &name, &added, &self.delete_config).await?;
                let shown = if name.is_empty() {
                    format!("default {kind}s in the cluster")
                } else {
                    format!("{kind} {name}")
                };
                Ok(writeln!(stdout(), "Completed updating config for {shown}.")?)
            }
            (Some((owner, kind)), false) => self.describe(&mut cluster, owner, kind).await,
        }
    }
}

/// The type and the name for which an argument stands, or the argument itself.
fn expanded(arg: OsString) -> Vec<OsString> {
    let text = arg.to_string_lossy();
    let (option, name) = text.split_once('=').map_or((&*text, None), |(option, name)| (option, Some(name)));
    let (option, is_default) =
        option.strip_suffix("-defaults").map_or((option, false), |option| (option, true));
    let mut words: Vec<OsString> = match SHORT_FORMS.iter().find(|(short, _)| *short == option) {
        Some((_, kind)) => vec!["--entity-type".into(), kind.into(), "--entity-name".into()],
        None if text == "--entity-default" => vec!["--entity-name".into(), "".into()],
        None => return vec![arg],
    };
    words.extend(name.or(is_default.then_some("")).map(OsString::from));
    words
}

impl ConfigsOptions {
    fn name(&self) -> Result<String, CommandError> {
        self.entity_name.first().cloned().ok_or_else(missing_name)
    }

    /// The types of a quota's entity, with their names as far as they are given.
    fn quota_owners(&self) -> Result<Vec<(QuotaOwner, OwnerFilter)>, CommandError> {
        let named = |name: &String| OwnerFilter::Is(Some(name.clone()).filter(|name| !name.is_empty()));
        let owner = |(place, kind): (usize, &String)| {
            Ok((quota_owner(kind)?, self.entity_name.get(place).map_or(OwnerFilter::Any, named)))
        };
        self.entity_type.iter().enumerate().map(owner).collect()
    }

    async fn alter_quotas(
        &self,
        cluster: &mut ClusterClient,
        added: &[(String, String)],
    ) -> Result<(), CommandError> {
        let named = |(owner, name)| match name {
            OwnerFilter::Is(name) => Ok((owner, name)),
            OwnerFilter::Any => Err(missing_name()),
        };
        let owner = self.quota_owners()?.into_iter().map(named).collect::<Result<Vec<_>, CommandError>>()?;
        let rate = |(key, value): &(String, String)| {
            let rate = value.trim().parse::<f64>();
            let rate = rate.map_err(|_| CommandError::Usage(format!("{key}={value}: expected a number")));
            Ok((key.clone(), rate?))
        };
        let rates = added.iter().map(rate).collect::<Result<Vec<_>, CommandError>>()?;
        cluster.set_quotas(&owner, &rates, &self.delete_config).await?;
        // As Kafka's tool does, the message names only the first type.
        if let (Some(kind), Some(name)) = (self.entity_type.first(), self.entity_name.first()) {
            let kind = kind.trim_end_matches('s');
            if name.is_empty() {
                writeln!(stdout(), "Completed updating default config for {kind}s in the cluster.")?
            } else {
                writeln!(stdout(), "Completed updating config for {kind} {name}.")?
            }
        }
        Ok(())
    }

    async fn describe_clients(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        let owners = self.quota_owners()?;
        for ListedQuotas { owner, rates } in cluster.quotas(&owners).await? {
            let owner: Vec<String> = owner.iter().map(described_owner).collect();
            // As Java writes numbers: 10.0
            let rates: Vec<String> = rates.iter().map(|(key, rate)| format!("{key}={rate:?}")).collect();
            writeln!(stdout(), "Quota configs for {} are {}", owner.join(", "), rates.join(", "))?;
        }
        match &*self.entity_type {
            [kind] if kind == "users" => self.describe_users(cluster).await,
            _ => Ok(()),
        }
    }

    async fn describe(
        &self,
        cluster: &mut ClusterClient,
        owner: ConfigOwner,
        kind: &str,
    ) -> Result<(), CommandError> {
        let names = match (self.name(), owner) {
            (Ok(name), _) => vec![name],
            (Err(_), ConfigOwner::Topic) => {
                cluster.all_topics().await?.into_iter().map(|topic| topic.name).collect()
            }
            (Err(_), ConfigOwner::Node | ConfigOwner::Loggers) => {
                cluster.brokers.keys().map(ToString::to_string).collect()
            }
            (Err(_), ConfigOwner::Group | ConfigOwner::ClientMetrics) => cluster.configured(owner).await?,
        };
        let mut out = stdout();
        let described = match (cluster.configs(owner, &names).await, &*names) {
            (Err(error), [name]) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                let text = format!("The {kind} '{name}' doesn't exist and doesn't have dynamic config.");
                return Ok(writeln!(out, "{text}")?);
            }
            (described, _) => described?,
        };
        for (name, configs) in described {
            let extent = if self.all { "All" } else { "Dynamic" };
            if name.is_empty() {
                writeln!(out, "Default configs for {kind}s in the cluster are:")?
            } else {
                writeln!(out, "{extent} configs for {kind} {name} are:")?
            }
            let shown =
                configs.iter().filter(|config| self.all || config.source.is_own(owner, name.is_empty()));
            shown.map(line).try_for_each(|line| writeln!(out, "  {line}"))?;
        }
        Ok(())
    }

    /// Sets or deletes SCRAM credentials.
    async fn alter_user(
        &self,
        cluster: &mut ClusterClient,
        added: &[(String, String)],
    ) -> Result<(), CommandError> {
        let user = self.name()?;
        // All are checked before the first takes effect.
        let set = |(name, value): &(String, String)| Ok((scram_hash(name)?, credential(value)?));
        let credentials = added.iter().map(set).collect::<Result<Vec<_>, CommandError>>()?;
        let deleted =
            self.delete_config.iter().map(|name| scram_hash(name)).collect::<Result<Vec<_>, _>>()?;
        for (hash, (iterations, password)) in credentials {
            cluster.set_password(&user, hash, &password, iterations).await?;
        }
        for hash in deleted {
            cluster.delete_password(&user, hash).await?;
        }
        Ok(writeln!(stdout(), "Completed updating config for user {user}.")?)
    }

    async fn describe_users(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        let mut out = stdout();
        for ListedUser { name, credentials } in
            cluster.scram_users(self.entity_name.first().map(String::as_str)).await?
        {
            let credential = |(hash, iterations): &(ScramHash, i32)| {
                format!("{}=iterations={iterations}", hash.mechanism().name())
            };
            let credentials: Vec<String> = credentials.iter().map(credential).collect();
            writeln!(
                out,
                "SCRAM credential configs for user-principal '{name}' are {}",
                credentials.join(", ")
            )?;
        }
        Ok(())
    }
}

fn missing_name() -> CommandError {
    CommandError::Usage("an entity name must be specified with --alter".into())
}

fn quota_owner(entity_type: &str) -> Result<QuotaOwner, CommandError> {
    match entity_type {
        "users" => Ok(QuotaOwner::User),
        "clients" => Ok(QuotaOwner::ClientId),
        "ips" => Ok(QuotaOwner::Ip),
        other => Err(CommandError::Usage(format!("{other} cannot be combined with other types"))),
    }
}

fn described_owner((owner, name): &OwnerName) -> String {
    let kind = match owner {
        QuotaOwner::User => "user-principal",
        QuotaOwner::ClientId => "client-id",
        QuotaOwner::Ip => "ip",
    };
    name.as_ref().map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
}

fn scram_hash(mechanism: &str) -> Result<ScramHash, CommandError> {
    Mechanism::by_name(mechanism).and_then(ScramHash::of).ok_or_else(|| {
        CommandError::Usage(format!(
            "{mechanism} is not supported for users: expected SCRAM-SHA-256 or SCRAM-SHA-512"
        ))
    })
}

/// Parses `iterations=8192,password=…`, where the password is the whole rest, and the first part can be absent.
fn credential(text: &str) -> Result<(i32, String), CommandError> {
    let usage = |why: &str| CommandError::Usage(why.to_owned());
    let (iterations, rest) = match text.strip_prefix("iterations=").and_then(|rest| rest.split_once(',')) {
        Some(("-1" | "", rest)) => (DEFAULT_ITERATIONS, rest),
        Some((count, rest)) => (count.parse().map_err(|_| usage("iterations: expected a number"))?, rest),
        None => (DEFAULT_ITERATIONS, text),
    };
    let password = rest.strip_prefix("password=").filter(|password| !password.is_empty());
    let password = password.ok_or_else(|| usage("expected [password=…] or [iterations=…,password=…]"))?;
    Ok((iterations, password.to_owned()))
}

fn line(config: &DescribedConfig) -> String {
    let value = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".into());
    let candidate = |(source, name, text): &(ValueSource, String, Option<String>)| {
        format!("{}:{name}={}", source.name(), value(text))
    };
    let candidates: Vec<String> = config.candidates.iter().map(candidate).collect();
    let name = &config.name;
    let sensitive = config.is_sensitive;
    format!("{name}={} sensitive={sensitive} synonyms={{{}}}", value(&config.value), candidates.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_contain_any_character() {
        for (text, expected) in [
            ("password=blue,sky=7", (4096, "blue,sky=7")),
            ("iterations=8192,password=a,iterations=1", (8192, "a,iterations=1")),
            ("iterations=-1,password=a", (4096, "a")),
        ] {
            assert_eq!(credential(text).unwrap(), (expected.0, expected.1.to_owned()));
        }
        for wrong in ["", "password=", "iterations=8192", "iterations=x,password=a", "salt=1,password=a"] {
            assert!(credential(wrong).is_err(), "{wrong}");
        }
    }
}
