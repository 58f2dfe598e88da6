//! Members of a share group lose their connection, and the leader of their partition (KIP-932).

use crate::fixtures::share::{Member, TOPIC, initialize, leader};
use crate::support::cluster::Cluster;
use crate::support::process::poll;
use crate::support::wire::{Wire, batch};
use std::collections::BTreeSet;

const RECORDS: i64 = 30;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;

#[test]
fn other_brokers_name_the_leader() {
    let mut cluster = Cluster::steady(2, &[]);
    let topic = Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    // Node 2 is the last to learn of the topic.
    let leads = leader(&cluster, 2, 0);
    let response = Member::connect(&cluster.node(3 - leads).address(), "lost", topic).request(1);
    let partition = &response.responses[0].partitions[0];
    assert_eq!((partition.error_code, partition.current_leader.leader_id), (NOT_LEADER_OR_FOLLOWER, leads));
    let endpoint = &response.node_endpoints[0];
    let address = format!("{}:{}", endpoint.host.as_str(), endpoint.port);
    assert_eq!((endpoint.node_id.0, address), (leads, cluster.node(leads).address()));
}

#[test]
fn only_the_first_response_of_a_session_lists_a_partition_without_records() {
    let mut cluster = Cluster::steady(1, &[]);
    let address = cluster.node(1).address();
    let topic = Wire::connect(&address).create_topic(TOPIC, 1);
    initialize(&mut cluster, topic);
    let mut member = Member::connect(&address, "idle", topic);
    let listed =
        [(); 2].map(|()| member.request(1).responses.iter().map(|it| it.partitions.len()).sum::<usize>());
    assert_eq!(listed, [1, 0]);
}

#[test]
fn every_record_is_delivered_until_it_is_acknowledged() {
    let mut cluster = Cluster::start(3, &[]);
    let topic = Wire::connect(&cluster.node(1).address()).create_topic(TOPIC, 1);
    let lost = leader(&cluster, 1, 0);
    let address = cluster.node(lost).address();
    let mut producer = Wire::connect(&address);
    let produced = poll(|| producer.produce(TOPIC, 0, batch()).ok());
    assert_eq!(produced, Some(0));
    let mut produce = |offset| assert_eq!(producer.produce(TOPIC, 0, batch()).unwrap(), offset);
    (1..20).for_each(&mut produce);
    initialize(&mut cluster, topic);

    // Two members share the partition.
    let mut first = Member::connect(&address, "first", topic);
    let mut second = Member::connect(&address, "second", topic);
    assert_eq!(first.receive(10), Vec::from_iter(0..10));
    assert_eq!(second.receive(10), Vec::from_iter(10..20));
    first.accept(&[0, 3, 4, 9]);
    second.accept(&[12, 13]);

    // The records of a closed connection go to the other member. There are no others until the leader has noticed.
    drop(first);
    let mut returned = vec![];
    while returned.len() < 6 {
        returned.extend(second.receive(6 - returned.len() as i32));
    }
    assert_eq!(returned, [1, 2, 5, 6, 7, 8]);
    second.accept(&[5, 10]);
    (20..RECORDS).for_each(produce);

    let acknowledged = BTreeSet::from([0, 3, 4, 5, 9, 10, 12, 13]);
    let expected: BTreeSet<i64> = (0..RECORDS).filter(|offset| !acknowledged.contains(offset)).collect();
    cluster.node(lost).kill9();
    let next = leader(&cluster, lost % 3 + 1, lost);
    let mut third = Member::connect(&cluster.node(next).address(), "third", topic);
    let mut delivered = BTreeSet::new();
    let all = poll(|| {
        let records = third.fetch(7);
        assert!(records.iter().all(|offset| delivered.insert(*offset)), "delivered again: {records:?}");
        if !records.is_empty() {
            third.accept(&records);
        }
        (delivered.len() >= expected.len()).then_some(())
    });
    assert_eq!((all, delivered), (Some(()), expected));
    assert!(third.fetch(7).is_empty());
}
