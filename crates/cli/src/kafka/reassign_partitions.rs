//! `kafka-reassign-partitions.sh`: moves partitions as a JSON file says.

use super::assignment_file::{
    ANY_DIR, AssignmentFile, PartitionAssignment, ReplicaPlace, TopicsFile, throttled_replicas,
};
use super::{ConnectionOptions, ToolOptions, check_unique, read_json};
use crate::operations::balance::ClusterSurvey;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, tell};
use clap::{ArgGroup, Parser};
use client::{ClusterClient, ConfigOwner, NamedPartition, OngoingMove};
use common::retries::RetryBackoff;
use common::types::ErrorCode;
use config::TopicSetting;
use placement::PlanScope;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

const REPLICATION_RATES: [&str; 2] =
    ["leader.replication.throttled.rate", "follower.replication.throttled.rate"];
const LOG_DIR_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const THROTTLED_REPLICAS: [&str; 2] =
    [TopicSetting::LEADER_THROTTLED_REPLICAS.name, TopicSetting::FOLLOWER_THROTTLED_REPLICAS.name];

#[derive(Clone, Debug, Parser)]
#[command(
    name = "kafka-reassign-partitions.sh",
    about = "Plans, starts and verifies partition reassignments"
)]
#[command(group(ArgGroup::new("action").required(true)))]
pub(crate) struct ReassignOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Proposes an assignment of the topics in --topics-to-move-json-file to the brokers in --broker-list
    #[arg(long, group = "action", requires_all = ["topics_to_move_json_file", "broker_list"])]
    generate: bool,
    /// Starts the reassignments in --reassignment-json-file
    #[arg(long, group = "action", requires = "reassignment_json_file")]
    execute: bool,
    /// Reports each reassignment's state, and removes the throttles once all have finished
    #[arg(long, group = "action", requires = "reassignment_json_file")]
    verify: bool,
    /// Cancels the reassignments
    #[arg(long, group = "action", requires = "reassignment_json_file")]
    cancel: bool,
    /// Lists the reassignments in progress
    #[arg(long, group = "action")]
    list: bool,
    /// {"partitions": [{"topic": "orders", "partition": 1, "replicas": [1, 2]}], "version": 1}
    #[arg(long)]
    reassignment_json_file: Option<PathBuf>,
    /// {"topics": [{"topic": "orders"}], "version": 1}
    #[arg(long)]
    topics_to_move_json_file: Option<PathBuf>,
    #[arg(long, value_delimiter = ',')]
    broker_list: Vec<i32>,
    /// Ignores the racks of the brokers
    #[arg(long)]
    disable_rack_aware: bool,
    /// Starts these reassignments even if others are in progress
    #[arg(long)]
    additional: bool,
    /// Rejects reassignments that change a partition's replication factor
    #[arg(long)]
    disallow_replication_factor_change: bool,
    /// The throttle for replication between brokers, in bytes/s
    #[arg(long)]
    throttle: Option<u64>,
    /// The throttle for moves between log directories, in bytes/s
    #[arg(long)]
    replica_alter_log_dirs_throttle: Option<u64>,
    /// Leaves the current throttles in place
    #[arg(long)]
    preserve_throttles: bool,
    /// How long to wait for moves between log directories to start, in ms
    #[arg(long, default_value_t = 10_000)]
    timeout: u64,
}

impl ToolOptions for ReassignOptions {
    const FAILURE: &'static str = "Error: ";

    async fn run(self) -> Result<(), CommandError> {
        let file = self.reassignment_json_file.as_deref().map(read_json::<AssignmentFile>).transpose()?;
        if let Some(file) = &file {
            file.check()?;
        }
        let mut cluster = self.connection.connect().await?;
        match file {
            Some(file) if self.execute => self.execute(&mut cluster, &file).await,
            Some(file) if self.verify => self.verify(&mut cluster, &file).await,
            Some(file) if self.cancel => self.cancel(&mut cluster, &file).await,
            _ if self.generate => self.generate(&mut cluster).await,
            _ => list(&mut cluster).await,
        }
    }
}

