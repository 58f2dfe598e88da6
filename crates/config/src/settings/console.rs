//! Settings for access to the console through a reverse proxy or a container's port.

use super::{SettingType, settings};
use crate::InvalidSetting;
use crate::key::{Key, flag, list, text};
use crate::read::{ConfigReader, invalid};
use ipnet::IpNet;
use std::net::IpAddr;

settings! {
    /// How remote browsers reach the console.
    pub struct RemoteConsoleSettings {
        /// Host names under which browsers may open the console, in addition to the node's own names.
        host_names: ConsoleHosts = list("drave.console.host.names").default(""),
        /// The path below which a reverse proxy publishes the console, such as /kafka.
        path_prefix: PathPrefix = text("drave.console.path.prefix").default(""),
        /// The IP addresses or CIDR ranges of the reverse proxies whose X-Forwarded-For, X-Forwarded-Proto and
        /// X-Forwarded-Host headers the console trusts. Their X-Forwarded-For also names the clients of the schema
        /// registry and SQS in the audit log.
        trusted_proxies: AddressRanges = list("drave.console.trusted.proxies").default(""),
        /// Whether the console accepts passwords over plain HTTP from other addresses than localhost.
        accepts_plaintext_passwords: bool = flag("drave.console.plaintext.passwords.enable").default("false"),
    }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c != '.')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsoleHosts(pub Vec<String>);

impl SettingType for ConsoleHosts {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<ConsoleHosts, InvalidSetting> {
        let hosts = read.list(name);
        match hosts.iter().find(|host| !host.is_empty() && !is_name(host)) {
            Some(host) => Err(invalid(name, host, "host names without a scheme, port or wildcard")),
            None => Ok(ConsoleHosts(hosts)),
        }
    }
}

/// Empty, or a path that begins with a slash and does not end with one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PathPrefix(pub String);

impl SettingType for PathPrefix {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<PathPrefix, InvalidSetting> {
        let text = read.text(name);
        let path = text.trim_end_matches('/');
        let is_taken = matches!(path.split('/').nth(1), Some("api" | "console" | "health" | "metrics"));
        let is_valid =
            path.is_empty() || path.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_name));
        if is_taken || !is_valid {
            return Err(invalid(
                name,
                path,
                "a path such as /kafka, outside /api, /console, /health and /metrics",
            ));
        }
        Ok(PathPrefix(path.to_owned()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddressRanges(Vec<IpNet>);

impl AddressRanges {
    /// The error is the invalid item.
    pub fn parse(items: &[String]) -> Result<AddressRanges, &str> {
        let ranges = items.iter().filter(|item| !item.is_empty()).map(|item| {
            item.parse().or_else(|_| item.parse::<IpAddr>().map(IpNet::from)).map_err(|_| item.as_str())
        });
        ranges.collect::<Result<_, _>>().map(AddressRanges)
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.contains(&address))
    }
}

impl SettingType for AddressRanges {
    fn read(read: &ConfigReader<'_>, name: &'static str) -> Result<AddressRanges, InvalidSetting> {
        AddressRanges::parse(&read.list(name))
            .map_err(|item| invalid(name, item, "IP addresses or CIDR ranges"))
    }
}
