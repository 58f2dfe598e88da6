//! Finds the problems of a cluster, from its metadata and from the reports of its nodes.

mod conclusion;
mod damage;
mod nodes;
mod quorum;
mod row;
mod voters;

pub(crate) use conclusion::conclusions;
pub use damage::damaged_partitions;
pub(crate) use quorum::{QuorumHealth, announce_outage, explain_outage, lost_quorum, no_quorum};
pub(crate) use row::{StatusRow, report, table};
pub(crate) use voters::unconfirmed_voter;

use crate::operations::features::is_drave;
use crate::terminal::duration::duration_text;
use crate::terminal::output::bytes;
use client::{
    ClientError, ClusterBroker, ClusterClient, ClusterPartition, ClusterTopic, ConfigOwner, DescribedConfig,
    DescribedLogDir, Destination,
};
use common::problems::{self, MAX_DISK_SILENCE, ProblemEvidence, ProblemSubject, Severity};
use common::seam::Clock;
use common::types::{BrokerId, counted};
use config::TopicSetting;
use futures_util::future::join_all;
use nodes::{NodeReport, absent_nodes, check_node};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};
use transport::wire::tagged;

/// The most topics that a problem names.
const NAMED: usize = 10;
/// A disk is nearly full if clients may write less than this share of it.
const NEARLY_FULL: u64 = 10;
/// Fewer nodes cannot tolerate a failure.
const MIN_CLUSTER_SIZE: usize = 3;
/// With the time to connect, an outage gets its verdict within 5 s.
const VERDICT_TIME: Duration = Duration::from_secs(4);
/// For the check of a node with TLS and SCRAM, with a margin.
const ROUND_TRIPS: u32 = 18;
/// For checks that can skip a node, or repeat their request.
const MAX_RESPONSE_TIME: Duration = Duration::from_secs(5);
const FEWER_COPIES: &str = "new records are stored on fewer replicas";
const MAX_CLOCK_DIFFERENCE_MS: u64 = 1_000;

/// The registered brokers and the topics, as one node knows them.
struct Inventory {
    fenced: Vec<ClusterBroker>,
    serving: BTreeSet<i32>,
    topics: Vec<ClusterTopic>,
}

/// The problems for people: each cause with its effects.
pub async fn problems(cluster: &mut ClusterClient) -> Result<Vec<StatusRow>, ClientError> {
    Ok(conclusions(&survey(cluster).await?.0))
}

/// All problems, and a line for each node that leads tiered partitions. The nodes are asked in parallel.
pub async fn survey(cluster: &mut ClusterClient) -> Result<(Vec<StatusRow>, Vec<String>), ClientError> {
    let inventory = Inventory::read(cluster).await?;
    let (deadline, begun) = (verdict_deadline(cluster).await?, Instant::now());
    let active = cluster.brokers.values().filter(|broker| inventory.serving.contains(&broker.id));
    let (quorum, replicas, reports, of_controllers) = tokio::join!(
        QuorumHealth::find(cluster, deadline),
        async { inventory.missing_replicas(&mut cluster.fork()).await },
        join_all(active.map(|broker| check_node(cluster.fork(), broker, deadline))),
        controller_problems(cluster.fork(), deadline),
    );
    let reports = reports.into_iter().collect::<Result<Vec<NodeReport>, _>>()?;
    let absent = Vec::from_iter(reports.iter().filter(|it| it.absence.is_some()).map(|it| it.node));
    let quorum = quorum?.confirmed(cluster, &absent, begun).await.or_lost(&inventory, &absent);
    let mut reported =
        Vec::from_iter(reports.iter().flat_map(|it| it.problems.clone()).chain(of_controllers));
    // An election has ended meanwhile.
    reported.retain(
        |row| !matches!(row.observation, Some(ProblemEvidence::NoController { node }) if quorum.hears(node)),
    );
    let mut problems = duplicate_addresses(cluster);
    problems.extend(inventory.missing_nodes(&quorum));
    problems.extend(absent_nodes(&reports, &quorum));
    problems.extend(replicas?.into_iter().map(|row| quorum.qualify(row)));
    problems.extend(reported);
    problems.extend(comparisons(&reports, &problems));
    Ok((merged(problems), reports.into_iter().filter_map(|report| report.tiers).collect()))
}

