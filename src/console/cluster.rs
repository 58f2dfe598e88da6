//! The overview: nodes, partitions and traffic.

use crate::api::authorizer::Resource;
use crate::api::{BrokerContext, Context};
use common::metrics::TopicCount;
use common::types::BrokerId;
use config::{HostPort, SqsSecurity};
use hyper::HeaderMap;
use metadata::change::Operation;
use metadata::image::BrokerRegistration;
use serde::Serialize;
use std::collections::HashMap;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Overview {
    /// The node that responds.
    node: BrokerId,
    /// `None` without a quorum.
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
    is_controller: bool,
    /// The release, as far as the features of the node show it.
    version: Option<&'static str>,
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

/// Tells a cluster from others, which a tunnel can all give the address localhost.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterName {
    id: Option<String>,
    /// The address of this node for the user's Kafka clients.
    bootstrap: Option<String>,
    /// Clients need no settings for TLS or SASL there.
    is_plaintext: bool,
    /// The SQS endpoint of this node.
    sqs: Option<String>,
}

pub fn name(node: &BrokerContext, listener: &str) -> ClusterName {
    let image = node.metadata.image();
    let own = image.brokers.get(node.id).and_then(|broker| broker.listener(listener));
    let sqs = node.config.monitoring.sqs_listeners.0.first().zip(SqsSecurity::of(&node.config).ok()).zip(own);
    let sqs = sqs.map(|((bound, security), own)| {
        let host = if ["", "::", "0.0.0.0"].contains(&&*bound.host) { &own.host } else { &bound.host };
        format!("{}://{}", security.scheme(), HostPort { host: host.clone(), port: bound.port })
    });
    ClusterName {
        id: image.cluster_id.clone(),
        bootstrap: own.map(|at| format!("{}:{}", at.host, at.port)),
        is_plaintext: own.is_some_and(|at| at.protocol == 0),
        sqs,
    }
}

/// Whether the page still shows the cluster to which its tunnel led earlier. Another tab can have renewed its cookie.
pub(crate) fn is_for_another(node: &BrokerContext, headers: &HeaderMap) -> bool {
    headers
        .get("drave-cluster-id")
        .is_some_and(|id| id.to_str().ok() != node.metadata.image().cluster_id.as_deref())
}

fn release(broker: &BrokerRegistration) -> Option<&'static str> {
    let level = broker.features.iter().find(|feature| feature.name == "drave.version")?.max;
    Some(match level {
        // A stopped node keeps its registration.
        ..10 => "0.7 or earlier",
        10 => "0.8",
        11 => "0.9",
        12.. => "later than 0.9",
    })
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
    let (has_quorum, (controllers, _)) = (cx.node.has_quorum(), cx.node.controllers());
    let row = |broker: &BrokerRegistration| {
        let listener = broker.listener(&cx.peer.listener);
        let NodeLoad { replicas, leading } = loads.remove(&broker.id).unwrap_or_default();
        NodeRow {
            id: broker.id,
            address: listener.map(|listener| format!("{}:{}", listener.host, listener.port)),
            rack: broker.rack.clone(),
            // Without a quorum, nobody fences a node that has stopped.
            state: if has_quorum || broker.id == cx.node.id { state(broker) } else { "unknown" },
            is_controller: controllers.contains_key(&broker.id),
            version: release(broker),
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
        controller: image.controller.filter(|_| has_quorum),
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
