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
use common::types::{
    BrokerId, ErrorCode, LeaderEpoch, LoadedShareState, Offset, QueueProgress, ShareLeases, ShareOutcomes,
    SharePartitionKey, ShareState, ShareStateChange, ShareStateSummary,
};
use futures_util::future::BoxFuture;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use metadata::{Metadata, MetadataImage, features};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::wire::{Outgoing, RequestFrame};

/// No attempt begins later than this after the request.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a broker waits for a coordinator. It must replicate a record first.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const FIRST_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// A request about one share partition. The client repeats it if it gets no response, so that the coordinator can
/// receive it twice, or late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShareStateRequest {
    Initialize {
        key: SharePartitionKey,
        state_epoch: i32,
        start_offset: Option<Offset>,
    },
    Read {
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    },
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
    /// Since `drave.version` 5.
    Replace {
        key: SharePartitionKey,
        state: ShareState,
    },
    /// Asks for the progress of a share group. Since `drave.version` 5.
    Finished {
        key: SharePartitionKey,
    },
    /// Asks the group coordinator for the progress of a consumer group. Since `drave.version` 5.
    Committed {
        key: SharePartitionKey,
    },
    /// `Read` with the history. Brokers serve this and the following requests from release 0.4.0 on.
    Load {
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    },
    /// `Write` or `Replace` with changes of the history. Since `drave.version` 6.
    Save {
        key: SharePartitionKey,
        change: ShareStateChange,
    },
    /// `Finished` with the leader epoch and the retained records.
    ShareProgress {
        key: SharePartitionKey,
        log_start: Offset,
    },
    /// `Committed` with the leader epoch.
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
    /// `Save` with the totals that include the change. Since `drave.version` 7, like the following request.
    SaveCounted {
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: ShareOutcomes,
    },
    Outcomes {
        key: SharePartitionKey,
    },
    /// `Save` with the leases of its records. Since `drave.version` 9, like the following request.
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
    /// To `Initialize`, `Write` and `Delete`.
    Done,
    State(ShareState),
    /// `None` if there is no state.
    Summary(Option<ShareStateSummary>),
    /// To `Finished` and `Committed`: the group has finished all records below this offset. `None` if it has no
    /// progress in the partition.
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
            Self::Committed { .. } | Self::ConsumerProgress { .. } => Some(OFFSETS_TOPIC),
            Self::Bounds { .. } | Self::DeadLetters { .. } => None,
            _ => Some(SHARE_STATE_TOPIC),
        }
    }

    /// The closest request that release 0.3.0 serves.
    fn for_release_0_3(&self) -> Option<ShareStateRequest> {
        match self.clone() {
            Self::Load { key, leader_epoch } => Some(Self::Read { key, leader_epoch }),
            Self::ShareProgress { key, .. } => Some(Self::Finished { key }),
            Self::ConsumerProgress { key } => Some(Self::Committed { key }),
            Self::Save { .. } | Self::Bounds { .. } | Self::DeadLetters { .. } => None,
            request => Some(request),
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
            ShareStateResponse::State(state) => Ok(LoadedShareState { state, history: None }),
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
        let request = if !change.given_up.is_empty() {
            ShareStateRequest::Save { key, change }
        } else if change.replaces {
            ShareStateRequest::Replace { key, state: change.state }
        } else {
            ShareStateRequest::Write { key, state: change.state }
        };
        self.call(request).await.map(|_| ())
    }

    /// Like [`ShareStateClient::write`], and stores `outcomes` too if the cluster can.
    pub async fn write_counted(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: ShareOutcomes,
    ) -> Result<(), ErrorCode> {
        if !self.stores_outcomes() {
            return self.write(key, change).await;
        }
        self.call(ShareStateRequest::SaveCounted { key, change, outcomes }).await.map(|_| ())
    }

    /// `None` if none are stored, as always below `drave.version` 7.
    pub async fn outcomes(&self, key: SharePartitionKey) -> Result<Option<ShareOutcomes>, ErrorCode> {
        if !self.stores_outcomes() {
            return Ok(None);
        }
        match self.call(ShareStateRequest::Outcomes { key }).await? {
            ShareStateResponse::Outcomes(outcomes) => Ok(outcomes),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    /// Like [`ShareStateClient::write`], and stores `outcomes` and `leases` too if the cluster can.
    pub async fn write_leased(
        &self,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> Result<(), ErrorCode> {
        if leases != ShareLeases::default() && self.stores_leases() {
            return self
                .call(ShareStateRequest::SaveLeased { key, change, outcomes, leases })
                .await
                .map(|_| ());
        }
        match outcomes {
            Some(outcomes) => self.write_counted(key, change, outcomes).await,
            None => self.write(key, change).await,
        }
    }

    /// There are none below `drave.version` 9.
    pub async fn leases(&self, key: SharePartitionKey) -> Result<ShareLeases, ErrorCode> {
        if !self.stores_leases() {
            return Ok(ShareLeases::default());
        }
        match self.call(ShareStateRequest::Leases { key }).await? {
            ShareStateResponse::Leases(leases) => Ok(leases),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    pub fn stores_leases(&self) -> bool {
        features::has_format_7(&self.metadata.peek())
    }

    fn stores_outcomes(&self) -> bool {
        features::has_format_5(&self.metadata.peek())
    }

    /// Whether every coordinator stores the records that a group has given up.
    pub fn stores_history(&self) -> bool {
        features::has_format_4(&self.metadata.peek())
    }

    /// Whether every node can read spans of dead letters among those records.
    pub fn stores_spans(&self) -> bool {
        features::has_format_7(&self.metadata.peek())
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
            let progress = match self.call(request).await? {
                ShareStateResponse::QueueProgress(progress) => progress,
                ShareStateResponse::Progress(offset) => {
                    offset.map(|finished| QueueProgress { finished, epoch: None, retained: None })
                }
                _ => return Err(ErrorCode::UnknownServerError),
            };
            if progress.is_some() {
                return Ok(progress);
            }
        }
        Ok(None)
    }

    /// The log start offset of a partition, and the end offset of `epoch` or of the log. A client waits for this, so
    /// there is only one attempt. Fails with UNSUPPORTED_VERSION if the leader runs release 0.3.0.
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
        let mut backoff = FIRST_BACKOFF;
        loop {
            let result = self.attempt(&request).await;
            let may_succeed = result.as_ref().is_err_and(|code| is_temporary(*code));
            if !may_succeed || Instant::now() + backoff > last_attempt {
                return result;
            }
            sleep(backoff).await;
            backoff = MAX_BACKOFF.min(2 * backoff);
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
        let body = if features::supports_format_4(&self.metadata.image(), coordinator.id) {
            encode(request)
        } else {
            encode(&request.for_release_0_3().ok_or(ErrorCode::UnsupportedVersion)?)
        };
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
