//! Reads the committed records of `_schemas` at its leader.

use super::{SchemaRegistry, leader};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use host::private_call::{PrivateCall, WithBatches};
use peer::LeaderRoute;
use replication::partition::replica::{BatchSelection, Isolation, Replica};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use storage::batch::batches;
use storage::disk::FileSlice;
use tokio::time::timeout;
use transport::wire::tagged;

pub const SCHEMA_LOG_CALL: PrivateCall<SchemaLogPosition, WithBatches<SchemaLogChunk>> =
    PrivateCall::new(tagged::SCHEMA_LOG);
const CHUNK_BYTES: u64 = 1 << 20;
/// The wait for records that an earlier leader may have acknowledged.
const COMMIT_WAIT: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SchemaLogPosition {
    /// Nil if the topic does not exist.
    pub topic: Uuid,
    pub offset: Offset,
    /// The epoch of the leader that has served the records before it.
    pub epoch: LeaderEpoch,
}

#[derive(Default, Serialize, Deserialize)]
pub struct SchemaLogChunk {
    /// At offset 0 if the log no longer contains what the reader has seen.
    pub from: SchemaLogPosition,
    /// The last stable offset, if a transaction is open.
    pub high_watermark: Offset,
    /// Records above the high watermark may have been acknowledged.
    pub is_in_doubt: bool,
    pub has_open_transaction: bool,
    /// The base offsets of the aborted batches.
    pub aborted: Vec<Offset>,
    /// Empty if there is none below the high watermark.
    #[serde(skip)]
    pub batches: Bytes,
}

impl SchemaLogChunk {
    /// A chunk without batches. An open transaction hides all later records too: compaction keeps the last record of a
    /// key, so they must be applied in the order of their offsets.
    fn stable(
        from: SchemaLogPosition,
        last_stable: Offset,
        high_watermark: Offset,
        log_end: Offset,
    ) -> SchemaLogChunk {
        let end = last_stable.min(high_watermark);
        SchemaLogChunk {
            from,
            high_watermark: end,
            is_in_doubt: end < log_end,
            has_open_transaction: end < high_watermark,
            aborted: vec![],
            batches: Bytes::new(),
        }
    }

    /// The reason why a reader at the high watermark may still lack acknowledged changes.
    pub(super) fn doubt(&self) -> Option<ErrorCode> {
        let cause = if self.has_open_transaction {
            ErrorCode::ConcurrentTransactions
        } else {
            ErrorCode::NotEnoughReplicas
        };
        self.is_in_doubt.then_some(cause)
    }
}

impl SchemaRegistry {
    pub(super) async fn fetch(&self, from: SchemaLogPosition) -> Result<SchemaLogChunk, ErrorCode> {
        match self.readers.route(leader).ok_or(ErrorCode::LeaderNotAvailable)? {
            LeaderRoute::Local => self.read_log(from).await,
            LeaderRoute::Remote(leader) => {
                let response = SCHEMA_LOG_CALL.send(&leader, &from, RESPONSE_TIMEOUT).await;
                let WithBatches(chunk, batches) = response.map_err(|_| ErrorCode::BrokerNotAvailable)??;
                Ok(SchemaLogChunk { batches, ..chunk })
            }
        }
    }

    pub(crate) async fn read_log(&self, wanted: SchemaLogPosition) -> Result<SchemaLogChunk, ErrorCode> {
        let replica = self.replica(wanted.topic)?;
        let before = replica.published_offsets();
        let epoch = before.leader_epoch;
        if !before.leads || epoch < wanted.epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let is_intact =
            replica.epoch_end(wanted.epoch).map_or(before.log_end, |(_, end)| end) >= wanted.offset;
        let from = SchemaLogPosition { offset: if is_intact { wanted.offset } else { 0 }, epoch, ..wanted };
        let (start, high_watermark) = (from.offset.max(before.log_start), before.high_watermark);
        let committed = replica.published().clone().wait_for_commit(before.log_end, epoch);
        let high_watermark = match timeout(COMMIT_WAIT, committed).await {
            Ok(Ok(())) => before.log_end,
            _ => high_watermark,
        };
        let last_stable = replica.published_offsets().last_stable;
        let mut chunk = SchemaLogChunk::stable(from, last_stable, high_watermark, before.log_end);
        let end = chunk.high_watermark;
        if start < end {
            let found = seam::read_file_data(replica.clone(), move |log| read(log, epoch, start, end)).await;
            let (batches, aborted) = found.map_or(Err(ErrorCode::KafkaStorageError), |(_, found)| found)?;
            chunk.batches = batches;
            chunk.aborted = aborted;
        }
        replica.check_leader(epoch).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        Ok(chunk)
    }

    pub(super) fn replica(&self, topic: Uuid) -> Result<Arc<Replica>, ErrorCode> {
        self.broker
            .replicas
            .get(TopicPartition { topic, partition: 0 })
            .map_err(|_| ErrorCode::NotLeaderOrFollower)
    }
}

/// Returns batches, and the base offsets of the aborted ones.
fn read(
    log: &Replica,
    epoch: LeaderEpoch,
    first: Offset,
    end: Offset,
) -> Result<(Bytes, Vec<Offset>), ErrorCode> {
    let load = |slice: Option<FileSlice>| match slice {
        Some(slice) => slice.read().map(Bytes::from).map_err(|_| ErrorCode::KafkaStorageError),
        None => Ok(Bytes::new()),
    };
    let bytes = load(log.read_as_coordinator(first, end, CHUNK_BYTES)?)?;
    if !has_transactions(&bytes) {
        return Ok((bytes, vec![]));
    }
    // This read costs more, and the registry itself writes no transactions.
    let isolation = Isolation::ReadCommitted;
    let found =
        log.read_batches(&BatchSelection { epoch, first, last: end - 1, max_bytes: bytes.len(), isolation })?;
    let aborted = found.batches.iter().filter(|batch| batch.is_aborted).map(|batch| batch.first);
    Ok((load(found.slice)?, aborted.collect()))
}

fn has_transactions(bytes: &Bytes) -> bool {
    batches(bytes).flatten().any(|batch| batch.header.attributes.is_transactional())
}

#[cfg(test)]
mod tests {
    use super::*;
    use host::private_call::Payload;

    #[test]
    fn an_open_transaction_ends_the_chunk_and_leaves_the_reader_in_doubt() {
        for (last_stable, high_watermark, expected) in [
            (9, 9, (9, None)),
            (12, 9, (9, None)),
            (4, 9, (4, Some(ErrorCode::ConcurrentTransactions))),
            (7, 7, (7, Some(ErrorCode::NotEnoughReplicas))),
        ] {
            let sent = SchemaLogChunk::stable(SchemaLogPosition::default(), last_stable, high_watermark, 9);
            let chunk = SchemaLogChunk::from_field(sent.to_field()).unwrap();
            assert_eq!((chunk.high_watermark, chunk.doubt()), expected);
        }
    }

    /// Brokers of release 0.8.0 send and expect these members.
    #[test]
    fn a_chunk_keeps_its_members() {
        let head = serde_json::json!({
            "from": SchemaLogPosition::default(),
            "high_watermark": 3,
            "is_in_doubt": false,
            "has_open_transaction": false,
            "aborted": [1],
        });
        let WithBatches::<SchemaLogChunk>(chunk, _) =
            Payload::from_field(format!("{head}\n").into()).unwrap();
        assert_eq!(serde_json::to_value(&chunk).unwrap(), head);
    }
}
