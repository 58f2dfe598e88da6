//! The SASL mechanisms of a listener, and the login of this node at others.

use super::jaas::LoginModule;
use super::listener_reader::ListenerReader;
use super::{KerberosService, Secret, TokenSettings, refused};
use crate::check::InvalidSetting;
use std::collections::BTreeMap;
use std::time::Duration;

/// Settings that would change who may log in.
const UNSUPPORTED: &[&str] =
    &["sasl.client.callback.handler.class", "sasl.login.callback.handler.class", "sasl.login.class"];
/// The prefix of an option that defines a user of PLAIN.
const USER: &str = "user_";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mechanism {
    Plain,
    ScramSha256,
    ScramSha512,
    OauthBearer,
    Gssapi,
}

/// An enabled mechanism of a listener.
#[derive(Clone, Debug, PartialEq)]
pub struct MechanismSettings {
    pub mechanism: Mechanism,
    /// `connections.max.reauth.ms`; `None` for no limit.
    pub max_session: Option<Duration>,
    /// The users of PLAIN, with their passwords.
    pub users: BTreeMap<String, Secret>,
    /// For OAUTHBEARER.
    pub tokens: Option<TokenSettings>,
    /// For GSSAPI.
    pub kerberos: Option<KerberosService>,
}

/// The credentials that this node sends.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeLogin {
    pub mechanism: Mechanism,
    pub user: String,
    pub password: Secret,
}

impl Mechanism {
    pub const ALL: [Mechanism; 5] = [
        Mechanism::Plain,
        Mechanism::ScramSha256,
        Mechanism::ScramSha512,
        Mechanism::OauthBearer,
        Mechanism::Gssapi,
    ];

    /// The name of the mechanism in SASL.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Plain => "PLAIN",
            Mechanism::ScramSha256 => "SCRAM-SHA-256",
            Mechanism::ScramSha512 => "SCRAM-SHA-512",
            Mechanism::OauthBearer => "OAUTHBEARER",
            Mechanism::Gssapi => "GSSAPI",
        }
    }

    pub fn by_name(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Whether its users log in with a name and a password.
    pub fn has_password(self) -> bool {
        match self {
            Mechanism::Plain | Mechanism::ScramSha256 | Mechanism::ScramSha512 => true,
            Mechanism::OauthBearer | Mechanism::Gssapi => false,
        }
    }

    pub(super) fn login_module(self) -> &'static str {
        match self {
            Mechanism::Plain => "org.apache.kafka.common.security.plain.PlainLoginModule",
            Mechanism::OauthBearer => "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule",
            Mechanism::Gssapi => "com.sun.security.auth.module.Krb5LoginModule",
            Mechanism::ScramSha256 | Mechanism::ScramSha512 => {
                "org.apache.kafka.common.security.scram.ScramLoginModule"
            }
        }
    }
}

fn supported(name: &str) -> Result<Mechanism, String> {
    let names = Mechanism::ALL.map(Mechanism::name).join(", ");
    Mechanism::by_name(name).ok_or_else(|| format!("{name} is not supported: expected {names}"))
}

/// The enabled mechanisms of a listener, in the configured order.
pub(super) fn mechanisms(reader: &ListenerReader<'_>) -> Result<Vec<MechanismSettings>, InvalidSetting> {
    const ENABLED: &str = "sasl.enabled.mechanisms";
    reader.refuse(UNSUPPORTED)?;
    let name = if reader.own(ENABLED).is_some() { reader.own_name(ENABLED) } else { ENABLED.into() };
    let enabled = reader.list(ENABLED);
    if enabled.is_empty() {
        return Err(refused(name, "a SASL listener requires at least one mechanism"));
    }
    enabled
        .iter()
        .map(|mechanism| settings(reader, supported(mechanism).map_err(|why| refused(&name, why))?))
        .collect()
}

fn settings(reader: &ListenerReader<'_>, mechanism: Mechanism) -> Result<MechanismSettings, InvalidSetting> {
    let lower = mechanism.name().to_lowercase();
    let handler = format!("{lower}.sasl.server.callback.handler.class");
    let is_set = reader.own(&handler).is_some_and(|class| !class.is_empty());
    if is_set && mechanism != Mechanism::OauthBearer {
        return Err(refused(
            reader.own_name(&handler),
            "custom Java classes are not supported: remove this setting",
        ));
    }
    let module = reader.login_module(mechanism.name(), mechanism.login_module())?;
    let tokens = (mechanism == Mechanism::OauthBearer)
        .then(|| TokenSettings::read(reader, &lower, module.as_ref()))
        .transpose()?;
    let kerberos = (mechanism == Mechanism::Gssapi)
        .then(|| KerberosService::read(reader, module.as_ref()))
        .transpose()?;
    let users = match (mechanism, module) {
        (Mechanism::Plain, Some(module)) => users(module),
        (Mechanism::Plain, None) => {
            let name = reader.own_name(&format!("{lower}.sasl.jaas.config"));
            return Err(refused(name, "PLAIN is enabled, but this setting defines no users"));
        }
        _ => BTreeMap::new(),
    };
    let max_ms = reader.number_for(&lower, "connections.max.reauth.ms")?;
    let max_session = u64::try_from(max_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
    Ok(MechanismSettings { mechanism, max_session, users, tokens, kerberos })
}

fn users(module: LoginModule) -> BTreeMap<String, Secret> {
    let user = |(key, password): (String, String)| {
        Some((key.strip_prefix(USER)?.to_owned(), Secret::new(&password)))
    };
    module.options.into_iter().filter_map(user).collect()
}

impl NodeLogin {
    /// `key` names the mechanism.
    pub(super) fn read(reader: &ListenerReader<'_>, key: &'static str) -> Result<NodeLogin, InvalidSetting> {
        let mechanism = reader.text(key).unwrap_or_default();
        let mechanism = supported(&mechanism).map_err(|why| refused(key, why))?;
        if mechanism == Mechanism::OauthBearer {
            return Err(refused(
                key,
                "nodes cannot authenticate to each other with OAUTHBEARER: use PLAIN, SCRAM, GSSAPI or mutual TLS",
            ));
        }
        let module = reader.login_module(mechanism.name(), mechanism.login_module())?;
        let mut options = module.map(|module| module.options).unwrap_or_default();
        match (options.remove("username"), options.remove("password")) {
            (Some(user), Some(password)) => {
                Ok(NodeLogin { mechanism, user, password: Secret::new(&password) })
            }
            _ => {
                let text = format!("{}.sasl.jaas.config", mechanism.name().to_lowercase());
                let why = "a username and a password are required for authentication";
                Err(refused(reader.own_name(&text), why))
            }
        }
    }
}
