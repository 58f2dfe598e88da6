//! Raw requests of transactional producers, in every version.

use crate::support::process::{coordinated, poll};
use crate::support::wire::{Wire, bytes_of, text};
use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable};
use std::time::Duration;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use transport::wire::txn_markers::{self, TxnMarker};

const GROUP: &str = "transactional-group";
const CONCURRENT_TRANSACTIONS: i16 = 51;
/// Long enough for a busy machine.
const TIMEOUT: Duration = Duration::from_millis(60_000);

/// Repeats a request while the previous transaction of its producer is ending, as clients do. `code` returns the error
/// code of a response.
#[track_caller]
fn once_ended<T>(mut ask: impl FnMut() -> T, code: impl Fn(&T) -> i16) -> T {
    let response = poll(TIMEOUT, || Some(ask()).filter(|response| code(response) != CONCURRENT_TRANSACTIONS));
    response.expect("the end of the previous transaction")
}

/// A transactional producer that sends raw requests.
pub struct Producer<'a> {
    wire: &'a mut Wire,
    id: TransactionalId,
    pub producer: (i64, i16),
}

impl<'a> Producer<'a> {
    pub fn start(wire: &'a mut Wire, id: &str) -> Producer<'a> {
        let find = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(id)]);
        wire.call(4, &find);
        let mut started = Producer::restore(wire, id, (-1, -1));
        assert_eq!(coordinated(|| started.init(60_000), |code| *code), 0);
        started
    }

    /// A producer that continues with its last id and epoch, without InitProducerId.
    pub fn restore(wire: &'a mut Wire, id: &str, producer: (i64, i16)) -> Producer<'a> {
        Producer { wire, id: TransactionalId(text(id)), producer }
    }

    /// Like [`Producer::end`], once the coordinator has loaded the id.
    pub fn end_loaded(&mut self, version: i16, committed: bool) -> i16 {
        coordinated(|| self.end(version, committed), |code| *code)
    }

    /// InitProducerId of a new instance. `timeout_ms` is its `transaction.timeout.ms`.
    pub fn init(&mut self, timeout_ms: i32) -> i16 {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_transaction_timeout_ms(timeout_ms)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let answer = self.wire.call(5, &request);
        self.producer = (answer.producer_id.0, answer.producer_epoch);
        answer.error_code
    }

    /// AddPartitionsToTxn of an old client.
    pub fn add(&mut self, version: i16, topic: &str) -> i16 {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![0]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(ProducerId(self.producer.0))
            .with_v3_and_below_producer_epoch(self.producer.1)
            .with_v3_and_below_topics(vec![topic]);
        let answer = self.wire.call(version, &request);
        answer.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
    }

    /// AddPartitionsToTxn of a broker.
    fn add_as_broker(&mut self, version: i16, topic: &str, verify_only: bool) -> i16 {
        let topic =
            AddPartitionsToTxnTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![0]);
        let transaction = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(self.producer.0))
            .with_producer_epoch(self.producer.1)
            .with_verify_only(verify_only)
            .with_topics(vec![topic]);
        let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
        let answer = self.wire.call(version, &request);
        answer.results_by_transaction[0].topic_results[0].results_by_partition[0].partition_error_code
    }

    fn add_offsets(&mut self, version: i16) -> i16 {
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(self.producer.0))
            .with_producer_epoch(self.producer.1)
            .with_group_id(GroupId(text(GROUP)));
        self.wire.call(version, &request).error_code
    }

    pub fn commit_offset(&mut self, version: i16, topic: &str) -> i16 {
        let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(1);
        let topic = TxnOffsetCommitRequestTopic::default()
            .with_name(TopicName(text(topic)))
            .with_partitions(vec![partition]);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(self.producer.0))
            .with_producer_epoch(self.producer.1)
            .with_group_id(GroupId(text(GROUP)))
            .with_topics(vec![topic]);
        self.wire.call(version, &request).topics[0].partitions[0].error_code
    }

    /// Produces a transactional batch with one record.
    pub fn produce(&mut self, version: i16, topic: &str, base_sequence: i32) -> i16 {
        let (id, epoch) = self.producer;
        let fields = ProducerFields { id, epoch, base_sequence };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
        batch.push(1_000, None, Some(b"value"), &[]);
        let data = PartitionProduceData::default().with_records(Some(bytes_of(&batch.finish().unwrap())));
        let topic =
            TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.id.clone()))
            .with_acks(-1)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let code = |answer: &ProduceResponse| answer.responses[0].partition_responses[0].error_code;
        code(&once_ended(|| self.wire.call(version, &request), code))
    }

    pub fn end(&mut self, version: i16, committed: bool) -> i16 {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(ProducerId(self.producer.0))
            .with_producer_epoch(self.producer.1)
            .with_committed(committed);
        let answer = once_ended(|| self.wire.call(version, &request), |answer| answer.error_code);
        if answer.error_code == 0 && version >= 5 {
            self.producer = (answer.producer_id.0, answer.producer_epoch);
        }
        answer.error_code
    }
}

