//! A restored copy of a metadata directory finds its cluster only through its configured controllers.
//!
//! The copy has the cluster id, the member ids and the addresses of its original, which may still run. No node of the
//! original could tell it from a member that has moved. So the copy calls only confirmed addresses:
//!
//! ```text
//!   the address is configured, or this node's own
//!   a node has called this one, and has named the address as its own
//!   a configured controller, or a voter at a confirmed address, calls the address itself
//! ```
//! The restriction ends once the node has caught up and all addresses of its membership are confirmed. It also ends
//! once a leader contacts the node at its original's address, because the copy has then replaced the original.
//!
//! A node that joins without a metadata log has the same restriction: the log that it receives may be that of a copy.
//! An unrestricted controller would also confirm the original's addresses to all copies.

use super::DESCRIBE_NODE;
use super::bootstrap::Bootstrap;
use super::controller_endpoints::{ControllerEndpoint, resolve_endpoints};
use super::member_address::MemberAddress;
use super::membership::REQUEST_TIMEOUT;
use super::message::{DescribeExtension, decode_description, encode};
use super::quorum_client::QuorumClient;
use common::types::{BrokerEpoch, BrokerId};
use config::HostPort;
use futures_util::future::join_all;
use raft::{Quorum, QuorumState, QuorumStatus};
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::{Instant, sleep};

/// Between two rounds of requests to the controllers.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// The error of a call to another address.
pub(super) const UNCONFIRMED: &str = "the address may belong to the original of a restored copy; if it does not, \
                                      add it to controller.quorum.voters or controller.quorum.bootstrap.servers";

/// The addresses that a node may call. `None` stands for all. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct ConfirmedAddresses(Arc<Mutex<Option<Restriction>>>);

#[derive(Debug, Default)]
struct Restriction {
    confirmed: HashSet<HostPort>,
    /// Of a copy that has moved: the index of the last log entry that it has from its original.
    copied_through: Option<u64>,
}

impl ConfirmedAddresses {
    /// An address without a node id is that of a configured bootstrap server.
    pub fn permits(&self, member: &MemberAddress) -> bool {
        member.node == BrokerId::NONE || member.endpoints().any(|at| self.contains(at))
    }

    pub(crate) fn is_restricted(&self) -> bool {
        self.0.lock().is_some()
    }

    pub fn contains(&self, at: &HostPort) -> bool {
        self.0.lock().as_ref().is_none_or(|restriction| restriction.confirmed.contains(at))
    }

    /// Whether this registration may name a running broker of the original. A broker epoch is a log index.
    pub(crate) fn may_be_of_original(&self, epoch: BrokerEpoch) -> bool {
        let copied_through = self.0.lock().as_ref().and_then(|restriction| restriction.copied_through);
        copied_through.is_some_and(|index| epoch.0 <= index as i64)
    }

    /// `address` has the format of [`MemberAddress`].
    pub fn confirm(&self, address: &str) {
        if let Some(Restriction { confirmed, .. }) = &mut *self.0.lock()
            && let Some(member) = MemberAddress::parse(address)
        {
            confirmed.extend(member.endpoints().cloned());
        }
    }

    /// `address` has the format of [`MemberAddress`].
    pub fn is_confirmed(&self, address: &str) -> bool {
        MemberAddress::parse(address).is_some_and(|member| self.permits(&member))
    }

    /// The confirmed addresses of the membership, including new addresses of voters that no leader has committed yet.
    pub(crate) fn of_members(&self, quorum: &Quorum) -> Vec<String> {
        let status = quorum.status().borrow().clone();
        let present = status.voters.keys().filter_map(|voter| quorum.address_of(*voter));
        present.chain(addresses(&status).cloned()).filter(|address| self.is_confirmed(address)).collect()
    }

    /// Confirms no address.
    #[cfg(test)]
    pub fn restricted() -> ConfirmedAddresses {
        ConfirmedAddresses(Arc::new(Mutex::new(Some(Restriction::default()))))
    }
}

fn addresses(status: &QuorumStatus) -> impl Iterator<Item = &String> {
    status.voters.values().chain(status.learners.values())
}

/// Restricts the calls of a node whose metadata directory is a restored copy.
pub struct RestoredCopy {
    bootstrap: Bootstrap,
    client: QuorumClient,
}

impl RestoredCopy {
    /// Must precede the start of a quorum with a log, which calls the other voters at once.
    pub fn restrict(bootstrap: Bootstrap, client: QuorumClient) -> RestoredCopy {
        let configured = bootstrap.controllers.iter().map(|(_, at)| at);
        let confirmed = configured.chain([&bootstrap.me.address.at]).cloned().collect();
        *client.confirmed.0.lock() = Some(Restriction { confirmed, copied_through: None });
        RestoredCopy { bootstrap, client }
    }

    /// Whether the log has another address of this node. Valid only before the node serves requests.
    pub fn has_moved(&self, quorum: &Quorum) -> bool {
        let me = &self.bootstrap.me;
        let stored = quorum.address_of(me.member).and_then(|stored| MemberAddress::parse(&stored));
        !stored.is_some_and(|stored| stored.endpoints().any(|at| *at == me.address.at))
    }

    pub fn end_restriction(&self) {
        *self.client.confirmed.0.lock() = None;
    }

