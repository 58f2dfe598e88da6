//! Identifies the browser behind a trusted reverse proxy.

use super::error::ConsoleError;
use crate::http::Visitor;
use config::AddressRanges;
use hyper::HeaderMap;
use hyper::header::{FORWARDED, HOST, HeaderValue};
use std::net::{IpAddr, SocketAddr};

/// The browser for which `peer` has sent a request, if `peer` is a trusted proxy. Also replaces the `Host` header.
pub fn forwarded(
    proxies: &AddressRanges,
    peer: &Visitor,
    headers: &mut HeaderMap,
) -> Result<Option<Visitor>, ConsoleError> {
    if !proxies.contains(peer.remote.ip()) {
        return Ok(None);
    }
    // Each proxy appends its own client. The browser may have made up everything before that.
    let mut browser = None;
    for item in newest_first(headers, "x-forwarded-for") {
        let address = parse_address(item).ok_or(ConsoleError::ForwardedFor)?;
        browser = Some(address);
        if !proxies.contains(address) {
            break;
        }
    }
    let Some(browser) = browser else { return Ok(None) };
    let scheme = newest_first(headers, "x-forwarded-proto").next();
    let is_encrypted = scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"));
    let host = newest_first(headers, "x-forwarded-host").next().map(HeaderValue::from_bytes);
    if let Some(host) = host {
        headers.insert(HOST, host.map_err(|_| ConsoleError::Malformed)?);
    }
    // A certificate of the connection identifies the proxy.
    Ok(Some(Visitor { remote: (browser, 0).into(), is_encrypted, certificate: None }))
}

/// Logs a login through a proxy for which [`forwarded`] has found no browser.
pub fn warn_if_ignored(peer: &Visitor, headers: &HeaderMap) {
    if headers.keys().any(|name| name == FORWARDED || name.as_str().starts_with("x-forwarded-")) {
        tracing::warn!(
            "{} appears to be a proxy, but its own address applies to host ACLs and drave.console.enable: add it \
             to drave.console.trusted.proxies, and make it send X-Forwarded-For",
            peer.remote.ip()
        );
    }
}

fn newest_first<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter().rev();
    lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// Some proxies include the port.
fn parse_address(item: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(item).ok()?;
    let address = text.parse().or_else(|_| text.parse().map(|address: SocketAddr| address.ip()));
    Some(address.ok()?.to_canonical())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_name_the_browser() {
        let proxies = AddressRanges::parse(&["10.1.0.0/16".into(), "fd00::1".into()]).unwrap();
        for (peer, chain, expected) in [
            ("10.2.0.1", "192.0.2.7", Ok(None)),
            ("10.1.0.1", "192.0.2.7", Ok(Some("192.0.2.7"))),
            ("fd00::1", "192.0.2.7:5000", Ok(Some("192.0.2.7"))),
            ("fd00::2", "192.0.2.7", Ok(None)),
            ("10.1.0.1", "junk, 127.0.0.1, 192.0.2.7, 10.1.9.9", Ok(Some("192.0.2.7"))),
            ("10.1.0.1", "127.0.0.1, unknown", Err(())),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert("x-forwarded-for", HeaderValue::from_static(chain));
            headers.insert("x-forwarded-host", HeaderValue::from_static("tools.example"));
            let peer = Visitor::plain(SocketAddr::new(peer.parse().unwrap(), 1));
            let found = forwarded(&proxies, &peer, &mut headers);
            let found = found.map(|browser| browser.map(|browser| browser.remote.ip().to_string()));
            assert_eq!(found.as_ref().map(Option::as_deref).map_err(drop), expected, "{chain}");
            assert_eq!(headers.contains_key(HOST), matches!(expected, Ok(Some(_))));
        }
    }
}
