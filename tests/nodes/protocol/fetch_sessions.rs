//! A fetch session skips idle partitions, but its consumer must learn everything that a full read shows.

use crate::fixtures::admin::alter;
use crate::fixtures::transaction_requests::Producer;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch, batch_of, text};
use std::collections::{BTreeMap, BTreeSet};
use storage::batch::batches;
use storage::disk::fault::Rng;
use transport::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use transport::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use transport::messages::fetch_response::PartitionData;
use transport::messages::*;

/// The last version that names topics, so that a session outlives their deletion.
const VERSION: i16 = 12;
const PARTITIONS: i32 = 4;
/// Transactions write to the first one. The second one is deleted now and then.
const TOPICS: [&str; 2] = ["kept", "recreated"];
const OFFSET_OUT_OF_RANGE: i16 = 1;

type Partition = (&'static str, i32);
/// The error code, log start offset, last stable offset, high watermark and preferred read replica.
type Report = (i16, i64, i64, i64, i32);

struct Consumer {
    wire: Wire,
    /// For full reads, to which no quota applies.
    observer: Wire,
    was_throttled: bool,
    /// The fields of the next request, without its partitions.
    template: FetchRequest,
    positions: BTreeMap<Partition, i64>,
    /// The next request names or forgets these.
    changed: BTreeSet<Partition>,
    reports: BTreeMap<Partition, Report>,
}

impl Consumer {
    fn new(broker: &Broker, isolation: i8, max_bytes: i32) -> Consumer {
        let all = TOPICS.into_iter().flat_map(|topic| (0..PARTITIONS).map(move |index| (topic, index)));
        Consumer {
            wire: Wire::named(&broker.address(), "consumer"),
            observer: Wire::connect(&broker.address()),
            was_throttled: false,
            template: FetchRequest::default()
                .with_isolation_level(isolation)
                .with_max_bytes(max_bytes)
                .with_session_epoch(0),
            positions: all.clone().map(|partition| (partition, 0)).collect(),
            changed: all.collect(),
            reports: BTreeMap::new(),
        }
    }

    fn request(&self, partitions: impl IntoIterator<Item = Partition>) -> FetchRequest {
        let mut request = self.template.clone();
        for (topic, index) in partitions {
            let name = TopicName(text(topic));
            let Some(offset) = self.positions.get(&(topic, index)) else {
                request
                    .forgotten_topics_data
                    .push(ForgottenTopic::default().with_topic(name).with_partitions(vec![index]));
                continue;
            };
            let partition = FetchPartition::default()
                .with_partition(index)
                .with_fetch_offset(*offset)
                .with_partition_max_bytes(1 << 20);
            request.topics.push(FetchTopic::default().with_topic(name).with_partitions(vec![partition]));
        }
        request
    }

    /// Returns whether records have arrived.
    fn fetch(&mut self) -> bool {
        let changed = std::mem::take(&mut self.changed);
        let response = self.wire.call(VERSION, &self.request(changed));
        assert!(response.error_code == 0 && response.session_id != 0, "{response:?}");
        self.template.session_id = response.session_id;
        self.template.session_epoch += 1;
        self.was_throttled |= response.throttle_time_ms > 0;
        // Each response has to repeat a redirection.
        self.reports.values_mut().for_each(|report| report.4 = -1);
        for (partition, data) in partitions(response) {
            self.reports.insert(partition, report(&data));
            if let Some(last) = batches(&data.records.unwrap_or_default()).last() {
                self.seek(partition, last.unwrap().header.next_offset());
            }
        }
        !self.changed.is_empty()
    }

    fn seek(&mut self, partition: Partition, offset: i64) {
        self.positions.insert(partition, offset);
        self.changed.insert(partition);
    }

    fn forget(&mut self, partition: Partition) {
        self.positions.remove(&partition);
        self.reports.remove(&partition);
        self.changed.insert(partition);
    }

    /// The reports without a session. `None` if there are unread records.
    fn full_read(&mut self) -> Option<BTreeMap<Partition, Report>> {
        let request = self.request(self.positions.keys().copied()).with_session_id(0).with_session_epoch(-1);
        partitions(self.observer.call(VERSION, &request))
            .map(|(partition, data)| {
                data.records.iter().all(|records| records.is_empty()).then(|| (partition, report(&data)))
            })
            .collect()
    }

    /// Transaction markers are written in the background, so the first comparison may fail.
    fn agrees_with_a_full_read(&mut self) -> bool {
        let compare = || {
            while self.fetch() {}
            self.full_read().filter(|full| *full == self.reports)
        };
        poll(compare).is_some()
    }
}

fn partitions(response: FetchResponse) -> impl Iterator<Item = (Partition, PartitionData)> {
    response.responses.into_iter().flat_map(|topic| {
        let name = TOPICS.into_iter().find(|name| *name == topic.topic.as_str()).unwrap();
        topic.partitions.into_iter().map(move |data| ((name, data.partition_index), data))
    })
}

fn report(data: &PartitionData) -> Report {
    (
        data.error_code,
        data.log_start_offset,
        data.last_stable_offset,
        data.high_watermark,
        data.preferred_read_replica.0,
    )
}

/// Returns the new log start offset.
fn delete_records(wire: &mut Wire, (topic, index): Partition) -> i64 {
    let partition = DeleteRecordsPartition::default().with_partition_index(index).with_offset(-1);
    let topic =
        DeleteRecordsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![partition]);
    let response =
        wire.call(2, &DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000));
    response.topics[0].partitions[0].low_watermark
}

