//! The state of the metadata quorum, found in a few seconds, and the problems that follow from it.

use super::{FEWER_COPIES, Inventory, StatusRow, VERDICT_TIME, names, select};
use crate::operations::target::{connect_in_parallel, first_cluster};
use crate::terminal::error::CommandError;
use crate::terminal::output::{node_list, warn};
use client::{ClientError, ClusterClient, ClusterTopic, DescribedQuorum, Destination, QuorumMember};
use common::problems::{self, MAX_VOTER_SILENCE, ProblemEvidence, ProblemSubject, named_nodes};
use common::types::ErrorCode;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use transport::wire::tagged;

/// Several heartbeats of the quorum.
const HEARTBEAT_SILENCE_MS: i64 = 1_000;
/// A broker keeps waiting for an active controller that hangs, although another one has been elected.
const REPEAT_DESCRIPTION: Duration = Duration::from_secs(1);
/// The other brokers are asked only if the first one is slow to find a majority.
const HEAD_START: Duration = Duration::from_millis(250);
/// A command that has failed waits no longer for a bootstrap server.
const RECONNECT_TIME: Duration = Duration::from_secs(2);
/// Most commands have ended by then, and need no second connection.
const OUTAGE_NOTICE_TIME: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) enum QuorumHealth {
    Described(DescribedQuorum),
    /// These voters do not respond, and the others are no majority. The list is empty if they are unknown.
    Lost(Vec<i32>),
    /// No active controller has answered. A broker of 0.8.0 or later may know that a majority runs.
    Unanswered {
        has_majority: bool,
    },
    /// A cluster with ZooKeeper.
    Absent,
}

impl QuorumHealth {
    pub(super) fn of(described: Result<DescribedQuorum, ClientError>) -> Result<QuorumHealth, ClientError> {
        match described {
            Ok(quorum) if is_lost(&quorum) => Ok(QuorumHealth::Lost(silent_voters(&quorum))),
            Ok(quorum) => Ok(QuorumHealth::Described(quorum)),
            Err(ClientError::Unsupported { .. }) => Ok(QuorumHealth::Absent),
            Err(error) if lacks_leader(&error) => Ok(QuorumHealth::Lost(vec![])),
            Err(error) => Err(error),
        }
    }

    pub async fn find(cluster: &ClusterClient, deadline: Instant) -> Result<QuorumHealth, ClientError> {
        let lost = async {
            match silent_majority(cluster, deadline).await {
                Some(silent) if !silent.is_empty() => Err(silent),
                found => Ok(found.is_some()),
            }
        };
        let described = async { Ok(timeout_at(deadline, describe(cluster)).await) };
        match tokio::try_join!(lost, described) {
            Err(silent) => Ok(QuorumHealth::Lost(silent)),
            Ok((_, Ok(described))) => QuorumHealth::of(described),
            Ok((has_majority, Err(_))) => Ok(QuorumHealth::Unanswered { has_majority }),
        }
    }

    /// Asks again if the controller has heard an `absent` node: that may have stopped just before the survey `begun`.
    pub(super) async fn confirmed(
        self,
        cluster: &ClusterClient,
        absent: &[i32],
        begun: Instant,
    ) -> QuorumHealth {
        if !absent.iter().any(|node| self.hears(*node)) {
            return self;
        }
        sleep_until(begun + Duration::from_millis(HEARTBEAT_SILENCE_MS as u64) + HEAD_START).await;
        match timeout(2 * HEAD_START, cluster.fork().quorum()).await {
            Ok(Ok(quorum)) => QuorumHealth::Described(quorum),
            _ => self,
        }
    }

    /// Kafka does not name its silent voters, so the missing brokers stand in for those.
    pub(super) fn or_lost(self, inventory: &Inventory, absent: &[i32]) -> QuorumHealth {
        let missing: BTreeSet<i32> =
            inventory.fenced.iter().map(|it| it.id).chain(absent.iter().copied()).collect();
        let is_half = 2 * missing.len() >= inventory.serving.len() + inventory.fenced.len();
        match self {
            QuorumHealth::Unanswered { has_majority: false }
                if is_half && absent.len() < inventory.serving.len() =>
            {
                QuorumHealth::Lost(Vec::from_iter(missing))
            }
            other => other,
        }
    }

    /// The time since the active controller has heard the node. `None` if that is unknown.
    fn silence_ms(&self, node: i32) -> Option<i64> {
        let QuorumHealth::Described(quorum) = self else { return None };
        let members = quorum.voters.iter().chain(&quorum.observers).filter(|member| member.node == node);
        let now = Some(newest_fetch(quorum)).filter(|now| *now >= 0)?;
        // An observer that has never responded to this controller is not listed.
        Some(now - members.map(|member| member.last_fetch).max().unwrap_or(-1))
    }

