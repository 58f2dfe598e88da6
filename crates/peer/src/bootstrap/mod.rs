//! How a node without a metadata log finds its cluster, or forms one.
//!
//! The node asks all configured controllers to describe themselves, again and again until it has a log. Each time the
//! first case that applies decides:
//!
//! ```text
//!   an answer contradicts the configuration ─────────────► the start fails; for a wrong node id, only if it persists
//!
//!   a controller has a metadata log: there is a cluster
//!     another controller has this node.id ───────────────► wait
//!     a majority of the voters has lost its metadata ────► wait until an operator restores it
//!     no leader is known ────────────────────────────────► wait for an election
//!     this node is a voter, at its present address ──────► wait for the leader's first request
//!     this node is pledged to another cluster ───────────► wait for that cluster
//!     otherwise ─────────────────────────────────────────► join: ask the leader to add this node as an observer
//!
//!   no controller has a metadata log: there is no cluster
//!     one host name stands for several nodes ────────────► wait: not all of them may be known
//!     a controller does not answer ──────────────────────► wait: it may have the log
//!     two controllers have the same node.id ─────────────► wait
//!     this node is not the first controller ─────────────► wait: the one with the lowest node.id forms the cluster
//!     otherwise ─────────────────────────────────────────► form the cluster, once all others have pledged to join it
//! ```
//!
//! A voter that lost its disk is empty too. It joins as an observer with a new id, so it cannot vote twice in a term.

mod decision;
mod pledge;
mod reason;

pub use pledge::Pledge;

use super::PLEDGE;
use super::controller_endpoints::resolve_endpoints;
use super::member_address::MemberAddress;
use super::membership::{LocalMember, describe_all, is_member_at};
use super::message::{JoinQuorumResponse, NodeDescription, PledgeRequest, PledgeResponse, decode, encode};
use super::quorum_client::QuorumClient;
use super::restored_copy::confirm_addresses;
use common::retries::RetryBackoff;
use common::types::BrokerId;
use config::HostPort;
use decision::Step;
use raft::{InitializeError, Quorum, QuorumStatus};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use thiserror::Error;
use tokio::time::{Instant, sleep};

/// Between the first rounds of requests to the controllers.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// Timeout of a request for a pledge, which the voter writes to its disk.
const PLEDGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for the leader's first request, after it has added this node as an observer.
const FIRST_REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// After this time without a cluster the log has warnings. Most clusters form sooner.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// Between two log lines that differ only in the errors of the last attempts, which can alternate.
const ERRORS_INTERVAL: Duration = Duration::from_secs(10);
/// How long the wrong node may answer at a voter's address. Kubernetes caches DNS records for 30 s.
const STALE_ADDRESS_TIMEOUT: Duration = Duration::from_secs(45);

/// The reason why this node can join no cluster and form none.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BootstrapError {
    #[error(
        "node {node} at {at} belongs to cluster {theirs}, but this node belongs to cluster {ours}; correct \
         controller.quorum.voters or CLUSTER_ID, or choose other directories"
    )]
    OtherCluster { node: BrokerId, at: HostPort, theirs: String, ours: String },
    #[error(
        "controller.quorum.voters lists node {expected} at {at}, but node {found} responds there; set \
         node.id={expected} on that machine, or correct controller.quorum.voters"
    )]
    OtherNode { expected: BrokerId, found: BrokerId, at: HostPort },
    #[error(
        "node {node} at {at} is configured as a controller, but its process.roles is broker; correct process.roles or \
         the list of controllers"
    )]
    NotAController { node: BrokerId, at: HostPort },
    #[error(
        "{}: contains no metadata, but {} is a partition of cluster {cluster}; restore that cluster's \
         metadata.log.dir, or move its partition directories elsewhere to form a new cluster; no partition \
         was modified",
        metadata.display(),
        partition.display()
    )]
    MetadataLost { metadata: PathBuf, partition: PathBuf, cluster: String },
    #[error(transparent)]
    Initialize(#[from] InitializeError),
}

/// Finds or forms the cluster of a node without a metadata log.
#[derive(Clone, Debug)]
pub struct Bootstrap {
    pub me: LocalMember,
    /// The cluster of this node's directories, or else the configured one.
    pub cluster_id: Option<String>,
    /// The metadata directory, and a partition of a cluster that was found in `log.dirs`. It forbids a new cluster.
    pub existing_partition: Option<(PathBuf, PathBuf)>,
    /// The configured controllers, perhaps with this node among them. Bootstrap servers have no known id.
    pub controllers: Vec<(Option<BrokerId>, HostPort)>,
    pub pledge: Pledge,
}

