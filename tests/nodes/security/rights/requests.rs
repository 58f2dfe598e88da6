//! The requests, in the newest version that both brokers have unless noted.

use crate::support::process::{NOT_YET, poll};
use crate::support::wire::{Wire, batch, bytes_of, producing, text, timestamp};
use bytes::Bytes;
use drave::api::ROUTES;
use kafka_protocol::protocol::Request;
use std::collections::BTreeSet;
use std::fmt::Debug;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use transport::messages::*;
use uuid::Uuid;

/// Exists. Names of other resources do not.
pub const TOPIC: &str = "orders";
const GROUP: &str = "readers";
/// A share group with a member.
const WORKERS: &str = "workers";
/// A share group without members.
const IDLE_WORKERS: &str = "idle-workers";
/// A streams group.
const APPLICATION: &str = "word-counts";
const TRANSACTION: &str = "payments";
const ABSENT: &str = "absent";

/// A request as one user; returns its result.
type Call = Box<dyn Fn(&mut Wire) -> String>;

/// The state before the first request.
pub struct Setup {
    topic_id: Uuid,
    /// The HMAC of a delegation token of another user.
    token: Bytes,
}

impl Setup {
    pub fn create(admin: &mut Wire) -> Setup {
        let topic_id = admin.create_topic(TOPIC, 1);
        let coordinators = [find_coordinator(0, GROUP), find_coordinator(1, TRANSACTION)];
        let records = [offset_commit(TOPIC, GROUP), init_producer_id(Some(TRANSACTION))];
        for call in coordinators.into_iter().chain(records) {
            assert_eq!(call(admin), "0");
        }
        let has_partitions = poll(|| {
            let joined =
                admin.call(newest::<ShareGroupHeartbeatRequest>(), &share_group_heartbeat(WORKERS, TOPIC));
            joined.assignment.filter(|assigned| !assigned.topic_partitions.is_empty())
        });
        has_partitions.expect("an assignment");
        let token = admin.call(newest::<CreateDelegationTokenRequest>(), &token_of(ABSENT));
        assert_eq!(token.error_code, 0);
        Setup { topic_id, token: token.hmac }
    }
}

fn topic(name: &str) -> TopicName {
    TopicName(text(name))
}

/// The APIs to which Kafka 4.4 has added one version.
const RAISED_IN_4_4: [i16; 4] = [
    DeleteGroupsRequest::KEY,
    TxnOffsetCommitRequest::KEY,
    StreamsGroupHeartbeatRequest::KEY,
    StreamsGroupDescribeRequest::KEY,
];

fn newest<R: Request>() -> i16 {
    let served = ROUTES.iter().find(|route| route.key == R::KEY).expect("the API is served").max;
    served - i16::from(RAISED_IN_4_4.contains(&R::KEY))
}

/// All error codes in a response.
fn codes(response: &impl Debug) -> BTreeSet<i16> {
    let text = format!("{response:?}");
    let found = text.split("error_code: ").skip(1);
    found.map(|rest| rest.split([',', ' ', '}']).next().unwrap_or_default().parse().unwrap()).collect()
}

fn ask<R: Request + 'static>(version: i16, request: R) -> Call
where
    R::Response: Debug,
{
    Box::new(move |wire| {
        let mut codes = || codes(&wire.call(version, &request));
        let done = |codes: &BTreeSet<i16>| !codes.iter().any(|code| NOT_YET.contains(code));
        let codes = poll(|| Some(codes()).filter(done));
        let codes = codes.unwrap_or_else(|| panic!("API {}: the coordinator does not start", R::KEY));
        codes.iter().map(i16::to_string).collect::<Vec<_>>().join(" ")
    })
}

fn call<R: Request + 'static>(request: R) -> Call
where
    R::Response: Debug,
{
    ask(newest::<R>(), request)
}

/// A list, whose result also tells whether it names `resource`.
fn list<R: Request + 'static>(request: R, resource: &'static str) -> Call
where
    R::Response: Debug,
{
    Box::new(move |wire| {
        let response = wire.call(newest::<R>(), &request);
        let is_listed = format!("{response:?}").contains(&format!("\"{resource}\""));
        let codes: Vec<_> = codes(&response).iter().map(i16::to_string).collect();
        format!("{} {}", codes.join(" "), if is_listed { "listed" } else { "hidden" }).trim().to_owned()
    })
}

