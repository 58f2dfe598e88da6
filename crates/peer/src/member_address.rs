//! The addresses of the members of the quorum, in its membership and in messages.

use common::types::{BrokerId, Uuid};
use config::HostPort;
use std::fmt;
use storage::kafka_uuid;

/// Marks a node that is only a broker.
const BROKER: &str = "broker";

/// The address of a member. A node that lost its metadata directory is a new member with another directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberAddress {
    pub node: BrokerId,
    /// For nodes whose own listener is not in `listeners`.
    pub at: HostPort,
    /// The id of the metadata directory; nil if unknown.
    pub directory: Uuid,
    /// The node may become a voter. A node that is only a broker is always an observer.
    pub is_controller: bool,
    /// All listeners for other nodes by name, if there are several. Nodes may use other ones while a cluster moves to
    /// another security protocol.
    pub listeners: Vec<(String, HostPort)>,
}

/// The format: `node@host:port/directory;broker;LISTENER=host:port;…`. All parts from the slash on are optional.
impl fmt::Display for MemberAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.node, self.at)?;
        if !self.directory.is_nil() {
            write!(f, "/{}", kafka_uuid::encode(self.directory))?;
        }
        if !self.is_controller {
            write!(f, ";{BROKER}")?;
        }
        self.listeners.iter().try_for_each(|(name, at)| write!(f, ";{name}={at}"))
    }
}

impl MemberAddress {
    /// The node of an address, without parsing the rest.
    pub fn node_of(text: &str) -> Option<BrokerId> {
        text.split_once('@')?.0.parse().ok()
    }

    /// The directory is optional: old entries of the metadata log have none.
    pub fn parse(text: &str) -> Option<MemberAddress> {
        let mut parts = text.split(';');
        let (node, rest) = parts.next()?.split_once('@')?;
        let (at, directory) = match rest.split_once('/') {
            Some((at, directory)) => (at, kafka_uuid::decode(directory)?),
            None => (rest, Uuid::nil()),
        };
        let node = node.parse().ok()?;
        let at = HostPort::parse(at)?;
        let mut address = MemberAddress { node, at, directory, is_controller: true, listeners: vec![] };
        for part in parts {
            match part.rsplit_once('=') {
                None if part == BROKER => address.is_controller = false,
                Some((name, at)) => address.listeners.push((name.to_owned(), HostPort::parse(at)?)),
                None => return None,
            }
        }
        Some(address)
    }

    /// The address of the listener `name`, or the general one.
    pub fn at_listener(&self, name: &str) -> &HostPort {
        self.listeners.iter().find(|(known, _)| known == name).map_or(&self.at, |(_, at)| at)
    }

    /// The addresses of all listeners.
    pub(super) fn endpoints(&self) -> impl Iterator<Item = &HostPort> {
        self.listeners.iter().map(|(_, at)| at).chain([&self.at])
    }

    /// Whether both addresses name the same process: no other one can listen at a common host and port.
    pub(crate) fn shares_listener(&self, other: &MemberAddress) -> bool {
        self.node == other.node
            && self.directory == other.directory
            && self.endpoints().any(|ours| other.endpoints().any(|theirs| ours == theirs))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> HostPort {
        HostPort { host: "h".into(), port }
    }

    #[test]
    fn a_parsed_address_equals_the_written_one() {
        let listeners = vec![("OLD".to_owned(), at(1)), ("NEW".to_owned(), at(2))];
        for (host, directory) in [("node1", 5), ("127.0.0.1", u128::MAX), ("::1", 0)] {
            for (is_controller, listeners) in [(true, vec![]), (false, vec![]), (true, listeners.clone())] {
                let at = HostPort { host: host.into(), port: 9093 };
                let directory = Uuid::from_u128(directory);
                let address = MemberAddress { node: BrokerId(4), at, directory, is_controller, listeners };
                assert_eq!(MemberAddress::parse(&address.to_string()), Some(address));
            }
        }
        let old = MemberAddress::parse("4@node1:9093").unwrap();
        assert_eq!((old.node, old.directory, old.is_controller), (BrokerId(4), Uuid::nil(), true));
        for wrong in ["node1:9093", "x@node1:9093", "4@node1:9093/x", "4@node1:9093/;broker", "4@h:1;x"] {
            assert_eq!(MemberAddress::parse(wrong), None);
        }
    }

    #[test]
    fn a_node_uses_the_listener_that_it_shares_with_the_member() {
        let member = MemberAddress::parse("4@h:1;OLD=h:1;NEW=h:2").unwrap();
        assert_eq!(["OLD", "NEW", "OTHER"].map(|name| member.at_listener(name).port), [1, 2, 1]);
    }

    #[test]
    fn a_process_is_known_by_any_of_its_listeners() {
        let known = MemberAddress::parse("4@h:1;OLD=h:1;NEW=h:2").unwrap();
        let cases = [("4@h:2", true), ("4@h:3;NEW=h:2", true), ("4@h:3", false), ("5@h:1", false)];
        for (other, is_same) in cases {
            assert_eq!(known.shares_listener(&MemberAddress::parse(other).unwrap()), is_same, "{other}");
        }
    }
}
