//! WriteTxnMarkers.

use crate::api::authorizer::Resource;
use crate::api::context::{BrokerContext, Context, Envelope};
use crate::api::reply;
use crate::services::transactions::markers;
use bytes::Bytes;
use common::types::ErrorCode;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use kafka_protocol::messages::write_txn_markers_response::*;
use kafka_protocol::messages::{ProducerId, WriteTxnMarkersResponse};
use metadata::change::Operation;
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
        let results = markers.into_iter().map(|marker| write_all(&cx.node, marker));
        let response = WriteTxnMarkersResponse::default().with_markers(join_all(results).await);
        reply::answered(cx.timer, &response);
        reply::encode(envelope, &response)
    }
    .boxed()
}

/// Writes a marker to all its partitions.
async fn write_all(node: &BrokerContext, marker: TxnMarker) -> WritableTxnMarkerResult {
    results(&marker, markers::write_all(&node.services, &marker).await)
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
