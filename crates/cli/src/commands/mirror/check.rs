//! `drave mirror check`: the parts of a Kafka cluster that need attention before a move.

use crate::operations::quotas::OWNERS;
use crate::terminal::error::CommandError;
use crate::terminal::output::Table;
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient, ConfigOwner, MirroredSettings, OwnerFilter};
use common::mirror::{MirrorSource, TopicSettingRule};
use common::types::ErrorCode;
use config::security::Mechanism;
use config::{Scope, UpdateMode, ValueType, has_internal_name, keys, validate};
use std::collections::BTreeSet;

/// Settings that identify a node, which a new cluster has anyway.
const NODE_PREFIXES: &[&str] = &[
    "advertised.",
    "broker.id",
    "controller.",
    "drave.http.listeners",
    "inter.broker.",
    "listener",
    "log.dir",
    "node.id",
    "process.roles",
    "zookeeper.",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Unsupported,
    Unchecked,
    NotMirrored,
    NoEffect,
}

/// Verdict, subject and advice.
#[derive(Default)]
struct Findings(BTreeSet<(Verdict, String, String)>);

pub async fn check(source: &MirrorSource, screen: &mut Screen) -> Result<(), CommandError> {
    let connected = ClusterClient::connect(&source.config().map_err(CommandError::Usage)?).await;
    let cluster = &mut connected.map_err(|error| {
        CommandError::Refused(error.to_string().replace("--command-config", "--from-config"))
    })?;
    let mut found = Findings::default();
    for (subject, outcome) in [
        ("broker settings", found.brokers(cluster).await),
        ("topics", found.topics(cluster).await),
        ("group settings", found.groups(cluster).await),
        ("users", found.users(cluster).await),
        ("quotas", found.quotas(cluster).await),
        ("ACLs", found.acls(cluster).await),
    ] {
        outcome.unwrap_or_else(|error| found.add(Verdict::Unchecked, subject.into(), &error.to_string()));
    }
    let mut table = Table::new(&["verdict", "subject", "advice"]);
    for (verdict, subject, advice) in &found.0 {
        let verdict = ["unsupported", "unchecked", "not mirrored", "no effect"][*verdict as usize];
        table.push([verdict.into(), subject.as_str().into(), advice.as_str().into()]);
    }
    if !found.0.is_empty() {
        screen.show(table)?;
    }
    match found.0.iter().filter(|(verdict, ..)| *verdict <= Verdict::Unchecked).count() {
        0 => Ok(screen.tell("nothing unsupported was found".into())?),
        count => screen.incomplete(format!("unsupported or unchecked: {count}")),
    }
}

impl Findings {
    fn add(&mut self, verdict: Verdict, subject: String, advice: &str) {
        self.0.insert((verdict, subject, advice.into()));
    }