fn delete_or_create(wire: &mut Wire, topic: &str) {
    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text(topic))]).with_timeout_ms(30_000);
    if wire.call(5, &request).responses[0].error_code != 0 {
        wire.create_topic(topic, PARTITIONS);
    }
}

/// Removes the ACLs, or else restricts the topic to writing.
fn grant_or_revoke_reading(wire: &mut Wire, topic: &str) {
    const ANY: i8 = 1;
    let all = delete_acls_request::DeleteAclsFilter::default()
        .with_resource_type_filter(ANY)
        .with_pattern_type_filter(ANY)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(ANY)
        .with_permission_type(ANY);
    if wire.call(3, &DeleteAclsRequest::default().with_filters(vec![all])).filter_results[0]
        .matching_acls
        .is_empty()
    {
        let write = create_acls_request::AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_resource_pattern_type(3)
            .with_principal(text("User:*"))
            .with_host(text("*"))
            .with_operation(4)
            .with_permission_type(3);
        assert_eq!(
            wire.call(3, &CreateAclsRequest::default().with_creations(vec![write])).results[0].error_code,
            0
        );
    }
}

#[test]
fn a_session_reports_the_same_as_a_full_read() {
    let broker = Broker::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let [mut admin, mut transactions] = [(); 2].map(|()| Wire::connect(&broker.address()));
    TOPICS.into_iter().for_each(|topic| _ = admin.create_topic(topic, PARTITIONS));
    let (mut producer, mut is_open) = (Producer::start(&mut transactions, "writer"), false);
    let mut consumers =
        [(0, 1), (0, 1 << 20), (1, 200)].map(|(isolation, bytes)| Consumer::new(&broker, isolation, bytes));
    let (mut rng, mut codes) = (Rng::new(1), BTreeSet::new());
    for step in 0..600 {
        let partition = (TOPICS[rng.below(2)], rng.below(PARTITIONS as usize) as i32);
        let consumer = &mut consumers[rng.below(3)];
        match rng.below(40) {
            0 => delete_or_create(&mut admin, TOPICS[1]),
            1 => grant_or_revoke_reading(&mut admin, TOPICS[0]),
            2..4 => _ = delete_records(&mut admin, partition),
            4..6 if consumer.positions.len() > 1 => consumer.forget(partition),
            6..11 => consumer.seek(partition, delete_records(&mut admin, partition)),
            11..15 => {
                let code =
                    if is_open { producer.end(5, rng.one_in(2)) } else { producer.produce(12, TOPICS[0], 0) };
                assert_eq!(code, 0);
                is_open = !is_open;
            }
            15..18 => _ = consumer.fetch(),
            _ if consumer.reports.get(&partition).is_some_and(|report| report.0 == OFFSET_OUT_OF_RANGE) => {
                let start = delete_records(&mut admin, partition);
                consumers.iter_mut().for_each(|consumer| consumer.seek(partition, start));
            }
            _ => _ = admin.produce(partition.0, partition.1, batch()),
        }
        let consumer = &mut consumers[rng.below(3)];
        assert!(
            consumer.agrees_with_a_full_read(),
            "step {step}: {:?} != {:?}",
            consumer.full_read(),
            consumer.reports
        );
        codes.extend(consumer.reports.values().map(|report| report.0));
    }
    assert!(codes.is_superset(&[0, OFFSET_OUT_OF_RANGE, 3, 29].into()), "{codes:?}");
}

