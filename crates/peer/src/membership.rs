//! Keeps this node a member of the quorum at its present address. The leader removes observers that are gone.
//!
//! ```text
//!   member   no leader contacts it ──► sends its address to all controllers, finds the leader ──► joins again
//!                                      (without a leader, the voters can elect one at their new addresses)
//!   leader   an observer is silent for long, or its node has a new directory ──► removes it
//!            too few voters respond ──► checks whether they have lost their metadata
//! ```

use super::controller_endpoints::{ControllerEndpoint, resolve_endpoints};
use super::lost_voters;
use super::member_address::MemberAddress;
use super::message::{
    DescribeNodeRequest, JoinQuorumRequest, JoinQuorumResponse, NodeDescription, decode, encode,
};
use super::quorum_client::QuorumClient;
use super::{DESCRIBE_NODE, JOIN_QUORUM};
use common::types::BrokerId;
use config::HostPort;
use futures_util::future::join_all;
use metadata::Metadata;
use raft::{MemberProgress, Quorum, QuorumState, QuorumStatus, VotersError};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Timeout of a request to one node.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// A member without a request from a leader for this time looks for the leader. An election is shorter.
pub(super) const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// An observer that is silent for this time is removed, as in Kafka.
const OBSERVER_TIMEOUT: Duration = Duration::from_secs(300);
/// The same for an observer whose node has joined with another directory.
const REPLACED_TIMEOUT: Duration = Duration::from_secs(10);

/// This node as a member of the quorum.
#[derive(Clone, Debug)]
pub struct LocalMember {
    /// Its id in the quorum.
    pub member: u64,
    /// The address for requests of other nodes.
    pub address: MemberAddress,
    /// The value of `address.listeners` once every node can read it.
    pub listeners: Vec<(String, HostPort)>,
}

impl LocalMember {
    pub(super) fn describe_request(&self, cluster_id: Option<String>) -> DescribeNodeRequest {
        let node = self.address.node;
        let member = self.member;
        let address = self.address.to_string();
        DescribeNodeRequest { node, member, address, cluster_id }
    }

    /// Asks the leader to add this node as an observer, or to change its address. `None` if there is no response.
    pub(super) async fn join(
        &self,
        client: &QuorumClient,
        leader: &str,
        cluster_id: Option<String>,
    ) -> Option<JoinQuorumResponse> {
        client.joined_leader.send_replace(Some(leader.to_owned()));
        let join = JoinQuorumRequest { member: self.member, address: self.address.to_string(), cluster_id };
        let joined = decode(&client.call(leader, JOIN_QUORUM, encode(&join), REQUEST_TIMEOUT).await.ok()?);
        if let Some(JoinQuorumResponse::OtherCluster(theirs)) = &joined {
            tracing::error!(
                "{leader} leads cluster {theirs}, but this node belongs to another one; correct the list of \
                 controllers, or choose other directories"
            );
        }
        joined
    }
}

/// On the leader: adds a learner, or changes the address of a member. A member that is still the same process at one of
/// its listeners may change the others.
pub(super) async fn set_address(
    quorum: &Quorum,
    member: u64,
    address: &MemberAddress,
) -> Result<(), VotersError> {
    let known = quorum.status().borrow().address(member).and_then(|known| MemberAddress::parse(known));
    if known.is_some_and(|known| known.shares_listener(address)) {
        quorum.change_address(member, address.to_string()).await
    } else {
        quorum.add_learner(member, address.to_string()).await
    }
}

/// The response of each endpoint, in their order; `None` after a timeout.
pub(super) async fn describe_all(
    client: &QuorumClient,
    request: &DescribeNodeRequest,
    endpoints: &[ControllerEndpoint],
) -> Vec<Option<NodeDescription>> {
    join_all(endpoints.iter().map(|endpoint| describe(client, request, endpoint.address()))).await
}

