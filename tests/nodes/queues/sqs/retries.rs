//! Sends whose leader fails, so that the listener repeats them.

use super::cluster::SqsCluster;
use super::json_client::{JsonClient, batch};
use crate::fixtures::user::drave;
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::{BrokerId, TopicName};
use serde_json::{Value, json};
use std::path::Path;
use std::{fs, thread};
use transport::wire::text;

const PARTITIONS: i32 = 2;

/// Brokers 1 to 3, any of which may stop.
pub fn three_brokers() -> SqsCluster {
    SqsCluster::start(Cluster::prepared(&[BROKER, BROKER, BROKER, CONTROLLER], &[]))
}

/// Broker 1 leads all partitions, and broker 2 succeeds it.
fn create_orders(cluster: &mut Cluster, options: &str) {
    let replicas = CreatableReplicaAssignment::default().with_broker_ids([1, 2, 3].map(BrokerId).into());
    let groups = CreatableTopicConfig::default().with_name(text("drave.queue.groups"));
    let topic = CreatableTopic::default()
        .with_name(TopicName(text("orders")))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments((0..PARTITIONS).map(|index| replicas.clone().with_partition_index(index)).collect())
        .with_configs(vec![groups.with_value(Some(text("billing")))]);
    Wire::connect(&cluster.node(1).address()).create(topic);
    drave(&cluster.bootstrap(), &format!("queue create orders --group billing {options}")).ok();
}

fn has_stored(data: &Path, body: &str) -> bool {
    (0..PARTITIONS).any(|partition| {
        let log = fs::read(data.join(format!("orders-{partition}/{:020}.log", 0))).unwrap_or_default();
        log.windows(body.len()).any(|bytes| bytes == body.as_bytes())
    })
}

/// Sends two messages once. Their leader dies when its successor has them, and before it has responded.
fn send_through_failover(options: &str, fields: &Value) {
    let mut sqs = three_brokers();
    create_orders(&mut sqs.cluster, options);
    let client = JsonClient::of(&sqs.endpoints, "orders");
    let send = |bodies: [&str; 2]| {
        let entries = bodies.map(|body| {
            let mut entry = fields.clone();
            entry["MessageBody"] = body.into();
            entry
        });
        client.ask(2, "SendMessageBatch", batch(entries)).unwrap();
    };
    send(["first", "second"]);
    sqs.cluster.node(3).pause();
    thread::scope(|scope| {
        scope.spawn(|| send(["created", "paid"]));
        wait_until("broker 2 has the batch", || has_stored(&sqs.cluster.node(2).data(), "paid"));
        sqs.cluster.node(1).kill9();
        sqs.cluster.node(3).resume();
    });
    let stored = drave(&sqs.cluster.node(2).address(), "consume orders --from start --exit").ok();
    let stored = stored.lines().filter(|body| ["created", "paid"].contains(body));
    assert_eq!(Vec::from_iter(stored), ["created", "paid"]);
}

#[test]
fn a_retry_of_the_listener_keeps_the_order_of_a_key() {
    send_through_failover("--order key", &json!({"MessageGroupId": "ann"}));
}

#[test]
fn a_retry_of_the_listener_stores_no_copy_in_another_partition() {
    send_through_failover("--retry-for forever", &json!({}));
}
