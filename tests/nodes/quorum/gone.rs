//! A broker whose process dies is fenced because its connections close, however a new connection to its
//! address fails.

use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

/// Longer than the test, so that only the closed connections can fence the broker.
const SESSION_TIMEOUT_MS: &str = "3600000";
/// A local connection attempt that takes this long gets no answer.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A listener with a full backlog: the kernel drops further connection requests.
struct FullListener {
    listener: TcpListener,
    _waiting: Vec<TcpStream>,
}

impl FullListener {
    fn listen() -> FullListener {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        rustix::net::listen(&listener, 0).unwrap();
        let at = listener.local_addr().unwrap();
        let dials = std::iter::from_fn(|| TcpStream::connect_timeout(&at, CONNECT_TIMEOUT).ok());
        FullListener { _waiting: dials.collect(), listener }
    }

    fn address(&self) -> String {
        self.listener.local_addr().unwrap().to_string()
    }
}

#[test]
fn a_dead_broker_is_fenced_at_once_however_a_connection_fails() {
    let mut cluster = Cluster::start(1, &[("broker.session.timeout.ms", SESSION_TIMEOUT_MS)]);
    let silent = FullListener::listen();
    // A host name label has at most 63 characters, so this name fails without a DNS query.
    let unknown = format!("{}:9092", "x".repeat(64));
    let ways = [
        ("refused", None),
        // Broadcast address of the loopback network; connecting to it always fails.
        ("unreachable", Some("127.255.255.255:9092".to_owned())),
        ("unknown host", Some(unknown)),
        ("silent", Some(silent.address())),
    ];
    for (way, address) in ways {
        if let Some(address) = address {
            cluster.set("advertised.listeners", &format!("PLAINTEXT://{address}"));
        }
        let node = cluster.join(BOTH);
        wait_until("the running broker is not fenced", || !cluster.is_fenced(1, node));
        cluster.node(node).kill9();
        wait_until(&format!("{way}: the dead broker is fenced"), || cluster.is_fenced(1, node));
    }
}
