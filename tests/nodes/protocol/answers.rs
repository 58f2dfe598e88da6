//! Single responses over a socket, where Kafka's response is known and a wrong one misleads a client.

use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::wire::{Wire, batch, batch_of, text};
use transport::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use transport::messages::describe_configs_request::DescribeConfigsResource;
use transport::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use transport::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use transport::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use transport::messages::metadata_request::MetadataRequestTopic;
use transport::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use transport::messages::produce_request::{PartitionProduceData, TopicProduceData};
use transport::messages::*;

const TOPIC: &str = "answered";

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const NOT_COORDINATOR: i16 = 16;
const INVALID_REQUIRED_ACKS: i16 = 21;
const INCONSISTENT_GROUP_PROTOCOL: i16 = 23;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const UNSUPPORTED_VERSION: i16 = 35;
const UNKNOWN_TOPIC_ID: i16 = 100;
const INVALID_REQUEST: i16 = 42;
const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
const UNSUPPORTED_ENDPOINT_TYPE: i16 = 115;

fn start(overrides: &[(&str, &str)]) -> (Broker, Wire, uuid::Uuid) {
    let broker = Broker::start(overrides);
    let mut wire = Wire::connect(&broker.address());
    let id = wire.create_topic(TOPIC, 1);
    (broker, wire, id)
}

fn name(topic: &str) -> TopicName {
    TopicName(text(topic))
}

#[test]
fn metadata_before_version_12_rejects_topic_ids() {
    let (_broker, mut wire, id) = start(&[]);
    let named = MetadataRequestTopic::default().with_name(Some(name(TOPIC)));
    let nameless = MetadataRequestTopic::default().with_name(None);
    for version in [10, 11] {
        for odd in [named.clone().with_topic_id(id), nameless.clone(), nameless.clone().with_topic_id(id)] {
            let request = MetadataRequest::default().with_topics(Some(vec![named.clone(), odd]));
            let answer = wire.call(version, &request);
            let codes: Vec<i16> = answer.topics.iter().map(|topic| topic.error_code).collect();
            assert_eq!((codes, answer.brokers.len()), (vec![INVALID_REQUEST; 2], 0));
        }
    }
    let by_id = MetadataRequest::default().with_topics(Some(vec![nameless.with_topic_id(id)]));
    assert_eq!(wire.call(12, &by_id).topics[0].error_code, 0);
}

#[test]
fn an_invalid_cursor_is_refused() {
    let (_broker, mut wire, _) = start(&[]);
    assert_eq!(describe_from(&mut wire, TOPIC, 0), [0]);
    assert_eq!(describe_from(&mut wire, TOPIC, -1), [INVALID_REQUEST]);
    assert_eq!(describe_from(&mut wire, "another", 0), [INVALID_REQUEST]);
}

/// Describes the partitions of `TOPIC` from a cursor on. Returns the error code of each topic in the response.
fn describe_from(wire: &mut Wire, topic: &str, partition: i32) -> Vec<i16> {
    let cursor = Cursor::default().with_topic_name(name(topic)).with_partition_index(partition);
    let request = DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(name(TOPIC))])
        .with_response_partition_limit(10)
        .with_cursor(Some(cursor));
    let answer = wire.call(0, &request);
    answer.topics.iter().map(|topic| topic.error_code).collect()
}

#[test]
fn group_and_client_metrics_configs_need_a_resource_name() {
    let (_broker, mut wire, _) = start(&[]);
    for kind in [16, 32] {
        let asked = DescribeConfigsResource::default().with_resource_type(kind).with_configuration_keys(None);
        let answer = wire.call(4, &DescribeConfigsRequest::default().with_resources(vec![asked]));
        assert_eq!(answer.results[0].error_code, INVALID_REQUEST, "type {kind}");
    }
    let all = wire.call(1, &ListConfigResourcesRequest::default());
    let mut kinds: Vec<i8> = all.config_resources.iter().map(|resource| resource.resource_type).collect();
    kinds.sort();
    assert_eq!(kinds, [2, 4, 8], "topic, broker, broker logger");
}