    async fn brokers(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        let ids = Vec::from_iter(cluster.brokers.keys().map(i32::to_string));
        for (_, configs) in cluster.configs(ConfigOwner::Node, &ids).await? {
            let value = |key: &str| {
                configs.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref()).unwrap_or("")
            };
            let has_sasl = uses_sasl(value("listeners"), value("listener.security.protocol.map"));
            for config in &configs {
                let (key, value) = (&config.name, config.value.as_deref());
                if key.ends_with("sasl.enabled.mechanisms") && has_sasl {
                    value
                        .unwrap_or("")
                        .split(',')
                        .map(str::trim)
                        .filter(|it| !it.is_empty())
                        .for_each(|it| self.mechanism(it));
                } else if let Some((verdict, advice)) =
                    broker_setting(key, value).filter(|_| !config.source.is_default())
                {
                    self.add(
                        verdict,
                        format!("broker setting {key}={}", value.unwrap_or("(hidden)")),
                        &advice,
                    );
                }
            }
        }
        Ok(())
    }

    fn mechanism(&mut self, name: &str) {
        let (verdict, advice) = match Mechanism::by_name(name) {
            None => {
                (Verdict::Unsupported, "move its clients to SCRAM, PLAIN, OAUTHBEARER, GSSAPI or mutual TLS")
            }
            Some(Mechanism::Plain) => {
                (Verdict::NotMirrored, "enable it, and copy its users from the JAAS configuration")
            }
            Some(Mechanism::Gssapi) => {
                (Verdict::NotMirrored, "enable it, with a keytab and the MIT Kerberos library on each node")
            }
            Some(_) => (Verdict::NotMirrored, "enable it in sasl.enabled.mechanisms"),
        };
        self.add(verdict, format!("SASL mechanism {name}"), advice);
    }

    async fn topics(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        let mut topics = cluster.source_topics(None).await?;
        topics.retain(|name, topic| {
            if !topic.is_internal && has_internal_name(name) {
                self.add(
                    Verdict::NotMirrored,
                    format!("topic {name}"),
                    "its name marks it as internal; use drave topic copy if you need it",
                );
            } else if !topic.is_internal && !topic.may_read {
                self.add(
                    Verdict::NotMirrored,
                    format!("topic {name}"),
                    "grant this user the Read permission",
                );
            }
            !has_internal_name(name)
        });
        for (name, configs) in
            cluster.each_config(ConfigOwner::Topic, &Vec::from_iter(topics.into_keys())).await?
        {
            let configs = configs
                .inspect_err(|error| self.add(Verdict::Unchecked, format!("topic {name}"), &error.reason()))
                .unwrap_or_default();
            let format = configs
                .iter()
                .find(|it| it.name == "message.format.version")
                .and_then(|it| it.value.as_deref());
            if format.is_some_and(|version| version.starts_with("0.") && !version.starts_with("0.11")) {
                self.add(
                    Verdict::Unsupported,
                    format!("topic {name}: message format v0 or v1"),
                    "use MirrorMaker 2 for this topic",
                );
            }
            for (setting, rule) in MirroredSettings::of(configs).omitted {
                let (verdict, advice) = match rule {
                    TopicSettingRule::Local => (
                        Verdict::NotMirrored,
                        "it depends on the cluster; set it with drave topic set if you need it",
                    ),
                    _ => (Verdict::Unsupported, "the topic is mirrored without it"),
                };
                self.add(verdict, format!("topic {name}: {setting}"), advice);
            }
        }
        Ok(())
    }

    async fn groups(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        let names = match cluster.configured(ConfigOwner::Group).await {
            Err(ClientError::Unsupported { .. }) => vec![],
            names => names?,
        };
        for (name, configs) in cluster.each_config(ConfigOwner::Group, &names).await? {
            let unreadable = |error: &ClientError| {
                self.add(Verdict::NotMirrored, format!("settings of group {name}"), &error.reason())
            };
            let configs = configs.inspect_err(unreadable).unwrap_or_default();
            for config in configs.iter().filter(|config| config.source.is_own(ConfigOwner::Group, false)) {
                self.group_setting(&name, &config.name, config.value.as_deref().unwrap_or_default());
            }
        }
        Ok(())
    }

    /// Lists a key or value that no target accepts. The limits that a target needs are among the broker settings.
    fn group_setting(&mut self, group: &str, key: &str, value: &str) {
        if let Err(error) = validate(Scope::Group, key, value) {
            self.add(Verdict::NotMirrored, format!("group {group}: {key}={value}"), &error.to_string());
        }
    }

    async fn users(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        for user in cluster.scram_users(None).await? {
            self.add(
                Verdict::NotMirrored,
                format!("user {}", user.name),
                "its password cannot be read; create it with drave user",
            );
        }
        Ok(())
    }

    async fn quotas(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        for owners in OWNERS {
            for listed in
                cluster.quotas(&Vec::from_iter(owners.iter().map(|owner| (*owner, OwnerFilter::Any)))).await?
            {
                let names = listed
                    .owner
                    .iter()
                    .map(|(kind, name)| format!("{kind:?}:{}", name.as_deref().unwrap_or("(default)")));
                let rates = listed.rates.iter().map(|(key, rate)| format!("{key}={rate}"));
                self.add(
                    Verdict::NotMirrored,
                    format!("quota {}", Vec::from_iter(names.chain(rates)).join(" ")),
                    "set it with drave quota set",
                );
            }
        }
        Ok(())
    }

    async fn acls(&mut self, cluster: &mut ClusterClient) -> Result<(), ClientError> {
        use client::AclTarget::{Group, Topic, TransactionalId};
        let acls = match cluster.acls().await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => vec![],
            acls => acls?,
        };
        for acl in acls {
            if matches!(acl.target, Topic | Group | TransactionalId) {
                self.add(
                    Verdict::NotMirrored,
                    "ACLs of topics, groups and transactional ids".into(),
                    "create the mirror with --acls",
                );
            } else {
                self.add(Verdict::NotMirrored, format!("ACL: {}", acl.label()), "add it with drave acl add");
            }
        }
        Ok(())
    }
}