async fn describe(
    client: &QuorumClient,
    request: &DescribeNodeRequest,
    to: String,
) -> Option<NodeDescription> {
    decode(&client.call(&to, DESCRIBE_NODE, encode(request), REQUEST_TIMEOUT).await.ok()?)
}

/// Whether `member` responds at `address`.
pub(super) async fn is_member_at(
    client: &QuorumClient,
    request: &DescribeNodeRequest,
    address: &str,
    member: u64,
) -> bool {
    describe(client, request, address.to_owned()).await.is_some_and(|known| known.member == member)
}

/// Keeps this node a member of the quorum. On the leader, also removes observers.
pub struct MembershipTask {
    me: LocalMember,
    quorum: Quorum,
    metadata: Metadata,
    client: QuorumClient,
    /// The configured controllers.
    configured: Vec<(Option<BrokerId>, HostPort)>,
    /// Members of other clusters that were reported in the log.
    reported_strangers: BTreeSet<u64>,
    started: Instant,
    /// In this term the leader reaches this node by an alias, which is kept.
    alias_term: Option<u64>,
    /// The last report of a majority that lost its metadata.
    lost: Option<String>,
    /// A leader has accepted this node, and has not contacted it since.
    is_accepted: bool,
    /// When this node, as the leader, first saw each member.
    first_seen: BTreeMap<u64, Instant>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    /// A leader contacts this node at its present address.
    Stay,
    /// This node leads, and the others have an old address of it.
    UpdateAddress,
    /// The leader at this address has an old address of this node.
    Join(String),
    /// No leader contacts this node.
    FindLeader,
}

impl LocalMember {
    fn step(&self, status: &QuorumStatus, silence: Duration) -> Step {
        let is_known = status.address(self.member) == Some(&self.address.to_string());
        match status.leader_address() {
            _ if status.leader_ready => {
                if is_known {
                    Step::Stay
                } else {
                    Step::UpdateAddress
                }
            }
            _ if silence >= LEADER_TIMEOUT => Step::FindLeader,
            Some(leader) if !is_known && !status.is_leader() => Step::Join(leader.clone()),
            _ => Step::Stay,
        }
    }
}

impl MembershipTask {
    pub fn new(
        me: LocalMember,
        configured: Vec<(Option<BrokerId>, HostPort)>,
        quorum: Quorum,
        metadata: Metadata,
        client: QuorumClient,
    ) -> MembershipTask {
        MembershipTask {
            me,
            quorum,
            metadata,
            client,
            configured,
            reported_strangers: BTreeSet::new(),
            started: Instant::now(),
            alias_term: None,
            lost: None,
            is_accepted: false,
            first_seen: BTreeMap::new(),
        }
    }

    /// Runs until the quorum has stopped.
    pub async fn run(mut self) {
        let mut status = self.quorum.status();
        let mut leading_since: Option<(u64, Instant)> = None;
        loop {
            let now = status.borrow_and_update().clone();
            // Until the lift, the former release must be able to read the stored address.
            if self.metadata.image().drave_version() >= metadata::features::OLDEST_LEVEL {
                self.me.address.listeners = self.me.listeners.clone();
            }
            let step = self.me.step(&now, self.quorum.silence());
            self.perform(&step, &now).await;
            if now.is_leader() && leading_since.is_none_or(|(term, _)| term != now.term) {
                leading_since = Some((now.term, Instant::now()));
            }
            if let Some((_, since)) = leading_since.filter(|_| now.is_leader()) {
                self.remove_observers(since.elapsed()).await;
                self.check_voters(&now, since.elapsed()).await;
            }
            let has_changed = |later: &QuorumStatus| {
                let view =
                    |status: &QuorumStatus| (status.leader, status.leader_ready, status.learners.is_empty());
                later.state != QuorumState::Running || view(later) != view(&now)
            };
            let next_check = self.quorum.heartbeats().after(Instant::now(), CHECK_INTERVAL);
            let has_ended = tokio::select! {
                biased;
                changed = status.wait_for(has_changed) => changed.is_err(),
                () = next_check, if !self.is_idle(&now, &step) => false,
            };
            if has_ended || status.borrow().state != QuorumState::Running {
                return;
            }
        }
    }