pub fn all(setup: &Setup) -> Vec<(&'static str, Call)> {
    let id = setup.topic_id;
    let mut all = vec![];
    all.extend(records(id));
    all.extend(topics(id));
    all.extend(groups(id));
    all.extend(share_groups());
    all.extend(streams_groups());
    all.extend(transactions());
    all.extend(configurations());
    all.extend(cluster());
    all.extend(tokens(&setup.token));
    all
}

/// The requests that Kafka 4.3.1 does not have.
pub fn of_kafka_4_4(setup: &Setup) -> Vec<(&'static str, Call)> {
    use txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
    let commit = |id| {
        let partitions = vec![TxnOffsetCommitRequestPartition::default()];
        let asked = TxnOffsetCommitRequestTopic::default().with_topic_id(id).with_partitions(partitions);
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId(text(TRANSACTION)))
            .with_group_id(GroupId(text(GROUP)))
            .with_producer_id(ProducerId(1 << 40));
        ask(6, request.with_topics(vec![asked]))
    };
    let update =
        StreamsGroupTopologyDescriptionUpdateRequest::default().with_group_id(GroupId(text(APPLICATION)));
    vec![
        ("TxnOffsetCommit by id", commit(setup.topic_id)),
        ("TxnOffsetCommit by an unknown id", commit(Uuid::max())),
        ("StreamsGroupTopologyDescriptionUpdate", call(update)),
        ("UnregisterController", call(UnregisterControllerRequest::default().with_controller_id(99))),
    ]
}

fn records(id: Uuid) -> Vec<(&'static str, Call)> {
    vec![
        ("Produce", ask(12, producing(TOPIC, 0, batch()))),
        ("Produce to an absent topic", ask(12, producing(ABSENT, 0, batch()))),
        ("Produce by id", call(produce_by_id(id))),
        ("Produce by an unknown id", call(produce_by_id(Uuid::from_u128(7)))),
        ("Produce with an unused transactional id", ask(12, produce_transactional(batch()))),
        ("Produce in a transaction", {
            let fields = ProducerFields { id: 1 << 40, epoch: 0, base_sequence: 0 };
            let mut batch = BatchBuilder::new(Compression::NONE).producer(fields).transactional();
            batch.push(timestamp(), None, Some(b"value"), &[]);
            ask(12, produce_transactional(bytes_of(&batch.finish().unwrap())))
        }),
        ("Fetch", ask(12, fetch(Some(TOPIC), Uuid::nil(), -1))),
        ("Fetch from an absent topic", ask(12, fetch(Some(ABSENT), Uuid::nil(), -1))),
        ("Fetch by id", call(fetch(None, id, -1))),
        ("Fetch by an unknown id", call(fetch(None, Uuid::from_u128(7), -1))),
        ("Fetch as a follower", ask(12, fetch(Some(TOPIC), Uuid::nil(), 2))),
        ("ShareFetch", call(share_fetch(id))),
        ("ShareAcknowledge without a session", call(share_acknowledge(id))),
        ("ListOffsets", call(list_offsets(TOPIC))),
        ("ListOffsets of an absent topic", call(list_offsets(ABSENT))),
        ("OffsetForLeaderEpoch", call(leader_epoch(TOPIC))),
        ("OffsetForLeaderEpoch of an absent topic", call(leader_epoch(ABSENT))),
        ("DeleteRecords", call(delete_records(TOPIC))),
        ("DeleteRecords of an absent topic", call(delete_records(ABSENT))),
        ("DescribeProducers", call(describe_producers(TOPIC))),
        ("DescribeProducers of an absent topic", call(describe_producers(ABSENT))),
    ]
}

fn produce_transactional(records: Bytes) -> ProduceRequest {
    producing(TOPIC, 0, records).with_transactional_id(Some(TransactionalId(text(TRANSACTION))))
}