    pub(super) fn hears(&self, node: i32) -> bool {
        self.silence_ms(node).is_some_and(|ms| ms < HEARTBEAT_SILENCE_MS)
    }

    pub(super) fn misses(&self, node: i32) -> bool {
        matches!(self, QuorumHealth::Lost(silent) if silent.contains(&node))
            || self.silence_ms(node).is_some_and(|ms| ms >= HEARTBEAT_SILENCE_MS)
    }

    /// Without an active controller, the ISR in the metadata says nothing about new records.
    pub(super) fn qualify(&self, mut row: StatusRow) -> StatusRow {
        if matches!(self, QuorumHealth::Lost(_) | QuorumHealth::Unanswered { .. })
            && row.consequence == FEWER_COPIES
        {
            row.consequence = "their ISRs cannot change without an active controller".into();
        }
        row
    }

    /// A lost quorum, replaced voters, and the silent controllers that are not reported as `fenced` brokers.
    pub(super) fn problems(&self, fenced: &[i32], topics: &[ClusterTopic]) -> Vec<StatusRow> {
        const WEAKENED: &str = "the metadata quorum tolerates fewer additional failures";
        let voters = |mut silent: Vec<i32>, consequence: &'static str| {
            silent.retain(|node| !fenced.contains(node));
            silent.into_iter().map(move |node| missing_voter(node, consequence))
        };
        match self {
            QuorumHealth::Absent => vec![],
            QuorumHealth::Unanswered { .. } => vec![silent_controller()],
            QuorumHealth::Lost(silent) => {
                let missing = voters(silent.clone(), "the metadata quorum has too few voters");
                [lost_majority(silent, topics)].into_iter().chain(missing).collect()
            }
            QuorumHealth::Described(quorum) => {
                let (mut silent, replaced) = (silent_voters(quorum), replaced_voters(quorum));
                silent.retain(|node| !replaced.contains(node));
                voters(silent, WEAKENED)
                    .chain(replaced.into_iter().map(|it| replaced_voter(it, WEAKENED)))
                    .collect()
            }
        }
    }
}

/// `None` also if the quorum cannot be described for another reason, such as a missing permission.
pub fn lost_quorum(described: &Result<DescribedQuorum, ClientError>) -> Option<StatusRow> {
    described.as_ref().map_or_else(lacks_leader, is_lost).then(|| problems::lost_quorum().into())
}

pub(crate) fn no_quorum(silent: &[i32]) -> String {
    format!(
        "the controllers have no quorum, because there is no answer from {}",
        named_nodes(&node_list(silent))
    )
}

/// Names a lost quorum in the error of a command that may have failed for that reason.
pub(crate) async fn explain_outage(error: CommandError) -> CommandError {
    if !error.may_be_outage() {
        return error;
    }
    match outage_advice().await {
        Some(advice) => error.with_advice(advice),
        None => error,
    }
}

/// Names a lost quorum while a command is still repeating its requests, which can take half a minute. Never ends.
pub(crate) async fn announce_outage() -> Infallible {
    sleep(OUTAGE_NOTICE_TIME).await;
    if let Some(advice) = outage_advice().await {
        warn(&format!("still trying, but {advice}"));
    }
    std::future::pending().await
}

async fn outage_advice() -> Option<String> {
    let cluster = &mut timeout(RECONNECT_TIME, connect_in_parallel(first_cluster()?)).await.ok()?.ok()?;
    let silent = silent_majority(&cluster.optional(), Instant::now() + VERDICT_TIME).await?;
    (!silent.is_empty()).then(|| format!("{}: see `drave status`", no_quorum(&silent)))
}

/// Repeats the request until an active controller answers.
async fn describe(cluster: &ClusterClient) -> Result<DescribedQuorum, ClientError> {
    let mut attempts = FuturesUnordered::new();
    loop {
        attempts.push(async { cluster.fork().quorum().await });
        let answer = async {
            while let Some(answer) = attempts.next().await {
                if !answer.as_ref().is_err_and(lacks_leader) {
                    return answer;
                }
            }
            std::future::pending().await
        };
        if let Ok(answer) = timeout(REPEAT_DESCRIPTION, answer).await {
            return answer;
        }
    }
}