    /// A sole voter has nothing to check, and does not wake up the processor.
    fn is_idle(&self, status: &QuorumStatus, step: &Step) -> bool {
        let is_alone = status.voters.len() == 1 && status.learners.is_empty();
        *step == Step::Stay && status.leader_ready && is_alone
    }

    async fn perform(&mut self, step: &Step, status: &QuorumStatus) {
        self.is_accepted &= *step == Step::FindLeader;
        match step {
            Step::Stay if status.is_leader() => {}
            Step::Stay => self.lost = None,
            Step::UpdateAddress | Step::Join(_) if self.alias_term == Some(status.term) => {}
            Step::UpdateAddress => {
                // The others may reach this node by another name. That one stays.
                let alias = if self.is_known_by_alias(status).await { self.alias(status) } else { None };
                if alias.is_some() {
                    self.alias_term = Some(status.term);
                }
                let address = alias.unwrap_or_else(|| self.me.address.clone());
                let moved = set_address(&self.quorum, self.me.member, &address).await;
                tracing::debug!(?moved, %address, "changed the address of this controller");
            }
            Step::Join(leader) => {
                let is_contacted = self.started.elapsed() > self.quorum.other_leader_silence();
                self.report_address(leader, status, is_contacted).await;
            }
            Step::FindLeader => {
                self.alias_term = None;
                if let Some(leader) = self.find_leader(status).await {
                    self.join(&leader, &self.me.clone()).await;
                }
            }
        }
    }

    /// Asks the leader to store the present address. `is_contacted` is whether a leader had already reached this
    /// process.
    async fn report_address(&mut self, leader: &str, status: &QuorumStatus, is_contacted: bool) {
        let response = self.join(leader, &self.me.clone()).await;
        // The refusal alone proves no alias: for a few seconds, the leader also counts the last response of this node's
        // previous process.
        if response != Some(JoinQuorumResponse::IsElsewhere) || !is_contacted {
            return;
        }
        let Some(address) = self.alias(status) else { return };
        if status.address(self.me.member) == Some(&address.to_string()) {
            self.alias_term = Some(status.term);
        } else {
            // The listeners have changed. The next step follows from the stored result.
            self.join(leader, &LocalMember { address, ..self.me.clone() }).await;
        }
    }

    async fn is_known_by_alias(&self, status: &QuorumStatus) -> bool {
        let Some(known) = status.voters.get(&self.me.member) else { return false };
        is_member_at(&self.client, &self.me.describe_request(self.cluster_id()), known, self.me.member).await
    }

    /// The name by which the others know this node, with its present listeners. `None` if they have to use the present
    /// address.
    fn alias(&self, status: &QuorumStatus) -> Option<MemberAddress> {
        let known = MemberAddress::parse(status.address(self.me.member)?)?;
        let is_alias = !known.shares_listener(&self.me.address);
        is_alias.then(|| MemberAddress { at: known.at, ..self.me.address.clone() })
    }

    async fn join(&mut self, leader: &str, me: &LocalMember) -> Option<JoinQuorumResponse> {
        let at = &me.address.at;
        let joined = me.join(&self.client, leader, self.cluster_id()).await;
        match &joined {
            // The request is repeated while the leader's DNS cache has an old address of this node.
            Some(JoinQuorumResponse::Yes) if self.is_accepted => {}
            Some(JoinQuorumResponse::Yes) => {
                self.is_accepted = true;
                tracing::info!(leader, %at, "the leader of the quorum has accepted this node, and will connect to it")
            }
            other => tracing::debug!(leader, %at, ?other, "failed to join the quorum"),
        }
        let is_voter = self.quorum.status().borrow().voters.contains_key(&me.member);
        if is_voter && !me.address.is_controller {
            tracing::warn!(
                "this node is a voter of the quorum, but its process.roles is broker; remove it from the voters with \
                 kafka-metadata-quorum.sh remove-controller"
            );
        }
        joined
    }

