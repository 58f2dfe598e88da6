//! Finds the problems of a cluster, from its metadata and from the reports of its nodes.

mod damage;
mod row;
mod voters;

pub use damage::NodeDamage;
pub use row::{StatusRow, report, table};
pub(crate) use voters::unconfirmed_voter;

use crate::operations::groups::given_up::has_level;
use crate::terminal::duration::duration_text;
use crate::terminal::output::bytes;
use client::{
    ClientError, ClusterBroker, ClusterClient, ClusterPartition, ClusterTopic, ConfigOwner, DescribedConfig,
    DescribedLogDir, DescribedQuorum, QuorumMember,
};
use common::btree::IntoBTree;
use common::problems::{
    self, CERTIFICATE_NOTICE, MAX_DISK_SILENCE, MAX_VOTER_SILENCE, ProblemSubject, Severity,
};
use common::seam::Clock;
use common::sorting::SharedSort;
use common::types::{BrokerId, ErrorCode, Wall, counted};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::tagged;

/// The most topics that a problem names.
const NAMED: usize = 10;
/// A disk is nearly full if clients may write less than this share of it.
const NEARLY_FULL: u64 = 10;
/// Fewer nodes cannot tolerate a failure.
const MIN_CLUSTER_SIZE: usize = 3;
/// A node that has not responded after this time has a problem.
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(5);
const MAX_CLOCK_DIFFERENCE_MS: u64 = 1_000;
/// The `drave.version` from which the minimum ISR leaves out the replicas that a reassignment is still copying.
const UNCOUNTED_COPIES_SINCE: i16 = 10;

/// The result of the requests to one node.
#[derive(Default)]
struct NodeReport {
    /// The node has not responded, and `problems` says so.
    is_absent: bool,
    problems: Vec<StatusRow>,
    clock_ahead_ms: Option<i64>,
    tiers: Option<String>,
    /// See [`tagged::TOKEN_KEY`].
    token_key: Option<String>,
}

/// The problems for people, without repetitions.
pub async fn problems(cluster: &mut ClusterClient) -> Result<Vec<StatusRow>, ClientError> {
    Ok(survey(cluster).await?.0.into_iter().filter(|row| !row.is_repetition).collect())
}

/// The problems, and a line for each node that leads tiered partitions.
pub async fn survey(cluster: &mut ClusterClient) -> Result<(Vec<StatusRow>, Vec<String>), ClientError> {
    let mut problems = duplicate_addresses(cluster);
    let (missing, mut effects) = missing_nodes_and_replicas(cluster).await?;
    problems.extend(missing);
    let (mut clocks, mut token_keys, mut tiers, mut absent) = (vec![], vec![], vec![], vec![]);
    for node in cluster.brokers.keys().copied().collect::<Vec<_>>() {
        let report = check_node(cluster, node).await?;
        if !report.is_absent {
            effects.extend(report.problems);
        } else if !problems.iter().any(|row| row.problem == missing_node(node, false).problem) {
            absent.push(node);
            problems.extend(report.problems);
        }
        tiers.extend(report.tiers);
        clocks.extend(report.clock_ahead_ms.map(|ahead_ms| (ahead_ms, node)));
        token_keys.extend(report.token_key.map(|fingerprint| (fingerprint, node)));
    }
    problems.extend(effects);
    problems.extend(controller_problems(cluster, clocks.last().map(|(_, node)| *node)).await);
    let is_overloaded = |node: &i32| {
        let summary = problems::overloaded_node(BrokerId(*node));
        problems.iter().any(|row| row.problem == summary && !row.is_warning())
    };
    let overloaded: Vec<i32> = cluster.brokers.keys().copied().filter(is_overloaded).collect();
    for row in &mut problems {
        let follows_overload =
            |node: &i32| repeats_absence(row, *node) || row.problem == silent_node(*node).problem;
        row.is_repetition =
            absent.iter().any(|node| repeats_absence(row, *node)) || overloaded.iter().any(follows_overload);
    }
    problems.extend(different_clocks(&clocks));
    problems.extend(different_token_keys(&token_keys));
    // The requests above have connected to all of them.
    let now = Clock::wall();
    for (node, end) in cluster.certificate_ends() {
        let subject = Some(ProblemSubject::Certificate { node });
        if !problems.iter().any(|reported| reported.subject == subject) {
            problems.extend(old_certificate(node, end, now));
        }
    }
    Ok((merged(problems), tiers))
}

