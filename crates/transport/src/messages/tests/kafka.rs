//! Messages with the bytes that Kafka's own classes write for the same values.

use std::fmt::Debug;
use std::io::IoSlice;

use bytes::{Bytes, BytesMut};
use common::testing::bytes;
use kafka_protocol::protocol::{Decodable, Encodable, Message};
use storage::disk::{Disk, FileSlice, Open, RealDisk};
use uuid::Uuid;

use crate::messages::*;
use crate::wire::codec::{encode_around_records, encode_response};
use crate::wire::{RecordChunks, ResponseChunk, text};

const ORDERS: Uuid = Uuid::from_u64_pair(1, 2);
const RETURNS: Uuid = Uuid::from_u64_pair(3, 4);

fn orders() -> TopicName {
    TopicName(text("orders"))
}

pub(super) fn encoded(message: &impl Encodable, version: i16) -> Bytes {
    let mut buf = BytesMut::new();
    message.encode(&mut buf, version).unwrap();
    assert_eq!(message.compute_size(version).unwrap(), buf.len());
    buf.freeze()
}

/// Checks the message that `of` makes for each version. Only the newest one keeps all its fields.
fn is_encoded_as_by_kafka<M: Message + Encodable + Decodable + PartialEq + Debug>(
    name: &str,
    of: impl Fn(i16) -> M,
) {
    (M::VERSIONS.min..=M::VERSIONS.max).for_each(|version| check(name, version, &of(version)));
}

/// Checks the newest version. `wire/tests/round_trip.rs` compares all with the codec of `kafka_protocol`.
fn newest_is_encoded_as_by_kafka<M: Message + Encodable + Decodable + PartialEq + Debug>(
    name: &str,
    message: &M,
) {
    check(name, M::VERSIONS.max, message);
}

fn check<M: Message + Encodable + Decodable + PartialEq + Debug>(name: &str, version: i16, message: &M) {
    let prefix = format!("{name} {version} ");
    let line = include_str!("kafka.txt").lines().find_map(|line| line.strip_prefix(&prefix));
    let expected = Bytes::from(bytes(line.expect(&prefix)));
    assert_eq!(encoded(message, version), expected, "{prefix}");
    let decoded = M::decode(&mut expected.clone(), version).unwrap();
    assert_eq!(encoded(&decoded, version), expected, "{prefix}");
    assert!(decoded == *message || version < M::VERSIONS.max, "{decoded:?}");
}

#[test]
fn share_fetch() {
    use share_fetch_request::*;
    let batch = AcknowledgementBatch::default()
        .with_first_offset(5)
        .with_last_offset(6)
        .with_acknowledge_types(vec![1, 3]);
    let partition =
        FetchPartition::default().with_partition_index(7).with_acknowledgement_batches(vec![batch]);
    let request = ShareFetchRequest::default()
        .with_group_id(Some(GroupId(text("workers"))))
        .with_member_id(Some(text("me")))
        .with_share_session_epoch(8)
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_records(100)
        .with_batch_size(10)
        .with_share_acquire_mode(1)
        .with_topics(vec![FetchTopic::default().with_topic_id(ORDERS).with_partitions(vec![partition])])
        .with_forgotten_topics_data(vec![
            ForgottenTopic::default().with_topic_id(RETURNS).with_partitions(vec![9, 300]),
        ]);
    is_encoded_as_by_kafka("ShareFetchRequest", |version| request.clone().with_is_renew_ack(version >= 2));
}

