//! Identifies the browser behind a trusted reverse proxy.

use super::error::ConsoleError;
use crate::http::{Visitor, forwarded_client, newest_first};
use config::AddressRanges;
use hyper::HeaderMap;
use hyper::header::{FORWARDED, HOST, HeaderValue};

/// The browser for which `peer` has sent a request, if `peer` is a trusted proxy. Also replaces the `Host` header.
pub fn forwarded(
    proxies: &AddressRanges,
    peer: &Visitor,
    headers: &mut HeaderMap,
) -> Result<Option<Visitor>, ConsoleError> {
    let Some(remote) = forwarded_client(proxies, peer.remote, headers)? else { return Ok(None) };
    let scheme = newest_first(headers, "x-forwarded-proto").next();
    let is_encrypted = scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"https"));
    let host = newest_first(headers, "x-forwarded-host").next().map(HeaderValue::from_bytes);
    if let Some(host) = host {
        headers.insert(HOST, host.map_err(|_| ConsoleError::Malformed)?);
    }
    // A certificate of the connection identifies the proxy.
    Ok(Some(Visitor { remote, is_encrypted, certificate: None }))
}

/// Logs a login through a proxy for which [`forwarded`] has found no browser.
pub(crate) fn warn_if_ignored(peer: &Visitor, headers: &HeaderMap) {
    if headers.keys().any(|name| name == FORWARDED || name.as_str().starts_with("x-forwarded-")) {
        tracing::warn!(
            "{} appears to be a proxy, but its own address applies to host ACLs and drave.console.enable: add it \
             to drave.console.trusted.proxies, and make it send X-Forwarded-For",
            peer.remote.ip()
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;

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