    /// Sends this node's address to all nodes that may be controllers. Returns the leader's address if one of them
    /// knows it.
    async fn find_leader(&mut self, status: &QuorumStatus) -> Option<String> {
        let request = self.me.describe_request(self.cluster_id());
        let others = status.voters.iter().filter(|(member, _)| **member != self.me.member);
        let voters = others.map(|(_, address)| describe(&self.client, &request, address.clone()));
        let asked = resolve_endpoints(&self.configured).await;
        let (voters, configured) =
            tokio::join!(join_all(voters), describe_all(&self.client, &request, &asked));
        let answers = voters.into_iter().chain(configured).flatten();
        let is_same = |known: &NodeDescription| match (&known.cluster_id, &request.cluster_id) {
            (Some(theirs), Some(ours)) => theirs == ours,
            // A node that was removed before it received any metadata has no cluster id yet.
            _ => true,
        };
        let (mut same, strange): (Vec<NodeDescription>, Vec<NodeDescription>) = answers.partition(is_same);
        strange.into_iter().for_each(|known| self.report_other_cluster(known, request.cluster_id.as_deref()));
        self.report_lost_majority(status, &same);
        // The leader's own answer is the newest.
        same.sort_by_key(|known| known.leader != Some(known.member));
        same.into_iter().find_map(|known| {
            let leader = known.leader.filter(|leader| *leader != self.me.member)?;
            known.voters.into_iter().find(|(member, _)| *member == leader).map(|(_, address)| address)
        })
    }

    fn report_other_cluster(&mut self, known: NodeDescription, ours: Option<&str>) {
        if self.reported_strangers.insert(known.member) {
            tracing::error!(
                "node {} belongs to cluster {}, but this node belongs to cluster {}; correct the list of controllers, \
                 or choose other directories",
                known.node,
                known.cluster_id.unwrap_or_default(),
                ours.unwrap_or_default()
            );
        }
    }

    fn report_lost_majority(&mut self, status: &QuorumStatus, answers: &[NodeDescription]) {
        let voters = status.voters.iter().map(|(member, at)| (*member, at.as_str()));
        let lost = lost_voters::lost_majority(voters, &answers.iter().collect::<Vec<_>>());
        if lost != self.lost {
            lost.iter().for_each(|why| tracing::error!("{why}"));
            self.lost = lost;
        }
    }

    /// `leading` is how long this node has led. openraft keeps leading without a majority.
    async fn check_voters(&mut self, status: &QuorumStatus, leading: Duration) {
        let Some(progress) = self.quorum.progress() else { return };
        let is_silent = |voter: &&MemberProgress| voter.since_response.unwrap_or(leading) >= LEADER_TIMEOUT;
        let silent = progress.members.iter().filter(|member| member.is_voter).filter(is_silent).count();
        if 2 * silent < status.voters.len() {
            self.lost = None;
            return;
        }
        let request = self.me.describe_request(self.cluster_id());
        let others = status.voters.iter().filter(|(member, _)| **member != self.me.member);
        let answers = join_all(others.map(|(_, at)| describe(&self.client, &request, at.clone()))).await;
        let answers: Vec<NodeDescription> = answers.into_iter().flatten().collect();
        self.report_lost_majority(status, &answers);
    }

    fn cluster_id(&self) -> Option<String> {
        self.metadata.image().cluster_id.clone()
    }

    /// `leading` is how long this node has led.
    async fn remove_observers(&mut self, leading: Duration) {
        let Some(progress) = self.quorum.progress() else { return };
        self.first_seen.retain(|id, _| progress.members.iter().any(|member| member.id == *id));
        progress
            .members
            .iter()
            .for_each(|member| _ = self.first_seen.entry(member.id).or_insert_with(Instant::now));
        let unheard =
            |id| self.first_seen.get(&id).map_or(leading, |first_seen| first_seen.elapsed().min(leading));
        for observer in expired(&progress.members, unheard) {
            if let Err(error) = self.quorum.remove_learner(observer.id).await {
                tracing::debug!(%error, "failed to remove an observer");
                return;
            }
            tracing::info!(address = observer.address, "removed an inactive observer");
        }
    }
}

