//! The addresses of the configured controllers.

use super::member_address::MemberAddress;
use super::peer_client::resolve;
use common::types::{BrokerId, Uuid};
use config::HostPort;
use futures_util::future::join_all;
use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

/// An address at which a controller should answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ControllerEndpoint {
    /// `None` for bootstrap servers.
    pub node: Option<BrokerId>,
    pub at: HostPort,
    /// The configured host name, if it resolves to several addresses. They may belong to one node or to several.
    pub shared: Option<HostPort>,
}

impl fmt::Display for ControllerEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.shared {
            Some(name) => write!(f, "{} ({name})", self.at),
            None => self.at.fmt(f),
        }
    }
}

impl ControllerEndpoint {
    pub fn address(&self) -> String {
        let node = self.node.unwrap_or(BrokerId::NONE);
        let at = self.at.clone();
        let directory = Uuid::nil();
        MemberAddress { node, at, directory, is_controller: true, listeners: vec![] }.to_string()
    }
}

/// One endpoint for each configured controller. A host name that several nodes share gets one for each of its
/// addresses: a node that connects to the name itself might always reach itself.
pub(super) async fn resolve_endpoints(
    configured: &[(Option<BrokerId>, HostPort)],
) -> Vec<ControllerEndpoint> {
    let found = configured.iter().map(|(node, at)| async {
        let addresses = if node.is_none() { resolve(at).await } else { vec![] };
        expand(*node, at, &addresses)
    });
    join_all(found).await.concat()
}

fn expand(node: Option<BrokerId>, at: &HostPort, addresses: &[IpAddr]) -> Vec<ControllerEndpoint> {
    let nodes: BTreeSet<&IpAddr> = addresses.iter().filter(|ip| !ip.is_loopback()).collect();
    // One node may have an IPv4 and an IPv6 address.
    let count = |is_family: fn(&IpAddr) -> bool| nodes.iter().filter(|ip| is_family(ip)).count();
    if count(IpAddr::is_ipv4).max(count(IpAddr::is_ipv6)) <= 1 {
        return vec![ControllerEndpoint { node, at: at.clone(), shared: None }];
    }
    let address = |ip: &IpAddr| HostPort { host: ip.to_string(), port: at.port };
    nodes
        .into_iter()
        .map(|ip| ControllerEndpoint { node, at: address(ip), shared: Some(at.clone()) })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_host_name_gets_an_endpoint_for_each_address() {
        let at = HostPort { host: "controllers".into(), port: 9093 };
        let expanded = |addresses: &[&str]| {
            let addresses: Vec<IpAddr> = addresses.iter().map(|ip| ip.parse().unwrap()).collect();
            expand(None, &at, &addresses)
        };
        let alone = vec![ControllerEndpoint { node: None, at: at.clone(), shared: None }];
        for ips in [&[][..], &["10.0.0.1"], &["10.0.0.1", "fd00::1"], &["127.0.0.1", "127.0.1.1", "::1"]] {
            assert_eq!(expanded(ips), alone);
        }
        let several = expanded(&["10.0.0.2", "10.0.0.1", "10.0.0.2", "fd00::1"]);
        let endpoints: Vec<String> = several.iter().map(ControllerEndpoint::address).collect();
        assert_eq!(endpoints, ["-1@10.0.0.1:9093", "-1@10.0.0.2:9093", "-1@[fd00::1]:9093"]);
        assert!(several.iter().all(|endpoint| endpoint.shared.as_ref() == Some(&at)));
    }
}