impl ReassignOptions {
    async fn generate(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        check_unique("Broker list contains duplicate entries", self.broker_list.iter())?;
        check_brokers(cluster, &self.broker_list)?;
        let file = self.topics_to_move_json_file.as_deref().map(read_json::<TopicsFile>).transpose()?;
        file.iter().try_for_each(TopicsFile::check)?;
        let topics: Vec<String> =
            file.into_iter().flat_map(|file| file.topics).map(|entry| entry.topic).collect();
        let current = assignment(cluster, &topics, |_| true).await?;
        let rack = |id: &i32| {
            let broker = cluster.brokers.get(id)?;
            Some((*id, broker.rack.clone().filter(|_| !self.disable_rack_aware)))
        };
        let racks = self.broker_list.iter().filter_map(rack).collect();
        let partitions = current
            .partitions
            .iter()
            .map(|assignment| (assignment.place(), assignment.replicas.clone()))
            .collect();
        let survey = ClusterSurvey::new(partitions, &racks);
        let (moves, _) = survey.moves(&survey.plan(PlanScope::All)?);
        let mut proposed = current.clone();
        for assignment in &mut proposed.partitions {
            if let Some(found) = moves.iter().find(|found| found.place == assignment.place()) {
                assignment.replicas.clone_from(&found.replicas);
            }
            assignment.log_dirs = vec![ANY_DIR.into(); assignment.replicas.len()];
        }
        let current = current.json();
        let proposed = proposed.json();
        writeln!(stdout(), "Current partition replica assignment\n{current}\n")?;
        Ok(writeln!(stdout(), "Proposed partition reassignment configuration\n{proposed}")?)
    }

    async fn execute(&self, cluster: &mut ClusterClient, file: &AssignmentFile) -> Result<(), CommandError> {
        let moving = cluster.moving().await?;
        if !moving.is_empty() && !self.additional {
            return Err(CommandError::Refused(
                "Cannot execute because there is an existing partition assignment. Use --additional to move these \
                 partitions too, or to change the throttle"
                    .into(),
            ));
        }
        file.partitions.iter().try_for_each(|assignment| check_brokers(cluster, &assignment.replicas))?;
        let places: BTreeSet<NamedPartition> =
            file.partitions.iter().map(PartitionAssignment::place).collect();
        let current = assignment(cluster, &file.topics(), |place| places.contains(place)).await?;
        if current.partitions.len() < places.len() {
            return Err(CommandError::NotFound("Unable to find a partition of the file".into()));
        }
        let rollback = "Save this to use as the --reassignment-json-file option during rollback";
        writeln!(stdout(), "Current partition replica assignment\n\n{}\n\n{rollback}", current.json())?;
        warn_of_fewer_replicas(&current, file)?;
        self.throttle(cluster, file, &current, &moving).await?;
        cluster.reassign(&file.moves(), !self.disallow_replication_factor_change).await?;
        let plural = if places.len() == 1 { "" } else { "s" };
        writeln!(
            stdout(),
            "Successfully started partition reassignment{plural} for {}",
            names(places.iter())
        )?;
        self.move_to_dirs(cluster, file.dirs()).await
    }

