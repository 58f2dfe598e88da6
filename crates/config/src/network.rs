//! Reads the keys that define the listeners of a node.

use super::check::{InvalidSetting, split_list};
use super::listeners::{
    HostPort, Listener, ProtocolMap, SecurityProtocol, check_addresses, check_advertised, conflict, parse,
};
use super::read::ConfigReader;
use super::security::{SecuredListeners, SecurityConfig};
use super::sources::is_image;
use std::net::IpAddr;

const DEFAULT_PORT: u16 = 9092;

pub(super) struct NetworkConfig {
    pub listeners: Vec<Listener>,
    pub advertised: Vec<Listener>,
    pub advertised_controller: Option<HostPort>,
    pub controller_names: Vec<String>,
    pub inter_broker_name: String,
    pub security: SecurityConfig,
}

impl NetworkConfig {
    pub fn read(read: &ConfigReader<'_>, host_name: &str) -> Result<NetworkConfig, InvalidSetting> {
        let controller_names = upper(read.list("controller.listener.names"));
        check_named(read, &controller_names)?;
        let map = protocol_map(read, &controller_names)?;
        let advertised_setting = advertised_setting(read, &map, host_name)?;
        let listeners = match &advertised_setting {
            Some(advertised_setting) if !read.is_set("listeners") => {
                listeners_for(advertised_setting, is_image())
            }
            _ => parse("listeners", &read.list("listeners"), &map)?,
        };
        check_addresses(&listeners)?;
        check_controller(read, &listeners, &controller_names)?;
        let is_first = |listener: &&Listener| controller_names.first() == Some(&listener.name);
        let advertised_controller =
            advertised_setting.iter().flatten().find(is_first).map(|listener| listener.address.clone());
        let mut advertised = advertised_setting.unwrap_or_else(|| default_advertised(&listeners, host_name));
        advertised.retain(|listener| !controller_names.contains(&listener.name));
        check_bound(read, &advertised, &listeners)?;
        let inter_broker_name = inter_broker_name(read, &advertised, &listeners, &controller_names)?;
        let security = security(read, &map, &listeners, &inter_broker_name, &controller_names)?;
        Ok(NetworkConfig {
            security,
            listeners,
            advertised,
            advertised_controller,
            controller_names,
            inter_broker_name,
        })
    }
}

/// Reads the security settings of the listeners of this node, and of those that it connects to.
fn security(
    read: &ConfigReader<'_>,
    map: &ProtocolMap,
    listeners: &[Listener],
    inter_broker_name: &str,
    controller_names: &[String],
) -> Result<SecurityConfig, InvalidSetting> {
    let protocol = |key, name: &str| match name {
        "" => Ok(SecurityProtocol::Plaintext),
        name => map.protocol(key, name),
    };
    let of_controllers = controller_names.first().map_or(inter_broker_name, String::as_str);
    let of_brokers = match inter_broker_name {
        "" => None,
        name => Some((name, protocol("inter.broker.listener.name", name)?)),
    };
    let listeners = SecuredListeners {
        bound: listeners,
        of_brokers,
        of_controllers: (of_controllers, protocol("controller.listener.names", of_controllers)?),
    };
    SecurityConfig::read(read.layers, &listeners)
}

/// Reads `advertised.listeners`, if set. An empty host stands for this machine's name.
fn advertised_setting(
    read: &ConfigReader<'_>,
    map: &ProtocolMap,
    host_name: &str,
) -> Result<Option<Vec<Listener>>, InvalidSetting> {
    let name = "advertised.listeners";
    let mut advertised_setting = parse(name, &read.list(name), map)?;
    if !read.is_set(name) || advertised_setting.is_empty() && !read.roles()?.broker {
        return Ok(None);
    }
    if advertised_setting.is_empty() {
        return Err(conflict(name, format!("{name} is empty: set it to NAME://host:port, or remove it")));
    }
    check_advertised(&advertised_setting)?;
    for listener in advertised_setting.iter_mut().filter(|listener| listener.address.host.is_empty()) {
        listener.address.host = host_name.into();
    }
    Ok(Some(advertised_setting))
}