    /// Has addresses confirmed until the restriction ends. Returns `false` if the quorum stops first. `copied_through`
    /// is the last index of the original's log, or `None` if this node has not moved.
    pub async fn run(self, quorum: Quorum, copied_through: Option<u64>) -> bool {
        let (confirmed, running) = (&self.client.confirmed, Instant::now());
        confirmed.0.lock().iter_mut().for_each(|restriction| restriction.copied_through = copied_through);
        loop {
            let has_caught_up = self.client.addressees.cluster().is_some();
            let status = quorum.status().borrow().clone();
            if status.state != QuorumState::Running {
                return false;
            }
            let is_contacted = quorum.other_leader_silence() < running.elapsed();
            let is_complete =
                has_caught_up && addresses(&status).all(|address| confirmed.is_confirmed(address));
            if is_complete || is_contacted && copied_through.is_none() {
                self.end_restriction();
                return true;
            }
            let passed_on = confirm_addresses(&self.bootstrap, &self.client, &status).await;
            let voters = status.voters.keys().filter(|voter| **voter != self.bootstrap.me.member);
            join_all(voters.map(|voter| self.ask_voter(*voter, &quorum, &passed_on))).await;
            sleep(ROUND_INTERVAL).await;
        }
    }

    /// The request also tells the voter this node's address, so copies that configure only one controller find each
    /// other. `passed_on` are the addresses that the configured controllers have just confirmed.
    async fn ask_voter(&self, voter: u64, quorum: &Quorum, passed_on: &[String]) -> Option<()> {
        let (confirmed, known) = (&self.client.confirmed, quorum.address_of(voter)?);
        let owner = |at: &str| MemberAddress::parse(at).map(|member| (member.node, member.directory));
        let mut candidates = [&known].into_iter().chain(passed_on);
        let address = candidates.find(|at| owner(at) == owner(&known) && confirmed.is_confirmed(at))?;
        let status = quorum.status().borrow().clone();
        let (member, addresses) = ask(&self.bootstrap, &self.client, address, &status).await?;
        // A node of the original may have taken over the address of a voter that is down.
        (member == voter).then(|| addresses.iter().for_each(|address| confirmed.confirm(address)))
    }
}

/// Asks each configured controller once which addresses it confirms, if this node is restricted. Returns them.
pub(super) async fn confirm_addresses(
    bootstrap: &Bootstrap,
    client: &QuorumClient,
    status: &QuorumStatus,
) -> Vec<String> {
    if !client.confirmed.is_restricted() {
        return vec![];
    }
    let endpoints = resolve_endpoints(&bootstrap.controllers).await;
    let configured = Vec::from_iter(endpoints.iter().map(ControllerEndpoint::address));
    let answers = join_all(configured.iter().map(|at| ask(bootstrap, client, at, status))).await;
    let addresses = Vec::from_iter(answers.into_iter().flatten().flat_map(|(_, addresses)| addresses));
    addresses.iter().for_each(|address| client.confirmed.confirm(address));
    addresses
}

/// The member id of the controller at `address`, and the addresses that it confirms.
async fn ask(
    bootstrap: &Bootstrap,
    client: &QuorumClient,
    address: &str,
    status: &QuorumStatus,
) -> Option<(u64, Vec<String>)> {
    let cluster_id = bootstrap.cluster_id.clone().or_else(|| client.addressees.cluster().cloned());
    let request = encode(&(bootstrap.me.describe_request(cluster_id.clone()), DescribeExtension::Addresses));
    let response = client.call(address, DESCRIBE_NODE, request, REQUEST_TIMEOUT).await;
    let (controller, confirmed) = decode_description(&response.ok()?)?;
    // A controller that names no addresses calls all stored ones. This node must reach it to notice its old release.
    let all = || controller.voters.iter().map(|(_, at)| at).chain(addresses(status)).cloned().collect();
    let is_same = cluster_id.is_none() || controller.cluster_id == cluster_id;
    (controller.has_log && is_same).then(|| (controller.member, confirmed.unwrap_or_else(all)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::testing::hang_limit;
    use transport::dialer::Dialers;

    #[test]
    fn only_copied_registrations_may_name_brokers_of_the_original() {
        let confirmed = ConfirmedAddresses::default();
        let suspected = || [40, 41].map(|epoch| confirmed.may_be_of_original(BrokerEpoch(epoch)));
        assert_eq!(suspected(), [false, false]);
        *confirmed.0.lock() = Some(Restriction { copied_through: Some(40), ..Restriction::default() });
        assert_eq!(suspected(), [true, false]);
    }

    #[tokio::test]
    async fn a_copy_calls_only_confirmed_addresses() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let original = format!("2@{}", listener.local_addr().unwrap());
        let mut client = QuorumClient::new(1, Dialers::default());
        client.confirmed = ConfirmedAddresses::restricted();
        for client in [client.clone(), client.with_own_connections()] {
            let refused = client.call(&original, DESCRIBE_NODE, encode(&()), hang_limit()).await.unwrap_err();
            assert_eq!((&*refused.reason, refused.unsent), (UNCONFIRMED, true));
            assert!(!client.dial(&original, hang_limit()).await);
        }
        client.confirmed.confirm(&original);
        tokio::select! {
            response = client.call(&original, DESCRIBE_NODE, encode(&()), hang_limit()) => panic!("{response:?}"),
            _ = listener.accept() => {}
        }
    }
}
