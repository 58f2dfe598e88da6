//! WriteTxnMarkers.

use crate::api::audit::change_event;
use crate::api::authorizer::Resource;
use crate::api::context::{Context, Envelope};
use crate::api::reply;
use crate::services::transactions::markers;
use bytes::Bytes;
use common::audit::AuditOutcome;
use common::types::ErrorCode;
use futures_util::future::join_all;
use futures_util::future::{BoxFuture, FutureExt};
use kafka_protocol::messages::write_txn_markers_response::*;
use kafka_protocol::messages::{ProducerId, WriteTxnMarkersResponse};
use metadata::change::Operation;
use serde_json::json;
use std::iter::repeat;
use transport::wire::response::Outgoing;
use transport::wire::txn_markers::{self, TxnMarker};

/// Serves WriteTxnMarkers.
pub fn serve(cx: Context, body: Bytes) -> BoxFuture<'static, Outgoing> {
    async move {
        let Some(markers) = txn_markers::decode(&body, cx.version()) else {
            return Outgoing::Close("malformed request body");
        };
        let envelope = Envelope { version: txn_markers::RESPONSE_VERSION, ..cx.envelope() };
        let may_alter = cx.may(&cx.image(), Operation::Alter, Resource::Cluster);
        if !may_alter && let Err(code) = cx.authorize(Operation::ClusterAction, Resource::Cluster) {
            let refused = markers.iter().map(|marker| results(marker, repeat(Err(code)))).collect();
            return reply::encode(envelope, &WriteTxnMarkersResponse::default().with_markers(refused));
        }
        let results = markers.into_iter().map(|marker| write_all(&cx, marker));
        let response = WriteTxnMarkersResponse::default().with_markers(join_all(results).await);
        reply::answered(cx.timer, &response);
        reply::encode(envelope, &response)
    }
    .boxed()
}

/// Writes a marker to all its partitions.
async fn write_all(cx: &Context, marker: TxnMarker) -> WritableTxnMarkerResult {
    // Coordinators send no client id. An administrator aborts a hanging transaction.
    let is_of_coordinator = cx.header.client_id.is_none() && cx.node.is_broker(&cx.peer);
    let begin = |(topic, partitions): &(String, Vec<i32>)| {
        let details = json!({ "producer_id": marker.producer_id, "commit": marker.committed, "partitions": partitions });
        change_event(cx, Some(Resource::Topic(topic).to_string()), details).begin()
    };
    let changes = Vec::from_iter(marker.topics.iter().filter(|_| !is_of_coordinator).map(begin));
    let result = results(&marker, markers::write_all(&cx.node.services, &marker).await);
    for (change, topic) in changes.into_iter().zip(&result.topics) {
        change.finish(&AuditOutcome::of_codes(topic.partitions.iter().map(|it| it.error_code)));
    }
    result
}

/// `outcomes` follow the order of the marker's partitions.
fn results(
    marker: &TxnMarker,
    outcomes: impl IntoIterator<Item = Result<(), ErrorCode>>,
) -> WritableTxnMarkerResult {
    let mut outcomes = outcomes.into_iter();
    let topics = marker.topics.iter().map(|(topic, partitions)| {
        let results = partitions.iter().zip(&mut outcomes).map(|(partition, outcome)| {
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(*partition)
                .with_error_code(outcome.err().map_or(0, |code| code.code()))
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(crate::api::metadata::topic_name(topic))
            .with_partitions(results.collect())
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(ProducerId(marker.producer_id))
        .with_topics(topics.collect())
}
