//! A broker whose process dies is fenced because its connections close, however a new connection to its
//! address fails. A stopped broker stays in the metadata for a while.

use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

/// Longer than the test, so that only the closed connections can fence the broker.
const SESSION_TIMEOUT_MS: &str = "3600000";
/// Fencing takes milliseconds, or 200 ms if a new connection gets no answer. A busy machine needs more.
const TIMEOUT: Duration = Duration::from_millis(60_000);
/// A local connection attempt that takes this long gets no answer.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const DESCRIBE_FENCED: i16 = 2;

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

fn is_fenced(cluster: &mut Cluster, node: i32) -> bool {
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let answer = Wire::connect(&cluster.node(1).address()).call(DESCRIBE_FENCED, &request);
    answer.brokers.iter().any(|broker| broker.broker_id == BrokerId(node) && broker.is_fenced)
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
        wait_until("the running broker is not fenced", TIMEOUT, || !is_fenced(&mut cluster, node));
        let killed = Instant::now();
        cluster.node(node).kill9();
        wait_until("the dead broker is fenced", TIMEOUT, || is_fenced(&mut cluster, node));
        println!("{way}: fenced after {:?}", killed.elapsed());
    }
}

/// librdkafka stops sending for up to a second if a broker that it still uses disappears from the metadata.
#[test]
fn a_broker_that_stopped_recently_stays_in_the_metadata() {
    let mut cluster = Cluster::of(&[BOTH, BROKER], &[]);
    // The broker may take longer to close its logs than it stays in the metadata.
    cluster.node(2).begin_stop();
    wait_until("the stopping broker is fenced", TIMEOUT, || is_fenced(&mut cluster, 2));
    cluster.until(1, "none", "the stopping broker is listed", |metadata| {
        metadata.brokers.iter().map(|broker| broker.node_id.0).eq([1, 2]).then_some(())
    });
}
