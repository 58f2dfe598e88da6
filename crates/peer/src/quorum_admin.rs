//! The quorum for administrators. Any node can be asked, and forwards the request to the leader.

mod member_queries;
mod unregister;

pub use member_queries::{ProblemSource, ReportedProblem};

use super::member_address::MemberAddress;
use super::message::{decode, encode};
use super::node_access::NodeAccess;
use super::quorum_client::QuorumClient;
use bytes::Bytes;
use common::problems::Problem;
use common::seam::Clock;
use common::types::{BrokerId, ErrorCode, Uuid};
use futures_util::future::join_all;
use metadata::change::DRAVE_VERSION;
use metadata::controller::ControllerFeatures;
use metadata::features;
use metadata::image::{Brokers, SupportedFeature};
use raft::{MemberProgress, ProposeError, Quorum, VotersError};
use serde::{Deserialize, Serialize};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::kafka_uuid;
use storage::log::Finding;
use tokio::time::{Instant, sleep, timeout};

/// Timeout for finding a leader that accepts the request.
const FIND_LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of one request, beside the time that the leader may take for a change.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that the leader may take to remove a voter.
const REMOVE_VOTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest time that the leader may take to add a voter.
const MAX_ADD_VOTER_TIMEOUT: Duration = Duration::from_secs(600);
/// A member that responded within this time counts as alive.
const ALIVE_WITHIN: Duration = Duration::from_secs(3);
/// Between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// The leader lost its leadership during the change, which may have been made.
const INTERRUPTED: ErrorCode = ErrorCode::FencedLeaderEpoch;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum AdminRequest {
    Describe,
    /// Add this voter, within this time.
    Add(ReplicaKey, Duration),
    Remove(ReplicaKey),
    /// Name the supported features. Every member answers, whether or not it leads.
    Features,
    /// Read the clock. Every member answers.
    Clock,
    /// Forget this stopped controller.
    Unregister(BrokerId),
    /// Report the problems. Every member answers.
    Problems,
}

impl AdminRequest {
    /// Whether the refusal may mean that the change was already made.
    fn may_be_done(&self, refusal: ErrorCode) -> bool {
        match self {
            AdminRequest::Describe
            | AdminRequest::Features
            | AdminRequest::Clock
            | AdminRequest::Problems
            | AdminRequest::Unregister(_) => false,
            AdminRequest::Add(..) => refusal == ErrorCode::DuplicateVoter,
            AdminRequest::Remove(_) => refusal == ErrorCode::VoterNotFound,
        }
    }

    /// Whether `voters` show that the change was made.
    fn is_done(&self, voters: &[QuorumReplica]) -> bool {
        let is_voter = |voter: &ReplicaKey| voters.iter().any(|replica| replica.matches(*voter));
        match self {
            AdminRequest::Describe
            | AdminRequest::Features
            | AdminRequest::Clock
            | AdminRequest::Problems
            | AdminRequest::Unregister(_) => false,
            AdminRequest::Add(voter, _) => is_voter(voter),
            AdminRequest::Remove(voter) => !is_voter(voter),
        }
    }
}

/// A controller with one of its metadata directories, as in KIP-853.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaKey {
    pub node: BrokerId,
    /// The id of the metadata directory.
    pub directory: Uuid,
}

/// The reason why the leader refused a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumError {
    pub code: ErrorCode,
    pub why: String,
}

impl QuorumError {
    fn new(code: ErrorCode, why: impl Into<String>) -> QuorumError {
        QuorumError { code, why: why.into() }
    }
}

impl From<ErrorCode> for QuorumError {
    fn from(code: ErrorCode) -> QuorumError {
        QuorumError::new(code, code.to_string())
    }
}

/// The quorum as its leader sees it. Offsets are indices of the metadata log; an end offset is the last index plus one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumDescription {
    pub leader: BrokerId,
    pub epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<QuorumReplica>,
    pub observers: Vec<QuorumReplica>,
}