fn fetched(records: RecordChunks) -> ShareFetchResponse {
    use share_fetch_response::*;
    let acquired = AcquiredRecords::default().with_first_offset(5).with_last_offset(6).with_delivery_count(3);
    let partition = PartitionData::default()
        .with_partition_index(7)
        .with_error_code(6)
        .with_error_message(Some(text("moved")))
        .with_acknowledge_error_code(121)
        .with_acknowledge_error_message(Some(text("expired")))
        .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(2).with_leader_epoch(11))
        .with_records(records)
        .with_acquired_records(vec![acquired]);
    let topic = ShareFetchableTopicResponse::default().with_topic_id(ORDERS).with_partitions(vec![partition]);
    let endpoint = NodeEndpoint::default()
        .with_node_id(BrokerId(2))
        .with_host(text("b.example"))
        .with_port(9092)
        .with_rack(Some(text("r1")));
    ShareFetchResponse::default()
        .with_throttle_time_ms(12)
        .with_error_code(13)
        .with_error_message(Some(text("why")))
        .with_acquisition_lock_timeout_ms(30_000)
        .with_responses(vec![topic])
        .with_node_endpoints(vec![endpoint])
}

#[test]
fn share_fetch_responses() {
    let records = RecordChunks::from(Bytes::from_static(b"records"));
    is_encoded_as_by_kafka("ShareFetchResponse", |_| fetched(records.clone()));
}

#[test]
fn records_in_segment_files_are_not_read() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealDisk.open(&dir.path().join("0.log"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(b"some records")], 0).unwrap();
    let in_file = ResponseChunk::File(FileSlice { file, at: 5, len: 7 });
    let in_memory = ResponseChunk::Bytes(Bytes::from_static(b" and more"));
    let response = fetched(RecordChunks(vec![in_file.clone(), in_memory.clone()]));
    for version in 1..=2 {
        let frame = encode_around_records(77, version, &response).unwrap();
        assert_eq!(frame.0[1..3], [in_file.clone(), in_memory.clone()]);
        let copied = encode_response(77, version, &response).unwrap();
        assert_eq!(RecordChunks(frame.0).read().unwrap(), RecordChunks(copied.0).read().unwrap());
    }
}

#[test]
fn share_acknowledge() {
    use share_acknowledge_request::*;
    let batch = AcknowledgementBatch::default()
        .with_first_offset(5)
        .with_last_offset(6)
        .with_acknowledge_types(vec![2]);
    let partition =
        AcknowledgePartition::default().with_partition_index(7).with_acknowledgement_batches(vec![batch]);
    let topic = AcknowledgeTopic::default().with_topic_id(ORDERS).with_partitions(vec![partition]);
    let request = ShareAcknowledgeRequest::default()
        .with_group_id(Some(GroupId(text("workers"))))
        .with_member_id(Some(text("me")))
        .with_share_session_epoch(8)
        .with_topics(vec![topic]);
    is_encoded_as_by_kafka("ShareAcknowledgeRequest", |version| {
        request.clone().with_is_renew_ack(version >= 2)
    });
}

#[test]
fn share_acknowledge_responses() {
    use share_acknowledge_response::*;
    let partition = PartitionData::default()
        .with_partition_index(7)
        .with_error_code(6)
        .with_error_message(Some(text("moved")))
        .with_current_leader(LeaderIdAndEpoch::default().with_leader_id(2).with_leader_epoch(11));
    let topic =
        ShareAcknowledgeTopicResponse::default().with_topic_id(ORDERS).with_partitions(vec![partition]);
    let endpoint =
        NodeEndpoint::default().with_node_id(BrokerId(2)).with_host(text("b.example")).with_port(9092);
    let response = ShareAcknowledgeResponse::default()
        .with_throttle_time_ms(12)
        .with_error_code(13)
        .with_acquisition_lock_timeout_ms(30_000)
        .with_responses(vec![topic])
        .with_node_endpoints(vec![endpoint]);
    is_encoded_as_by_kafka("ShareAcknowledgeResponse", |_| response.clone());
}

#[test]
fn describe_share_group_offsets() {
    use describe_share_group_offsets_request::*;
    let group = |name| DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(name)));
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(orders())
        .with_partitions(vec![0, 7]);
    let groups = vec![group("workers").with_topics(Some(vec![topic])), group("others").with_topics(None)];
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(groups);
    is_encoded_as_by_kafka("DescribeShareGroupOffsetsRequest", |_| request.clone());
}