/// Whether the row only says that others cannot reach the node either. Failed links have no subject.
fn repeats_absence(row: &StatusRow, node: i32) -> bool {
    row.problem == silent_voter(node) || row.problem.contains(&format!(" cannot reach node {node} at "))
}

/// The problems that controllers report on their own listeners, from a broker that has just responded.
async fn controller_problems(cluster: &mut ClusterClient, responding: Option<i32>) -> Vec<StatusRow> {
    let Some(node) = responding else { return vec![] };
    let report = timeout(MAX_RESPONSE_TIME, report_if_any(cluster, node, tagged::CONTROLLER_PROBLEMS)).await;
    let report = report.ok().and_then(Result::ok).flatten().unwrap_or_default();
    report.lines().filter_map(StatusRow::parse).collect()
}

fn duplicate_addresses(cluster: &ClusterClient) -> Vec<StatusRow> {
    let listeners = cluster.brokers.values().map(|broker| (BrokerId(broker.id), broker.address.clone()));
    problems::duplicate_addresses(listeners.collect()).into_iter().map(StatusRow::from).collect()
}

/// Finds an address that leads to another node, however it is spelt.
async fn wrong_address(cluster: &mut ClusterClient, node: i32) -> Result<Option<StatusRow>, ClientError> {
    let other = cluster.other_node_at(node).await?;
    Ok(other.map(|other| StatusRow {
        problem: format!("the address that node {node} advertises belongs to {other}"),
        consequence: format!("requests for node {node} reach the wrong node"),
        remedy: format!("correct advertised.listeners on node {node}, and restart the node"),
        subject: Some(ProblemSubject::Address { node }),
        ..StatusRow::default()
    }))
}

/// Skips the nodes that cannot be reached from here.
pub async fn first_wrong_address(cluster: &mut ClusterClient) -> Option<StatusRow> {
    if let Some(duplicate) = duplicate_addresses(cluster).pop() {
        return Some(duplicate);
    }
    for node in cluster.brokers.keys().copied().collect::<Vec<_>>() {
        if let Ok(Ok(Some(wrong))) = timeout(MAX_RESPONSE_TIME, wrong_address(cluster, node)).await {
            return Some(wrong);
        }
    }
    None
}

/// Each problem once, although several brokers report it, and the warnings last.
fn merged(mut problems: Vec<StatusRow>) -> Vec<StatusRow> {
    problems.shared_sort_by_key(StatusRow::is_warning);
    let mut seen = BTreeSet::new();
    problems.retain(|found| seen.insert((found.problem.clone(), found.consequence.clone())));
    problems
}

/// The time limit is for all requests: a node can begin to hang after any of them.
async fn check_node(cluster: &mut ClusterClient, node: i32) -> Result<NodeReport, ClientError> {
    let (problem, is_absent) = match timeout(MAX_RESPONSE_TIME, ask_node(cluster, node)).await {
        Err(_) => (silent_node(node), true),
        // The other nodes do not know it yet.
        Ok(Err(error)) if error.is_outage() => (unreachable_node(node, &error), true),
        Ok(Err(error)) if error.code() != Some(ErrorCode::ClusterAuthorizationFailed) => {
            (unchecked_node(node, &error), false)
        }
        Ok(report) => return report,
    };
    Ok(NodeReport { is_absent, problems: vec![problem], ..NodeReport::default() })
}

async fn ask_node(cluster: &mut ClusterClient, node: i32) -> Result<NodeReport, ClientError> {
    if let Some(wrong) = wrong_address(cluster, node).await? {
        return Ok(NodeReport { problems: vec![wrong], ..NodeReport::default() });
    }
    let dirs = cluster.log_dirs(node).await?;
    let mut problems: Vec<StatusRow> = dirs.iter().filter_map(|dir| disk_problem(node, dir)).collect();
    let report = report_if_any(cluster, node, tagged::PROBLEMS).await?.unwrap_or_default();
    problems.extend(report.lines().filter_map(StatusRow::parse));
    Ok(NodeReport {
        is_absent: false,
        problems,
        clock_ahead_ms: cluster.clock_ahead(node).await?,
        tiers: tier_summary(node, &dirs),
        token_key: report_if_any(cluster, node, tagged::TOKEN_KEY).await?,
    })
}

