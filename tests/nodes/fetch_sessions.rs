//! A fetch session skips idle partitions, but its consumer must learn everything that a full read shows.

use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, batch, batch_of, text};
use crate::transaction_requests::Producer;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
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
        poll(Duration::from_secs(20), compare).is_some()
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
            wait_until("the session reports the change", Duration::from_secs(60), || {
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
    assert_eq!(
        crate::quotas::alter(&mut admin, "client-id=consumer", "consumer_byte_rate", Some(100_000.0)),
        0
    );
    let mut consumer = Consumer::new(&broker, 0, 1 << 20);
    assert!(!consumer.fetch());
    for index in 0..PARTITIONS {
        let bytes = if index == 0 { 250_000 } else { 10_000 };
        admin.produce(TOPICS[0], index, batch_of(&vec![0; bytes])).unwrap();
    }
    assert!(consumer.agrees_with_a_full_read() && consumer.was_throttled);
    assert_eq!(consumer.positions.values().sum::<i64>(), i64::from(PARTITIONS));
}