fn produce_by_id(id: Uuid) -> ProduceRequest {
    let mut request = producing("", 0, batch());
    request.topic_data[0].topic_id = id;
    request
}

/// Opens a session without taking records.
fn share_fetch(id: Uuid) -> ShareFetchRequest {
    use share_fetch_request::{FetchPartition, FetchTopic};
    let asked = FetchTopic::default().with_topic_id(id).with_partitions(vec![FetchPartition::default()]);
    let request = ShareFetchRequest::default().with_group_id(Some(GroupId(text("workers"))));
    request.with_member_id(Some(text("fetcher"))).with_max_bytes(0).with_topics(vec![asked])
}

fn share_acknowledge(id: Uuid) -> ShareAcknowledgeRequest {
    use share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
    let partitions = vec![AcknowledgePartition::default()];
    let asked = AcknowledgeTopic::default().with_topic_id(id).with_partitions(partitions);
    let request = ShareAcknowledgeRequest::default().with_group_id(Some(GroupId(text("workers"))));
    request.with_member_id(Some(text("unknown"))).with_share_session_epoch(1).with_topics(vec![asked])
}

fn fetch(name: Option<&str>, id: Uuid, replica: i32) -> FetchRequest {
    use fetch_request::{FetchPartition, FetchTopic};
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20).with_current_leader_epoch(-1);
    let asked = FetchTopic::default().with_partitions(vec![partition]).with_topic_id(id);
    let asked = asked.with_topic(topic(name.unwrap_or_default()));
    let request = FetchRequest::default().with_max_bytes(1 << 20).with_session_epoch(-1);
    let request = request.with_topics(vec![asked]);
    if name.is_some() { request.with_replica_id(BrokerId(replica)) } else { request }
}

fn list_offsets(name: &str) -> ListOffsetsRequest {
    use list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
    let partition = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(-1);
    let asked = ListOffsetsTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![asked])
}

fn leader_epoch(name: &str) -> OffsetForLeaderEpochRequest {
    use offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
    let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(-1);
    let asked = OffsetForLeaderTopic::default().with_topic(topic(name)).with_partitions(vec![partition]);
    OffsetForLeaderEpochRequest::default().with_replica_id(BrokerId(-2)).with_topics(vec![asked])
}

fn delete_records(name: &str) -> DeleteRecordsRequest {
    use delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let partitions = vec![DeleteRecordsPartition::default()];
    let asked = DeleteRecordsTopic::default().with_name(topic(name)).with_partitions(partitions);
    DeleteRecordsRequest::default().with_topics(vec![asked]).with_timeout_ms(5_000)
}

fn describe_producers(name: &str) -> DescribeProducersRequest {
    let asked = describe_producers_request::TopicRequest::default().with_name(topic(name));
    DescribeProducersRequest::default().with_topics(vec![asked.with_partition_indexes(vec![0])])
}

fn topics(id: Uuid) -> Vec<(&'static str, Call)> {
    use metadata_request::MetadataRequestTopic;
    let metadata = |name: Option<&str>, id| {
        let asked = MetadataRequestTopic::default().with_name(name.map(topic)).with_topic_id(id);
        call(MetadataRequest::default().with_topics(Some(vec![asked])))
    };
    let delete = |name: Option<&str>, id| {
        let wanted = delete_topics_request::DeleteTopicState::default().with_topic_id(id);
        let wanted = wanted.with_name(name.map(topic));
        call(DeleteTopicsRequest::default().with_topics(vec![wanted]).with_timeout_ms(5_000))
    };
    vec![
        ("Metadata", metadata(Some(TOPIC), Uuid::nil())),
        ("Metadata of an absent topic", metadata(Some(ABSENT), Uuid::nil())),
        ("Metadata by id", metadata(None, id)),
        ("Metadata by an unknown id", metadata(None, Uuid::from_u128(7))),
        ("Metadata of all topics", list(MetadataRequest::default().with_topics(None), TOPIC)),
        ("DescribeTopicPartitions", call(describe_topic_partitions(TOPIC))),
        ("DescribeTopicPartitions of an absent topic", call(describe_topic_partitions(ABSENT))),
        ("CreateTopics", call(create_topics(ABSENT))),
        ("CreateTopics with a used name", call(create_topics(TOPIC))),
        ("CreatePartitions", call(create_partitions(TOPIC))),
        ("CreatePartitions of an absent topic", call(create_partitions(ABSENT))),
        ("DeleteTopics of an absent topic", delete(Some(ABSENT), Uuid::nil())),
        ("DeleteTopics by an unknown id", delete(None, Uuid::from_u128(7))),
    ]
}