/// Calls a transactional API in this version.
pub fn exercise(wire: &mut Wire, key: ApiKey, version: i16, topic: &str) {
    match key {
        ApiKey::DescribeTransactions => {
            let ids = vec![TransactionalId(text("nobody"))];
            let answer =
                wire.call(version, &DescribeTransactionsRequest::default().with_transactional_ids(ids));
            assert_eq!(answer.transaction_states[0].error_code, 105);
        }
        ApiKey::ListTransactions => {
            let asked = ListTransactionsRequest::default().with_state_filters(vec![text("Sleeping")]);
            let answer = wire.call(version, &asked);
            assert_eq!((answer.error_code, answer.unknown_state_filters), (0, vec![text("Sleeping")]));
        }
        ApiKey::WriteTxnMarkers => assert_eq!(write_marker(wire, version, topic), 0),
        _ => {
            let mut producer = Producer::start(wire, &format!("{key:?}-{version}"));
            match key {
                ApiKey::AddPartitionsToTxn if version < 4 => assert_eq!(producer.add(version, topic), 0),
                ApiKey::AddPartitionsToTxn => {
                    assert_eq!(producer.add_as_broker(version, topic, true), 120);
                    assert_eq!(producer.add_as_broker(version, topic, false), 0);
                    assert_eq!(producer.add_as_broker(version, topic, true), 0);
                }
                ApiKey::AddOffsetsToTxn => assert_eq!(producer.add_offsets(version), 0),
                ApiKey::TxnOffsetCommit => {
                    let missing = producer.commit_offset(version, topic);
                    assert_eq!(missing, [48, 48, 48, 48, 120, 0][version as usize]);
                    assert_eq!(producer.add_offsets(4), 0);
                    assert_eq!(producer.commit_offset(version, topic), 0);
                }
                _ => assert_eq!(producer.add(3, topic), 0),
            }
            assert_eq!(producer.end(if key == ApiKey::EndTxn { version } else { 3 }, true), 0);
        }
    }
}

/// Writes a marker of a producer that the partition does not know.
fn write_marker(wire: &mut Wire, version: i16, topic: &str) -> i16 {
    let marker = TxnMarker {
        producer_id: 900_000,
        producer_epoch: 1,
        committed: false,
        topics: vec![(topic.to_owned(), vec![0])],
        coordinator_epoch: 0,
        transaction_version: 2,
    };
    let header = RequestHeader::default()
        .with_request_api_key(txn_markers::KEY)
        .with_request_api_version(version)
        .with_client_id(None);
    let mut frame = BytesMut::new();
    header.encode(&mut frame, 2).unwrap();
    match version {
        1 => {
            use write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
            let topic = WritableTxnMarkerTopic::default()
                .with_name(TopicName(text(topic)))
                .with_partition_indexes(vec![0]);
            let marker = WritableTxnMarker::default()
                .with_producer_id(ProducerId(marker.producer_id))
                .with_producer_epoch(1)
                .with_topics(vec![topic]);
            WriteTxnMarkersRequest::default().with_markers(vec![marker]).encode(&mut frame, 1).unwrap();
        }
        _ => frame.extend_from_slice(&txn_markers::encode(&[marker])),
    }
    wire.frame(&frame).unwrap();
    let mut answer: Bytes = wire.receive().unwrap();
    answer.advance(5);
    let answer = WriteTxnMarkersResponse::decode(&mut answer, 1).unwrap();
    answer.markers[0].topics[0].partitions[0].error_code
}
