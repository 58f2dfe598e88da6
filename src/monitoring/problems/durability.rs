//! Differences between the durability that a node's configuration asks for and that of the cluster. All are warnings:
//! the operator may have chosen the cluster's value, and the cluster may never need an internal topic.

use super::replicas::add_replicas_command;
use crate::api::BrokerContext;
use crate::services::topics::auto_create::{self, StateTopic};
use common::problems::{Problem, id_list};
use common::types::{BrokerId, counted};
use config::{BrokerConfig, MIN_INSYNC_REPLICAS, MinInsync, has_internal_name, stays_on_disk};
use metadata::MetadataImage;
use metadata::controller::NewTopic;
use metadata::image::{ConfigResource, TopicImage};
use std::sync::Arc;

/// The first controller's `min.insync.replicas` becomes the dynamic default, which takes precedence over every file.
pub(super) fn ignored_minimum(config: &BrokerConfig, image: &MetadataImage) -> Option<Problem> {
    let configured = config.configured_min_insync().filter(|_| image.cluster_id.is_some())?;
    let stored = image.configs.min_insync(&ConfigResource::all_brokers());
    let effective = stored.unwrap_or(MinInsync::DEFAULT.for_replicas(image.brokers.iter().count()));
    if configured == effective {
        return None;
    }
    let apply = format!("`drave config set node default min.insync.replicas={configured}`");
    let keep = format!("set min.insync.replicas={effective} in the node's configuration, and restart it");
    let (consequence, remedy) = if configured > effective {
        (
            "records with acks=all can be acknowledged by fewer replicas than configured",
            format!("apply the node's value: {apply}; or {keep}"),
        )
    } else {
        (
            "writes with acks=all need more in-sync replicas than configured",
            format!("{keep}; or lower the cluster's value: {apply}"),
        )
    };
    let summary = format!(
        "node {} is configured with min.insync.replicas={configured}, but the cluster uses {effective}",
        config.node_id
    );
    Some(Problem::new(summary, consequence, remedy).warning())
}

/// Topics keep the replicas of their creation, however the cluster grows. [`internal_topics`] covers the brokers' own.
pub(super) fn single_copies(image: &MetadataImage) -> Vec<Problem> {
    const NAMED: usize = 3;
    let factor = image.brokers.iter().count().min(3);
    let is_single = |topic: &&Arc<TopicImage>| {
        let is_internal = has_internal_name(&topic.name) || stays_on_disk(&topic.name);
        factor > 1 && !is_internal && topic.partitions().any(|partition| partition.replicas.len() == 1)
    };
    let topics = Vec::from_iter(image.topics.iter().filter(is_single));
    let Some(first) = topics.first() else { return vec![] };
    let named = Vec::from_iter(topics.iter().take(NAMED).map(|topic| topic.name.as_str()));
    let more = if topics.len() > NAMED { ", …" } else { "" };
    let each = if topics.len() > 1 { " to each" } else { "" };
    let problem = Problem::new(
        format!("{} with only one copy: {}{more}", counted(topics.len(), "topic"), named.join(", ")),
        "records are unavailable while their node is down, and lost with its disk",
        format!("add replicas{each}: {}", add_replicas_command(first, factor)),
    );
    vec![named.into_iter().fold(problem.warning(), Problem::topic)]
}

/// An internal topic keeps the replicas and the minimum of its creation, however the cluster grows.
pub(super) fn internal_topics(node: &BrokerContext) -> Vec<Problem> {
    let image = node.metadata.image();
    let planned = auto_create::internal_topics(&node.services.broker, &image);
    let problems = planned.iter().filter_map(|(internal, plan)| match image.topics.by_name(internal.name) {
        None => impossible(&image, internal, plan),
        // The replicas come first: writes would fail while they catch up with a higher minimum.
        Some(topic) => missing_replicas(&image, internal, plan, topic)
            .or_else(|| low_minimum(&image, internal, plan, topic)),
    });
    problems.map(Problem::warning).collect()
}

fn cordoned(image: &MetadataImage) -> Vec<BrokerId> {
    image.brokers.iter().map(|broker| broker.id).filter(|id| image.brokers.is_cordoned(*id)).collect()
}

fn replication_factor(topic: &TopicImage) -> usize {
    topic.partitions().map(|partition| partition.settled_replicas().count()).min().unwrap_or_default()
}