#[test]
fn an_endpoint_type_is_mismatched_or_unsupported() {
    let (_broker, mut wire, _) = start(&[]);
    let cases = [
        (0, UNSUPPORTED_ENDPOINT_TYPE),
        (1, 0),
        (2, MISMATCHED_ENDPOINT_TYPE),
        (3, UNSUPPORTED_ENDPOINT_TYPE),
    ];
    for (endpoint, expected) in cases {
        let answer = wire.call(1, &DescribeClusterRequest::default().with_endpoint_type(endpoint));
        assert_eq!(answer.error_code, expected, "type {endpoint}");
    }
}

#[test]
fn a_producer_id_needs_its_epoch() {
    let (_broker, mut wire, _) = start(&[]);
    for (id, epoch, expected) in [(-1, -1, 0), (5, -1, INVALID_REQUEST), (-1, 5, INVALID_REQUEST), (5, 5, 0)]
    {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id(ProducerId(id))
            .with_producer_epoch(epoch);
        assert_eq!(wire.call(4, &request).error_code, expected, "id {id}, epoch {epoch}");
    }
}

#[test]
fn unknown_offsets_and_epochs_are_minus_one() {
    let (_broker, mut wire, _) = start(&[]);
    (0..2).for_each(|offset| assert_eq!(wire.produce(TOPIC, 0, batch()).unwrap(), offset));
    let partition = delete_records_request::DeleteRecordsPartition::default().with_offset(1);
    let asked = delete_records_request::DeleteRecordsTopic::default()
        .with_name(name(TOPIC))
        .with_partitions(vec![partition]);
    wire.call(2, &DeleteRecordsRequest::default().with_topics(vec![asked]));

    let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(-1);
    let asked = OffsetForLeaderTopic::default().with_topic(name(TOPIC)).with_partitions(vec![partition]);
    let answer = wire.call(4, &OffsetForLeaderEpochRequest::default().with_topics(vec![asked]));
    let end = &answer.topics[0].partitions[0];
    assert_eq!((end.error_code, end.leader_epoch, end.end_offset), (0, -1, -1));

    // The last tiered record, and the first one that is not tiered yet.
    for (timestamp, since) in [(-5, 9), (-6, 11)] {
        let asked = ListOffsetsPartition::default().with_timestamp(timestamp);
        let asked = ListOffsetsTopic::default().with_name(name(TOPIC)).with_partitions(vec![asked]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked]);
        for (version, expected) in [(since - 1, UNSUPPORTED_VERSION), (since, 0)] {
            let answer = wire.call(version, &request);
            let found = &answer.topics[0].partitions[0];
            assert_eq!((found.error_code, found.offset, found.leader_epoch), (expected, -1, -1));
        }
    }
}

#[test]
fn invalid_acks_are_reported_only_for_existing_partitions() {
    let (_broker, mut wire, _) = start(&[]);
    for (topic, partition, expected) in [
        (TOPIC, 0, INVALID_REQUIRED_ACKS),
        (TOPIC, 7, UNKNOWN_TOPIC_OR_PARTITION),
        ("missing", 0, UNKNOWN_TOPIC_OR_PARTITION),
    ] {
        let data = PartitionProduceData::default().with_index(partition).with_records(Some(batch()));
        let data = TopicProduceData::default().with_name(name(topic)).with_partition_data(vec![data]);
        let answer = wire.call(9, &ProduceRequest::default().with_acks(2).with_topic_data(vec![data]));
        let code = answer.responses[0].partition_responses[0].error_code;
        assert_eq!(code, expected, "{topic}/{partition}");
    }
}

#[test]
fn sync_group_needs_both_protocol_type_and_name() {
    let (_broker, mut wire, _) = start(&[]);
    let request = SyncGroupRequest::default().with_group_id(GroupId(text("g"))).with_member_id(text("m"));
    for half in [
        request.clone(),
        request.clone().with_protocol_type(Some(text("consumer"))),
        request.clone().with_protocol_name(Some(text("range"))),
    ] {
        assert_eq!(wire.call(5, &half).error_code, INCONSISTENT_GROUP_PROTOCOL);
    }
}

