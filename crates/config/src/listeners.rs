//! Listeners and their addresses.

use std::collections::BTreeMap;
use std::fmt;

use super::check::InvalidSetting;

/// The security protocol of a listener, with its number in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityProtocol {
    Plaintext = 0,
    Ssl = 1,
    SaslPlaintext = 2,
    SaslSsl = 3,
}

impl SecurityProtocol {
    const ALL: [SecurityProtocol; 4] = [
        SecurityProtocol::Plaintext,
        SecurityProtocol::Ssl,
        SecurityProtocol::SaslPlaintext,
        SecurityProtocol::SaslSsl,
    ];

    pub fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }

    pub fn has_tls(self) -> bool {
        matches!(self, SecurityProtocol::Ssl | SecurityProtocol::SaslSsl)
    }

    pub fn has_sasl(self) -> bool {
        matches!(self, SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl)
    }

    pub fn by_name(name: &str) -> Option<SecurityProtocol> {
        SecurityProtocol::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name.trim()))
    }
}

/// An address in the configuration. Host names are resolved at every dial.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    /// Without the brackets of an IPv6 literal. In `listeners`, an empty host means all interfaces.
    pub host: String,
    /// In `listeners`, 0 lets the kernel choose.
    pub port: u16,
}

/// An item of `listeners` or `advertised.listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// In upper case.
    pub name: String,
    pub protocol: SecurityProtocol,
    pub address: HostPort,
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

impl HostPort {
    /// Parses `host:port`, `[v6]:port` or `:port`.
    pub fn parse(text: &str) -> Option<HostPort> {
        let (host, port) = text.trim().rsplit_once(':')?;
        let host = match host.strip_prefix('[') {
            Some(inner) => inner.strip_suffix(']')?,
            None if host.contains(':') => return None,
            None => host,
        };
        is_host(host).then_some(HostPort { host: host.to_owned(), port: port.parse().ok()? })
    }

    /// Parses an address to connect to. Like Kafka's clients, it ignores a prefix such as `PLAINTEXT://`.
    pub(crate) fn parse_bootstrap(text: &str) -> Option<HostPort> {
        let prefixed = text.trim().split_once("://").filter(|(name, _)| is_host(name) && !name.contains(':'));
        HostPort::parse(prefixed.map_or(text, |(_, address)| address))
    }
}

/// Whether `text` consists only of characters that host names and addresses can have.
pub(super) fn is_host(text: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || "-._:%".contains(c))
}

/// `listener.security.protocol.map`: the protocol by name of the listener.
pub(super) struct ProtocolMap(BTreeMap<String, SecurityProtocol>);

impl ProtocolMap {
    /// `plain` are the names of listeners that use PLAINTEXT unless `text` says otherwise.
    pub fn parse(text: &str, plain: &[String]) -> Result<ProtocolMap, InvalidSetting> {
        let plain = plain.iter().map(|name| (name.clone(), SecurityProtocol::Plaintext));
        let mut map: BTreeMap<_, _> = plain.collect();
        // Kafka ignores empty items only at the end.
        for item in super::check::split_list(text.trim_end().trim_end_matches(',')) {
            let pair = item.split_once(':');
            let pair = pair.and_then(|(name, protocol)| Some((name, SecurityProtocol::by_name(protocol)?)));
            let (name, protocol) = pair.ok_or_else(|| bad_map(text))?;
            map.insert(name.trim().to_uppercase(), protocol);
        }
        Ok(ProtocolMap(map))
    }

    pub fn protocol(&self, key: &'static str, listener: &str) -> Result<SecurityProtocol, InvalidSetting> {
        let found = self.0.get(listener).copied();
        found.ok_or_else(|| {
            let why = format!("{key}: listener {listener} is not in listener.security.protocol.map");
            InvalidSetting::Conflict { name: key, why }
        })
    }
}

fn bad_map(text: &str) -> InvalidSetting {
    InvalidSetting::Value {
        name: "listener.security.protocol.map".into(),
        value: text.into(),
        expected: "a list of NAME:PROTOCOL with PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL".into(),
    }
}

/// Parses the items of `listeners` or `advertised.listeners`.
pub(super) fn parse(
    key: &'static str,
    items: &[String],
    map: &ProtocolMap,
) -> Result<Vec<Listener>, InvalidSetting> {
    let listeners = items.iter().map(|item| parse_one(key, item, map)).collect::<Result<Vec<_>, _>>()?;
    let names = listeners.iter().map(|listener| &listener.name);
    match first_repeated(names) {
        Some(name) => Err(conflict(key, format!("{key}: two listeners have the name {name}"))),
        None => Ok(listeners),
    }
}

fn parse_one(key: &'static str, item: &str, map: &ProtocolMap) -> Result<Listener, InvalidSetting> {
    let parts = item.split_once("://").and_then(|(name, rest)| Some((name, HostPort::parse(rest)?)));
    let (name, address) =
        parts.filter(|(name, _)| !name.is_empty()).ok_or_else(|| InvalidSetting::Value {
            name: key.into(),
            value: item.into(),
            expected: "a comma-separated list of NAME://host:port".into(),
        })?;
    let name = name.to_uppercase();
    Ok(Listener { protocol: map.protocol(key, &name)?, name, address })
}

/// Refuses two listeners with the same host and port.
pub(super) fn check_addresses(listeners: &[Listener]) -> Result<(), InvalidSetting> {
    let addresses = listeners.iter().map(|listener| &listener.address).filter(|address| address.port != 0);
    match first_repeated(addresses) {
        Some(address) => {
            Err(conflict("listeners", format!("listeners: two listeners have the address {address}")))
        }
        None => Ok(()),
    }
}

/// Refuses wildcard addresses, to which clients cannot connect.
pub(super) fn check_advertised(listeners: &[Listener]) -> Result<(), InvalidSetting> {
    match listeners.iter().find(|listener| ["0.0.0.0", "::"].contains(&listener.address.host.as_str())) {
        None => Ok(()),
        Some(Listener { address, .. }) => Err(conflict(
            "advertised.listeners",
            format!(
                "advertised.listeners: clients cannot connect to {address}: set a host name or address that they can reach"
            ),
        )),
    }
}

pub(super) fn conflict(name: &'static str, why: String) -> InvalidSetting {
    InvalidSetting::Conflict { name, why }
}

fn first_repeated<T: PartialEq>(items: impl Iterator<Item = T> + Clone) -> Option<T> {
    items
        .clone()
        .enumerate()
        .find(|(at, item)| items.clone().take(*at).any(|other| other == *item))
        .map(|(_, i)| i)
}