/// The warnings of the brokers that hold back deletions because of their clocks.
pub async fn clock_warnings(cluster: &mut ClusterClient) -> Result<Vec<(i32, StatusRow)>, ClientError> {
    let mut warnings = vec![];
    for node in Vec::from_iter(cluster.brokers.keys().copied()) {
        let report = report_if_any(cluster, node, tagged::PROBLEMS).await?.unwrap_or_default();
        let line = report.lines().find(|line| line.split('\t').nth(4) == Some(problems::CLOCK));
        warnings.extend(line.and_then(StatusRow::parse).map(|warning| (node, warning)));
    }
    Ok(warnings)
}

async fn report_if_any(
    cluster: &mut ClusterClient,
    node: i32,
    name: &'static str,
) -> Result<Option<String>, ClientError> {
    match cluster.report(node, name).await {
        // Apache Kafka before 2.8 has no DescribeCluster.
        Err(ClientError::Unsupported { .. }) => Ok(None),
        report => report,
    }
}

/// Missing nodes, and replicas that are not in sync. While there are some, no other node should stop.
pub async fn missing_replicas(cluster: &mut ClusterClient) -> Result<Vec<StatusRow>, ClientError> {
    let (nodes, replicas) = missing_nodes_and_replicas(cluster).await?;
    Ok([nodes, replicas].concat())
}

async fn missing_nodes_and_replicas(
    cluster: &mut ClusterClient,
) -> Result<(Vec<StatusRow>, Vec<StatusRow>), ClientError> {
    let fenced = cluster.fenced_brokers().await?;
    let topics = cluster.all_topics().await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let needed = partitions.map(|partition| partition.replicas.len()).fold(MIN_CLUSTER_SIZE, usize::max);
    // The metadata can still list a broker that was just fenced.
    let mut serving: BTreeSet<i32> = cluster.brokers.keys().copied().into_btree();
    serving.retain(|id| fenced.iter().all(|broker| broker.id != *id));
    let is_spare = serving.len() >= needed;
    let mut nodes = missing_controllers(cluster, &fenced).await?;
    nodes.extend(fenced.iter().map(|broker| missing_node(broker.id, is_spare)));
    let mut replicas = Vec::from_iter(offline_partitions(&serving, &topics));
    replicas.extend(partitions_out_of_sync(cluster, &serving, &topics).await?);
    Ok((nodes, replicas))
}

/// `is_spare`: the other nodes can take over its replicas.
fn missing_node(node: i32, is_spare: bool) -> StatusRow {
    let mut row = StatusRow::from(problems::missing_node(BrokerId(node)));
    if is_spare {
        row.remedy += &format!(
            "; or decommission it: `drave node drain {node} --yes`, then `drave node remove {node}`"
        );
    }
    row
}

fn unreachable_node(node: i32, error: &ClientError) -> StatusRow {
    let mut row = missing_node(node, false);
    row.consequence += &format!(", and requests to its advertised address fail ({error})");
    row.remedy += "; stopping a node that stays unreachable moves leadership to other nodes";
    row
}

fn unchecked_node(node: i32, error: &ClientError) -> StatusRow {
    StatusRow {
        problem: format!("node {node} cannot be checked: {error}"),
        consequence: "the node's health is unknown, and other clients may fail in the same way".into(),
        remedy: "check its log, and compare certificates and security settings across the nodes".into(),
        ..StatusRow::default()
    }
}

/// It accepts connections: its disk may hang, or it has far too much to do.
fn silent_node(node: i32) -> StatusRow {
    StatusRow {
        problem: format!("node {node} is not responding"),
        consequence: "requests to the partitions it leads are stalled".into(),
        remedy: "check the node's log; stopping the node moves leadership to other nodes".into(),
        ..StatusRow::default()
    }
}

fn silent_voter(node: i32) -> String {
    format!("controller {node} is not responding")
}

/// Voters that do not follow the metadata log.
fn silent_voters(quorum: &DescribedQuorum) -> Vec<i32> {
    let newest = quorum.voters.iter().map(|voter| voter.last_fetch).max().unwrap_or(-1);
    let limit = MAX_VOTER_SILENCE.as_millis() as i64;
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
    replaced.map(|voter| voter.node).into_btree()
}