#[test]
fn a_record_in_an_idle_partition_ends_the_wait() {
    let broker = Broker::start(&[]);
    let mut producer = Wire::connect(&broker.address());
    TOPICS.into_iter().for_each(|topic| _ = producer.create_topic(topic, PARTITIONS));
    let mut consumer = Consumer::new(&broker, 0, 1 << 20);
    assert!(!consumer.fetch());
    (consumer.template.min_bytes, consumer.template.max_wait_ms) = (2 * batch().len() as i32, i32::MAX);
    for index in (0..PARTITIONS).cycle().take(20) {
        std::thread::scope(|scope| {
            scope.spawn(|| (0..2).for_each(|_| _ = producer.produce(TOPICS[0], index, batch()).unwrap()));
            assert!(consumer.fetch());
        });
    }
    assert_eq!(consumer.positions.values().sum::<i64>(), 40);
}

fn reassign(wire: &mut Wire, (topic, index): Partition, replicas: &[i32]) {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let replicas = replicas.iter().copied().map(BrokerId).collect();
    let partition =
        ReassignablePartition::default().with_partition_index(index).with_replicas(Some(replicas));
    let topic =
        ReassignableTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![partition]);
    wire.call(0, &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]));
}

#[test]
#[ignore = "slow"]
fn a_session_reports_new_leaders_and_preferred_replicas_like_a_full_read() {
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    let selector = ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector");
    let mut cluster = Cluster::start(3, &[("broker.rack", "rack-{id}"), selector]);
    let mut admin = Wire::connect(&cluster.node(1).address());
    TOPICS.into_iter().for_each(|topic| _ = admin.create_topic(topic, PARTITIONS));
    let mut consumers = [1, 1, 2, 3].map(|node| Consumer::new(cluster.node(node), 0, 1));
    consumers[0].template.rack_id = text("rack-2");
    let mut rng = Rng::new(2);
    for step in 0..6 {
        let partition = (TOPICS[rng.below(2)], rng.below(PARTITIONS as usize) as i32);
        // The replicas, and then the error code and preferred replica for the first consumer.
        for (replicas, expected) in
            [(&[3][..], (NOT_LEADER_OR_FOLLOWER, -1)), (&[1], (0, -1)), (&[1, 2], (0, 2))]
        {
            reassign(&mut admin, partition, replicas);
            cluster.until(1, partition.0, "the end of the reassignment", |metadata| {
                let found = metadata
                    .topics
                    .first()?
                    .partitions
                    .iter()
                    .find(|found| found.partition_index == partition.1)?;
                (found.leader_id.0 == replicas[0] && found.isr_nodes.len() == replicas.len()).then_some(())
            });
            wait_until("the session reports the change", || {
                assert!(consumers.iter_mut().all(Consumer::agrees_with_a_full_read), "step {step}");
                let report = consumers[0].reports[&partition];
                (report.0, report.4) == expected
            });
            if rng.one_in(2) {
                // Fails where node 1 does not lead.
                _ = admin.produce(partition.0, partition.1, batch());
            }
        }
    }
}

#[test]
fn a_session_remembers_the_partitions_that_a_quota_cuts_off() {
    let broker = Broker::start(&[]);
    let mut admin = Wire::connect(&broker.address());
    TOPICS.into_iter().for_each(|topic| _ = admin.create_topic(topic, PARTITIONS));
    assert_eq!(alter(&mut admin, "client-id=consumer", "consumer_byte_rate", Some(100_000.0)), 0);
    let mut consumer = Consumer::new(&broker, 0, 1 << 20);
    assert!(!consumer.fetch());
    for index in 0..PARTITIONS {
        let bytes = if index == 0 { 250_000 } else { 10_000 };
        admin.produce(TOPICS[0], index, batch_of(&vec![0; bytes])).unwrap();
    }
    assert!(consumer.agrees_with_a_full_read() && consumer.was_throttled);
    assert_eq!(consumer.positions.values().sum::<i64>(), i64::from(PARTITIONS));
}

