//! Protects the console from other machines, and from foreign pages in the same browser.

use super::error::ConsoleError;
use config::{BrokerConfig, ConsoleAccess};
use hyper::{HeaderMap, Uri};
use std::net::IpAddr;

/// Whether the console can be opened from an address.
pub(crate) fn check_machine(access: ConsoleAccess, remote: IpAddr) -> Result<(), ConsoleError> {
    match access {
        ConsoleAccess::None => Err(ConsoleError::Disabled),
        ConsoleAccess::Local if !remote.is_loopback() => Err(ConsoleError::OtherMachine),
        ConsoleAccess::Local | ConsoleAccess::All => Ok(()),
    }
}

/// The host and port in the browser's address bar.
fn host(headers: &HeaderMap) -> Option<Uri> {
    text(headers, "host")?.parse().ok()
}

/// Returns the host if it is a name of this node. A foreign page can give its own name the address of this node (DNS
/// rebinding), and would then count as a page of the console.
pub fn check_host(headers: &HeaderMap, config: &BrokerConfig) -> Result<Uri, ConsoleError> {
    let own = host(headers).filter(|host| host.host().is_some_and(|name| is_own_name(name, config)));
    own.ok_or_else(|| ConsoleError::UnknownHost(text(headers, "host").unwrap_or_default().to_owned()))
}

fn is_own_name(name: &str, config: &BrokerConfig) -> bool {
    // An address belongs to nobody's page but that of the server there.
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let advertised = config.advertised_listeners.iter().map(|listener| &*listener.address.host);
    let configured = config.monitoring.remote_console.host_names.0.iter().map(String::as_str);
    let mut own = advertised.chain(configured).chain(["localhost", config.host_name()]);
    is_address || own.any(|own| own.eq_ignore_ascii_case(name))
}

/// Refuses a change that another page sends with the cookies of the user.
pub fn check_change(headers: &HeaderMap) -> Result<(), ConsoleError> {
    let is_json = text(headers, "content-type") == Some("application/json");
    let is_own_page = match text(headers, "sec-fetch-site") {
        Some(site) => site == "same-origin",
        // Old browsers, and pages without TLS that have another address than localhost.
        None => {
            let origin = text(headers, "origin").and_then(|origin| origin.split_once("://"));
            origin.is_some_and(|(_, origin)| text(headers, "host") == Some(origin))
        }
    };
    if is_json && is_own_page { Ok(()) } else { Err(ConsoleError::ForeignPage) }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::header::{HeaderName, HeaderValue};

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let header = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        pairs.iter().map(header).collect()
    }

    #[test]
    fn only_the_configured_machines_open_the_console() {
        use ConsoleAccess::{All, Local, None};
        for (access, remote, expected) in [
            (Local, "127.0.0.1", true),
            (Local, "::1", true),
            (Local, "10.0.0.1", false),
            (All, "10.0.0.1", true),
            (None, "127.0.0.1", false),
        ] {
            let outcome = check_machine(access, remote.parse().unwrap());
            assert_eq!(outcome.is_ok(), expected, "{access:?} {remote}");
        }
    }

    #[test]
    fn only_names_of_this_node_are_hosts_of_the_console() {
        let config = BrokerConfig::default();
        let check = |host| check_host(&headers(&[("host", host)]), &config);
        for host in ["localhost:9404", "LOCALHOST", "127.0.0.1:9404", "[::1]:9404", "10.1.2.3"] {
            assert!(check(host).is_ok(), "{host}");
        }
        for host in ["evil.example:9404", "localhost.evil.example", "127.0.0.1.evil.example", "", "*", "/"] {
            assert!(check(host).is_err(), "{host}");
        }
        assert!(check_host(&HeaderMap::new(), &config).is_err());
    }

    #[test]
    fn only_pages_of_the_console_change_something() {
        let json = ("content-type", "application/json");
        let host = ("host", "localhost:9404");
        let own = ("origin", "http://localhost:9404");
        for (sent, expected) in [
            (&[json, host, ("sec-fetch-site", "same-origin")][..], true),
            (&[json, host, own], true),
            (&[json, host, own, ("sec-fetch-site", "same-site")], false),
            (&[json, host, ("sec-fetch-site", "cross-site")], false),
            (&[json, host, ("origin", "http://localhost:3000")], false),
            (&[json, host, ("origin", "null")], false),
            (&[json, host], false),
            (&[("content-type", "text/plain"), host, own], false),
            (&[host, own], false),
        ] {
            assert_eq!(check_change(&headers(sent)).is_ok(), expected, "{sent:?}");
        }
    }
}
