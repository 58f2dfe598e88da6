//! Private requests between brokers that keep transactions atomic across lost state.

use super::{hanging_transactions, topic_transactions};
use bytes::Bytes;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset, ProducerIdAndEpoch, TopicPartition};
use coordinator::transaction::coordinator::TransactionCoordinator;
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use host::private_call::{Encoded, PrivateCall, to_json};
use metadata::MetadataImage;
use mirror::LocalTransactions;
use peer::{LeaderClient, LeaderRoute};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::tagged;

pub(crate) const TRANSACTION_CALL: PrivateCall<TransactionCall, Encoded> =
    PrivateCall::new(tagged::TRANSACTION);
const TIMEOUT: Duration = Duration::from_secs(5);

/// A broker that serves a call makes no further one. Responses arrive in order, so two brokers could otherwise
/// wait for each other.
#[derive(Debug, Serialize, Deserialize)]
pub enum TransactionCall {
    /// Only 0.8.0 sends these two, to have a transaction synced. It takes UNSUPPORTED_VERSION for success.
    CommittedEnd(TopicPartition, LeaderEpoch),
    Sync(TopicPartition, Offset),
    /// Asks the leader of some `__transaction_state` partitions for the state of producers.
    FindProducers {
        partitions: Vec<(i32, LeaderEpoch)>,
        producers: BTreeSet<i64>,
    },
    /// Has the coordinator of a transactional id end a producer epoch.
    Fence {
        id: String,
        producer_id: i64,
        epoch: i16,
    },
    /// Has the leader of some `__transaction_state` partitions abort the open transactions that include these topics.
    AbortInTopics {
        partitions: Vec<(i32, LeaderEpoch)>,
        topics: BTreeSet<String>,
    },
}

/// Serves the calls on this broker, and sends them to others.
pub struct TransactionCalls {
    pub(in crate::services) broker: LocalBroker,
    pub(in crate::services) coordinator: Arc<TransactionCoordinator>,
    /// Connections for these calls alone, because responses on the shared ones wait for them.
    pub(in crate::services) peers: LeaderClient,
}

impl LocalTransactions for TransactionCalls {
    fn abort<'a>(&'a self, topics: &'a BTreeSet<String>) -> BoxFuture<'a, Result<(), ErrorCode>> {
        topic_transactions::abort(self, topics).boxed()
    }
}

impl TransactionCalls {
    /// Sends the request to `broker`, and waits while `is_wanted` holds.
    pub async fn send<T: DeserializeOwned>(
        &self,
        call: TransactionCall,
        broker: BrokerId,
        is_wanted: impl Fn(&MetadataImage) -> bool,
    ) -> Result<T, ErrorCode> {
        let response = match self.peers.route(|image| is_wanted(image).then_some(broker)) {
            None => Err(ErrorCode::NotLeaderOrFollower),
            Some(LeaderRoute::Local) => self.serve(call).await,
            Some(LeaderRoute::Remote(remote)) => {
                let response = TRANSACTION_CALL.send(&remote, &call, TIMEOUT).await;
                response.unwrap_or(Err(ErrorCode::RequestTimedOut)).map(|response| response.0)
            }
        };
        serde_json::from_slice(&response?).map_err(|_| ErrorCode::InvalidRequest)
    }

    pub async fn serve(&self, call: TransactionCall) -> Result<Bytes, ErrorCode> {
        let coordinator = &*self.coordinator;
        let response = async {
            match call {
                TransactionCall::CommittedEnd(..) | TransactionCall::Sync(..) => {
                    Err(ErrorCode::UnsupportedVersion)
                }
                TransactionCall::FindProducers { partitions, producers } => {
                    hanging_transactions::find_here(coordinator, &partitions, &producers).await.map(to_json)
                }
                TransactionCall::Fence { id, producer_id, epoch } => {
                    let producer = ProducerIdAndEpoch { id: producer_id, epoch };
                    coordinator.fence(id, producer).await.map(to_json)
                }
                TransactionCall::AbortInTopics { partitions, topics } => {
                    topic_transactions::abort_here(coordinator, &partitions, &topics).await.map(to_json)
                }
            }
        };
        timeout(TIMEOUT, response).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
    }
}
