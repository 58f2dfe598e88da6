//! The overview: nodes, partitions and traffic.

use crate::api::Context;
use crate::api::authorizer::Resource;
use common::metrics::TopicCount;
use common::types::BrokerId;
use metadata::change::Operation;
use metadata::image::BrokerRegistration;
use serde::Serialize;
use std::collections::HashMap;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Overview {
    /// The node that responds.
    node: BrokerId,
    controller: Option<BrokerId>,
    nodes: Vec<NodeRow>,
    /// Topics and partitions that the user may see.
    topics: usize,
    partitions: usize,
    traffic: NodeTraffic,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeRow {
    id: BrokerId,
    address: Option<String>,
    rack: Option<String>,
    state: &'static str,
    is_draining: bool,
    /// It hosts no replica, not even of topics that the user may not see.
    is_empty: bool,
    /// Partitions with a replica on the node, and those that it leads.
    replicas: usize,
    leading: usize,
}

/// The traffic of the responding node since its start, in the topics that the user may describe.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeTraffic {
    records_in: String,
    bytes_in: String,
    bytes_out: String,
}

#[derive(Default)]
struct NodeLoad {
    replicas: usize,
    leading: usize,
}

pub fn show(cx: &Context) -> impl Serialize {
    let image = cx.image();
    let mut loads: HashMap<BrokerId, NodeLoad> = HashMap::new();
    let (mut topics, mut partitions) = (0, 0);
    for topic in cx.topics(&image, "", Operation::Describe) {
        topics += 1;
        for partition in topic.partitions() {
            partitions += 1;
            partition.replica_brokers().for_each(|node| loads.entry(node).or_default().replicas += 1);
            partition.leader.iter().for_each(|node| loads.entry(*node).or_default().leading += 1);
        }
    }
    let row = |broker: &BrokerRegistration| {
        let listener = broker.listener(&cx.peer.listener);
        let NodeLoad { replicas, leading } = loads.remove(&broker.id).unwrap_or_default();
        NodeRow {
            id: broker.id,
            address: listener.map(|listener| format!("{}:{}", listener.host, listener.port)),
            rack: broker.rack.clone(),
            state: state(broker),
            is_draining: image.balancer.draining.contains(&broker.id),
            is_empty: image.topics.hosted_by(broker.id).next().is_none(),
            replicas,
            leading,
        }
    };
    let (mut traffic, _) = cx.node.replicas.traffic().read(|topic| image.topics.by_name(topic).is_some());
    traffic.retain(|(topic, _)| cx.may(&image, Operation::Describe, Resource::Topic(topic)));
    let total = |count| traffic.iter().map(|(_, counts)| counts.get(count)).sum::<u64>().to_string();
    Overview {
        node: cx.node.id,
        controller: image.controller,
        nodes: image.brokers.iter().map(|broker| &**broker).map(row).collect(),
        topics,
        partitions,
        traffic: NodeTraffic {
            records_in: total(TopicCount::RecordsIn),
            bytes_in: total(TopicCount::BytesIn),
            bytes_out: total(TopicCount::BytesOut),
        },
    }
}

fn state(broker: &BrokerRegistration) -> &'static str {
    match broker {
        BrokerRegistration { fenced: true, .. } => "stopped",
        BrokerRegistration { shutting_down: true, .. } => "stopping",
        _ => "running",
    }
}