#[test]
fn validate_only_returns_the_requested_configs() {
    let (_broker, mut wire, _) = start(&[]);
    let value =
        CreatableTopicConfig::default().with_name(text("retention.ms")).with_value(Some(text("123456")));
    let wanted = CreatableTopic::default()
        .with_name(name("not-made"))
        .with_num_partitions(3)
        .with_replication_factor(1)
        .with_configs(vec![value]);
    let request = CreateTopicsRequest::default().with_topics(vec![wanted]).with_validate_only(true);
    let answer = wire.call(7, &request);
    let topic = &answer.topics[0];
    assert_eq!((topic.error_code, topic.num_partitions), (0, 3));
    let configs = topic.configs.as_ref().unwrap();
    let reported = configs.iter().find(|config| config.name.as_str() == "retention.ms").unwrap();
    assert_eq!((reported.value.as_deref(), reported.config_source), (Some("123456"), 1));
}

/// The fetch waits without a time limit for bytes that exist. If it waited for more, the test would time out.
#[test]
fn a_fetch_does_not_wait_for_bytes_that_it_cannot_return() {
    let (_broker, mut wire, _) = start(&[("log.segment.bytes", "1048576")]);
    let value = vec![7; 300_000];
    (0..5).for_each(|offset| assert_eq!(wire.produce(TOPIC, 0, batch_of(&value)).unwrap(), offset));
    let whole = 1 << 30;
    let in_segment = 3 * 300_000..4 * 300_000;
    assert!(
        in_segment.contains(&fetched_bytes(&mut wire, 0, whole, whole)),
        "expected the rest of the first segment"
    );
    assert!(
        (300_000..2 * 300_000).contains(&fetched_bytes(&mut wire, 3, whole, 350_000)),
        "expected a full response"
    );
}

/// Fetches without a time limit. Returns the size of the records.
fn fetched_bytes(wire: &mut Wire, offset: i64, min_bytes: i32, max_bytes: i32) -> usize {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1 << 30);
    let asked = FetchTopic::default().with_topic(name(TOPIC)).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_max_wait_ms(i32::MAX)
        .with_min_bytes(min_bytes)
        .with_max_bytes(max_bytes)
        .with_topics(vec![asked]);
    let answer = wire.call(11, &request);
    answer.responses[0].partitions[0].records.as_ref().map_or(0, |records| records.len())
}

#[test]
fn follower_fetches_need_the_inter_broker_listener() {
    let port = Port::reserve();
    let own = Port::reserve();
    let clients = format!("127.0.0.1:{}", port.number());
    let brokers = format!("127.0.0.1:{}", own.number());
    let mut broker = Broker::prepare(
        port,
        vec![
            format!("listeners=CLIENTS://{clients},BROKERS://{brokers}"),
            "listener.security.protocol.map=CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT".into(),
            "inter.broker.listener.name=BROKERS".into(),
        ],
    );
    broker.restart();
    let id = Wire::connect(&clients).create_topic(TOPIC, 1);
    let partition = FetchPartition::default().with_current_leader_epoch(0).with_log_start_offset(0);
    let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![partition]);
    let state = ReplicaState::default().with_replica_id(BrokerId(2)).with_replica_epoch(1);
    let request = FetchRequest::default().with_replica_state(state).with_topics(vec![topic]);
    for (address, code) in [(&clients, TOPIC_AUTHORIZATION_FAILED), (&brokers, NOT_LEADER_OR_FOLLOWER)] {
        let answer = Wire::connect(address).call(17, &request);
        assert_eq!(answer.responses[0].partitions[0].error_code, code, "{address}");
    }
}

#[test]
fn join_group_fails_without_an_offsets_topic() {
    let (_broker, mut wire, _) = start(&[]);
    let join = JoinGroupRequest::default().with_group_id(GroupId(text("g"))).with_session_timeout_ms(10_000);
    assert_eq!(wire.call(0, &join).error_code, NOT_COORDINATOR);
}