/// Over a long distance, the round trips of a login and of the requests to a node take longer than [`VERDICT_TIME`].
pub(crate) async fn verdict_deadline(cluster: &mut ClusterClient) -> Result<Instant, ClientError> {
    let sent = Instant::now();
    cluster.fenced_brokers().await?;
    Ok(Instant::now() + (ROUND_TRIPS * sent.elapsed()).clamp(VERDICT_TIME, 5 * VERDICT_TIME))
}

/// The problems that only the command sees in the answers of the nodes.
fn comparisons(reports: &[NodeReport], known: &[StatusRow]) -> Vec<StatusRow> {
    let clocks = Vec::from_iter(reports.iter().filter_map(|it| Some((it.clock_ahead_ms?, it.node))));
    let token_keys = Vec::from_iter(reports.iter().filter_map(|it| Some((it.token_key.clone()?, it.node))));
    let certificates = reports.iter().filter_map(old_certificate);
    let unreported = certificates.filter(|row| known.iter().all(|other| other.subject != row.subject));
    different_clocks(&clocks).into_iter().chain(different_token_keys(&token_keys)).chain(unreported).collect()
}

/// The problems that controllers report on their own listeners.
async fn controller_problems(mut cluster: ClusterClient, deadline: Instant) -> Vec<StatusRow> {
    let report = timeout_at(deadline, cluster.report_of(Destination::Any, tagged::CONTROLLER_PROBLEMS)).await;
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
pub(crate) async fn first_wrong_address(cluster: &mut ClusterClient) -> Option<StatusRow> {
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
    problems.sort_by_key(StatusRow::is_warning);
    let mut seen = BTreeSet::new();
    problems.retain(|found| seen.insert((found.problem.clone(), found.consequence.clone())));
    problems
}

/// The warnings of the brokers that hold back deletions because of their clocks.
pub(crate) async fn clock_warnings(
    cluster: &mut ClusterClient,
) -> Result<Vec<(i32, StatusRow)>, ClientError> {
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
    let inventory = Inventory::read(cluster).await?;
    let nodes = inventory.missing_nodes(&QuorumHealth::of(cluster.quorum().await)?);
    Ok([nodes, inventory.missing_replicas(cluster).await?].concat())
}

impl Inventory {
    async fn read(cluster: &mut ClusterClient) -> Result<Inventory, ClientError> {
        let topics = cluster.all_topics().await?;
        let fenced = cluster.fenced_brokers().await?;
        // A broker that is fenced between the two requests is in both.
        let mut serving: BTreeSet<i32> = cluster.brokers.keys().copied().collect();
        serving.retain(|id| fenced.iter().all(|broker| broker.id != *id));
        Ok(Inventory { fenced, serving, topics })
    }

    fn missing_nodes(&self, quorum: &QuorumHealth) -> Vec<StatusRow> {
        let fenced = Vec::from_iter(self.fenced.iter().map(|broker| broker.id));
        let mut rows = quorum.problems(&fenced, &self.topics);
        rows.extend(fenced.iter().map(|node| self.fenced_node(*node)));
        rows
    }

    fn fenced_node(&self, node: i32) -> StatusRow {
        let mut row = StatusRow::from(problems::missing_node(BrokerId(node)));
        let partitions = || self.topics.iter().flat_map(|topic| &topic.partitions);
        if partitions().all(|partition| !partition.replicas.contains(&node)) {
            row.consequence = "the cluster has one broker fewer for its replicas".into();
        }
        let needed =
            partitions().map(|partition| partition.replicas.len()).fold(MIN_CLUSTER_SIZE, usize::max);
        if self.serving.len() >= needed && partitions().all(|partition| partition.leader.is_some()) {
            row.remedy += &format!(
                "; to decommission it instead, run `drave node drain {node} --yes`, then `drave node remove {node}`"
            );
        }
        row
    }

    async fn missing_replicas(&self, cluster: &mut ClusterClient) -> Result<Vec<StatusRow>, ClientError> {
        let mut rows = Vec::from_iter(offline_partitions(&self.serving, &self.topics));
        rows.extend(partitions_out_of_sync(cluster, &self.serving, &self.topics).await?);
        Ok(rows)
    }
}

fn offline_partitions(serving: &BTreeSet<i32>, topics: &[ClusterTopic]) -> Option<StatusRow> {
    let offline: Vec<_> = select(topics, |_, partition| partition.leader.is_none());
    let replicas = offline.iter().flat_map(|(_, partition)| &partition.replicas);
    let missing: BTreeSet<&i32> = replicas.filter(|node| !serving.contains(*node)).collect();
    let awaited = |(_, it): &(_, &ClusterPartition)| {
        let missing = Vec::from_iter(it.replicas.iter().copied().filter(|node| !serving.contains(node)));
        [missing, it.isr.clone(), it.replicas.clone()].into_iter().find(|nodes| !nodes.is_empty())
    };
    let nodes: BTreeSet<i32> = offline.iter().filter_map(awaited).flatten().collect();
    let observation = Some(ProblemEvidence::MissingReplicas { nodes: Vec::from_iter(nodes) });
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
        observation,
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
    if names_of_affected.is_empty() {
        return Ok(vec![]);
    }
    let moving = cluster.visible_moves().await;
    // Unlike Kafka's, Drave's minimum ISR leaves out the replicas that a reassignment is still copying.
    let skips_copies = cluster.features(Destination::Any).await.is_ok_and(|it| is_drave(&it.features));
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
    let accepted = out_of_sync(serving, &above, FEWER_COPIES);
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
    let behind =
        partitions.iter().flat_map(|(_, it)| it.replicas.iter().filter(|node| !it.isr.contains(node)));
    let behind: BTreeSet<i32> = behind.copied().collect();
    Some(StatusRow {
        problem,
        consequence: consequence.into(),
        remedy: remedy.into(),
        observation: Some(ProblemEvidence::MissingReplicas { nodes: Vec::from_iter(behind) }),
        ..StatusRow::default()
    })
}

fn min_insync(configs: &[DescribedConfig]) -> usize {
    let found = configs.iter().find(|config| config.name == TopicSetting::MIN_INSYNC_REPLICAS.name);
    found.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1)
}

