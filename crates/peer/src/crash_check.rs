//! Whether a broker without a heartbeat connection has crashed.
//!
//! A firewall that keeps controllers from a broker's port looks like a crash. So a refusal counts only at a port that
//! this controller is known to reach:
//!
//! | the node is | the port | known because |
//! |---|---|---|
//! | also a controller | its controller listener | the quorum needs it |
//! | only a broker | its inter-broker listener | it has accepted a connection since the broker registered |
//!
//! Every controller tries the ports in advance, because the crash may be what makes it the leader.

use super::member_address::MemberAddress;
use super::peer_client::PeerClient;
use super::quorum_client::QuorumClient;
use super::restored_copy::ConfirmedAddresses;
use super::reverse::Lane;
use common::seam;
use common::types::{BrokerEpoch, BrokerId};
use config::HostPort;
use futures_util::FutureExt;
use futures_util::future::{join, join_all};
use metadata::Metadata;
use metadata::image::BrokerRegistration;
use raft::{LogPosition, Quorum};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use transport::dialer::{CONNECT_TIMEOUT, connect};

/// Between the first two attempts to reach a port. It doubles, because a firewall may log each one.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(3600);

pub(super) struct CrashCheck {
    quorum: Quorum,
    client: QuorumClient,
    /// The listener for other brokers.
    listener: String,
    /// By registration. `None` for a node that is not only a broker.
    ports: BTreeMap<(BrokerId, BrokerEpoch), Option<PortProbe>>,
    /// The last entry that `ports` reflects.
    applied: Option<LogPosition>,
}

struct PortProbe {
    at: HostPort,
    /// Ends once the port has accepted a connection.
    task: JoinHandle<()>,
}

impl Drop for PortProbe {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl CrashCheck {
    pub fn new(quorum: Quorum, client: QuorumClient, listener: String) -> CrashCheck {
        CrashCheck { quorum, client, listener, ports: BTreeMap::new(), applied: None }
    }

    /// Tries the ports of newly registered brokers, if this node is a controller.
    pub fn update(&mut self, metadata: &Metadata) {
        let status = self.quorum.status();
        let status = status.borrow();
        if std::mem::replace(&mut self.applied, status.applied) == status.applied {
            return;
        }
        let me = status.address(status.node_id).and_then(|address| MemberAddress::parse(address));
        drop(status);
        let image = metadata.image();
        let mut known = std::mem::take(&mut self.ports);
        for broker in image.brokers.iter().filter(|_| me.as_ref().is_some_and(|me| me.is_controller)) {
            let key = (broker.id, broker.epoch);
            let port = known.remove(&key).unwrap_or_else(|| self.probe(broker));
            self.ports.insert(key, port);
        }
    }

    fn probe(&self, broker: &BrokerRegistration) -> Option<PortProbe> {
        self.members(broker.id).iter().find(|member| !member.is_controller)?;
        let listener = broker.listener(&self.listener).or(broker.listeners.first())?;
        let at = HostPort { host: listener.host.clone(), port: listener.port };
        let task = seam::spawn(reach(at.clone(), self.client.confirmed.clone()));
        Some(PortProbe { at, task })
    }

    /// A node that has lost its metadata directory has several.
    fn members(&self, node: BrokerId) -> Vec<MemberAddress> {
        let status = self.quorum.status().borrow().clone();
        let members = status.voters.into_iter().chain(status.learners);
        let own = members.filter(|(_, address)| MemberAddress::node_of(address) == Some(node));
        own.filter_map(|(member, _)| MemberAddress::parse(&self.quorum.address_of(member)?)).collect()
    }

    /// `None` if this node cannot tell, so that the session timeout decides. `limit` is for opening a connection.
    pub(crate) fn has_crashed(
        &self,
        broker: &BrokerRegistration,
        limit: Duration,
    ) -> Option<impl Future<Output = bool> + use<>> {
        let (client, members) = (self.client.clone(), self.members(broker.id));
        if !members.is_empty() && members.iter().all(|member| member.is_controller) {
            let crashed = async move {
                let alive = members.iter().map(async |member| client.dial(&member.to_string(), limit).await);
                !join_all(alive).await.contains(&true)
            };
            return Some(crashed.left_future());
        }
        let probe =
            self.ports.get(&(broker.id, broker.epoch))?.as_ref().filter(|probe| probe.task.is_finished())?;
        let port = client.broker_client(broker.id, probe.at.clone());
        Some(has_broker_crashed(client, members, port, limit).right_future())
    }
}

/// Returns once `port` has accepted a connection. In a restored copy, a registration can still have the port of the
/// original's broker although the member has moved.
async fn reach(port: HostPort, confirmed: ConfirmedAddresses) {
    let mut interval = MIN_INTERVAL;
    while !(confirmed.contains(&port) && matches!(timeout(CONNECT_TIMEOUT, connect(&port)).await, Ok(Ok(_))))
    {
        sleep(interval).await;
        interval = MAX_INTERVAL.min(2 * interval);
    }
}

/// The reverse connection shows that the broker lives although a firewall has closed its port since.
async fn has_broker_crashed(
    client: QuorumClient,
    members: Vec<MemberAddress>,
    port: PeerClient,
    limit: Duration,
) -> bool {
    let any =
        |member| [Lane::Small, Lane::Large].into_iter().find_map(|lane| client.reverse.find(member, lane));
    match members.iter().find_map(any) {
        Some(reverse) => {
            join(reverse.responds(limit), port.accepts_connections(limit)).await == (false, false)
        }
        None => !port.dial(limit).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_restored_copy_tries_only_a_confirmed_port() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = HostPort::parse(&listener.local_addr().unwrap().to_string()).unwrap();
        let confirmed = ConfirmedAddresses::restricted();
        confirmed.confirm("4@clone:9092");
        assert!(timeout(MAX_INTERVAL, reach(port.clone(), confirmed.clone())).await.is_err());
        assert!(listener.accept().is_err());

        confirmed.confirm(&format!("4@{port}"));
        tokio::time::resume();
        reach(port, confirmed).await;
    }
}
