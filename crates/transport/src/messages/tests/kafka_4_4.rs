//! The fields that Kafka 4.4 adds. The expected bytes follow from its schemas; no client has written them.

use super::kafka::encoded;
use crate::messages::*;
use crate::wire::text;
use common::testing::bytes;
use uuid::Uuid;

#[test]
fn api_versions_names_the_cluster_and_the_node() {
    let request = ApiVersionsRequest::default();
    assert_eq!(encoded(&request, 5), bytes("010100ffffffff00"));
    let request = request.with_cluster_id(Some(text("c"))).with_node_id(7);
    assert_eq!(encoded(&request, 5), bytes("010102630000000700"));
    assert_eq!(encoded(&request, 4), bytes("010100"));
}

#[test]
fn txn_offset_commit_has_either_ids_or_names() {
    let topic = txn_offset_commit_response::TxnOffsetCommitResponseTopic::default()
        .with_name(TopicName(text("t")))
        .with_topic_id(Uuid::from_u128(9));
    let response = TxnOffsetCommitResponse::default().with_topics(vec![topic]);
    assert_eq!(encoded(&response, 5), bytes("00000000020274010000"));
    assert_eq!(encoded(&response, 6), bytes(&format!("0000000002{:032x}010000", 9)));
}

#[test]
fn the_recovery_lag_follows_the_offset_interval() {
    let response = StreamsGroupHeartbeatResponse::default()
        .with_task_offset_interval_ms(6)
        .with_acceptable_recovery_lag(5)
        .with_topology_description_required(true);
    let expected = [
        "0000000000000001",
        "0000000000000000",
        "00000006",
        "0000000000000005",
        "0100000001",
        "000000000000",
    ];
    assert_eq!(encoded(&response, 1), bytes(&expected.concat()));
}