fn disk_problem(node: i32, dir: &DescribedLogDir) -> Option<StatusRow> {
    let place = format!("{} on node {node}", dir.path);
    let unusable =
        StatusRow { observation: Some(ProblemEvidence::UnusableDisk { node }), ..StatusRow::default() };
    if let Some(error) = dir.error {
        return Some(StatusRow {
            problem: format!("{place} is offline: {error}"),
            consequence: "its partitions are under-replicated".into(),
            remedy: "repair the disk and restart the node".into(),
            ..unusable
        });
    }
    if Duration::from_millis(dir.unresponsive_ms) >= MAX_DISK_SILENCE {
        return Some(StatusRow {
            problem: format!("{place} has not responded for {}", duration_text(dir.unresponsive_ms)),
            consequence: "requests to the leader replicas on this disk are stalled".into(),
            remedy: "stop the node to move leadership to other nodes, then repair the disk".into(),
            ..unusable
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
        remedy: format!(
            "enlarge the volume, or remove other programs' files from it; or delete old records for good: find the \
             largest topics with `drave disk --node {node}`, and lower their retention.ms with `drave topic set`"
        ),
        ..if left == 0 { unusable } else { StatusRow::default() }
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
    let groups: BTreeSet<_> = fingerprints.iter().map(|(it, _)| (it.is_empty(), nodes_with(it))).collect();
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

/// A proxy or Apache Kafka does not report its own certificate.
fn old_certificate(report: &NodeReport) -> Option<StatusRow> {
    let (node, state) = (report.node, report.certificate_end.as_ref()?.overdue(Clock::wall())?);
    Some(StatusRow {
        problem: format!("the {state}"),
        consequence: "TLS connections from clients and other nodes will fail after expiry".into(),
        remedy: format!("renew it for node {node}, and for any other node that has it; no restart is needed"),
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
pub(crate) fn tier_summary(node: i32, dirs: &[DescribedLogDir]) -> Option<String> {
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