    /// Limits the rates of the moves, if the options say so.
    async fn throttle(
        &self,
        cluster: &mut ClusterClient,
        file: &AssignmentFile,
        current: &AssignmentFile,
        moving: &BTreeMap<NamedPartition, OngoingMove>,
    ) -> Result<(), CommandError> {
        if self.throttle.is_none() && self.replica_alter_log_dirs_throttle.is_none() {
            return Ok(());
        }
        let warning = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the \
                       throttle is removed.";
        writeln!(stdout(), "{warning}")?;
        if let Some(rate) = self.throttle {
            let throttled = throttled_replicas(file, current, moving);
            let mut changes = vec![];
            for (topic, replicas) in &throttled {
                let lists = replicas.each_ref().map(|list| Vec::from_iter(list.iter().cloned()).join(","));
                let values: Vec<_> = THROTTLED_REPLICAS.map(str::to_owned).into_iter().zip(lists).collect();
                changes.push((topic.to_string(), values));
            }
            cluster.set_configs_of_topics(&changes, &[]).await?;
            let broker = |replica: &String| replica.split_once(':').map(|(_, id)| id.to_owned());
            let brokers: BTreeSet<_> = throttled.values().flatten().flatten().filter_map(broker).collect();
            let values = REPLICATION_RATES.map(|key| (key.to_owned(), rate.to_string()));
            for id in brokers {
                cluster.set_configs(ConfigOwner::Node, &id, &values, &[]).await?;
            }
            writeln!(stdout(), "The inter-broker throttle limit was set to {rate} B/s")?;
        }
        if let Some(rate) = self.replica_alter_log_dirs_throttle {
            let brokers: BTreeSet<i32> = file.dirs().into_keys().map(|(_, broker)| broker).collect();
            let values = [(LOG_DIR_RATE.to_owned(), rate.to_string())];
            for id in brokers {
                cluster.set_configs(ConfigOwner::Node, &id.to_string(), &values, &[]).await?;
            }
            writeln!(stdout(), "The replica-alter-dir throttle limit was set to {rate} B/s")?;
        }
        Ok(())
    }

    /// Begins to move replicas between log directories. A new replica has to exist first.
    async fn move_to_dirs(
        &self,
        cluster: &mut ClusterClient,
        mut dirs: BTreeMap<ReplicaPlace, String>,
    ) -> Result<(), CommandError> {
        let end = Instant::now() + Duration::from_millis(self.timeout);
        let backoff = RetryBackoff::new(Duration::from_millis(100));
        while !dirs.is_empty() {
            for broker in dirs.keys().map(|(_, broker)| *broker).collect::<BTreeSet<_>>() {
                let own = dirs.iter().filter(|((_, id), _)| *id == broker);
                let own = own.map(|((place, _), dir)| (place.clone(), dir.clone())).collect();
                for (place, error) in cluster.move_to_dirs(broker, &own).await? {
                    let name = names([&place]);
                    if error == Some(ErrorCode::InvalidReplicaAssignment) {
                        let why = format!("Cannot move {name} to a cordoned directory of broker {broker}");
                        return Err(CommandError::Refused(why));
                    }
                    if let Some(dir) = error.is_none().then(|| dirs.remove(&(place, broker))).flatten() {
                        writeln!(
                            stdout(),
                            "Successfully started moving log directory to {dir} for replica {name} with broker {broker}"
                        )?;
                    }
                }
            }
            if !dirs.is_empty() && Instant::now() >= end {
                let left = names(dirs.keys().map(|(place, _)| place));
                return Err(CommandError::Refused(format!(
                    "Timed out before log directory moves could be started for: {left}"
                )));
            }
            if !dirs.is_empty() {
                backoff.wait().await;
            }
        }
        Ok(())
    }

