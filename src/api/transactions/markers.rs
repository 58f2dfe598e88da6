//! WriteTxnMarkers.

use crate::api::authorizer::Resource;
use crate::api::context::{BrokerContext, Context, Envelope};
use crate::api::reply;
use crate::services::transactions::markers;
use bytes::Bytes;
use common::types::{ErrorCode, LeaderEpoch, ProducerIdAndEpoch};
use futures_util::future::{BoxFuture, FutureExt, join_all};
use kafka_protocol::messages::write_txn_markers_response::*;
use kafka_protocol::messages::{ProducerId, WriteTxnMarkersResponse};
use metadata::change::Operation;
use replication::partition::replica::TransactionMarker;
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
            let refused = markers.into_iter().map(|marker| refused(marker, code)).collect();
            return reply::encode(envelope, &WriteTxnMarkersResponse::default().with_markers(refused));
        }
        let results = markers.into_iter().map(|marker| write_all(&cx.node, marker));
        let response = WriteTxnMarkersResponse::default().with_markers(join_all(results).await);
        reply::answered(cx.timer, &response);
        reply::encode(envelope, &response)
    }
    .boxed()
}

fn refused(marker: TxnMarker, code: ErrorCode) -> WritableTxnMarkerResult {
    let partition = |index: i32| {
        let result = WritableTxnMarkerPartitionResult::default();
        result.with_partition_index(index).with_error_code(code.code())
    };
    let topics = marker.topics.into_iter().map(|(topic, partitions)| {
        WritableTxnMarkerTopicResult::default()
            .with_name(crate::api::metadata::topic_name(&topic))
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    let result = WritableTxnMarkerResult::default().with_producer_id(ProducerId(marker.producer_id));
    result.with_topics(topics.collect())
}

/// Writes a marker to all its partitions.
async fn write_all(node: &BrokerContext, marker: TxnMarker) -> WritableTxnMarkerResult {
    let written = TransactionMarker {
        producer: ProducerIdAndEpoch { id: marker.producer_id, epoch: marker.producer_epoch },
        committed: marker.committed,
        coordinator_epoch: LeaderEpoch(marker.coordinator_epoch),
        bumps_epoch: marker.transaction_version >= 2,
    };
    let topics = marker.topics.iter().map(async |(topic, partitions)| {
        let results = partitions.iter().map(async |partition| {
            let outcome = markers::write(&node.services, written, topic, *partition).await;
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(*partition)
                .with_error_code(outcome.err().map_or(0, |code| code.code()))
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(crate::api::metadata::topic_name(topic))
            .with_partitions(join_all(results).await)
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(ProducerId(marker.producer_id))
        .with_topics(join_all(topics).await)
}
