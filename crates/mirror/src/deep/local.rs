//! Reads the batches of this cluster at their leader.

use crate::MirrorServices;
use bytes::Bytes;
use common::retries::RetryBackoff;
use common::seam;
use common::types::{ErrorCode, Offset, TopicPartition};
use host::LocalBroker;
use host::private_call::{PrivateCall, WithBatches};
use metadata::MetadataImage;
use peer::LeaderRoute;
use replication::partition::replica::{BatchSelection, Isolation, Replica};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;
use tokio::time::Instant;
use transport::wire::tagged;

pub const RECORDS_CALL: PrivateCall<RecordsRequest, WithBatches<LocalChunk>> =
    PrivateCall::new(tagged::MIRROR_RECORDS);
const CHUNK_BYTES: usize = 1 << 20;
/// Covers an election, or a download from the object store.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Serialize, Deserialize)]
pub struct LocalChunk {
    /// From the first offset that was read to the last stable offset.
    pub offsets: Range<Offset>,
    pub high_watermark: Offset,
    pub is_compacted: bool,
    /// The base offsets of the aborted batches.
    pub aborted: Vec<Offset>,
    #[serde(skip)]
    pub batches: Bytes,
}

/// Asks the leader of a partition for its batches from an offset on.
#[derive(Serialize, Deserialize)]
pub struct RecordsRequest(TopicPartition, Offset);

impl RecordsRequest {
    pub async fn serve(self, broker: &LocalBroker) -> Result<LocalChunk, ErrorCode> {
        let replica = broker.replicas.get(self.0)?;
        seam::run_blocking(move || read_replica(&replica, self.1)).await
    }
}

/// Begins at the log start offset if that is above `from`.
pub(super) async fn read(
    services: &MirrorServices,
    at: TopicPartition,
    from: Offset,
) -> Result<LocalChunk, ErrorCode> {
    use ErrorCode::*;
    let deadline = Instant::now() + TIMEOUT;
    let backoff = RetryBackoff::new(Duration::from_millis(50));
    loop {
        match read_at_leader(services, at, from).await {
            Err(
                OffsetMovedToTieredStorage
                | OffsetOutOfRange
                | NotLeaderOrFollower
                | FencedLeaderEpoch
                | UnknownTopicId
                | UnknownTopicOrPartition,
            ) if Instant::now() < deadline => {}
            outcome => return outcome,
        }
        backoff.wait().await;
    }
}

async fn read_at_leader(
    services: &MirrorServices,
    at: TopicPartition,
    from: Offset,
) -> Result<LocalChunk, ErrorCode> {
    let leader = |image: &MetadataImage| image.topics.partition(at)?.leader;
    match services.steps.leaders.route(leader).ok_or(ErrorCode::NotLeaderOrFollower)? {
        LeaderRoute::Local => RecordsRequest(at, from).serve(&services.broker).await,
        LeaderRoute::Remote(broker) => {
            let response = RECORDS_CALL.send(&broker, &RecordsRequest(at, from), TIMEOUT).await;
            let WithBatches(chunk, batches) = response.map_err(|_| ErrorCode::NotLeaderOrFollower)??;
            Ok(LocalChunk { batches, ..chunk })
        }
    }
}

fn read_replica(replica: &Replica, from: Offset) -> Result<LocalChunk, ErrorCode> {
    let offsets = replica.published_offsets();
    let (epoch, first) = (offsets.leader_epoch, from.max(offsets.log_start));
    replica.check_leader(epoch)?;
    let isolation = Isolation::ReadCommitted;
    let wanted = BatchSelection { epoch, first, last: Offset::MAX, max_bytes: CHUNK_BYTES, isolation };
    let found = if first < offsets.last_stable { replica.read_batches(&wanted)? } else { Default::default() };
    let batches =
        found.slice.map(|slice| slice.read()).transpose().map_err(|_| ErrorCode::KafkaStorageError)?;
    Ok(LocalChunk {
        offsets: first..offsets.last_stable,
        high_watermark: offsets.high_watermark,
        is_compacted: replica.is_compacted() || replica.has_compacted_records(),
        aborted: found.batches.iter().filter(|batch| batch.is_aborted).map(|batch| batch.first).collect(),
        batches: batches.map(Bytes::from).unwrap_or_default(),
    })
}