    async fn verify(&self, cluster: &mut ClusterClient, file: &AssignmentFile) -> Result<(), CommandError> {
        let moving = cluster.moving().await?;
        let topics: BTreeMap<_, _> =
            cluster.all_topics().await?.into_iter().map(|topic| (topic.name, topic.partitions)).collect();
        let list = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let mut has_failed = false;
        writeln!(stdout(), "Status of partition reassignment:")?;
        for assignment in &file.partitions {
            let name = names([&assignment.place()]);
            let partitions = topics.get(&assignment.topic).into_iter().flatten();
            let found = partitions.into_iter().find(|partition| partition.index == assignment.partition);
            let replicas = found.map_or(&[][..], |partition| &partition.replicas);
            if moving.contains_key(&assignment.place()) {
                writeln!(stdout(), "Reassignment of partition {name} is still in progress.")?;
            } else if replicas == assignment.replicas {
                writeln!(stdout(), "Reassignment of partition {name} is completed.")?;
            } else {
                has_failed = true;
                let now = list(replicas);
                let wanted = list(&assignment.replicas);
                writeln!(
                    stdout(),
                    "There is no active reassignment of partition {name}, but replica set is {now} rather than {wanted}."
                )?;
            }
        }
        let mut is_moving = !moving.is_empty();
        let dirs = replica_dirs(cluster).await?;
        for ((place, broker), wanted) in file.dirs() {
            let name = format!("{}-{broker}", names([&place]));
            let found = dirs.get(&(place, broker)).cloned().unwrap_or_default();
            let state = match &found {
                ReplicaDirs { next: Some(_), .. } => "is still in progress",
                ReplicaDirs { current: Some(now), .. } if *now == wanted => "completed successfully",
                _ => "is not active, but the replica is elsewhere",
            };
            has_failed |= moving.is_empty() && found.next.is_none() && found.current != Some(wanted);
            is_moving |= found.next.is_some();
            writeln!(stdout(), "Reassignment of replica {name} {state}.")?;
        }
        writeln!(stdout())?;
        if !is_moving && !self.preserve_throttles {
            clear_throttles(cluster, file).await?;
        }
        if has_failed {
            return Err(CommandError::Refused(
                "some replicas are not where the file assigns them: run --execute".into(),
            ));
        }
        Ok(())
    }

    async fn cancel(&self, cluster: &mut ClusterClient, file: &AssignmentFile) -> Result<(), CommandError> {
        let moving = cluster.moving().await?;
        let places: Vec<NamedPartition> = file
            .partitions
            .iter()
            .map(PartitionAssignment::place)
            .filter(|place| moving.contains_key(place))
            .collect();
        if places.is_empty() {
            writeln!(stdout(), "None of the specified partition reassignments are active.")?;
        } else {
            cluster.cancel_moves(&places).await?;
            let plural = if places.len() == 1 { "" } else { "s" };
            let names = names(&places);
            writeln!(stdout(), "Successfully cancelled partition reassignment{plural} for: {names}")?;
        }
        let dirs = replica_dirs(cluster).await?;
        let current = |replica: ReplicaPlace| {
            let found = dirs.get(&replica).filter(|dirs| dirs.next.is_some())?;
            Some((replica, found.current.clone()?))
        };
        let back: BTreeMap<_, _> = file.dirs().into_keys().filter_map(current).collect();
        if back.is_empty() {
            write!(stdout(), "None of the specified partition moves are active.")?;
        }
        self.move_to_dirs(cluster, back).await?;
        if self.preserve_throttles { Ok(()) } else { clear_throttles(cluster, file).await }
    }
}

fn check_brokers(cluster: &ClusterClient, ids: &[i32]) -> Result<(), CommandError> {
    let unknown = ids.iter().find(|id| !cluster.brokers.contains_key(id));
    unknown.map_or(Ok(()), |id| Err(CommandError::NotFound(format!("Unknown broker id {id}"))))
}

fn warn_of_fewer_replicas(current: &AssignmentFile, wanted: &AssignmentFile) -> Result<(), CommandError> {
    let factors: BTreeMap<_, _> =
        current.partitions.iter().map(|old| (old.place(), old.replicas.len())).collect();
    for new in wanted.partitions.iter().filter(|new| factors.get(&new.place()) > Some(&new.replicas.len())) {
        let (name, factor) = (names([&new.place()]), new.replicas.len());
        tell(&format!("Warning: this lowers the replication factor of {name} to {factor}."))?;
    }
    Ok(())
}

/// The log directory of a replica, and the one to which it is moving.
#[derive(Clone, Debug, Default)]
struct ReplicaDirs {
    current: Option<String>,
    next: Option<String>,
}