fn create_topics(name: &str) -> CreateTopicsRequest {
    let wanted = create_topics_request::CreatableTopic::default()
        .with_name(topic(name))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![wanted]);
    request.with_timeout_ms(5_000).with_validate_only(true)
}

fn create_partitions(name: &str) -> CreatePartitionsRequest {
    let wanted = create_partitions_request::CreatePartitionsTopic::default();
    let wanted = wanted.with_name(topic(name)).with_count(2);
    let request = CreatePartitionsRequest::default().with_topics(vec![wanted]);
    request.with_timeout_ms(5_000).with_validate_only(true)
}

fn describe_topic_partitions(name: &str) -> DescribeTopicPartitionsRequest {
    let asked = describe_topic_partitions_request::TopicRequest::default().with_name(topic(name));
    DescribeTopicPartitionsRequest::default().with_topics(vec![asked]).with_response_partition_limit(9)
}

fn offset_commit(name: &str, group: &str) -> Call {
    use offset_commit_request::OffsetCommitRequestTopic;
    ask(9, commit_request(OffsetCommitRequestTopic::default().with_name(topic(name)), group))
}

fn offset_commit_by_id(id: Uuid) -> Call {
    use offset_commit_request::OffsetCommitRequestTopic;
    call(commit_request(OffsetCommitRequestTopic::default().with_topic_id(id), GROUP))
}

fn commit_request(
    asked: offset_commit_request::OffsetCommitRequestTopic,
    group: &str,
) -> OffsetCommitRequest {
    use offset_commit_request::OffsetCommitRequestPartition;
    let partition = OffsetCommitRequestPartition::default().with_committed_leader_epoch(-1);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text(group)));
    let asked = asked.with_partitions(vec![partition]);
    request.with_generation_id_or_member_epoch(-1).with_topics(vec![asked])
}

fn find_coordinator(kind: i8, key: &str) -> Call {
    let request = FindCoordinatorRequest::default().with_key_type(kind);
    call(request.with_coordinator_keys(vec![text(key)]))
}