/// The voters that do not respond. The list is empty if any broker reaches a majority, because one may be cut off.
async fn silent_majority(cluster: &ClusterClient, deadline: Instant) -> Option<Vec<i32>> {
    let ask = async |to: Destination| {
        if to != Destination::Any {
            sleep(HEAD_START).await;
        }
        let report = cluster.fork().report_of(to, tagged::SILENT_MAJORITY).await.ok().flatten();
        (to, report.and_then(|report| serde_json::from_str::<Vec<i32>>(&report).ok()))
    };
    let brokers = cluster.brokers.keys().copied().map(Destination::Broker);
    let mut answers = FuturesUnordered::from_iter(brokers.chain([Destination::Any]).map(ask));
    let mut fewest: Option<Vec<i32>> = None;
    while let Ok(Some(answer)) = timeout_at(deadline, answers.next()).await {
        match answer {
            // Kafka has no such report.
            (Destination::Any, None) => return None,
            (_, Some(silent)) if silent.is_empty() => return Some(silent),
            (_, silent) => fewest = fewest.into_iter().chain(silent).min_by_key(Vec::len),
        }
    }
    fewest
}

fn lacks_leader(error: &ClientError) -> bool {
    matches!(error.code(), Some(ErrorCode::NotLeaderOrFollower | ErrorCode::RequestTimedOut))
}

fn is_lost(quorum: &DescribedQuorum) -> bool {
    !quorum.voters.is_empty() && 2 * silent_voters(quorum).len() >= quorum.voters.len()
}

/// The active controller reports its own clock as its last fetch. Older Kafka releases report -1 for all voters.
pub(super) fn newest_fetch(quorum: &DescribedQuorum) -> i64 {
    quorum.voters.iter().map(|voter| voter.last_fetch).max().unwrap_or(-1)
}

/// Voters that do not follow the metadata log.
fn silent_voters(quorum: &DescribedQuorum) -> Vec<i32> {
    let (newest, limit) = (newest_fetch(quorum), MAX_VOTER_SILENCE.as_millis() as i64);
    let silent = quorum.voters.iter().filter(|voter| newest - voter.last_fetch > limit);
    silent.map(|voter| voter.node).filter(|node| *node != quorum.leader).collect()
}

/// Nodes that run with a new metadata directory while their lost one is still a voter.
fn replaced_voters(quorum: &DescribedQuorum) -> BTreeSet<i32> {
    let replaced = quorum.voters.iter().filter(|voter| {
        let is_twin = |other: &QuorumMember| other.node == voter.node && other.directory != voter.directory;
        // An observer that is not ahead is the lost directory itself, or a broker with the id of a controller.
        let is_ahead =
            |other: &QuorumMember| other.log_end > voter.log_end && other.last_fetch > voter.last_fetch;
        quorum.voters.iter().any(is_twin)
            || quorum.observers.iter().any(|other| is_twin(other) && is_ahead(other))
    });
    replaced.map(|voter| voter.node).collect()
}

fn lost_majority(silent: &[i32], topics: &[ClusterTopic]) -> StatusRow {
    let mut row = StatusRow::from(problems::lost_quorum());
    if !silent.is_empty() {
        row.remedy = format!(
            "start {}, with the existing data; if a node is running, check its log and the network between the \
             controllers; empty nodes cannot restore the quorum",
            named_nodes(&node_list(silent))
        );
    }
    let stopped =
        names(&select(topics, |_, partition| partition.isr.iter().any(|node| silent.contains(node))));
    row.effects.extend(
        stopped.map(|names| format!("partitions that need a missing node reject acks=all, and cannot be read if it leads them: {names}")),
    );
    StatusRow { observation: Some(ProblemEvidence::LostQuorum { silent: silent.to_vec() }), ..row }
}

fn silent_controller() -> StatusRow {
    StatusRow {
        problem: "no answer yet from an active controller".into(),
        consequence: "leaders, ISRs and topics cannot change until one is elected".into(),
        remedy: "an election takes seconds, so run `drave status --wait 30s`; if the problem stays, start the stopped \
                 controllers, and check the network between them"
            .into(),
        observation: Some(ProblemEvidence::SilentController),
        ..StatusRow::default()
    }
}

/// The pre-stop hook of earlier Helm charts recognises this problem and the next by their first two words.
pub(super) fn missing_voter(node: i32, consequence: &str) -> StatusRow {
    StatusRow {
        problem: format!("controller {node} is not responding"),
        consequence: consequence.into(),
        remedy: "start the controller".into(),
        subject: Some(ProblemSubject::Voter { node }),
        observation: Some(ProblemEvidence::SilentVoter { node }),
        ..StatusRow::default()
    }
}

fn replaced_voter(node: i32, consequence: &str) -> StatusRow {
    StatusRow {
        problem: format!("controller {node} has a new metadata directory, but its lost one is still a voter"),
        remedy: "with controller.quorum.auto.join.enable, wait; otherwise run add-controller and \
                 remove-controller of kafka-metadata-quorum.sh"
            .into(),
        observation: None,
        ..missing_voter(node, consequence)
    }
}