/// Times are milliseconds of the leader's wall clock; -1 stands for never.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumReplica {
    pub node: BrokerId,
    /// The id of the metadata directory.
    pub directory: Uuid,
    pub host: String,
    pub port: u16,
    pub log_end: i64,
    pub last_fetch: i64,
    pub last_caught_up: i64,
}

impl QuorumReplica {
    fn matches(&self, voter: ReplicaKey) -> bool {
        self.node == voter.node && self.directory == voter.directory
    }
}

/// Sends requests to the leader. Its connections are separate from those of the quorum, which never wait for it.
#[derive(Clone)]
pub struct QuorumAdmin {
    quorum: Quorum,
    client: QuorumClient,
    clock: Clock,
    /// The features of this node.
    supported: Arc<[SupportedFeature]>,
    problems: Arc<OnceLock<ProblemSource>>,
}

impl QuorumAdmin {
    /// `client` must not be the one of the quorum itself, which never waits for an administrator.
    pub fn new(
        quorum: Quorum,
        client: QuorumClient,
        clock: Clock,
        supported: Vec<SupportedFeature>,
    ) -> QuorumAdmin {
        QuorumAdmin { quorum, client, clock, supported: supported.into(), problems: Arc::default() }
    }

    /// The features of this node.
    pub fn supported_features(&self) -> &[SupportedFeature] {
        &self.supported
    }

    pub fn node_access(&self) -> &NodeAccess {
        &self.client.access
    }

    /// Checks this node's metadata log and snapshot. Returns what was found and repaired.
    pub async fn check_files(&self) -> io::Result<Vec<Finding>> {
        self.quorum.check_files().await
    }

    /// The addresses of brokers and controllers at which this node, `me`, reaches the wrong node.
    pub fn address_problems(&self, me: BrokerId) -> Vec<Problem> {
        self.client.addressees.wrong.problems(me)
    }

    /// Damage of this node's metadata log that is not repaired yet, and credentials that are not erased yet.
    pub fn file_problems(&self) -> Vec<Problem> {
        let repairing = self.quorum.is_repairing().then(|| {
            Problem::new(
                "the metadata log was damaged, and is being fetched from the active controller",
                "this node does not vote until it has caught up",
                "start all other controllers",
            )
        });
        let failed = self.quorum.file_failure().map(|why| {
            Problem::new(
                format!("the check of the metadata log failed: {why}"),
                "this node may be unable to read its metadata after a restart",
                "keep the node running, and check the disk and the free space of metadata.log.dir",
            )
        });
        let unerased = self.quorum.erasure_failure().map(|why| {
            Problem::new(
                format!("old credentials of a mirror were not erased from the metadata log: {why}"),
                "they remain in this node's files until a retry succeeds",
                "check the disk and the free space of metadata.log.dir",
            )
        });
        repairing.into_iter().chain(failed).chain(unerased).collect()
    }

