//! Questions that each member answers itself: its clock, its problems, and whether it runs.

use super::{AdminRequest, QuorumAdmin, QuorumDescription, QuorumError};
use crate::member_address::MemberAddress;
use crate::message::{decode, encode};
use bytes::Bytes;
use common::seam::{self, Clock, ClockReading};
use common::types::Wall;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use metadata::image::Brokers;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Observers are asked only up to this number of members, so that a large cluster needs few connections.
const MAX_MEMBERS: usize = 9;
/// Less than the time for which `drave status` waits for a broker.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Several heartbeats of the quorum.
const HEARTBEAT_SILENCE: Duration = Duration::from_secs(1);

/// The system time and the trusted time, in milliseconds since the epoch.
type Answer = Result<(i64, Option<i64>), QuorumError>;

/// A problem with the resources that a user must be permitted to describe to see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReportedProblem {
    pub line: String,
    pub topics: Vec<String>,
    pub groups: Vec<String>,
}

/// Returns the problems of this node. Blocks.
pub type ProblemSource = Box<dyn Fn() -> Vec<ReportedProblem> + Send + Sync>;

impl QuorumAdmin {
    /// The clock of this node.
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// `None` unless this node reaches a majority of the voters.
    pub async fn other_clocks(&self) -> Option<Vec<ClockReading>> {
        let status = self.quorum.status().borrow().clone();
        let (request, voters) = (encode(&AdminRequest::Clock), &status.voters);
        let mut asked = vec![];
        for (member, address) in voters.iter().chain(&status.learners).take(MAX_MEMBERS.max(voters.len())) {
            if *member != status.node_id {
                asked.push(self.client.ask_member(*member, address, &request, TIMEOUT));
            }
        }
        let answers = join_all(asked).await;
        let other_voters = voters.len() - usize::from(voters.contains_key(&status.node_id));
        let missing = answers[..other_voters].iter().filter(|answer| answer.is_err()).count();
        let readings = answers.iter().flatten().filter_map(|answer| decode_reading(answer));
        (2 * missing < voters.len()).then(|| readings.collect())
    }

    /// The nodes of the voters that do not respond now, if they are too many for a quorum. Otherwise the list is empty,
    /// also during an election. Takes at most 3 s.
    pub async fn silent_majority(&self) -> Vec<i32> {
        let (status, begun) = (self.quorum.status().borrow().clone(), Instant::now());
        let (request, mut silent) = (encode(&AdminRequest::Features), status.voters.clone());
        silent.remove(&status.node_id);
        let mut answers = FuturesUnordered::new();
        for (member, address) in status.voters.iter().filter(|(member, _)| **member != status.node_id) {
            let answer = self.client.ask_member(*member, address, &request, TIMEOUT);
            answers.push(async move { answer.await.map(|_| member) });
        }
        let is_majority = |silent: usize| 2 * silent >= status.voters.len();
        while is_majority(silent.len())
            && let Some(answer) = answers.next().await
        {
            answer.iter().for_each(|member| drop(silent.remove(member)));
        }
        let mut silent = Vec::from_iter(silent.values().filter_map(|at| Some(MemberAddress::node_of(at)?.0)));
        if is_majority(silent.len()) {
            // A login over a long distance can outlast the timeout, while the leader's connections work.
            sleep_until(begun + HEARTBEAT_SILENCE).await;
            let described = self.attempt(encode(&AdminRequest::Describe), HEARTBEAT_SILENCE).await;
            let heard = described.as_ref().map_or(vec![], recently_heard);
            silent.retain(|node| !heard.contains(node));
        }
        silent.sort_unstable();
        if is_majority(silent.len()) { silent } else { vec![] }
    }

    /// Lets other nodes ask for this node's problems.
    pub fn offer_problems(&self, source: ProblemSource) {
        self.problems.get_or_init(|| source);
    }

    /// The problems of the controllers that are not brokers, and the overload of the others. Those that do not answer
    /// are left out.
    pub async fn controller_problems(&self, brokers: &Brokers) -> Vec<ReportedProblem> {
        let status = self.quorum.status().borrow().clone();
        let is_fenced = |node| brokers.get(node).is_some_and(|broker| broker.fenced);
        let is_asked =
            |at: &str| MemberAddress::parse(at).is_some_and(|it| it.is_controller && !is_fenced(it.node));
        let members = status.voters.iter().chain(&status.learners).filter(|(_, at)| is_asked(at));
        let answers = members.map(|(member, _)| self.problems_of(*member));
        join_all(answers).await.into_iter().flatten().flatten().collect()
    }

    async fn problems_of(&self, member: u64) -> Option<Vec<ReportedProblem>> {
        let request = encode(&AdminRequest::Problems);
        let answer = self.call(member, &request, TIMEOUT).await.ok()?;
        decode::<Result<_, QuorumError>>(&answer)?.ok()
    }

    pub(super) async fn handle_problems(&self) -> Bytes {
        let source = self.problems.clone();
        let problems = seam::run_blocking(move || source.get().map_or(vec![], |source| source())).await;
        encode(&Ok::<_, QuorumError>(problems))
    }
}

/// The leader reports its own clock as its last fetch.
fn recently_heard(quorum: &QuorumDescription) -> Vec<i32> {
    let now = quorum.voters.iter().map(|voter| voter.last_fetch).max().unwrap_or(-1);
    let heard = quorum.voters.iter().filter(|it| now - it.last_fetch < HEARTBEAT_SILENCE.as_millis() as i64);
    heard.map(|voter| voter.node.0).collect()
}

pub(super) fn encode_reading(reading: ClockReading) -> Bytes {
    encode(&Answer::Ok((reading.system.unix_ms(), reading.trusted.map(Wall::unix_ms))))
}

fn decode_reading(answer: &[u8]) -> Option<ClockReading> {
    let (system, trusted) = decode::<Answer>(answer)?.ok()?;
    Some(ClockReading { system: Wall::from_unix_ms(system), trusted: trusted.map(Wall::from_unix_ms) })
}
