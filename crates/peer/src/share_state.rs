//! Requests to the share coordinator (KIP-932). The leader of a partition keeps the progress of share groups there, and
//! the coordinator of a group prepares and removes it. The leader of a queue asks for the progress of consumer groups
//! too, and both ask the leaders of other partitions about their logs.
//!
//! ```text
//!   ShareStateClient ──► ShareStateHandler on this broker, or
//!                   └──► PeerClient ══► serve_share_state ──► ShareStateHandler on another one
//! ```

use super::broker_connector::BrokerConnector;
use super::leader_client::{LeaderClient, LeaderRoute};
use super::message::{decode, encode};
use super::service::{reply, reply_later};
use super::{SHARE_STATE, VERSION};
use common::retries::RetryBackoff;
use common::types::{
    BrokerId, ErrorCode, LeaderEpoch, LoadedShareState, Offset, QueueProgress, ShareLeases, ShareOutcomes,
    SharePartitionKey, ShareState, ShareStateChange, ShareStateSummary,
};
use futures_util::future::BoxFuture;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use metadata::{Metadata, MetadataImage};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use transport::wire::{Outgoing, RequestFrame};

/// No attempt begins later than this after the request.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a broker waits for a coordinator. It must replicate a record first.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// A request about one share partition. The client repeats it if it gets no response, so that the coordinator can
/// receive it twice, or late.
///
/// Variants are numbered by their position, so a placeholder remains of each one that no node sends any more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareStateRequest {
    Initialize {
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    },
    /// A placeholder.
    Read {
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    },
    /// Only release 0.8.0 sends it.
    Write {
        key: SharePartitionKey,
        state: ShareState,
    },
    Delete {
        key: SharePartitionKey,
    },
    Summary {
        key: SharePartitionKey,
    },
    /// Only release 0.8.0 sends it.
    Replace {
        key: SharePartitionKey,
        state: ShareState,
    },
    /// A placeholder.
    Finished {
        key: SharePartitionKey,
    },
    /// A placeholder.
    Committed {
        key: SharePartitionKey,
    },
    /// Reads the state with its history, and fences earlier leaders.
    Load {
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    },
    /// Only release 0.8.0 sends it.
    Save {
        key: SharePartitionKey,
        change: ShareStateChange,
    },
    /// Asks for the progress of a share group.
    ShareProgress {
        key: SharePartitionKey,
        log_start: Offset,
    },
    /// Asks the group coordinator for the progress of a consumer group.
    ConsumerProgress {
        key: SharePartitionKey,
    },
    /// Asks the leader of the partition for its log start offset, and for the end of an epoch or of the log.
    Bounds {
        key: SharePartitionKey,
        epoch: Option<LeaderEpoch>,
    },
    /// Asks the leader of a dead-letter topic's partition for the batches with these offsets.
    DeadLetters {
        key: SharePartitionKey,
        first: Offset,
        last: Offset,
    },
    /// Only release 0.8.0 sends it.
    SaveCounted {
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: ShareOutcomes,
    },
    Outcomes {
        key: SharePartitionKey,
    },
    /// Saves a change, with the totals that include it and the leases of its records.
    SaveLeased {
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    },
    Leases {
        key: SharePartitionKey,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareStateResponse {
    /// To `Initialize`, `Delete` and all writes.
    Done,
    /// A placeholder.
    State(ShareState),
    /// `None` if there is no state.
    Summary(Option<ShareStateSummary>),
    /// A placeholder.
    Progress(Option<Offset>),
    Loaded(LoadedShareState),
    QueueProgress(Option<QueueProgress>),
    Bounds {
        start: Offset,
        end: Offset,
    },
    /// Empty if the first offset is not in the log.
    Batches(Vec<u8>),
    Outcomes(Option<ShareOutcomes>),
    Leases(ShareLeases),
}

pub type ShareStateResult = Result<ShareStateResponse, ErrorCode>;

/// The share coordinator of this broker.
pub trait ShareStateHandler: Send + Sync + 'static {
    /// Answers with NOT_COORDINATOR if another broker coordinates the share partition.
    fn handle(self: Arc<Self>, request: ShareStateRequest) -> BoxFuture<'static, ShareStateResult>;

    /// Creates `__share_group_state`. If that fails, so does the request that needs it.
    fn create_topic(self: Arc<Self>) -> BoxFuture<'static, ()>;
}