/// `None` also if the quorum cannot be described for another reason, such as a missing permission.
pub fn lost_quorum(described: &Result<DescribedQuorum, ClientError>) -> Option<StatusRow> {
    let is_lost = match described {
        Ok(quorum) => !quorum.voters.is_empty() && 2 * silent_voters(quorum).len() >= quorum.voters.len(),
        Err(error) => {
            matches!(error.code(), Some(ErrorCode::NotLeaderOrFollower | ErrorCode::RequestTimedOut))
        }
    };
    is_lost.then(|| problems::lost_quorum().into())
}

/// A lost quorum, replaced voters, and the silent controllers that are not reported as fenced brokers.
async fn missing_controllers(
    cluster: &mut ClusterClient,
    fenced: &[ClusterBroker],
) -> Result<Vec<StatusRow>, ClientError> {
    let described = cluster.quorum().await;
    let lost = lost_quorum(&described);
    let replaced = described.as_ref().map(replaced_voters).unwrap_or_default();
    let mut missing = match described {
        // A cluster with ZooKeeper.
        Err(ClientError::Unsupported { .. }) => return Ok(vec![]),
        Err(_) if lost.is_some() => vec![],
        quorum => silent_voters(&quorum?),
    };
    missing.retain(|node| !replaced.contains(node) && fenced.iter().all(|broker| broker.id != *node));
    let consequence = if lost.is_some() {
        "the metadata quorum has too few voters"
    } else {
        "the metadata quorum tolerates fewer additional failures"
    };
    let problem = |node: i32| StatusRow {
        problem: silent_voter(node),
        consequence: consequence.into(),
        remedy: "start the controller".into(),
        subject: Some(ProblemSubject::Voter { node }),
        ..StatusRow::default()
    };
    // The pre-stop hook of earlier Helm charts recognises both problems by their first two words.
    let replaced = replaced.into_iter().map(|node| StatusRow {
        problem: format!("controller {node} has a new metadata directory, but its lost one is still a voter"),
        consequence: consequence.into(),
        remedy: "with controller.quorum.auto.join.enable, wait; otherwise run add-controller and \
                 remove-controller of kafka-metadata-quorum.sh"
            .into(),
        subject: Some(ProblemSubject::Voter { node }),
        ..StatusRow::default()
    });
    Ok(lost.into_iter().chain(missing.into_iter().map(problem)).chain(replaced).collect())
}

fn offline_partitions(serving: &BTreeSet<i32>, topics: &[ClusterTopic]) -> Option<StatusRow> {
    let offline: Vec<_> = select(topics, |_, partition| partition.leader.is_none());
    let replicas = offline.iter().flat_map(|(_, partition)| &partition.replicas);
    let missing: BTreeSet<&i32> = replicas.filter(|node| !serving.contains(*node)).into_btree();
    let missing: Vec<String> = missing.iter().map(|node| format!("node {node}")).collect();
    let remedy = if missing.is_empty() {
        "check the node logs for failed disks and missing directories".into()
    } else {
        format!("start {}", missing.join(", "))
    };
    let problem = format!("offline partitions: {}", names(&offline)?);
    Some(StatusRow {
        problem,
        consequence: "clients cannot produce to or consume from these partitions".into(),
        remedy,
        ..StatusRow::default()
    })
}

async fn partitions_out_of_sync(
    cluster: &mut ClusterClient,
    serving: &BTreeSet<i32>,
    topics: &[ClusterTopic],
) -> Result<Vec<StatusRow>, ClientError> {
    let is_out_of_sync = |partition: &ClusterPartition| {
        partition.leader.is_some() && partition.isr.len() < partition.replicas.len()
    };
    let affected = topics.iter().filter(|topic| topic.partitions.iter().any(is_out_of_sync));
    let names_of_affected: Vec<String> = affected.map(|topic| topic.name.clone()).collect();
    let configs = cluster.configs(ConfigOwner::Topic, &names_of_affected).await?;
    let (moving, skips_copies) = match names_of_affected[..] {
        [] => Default::default(),
        _ => (
            cluster.visible_moves().await,
            matches!(has_level(cluster, UNCOUNTED_COPIES_SINCE).await, Ok(true)),
        ),
    };
    let ongoing = |topic: &ClusterTopic, partition: &ClusterPartition| {
        moving.get(&(topic.name.clone(), partition.index))
    };
    let refuses = |topic: &ClusterTopic, partition: &ClusterPartition| {
        let adding = ongoing(topic, partition).filter(|_| skips_copies).map_or(&[][..], |it| &it.adding);
        let copies = adding.iter().filter(|id| !partition.isr.contains(id)).count();
        let configs = configs.iter().find(|(name, _)| *name == topic.name).map(|(_, configs)| configs);
        partition.isr.len()
            < configs
                .map_or(0, |configs| min_insync(configs))
                .min(partition.replicas.len().saturating_sub(copies))
    };
    let below: Vec<_> =
        select(topics, |topic, partition| is_out_of_sync(partition) && refuses(topic, partition));
    let mut above =
        select(topics, |topic, partition| is_out_of_sync(partition) && !refuses(topic, partition));
    // The copy that will replace an in-sync replica is not missing.
    above.retain(|(topic, partition)| {
        let replacements = ongoing(topic, partition).map_or(0, |it| it.adding.len().min(it.removing.len()));
        partition.isr.len() + replacements < partition.replicas.len()
    });
    let refused = out_of_sync(
        serving,
        &below,
        "writes with acks=all are rejected: the ISR is below min.insync.replicas",
    );
    let accepted = out_of_sync(serving, &above, "new records are stored on fewer replicas");
    Ok([refused, accepted].into_iter().flatten().collect())
}

