//! Identifies the client behind a trusted reverse proxy, for the console, the schema registry and SQS.

use config::AddressRanges;
use hyper::HeaderMap;
use std::net::{IpAddr, SocketAddr};

#[derive(Debug, thiserror::Error)]
#[error("the proxy sent an X-Forwarded-For header that is not a list of IP addresses")]
pub struct MalformedForwardedFor;

/// The client for which `peer` has sent a request. `None` unless `peer` is a trusted proxy that names one.
pub fn forwarded_client(
    proxies: &AddressRanges,
    peer: SocketAddr,
    headers: &HeaderMap,
) -> Result<Option<SocketAddr>, MalformedForwardedFor> {
    if !proxies.contains(peer.ip()) {
        return Ok(None);
    }
    // Each proxy appends its own client. That client may have made up everything before it.
    let mut client = None;
    for item in newest_first(headers, "x-forwarded-for") {
        let address = parse_address(item).ok_or(MalformedForwardedFor)?;
        client = Some(SocketAddr::new(address, 0));
        if !proxies.contains(address) {
            break;
        }
    }
    Ok(client)
}

/// The address for the audit log of the schema registry and SQS. It must decide nothing else: the console's proxy may
/// forward their connections unchanged, and then the client has written the header.
pub(super) fn audited_address(proxies: &AddressRanges, peer: SocketAddr, headers: &HeaderMap) -> SocketAddr {
    forwarded_client(proxies, peer, headers).ok().flatten().unwrap_or(peer)
}

/// The items of a header to which each proxy appends.
pub fn newest_first<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    let lines = headers.get_all(name).into_iter().rev();
    lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
}

/// Some proxies include the port.
fn parse_address(item: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(item).ok()?;
    let address = text.parse().or_else(|_| text.parse().map(|address: SocketAddr| address.ip()));
    Some(address.ok()?.to_canonical())
}
