//! Private requests between brokers that keep transactions atomic across power failures and lost state.

use super::{hanging_transactions, topic_transactions};
use crate::services::Services;
use crate::services::private_call::{self, to_json};
use bytes::Bytes;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerIdAndEpoch, TopicPartition};
use metadata::MetadataImage;
use peer::LeaderRoute;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Serving one makes no further call. Responses arrive in order, so two brokers could otherwise wait for each other.
#[derive(Debug, Serialize, Deserialize)]
pub enum TransactionCall {
    /// Asks a leader for its log end offset, once that is committed, and for its ISR. Fails in any other leader epoch.
    CommittedEnd(TopicPartition, LeaderEpoch),
    /// Has a replica sync the records below an offset.
    Sync(TopicPartition, Offset),
    /// Asks the leader of some `__transaction_state` partitions for the state of producers.
    FindProducers { partitions: Vec<(i32, LeaderEpoch)>, producers: BTreeSet<i64> },
    /// Has the coordinator of a transactional id end a producer epoch.
    Fence { id: String, producer_id: i64, epoch: i16 },
    /// Has the leader of some `__transaction_state` partitions abort the open transactions that include these topics.
    AbortInTopics { partitions: Vec<(i32, LeaderEpoch)>, topics: BTreeSet<String> },
}

impl TransactionCall {
    /// Sends the request to `broker`, and waits while `is_wanted` holds. Fails with `UnsupportedVersion` if the broker
    /// runs an earlier release.
    pub async fn send<T: DeserializeOwned>(
        self,
        services: &Services,
        broker: BrokerId,
        is_wanted: impl Fn(&MetadataImage) -> bool,
    ) -> Result<T, ErrorCode> {
        let response = match services.transaction_peers.route(|image| is_wanted(image).then_some(broker)) {
            None => Err(ErrorCode::NotLeaderOrFollower),
            Some(LeaderRoute::Local) => self.serve(services).await,
            Some(LeaderRoute::Remote(remote)) => {
                let response = private_call::send(&remote, &self, TIMEOUT).await;
                response.unwrap_or(Err(ErrorCode::RequestTimedOut)).map(|response| response.0)
            }
        };
        serde_json::from_slice(&response?).map_err(|_| ErrorCode::InvalidRequest)
    }

    pub async fn serve(self, services: &Services) -> Result<Bytes, ErrorCode> {
        let replicas = &services.broker.replicas;
        let response = async {
            match self {
                Self::CommittedEnd(at, epoch) => replicas.get(at)?.committed_end(epoch).await.map(to_json),
                Self::Sync(at, end) => replicas.get(at)?.sync_up_to(end).await.map(to_json),
                Self::FindProducers { partitions, producers } => {
                    hanging_transactions::find_here(services, &partitions, &producers).await.map(to_json)
                }
                Self::Fence { id, producer_id, epoch } => {
                    let producer = ProducerIdAndEpoch { id: producer_id, epoch };
                    services.transactions.fence(id, producer).await.map(to_json)
                }
                Self::AbortInTopics { partitions, topics } => {
                    topic_transactions::abort_here(services, &partitions, &topics).await.map(to_json)
                }
            }
        };
        timeout(TIMEOUT, response).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }
}