    /// Asks the members of the quorum for their features, except for observers that are registered as brokers. Other
    /// brokers count only while they run: one that has been removed reports its features when it registers again.
    pub(crate) async fn controller_features(&self, registered: &Brokers) -> Vec<ControllerFeatures> {
        let status = self.quorum.status().borrow().clone();
        let members = status.voters.iter().chain(&status.learners);
        let asked = members.filter_map(|(member, at)| {
            let MemberAddress { node, is_controller, .. } = MemberAddress::parse(at)?;
            let is_asked = is_controller || registered.get(node).is_none();
            let answer = self.features_of(*member);
            is_asked.then_some(async move {
                let supported = answer.await;
                let counts =
                    is_controller || supported.is_some() || self.client.dial(at, REQUEST_TIMEOUT).await;
                counts.then_some(ControllerFeatures { node, supported })
            })
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// `None` if the member does not answer.
    async fn features_of(&self, member: u64) -> Option<Vec<SupportedFeature>> {
        let answer = self.call(member, &encode(&AdminRequest::Features), REQUEST_TIMEOUT).await.ok()?;
        decode::<Result<_, QuorumError>>(&answer)?.ok()
    }

    /// The highest `drave.version` that a member supports. `None` if it does not answer.
    pub(super) async fn highest_level_of(&self, member: u64, limit: Duration) -> Option<i16> {
        let answer = self.call(member, &encode(&AdminRequest::Features), limit).await.ok()?;
        match decode::<Result<Vec<SupportedFeature>, QuorumError>>(&answer) {
            Some(Ok(supported)) => Some(features::range(&supported, DRAVE_VERSION).1),
            // Only 0.1.0 does not know the question.
            _ => Some(1),
        }
    }

    /// Fails with NOT_LEADER_OR_FOLLOWER if there is no leader within the timeout.
    pub async fn describe(&self) -> Result<QuorumDescription, QuorumError> {
        self.ask(&AdminRequest::Describe, REQUEST_TIMEOUT).await
    }

    /// Whether this node leads although no majority has responded within `limit`. openraft does not step down then.
    pub fn leads_without_majority(&self, limit: Duration) -> bool {
        let Some(progress) = self.quorum.progress() else { return false };
        let voters = progress.members.iter().filter(|member| member.is_voter);
        let responding = voters.clone().filter(|voter| voter.since_response.is_some_and(|ago| ago <= limit));
        2 * responding.count() <= voters.count()
    }

    /// Makes an observer a voter, once it has caught up. After REQUEST_TIMED_OUT the change may still happen.
    pub async fn add_voter(&self, voter: ReplicaKey, limit: Duration) -> Result<(), QuorumError> {
        let limit = limit.min(MAX_ADD_VOTER_TIMEOUT);
        self.change(&AdminRequest::Add(voter, limit), limit + REQUEST_TIMEOUT).await
    }

    /// Makes a voter an observer. After REQUEST_TIMED_OUT the change may still happen.
    pub async fn remove_voter(&self, voter: ReplicaKey) -> Result<(), QuorumError> {
        self.change(&AdminRequest::Remove(voter), REMOVE_VOTER_TIMEOUT + REQUEST_TIMEOUT).await
    }

    async fn change(&self, request: &AdminRequest, limit: Duration) -> Result<(), QuorumError> {
        let voters = async { self.describe().await.map(|description| description.voters) };
        repeat_until_known(request, || self.ask(request, limit), voters).await
    }

    /// `limit` is the time for one attempt.
    async fn ask<A: Serialize + for<'a> Deserialize<'a>>(
        &self,
        request: &AdminRequest,
        limit: Duration,
    ) -> Result<A, QuorumError> {
        let request = encode(request);
        let deadline = Instant::now() + FIND_LEADER_TIMEOUT;
        loop {
            match self.attempt(request.clone(), limit).await {
                Err(refusal)
                    if refusal.code == ErrorCode::NotLeaderOrFollower && Instant::now() < deadline =>
                {
                    sleep(RETRY_INTERVAL).await;
                }
                answered => return answered,
            }
        }
    }

    async fn attempt<A: for<'a> Deserialize<'a>>(
        &self,
        request: Bytes,
        limit: Duration,
    ) -> Result<A, QuorumError> {
        let leader = self.quorum.status().borrow().leader.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let answer = self.call(leader, &request, limit).await?;
        let answer: Option<Result<A, QuorumError>> = decode(&answer);
        answer.unwrap_or(Err(ErrorCode::UnknownServerError.into()))
    }

    /// A node does not connect to itself: without a controller listener, it would refuse its own request.
    async fn call(&self, member: u64, request: &[u8], limit: Duration) -> Result<Bytes, ErrorCode> {
        let status = self.quorum.status().borrow().clone();
        if member == status.node_id {
            return timeout(limit, self.handle(request)).await.map_err(|_| ErrorCode::RequestTimedOut);
        }
        let address = status.address(member).ok_or(ErrorCode::NotLeaderOrFollower)?;
        self.client.ask_member(member, address, request, limit).await
    }

    /// Handles a request as the leader. Refuses it if this node does not lead.
    pub(super) async fn handle(&self, request: &[u8]) -> Bytes {
        match decode(request) {
            Some(AdminRequest::Describe) => encode(&self.description()),
            Some(AdminRequest::Features) => encode(&Ok::<_, QuorumError>(&*self.supported)),
            Some(AdminRequest::Clock) => member_queries::encode_reading(self.clock.reading()),
            Some(AdminRequest::Add(voter, limit)) => {
                encode(&self.handle_add(voter, Instant::now() + limit.min(MAX_ADD_VOTER_TIMEOUT)).await)
            }
            Some(AdminRequest::Remove(voter)) => {
                encode(&self.handle_remove(voter, Instant::now() + REMOVE_VOTER_TIMEOUT).await)
            }
            Some(AdminRequest::Unregister(node)) => encode(&self.handle_unregister(node).await),
            Some(AdminRequest::Problems) => self.handle_problems().await,
            None => encode(&Err::<(), _>(QuorumError::from(ErrorCode::UnsupportedVersion))),
        }
    }

    async fn handle_add(&self, voter: ReplicaKey, deadline: Instant) -> Result<(), QuorumError> {
        // A directory that was lost a moment ago still counts as alive. By this time it does not, unless it responds.
        let duplicate_deadline = Instant::now() + ALIVE_WITHIN + 2 * RETRY_INTERVAL;
        loop {
            let progress = self.quorum.progress().ok_or(ErrorCode::NotLeaderOrFollower)?;
            let refusal = match member_to_add(&progress.members, voter)? {
                Ok(id) => match self.quorum.add_voter(id, deadline - Instant::now()).await {
                    Ok(()) => return Ok(()),
                    Err(error) => refusal_of(voter, &error)?,
                },
                Err(refusal) => refusal,
            };
            let is_duplicate = refusal.code == ErrorCode::DuplicateVoter;
            wait(refusal, if is_duplicate { deadline.min(duplicate_deadline) } else { deadline }).await?;
        }
    }

    async fn handle_remove(&self, voter: ReplicaKey, deadline: Instant) -> Result<(), QuorumError> {
        loop {
            let progress = self.quorum.progress().ok_or(ErrorCode::NotLeaderOrFollower)?;
            let id = voter_to_remove(&progress.members, voter)?;
            match self.quorum.remove_voter(id).await {
                Ok(()) => return Ok(()),
                Err(error) => wait(refusal_of(voter, &error)?, deadline).await?,
            }
        }
    }

    fn description(&self) -> Result<QuorumDescription, QuorumError> {
        let progress = self.quorum.progress().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let leader = self.quorum.status().borrow().node_id;
        let now = self.clock.now().wall.unix_ms();
        // An observer that never responded to this leader may be gone.
        let known =
            progress.members.iter().filter(|member| member.is_voter || member.since_response.is_some());
        let (voters, observers): (Vec<_>, Vec<_>) = known.partition(|member| member.is_voter);
        let replicas =
            |members: Vec<&MemberProgress>| members.into_iter().map(|member| replica(member, now)).collect();
        let leader_member = progress.members.iter().find(|member| member.id == leader);
        Ok(QuorumDescription {
            leader: leader_member.map_or(BrokerId::NONE, |leader_member| replica(leader_member, now).node),
            epoch: progress.term as i32,
            high_watermark: end(progress.committed),
            voters: replicas(voters),
            observers: replicas(observers),
        })
    }
}

/// Repeats a request until the result of the change is known. If an election has interrupted a change that was made,
/// the next leader refuses the repeated request. In that case the voters show the result.
async fn repeat_until_known<A: Future<Output = Result<(), QuorumError>>>(
    request: &AdminRequest,
    ask: impl Fn() -> A,
    voters: impl Future<Output = Result<Vec<QuorumReplica>, QuorumError>>,
) -> Result<(), QuorumError> {
    let mut was_interrupted = false;
    let refusal = loop {
        match ask().await {
            Err(refusal) if refusal.code == INTERRUPTED => was_interrupted = true,
            Err(refusal) if was_interrupted && request.may_be_done(refusal.code) => break refusal,
            answered => return answered,
        }
    };
    if request.is_done(&voters.await?) { Ok(()) } else { Err(refusal) }
}

/// Finds the member to add. The outer error is final. The inner one may pass: the observer may still join, or the old
/// directory of its node may time out.
fn member_to_add(
    members: &[MemberProgress],
    voter: ReplicaKey,
) -> Result<Result<u64, QuorumError>, QuorumError> {
    let known = |member: &MemberProgress| MemberAddress::parse(&member.address);
    for member in members.iter().filter(|member| member.is_voter) {
        let Some(address) = known(member).filter(|address| address.node == voter.node) else { continue };
        let node = address.node;
        let directory = kafka_uuid::encode(address.directory);
        let why = format!("controller {node} is already a voter, with directory {directory}");
        let refusal = QuorumError::new(ErrorCode::DuplicateVoter, why);
        if address.directory == voter.directory {
            return Err(refusal);
        }
        // A lost directory cannot vote. The new directory of the same node may become a voter before the lost one is
        // removed.
        if member.since_response.is_some_and(|ago| ago < ALIVE_WITHIN) {
            return Ok(Err(refusal));
        }
    }
    let found = members
        .iter()
        .find_map(|member| Some((member, known(member).filter(|address| matches(address, voter))?)));
    match found {
        Some((_, address)) if !address.is_controller => {
            let why = format!("node {} cannot be a voter: its process.roles is broker", voter.node);
            Err(QuorumError::new(ErrorCode::InvalidRequest, why))
        }
        Some((member, _)) => Ok(Ok(member.id)),
        None => {
            let directory = kafka_uuid::encode(voter.directory);
            let why = format!(
                "controller {} with directory {directory} is not an observer of this quorum; start it with this \
                 cluster's controllers in its configuration",
                voter.node
            );
            Ok(Err(QuorumError::new(ErrorCode::RequestTimedOut, why)))
        }
    }
}

fn voter_to_remove(members: &[MemberProgress], voter: ReplicaKey) -> Result<u64, QuorumError> {
    let is_it = |member: &&MemberProgress| {
        member.is_voter
            && MemberAddress::parse(&member.address).is_some_and(|address| matches(&address, voter))
    };
    members.iter().find(is_it).map(|member| member.id).ok_or_else(|| {
        let directory = kafka_uuid::encode(voter.directory);
        let why = format!("controller {} with directory {directory} is not a voter", voter.node);
        QuorumError::new(ErrorCode::VoterNotFound, why)
    })
}

fn matches(address: &MemberAddress, voter: ReplicaKey) -> bool {
    address.node == voter.node && address.directory == voter.directory
}

/// The error to report when the time is over; `Err` if another attempt is useless.
fn refusal_of(voter: ReplicaKey, error: &VotersError) -> Result<QuorumError, QuorumError> {
    let refusal = |code| QuorumError::new(code, format!("controller {}: {error}", voter.node));
    match error {
        VotersError::Busy | VotersError::NoMajority | VotersError::NotAMember => {
            Ok(refusal(ErrorCode::RequestTimedOut))
        }
        VotersError::Refused(ProposeError::NotLeader { .. }) => Err(ErrorCode::NotLeaderOrFollower.into()),
        VotersError::NotCaughtUp | VotersError::StillReachable | VotersError::Refused(_) => {
            Err(refusal(ErrorCode::RequestTimedOut))
        }
        VotersError::Interrupted => Err(refusal(INTERRUPTED)),
        VotersError::AlreadyVoter => Err(refusal(ErrorCode::DuplicateVoter)),
        VotersError::NotVoter | VotersError::OnlyVoter => Err(refusal(ErrorCode::VoterNotFound)),
    }
}

/// Waits for the next attempt. Fails with `refusal` at the deadline.
async fn wait(refusal: QuorumError, deadline: Instant) -> Result<(), QuorumError> {
    if Instant::now() + RETRY_INTERVAL >= deadline {
        return Err(refusal);
    }
    sleep(RETRY_INTERVAL).await;
    Ok(())
}

fn replica(member: &MemberProgress, now: i64) -> QuorumReplica {
    let at = |ago: Option<Duration>| ago.map_or(-1, |ago| now - ago.as_millis() as i64);
    let address = MemberAddress::parse(&member.address);
    let (node, directory) =
        address.as_ref().map_or((BrokerId::NONE, Uuid::nil()), |known| (known.node, known.directory));
    let (host, port) = address.map_or_else(Default::default, |known| (known.at.host, known.at.port));
    QuorumReplica {
        node,
        directory,
        host,
        port,
        log_end: end(member.last),
        last_fetch: at(member.since_response),
        last_caught_up: at(member.caught_up),
    }
}

fn end(last: Option<u64>) -> i64 {
    last.map_or(0, |last| last as i64 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::HostPort;
    use metadata::MetadataMachine;
    use std::cell::RefCell;
    use std::collections::VecDeque;
    use storage::disk::fault::FaultDisk;
    use transport::dialer::Dialers;

    /// Its address leads nowhere.
    async fn sole_voter() -> QuorumAdmin {
        let settings = raft::QuorumSettings {
            executor: raft::DiskExecutor::Inline,
            ..raft::QuorumSettings::new(1, "/meta")
        };
        let (machine, _images) = MetadataMachine::new();
        let disk = Arc::new(FaultDisk::new(1));
        let quorum = Quorum::start(settings, disk, Box::new(machine), raft::NoPeers).await.unwrap();
        quorum.initialize([(1, member(1, 1, 11, true, None).address)].into()).await.unwrap();
        quorum.status().wait_for(|status| status.leader_ready).await.unwrap();
        QuorumAdmin::new(quorum, QuorumClient::new(1, Dialers::default()), Clock::start(), vec![])
    }

    #[tokio::test]
    async fn a_node_learns_its_own_problems_without_a_connection() {
        let admin = sole_voter().await;
        let problem = ReportedProblem { line: "overloaded".into(), topics: vec![], groups: vec![] };
        admin.offer_problems(Box::new(move || vec![problem.clone()]));
        assert_eq!(admin.controller_problems(&Brokers::default()).await.len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn the_longest_possible_timeout_is_accepted() {
        let admin = sole_voter().await;
        let answer = admin.handle(&encode(&AdminRequest::Add(voter(2, 22), Duration::MAX))).await;
        let answer: Option<Result<(), QuorumError>> = decode(&answer);
        assert_eq!(answer.unwrap().unwrap_err().code, ErrorCode::RequestTimedOut);
    }

    fn voter(node: i32, directory: u128) -> ReplicaKey {
        ReplicaKey { node: BrokerId(node), directory: Uuid::from_u128(directory) }
    }

    fn member(
        id: u64,
        node: i32,
        directory: u128,
        is_voter: bool,
        since_response: Option<u64>,
    ) -> MemberProgress {
        let at = HostPort { host: "h".into(), port: 1 };
        let directory = Uuid::from_u128(directory);
        let listeners = vec![];
        let address =
            MemberAddress { node: BrokerId(node), at, directory, is_controller: node < 9, listeners };
        let since_response = since_response.map(Duration::from_secs);
        MemberProgress {
            id,
            address: address.to_string(),
            is_voter,
            last: None,
            since_response,
            caught_up: None,
        }
    }

    /// Node 2 has a new directory, node id 3 is used twice, node 9 is only a broker.
    fn members() -> Vec<MemberProgress> {
        vec![
            member(1, 1, 11, true, Some(0)),
            member(2, 2, 21, true, Some(60)),
            member(3, 3, 31, true, Some(0)),
            member(4, 2, 22, false, Some(0)),
            member(5, 3, 32, false, Some(0)),
            member(9, 9, 91, false, Some(0)),
        ]
    }

    fn refused(voter: ReplicaKey) -> ErrorCode {
        member_to_add(&members(), voter).expect_err("a final refusal").code
    }

    #[test]
    fn only_a_controller_that_is_an_observer_becomes_a_voter() {
        assert_eq!(member_to_add(&members(), voter(2, 22)), Ok(Ok(4)), "its old directory is lost");
        assert_eq!(refused(voter(1, 11)), ErrorCode::DuplicateVoter);
        assert_eq!(refused(voter(2, 21)), ErrorCode::DuplicateVoter);
        let duplicate = member_to_add(&members(), voter(3, 32)).unwrap().unwrap_err();
        assert_eq!(
            duplicate.code,
            ErrorCode::DuplicateVoter,
            "two nodes have the same id, or had it a moment ago"
        );
        assert_eq!(refused(voter(9, 91)), ErrorCode::InvalidRequest);
        let absent = member_to_add(&members(), voter(4, 41)).unwrap().unwrap_err();
        assert_eq!(absent.code, ErrorCode::RequestTimedOut);
        assert!(
            absent.why.starts_with("controller 4 with directory AAAAAAAAAAAAAAAAAAAAKQ is not an observer")
        );
    }

    #[test]
    fn a_voter_is_removed_by_its_directory_id() {
        assert_eq!(voter_to_remove(&members(), voter(2, 21)), Ok(2));
        for other in [voter(2, 22), voter(1, 21), voter(7, 71)] {
            assert_eq!(voter_to_remove(&members(), other).unwrap_err().code, ErrorCode::VoterNotFound);
        }
    }

    /// The voters of a quorum in which node 2 votes with directory 22.
    fn voters() -> Vec<QuorumReplica> {
        [(1, 11), (2, 22), (3, 31)]
            .map(|(node, directory)| replica(&member(1, node, directory, true, None), 0))
            .into()
    }

    /// A request, the leaders' responses in order, and the expected result. `None` stands for success.
    type Case<'a> = (AdminRequest, &'a [Option<ErrorCode>], Option<ErrorCode>);

    /// Returns the result, and the number of responses that were not needed.
    async fn result_of(request: &AdminRequest, answers: &[Option<ErrorCode>]) -> (Option<ErrorCode>, usize) {
        let left = RefCell::new(VecDeque::from(answers.to_vec()));
        let ask = || {
            let answer = left.borrow_mut().pop_front().expect("no further request");
            std::future::ready(answer.map_or(Ok(()), |code| Err(code.into())))
        };
        let result = repeat_until_known(request, ask, std::future::ready(Ok(voters()))).await;
        (result.err().map(|refusal| refusal.code), left.into_inner().len())
    }

    #[tokio::test]
    async fn a_refusal_confirms_only_an_interrupted_change() {
        use ErrorCode::{DuplicateVoter, RequestTimedOut, VoterNotFound};
        const DONE: Option<ErrorCode> = None;
        let add = |node, directory| AdminRequest::Add(voter(node, directory), REMOVE_VOTER_TIMEOUT);
        let remove = |node, directory| AdminRequest::Remove(voter(node, directory));
        let interrupted = Some(INTERRUPTED);
        let cases: &[Case] = &[
            (add(2, 22), &[DONE], DONE),
            (add(2, 22), &[Some(DuplicateVoter)], Some(DuplicateVoter)),
            (add(2, 22), &[interrupted, Some(DuplicateVoter)], DONE),
            (add(2, 22), &[interrupted, interrupted, Some(DuplicateVoter)], DONE),
            (add(2, 22), &[interrupted, DONE], DONE),
            (add(2, 22), &[interrupted, Some(RequestTimedOut)], Some(RequestTimedOut)),
            // Another directory of the node votes, or the voter was removed again.
            (add(2, 21), &[interrupted, Some(DuplicateVoter)], Some(DuplicateVoter)),
            (add(2, 22), &[interrupted, Some(VoterNotFound)], Some(VoterNotFound)),
            (remove(2, 21), &[Some(VoterNotFound)], Some(VoterNotFound)),
            (remove(2, 21), &[interrupted, Some(VoterNotFound)], DONE),
            // The only voter is refused with the same code.
            (remove(2, 22), &[interrupted, Some(VoterNotFound)], Some(VoterNotFound)),
            (remove(2, 21), &[interrupted, Some(DuplicateVoter)], Some(DuplicateVoter)),
        ];
        for (request, answers, expected) in cases {
            assert_eq!(result_of(request, answers).await, (*expected, 0), "{request:?} after {answers:?}");
        }
    }
}
