//! Reads the committed records of `_schemas` at its leader.

use super::{SchemaRegistry, leader};
use crate::services::leaders::leader_calls::{exchange_field, from_json, to_json};
use bytes::Bytes;
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use peer::LeaderRoute;
use replication::partition::replica::Replica;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::tagged;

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
    pub high_watermark: Offset,
    /// Records above the high watermark may have been acknowledged.
    pub is_in_doubt: bool,
    /// Empty if there is none below the high watermark.
    #[serde(skip)]
    pub batches: Bytes,
}

impl SchemaLogChunk {
    pub fn encode(&self) -> Bytes {
        [to_json(self), self.batches.clone()].join(&b'\n').into()
    }

    fn decode(bytes: &Bytes) -> Result<SchemaLogChunk, ErrorCode> {
        let len = bytes.iter().position(|byte| *byte == b'\n').ok_or(ErrorCode::CorruptMessage)?;
        Ok(SchemaLogChunk { batches: bytes.slice(len + 1..), ..from_json(&bytes[..len])? })
    }
}

impl SchemaRegistry {
    pub(super) async fn fetch(&self, from: SchemaLogPosition) -> Result<SchemaLogChunk, ErrorCode> {
        match self.readers.route(leader).ok_or(ErrorCode::LeaderNotAvailable)? {
            LeaderRoute::Local => self.read_log(from).await,
            LeaderRoute::Remote(leader) => {
                let response =
                    exchange_field(&leader, tagged::SCHEMA_LOG, to_json(from), RESPONSE_TIMEOUT).await;
                SchemaLogChunk::decode(&response.map_err(|_| ErrorCode::BrokerNotAvailable)??)
            }
        }
    }

    pub async fn read_log(&self, wanted: SchemaLogPosition) -> Result<SchemaLogChunk, ErrorCode> {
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
        let batches =
            if start < high_watermark { read(&replica, start, high_watermark).await? } else { Bytes::new() };
        replica.check_leader(epoch).map_err(|_| ErrorCode::NotLeaderOrFollower)?;
        Ok(SchemaLogChunk { from, high_watermark, is_in_doubt: high_watermark < before.log_end, batches })
    }

    pub(super) fn replica(&self, topic: Uuid) -> Result<Arc<Replica>, ErrorCode> {
        self.broker
            .replicas
            .get(TopicPartition { topic, partition: 0 })
            .map_err(|_| ErrorCode::NotLeaderOrFollower)
    }
}

async fn read(replica: &Arc<Replica>, from: Offset, below: Offset) -> Result<Bytes, ErrorCode> {
    let read = move |log: &Arc<Replica>| match log.read_as_coordinator(from, below, CHUNK_BYTES)? {
        Some(slice) => slice.read().map(Bytes::from).map_err(|_| ErrorCode::KafkaStorageError),
        None => Ok(Bytes::new()),
    };
    seam::read_file_data(replica.clone(), read)
        .await
        .map_or(Err(ErrorCode::KafkaStorageError), |(_, found)| found)
}