fn groups(id: Uuid) -> Vec<(&'static str, Call)> {
    let group = || GroupId(text(GROUP));
    let join = {
        use join_group_request::JoinGroupRequestProtocol;
        let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
        let request = JoinGroupRequest::default().with_group_id(group()).with_protocol_type(text("consumer"));
        request
            .with_session_timeout_ms(30_000)
            .with_rebalance_timeout_ms(30_000)
            .with_protocols(vec![protocol])
    };
    let consumers = vec![GroupId(text("consumers"))];
    let describe = |name| call(DescribeGroupsRequest::default().with_groups(vec![GroupId(text(name))]));
    let member = text("unknown");
    vec![
        ("FindCoordinator of a group", find_coordinator(0, GROUP)),
        ("FindCoordinator of a transaction", find_coordinator(1, TRANSACTION)),
        ("OffsetCommit", offset_commit(TOPIC, GROUP)),
        ("OffsetCommit for an absent topic", offset_commit(ABSENT, GROUP)),
        ("OffsetCommit by id", offset_commit_by_id(id)),
        ("OffsetCommit by an unknown id", offset_commit_by_id(Uuid::from_u128(7))),
        ("OffsetFetch", ask(9, offset_fetch(Some(TOPIC)))),
        ("OffsetFetch for an absent topic", ask(9, offset_fetch(Some(ABSENT)))),
        ("OffsetFetch by id", call(offset_fetch_by_id(id))),
        ("OffsetFetch by an unknown id", call(offset_fetch_by_id(Uuid::from_u128(7)))),
        ("OffsetFetch of all topics", {
            Box::new(move |wire| {
                let response = wire.call(9, &offset_fetch(None));
                let codes = codes(&response);
                let text = format!("{response:?}");
                let place = if text.contains(&format!("\"{TOPIC}\"")) { "listed" } else { "hidden" };
                format!("{} {place}", codes.iter().map(i16::to_string).collect::<Vec<_>>().join(" "))
            })
        }),
        ("ConsumerGroupHeartbeat", call(consumer_group_heartbeat("consumers", TOPIC))),
        (
            "ConsumerGroupHeartbeat for an absent topic",
            call(consumer_group_heartbeat("early-consumers", ABSENT)),
        ),
        ("ConsumerGroupDescribe", call(ConsumerGroupDescribeRequest::default().with_group_ids(consumers))),
        ("JoinGroup", call(join)),
        ("SyncGroup", {
            let request = SyncGroupRequest::default().with_group_id(group()).with_member_id(member.clone());
            call(request.with_protocol_type(Some(text("consumer"))).with_protocol_name(Some(text("range"))))
        }),
        (
            "Heartbeat",
            call(HeartbeatRequest::default().with_group_id(group()).with_member_id(member.clone())),
        ),
        ("LeaveGroup", {
            let leaves = leave_group_request::MemberIdentity::default().with_member_id(member);
            call(LeaveGroupRequest::default().with_group_id(group()).with_members(vec![leaves]))
        }),
        ("DescribeGroups", describe(GROUP)),
        ("DescribeGroups with an absent group", describe(ABSENT)),
        ("ListGroups", list(ListGroupsRequest::default(), GROUP)),
        ("DeleteGroups with an absent group", {
            call(DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(ABSENT))]))
        }),
        ("OffsetDelete", call(offset_delete(TOPIC))),
        ("OffsetDelete for an absent topic", call(offset_delete(ABSENT))),
    ]
}

fn share_groups() -> Vec<(&'static str, Call)> {
    let describe =
        |name| call(ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(name))]));
    vec![
        ("ShareGroupHeartbeat", call(share_group_heartbeat(WORKERS, TOPIC))),
        ("ShareGroupHeartbeat for an absent topic", call(share_group_heartbeat("early-workers", ABSENT))),
        ("ShareGroupDescribe", describe(WORKERS)),
        ("ShareGroupDescribe with an absent group", describe(ABSENT)),
        ("AlterShareGroupOffsets", call(alter_share_offsets(TOPIC))),
        ("AlterShareGroupOffsets for an absent topic", call(alter_share_offsets(ABSENT))),
        ("DescribeShareGroupOffsets", call(describe_share_offsets(Some(TOPIC)))),
        ("DescribeShareGroupOffsets for an absent topic", call(describe_share_offsets(Some(ABSENT)))),
        ("DescribeShareGroupOffsets of all topics", list(describe_share_offsets(None), TOPIC)),
        ("DeleteShareGroupOffsets for an absent topic", {
            let asked = delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic::default();
            let asked = asked.with_topic_name(topic(ABSENT));
            let request =
                DeleteShareGroupOffsetsRequest::default().with_group_id(GroupId(text(IDLE_WORKERS)));
            call(request.with_topics(vec![asked]))
        }),
    ]
}

fn streams_groups() -> Vec<(&'static str, Call)> {
    let describe =
        |name| call(StreamsGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(name))]));
    vec![
        ("StreamsGroupHeartbeat", call(streams_group_heartbeat(APPLICATION, TOPIC))),
        ("StreamsGroupHeartbeat for an absent topic", call(streams_group_heartbeat("early", ABSENT))),
        ("StreamsGroupDescribe", describe(APPLICATION)),
        ("StreamsGroupDescribe with an absent group", describe(ABSENT)),
    ]
}

/// A member joins, whose only subtopology reads this topic.
fn streams_group_heartbeat(group: &str, name: &str) -> StreamsGroupHeartbeatRequest {
    use streams_group_heartbeat_request::{Subtopology, Topology};
    let subtopology = Subtopology::default().with_subtopology_id(text("0"));
    let topology =
        Topology::default().with_subtopologies(vec![subtopology.with_source_topics(vec![topic(name)])]);
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_topology(Some(topology))
        .with_active_tasks(Some(vec![]))
        .with_standby_tasks(Some(vec![]))
        .with_warmup_tasks(Some(vec![]))
        .with_process_id(Some(text("process")))
        .with_client_tags(Some(vec![]))
}

