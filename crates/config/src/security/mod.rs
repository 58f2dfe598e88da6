//! Security settings: TLS and SASL of each listener, the credentials of this node, and the authorizer.
//!
//! `listener.name.<listener>.<key>` takes precedence over `<key>` (`listener_reader`).

mod authorizer;
mod jaas;
mod kerberos;
mod kerberos_rules;
mod listener_reader;
mod principal_rules;
mod sasl;
mod tls;
mod token_login;
mod tokens;

pub use authorizer::AuthorizerSettings;
pub(super) use jaas::{FILE_KEY as JAAS_FILE, client_module, expand_properties, is_jaas};
pub use kerberos::{KerberosKeys, KerberosLogin, KerberosService};
pub use kerberos_rules::KerberosRules;
pub use principal_rules::PrincipalRules;
pub use sasl::{Mechanism, MechanismSettings, NodeLogin};
pub use tls::{ClientAuth, StoreSettings, StoreSource, TlsSettings, TlsVersion};
pub(crate) use token_login::PERSON_SCOPE;
pub use token_login::{
    OAuthClient, PersonLogin, TokenFileLocation, TokenLogin, TokenSource, check_provider_url,
};
pub use tokens::{DelegationTokenSettings, GROUPS_CLAIM, KeyLocation, SignedTokens, TokenSettings};

use super::check::InvalidSetting;
use super::layers::Layers;
use super::listeners::{Listener, SecurityProtocol};
use super::read::ConfigReader;
use jaas::JaasFile;
use listener_reader::ListenerReader;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// A password or key. Its text never appears in messages.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<str>);

impl Secret {
    pub fn new(text: &str) -> Secret {
        Secret(text.into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// How the names of a certificate may change when a listener reads it again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NameChanges {
    /// `ssl.allow.dn.changes`
    pub distinguished_name: bool,
    /// `ssl.allow.san.changes`
    pub fewer_alternative_names: bool,
}

/// All security settings of a node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SecurityConfig {
    /// By name, in upper case. Listeners with PLAINTEXT are absent.
    pub listeners: BTreeMap<String, ListenerSecurity>,
    /// For connections to the listeners of brokers.
    pub to_brokers: PeerSecurity,
    /// For connections to the listeners of controllers.
    pub to_controllers: PeerSecurity,
    /// `None` if every client may perform every operation.
    pub authorizer: Option<AuthorizerSettings>,
    pub logins: LoginLimits,
    pub delegation_tokens: DelegationTokenSettings,
    /// The token endpoints without TLS that mirrors may use.
    pub mirror_token_urls: Vec<String>,
}

/// Limits for clients that have not logged in.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoginLimits {
    /// The delay of the response to a failed login, in milliseconds.
    pub failure_delay_ms: i32,
    /// The largest request, in bytes.
    pub max_request_bytes: i32,
}

/// The TLS and SASL settings of a listener.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ListenerSecurity {
    /// `None` without TLS.
    pub tls: Option<TlsSettings>,
    /// The enabled SASL mechanisms; empty without SASL.
    pub mechanisms: Vec<MechanismSettings>,
}

/// The TLS and SASL settings of connections that this node opens.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PeerSecurity {
    /// The name of the listener, in upper case.
    pub listener: String,
    /// `None` without TLS.
    pub tls: Option<TlsSettings>,
    /// `None` without PLAIN or SCRAM.
    pub login: Option<NodeLogin>,
    /// `None` without GSSAPI.
    pub kerberos: Option<KerberosLogin>,
    /// `None` without OAUTHBEARER, which only clients use.
    pub token: Option<Box<TokenLogin>>,
}