fn uses_sasl(listeners: &str, protocols: &str) -> bool {
    let mut mapped = protocols.split(',').filter_map(|entry| entry.trim().split_once(':'));
    mapped.any(|(name, protocol)| protocol.starts_with("SASL") && listeners.contains(&format!("{name}://")))
}

/// `value` is `None` for a secret, and for a key that Kafka itself does not know.
fn broker_setting(name: &str, value: Option<&str>) -> Option<(Verdict, String)> {
    let base = name
        .strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
        .map_or(name, |(_, base)| base);
    let key = keys::find(Scope::Broker, keys::without_mechanism(base));
    // Drave has one copy on one node anyway. On several, this value would replace a safer default.
    let is_one_copy = value == Some("1")
        && ["replication.factor", "min.isr", "min.insync.replicas"].iter().any(|end| base.ends_with(end));
    if is_one_copy
        || NODE_PREFIXES.iter().any(|prefix| base.starts_with(prefix))
        || key.is_some_and(|key| value.is_some() && key.default == value)
    {
        return None;
    }
    if let Some(Err(error)) = value.map(|value| validate(Scope::Broker, name, value)) {
        return Some((Verdict::Unsupported, error.to_string()));
    }
    let is_class = key.is_some_and(|key| key.kind == ValueType::Class)
        || [".class", ".class.name", ".reporters"].iter().any(|end| name.ends_with(end));
    let is_built_in = |class: &str| {
        class.is_empty() || class.starts_with("org.apache.kafka.") || class.starts_with("kafka.")
    };
    let (verdict, advice) = match key {
        _ if is_class && !value.unwrap_or("").split(',').map(str::trim).all(is_built_in) => {
            (Verdict::Unsupported, "Drave loads no Java plugins")
        }
        _ if name.starts_with("delegation.token.") && value.is_none() => {
            (Verdict::NotMirrored, "set it, and issue the delegation tokens again")
        }
        _ if base.starts_with("ssl.keystore.") => (Verdict::NotMirrored, "give each node its own keystore"),
        _ if base.starts_with("drave.remote.storage.") => {
            (Verdict::NotMirrored, "configure an object store if the target needs backups or tiering")
        }
        Some(key) if !key.has_effect() => (Verdict::NoEffect, "Drave accepts and ignores it"),
        Some(key) if key.mode == UpdateMode::ClusterWide => {
            (Verdict::NotMirrored, "set it with drave config set node default")
        }
        None if !["super.users", "allow.everyone.if.no.acl.found"].contains(&name)
            && !name.starts_with("config.providers.") =>
        {
            (Verdict::NoEffect, "Drave does not know it")
        }
        _ => (Verdict::NotMirrored, "set it in the configuration of each node"),
    };
    Some((verdict, advice.into()))
}

#[cfg(test)]
mod tests {
    use super::Verdict::*;
    use super::*;

    #[test]
    fn broker_settings_are_judged_by_their_effect_here() {
        for (key, value, verdict) in [
            ("node.id", "3", None),
            ("min.insync.replicas", "1", None),
            ("default.replication.factor", "1", None),
            ("default.replication.factor", "5", Some(NotMirrored)),
            ("log.retention.ms", "5000", Some(NotMirrored)),
            ("config.providers.dir.param.allowed.paths", "/etc", Some(NotMirrored)),
            ("background.threads", "3", Some(NoEffect)),
            ("create.topic.policy.class.name", "org.apache.kafka.Policy", Some(Unsupported)),
            ("authorizer.class.name", "com.example.Authorizer", Some(Unsupported)),
            (
                "listener.name.a.plain.sasl.server.callback.handler.class",
                "com.example.Ldap",
                Some(Unsupported),
            ),
        ] {
            assert_eq!(broker_setting(key, Some(value)).map(|(verdict, _)| verdict), verdict, "{key}");
        }
    }

    #[test]
    fn only_the_group_settings_that_drave_refuses_are_listed() {
        let mut found = Findings::default();
        found.group_setting("workers", "share.auto.offset.reset", "earliest");
        found.group_setting("workers", "vendor.share.mode", "fast");
        let listed = Vec::from_iter(found.0.iter().map(|(verdict, subject, _)| (*verdict, subject.as_str())));
        assert_eq!(listed, [(NotMirrored, "group workers: vendor.share.mode=fast")]);
    }

    #[test]
    fn only_the_protocols_of_existing_listeners_count() {
        let protocols = "A:PLAINTEXT,B:SASL_SSL";
        assert!(uses_sasl("A://:1,B://:2", protocols) && !uses_sasl("A://:1", protocols));
    }
}