fn impossible(image: &MetadataImage, internal: &StateTopic, plan: &NewTopic) -> Option<Problem> {
    let StateTopic { name, factor_key, feature, .. } = internal;
    let (needed, brokers) = (plan.replication_factor as usize, image.brokers.iter().count());
    let cordoned = cordoned(image);
    let (cause, remedy) = if needed > brokers {
        (
            format!("it requires {needed} brokers, but the cluster has {brokers}"),
            format!("add brokers, or set {factor_key}={brokers} and restart the nodes"),
        )
    } else if needed + cordoned.len() > brokers {
        (
            format!(
                "it requires {needed} of the {brokers} brokers, but these are cordoned: {}",
                id_list(&cordoned)
            ),
            "add brokers, or reset cordoned.log.dirs until the topic's first use".to_owned(),
        )
    } else {
        return None;
    };
    Some(Problem::new(
        format!("{name} cannot be created: {cause}"),
        format!("{feature} are unavailable"),
        remedy,
    ))
}

/// Only replicas for which the cluster has running brokers count as missing.
fn missing_replicas(
    image: &MetadataImage,
    internal: &StateTopic,
    plan: &NewTopic,
    topic: &TopicImage,
) -> Option<Problem> {
    let StateTopic { name, factor_key, feature, .. } = internal;
    let open_brokers = image.brokers.alive().filter(|broker| !image.brokers.is_cordoned(broker.id)).count();
    let (factor, wanted) = (replication_factor(topic), open_brokers.min(plan.replication_factor as usize));
    (factor < wanted).then(|| {
        let add = add_replicas_command(topic, wanted);
        let problem = Problem::new(
            format!("{name} has replication factor {factor} instead of {wanted}"),
            format!("{feature} survive fewer failures than configured"),
            format!(
                "add replicas: {add}; or accept the risk: set {factor_key}={factor} and restart the nodes"
            ),
        );
        problem.topic(name)
    })
}

fn low_minimum(
    image: &MetadataImage,
    internal: &StateTopic,
    plan: &NewTopic,
    topic: &TopicImage,
) -> Option<Problem> {
    let StateTopic { name, min_isr_key, feature, .. } = internal;
    let planned: usize = plan.overrides().get(MIN_INSYNC_REPLICAS)?.parse().ok()?;
    let factor = replication_factor(topic);
    let (minimum, wanted) =
        (image.configs.effective_min_insync(name).for_replicas(factor), planned.min(factor));
    (minimum < wanted).then(|| {
        let accept = |key| format!("; or accept the risk: set {key}={minimum} and restart the nodes");
        let accept = min_isr_key.map(accept).unwrap_or_default();
        let problem = Problem::new(
            format!("{name} has min.insync.replicas={minimum} instead of {wanted}"),
            format!("changes to {feature} can be acknowledged by fewer replicas than configured"),
            format!("raise it: `drave topic set {name} min.insync.replicas={wanted}`{accept}"),
        );
        problem.topic(name)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use config::{HostEnvironment, Layers};
    use metadata::change::{Change, ConfigSet};

    fn remedy(in_file: Option<&str>, in_cluster: &str) -> Option<String> {
        let fixed = in_file.iter().map(|value| (MIN_INSYNC_REPLICAS.into(), (*value).into())).collect();
        let config = BrokerConfig::new(Layers { fixed, ..Layers::default() }, HostEnvironment::default());
        let (resource, key) = (ConfigResource::all_brokers(), MIN_INSYNC_REPLICAS.into());
        let mut image = MetadataImage { cluster_id: Some("c".into()), ..MetadataImage::default() };
        image.apply_all(&[Change::ConfigSet(ConfigSet { resource, key, value: in_cluster.into() })]).unwrap();
        ignored_minimum(&config.unwrap(), &image).map(|problem| problem.remedy)
    }

    #[test]
    fn a_minimum_in_the_file_that_differs_is_reported_with_the_safer_remedy_first() {
        assert_eq!([remedy(None, "2"), remedy(Some("2"), "2")], [None, None]);
        assert!(remedy(Some("2"), "1").unwrap().starts_with("apply the node's value"));
        assert!(remedy(Some("1"), "2").unwrap().starts_with("set min.insync.replicas=2 in the node's"));
    }
}