/// The listeners whose security settings are read.
pub(super) struct SecuredListeners<'a> {
    pub bound: &'a [Listener],
    /// The listeners of other nodes, with their protocols. A node that is only a controller need not name that of the
    /// brokers.
    pub of_brokers: Option<(&'a str, SecurityProtocol)>,
    pub of_controllers: (&'a str, SecurityProtocol),
}

impl SecurityConfig {
    pub(super) fn read(
        layers: &Layers,
        listeners: &SecuredListeners<'_>,
    ) -> Result<SecurityConfig, InvalidSetting> {
        let file = JaasFile::read(layers)?;
        let values = ConfigReader::of(layers);
        let reader = |listener: &str| ListenerReader::new(layers, &file, listener);
        let secured = |listener: &&Listener| listener.protocol != SecurityProtocol::Plaintext;
        let read = |listener: &Listener| {
            let security = ListenerSecurity::read(&reader(&listener.name), listener.protocol)?;
            Ok((listener.name.clone(), security))
        };
        let peers = |(listener, protocol), mechanism| {
            let peers = PeerSecurity::read(&reader(listener), listener, protocol, mechanism)?;
            if peers.kerberos.is_some() {
                KerberosLogin::require_module(&reader(listener), mechanism)?;
            }
            Ok::<_, InvalidSetting>(peers)
        };
        let bound =
            listeners.bound.iter().filter(secured).map(read).collect::<Result<BTreeMap<_, _>, _>>()?;
        let to_brokers = listeners.of_brokers.map(|of| peers(of, "sasl.mechanism.inter.broker.protocol"));
        let to_brokers = to_brokers.transpose()?;
        to_brokers.iter().try_for_each(|to_brokers| check_own_login(&bound, to_brokers))?;
        let to_controllers = match &to_brokers {
            // A node without a listener for controllers logs in only as a broker.
            Some(to_brokers) if to_brokers.listener == listeners.of_controllers.0 => to_brokers.clone(),
            _ => peers(listeners.of_controllers, "sasl.mechanism.controller.protocol")?,
        };
        let security = SecurityConfig {
            listeners: bound,
            to_brokers: to_brokers.unwrap_or_else(|| to_controllers.clone()),
            to_controllers,
            authorizer: AuthorizerSettings::read(layers)?,
            logins: LoginLimits {
                failure_delay_ms: values.int("connection.failed.authentication.delay.ms"),
                max_request_bytes: values.int("sasl.server.max.receive.size"),
            },
            delegation_tokens: DelegationTokenSettings::read(&values),
            mirror_token_urls: values.list("drave.mirror.oauthbearer.allowed.urls"),
        };
        let mut super_users = security.authorizer.iter().flat_map(|authorizer| &authorizer.super_users);
        if security.has_groups() && super_users.any(|user| user.starts_with("Group:")) {
            return Err(refused(
                "super.users",
                "a group cannot be a super user: remove it, and give it ACLs instead",
            ));
        }
        Ok(security)
    }

    /// Whether a listener reads groups from tokens.
    pub fn has_groups(&self) -> bool {
        self.listeners
            .values()
            .filter_map(ListenerSecurity::tokens)
            .any(|tokens| tokens.groups_claim.is_some())
    }

    /// The trust stores in use, each once.
    pub fn trust_stores(&self) -> Vec<&StoreSettings> {
        let listeners = self.listeners.values().flat_map(|listener| {
            let tls = listener.tls.as_ref().filter(|tls| tls.client_auth != ClientAuth::None);
            let of_keys = listener.tokens().and_then(|tokens| tokens.signed.as_ref()?.trust_store.as_ref());
            tls.and_then(|tls| tls.trust_store.as_ref()).into_iter().chain(of_keys)
        });
        let peers = [&self.to_brokers, &self.to_controllers].into_iter();
        let peers = peers.filter_map(|peer| peer.tls.as_ref()?.trust_store.as_ref());
        let mut stores: Vec<&StoreSettings> = vec![];
        for store in listeners.chain(peers) {
            if !stores.contains(&store) {
                stores.push(store);
            }
        }
        stores
    }
}

impl ListenerSecurity {
    /// `None` without OAUTHBEARER.
    pub fn tokens(&self) -> Option<&TokenSettings> {
        self.mechanisms.iter().find_map(|enabled| enabled.tokens.as_ref())
    }

    fn read(
        reader: &ListenerReader<'_>,
        protocol: SecurityProtocol,
    ) -> Result<ListenerSecurity, InvalidSetting> {
        let tls = protocol.has_tls().then(|| TlsSettings::for_listener(reader, protocol)).transpose()?;
        let mechanisms = if protocol.has_sasl() { sasl::mechanisms(reader)? } else { vec![] };
        Ok(ListenerSecurity { tls, mechanisms })
    }
}

impl PeerSecurity {
    /// Client settings, stored under the prefix of `listener`. `mechanism` is the key of the SASL mechanism.
    pub(super) fn of_client(
        layers: &Layers,
        listener: &str,
        protocol: SecurityProtocol,
        mechanism: &'static str,
    ) -> Result<PeerSecurity, InvalidSetting> {
        let file = JaasFile::default();
        PeerSecurity::read(&ListenerReader::new(layers, &file, listener), listener, protocol, mechanism)
    }

    fn read(
        reader: &ListenerReader<'_>,
        listener: &str,
        protocol: SecurityProtocol,
        mechanism: &'static str,
    ) -> Result<PeerSecurity, InvalidSetting> {
        let tls = protocol.has_tls().then(|| TlsSettings::for_peers(reader)).transpose()?;
        let (login, kerberos) = match reader.text(mechanism) {
            _ if !protocol.has_sasl() => (None, None),
            Some(name) if name == Mechanism::Gssapi.name() => {
                (None, Some(KerberosLogin::read(reader, mechanism)?))
            }
            _ => (Some(NodeLogin::read(reader, mechanism)?), None),
        };
        Ok(PeerSecurity { listener: listener.to_owned(), tls, login, kerberos, token: None })
    }

    /// `None` without SASL.
    fn mechanism(&self) -> Option<Mechanism> {
        self.login.as_ref().map(|login| login.mechanism).or(self.kerberos.as_ref().map(|_| Mechanism::Gssapi))
    }
}

/// Brokers have the same settings: a mechanism that this one does not accept is of no use for a login at the others.
fn check_own_login(
    bound: &BTreeMap<String, ListenerSecurity>,
    to_brokers: &PeerSecurity,
) -> Result<(), InvalidSetting> {
    let (Some(listener), Some(mechanism)) = (bound.get(&to_brokers.listener), to_brokers.mechanism()) else {
        return Ok(());
    };
    if listener.mechanisms.iter().any(|enabled| enabled.mechanism == mechanism) {
        return Ok(());
    }
    let mechanism = mechanism.name();
    let name = &to_brokers.listener;
    let why = format!("{mechanism} is not in sasl.enabled.mechanisms for listener {name}");
    Err(refused("sasl.mechanism.inter.broker.protocol", why))
}

fn refused(name: impl Into<String>, why: impl Into<String>) -> InvalidSetting {
    InvalidSetting::Security { name: name.into(), why: why.into() }
}
