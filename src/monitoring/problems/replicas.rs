//! Problems of the replicas on this broker.

use crate::api::BrokerContext;
use common::problems::{Problem, abridged, id_list};
use common::types::BrokerId;
use config::TopicSetting;
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use metadata::image::{ConfigResource, TopicImage};
use replication::partition::data_loss::DataLoss;
use replication::partition::replica::LogFault;
use std::collections::BTreeMap;
use storage::journal::is_kept_journal;

const LOSS_ACKNOWLEDGED: &str = TopicSetting::DATA_LOSS_ACKNOWLEDGED_AT.name;

fn move_command(topic: &str, partition: i32, to: &[BrokerId]) -> String {
    format!("`drave partition move {topic} {partition} --to {}`", id_list(to))
}

/// The command sets the factor of every partition, and must take no replica from any.
pub(super) fn add_replicas_command(topic: &TopicImage, factor: usize) -> String {
    let factors = topic.partitions().map(|partition| partition.settled_replicas().count());
    format!("`drave topic set {} --replicas {}`", topic.name, factors.fold(factor, usize::max))
}

/// A loss is reported until an administrator acknowledges it or deletes the topic.
pub(super) fn data_loss(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let problem = |DataLoss { partition, offsets, time }| {
        let topic = &image.topics.by_id(partition.topic)?.name;
        let own = image.configs.of(&ConfigResource::topic(topic)).map(|own| &**own);
        if TopicSetting::DATA_LOSS_ACKNOWLEDGED_AT.own(own) >= Some(time.unix_ms()) {
            return None;
        }
        // The current time also covers the other partitions and replicas, which truncated at other times.
        let now = node.clock.now().wall.unix_ms().max(time.unix_ms());
        let name = format!("{topic}-{}", partition.partition);
        let problem = Problem::new(
            format!("{name} lost acknowledged records: offsets {} to {}", offsets.start, offsets.end - 1),
            "the new leader did not have these records, and their offsets are reused for other records, or skipped",
            format!(
                "produce the records again or import them from a backup, and check consumer group offsets; \
                 to acknowledge the loss: `drave topic set {topic} {LOSS_ACKNOWLEDGED}={now}`"
            ),
        );
        Some(problem.topic(topic).key(name))
    };
    node.replicas.data_losses().all().into_iter().filter_map(problem).collect()
}

pub(super) fn too_few_replicas(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    // The default minimum never exceeds the replicas.
    let replicas = node.replicas.one_per_topic().into_iter();
    let minimums = replicas.map(|replica| (replica.id().topic, replica.min_insync().for_replicas(1)));
    let minimums: BTreeMap<_, _> = minimums.filter(|(_, minimum)| *minimum > 1).collect();
    let check = |(id, minimum)| below_minimum(&image, image.topics.by_id(id)?, minimum);
    minimums.into_iter().filter_map(check).collect()
}

/// Only a warning if the cluster is too small for more replicas.
fn below_minimum(image: &MetadataImage, topic: &TopicImage, minimum: usize) -> Option<Problem> {
    let mut affected = topic.partitions().filter(|partition| partition.replicas.len() < minimum);
    let (first, name) = (affected.next()?, &topic.name);
    let is_too_small = image.brokers.iter().count() < minimum;
    // By default, internal topics get fewer replicas in a small cluster.
    if is_too_small && [OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC].contains(&name.as_str()) {
        return None;
    }
    let more = affected.count();
    let others = if more == 0 { String::new() } else { format!(" and {more} more") };
    let spare = image.brokers.iter().map(|broker| broker.id).filter(|id| !image.brokers.is_cordoned(*id));
    let spare = spare.filter(|id| image.brokers.is_active(*id) && first.replica_on(*id).is_none());
    // With one replica more than the minimum, the partition stays writable while a node is down.
    let to: Vec<_> = first.replica_brokers().chain(spare).take(minimum + 1).collect();
    let add = if to.len() < minimum {
        "add nodes and replicas".to_owned()
    } else if more == 0 {
        format!("add replicas: {}", move_command(name, first.index, &to))
    } else {
        format!("add replicas: {}", add_replicas_command(topic, to.len()))
    };
    let fewest = topic.partitions().map(|partition| partition.replicas.len()).min()?;
    let problem = Problem::new(
        format!("replication factor is below min.insync.replicas={minimum}: {name}-{}{others}", first.index),
        "records with acks=all are acknowledged by fewer replicas than configured",
        format!("{add}; or accept the risk: `drave topic set {name} min.insync.replicas={fewest}`"),
    );
    Some(if is_too_small { problem.warning() } else { problem }.topic(name))
}

