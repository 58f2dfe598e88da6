//! A Fetch is waiting when its topic or its records are deleted, or when another request follows it.
//!
//! It has no time limit, so only those events can complete it. The requests of a node stay pipelined and take effect in
//! order: a later request finds the Fetch waiting.

use crate::support::broker::Broker;
use crate::support::process::poll;
use crate::support::wire::{Wire, batch, text};
use bytes::Bytes;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Request};
use storage::batch::batches;

const TOPIC: &str = "watched";
const FETCH_BY_NAME: i16 = 12;
const FETCH_BY_ID: i16 = 18;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const UNKNOWN_TOPIC_ID: i16 = 100;

/// A broker with a topic of two records, a connection for waiting Fetches, and one for other requests.
struct Setup {
    broker: Broker,
    fetching: Wire,
    other: Wire,
    id: uuid::Uuid,
}

impl Setup {
    fn start() -> Setup {
        // Only synced records expire.
        let broker =
            Broker::start(&[("log.retention.check.interval.ms", "20"), ("log.flush.interval.messages", "1")]);
        let fetching = Wire::as_node(&broker.address());
        let mut other = Wire::connect(&broker.address());
        let id = other.create_topic(TOPIC, 1);
        (0..2).for_each(|offset| assert_eq!(other.produce(TOPIC, 0, batch()).unwrap(), offset));
        Setup { broker, fetching, other, id }
    }

    /// Sends a Fetch whose `min_bytes` are not available yet.
    fn send_fetch(&mut self, version: i16, offset: i64, min_bytes: i32) {
        let partition =
            FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(i32::MAX);
        let asked = FetchTopic::default().with_partitions(vec![partition]);
        let asked = if version >= FETCH_BY_ID {
            asked.with_topic_id(self.id)
        } else {
            asked.with_topic(TopicName(text(TOPIC)))
        };
        let request = FetchRequest::default()
            .with_max_wait_ms(i32::MAX)
            .with_min_bytes(min_bytes)
            .with_max_bytes(i32::MAX)
            .with_topics(vec![asked]);
        self.fetching.send(version, &request).unwrap();
    }

    /// Sends a request while the earlier Fetches wait.
    fn send_behind<R: Request>(&mut self, version: i16, request: &R) {
        self.fetching.send(version, request).unwrap();
    }

    /// Reads the response to the oldest waiting Fetch.
    fn receive_fetch(&mut self, version: i16) -> PartitionData {
        let mut frame = self.fetching.receive().expect("a response to the Fetch");
        ResponseHeader::decode(&mut frame, 1).unwrap();
        let response = FetchResponse::decode(&mut frame, version).unwrap();
        response.responses[0].partitions[0].clone()
    }

    /// Waits until the records are gone, then appends a third one.
    fn await_deletion_and_append(&mut self) {
        let gone = poll(|| (self.earliest() == 2).then_some(()));
        assert!(gone.is_some(), "the records were not deleted");
        assert_eq!(self.other.produce(TOPIC, 0, batch()).unwrap(), 2);
        assert_eq!(self.receive_fetch(FETCH_BY_NAME).error_code, OFFSET_OUT_OF_RANGE);
        let late = self.receive_fetch(FETCH_BY_NAME);
        assert_eq!((late.error_code, late.log_start_offset, first_offset(&late)), (0, 2, Some(2)));
    }

    fn earliest(&mut self) -> i64 {
        self.other.call(1, &offset_at(-2)).topics[0].partitions[0].offset
    }
}

fn offset_at(timestamp: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition::default().with_timestamp(timestamp);
    let asked =
        ListOffsetsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked])
}

fn first_offset(partition: &PartitionData) -> Option<i64> {
    let records: Bytes = partition.records.clone()?;
    batches(&records).next().map(|batch| batch.unwrap().header.base_offset)
}

#[test]
fn a_waiting_fetch_completes_when_its_topic_is_deleted() {
    for (version, expected) in [(FETCH_BY_NAME, UNKNOWN_TOPIC_OR_PARTITION), (FETCH_BY_ID, UNKNOWN_TOPIC_ID)]
    {
        let mut setup = Setup::start();
        setup.send_fetch(version, 2, 1);
        let topic = DeleteTopicState::default().with_name(Some(TopicName(text(TOPIC))));
        setup
            .send_behind(6, &DeleteTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000));
        let partition = setup.receive_fetch(version);
        assert_eq!((partition.error_code, first_offset(&partition)), (expected, None), "version {version}");
    }
}

#[test]
fn a_waiting_fetch_completes_when_its_records_are_deleted() {
    let mut setup = Setup::start();
    setup.send_fetch(FETCH_BY_NAME, 0, 1 << 30);
    setup.send_fetch(FETCH_BY_NAME, 2, 1);
    let partition = DeleteRecordsPartition::default().with_offset(2);
    let asked =
        DeleteRecordsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    setup.send_behind(2, &DeleteRecordsRequest::default().with_topics(vec![asked]).with_timeout_ms(30_000));
    setup.await_deletion_and_append();
}

/// All records are older than the retention time.
#[test]
fn a_waiting_fetch_completes_when_its_records_expire() {
    let mut setup = Setup::start();
    setup.send_fetch(FETCH_BY_NAME, 0, 1 << 30);
    setup.send_fetch(FETCH_BY_NAME, 2, 1);
    let value = AlterableConfig::default().with_name(text("retention.ms")).with_value(Some(text("1")));
    let asked = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![value]);
    setup.send_behind(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![asked]));
    setup.await_deletion_and_append();
}

/// Kafka Streams computes its lag from the two responses, and stalls if it is negative.
#[test]
fn the_end_offset_behind_a_waiting_fetch_is_not_below_its_high_watermark() {
    let mut setup = Setup::start();
    setup.fetching = Wire::connect(&setup.broker.address());
    for end in 2..20 {
        setup.send_fetch(FETCH_BY_NAME, end, 1);
        setup.send_behind(1, &offset_at(-1));
        setup.other.produce(TOPIC, 0, batch()).unwrap();
        assert_eq!(setup.receive_fetch(FETCH_BY_NAME).high_watermark, end + 1);
        let mut frame = setup.fetching.receive().unwrap();
        ResponseHeader::decode(&mut frame, 0).unwrap();
        assert_eq!(
            ListOffsetsResponse::decode(&mut frame, 1).unwrap().topics[0].partitions[0].offset,
            end + 1
        );
    }
}