impl Bootstrap {
    /// Returns once this node has a metadata log.
    pub async fn run(&self, quorum: &Quorum, client: &QuorumClient) -> Result<(), BootstrapError> {
        self.run_steps(quorum, client, true).await.map(drop)
    }

    /// Like [`Bootstrap::run`], but returns `true` instead of joining a cluster without the restriction of a
    /// [`crate::RestoredCopy`]. A node that takes part in forming a cluster needs none.
    pub async fn run_until_unrestricted_join(
        &self,
        quorum: &Quorum,
        client: &QuorumClient,
    ) -> Result<bool, BootstrapError> {
        self.run_steps(quorum, client, client.confirmed.is_restricted()).await
    }

    /// Returns whether it has stopped before a join.
    async fn run_steps(
        &self,
        quorum: &Quorum,
        client: &QuorumClient,
        may_join: bool,
    ) -> Result<bool, BootstrapError> {
        let started = Instant::now();
        let (mut reported, mut reported_errors) = ((String::new(), false), (String::new(), started));
        let (mut is_observer, mut wrong_since) = (false, None);
        let mut backoff = RetryBackoff::new(RETRY_INTERVAL);
        while quorum.is_empty() {
            let endpoints = resolve_endpoints(&self.controllers).await;
            let request = self.me.describe_request(self.cluster_id.clone());
            let answers = describe_all(client, &request, &endpoints).await;
            let reason = match await_right_node(self.decide(&endpoints, &answers), &mut wrong_since)? {
                Step::Form(voters) => {
                    self.check_no_partition()?;
                    match self.collect_pledges(client, &voters).await {
                        Ok(()) => {
                            tracing::info!(voters = voters.len(), "forming a new cluster");
                            quorum.initialize(voters).await?;
                            return Ok(false);
                        }
                        Err(reason) => reason,
                    }
                }
                Step::Join(_) if !may_join => return Ok(true),
                Step::Join(leader) => match self.check_join(client, &answers).await {
                    Ok(()) => self.join(client, &leader, &mut is_observer).await,
                    Err(reason) => reason,
                },
                Step::Wait(reason) => reason::never_formed(&answers)
                    .filter(|_| started.elapsed() >= WARN_AFTER)
                    .unwrap_or(reason),
            };
            let report = (reason, started.elapsed() >= WARN_AFTER);
            let errors = client.last_errors();
            let has_new_errors =
                errors != reported_errors.0 && reported_errors.1.elapsed() >= ERRORS_INTERVAL;
            if (report != reported || has_new_errors) && quorum.is_empty() {
                match &report {
                    (reason, false) => tracing::info!("waiting for the cluster: {reason}{errors}"),
                    (reason, true) => tracing::warn!("still waiting for the cluster: {reason}{errors}"),
                }
                (reported, reported_errors) = (report, (errors, Instant::now()));
                backoff.restart();
            }
            backoff.wait().await;
        }
        Ok(false)
    }

    /// For a sole voter, which leads alone whatever is configured: fails if a configured controller belongs to
    /// another cluster. Controllers that do not answer are ignored.
    pub async fn check_sole_voter(&self, client: &QuorumClient) -> Result<(), BootstrapError> {
        let is_other = |(_, at): &&(Option<BrokerId>, HostPort)| *at != self.me.address.at;
        let others: Vec<_> = self.controllers.iter().filter(is_other).cloned().collect();
        let endpoints = resolve_endpoints(&others).await;
        let request = self.me.describe_request(self.cluster_id.clone());
        let answers = describe_all(client, &request, &endpoints).await;
        let mut answered = endpoints
            .iter()
            .zip(&answers)
            .filter_map(|(endpoint, answer)| Some((endpoint, answer.as_ref()?)));
        answered.find_map(|(endpoint, answer)| self.other_cluster(endpoint, answer)).map_or(Ok(()), Err)
    }

    fn check_no_partition(&self) -> Result<(), BootstrapError> {
        let Some((metadata, partition)) = self.existing_partition.clone() else { return Ok(()) };
        let cluster = self.cluster_id.clone().unwrap_or_default();
        Err(BootstrapError::MetadataLost { metadata, partition, cluster })
    }