const BY_ID: i16 = 16;
const FIRST: Partition = (TOPICS[0], 0);

/// A sessionless request for [`FIRST`] that does not wait.
fn fetch_first(partition: FetchPartition) -> FetchRequest {
    let topic = FetchTopic::default()
        .with_topic(TopicName(text(FIRST.0)))
        .with_partitions(vec![partition.with_partition_max_bytes(1 << 20)]);
    FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic])
}

/// An incremental request that changes no partition.
fn unchanged(session_id: i32, epoch: i32) -> FetchRequest {
    FetchRequest::default().with_max_bytes(1 << 20).with_session_id(session_id).with_session_epoch(epoch)
}

fn only(response: FetchResponse) -> PartitionData {
    let all = Vec::from_iter(response.responses.into_iter().flat_map(|topic| topic.partitions));
    assert_eq!((response.error_code, all.len()), (0, 1), "{all:?}");
    all[0].clone()
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}

/// The response to the oldest Fetch that was sent.
fn receive_fetch(wire: &mut Wire, version: i16) -> PartitionData {
    use kafka_protocol::protocol::{Decodable, HeaderVersion};
    let mut frame = wire.receive().expect("a response to the Fetch");
    ResponseHeader::decode(&mut frame, FetchResponse::header_version(version)).unwrap();
    only(FetchResponse::decode(&mut frame, version).unwrap())
}

fn with_one_partition() -> (Broker, Wire, uuid::Uuid) {
    let broker = Broker::start(&[]);
    let mut wire = Wire::connect(&broker.address());
    let id = wire.create_topic(FIRST.0, 1);
    (broker, wire, id)
}

#[test]
fn a_session_cannot_switch_between_topic_names_and_ids() {
    const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;
    let (_broker, mut wire, id) = with_one_partition();
    let by_name = fetch_first(FetchPartition::default()).with_session_epoch(0);
    let mut by_id = by_name.clone();
    (by_id.topics[0].topic, by_id.topics[0].topic_id) = (TopicName::default(), id);
    for (request, version, other) in [(by_name, VERSION, BY_ID), (by_id, BY_ID, VERSION)] {
        let session = wire.call(version, &request).session_id;
        assert_eq!(wire.call(other, &unchanged(session, 1)).error_code, FETCH_SESSION_TOPIC_ID_ERROR);
    }
}

#[test]
fn a_session_repeats_a_divergence_until_the_consumer_seeks() {
    let (_broker, mut wire, _) = with_one_partition();
    wire.produce(FIRST.0, 0, batch()).unwrap();
    let at =
        |offset| fetch_first(FetchPartition::default().with_fetch_offset(offset).with_last_fetched_epoch(0));
    let full = wire.call(VERSION, &at(5).with_session_epoch(0));
    let session = full.session_id;
    for data in [full, wire.call(VERSION, &unchanged(session, 1))].map(only) {
        assert_eq!((data.error_code, data.diverging_epoch.epoch, data.diverging_epoch.end_offset), (0, 0, 1));
    }
    wire.produce(FIRST.0, 0, batch()).unwrap();
    let data = only(wire.call(VERSION, &at(1).with_session_id(session).with_session_epoch(2)));
    assert!(has_records(&data) && data.diverging_epoch.epoch == -1, "{data:?}");
}

#[test]
fn a_session_keeps_a_leader_epoch_until_the_consumer_replaces_it() {
    const UNKNOWN_LEADER_EPOCH: i16 = 75;
    let (_broker, mut wire, _) = with_one_partition();
    wire.produce(FIRST.0, 0, batch()).unwrap();
    let in_epoch = |epoch| fetch_first(FetchPartition::default().with_current_leader_epoch(epoch));
    let session = wire.call(VERSION, &in_epoch(7).with_session_epoch(0)).session_id;
    assert_eq!(only(wire.call(VERSION, &unchanged(session, 1))).error_code, UNKNOWN_LEADER_EPOCH);
    let corrected = in_epoch(0).with_session_id(session).with_session_epoch(2);
    assert!(has_records(&only(wire.call(VERSION, &corrected))));
}