impl ShareStateRequest {
    fn key(&self) -> &SharePartitionKey {
        match self {
            ShareStateRequest::Initialize { key, .. }
            | ShareStateRequest::Read { key, .. }
            | ShareStateRequest::Write { key, .. }
            | ShareStateRequest::Delete { key }
            | ShareStateRequest::Summary { key }
            | ShareStateRequest::Replace { key, .. }
            | ShareStateRequest::Finished { key }
            | ShareStateRequest::Load { key, .. }
            | ShareStateRequest::Save { key, .. }
            | ShareStateRequest::SaveCounted { key, .. }
            | ShareStateRequest::Outcomes { key }
            | ShareStateRequest::SaveLeased { key, .. }
            | ShareStateRequest::Leases { key }
            | ShareStateRequest::ShareProgress { key, .. }
            | ShareStateRequest::Bounds { key, .. }
            | ShareStateRequest::DeadLetters { key, .. }
            | ShareStateRequest::ConsumerProgress { key }
            | ShareStateRequest::Committed { key } => key,
        }
    }

    /// The broker that serves the request. `None` if there is none at the moment.
    fn coordinator(&self, image: &MetadataImage) -> Option<BrokerId> {
        let key = self.key();
        match self.coordinator_topic() {
            Some(OFFSETS_TOPIC) => image.topics.coordinator_of(OFFSETS_TOPIC, &key.group),
            Some(topic) => image.topics.coordinator_of(topic, &key.to_string()),
            None => image.topics.partition(key.partition)?.leader,
        }
    }

    /// `None` if the request is for the leader of the partition.
    fn coordinator_topic(&self) -> Option<&'static str> {
        match self {
            Self::ConsumerProgress { .. } => Some(OFFSETS_TOPIC),
            Self::Bounds { .. } | Self::DeadLetters { .. } => None,
            _ => Some(SHARE_STATE_TOPIC),
        }
    }
}

/// Sends requests to the share coordinators of the cluster. Each method repeats its request while the coordinator
/// changes, loads or cannot be reached, for ten seconds. Then, or at once for any other error, it returns the error.
pub struct ShareStateClient {
    metadata: Metadata,
    leaders: LeaderClient,
    local: Arc<dyn ShareStateHandler>,
}

impl ShareStateClient {
    /// `local` is the coordinator on this broker, `me`.
    pub fn new(
        me: BrokerId,
        metadata: Metadata,
        brokers: Arc<BrokerConnector>,
        local: Arc<dyn ShareStateHandler>,
    ) -> ShareStateClient {
        ShareStateClient { leaders: LeaderClient::new(me, metadata.clone(), brokers), metadata, local }
    }

    /// Prepares the state for a new group, or sets its start offset anew in a higher state epoch.
    pub async fn initialize(
        &self,
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    ) -> Result<(), ErrorCode> {
        self.call(ShareStateRequest::Initialize { key, state_epoch, start_offset }).await.map(|_| ())
    }