pub fn share_group_heartbeat(group: &str, name: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("member"))
        .with_subscribed_topic_names(Some(vec![topic(name)]))
}

fn alter_share_offsets(name: &str) -> AlterShareGroupOffsetsRequest {
    use alter_share_group_offsets_request::*;
    let partitions = vec![AlterShareGroupOffsetsRequestPartition::default()];
    let asked = AlterShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name));
    let request = AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(IDLE_WORKERS)));
    request.with_topics(vec![asked.with_partitions(partitions)])
}

/// Without a name, the request asks for the offsets of all topics.
fn describe_share_offsets(name: Option<&str>) -> DescribeShareGroupOffsetsRequest {
    use describe_share_group_offsets_request::*;
    let topics = name.map(|name| {
        let asked = DescribeShareGroupOffsetsRequestTopic::default().with_topic_name(topic(name));
        vec![asked.with_partitions(vec![0])]
    });
    let asked = DescribeShareGroupOffsetsRequestGroup::default().with_group_id(GroupId(text(IDLE_WORKERS)));
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked.with_topics(topics)])
}

/// Without a name, the request asks for the offsets of all topics.
fn offset_fetch(name: Option<&str>) -> OffsetFetchRequest {
    use offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
    let topics = name.map(|name| {
        let asked = OffsetFetchRequestTopics::default().with_name(topic(name));
        vec![asked.with_partition_indexes(vec![0])]
    });
    let asked = OffsetFetchRequestGroup::default().with_group_id(GroupId(text(GROUP))).with_topics(topics);
    OffsetFetchRequest::default().with_groups(vec![asked])
}

fn offset_fetch_by_id(id: Uuid) -> OffsetFetchRequest {
    let mut request = offset_fetch(Some(""));
    let asked = request.groups.iter_mut().flat_map(|group| group.topics.iter_mut().flatten());
    asked.for_each(|topic| topic.topic_id = id);
    request
}

fn offset_delete(name: &str) -> OffsetDeleteRequest {
    use offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
    let partitions = vec![OffsetDeleteRequestPartition::default().with_partition_index(9)];
    let asked = OffsetDeleteRequestTopic::default().with_name(topic(name)).with_partitions(partitions);
    OffsetDeleteRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(vec![asked])
}

pub fn consumer_group_heartbeat(group: &str, name: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic(name)]))
        .with_topic_partitions(Some(vec![]))
}

fn init_producer_id(transaction: Option<&str>) -> Call {
    let id = transaction.map(|id| TransactionalId(text(id)));
    let request = InitProducerIdRequest::default().with_transactional_id(id).with_producer_id(ProducerId(-1));
    call(request.with_producer_epoch(-1).with_transaction_timeout_ms(60_000))
}

fn transactions() -> Vec<(&'static str, Call)> {
    let id = || TransactionalId(text(TRANSACTION));
    let group = || GroupId(text(GROUP));
    // No producer has this id.
    let producer = ProducerId(1 << 40);
    let commit = {
        use txn_offset_commit_request::{TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic};
        let partitions = vec![TxnOffsetCommitRequestPartition::default().with_committed_leader_epoch(-1)];
        let asked =
            TxnOffsetCommitRequestTopic::default().with_name(topic(TOPIC)).with_partitions(partitions);
        let request = TxnOffsetCommitRequest::default().with_transactional_id(id()).with_group_id(group());
        request.with_producer_id(producer).with_topics(vec![asked])
    };
    let describe = |id| call(DescribeTransactionsRequest::default().with_transactional_ids(vec![id]));
    vec![
        ("InitProducerId", init_producer_id(None)),
        ("InitProducerId with a transactional id", init_producer_id(Some(TRANSACTION))),
        ("AddPartitionsToTxn of a client", ask(3, add_partitions_to_txn(3, producer))),
        ("AddPartitionsToTxn of a broker", ask(5, add_partitions_to_txn(5, producer))),
        ("AddOffsetsToTxn", {
            let request =
                AddOffsetsToTxnRequest::default().with_transactional_id(id()).with_group_id(group());
            call(request.with_producer_id(producer))
        }),
        ("TxnOffsetCommit", call(commit)),
        ("EndTxn", { call(EndTxnRequest::default().with_transactional_id(id()).with_producer_id(producer)) }),
        ("WriteTxnMarkers", ask(1, markers())),
        ("DescribeTransactions", describe(id())),
        ("DescribeTransactions with an absent id", describe(TransactionalId(text(ABSENT)))),
        ("ListTransactions", list(ListTransactionsRequest::default().with_duration_filter(-1), TRANSACTION)),
    ]
}