#[test]
fn describe_share_group_offsets_responses() {
    use describe_share_group_offsets_response::*;
    let partition = DescribeShareGroupOffsetsResponsePartition::default()
        .with_partition_index(7)
        .with_start_offset(5)
        .with_leader_epoch(11)
        .with_lag(14)
        .with_error_code(15)
        .with_error_message(Some(text("why")));
    let topic = DescribeShareGroupOffsetsResponseTopic::default()
        .with_topic_name(orders())
        .with_topic_id(ORDERS)
        .with_partitions(vec![partition]);
    let group = DescribeShareGroupOffsetsResponseGroup::default()
        .with_group_id(GroupId(text("workers")))
        .with_topics(vec![topic])
        .with_error_code(16)
        .with_error_message(Some(text("how")));
    let response =
        DescribeShareGroupOffsetsResponse::default().with_throttle_time_ms(12).with_groups(vec![group]);
    is_encoded_as_by_kafka("DescribeShareGroupOffsetsResponse", |_| response.clone());
}

#[test]
fn list_offsets() {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    use list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse};
    let partition = ListOffsetsPartition::default()
        .with_partition_index(7)
        .with_current_leader_epoch(3)
        .with_timestamp(-6);
    let topic = ListOffsetsTopic::default().with_name(orders()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(1)
        .with_timeout_ms(500)
        .with_topics(vec![topic]);
    newest_is_encoded_as_by_kafka("ListOffsetsRequest", &request);
    let partition = ListOffsetsPartitionResponse::default()
        .with_partition_index(7)
        .with_error_code(6)
        .with_timestamp(8)
        .with_offset(9)
        .with_leader_epoch(3);
    let topic = ListOffsetsTopicResponse::default().with_name(orders()).with_partitions(vec![partition]);
    let response = ListOffsetsResponse::default().with_throttle_time_ms(12).with_topics(vec![topic]);
    newest_is_encoded_as_by_kafka("ListOffsetsResponse", &response);
}

#[test]
fn describe_log_dirs() {
    use describe_log_dirs_request::DescribableLogDirTopic;
    use describe_log_dirs_response::*;
    let asked = DescribableLogDirTopic::default().with_topic(orders()).with_partitions(vec![7]);
    let request = DescribeLogDirsRequest::default().with_topics(Some(vec![asked]));
    newest_is_encoded_as_by_kafka("DescribeLogDirsRequest", &request);
    let partition = DescribeLogDirsPartition::default()
        .with_partition_index(7)
        .with_partition_size(5)
        .with_offset_lag(4)
        .with_is_future_key(true);
    let topic = DescribeLogDirsTopic::default().with_name(orders()).with_partitions(vec![partition]);
    let dir = DescribeLogDirsResult::default()
        .with_error_code(56)
        .with_log_dir(text("/data"))
        .with_topics(vec![topic])
        .with_total_bytes(9)
        .with_usable_bytes(8)
        .with_is_cordoned(true);
    let response = DescribeLogDirsResponse::default()
        .with_throttle_time_ms(12)
        .with_error_code(13)
        .with_results(vec![dir]);
    newest_is_encoded_as_by_kafka("DescribeLogDirsResponse", &response);
}

#[test]
fn add_raft_voter() {
    use add_raft_voter_request::Listener;
    let listener =
        Listener::default().with_name(text("CONTROLLER")).with_host(text("b.example")).with_port(9093);
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(Some(text("c")))
        .with_timeout_ms(500)
        .with_voter_id(2)
        .with_voter_directory_id(ORDERS)
        .with_listeners(vec![listener])
        .with_ack_when_committed(false);
    newest_is_encoded_as_by_kafka("AddRaftVoterRequest", &request);
    let response = AddRaftVoterResponse::default()
        .with_throttle_time_ms(12)
        .with_error_code(13)
        .with_error_message(Some(text("why")));
    newest_is_encoded_as_by_kafka("AddRaftVoterResponse", &response);
}