    /// Asks all other voters to pledge themselves to the cluster that this node forms: they may have joined another one
    /// since they answered. Fails with the reason why the cluster cannot be formed yet.
    ///
    /// The order is that of the node ids, so that of two nodes that form a cluster at once one gets all pledges.
    async fn collect_pledges(
        &self,
        client: &QuorumClient,
        voters: &BTreeMap<u64, String>,
    ) -> Result<(), String> {
        let own = self.me.address.to_string();
        self.pledge.reserve(|_| false).map_err(|founder| reason::pledged(&own, &founder))?;
        let mut others: Vec<_> = voters.iter().filter(|(member, _)| **member != self.me.member).collect();
        others.sort_by_key(|(_, at)| MemberAddress::node_of(at));
        for (member, at) in others {
            let request = PledgeRequest { to: *member, from: self.me.member, address: own.clone() };
            let answer = client.call(at, PLEDGE, encode(&request), PLEDGE_TIMEOUT).await.ok();
            let reason = match answer.and_then(|answer| decode(&answer)) {
                Some(PledgeResponse::Yes) => continue,
                Some(PledgeResponse::No) => reason::in_another_cluster(at),
                Some(PledgeResponse::To(founder)) => reason::pledged(at, &founder),
                None => reason::no_answer(at),
            };
            self.pledge.release();
            return Err(reason);
        }
        Ok(())
    }

    /// Fails with the reason why this node must not join the cluster that the answers describe.
    async fn check_join(
        &self,
        client: &QuorumClient,
        answers: &[Option<NodeDescription>],
    ) -> Result<(), String> {
        // A voter with this node's id would otherwise seem to be absent. An empty log has no members.
        confirm_addresses(self, client, &QuorumStatus::default()).await;
        let request = self.me.describe_request(self.cluster_id.clone());
        for (member, at) in self.voters_with_own_id(answers) {
            if is_member_at(client, &request, &at, member).await {
                return Err(reason::same_id(self.me.address.node, &at));
            }
        }
        self.reserve_pledge(answers)
    }

    /// Voters with this node's id and another metadata directory: the one that this node has lost, or that of another
    /// process.
    fn voters_with_own_id(&self, answers: &[Option<NodeDescription>]) -> BTreeMap<u64, String> {
        let is_own = |at: &str| MemberAddress::node_of(at) == Some(self.me.address.node);
        let voters = answers.iter().flatten().flat_map(|answer| &answer.voters);
        let others = voters.filter(|(member, at)| *member != self.me.member && is_own(at));
        others.filter(|_| self.me.address.is_controller).cloned().collect()
    }

    /// A pledged node joins only a cluster in which the founder, or this node itself, is a voter.
    fn reserve_pledge(&self, answers: &[Option<NodeDescription>]) -> Result<(), String> {
        let is_voter = |member: u64| {
            answers.iter().flatten().any(|answer| answer.voters.iter().any(|(voter, _)| *voter == member))
        };
        let reserved = self.pledge.reserve(|founder| is_voter(founder) || is_voter(self.me.member));
        reserved.map_err(|founder| reason::pledged(&self.me.address.to_string(), &founder))
    }

    /// Asks the leader to add this node as an observer, and waits for its first request. Returns the reason why the
    /// node may still be without a log.
    async fn join(&self, client: &QuorumClient, leader: &str, is_observer: &mut bool) -> String {
        let answer = self.me.join(client, leader, self.cluster_id.clone()).await;
        let is_added = answer == Some(JoinQuorumResponse::Yes) && self.me.address.is_controller;
        if is_added && !std::mem::replace(is_observer, true) {
            tracing::warn!(
                "this controller joined as an observer, because its metadata directory is newer than the \
                 cluster; to make it a voter, run kafka-metadata-quorum.sh add-controller"
            );
        }
        sleep(FIRST_REQUEST_TIMEOUT).await;
        reason::not_joined(leader, answer.as_ref())
    }
}

/// Tells a stale DNS record from a mistake in the configuration by its duration.
fn await_right_node(
    decided: Result<Step, BootstrapError>,
    wrong_since: &mut Option<Instant>,
) -> Result<Step, BootstrapError> {
    let since = wrong_since.take().unwrap_or_else(Instant::now);
    match decided {
        Err(error @ BootstrapError::OtherNode { .. }) if since.elapsed() < STALE_ADDRESS_TIMEOUT => {
            *wrong_since = Some(since);
            Ok(Step::Wait(error.to_string()))
        }
        decided => decided,
    }
}

#[cfg(test)]
mod tests;
