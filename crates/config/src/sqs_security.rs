//! The SQS listeners have no security settings of their own: they follow a Kafka listener.

use crate::BrokerConfig;
use crate::security::{ClientAuth, ListenerSecurity, Mechanism};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SqsSecurity {
    /// The Kafka listener whose TLS settings apply.
    pub listener: String,
    pub has_tls: bool,
    /// Requests must be signed with the secret of a SCRAM user.
    pub requires_login: bool,
}

impl SqsSecurity {
    /// Fails, with the reason, if the broker has logins that SQS clients cannot pass.
    pub fn of(config: &BrokerConfig) -> Result<SqsSecurity, &'static str> {
        let names = config.listeners.iter().map(|listener| &listener.name);
        let names = names.filter(|name| !config.controller_listener_names.contains(name));
        let listeners = Vec::from_iter(
            names.map(|name| (name, config.security.listeners.get(name).cloned().unwrap_or_default())),
        );
        let requires_login = listeners.iter().any(|(_, security)| has_login(security));
        let (name, security) = listeners
            .into_iter()
            .filter(|(_, security)| !requires_login || has_scram(security))
            .min_by_key(|(name, security)| {
                (**name == config.inter_broker_listener_name, security.tls.is_none())
            })
            .ok_or(
                "this broker requires logins, and SQS clients can only log in as SCRAM users: enable \
                 SCRAM-SHA-256 or SCRAM-SHA-512 on a Kafka listener",
            )?;
        if requires_login && config.security.delegation_tokens.secret.is_none() {
            return Err(
                "the secrets of SQS clients are derived from delegation.token.secret.key: set it to \
                        the same random text on all nodes",
            );
        }
        Ok(SqsSecurity { listener: name.clone(), has_tls: security.tls.is_some(), requires_login })
    }

    pub fn scheme(&self) -> &'static str {
        if self.has_tls { "https" } else { "http" }
    }
}

fn has_login(listener: &ListenerSecurity) -> bool {
    let is_mutual = listener.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required);
    is_mutual || !listener.mechanisms.is_empty()
}

fn has_scram(listener: &ListenerSecurity) -> bool {
    listener
        .mechanisms
        .iter()
        .any(|it| matches!(it.mechanism, Mechanism::ScramSha256 | Mechanism::ScramSha512))
}
