//! The host of an ACL: an address in any spelling, or a CIDR range (KIP-1276).

use ipnet::IpNet;
use std::net::IpAddr;

/// An empty tagged field of an ACL in DescribeAcls: its [`AclHost::Range`] is allowed, and not merely stored.
pub const ACTIVATED_ACL_TAG: i32 = 10_000;
/// The prefix length of `::ffff:0:0/96`, which contains the IPv4-mapped addresses.
const MAPPED_PREFIX: u8 = 96;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclHost {
    /// `*`, or an address in canonical form (RFC 5952).
    Literal,
    /// A CIDR range, or another spelling of an address. Up to release 0.4.0, it matched no client.
    Range(HostRange),
    Invalid,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostRange(IpNet);

impl AclHost {
    pub fn parse(text: &str) -> AclHost {
        match HostRange::parse(text.trim()) {
            Some(range) if range.0.addr().to_string() == text => AclHost::Literal,
            Some(range) => AclHost::Range(range),
            None if text == "*" => AclHost::Literal,
            None => AclHost::Invalid,
        }
    }

    pub fn range(self) -> Option<HostRange> {
        if let AclHost::Range(range) = self { Some(range) } else { None }
    }
}

impl HostRange {
    fn parse(text: &str) -> Option<HostRange> {
        let Some((address, prefix)) = text.split_once('/') else {
            return Some(HostRange(parse_address(text)?.to_canonical().into()));
        };
        let (address, prefix) = (parse_address(address)?, prefix.parse::<u8>().ok()?);
        let canonical = address.to_canonical();
        let prefix = if canonical == address { prefix } else { prefix.checked_sub(MAPPED_PREFIX)? };
        IpNet::new(canonical, prefix).ok().map(HostRange)
    }

    pub fn contains(&self, client: &str) -> bool {
        client.parse().is_ok_and(|address: IpAddr| self.0.contains(&address.to_canonical()))
    }
}

/// Ignores the zone that Java appends to a link-local address.
fn parse_address(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    text.parse().ok().or_else(|| bare.split('%').next()?.parse().ok().map(IpAddr::V6))
}

/// The reason why an ACL can match no client, if any. `has_groups`: the cluster reads groups from tokens.
pub fn unmatchable_acl(principal: &str, host: &str, has_groups: bool) -> Option<&'static str> {
    match principal.strip_prefix(super::GROUP_PRINCIPAL) {
        Some(_) if !has_groups => return Some("no client has groups without drave.oauthbearer.groups.claim"),
        Some("*") => return Some("Group:* is no wildcard: use User:*"),
        None if !principal.starts_with("User:") => {
            return Some("the principal begins with neither User: nor Group:");
        }
        _ => {}
    }
    (AclHost::parse(host) == AclHost::Invalid).then_some("the host is not an IP address, a CIDR range or *")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_and_spellings_match_by_value() {
        for (host, inside, outside) in [
            ("0:0:0:0:0:0:0:1", "::1", "::2"),
            ("[FD00::A]", "fd00::a", "fd00::b"),
            ("fe80:0:0:0:0:0:0:1%2", "fe80::1", "::1"),
            ("::ffff:10.0.0.1", "10.0.0.1", "10.0.0.2"),
            (" 10.0.0.1", "10.0.0.1", "10.0.0.2"),
            ("10.0.0.1/32", "10.0.0.1", "10.0.0.0"),
            ("10.0.0.9/8", "10.0.0.0", "9.255.255.255"),
            ("::ffff:10.0.0.0/104", "10.255.255.255", "11.0.0.0"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("::/0", "::1", "127.0.0.1"),
        ] {
            let range = AclHost::parse(host).range().expect(host);
            assert!(range.contains(inside) && !range.contains(outside), "{host}");
        }
        assert_eq!(["*", "::1", "10.0.0.1"].map(AclHost::parse), [AclHost::Literal; 3]);
    }

    #[test]
    fn other_hosts_and_principals_cannot_match() {
        for host in ["", "localhost", "127.0.0.*", "127.0.0.1/33", "::/", "010.0.0.1", "::ffff:1.0.0.0/8"] {
            assert!(unmatchable_acl("User:a", host, true).is_some(), "{host}");
        }
        for (principal, has_groups, matches) in [
            ("user:a", true, false),
            ("User:*", false, true),
            ("Group:a", true, true),
            ("Group:a", false, false),
            ("Group:*", true, false),
        ] {
            assert_eq!(unmatchable_acl(principal, "::/0", has_groups).is_none(), matches, "{principal}");
        }
    }
}