fn out_of_sync(
    serving: &BTreeSet<i32>,
    partitions: &[(&ClusterTopic, &ClusterPartition)],
    consequence: &'static str,
) -> Option<StatusRow> {
    let problem = format!("under-replicated partitions: {}", names(partitions)?);
    let mut replicas = partitions.iter().flat_map(|(_, partition)| &partition.replicas);
    let remedy = if replicas.all(|node| serving.contains(node)) {
        "solve any other problem of these partitions or their nodes, then wait for the replicas to catch up"
    } else {
        "start any stopped nodes, or wait for their replicas to catch up"
    };
    Some(StatusRow {
        problem,
        consequence: consequence.into(),
        remedy: remedy.into(),
        ..StatusRow::default()
    })
}

fn min_insync(configs: &[DescribedConfig]) -> usize {
    let found = configs.iter().find(|config| config.name == "min.insync.replicas");
    found.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1)
}

fn disk_problem(node: i32, dir: &DescribedLogDir) -> Option<StatusRow> {
    let place = format!("{} on node {node}", dir.path);
    if let Some(error) = dir.error {
        return Some(StatusRow {
            problem: format!("{place} is offline: {error}"),
            consequence: "its partitions are under-replicated".into(),
            remedy: format!(
                "repair the disk and restart the node; after a remount, first run `drave node mark remounted {}`",
                problems::shell_word(&dir.path)
            ),
            ..StatusRow::default()
        });
    }
    if Duration::from_millis(dir.unresponsive_ms) >= MAX_DISK_SILENCE {
        return Some(StatusRow {
            problem: format!("{place} has not responded for {}", duration_text(dir.unresponsive_ms)),
            consequence: "requests to the leader replicas on this disk are stalled".into(),
            remedy: "stop the node to move leadership to other nodes, then repair the disk".into(),
            ..StatusRow::default()
        });
    }
    let volume = dir.volume?;
    let left = volume.free.saturating_sub(dir.min_free.unwrap_or(0));
    let consequence = match left {
        0 => "produce requests are rejected",
        left if left < volume.total / NEARLY_FULL => "produce requests will be rejected if the disk fills up",
        _ => return None,
    };
    let problem = format!("low disk space: {} free in {place}", bytes(volume.free));
    Some(StatusRow {
        problem,
        consequence: consequence.into(),
        remedy: format!("drave disk --node {node}"),
        ..StatusRow::default()
    })
}

/// Each clock has its distance from the one here, in milliseconds.
fn different_clocks(clocks: &[(i64, i32)]) -> Option<StatusRow> {
    let ((first, slow), (last, fast)) = (clocks.iter().min()?, clocks.iter().max()?);
    let apart = last.abs_diff(*first);
    (apart > MAX_CLOCK_DIFFERENCE_MS).then(|| StatusRow {
        problem: format!("clock skew: node {fast} is {} ahead of node {slow}", duration_text(apart)),
        consequence: "timestamps are inaccurate, and records are deleted too early or too late".into(),
        remedy: "synchronise the clocks, for example with chrony".into(),
        ..StatusRow::default()
    })
}

