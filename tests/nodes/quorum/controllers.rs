//! Dedicated controllers: they decide, brokers serve, and the loss of one is hardly noticed.

use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::{poll, wait_until};
use crate::support::quorum::until;
use crate::support::wire::{Wire, batch_of};
use kafka_protocol::messages::DescribeClusterRequest;

const ROLES: &[&str] = &[CONTROLLER, CONTROLLER, CONTROLLER, BROKER, BROKER];
const CONTROLLERS: [i32; 3] = [1, 2, 3];
const BROKERS: [i32; 2] = [4, 5];
/// `EndpointType` of DescribeCluster for controllers (KIP-919).
const CONTROLLER_ENDPOINTS: i8 = 2;

#[test]
fn brokers_keep_serving_while_controllers_stop_and_fail() {
    let mut cluster = Cluster::of(ROLES, &[]);
    let shown = until(&mut cluster, 4, "the voters and observers", |quorum| {
        let ids = |of: &[(i32, _)]| {
            let mut ids: Vec<i32> = of.iter().map(|(id, _)| *id).collect();
            ids.sort_unstable();
            ids
        };
        (quorum.observers.len() == BROKERS.len()).then(|| (ids(&quorum.voters), ids(&quorum.observers)))
    });
    assert_eq!(shown, (CONTROLLERS.to_vec(), BROKERS.to_vec()));
    check_service(&mut cluster, "with-all");
    check_handover(&mut cluster);
    check_service(&mut cluster, "after-a-stop");
    let dead = leader(&mut cluster, 0);
    cluster.node(dead).kill9();
    leader(&mut cluster, dead);
    check_service(&mut cluster, "after-a-death");
    cluster.node(dead).restart();
}

/// Waits for a leader of the quorum other than `not`.
fn leader(cluster: &mut Cluster, not: i32) -> i32 {
    until(cluster, BROKERS[0], "a leader", |quorum| {
        (quorum.leader > 0 && quorum.leader != not).then_some(quorum.leader)
    })
}

/// Stops and restarts the active controller. The other controllers name its successor.
fn check_handover(cluster: &mut Cluster) {
    let stopped = leader(cluster, 0);
    let others: Vec<i32> = CONTROLLERS.into_iter().filter(|id| *id != stopped).collect();
    assert!(cluster.node(stopped).terminate().success());
    leader(cluster, stopped);
    for id in &others {
        wait_until("a controller names the successor", || others.contains(&known_leader(cluster, *id)));
    }
    cluster.node(stopped).restart();
}

/// The leader as one controller knows it now.
fn known_leader(cluster: &mut Cluster, controller: i32) -> i32 {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS);
    Wire::connect(&cluster.node(controller).address()).call(1, &request).controller_id.0
}

/// Creates a topic, produces a record and fetches it, through brokers only.
fn check_service(cluster: &mut Cluster, topic: &str) {
    let id = Wire::connect(&cluster.node(BROKERS[0]).address()).create_topic(topic, 1);
    let leads = cluster.until(BROKERS[1], topic, "a leader", |metadata| {
        let leader = metadata.topics.first()?.partitions.first()?.leader_id;
        let mut brokers: Vec<i32> = metadata.brokers.iter().map(|broker| broker.node_id.0).collect();
        brokers.sort_unstable();
        assert_eq!(brokers, BROKERS, "metadata must name only brokers");
        assert!(
            BROKERS.contains(&metadata.controller_id.0),
            "controller id {} is not a broker",
            metadata.controller_id.0
        );
        (leader.0 > 0).then_some(leader.0)
    });
    let mut wire = Wire::connect(&cluster.node(leads).address());
    // A newly elected leader may not know of its election yet.
    let acknowledged = poll(|| wire.produce(topic, 0, batch_of(topic.as_bytes())).ok());
    assert!(acknowledged.is_some(), "no record is acknowledged");
    let fetched = wire.fetch(id, 0, 0).unwrap();
    assert!(
        fetched.windows(topic.len()).any(|part| part == topic.as_bytes()),
        "the record of {topic} is not readable"
    );
}