#[test]
fn successful_results_have_no_error_message() {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let (_broker, mut wire, _) = start(&[]);
    for version in [2, 7] {
        let wanted = CreatableTopic::default()
            .with_name(name(&format!("made-{version}")))
            .with_num_partitions(1)
            .with_replication_factor(1);
        let made = wire.call(version, &CreateTopicsRequest::default().with_topics(vec![wanted]));
        assert_eq!((made.topics[0].error_code, made.topics[0].error_message.as_deref()), (0, None));
    }
    let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1)]));
    let asked = ReassignableTopic::default().with_name(name(TOPIC)).with_partitions(vec![partition]);
    let moved = wire.call(0, &AlterPartitionReassignmentsRequest::default().with_topics(vec![asked]));
    assert_eq!((moved.error_code, moved.error_message), (0, None));
    assert_eq!(moved.responses[0].partitions[0].error_message, None);
    let under_way = wire.call(0, &ListPartitionReassignmentsRequest::default().with_topics(None));
    assert_eq!((under_way.error_code, under_way.error_message), (0, None));
}

#[test]
fn a_repeated_config_resource_is_described_for_each_set_of_keys() {
    let (_broker, mut wire, _) = start(&[]);
    let asked = ["retention.ms", "segment.ms"].map(|key| {
        DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(TOPIC))
            .with_configuration_keys(Some(vec![text(key)]))
    });
    let answer = wire.call(4, &DescribeConfigsRequest::default().with_resources(asked.to_vec()));
    let keys: Vec<&str> = answer.results.iter().map(|result| result.configs[0].name.as_str()).collect();
    assert_eq!(keys, ["retention.ms", "segment.ms"]);
}

#[test]
fn an_invalid_topic_name_fails_only_its_own_part_of_a_fetch() {
    let (_broker, mut wire, _) = start(&[]);
    wire.produce(TOPIC, 0, batch()).unwrap();
    let asked = ["a b", TOPIC].map(|topic| {
        let partition = FetchPartition::default().with_partition_max_bytes(1000);
        FetchTopic::default().with_topic(name(topic)).with_partitions(vec![partition])
    });
    for version in [4, 12] {
        let request = FetchRequest::default().with_max_bytes(1000).with_topics(asked.to_vec());
        let mut topics = wire.call(version, &request).responses;
        topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        let reported = topics.iter().map(|topic| {
            let partition = &topic.partitions[0];
            (partition.error_code, partition.records.as_ref().is_some_and(|records| !records.is_empty()))
        });
        assert!(
            reported.eq([(UNKNOWN_TOPIC_OR_PARTITION, false), (0, true)]),
            "version {version}: {topics:?}"
        );
    }
}

#[test]
fn a_fetch_session_reports_a_deleted_topic_as_unknown() {
    use delete_topics_request::DeleteTopicState;
    let (_broker, mut wire, id) = start(&[]);
    let asked = |id| {
        let partition = FetchPartition::default().with_partition_max_bytes(1000);
        FetchTopic::default().with_topic_id(id).with_partitions(vec![partition])
    };
    let request = FetchRequest::default().with_max_bytes(1000).with_session_epoch(0);
    let first = wire.call(17, &request.with_topics(vec![asked(id), asked(uuid::Uuid::from_u128(7))]));
    let codes = |answer: &FetchResponse| {
        answer.responses.iter().map(|topic| topic.partitions[0].error_code).collect::<Vec<_>>()
    };
    assert_eq!(codes(&first), [0, UNKNOWN_TOPIC_ID]);
    let delete = DeleteTopicState::default().with_name(Some(name(TOPIC)));
    wire.call(6, &DeleteTopicsRequest::default().with_topics(vec![delete]).with_timeout_ms(30_000));
    let next =
        FetchRequest::default().with_max_bytes(1000).with_session_id(first.session_id).with_session_epoch(1);
    assert_eq!(codes(&wire.call(17, &next)), [UNKNOWN_TOPIC_OR_PARTITION, UNKNOWN_TOPIC_ID]);
}

#[test]
fn coordinator_topics_are_internal() {
    let (_broker, mut wire, _) = start(&[]);
    let topics = [TOPIC, "__consumer_offsets", "__transaction_state", "__share_group_state"];
    let asked = topics.map(|topic| MetadataRequestTopic::default().with_name(Some(name(topic))));
    let request = MetadataRequest::default().with_topics(Some(asked.to_vec()));
    let answer = wire.call(9, &request.with_allow_auto_topic_creation(false));
    let internal: Vec<bool> = answer.topics.iter().map(|topic| topic.is_internal).collect();
    assert_eq!(internal, [false, true, true, true]);
}