/// Only a warning: the keys also differ during the rolling restart that adds or changes them, which must continue.
fn different_token_keys(fingerprints: &[(String, i32)]) -> Option<StatusRow> {
    let nodes_with = |wanted: &str| {
        let same = fingerprints.iter().filter(|(fingerprint, _)| fingerprint == wanted);
        Vec::from_iter(same.map(|(_, node)| node.to_string()))
    };
    let groups: BTreeSet<_> = fingerprints.iter().map(|(it, _)| (it.is_empty(), nodes_with(it))).into_btree();
    let values = Vec::from_iter(groups.iter().enumerate().map(|(nth, (has_no_key, nodes))| {
        let value = match (has_no_key, nth) {
            (true, _) => "none",
            (false, 0) => "one value",
            (false, _) => "another",
        };
        format!("{value} on node{} {}", if nodes.len() == 1 { "" } else { "s" }, nodes.join(", "))
    }));
    (values.len() > 1).then(|| StatusRow {
        severity: Severity::Warning,
        problem: format!("delegation.token.secret.key has {}", values.join(", and ")),
        consequence: "some nodes refuse the SQS secrets and delegation tokens that others have issued".into(),
        remedy:
            "set the same key on all nodes, and restart the changed nodes one at a time; then replace the \
                 tokens and SQS secrets (`drave user sqs-secret`) that were derived from another key"
                .into(),
        ..StatusRow::default()
    })
}

fn old_certificate(node: i32, end: Wall, now: Wall) -> Option<StatusRow> {
    let left = end.since(now);
    (left < CERTIFICATE_NOTICE).then(|| StatusRow {
        problem: format!(
            "the certificate of node {node} expires in {}",
            duration_text(left.as_millis() as u64)
        ),
        consequence: "TLS connections from clients and other nodes will fail after expiry".into(),
        remedy: "replace the node's keystore; no restart is needed".into(),
        subject: Some(ProblemSubject::Certificate { node }),
        ..StatusRow::default()
    })
}

fn select(
    topics: &[ClusterTopic],
    is_wanted: impl Fn(&ClusterTopic, &ClusterPartition) -> bool,
) -> Vec<(&ClusterTopic, &ClusterPartition)> {
    let partitions = topics.iter().flat_map(|topic| topic.partitions.iter().map(move |found| (topic, found)));
    partitions.filter(|(topic, found)| is_wanted(topic, found)).collect()
}

/// The topics of these partitions with their counts, those of users first. The partitions of a topic must be adjacent.
/// `None` if there is none.
pub fn names(partitions: &[(&ClusterTopic, &ClusterPartition)]) -> Option<String> {
    let topics = partitions.chunk_by(|(a, _), (b, _)| a.name == b.name);
    let (internal, own): (Vec<_>, Vec<_>) =
        topics.partition(|found| found[0].0.is_internal || found[0].0.name.starts_with('_'));
    let named = own.iter().chain(&internal).take(NAMED).map(|found| match found {
        [(topic, partition)] => format!("{}-{}", topic.name, partition.index),
        _ => format!("{} ({} of {})", found[0].0.name, found.len(), found[0].0.partitions.len()),
    });
    let named = Vec::from_iter(named).join(", ");
    match own.iter().chain(&internal).skip(NAMED).map(|found| found.len()).sum() {
        0 => (!named.is_empty()).then_some(named),
        others => Some(format!("{named} and {}", counted(others, "in another topic|in other topics"))),
    }
}

/// `None` unless the node leads tiered partitions.
pub fn tier_summary(node: i32, dirs: &[DescribedLogDir]) -> Option<String> {
    let replicas = || dirs.iter().flat_map(|dir| &dir.replicas);
    let add = |a: (u64, u64), b: (u64, u64)| (a.0.saturating_add(b.0), a.1.saturating_add(b.1));
    let (remote, lag) = replicas().filter_map(|replica| replica.remote).reduce(add)?;
    let local = replicas().map(|replica| replica.size.max(0) as u64).fold(0, u64::saturating_add);
    let full = dirs.iter().filter_map(|dir| dir.full_in_ms).min();
    let full =
        full.map(|ms| format!("; its disk will be full in about {}", duration_text(ms))).unwrap_or_default();
    let [local, remote, lag] = [local, remote, lag].map(bytes);
    Some(format!("node {node}: {local} on disk, {remote} in the object store, {lag} to upload{full}"))
}

#[cfg(test)]
mod tests;