async fn replica_dirs(
    cluster: &mut ClusterClient,
) -> Result<BTreeMap<ReplicaPlace, ReplicaDirs>, CommandError> {
    let mut found: BTreeMap<ReplicaPlace, ReplicaDirs> = BTreeMap::new();
    for broker in cluster.brokers.keys().copied().collect::<Vec<_>>() {
        for dir in cluster.log_dirs(broker).await? {
            for replica in dir.replicas {
                let dirs = found.entry((replica.place, broker)).or_default();
                let entry = if replica.is_future { &mut dirs.next } else { &mut dirs.current };
                *entry = Some(dir.path.clone());
            }
        }
    }
    Ok(found)
}

/// The present replicas of some partitions with their log directories.
async fn assignment(
    cluster: &mut ClusterClient,
    topics: &[String],
    is_wanted: impl Fn(&NamedPartition) -> bool,
) -> Result<AssignmentFile, CommandError> {
    let topics = cluster.topics(topics).await?;
    let dirs = replica_dirs(cluster).await?;
    let mut partitions = vec![];
    for topic in topics {
        for partition in topic.partitions {
            let place = (topic.name.clone(), partition.index);
            let dir = |broker: &i32| {
                let found = dirs.get(&(place.clone(), *broker)).and_then(|dirs| dirs.current.clone());
                found.unwrap_or_else(|| ANY_DIR.into())
            };
            if is_wanted(&place) {
                let log_dirs = partition.replicas.iter().map(dir).collect();
                let topic = place.0;
                let replicas = partition.replicas;
                let partition = place.1;
                partitions.push(PartitionAssignment { topic, partition, replicas, log_dirs });
            }
        }
    }
    partitions.sort_by_key(PartitionAssignment::place);
    Ok(AssignmentFile { version: 1, partitions })
}

async fn clear_throttles(cluster: &mut ClusterClient, file: &AssignmentFile) -> Result<(), CommandError> {
    let brokers: Vec<String> = cluster.brokers.keys().map(ToString::to_string).collect();
    let plural = |count: usize| if count == 1 { "" } else { "s" };
    let keys = [&REPLICATION_RATES[..], &[LOG_DIR_RATE]].concat().into_iter().map(str::to_owned);
    let keys: Vec<String> = keys.collect();
    writeln!(
        stdout(),
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        brokers.join(",")
    )?;
    for broker in &brokers {
        cluster.set_configs(ConfigOwner::Node, broker, &[], &keys).await?;
    }
    let topics = file.topics();
    writeln!(
        stdout(),
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        topics.join(",")
    )?;
    let changes = Vec::from_iter(topics.iter().map(|topic| (topic.to_string(), vec![])));
    Ok(cluster.set_configs_of_topics(&changes, &THROTTLED_REPLICAS.map(str::to_owned)).await?)
}

async fn list(cluster: &mut ClusterClient) -> Result<(), CommandError> {
    let moving = cluster.moving().await?;
    if moving.is_empty() {
        return Ok(writeln!(stdout(), "No partition reassignments found.")?);
    }
    writeln!(stdout(), "Current partition reassignments:")?;
    for (place, ongoing) in &moving {
        let parts = [
            labelled("replicas", &ongoing.replicas),
            labelled("adding", &ongoing.adding),
            labelled("removing", &ongoing.removing),
        ];
        writeln!(stdout(), "{}:{}", names([place]), parts.concat())?;
    }
    Ok(())
}

fn labelled(label: &str, ids: &[i32]) -> String {
    if ids.is_empty() {
        String::new()
    } else {
        let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
        format!(" {label}: {}.", ids.join(","))
    }
}

/// `topic-partition` for each place, separated by commas.
fn names<'a>(places: impl IntoIterator<Item = &'a NamedPartition>) -> String {
    let name = |(topic, partition): &NamedPartition| format!("{topic}-{partition}");
    places.into_iter().map(name).collect::<Vec<_>>().join(",")
}