#[test]
fn a_session_follows_a_recreated_topic_only_under_its_new_id() {
    let (_broker, mut wire, old) = with_one_partition();
    let by_id = |id| {
        let mut request = fetch_first(FetchPartition::default());
        (request.topics[0].topic, request.topics[0].topic_id) = (TopicName::default(), id);
        request
    };
    let session = wire.call(BY_ID, &by_id(old).with_session_epoch(0)).session_id;
    delete_or_create(&mut wire, FIRST.0);
    let new = wire.create_topic(FIRST.0, 1);
    wire.produce(FIRST.0, 0, batch()).unwrap();
    let stale = only(wire.call(BY_ID, &unchanged(session, 1)));
    assert!(stale.error_code != 0 && !has_records(&stale), "{stale:?}");
    let mut replaced = by_id(new).with_session_id(session).with_session_epoch(2);
    replaced
        .forgotten_topics_data
        .push(ForgottenTopic::default().with_topic_id(old).with_partitions(vec![0]));
    assert!(has_records(&only(wire.call(BY_ID, &replaced))));
}

#[test]
fn a_waiting_fetch_lists_the_transaction_whose_abort_ends_the_wait() {
    let (broker, mut wire, _) = with_one_partition();
    let mut producer = Producer::start(&mut wire, "writer");
    assert_eq!(producer.produce(12, FIRST.0, 0), 0);
    let (mut consumer, id) = (Wire::connect(&broker.address()), producer.producer.0);
    let request = fetch_first(FetchPartition::default()).with_isolation_level(1);
    assert!(!has_records(&only(consumer.call(VERSION, &request))));
    consumer.send(VERSION, &request.with_min_bytes(1).with_max_wait_ms(i32::MAX)).unwrap();
    assert_eq!(producer.end(5, false), 0);
    let aborted = receive_fetch(&mut consumer, VERSION).aborted_transactions.unwrap();
    assert_eq!(Vec::from_iter(aborted.iter().map(|txn| (txn.producer_id.0, txn.first_offset))), [(id, 0)]);
}

#[test]
fn a_waiting_fetch_completes_when_its_partition_moves_away() {
    const NOT_LEADER_OR_FOLLOWER: i16 = 6;
    let mut cluster = Cluster::steady(2, &[]);
    let mut admin = Wire::connect(&cluster.node(1).address());
    admin.create_topic(FIRST.0, 1);
    let leader = cluster.until(1, FIRST.0, "a leader", |metadata| {
        Some(metadata.topics.first()?.partitions.first()?.leader_id.0).filter(|id| *id > 0)
    });
    let request = fetch_first(FetchPartition::default()).with_min_bytes(1).with_max_wait_ms(i32::MAX);
    // Consumers can read from followers since version 11.
    let consumers = [10, VERSION].map(|version| {
        let mut wire = Wire::connect(&cluster.node(leader).address());
        wait_until("the leader serves", || wire.end(FIRST.0).is_some());
        wire.send(version, &request).unwrap();
        (wire, version)
    });
    cluster.until_whole();
    reassign(&mut admin, FIRST, &[3 - leader]);
    for (mut wire, version) in consumers {
        assert_eq!(receive_fetch(&mut wire, version).error_code, NOT_LEADER_OR_FOLLOWER, "version {version}");
    }
}

#[test]
fn followers_and_consumers_are_served_when_the_session_cache_is_full() {
    let mut cluster = Cluster::steady(2, &[("max.incremental.fetch.session.cache.slots", "0")]);
    let mut wires = [1, 2].map(|node| Wire::connect(&cluster.node(node).address()));
    wires[0].create_topic(FIRST.0, 1);
    let produce = || wires.iter_mut().position(|wire| wire.produce(FIRST.0, 0, batch()).is_ok());
    let leader = poll(produce).expect("both replicas have the record");
    let response = wires[leader].call(VERSION, &fetch_first(FetchPartition::default()).with_session_epoch(0));
    assert_eq!(response.session_id, 0);
    assert!(has_records(&only(response)));
}