/// The listeners of a broker that sets only `advertised.listeners`. They are on all interfaces, unless only loopback
/// addresses are advertised. In an image, those are the host's, whose published ports arrive on another interface.
fn listeners_for(advertised: &[Listener], is_image: bool) -> Vec<Listener> {
    let is_local = !is_image && advertised.iter().all(|listener| is_loopback(&listener.address.host));
    let mut listeners = advertised.to_vec();
    if !is_local {
        listeners.iter_mut().for_each(|listener| listener.address.host.clear());
    }
    // Kafka binds its default port, to which the advertised one may be forwarded.
    if let [only] = listeners.as_mut_slice()
        && only.name == "PLAINTEXT"
    {
        only.address.port = DEFAULT_PORT;
    }
    listeners
}

impl crate::BrokerConfig {
    /// Whether clients on other machines can reach this node, and may then do everything.
    pub fn is_open_to_network(&self) -> bool {
        let mut of_clients =
            self.listeners.iter().filter(|it| !self.controller_listener_names.contains(&it.name));
        self.security.authorizer.is_none() && of_clients.any(|listener| !is_loopback(&listener.address.host))
    }
}

pub fn is_loopback(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    name == "localhost"
        || name.ends_with(".localhost")
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

fn at_host(listener: &Listener, host: &str) -> Listener {
    let address = HostPort { host: host.into(), port: listener.address.port };
    Listener { address, ..listener.clone() }
}

/// Without `listener.security.protocol.map`, all controller listeners use PLAINTEXT, unless a listener is named after a
/// protocol with TLS or SASL.
fn protocol_map(read: &ConfigReader<'_>, controller_names: &[String]) -> Result<ProtocolMap, InvalidSetting> {
    let names = read.listener_names();
    let is_secured = |name: &String| ["SSL", "SASL_PLAINTEXT", "SASL_SSL"].contains(&name.as_str());
    let is_explicit =
        read.is_set("listener.security.protocol.map") || names.iter().chain(controller_names).any(is_secured);
    let plain = if is_explicit { &[] } else { controller_names };
    ProtocolMap::parse(&read.optional_text("listener.security.protocol.map").unwrap_or_default(), plain)
}

/// The default of `advertised.listeners`: all listeners, with this machine's name in place of a wildcard address.
fn default_advertised(listeners: &[Listener], host_name: &str) -> Vec<Listener> {
    let named = |listener: &Listener| match listener.address.host.as_str() {
        "" | "0.0.0.0" | "::" => at_host(listener, host_name),
        _ => listener.clone(),
    };
    listeners.iter().map(named).collect()
}

fn check_controller(
    read: &ConfigReader<'_>,
    listeners: &[Listener],
    names: &[String],
) -> Result<(), InvalidSetting> {
    let roles = read.roles()?;
    let is_bound = |name: &str| listeners.iter().any(|listener| listener.name == name);
    let name = "controller.listener.names";
    let unbound = names.iter().find(|name| !is_bound(name));
    let of_clients = listeners.iter().find(|listener| !names.contains(&listener.name));
    let why = match (roles.controller, unbound, of_clients) {
        _ if listeners.is_empty() => return Err(conflict("listeners", "listeners is empty".into())),
        (true, Some(unbound), _) => format!("{name}: {unbound} is not in listeners"),
        (true, None, Some(Listener { name, .. })) if !roles.broker => {
            let why = format!(
                "listeners: {name} is a client listener, but this node does not have the broker role"
            );
            return Err(conflict("listeners", why));
        }
        (false, ..) if names.iter().any(|name| is_bound(name)) => {
            format!(
                "{name}: listeners includes a controller listener, but this node does not have the \
                 controller role"
            )
        }
        _ => return Ok(()),
    };
    Err(conflict(name, why))
}

/// Without `controller.listener.names`, a controller listener would be treated as one for clients.
fn check_named(read: &ConfigReader<'_>, names: &[String]) -> Result<(), InvalidSetting> {
    let quorum = ["controller.quorum.voters", "controller.quorum.bootstrap.servers"];
    let is_reached = read.is_set("listeners") && quorum.iter().any(|name| !read.list(name).is_empty());
    if names.is_empty() && read.roles()?.controller && is_reached {
        Err(conflict(
            "controller.listener.names",
            "controller.listener.names is not set: set it to the listener that other nodes use to reach \
             this controller"
                .into(),
        ))
    } else {
        Ok(())
    }
}

fn check_bound(
    read: &ConfigReader<'_>,
    advertised: &[Listener],
    listeners: &[Listener],
) -> Result<(), InvalidSetting> {
    if !read.roles()?.broker {
        return Ok(());
    }
    let bound = |listener: &&Listener| listeners.iter().any(|other| other.name == listener.name);
    match advertised.iter().find(|listener| !bound(listener)) {
        Some(Listener { name, .. }) => {
            Err(conflict("advertised.listeners", format!("advertised.listeners: {name} is not in listeners")))
        }
        None if advertised.is_empty() => {
            let key = if read.is_set("advertised.listeners") { "advertised.listeners" } else { "listeners" };
            Err(conflict(
                key,
                format!("{key}: only controller listeners are configured; add a client listener"),
            ))
        }
        None => Ok(()),
    }
}

/// The configured name, else PLAINTEXT, else the first advertised listener.
fn inter_broker_name(
    read: &ConfigReader<'_>,
    advertised: &[Listener],
    listeners: &[Listener],
    controller_names: &[String],
) -> Result<String, InvalidSetting> {
    let key = "inter.broker.listener.name";
    let is_advertised = |name: &str| advertised.iter().any(|listener| listener.name == name);
    let is_unadvertised =
        |listener: &&Listener| !controller_names.contains(&listener.name) && !is_advertised(&listener.name);
    let set = read.optional_text(key).map(|name| name.to_uppercase());
    if set.is_some() && read.is_set("security.inter.broker.protocol") {
        let why = format!("{key} and security.inter.broker.protocol are both set: remove one of them");
        return Err(conflict(key, why));
    }
    let is_broker = read.roles()?.broker;
    // `security.inter.broker.protocol` stands for the listener of that name.
    let protocol = read.optional_text("security.inter.broker.protocol").unwrap_or_default();
    if set.is_none()
        && is_broker
        && read.is_set("security.inter.broker.protocol")
        && !is_advertised(&protocol)
    {
        let key = "security.inter.broker.protocol";
        return Err(conflict(key, format!("{key}: there is no listener {protocol} in advertised.listeners")));
    }
    match (set, listeners.iter().find(is_unadvertised)) {
        (Some(name), _) if is_broker && !is_advertised(&name) => {
            Err(conflict(key, format!("{key}: {name} is not in advertised.listeners")))
        }
        (Some(name), _) if controller_names.contains(&name) => {
            Err(conflict(key, format!("{key}: {name} is a controller listener")))
        }
        (Some(name), _) => Ok(name),
        (None, _) if is_advertised(&protocol) => Ok(protocol),
        (None, Some(Listener { name, .. })) if is_broker => {
            let name =
                format!("advertised.listeners: {name} is missing, and {key} does not name another listener");
            Err(conflict("advertised.listeners", name))
        }
        (None, _) => Ok(advertised.first().map_or(String::new(), |listener| listener.name.clone())),
    }
}

fn upper(names: Vec<String>) -> Vec<String> {
    names.into_iter().flat_map(|name| split_list(&name.to_uppercase())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_addresses_are_bound_as_advertised_outside_an_image() {
        let map = ProtocolMap::parse("PLAINTEXT:PLAINTEXT,B:PLAINTEXT", &[]).unwrap();
        for (advertised, is_image, expected) in [
            ("PLAINTEXT://localhost:19092", false, "localhost:9092"),
            ("PLAINTEXT://localhost:19092", true, ":9092"),
            ("PLAINTEXT://127.0.0.2:1,B://[::1]:2", false, "127.0.0.2:1 [::1]:2"),
            ("PLAINTEXT://localhost:1,B://node1:2", false, ":1 :2"),
        ] {
            let advertised = parse("advertised.listeners", &split_list(advertised), &map).unwrap();
            let bound = listeners_for(&advertised, is_image);
            assert_eq!(Vec::from_iter(bound.iter().map(|it| it.address.to_string())).join(" "), expected);
        }
    }
}
