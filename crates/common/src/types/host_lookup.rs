//! The addresses of host names.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// Looks up a host name or parses an address. May block. `localhost` and the names below it are always loopback
/// addresses (RFC 6761): some systems do not know them without their own lookup modules.
pub fn look_up(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
    if is_localhost(host) {
        return Ok(vec![(Ipv4Addr::LOCALHOST, port).into(), (Ipv6Addr::LOCALHOST, port).into()]);
    }
    Ok((host, port).to_socket_addrs()?.collect())
}

fn is_localhost(host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    name == "localhost" || name.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_below_localhost_are_loopback_addresses() {
        for host in ["localhost", "LocalHost.", "kafka.localhost", "127.0.0.1", "::1"] {
            let found = look_up(host, 9092).unwrap();
            assert!(
                !found.is_empty() && found.iter().all(|at| at.ip().is_loopback() && at.port() == 9092),
                "{host}"
            );
        }
        assert!(!is_localhost("mylocalhost") && !is_localhost("localhost.example"));
    }
}