#[test]
fn offset_commit() {
    use offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    use offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(7)
        .with_committed_offset(9)
        .with_committed_leader_epoch(3)
        .with_committed_metadata(Some(text("note")));
    let topic = OffsetCommitRequestTopic::default().with_topic_id(ORDERS).with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("readers")))
        .with_generation_id_or_member_epoch(4)
        .with_member_id(text("me"))
        .with_group_instance_id(Some(text("i")))
        .with_topics(vec![topic]);
    newest_is_encoded_as_by_kafka("OffsetCommitRequest", &request);
    let partition = OffsetCommitResponsePartition::default().with_partition_index(7).with_error_code(100);
    let topic = OffsetCommitResponseTopic::default().with_topic_id(ORDERS).with_partitions(vec![partition]);
    let response = OffsetCommitResponse::default().with_throttle_time_ms(12).with_topics(vec![topic]);
    newest_is_encoded_as_by_kafka("OffsetCommitResponse", &response);
}

#[test]
fn offset_fetch() {
    use offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
    use offset_fetch_response::*;
    let topic = OffsetFetchRequestTopics::default().with_topic_id(ORDERS).with_partition_indexes(vec![7]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(text("readers")))
        .with_member_id(Some(text("me")))
        .with_member_epoch(4)
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]).with_require_stable(true);
    newest_is_encoded_as_by_kafka("OffsetFetchRequest", &request);
    let partition = OffsetFetchResponsePartitions::default()
        .with_partition_index(7)
        .with_committed_offset(9)
        .with_committed_leader_epoch(3)
        .with_metadata(Some(text("note")))
        .with_error_code(100);
    let topic = OffsetFetchResponseTopics::default().with_topic_id(ORDERS).with_partitions(vec![partition]);
    let group = OffsetFetchResponseGroup::default()
        .with_group_id(GroupId(text("readers")))
        .with_topics(vec![topic])
        .with_error_code(16);
    let response = OffsetFetchResponse::default().with_throttle_time_ms(12).with_groups(vec![group]);
    newest_is_encoded_as_by_kafka("OffsetFetchResponse", &response);
}

#[test]
fn streams_group_heartbeat() {
    use streams_group_heartbeat_request::*;
    let setting = KeyValue::default().with_key(text("k")).with_value(text("v"));
    let info = |name: &str| {
        TopicInfo::default()
            .with_name(TopicName(text(name)))
            .with_partitions(5)
            .with_replication_factor(3)
            .with_topic_configs(vec![setting.clone()])
    };
    let group = CopartitionGroup::default()
        .with_source_topics(vec![0])
        .with_source_topic_regex(vec![1])
        .with_repartition_source_topics(vec![2]);
    let subtopology = Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![orders()])
        .with_source_topic_regex(vec![text("o.*")])
        .with_state_changelog_topics(vec![info("log")])
        .with_repartition_sink_topics(vec![TopicName(text("sink"))])
        .with_repartition_source_topics(vec![info("source")])
        .with_copartition_groups(vec![group]);
    let tasks = |at| Some(vec![TaskIds::default().with_subtopology_id(text("0")).with_partitions(vec![at])]);
    let offset = |offset| {
        Some(vec![TaskOffset::default().with_subtopology_id(text("0")).with_partition(7).with_offset(offset)])
    };
    let request = StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("counter")))
        .with_member_id(text("me"))
        .with_member_epoch(4)
        .with_endpoint_information_epoch(2)
        .with_instance_id(Some(text("i")))
        .with_rack_id(Some(text("r1")))
        .with_rebalance_timeout_ms(500)
        .with_topology(Some(Topology::default().with_epoch(6).with_subtopologies(vec![subtopology])))
        .with_active_tasks(tasks(1))
        .with_standby_tasks(tasks(2))
        .with_warmup_tasks(tasks(3))
        .with_process_id(Some(text("p")))
        .with_user_endpoint(Some(Endpoint::default().with_host(text("b.example")).with_port(50_000)))
        .with_client_tags(Some(vec![setting.clone()]))
        .with_task_offsets(offset(8))
        .with_task_end_offsets(offset(9))
        .with_shutdown_application(true);
    check("StreamsGroupHeartbeatRequest", 0, &request);
}