fn add_partitions_to_txn(version: i16, producer: ProducerId) -> AddPartitionsToTxnRequest {
    use add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
    let id = TransactionalId(text(TRANSACTION));
    let topics = vec![AddPartitionsToTxnTopic::default().with_name(topic(TOPIC)).with_partitions(vec![0])];
    let request = AddPartitionsToTxnRequest::default();
    if version < 4 {
        return request
            .with_v3_and_below_transactional_id(id)
            .with_v3_and_below_producer_id(producer)
            .with_v3_and_below_topics(topics);
    }
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(id)
        .with_producer_id(producer)
        .with_topics(topics);
    request.with_transactions(vec![transaction])
}

fn markers() -> WriteTxnMarkersRequest {
    use write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
    let asked = WritableTxnMarkerTopic::default().with_name(topic(ABSENT)).with_partition_indexes(vec![0]);
    WriteTxnMarkersRequest::default()
        .with_markers(vec![WritableTxnMarker::default().with_topics(vec![asked])])
}

fn configurations() -> Vec<(&'static str, Call)> {
    let describe = |kind, name: &str| {
        use describe_configs_request::DescribeConfigsResource;
        let asked =
            DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        call(DescribeConfigsRequest::default().with_resources(vec![asked]))
    };
    let replace = |kind, name: &str| {
        use alter_configs_request::AlterConfigsResource;
        let wanted = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        call(AlterConfigsRequest::default().with_resources(vec![wanted]).with_validate_only(true))
    };
    let alter = |kind, name: &str| {
        use incremental_alter_configs_request::AlterConfigsResource;
        let wanted = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
        call(IncrementalAlterConfigsRequest::default().with_resources(vec![wanted]).with_validate_only(true))
    };
    vec![
        ("DescribeConfigs of a topic", describe(2, TOPIC)),
        ("DescribeConfigs of an absent topic", describe(2, ABSENT)),
        ("DescribeConfigs of a broker", describe(4, "1")),
        ("DescribeConfigs of a group", describe(32, GROUP)),
        ("AlterConfigs of a topic", replace(2, TOPIC)),
        ("AlterConfigs of an absent topic", replace(2, ABSENT)),
        ("AlterConfigs of a broker", replace(4, "1")),
        ("IncrementalAlterConfigs of a topic", alter(2, TOPIC)),
        ("IncrementalAlterConfigs of an absent topic", alter(2, ABSENT)),
        ("IncrementalAlterConfigs of a broker", alter(4, "1")),
        ("IncrementalAlterConfigs of a group", alter(32, GROUP)),
        ("ListConfigResources", call(ListConfigResourcesRequest::default())),
        ("DescribeClientQuotas", call(DescribeClientQuotasRequest::default())),
        ("AlterClientQuotas", {
            use alter_client_quotas_request::{EntityData, EntryData, OpData};
            let user = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
            let operation = OpData::default().with_key(text("producer_byte_rate")).with_remove(true);
            let entry = EntryData::default().with_entity(vec![user]).with_ops(vec![operation]);
            call(AlterClientQuotasRequest::default().with_entries(vec![entry]))
        }),
        ("DescribeUserScramCredentials", call(DescribeUserScramCredentialsRequest::default())),
        ("AlterUserScramCredentials", {
            use alter_user_scram_credentials_request::ScramCredentialDeletion;
            let user = ScramCredentialDeletion::default().with_name(text(ABSENT)).with_mechanism(1);
            call(AlterUserScramCredentialsRequest::default().with_deletions(vec![user]))
        }),
    ]
}

