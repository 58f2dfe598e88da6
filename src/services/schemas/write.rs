//! Changes. The leader decides one at a time on its whole log, and appends in the epoch in which it has read that log.

use super::log::SchemaLogPosition;
use super::problems::topic_problem;
use super::{Decision, SchemaRegistry, UserRequest, leader, leader_backoff, unavailable};
use crate::services::topics::auto_create;
use common::types::ErrorCode;
use coordinator::log::ShardLog;
use coordinator::machine::{BatchKind, CoordinatorRecord};
use coordinator::replica_log::ReplicaLog;
use host::configs;
use host::private_call::PrivateCall;
use metadata::change::MirrorDefinition;
use metadata::controller::CreateTopics;
use peer::LeaderRoute;
use schema::registry::{RegistryCode, RegistryError, RegistryResponse, SCHEMAS_TOPIC, SchemaRecord};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use transport::wire::tagged;

pub const SCHEMA_CHANGE_CALL: PrivateCall<UserRequest, RegistryResponse> =
    PrivateCall::new(tagged::SCHEMA_CHANGE);
/// For an election, and again for the commit.
const TIMEOUT: Duration = Duration::from_secs(5);
/// In one batch.
const MAX_RETIREMENTS: usize = 1000;

impl SchemaRegistry {
    pub(super) async fn change(
        self: &Arc<Self>,
        request: &UserRequest,
    ) -> Result<RegistryResponse, RegistryError> {
        self.create_topic().await?;
        let deadline = Instant::now() + TIMEOUT;
        let backoff = leader_backoff();
        loop {
            match self.forward(request).await {
                // Nothing was appended.
                Err(ErrorCode::NotLeaderOrFollower) if Instant::now() < deadline => backoff.wait().await,
                outcome => {
                    let response = outcome.map_err(unavailable)?;
                    // The change is committed either way. Lookups by id do not catch up themselves.
                    let _ = self.catch_up().await;
                    return Ok(response);
                }
            }
        }
    }

    /// The first change creates it, so that an unused registry does not prevent a mirror or a restore.
    async fn create_topic(&self) -> Result<(), RegistryError> {
        if self.topic_id().is_some() {
            return Ok(());
        }
        let image = self.broker.metadata.image();
        let is_awaited = |it: &MirrorDefinition| {
            !it.has_ended && it.options.topics.compile().is_ok_and(|names| !names.excludes(SCHEMAS_TOPIC))
        };
        if let Some((name, _)) = image.mirrors.iter().find(|(_, mirror)| is_awaited(mirror)) {
            return Err(RegistryCode::NotPermitted.because(format!(
                "Mirror {name} will copy the schemas of its source, whose ids would name other schemas here: use the \
                 registry of the source, or exclude {SCHEMAS_TOPIC} with drave mirror set --exclude-topic"
            )));
        }
        let topics = vec![auto_create::schemas_topic(&self.broker, &image)];
        let outcomes =
            self.broker.metadata.submit(CreateTopics { topics, validate_only: false, requester: None }).await;
        match outcomes.map_err(unavailable)?.into_iter().find_map(|(_, outcome)| outcome.err()) {
            Some(error) if error.code != ErrorCode::TopicAlreadyExists => Err(RegistryCode::Store
                .because(format!("Cannot create topic {SCHEMAS_TOPIC}: {}", error.message))),
            _ => Ok(()),
        }
    }

    async fn forward(self: &Arc<Self>, request: &UserRequest) -> Result<RegistryResponse, ErrorCode> {
        match self.writers.route(leader).ok_or(ErrorCode::NotLeaderOrFollower)? {
            LeaderRoute::Local => self.write(request).await,
            LeaderRoute::Remote(leader) => SCHEMA_CHANGE_CALL
                .send(&leader, request, 2 * TIMEOUT)
                .await
                .map_err(|_| ErrorCode::BrokerNotAvailable)?,
        }
    }

    pub async fn write(self: &Arc<Self>, request: &UserRequest) -> Result<RegistryResponse, ErrorCode> {
        let _only = timeout(TIMEOUT, self.writing.lock()).await.map_err(|_| ErrorCode::RequestTimedOut)?;
        self.catch_up().await?;
        let Decision { response, records, position } = self.decide(request).await?;
        let position = position.ok_or(ErrorCode::NotLeaderOrFollower)?;
        if records.is_empty() {
            return Ok(response);
        }
        let log = ReplicaLog(self.replica(position.topic)?);
        if let Some(refusal) = self.refusal(&log, &records) {
            return Ok(refusal.into());
        }
        self.commit(&log, records, position).await?;
        Ok(response)
    }

    /// Does not wait for the next change, because compaction removes aborted records. Returns the number of ids.
    pub(super) async fn retire_aborted_ids(&self) -> Result<usize, ErrorCode> {
        let replayed = self.replayed.read().await;
        let records = Vec::from_iter(replayed.state.aborted_retirements().take(MAX_RETIREMENTS));
        let (count, position) = (records.len(), replayed.position);
        drop(replayed);
        if count == 0 || !self.status().is_some_and(|status| status.is_leader) {
            return Ok(0);
        }
        let _only = self.writing.lock().await;
        let log = ReplicaLog(self.replica(position.topic)?);
        if self.refusal(&log, &records).is_some() {
            return Ok(0);
        }
        self.commit(&log, records, position).await?;
        Ok(count)
    }

    /// Appends records that were decided on the log up to `position`.
    async fn commit(
        &self,
        log: &ReplicaLog,
        records: Vec<SchemaRecord>,
        position: SchemaLogPosition,
    ) -> Result<(), ErrorCode> {
        // Another registry has produced meanwhile.
        if log.0.published_offsets().log_end != position.offset {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let records = records
            .into_iter()
            .map(|it| CoordinatorRecord { key: it.key.into(), value: it.value.map(Into::into) });
        let end =
            log.append(records.collect(), BatchKind::Ordinary, position.epoch, self.broker.clock.now())?;
        timeout(TIMEOUT, log.committed(end, position.epoch))
            .await
            .ok()
            .and_then(Result::ok)
            .ok_or(ErrorCode::RequestTimedOut)
    }

    fn refusal(&self, log: &ReplicaLog, records: &[SchemaRecord]) -> Option<RegistryError> {
        let image = self.broker.metadata.image();
        let limit = configs::of_topic(&self.broker.config, &image, SCHEMAS_TOPIC).max_message_bytes as usize;
        if log.0.is_read_only() {
            let why =
                "The registry is a read-only mirror: use that of the source, or run drave mirror promote";
            Some(RegistryCode::NotPermitted.because(why))
        } else if records.iter().flat_map(|record| &record.value).any(|value| value.len() > limit) {
            let why = format!(
                "The schema exceeds {limit} bytes: split it, or raise max.message.bytes of topic {SCHEMAS_TOPIC}"
            );
            Some(RegistryCode::SchemaTooLarge.because(why))
        } else {
            topic_problem(&self.broker, &image)
                .map(|it| RegistryCode::Store.because(format!("{}: {}", it.summary, it.remedy)))
        }
    }
}