#[test]
fn streams_group_heartbeat_responses() {
    use streams_group_heartbeat_response::*;
    let tasks = |at| Some(vec![TaskIds::default().with_subtopology_id(text("0")).with_partitions(vec![at])]);
    let partitions = |at| vec![TopicPartition::default().with_topic(orders()).with_partitions(vec![at])];
    let endpoint = EndpointToPartitions::default()
        .with_user_endpoint(Endpoint::default().with_host(text("b.example")).with_port(50_000))
        .with_active_partitions(partitions(1))
        .with_standby_partitions(partitions(2));
    let response = StreamsGroupHeartbeatResponse::default()
        .with_throttle_time_ms(12)
        .with_error_code(13)
        .with_error_message(Some(text("why")))
        .with_member_id(text("me"))
        .with_member_epoch(4)
        .with_heartbeat_interval_ms(500)
        .with_acceptable_recovery_lag_legacy(5)
        .with_task_offset_interval_ms(6)
        .with_status(Some(vec![Status::default().with_status_code(3).with_status_detail(text("how"))]))
        .with_active_tasks(tasks(1))
        .with_standby_tasks(tasks(2))
        .with_warmup_tasks(tasks(3))
        .with_endpoint_information_epoch(2)
        .with_partitions_by_user_endpoint(Some(vec![endpoint]));
    check("StreamsGroupHeartbeatResponse", 0, &response);
}

#[test]
fn streams_group_describe() {
    use streams_group_describe_response::*;
    let request = StreamsGroupDescribeRequest::default()
        .with_group_ids(vec![GroupId(text("counter"))])
        .with_include_authorized_operations(true);
    check("StreamsGroupDescribeRequest", 0, &request);
    let setting = KeyValue::default().with_key(text("k")).with_value(text("v"));
    let info = TopicInfo::default().with_name(orders()).with_partitions(5).with_replication_factor(3);
    let info = vec![info.with_topic_configs(vec![setting.clone()])];
    let subtopology = Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![orders()])
        .with_repartition_sink_topics(vec![TopicName(text("sink"))])
        .with_state_changelog_topics(info.clone())
        .with_repartition_source_topics(info);
    let tasks = |at| vec![TaskIds::default().with_subtopology_id(text("0")).with_partitions(vec![at])];
    let offset = |offset| {
        vec![TaskOffset::default().with_subtopology_id(text("0")).with_partition(7).with_offset(offset)]
    };
    let assignment = Assignment::default()
        .with_active_tasks(tasks(1))
        .with_standby_tasks(tasks(2))
        .with_warmup_tasks(tasks(3));
    let member = Member::default()
        .with_member_id(text("me"))
        .with_member_epoch(4)
        .with_instance_id(Some(text("i")))
        .with_rack_id(Some(text("r1")))
        .with_client_id(text("c"))
        .with_client_host(text("/h"))
        .with_topology_epoch(6)
        .with_process_id(text("p"))
        .with_user_endpoint(Some(Endpoint::default().with_host(text("b.example")).with_port(50_000)))
        .with_client_tags(vec![setting])
        .with_task_offsets(offset(8))
        .with_task_end_offsets(offset(9))
        .with_assignment(assignment.clone())
        .with_target_assignment(assignment)
        .with_is_classic(true);
    let group = DescribedGroup::default()
        .with_error_code(16)
        .with_error_message(Some(text("how")))
        .with_group_id(GroupId(text("counter")))
        .with_group_state(text("Stable"))
        .with_group_epoch(5)
        .with_assignment_epoch(4)
        .with_topology(Some(Topology::default().with_epoch(6).with_subtopologies(Some(vec![subtopology]))))
        .with_members(vec![member])
        .with_authorized_operations(7);
    let response = StreamsGroupDescribeResponse::default().with_throttle_time_ms(12).with_groups(vec![group]);
    check("StreamsGroupDescribeResponse", 0, &response);
}