fn token_of(user: &str) -> CreateDelegationTokenRequest {
    CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text(user)))
}

fn tokens(token: &Bytes) -> Vec<(&'static str, Call)> {
    let renew = RenewDelegationTokenRequest::default().with_hmac(token.clone()).with_renew_period_ms(-1);
    let expire =
        ExpireDelegationTokenRequest::default().with_hmac(token.clone()).with_expiry_time_period_ms(-1);
    vec![
        ("CreateDelegationToken", call(CreateDelegationTokenRequest::default())),
        ("CreateDelegationToken for another user", call(token_of(ABSENT))),
        ("RenewDelegationToken of another user", call(renew)),
        ("ExpireDelegationToken of another user", call(expire)),
        (
            "DescribeDelegationToken",
            list(DescribeDelegationTokenRequest::default().with_owners(None), ABSENT),
        ),
    ]
}

fn cluster() -> Vec<(&'static str, Call)> {
    let any_acl = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None);
    let acl = create_acls_request::AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(ABSENT))
        .with_resource_pattern_type(3)
        .with_principal(text("User:absent"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let filter = delete_acls_request::DeleteAclsFilter::default()
        .with_resource_type_filter(2)
        .with_pattern_type_filter(3)
        .with_resource_name_filter(Some(text(ABSENT)))
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let elect = {
        use elect_leaders_request::TopicPartitions;
        let asked = TopicPartitions::default().with_topic(topic(TOPIC)).with_partitions(vec![0]);
        ElectLeadersRequest::default().with_topic_partitions(Some(vec![asked])).with_timeout_ms(5_000)
    };
    let reassign = {
        use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
        let partition = ReassignablePartition::default().with_replicas(None);
        let wanted = ReassignableTopic::default().with_name(topic(TOPIC)).with_partitions(vec![partition]);
        AlterPartitionReassignmentsRequest::default().with_topics(vec![wanted]).with_timeout_ms(5_000)
    };
    let move_log = {
        use alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
        let wanted = AlterReplicaLogDirTopic::default().with_name(topic(TOPIC)).with_partitions(vec![0]);
        let dir = AlterReplicaLogDir::default().with_path(text("/absent")).with_topics(vec![wanted]);
        AlterReplicaLogDirsRequest::default().with_dirs(vec![dir])
    };
    let quorum = {
        use describe_quorum_request::{PartitionData, TopicData};
        let asked = TopicData::default().with_topic_name(topic("__cluster_metadata"));
        DescribeQuorumRequest::default()
            .with_topics(vec![asked.with_partitions(vec![PartitionData::default()])])
    };
    let other_cluster = || Some(text("another"));
    vec![
        ("DescribeAcls", call(any_acl.with_operation(1).with_permission_type(1))),
        ("CreateAcls", call(CreateAclsRequest::default().with_creations(vec![acl]))),
        ("DeleteAcls", call(DeleteAclsRequest::default().with_filters(vec![filter]))),
        ("ElectLeaders", call(elect)),
        ("AlterPartitionReassignments", call(reassign)),
        (
            "ListPartitionReassignments",
            call(ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(5_000)),
        ),
        ("AlterReplicaLogDirs", call(move_log)),
        ("DescribeLogDirs", list(DescribeLogDirsRequest::default().with_topics(None), TOPIC)),
        ("DescribeQuorum", call(quorum)),
        ("DescribeCluster", call(DescribeClusterRequest::default().with_endpoint_type(1))),
        ("UpdateFeatures", call(UpdateFeaturesRequest::default().with_timeout_ms(5_000))),
        ("UnregisterBroker", call(UnregisterBrokerRequest::default().with_broker_id(BrokerId(99)))),
        (
            "AddRaftVoter",
            call(AddRaftVoterRequest::default().with_cluster_id(other_cluster()).with_voter_id(9)),
        ),
        (
            "RemoveRaftVoter",
            call(RemoveRaftVoterRequest::default().with_cluster_id(other_cluster()).with_voter_id(9)),
        ),
    ]
}