    /// Reads the state for a new leader of the partition, and fences its predecessors.
    pub async fn read(
        &self,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> Result<LoadedShareState, ErrorCode> {
        match self.call(ShareStateRequest::Load { key, leader_epoch }).await? {
            ShareStateResponse::Loaded(loaded) => Ok(loaded),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Reads the state without fencing a leader. `None` if there is none.
    pub async fn peek(&self, key: SharePartitionKey) -> Result<Option<LoadedShareState>, ErrorCode> {
        let Some(summary) = self.summary(key.clone()).await? else { return Ok(None) };
        self.read(key, summary.leader_epoch).await.map(Some)
    }

    /// Changes the whole state in place of the partition's leader, which must have no members to serve.
    pub async fn replace(
        &self,
        key: SharePartitionKey,
        change: impl FnOnce(&mut ShareStateChange),
    ) -> Result<(), ErrorCode> {
        let epoch = self.metadata.peek().topics.partition(key.partition).map(|it| it.leader_epoch);
        let state = self.read(key.clone(), epoch.ok_or(ErrorCode::UnknownTopicId)?).await?.state;
        let epochs = (state.state_epoch, state.leader_epoch);
        let mut replacement = ShareStateChange { state, replaces: true, given_up: vec![] };
        change(&mut replacement);
        (replacement.state.state_epoch, replacement.state.leader_epoch) = epochs;
        self.write(key, replacement).await
    }

    /// Saves changes of the state. The caller waits for the response before it writes to the same share partition
    /// again.
    pub async fn write(&self, key: SharePartitionKey, change: ShareStateChange) -> Result<(), ErrorCode> {
        self.write_leased(key, change, None, ShareLeases::default()).await
    }

    /// Like [`ShareStateClient::write`], and stores `outcomes` and `leases` too. `None` keeps the stored outcomes.
    pub async fn write_leased(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> Result<(), ErrorCode> {
        self.call(ShareStateRequest::SaveLeased { key, change, outcomes, leases }).await.map(|_| ())
    }

    /// `None` if none are stored.
    pub async fn outcomes(&self, key: SharePartitionKey) -> Result<Option<ShareOutcomes>, ErrorCode> {
        match self.call(ShareStateRequest::Outcomes { key }).await? {
            ShareStateResponse::Outcomes(outcomes) => Ok(outcomes),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    pub async fn leases(&self, key: SharePartitionKey) -> Result<ShareLeases, ErrorCode> {
        match self.call(ShareStateRequest::Leases { key }).await? {
            ShareStateResponse::Leases(leases) => Ok(leases),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    pub async fn delete(&self, key: SharePartitionKey) -> Result<(), ErrorCode> {
        self.call(ShareStateRequest::Delete { key }).await.map(|_| ())
    }

    /// `None` if there is no state.
    pub async fn summary(&self, key: SharePartitionKey) -> Result<Option<ShareStateSummary>, ErrorCode> {
        match self.call(ShareStateRequest::Summary { key }).await? {
            ShareStateResponse::Summary(summary) => Ok(summary),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// The progress of a share group or consumer group in a queue that begins at `log_start`, if it has any.
    pub async fn progress(
        &self,
        key: SharePartitionKey,
        log_start: Offset,
    ) -> Result<Option<QueueProgress>, ErrorCode> {
        let requests = [
            (SHARE_STATE_TOPIC, ShareStateRequest::ShareProgress { key: key.clone(), log_start }),
            (OFFSETS_TOPIC, ShareStateRequest::ConsumerProgress { key }),
        ];
        for (topic, request) in requests {
            // Without the topic, there is no such group and no coordinator.
            if self.metadata.image().topics.by_name(topic).is_none() {
                continue;
            }
            let ShareStateResponse::QueueProgress(progress) = self.call(request).await? else {
                return Err(ErrorCode::UnknownServerError);
            };
            if progress.is_some() {
                return Ok(progress);
            }
        }
        Ok(None)
    }

    /// The log start offset of a partition, and the end offset of `epoch` or of the log. A client waits for this, so
    /// there is only one attempt.
    pub async fn bounds(
        &self,
        key: SharePartitionKey,
        epoch: Option<LeaderEpoch>,
    ) -> Result<(Offset, Offset), ErrorCode> {
        match self.attempt(&ShareStateRequest::Bounds { key, epoch }).await? {
            ShareStateResponse::Bounds { start, end } => Ok((start, end)),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Batches of a dead-letter topic from `first` on, likewise in one attempt. Empty if that record is deleted.
    pub async fn dead_letters(
        &self,
        key: SharePartitionKey,
        first: Offset,
        last: Offset,
    ) -> Result<Vec<u8>, ErrorCode> {
        match self.attempt(&ShareStateRequest::DeadLetters { key, first, last }).await? {
            ShareStateResponse::Batches(batches) => Ok(batches),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    async fn call(&self, request: ShareStateRequest) -> ShareStateResult {
        let last_attempt = Instant::now() + RETRY_TIMEOUT;
        let backoff = RetryBackoff::between(Duration::from_millis(10), Duration::from_millis(200));
        loop {
            let result = self.attempt(&request).await;
            let may_succeed = result.as_ref().is_err_and(|code| is_temporary(*code));
            if !may_succeed || Instant::now() + backoff.interval() > last_attempt {
                return result;
            }
            backoff.wait().await;
        }
    }

    async fn attempt(&self, request: &ShareStateRequest) -> ShareStateResult {
        let unavailable = ErrorCode::CoordinatorNotAvailable;
        if request.coordinator_topic() == Some(SHARE_STATE_TOPIC)
            && self.metadata.image().topics.by_name(SHARE_STATE_TOPIC).is_none()
        {
            self.local.clone().create_topic().await;
        }
        let coordinator = match self.leaders.route(|image| request.coordinator(image)).ok_or(unavailable)? {
            LeaderRoute::Local => return self.local.clone().handle(request.clone()).await,
            LeaderRoute::Remote(coordinator) => coordinator,
        };
        let body = encode(request);
        let response = coordinator.call(SHARE_STATE, VERSION, &body, RESPONSE_TIMEOUT).await;
        decode(&response.map_err(|_| unavailable)?).unwrap_or(Err(ErrorCode::UnknownServerError))
    }
}

/// Whether a repeated request can succeed soon.
fn is_temporary(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotCoordinator | ErrorCode::CoordinatorLoadInProgress | ErrorCode::CoordinatorNotAvailable
    )
}

/// Serves a request of another broker.
pub fn serve_share_state(handler: Arc<dyn ShareStateHandler>, frame: RequestFrame) -> Outgoing {
    let RequestFrame { header, body, .. } = frame;
    if header.version != VERSION {
        return Outgoing::Close("unknown private API version");
    }
    let id = header.correlation_id;
    match decode(&body) {
        Some(request) => reply_later(id, async move { Some(encode(&handler.handle(request).await)) }),
        None => reply(id, None),
    }
}

#[cfg(test)]
mod tests;