/// The observers that the leader should remove. `unheard` is how long it has waited for a member that never responded.
fn expired(members: &[MemberProgress], unheard: impl Fn(u64) -> Duration) -> Vec<&MemberProgress> {
    let silence = |member: &MemberProgress| member.since_response.unwrap_or_else(|| unheard(member.id));
    let node = |member: &MemberProgress| MemberAddress::node_of(&member.address);
    let is_replaced = |member: &MemberProgress| {
        let same = |other: &&MemberProgress| other.id != member.id && node(other) == node(member);
        members.iter().filter(same).any(|other| silence(other) < REPLACED_TIMEOUT)
    };
    let is_gone = |member: &&MemberProgress| {
        !member.is_voter
            && (silence(member) >= OBSERVER_TIMEOUT
                || silence(member) >= REPLACED_TIMEOUT && is_replaced(member))
    };
    members.iter().filter(is_gone).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer_client::tests::{request, respond};
    use common::types::Uuid;
    use tokio::net::TcpListener;
    use tokio::sync::mpsc;

    fn me() -> LocalMember {
        let at = HostPort { host: "h".into(), port: 1 };
        LocalMember {
            member: 1,
            address: MemberAddress {
                node: BrokerId(1),
                at,
                directory: Uuid::nil(),
                is_controller: true,
                listeners: vec![],
            },
            listeners: vec![],
        }
    }

    fn status(leader: Option<u64>, voters: &[(u64, &str)]) -> QuorumStatus {
        let voters = voters.iter().map(|(id, address)| (*id, (*address).into())).collect();
        QuorumStatus {
            node_id: 1,
            leader,
            leader_ready: leader == Some(1),
            voters,
            ..QuorumStatus::default()
        }
    }

    const CONTACTED: Duration = Duration::ZERO;

    #[test]
    fn a_member_known_by_its_address_stays() {
        let known = [(1, "1@h:1"), (2, "2@h:2")];
        for leader in [None, Some(1), Some(2)] {
            assert_eq!(me().step(&status(leader, &known), CONTACTED), Step::Stay);
        }
        let mut follows = status(Some(2), &[(2, "2@h:2")]);
        follows.learners.insert(1, "1@h:1".into());
        assert_eq!(me().step(&follows, CONTACTED), Step::Stay);
    }

    #[test]
    fn a_member_with_a_new_address_reports_it() {
        let elsewhere = [(1, "1@old:1"), (2, "2@h:2")];
        assert_eq!(me().step(&status(Some(2), &elsewhere), CONTACTED), Step::Join("2@h:2".into()));
        assert_eq!(me().step(&status(Some(1), &elsewhere), CONTACTED), Step::UpdateAddress);
        let not_ready = QuorumStatus { leader_ready: false, ..status(Some(1), &elsewhere) };
        assert_eq!(me().step(&not_ready, CONTACTED), Step::Stay);
        assert_eq!(me().step(&status(None, &elsewhere), CONTACTED), Step::Stay, "an election is under way");
        let was_leader = QuorumStatus { leader_ready: false, ..status(Some(1), &elsewhere) };
        assert_eq!(
            me().step(&was_leader, LEADER_TIMEOUT),
            Step::FindLeader,
            "it led before its restart, and knows no other leader"
        );
    }

    /// Starts a leader that has one response to every join. Returns its address, and the addresses in the requests.
    async fn leader_with(response: JoinQuorumResponse) -> (String, mpsc::UnboundedReceiver<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("2@{}", listener.local_addr().unwrap());
        let (sender, asked) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            loop {
                let (id, body) = request(&mut stream).await;
                sender.send(decode::<JoinQuorumRequest>(&body).unwrap().address).unwrap();
                respond(&mut stream, id, &encode(&response)).await;
            }
        });
        (address, asked)
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_address_is_reported_again_unless_the_leader_reaches_the_member_by_an_alias() {
        // A blocking task keeps the paused clock from advancing to the timeout of a request.
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        let (service, _events) = crate::golden::service().await;
        tokio::task::spawn_blocking(move || ended.recv());
        let mut task = MembershipTask::new(me(), vec![], service.quorum, service.metadata, service.client);
        let (leader, mut asked) = leader_with(JoinQuorumResponse::IsElsewhere).await;
        let status = status(Some(2), &[(1, "1@old:1"), (2, &leader)]);
        let step = Step::Join(leader.clone());
        for _ in 0..2 {
            task.perform(&step, &status).await;
            assert_eq!(asked.try_recv().as_deref(), Ok("1@h:1"));
        }

        task.report_address(&leader, &status, true).await;
        assert_eq!(asked.try_recv().as_deref(), Ok("1@h:1"));
        task.perform(&step, &status).await;
        assert!(asked.is_empty(), "the alias stays for this term");
    }

    #[tokio::test(start_paused = true)]
    async fn an_accepted_join_is_news_again_only_after_the_leader_has_connected() {
        let (_running, ended) = std::sync::mpsc::channel::<()>();
        let (service, _events) = crate::golden::service().await;
        tokio::task::spawn_blocking(move || ended.recv());
        let mut task = MembershipTask::new(me(), vec![], service.quorum, service.metadata, service.client);
        let (leader, _asked) = leader_with(JoinQuorumResponse::Yes).await;
        let status = status(None, &[(1, "1@h:1")]);

        task.join(&leader, &me()).await;
        task.perform(&Step::FindLeader, &status).await;
        assert!(task.is_accepted, "the next join would be logged too");
        task.perform(&Step::Stay, &status).await;
        assert!(!task.is_accepted, "the join after another outage would not be logged");
    }

    #[test]
    fn a_member_without_a_leader_looks_for_it() {
        let known = [(1, "1@h:1"), (2, "2@h:2")];
        assert_eq!(me().step(&status(Some(2), &known), LEADER_TIMEOUT), Step::FindLeader);
        assert_eq!(me().step(&status(None, &known), LEADER_TIMEOUT), Step::FindLeader);
        assert_eq!(me().step(&status(Some(1), &known), CONTACTED), Step::Stay, "it leads");
    }

    #[test]
    fn a_leader_removes_silent_observers_but_no_voter() {
        let members = [
            member(1, "1@h:1", true, Some(0)),
            member(2, "2@h:2", true, None),
            member(3, "3@h:3", false, Some(299)),
            member(4, "4@h:4", false, None),
            member(5, "1@h:1", false, Some(10)),
            member(6, "6@h:6", false, Some(9)),
            member(7, "6@h:6", false, Some(1)),
        ];
        let ids = |leading| {
            let expired = expired(&members, |_| Duration::from_secs(leading));
            expired.iter().map(|member| member.id).collect::<Vec<_>>()
        };
        assert_eq!(ids(0), [5], "its node has joined with another directory");
        assert_eq!(ids(300), [4, 5]);
        let joined = [member(8, "8@h:8", false, Some(1)), member(9, "8@h:8", false, None)];
        let first_seen = |id| Duration::from_secs(if id == 9 { 1 } else { 300 });
        assert!(expired(&joined, first_seen).is_empty(), "it has just joined, and has not responded yet");
    }

    /// `since_response` is in seconds.
    fn member(id: u64, address: &str, is_voter: bool, since_response: Option<u64>) -> MemberProgress {
        let since_response = since_response.map(Duration::from_secs);
        MemberProgress { id, address: address.into(), is_voter, last: None, since_response, caught_up: None }
    }
}