pub(super) fn blocked_reassignments(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    if image.brokers.iter().all(|broker| !broker.fenced) {
        return vec![];
    }
    let led = image.topics.hosted_by(node.id).filter(|(_, partition)| partition.leader == Some(node.id));
    let blocked = led.filter_map(|(topic, partition)| {
        let missing = partition.adding.iter().find(|id| !image.brokers.is_alive(**id))?;
        let original: Vec<_> =
            partition.replica_brokers().filter(|id| !partition.adding.contains(id)).collect();
        let undo = move_command(&topic.name, partition.index, &original);
        let problem = Problem::new(
            format!("the reassignment of {}-{} is waiting for node {missing}", topic.name, partition.index),
            "the reassignment cannot complete",
            format!("start node {missing}, or cancel the reassignment: {undo}"),
        );
        Some(problem.topic(&topic.name))
    });
    blocked.collect()
}

pub(super) fn stray_directories(node: &BrokerContext) -> Vec<Problem> {
    let mut strays = node.replicas.strays().all();
    strays.retain(|path| !is_kept_journal(path));
    if strays.is_empty() {
        return vec![];
    }
    let paths = Vec::from_iter(strays.iter().map(|path| path.display().to_string()));
    let problem = Problem::new(
        format!("node {} keeps logs that the metadata does not assign to it: {}", node.id, abridged(&paths)),
        "clients cannot read their records, and retention does not delete them",
        "to get the records back, copy these directories into an empty folder, and run `drave import` on that; then \
         delete the directories that end in -stray",
    );
    vec![problem.warning()]
}

pub(super) fn kept_journals(node: &BrokerContext) -> Vec<Problem> {
    let files = node.replicas.strays().all().into_iter().filter(|path| is_kept_journal(path));
    let paths = Vec::from_iter(files.map(|path| path.display().to_string()));
    if paths.is_empty() {
        return vec![];
    }
    let problem = Problem::new(
        format!(
            "node {} has set a journal aside that was damaged, or older than its logs: {}",
            node.id,
            abridged(&paths)
        ),
        "after a power failure, partitions without another replica may lack their last records",
        "the node's log says which it was; check those partitions, then delete these files",
    );
    vec![problem.warning()]
}

/// Replicas in a failed directory are part of that directory's problem.
pub(super) fn offline_replicas(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let offline = node.replicas.offline().into_iter().filter_map(|(id, replica)| {
        let repair = match node.dirs.all().iter().find(|dir| dir.id() == replica.dir) {
            Some(dir) if !dir.is_online() => return None,
            Some(_) => "see the node's log for the cause; fix it and restart the node",
            None => "add the replica's log directory back to log.dirs and restart the node",
        };
        let (topic, partition) = (&replica.name.topic, replica.name.partition);
        let fallback = if image.topics.partition(id)?.replicas.len() > 1 {
            "reassign the partition to its other replicas with drave partition move".to_owned()
        } else {
            format!(
                "restore the node from a backup, or delete the topic with all its records (`drave topic \
                 delete {topic}`) and recreate it"
            )
        };
        let remedy = format!("{repair}; if the replica's data is lost or corrupt, {fallback}");
        let summary = format!("node {} cannot open its replica of {topic}-{partition}", node.id);
        Some(Problem::new(summary, "the replica is offline", remedy).topic(topic))
    });
    offline.collect()
}

pub(super) fn log_faults(node: &BrokerContext) -> Vec<Problem> {
    let mut found = vec![];
    for replica in node.replicas.with_possible_problems() {
        for (fault, error) in replica.faults() {
            let (action, consequence) = match fault {
                LogFault::Compaction => ("compact", "the log keeps growing, and deleted keys remain"),
                LogFault::Retention => ("apply retention to", "the log keeps growing"),
            };
            let remedy = "fix the cause and restart the node";
            let summary = format!("node {} cannot {action} {}: {error}", node.id, replica.name());
            found.push(Problem::new(summary, consequence, remedy).topic(replica.topic()));
        }
    }
    if !node.config.cleaner.enabled
        && node.replicas.one_per_topic().iter().any(|replica| replica.is_compacted())
    {
        let problem = Problem::new(
            format!("the log cleaner on node {} is disabled", node.id),
            "compacted topics on this node grow without limit",
            "set log.cleaner.enable=true, and restart the node",
        );
        found.push(problem.warning());
    }
    found
}
