//! Keeps this broker's state up to date with the log.

use super::log::{SchemaLogChunk, SchemaLogPosition};
use super::parse::{ParsedBatches, parse_chunk};
use super::{MAX_DECISIONS, SchemaRegistry};
use crate::services::metadata_wait;
use common::seam;
use common::types::{ErrorCode, Uuid};
use metadata::features::has_format_4;
use schema::registry::{RegistryState, SCHEMAS_TOPIC};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Bounds how long a deleted schema is still served by id, and accepted from producers.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// After a longer interruption, the log is read from its start, because compaction may have removed tombstones.
const MAX_INTERRUPTION: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct ReplayedLog {
    pub state: RegistryState,
    pub position: SchemaLogPosition,
    /// The replay has reached a high watermark.
    pub is_loaded: bool,
}

impl SchemaRegistry {
    pub async fn follow(self: Arc<Self>) {
        if !self.is_enabled() {
            self.first_validation.notified().await;
        }
        loop {
            let is_idle = self.topic_id().is_none() && self.replayed.read().await.position.topic.is_nil();
            if !is_idle && has_format_4(&self.broker.metadata.image()) {
                let failure = timeout(CATCH_UP_TIMEOUT, self.replay())
                    .await
                    .unwrap_or(Err(ErrorCode::RequestTimedOut))
                    .err();
                self.status.lock().note(failure, self.broker.clock.mono());
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Applies every change that was acknowledged before this call.
    pub(super) async fn catch_up(&self) -> Result<(), ErrorCode> {
        let (now, mut cause) = (|| self.broker.clock.mono(), ErrorCode::RequestTimedOut);
        let asked_at = now();
        let retries = async {
            while let Err(code) =
                self.catching_up.refresh_since(asked_at, now, self.replay_from_current_leader()).await
            {
                cause = code;
                sleep(RETRY_INTERVAL).await;
            }
        };
        timeout(CATCH_UP_TIMEOUT, retries).await.map_err(|_| cause)
    }

    pub(super) fn topic_id(&self) -> Option<Uuid> {
        Some(self.broker.metadata.peek().topics.by_name(SCHEMAS_TOPIC)?.id)
    }

    /// A leader that was frozen or cut off would miss the changes of its successor, so the controller is asked first.
    async fn replay_from_current_leader(&self) -> Result<(), ErrorCode> {
        let begun = self.broker.clock.mono();
        metadata_wait::catch_up(&self.broker.metadata).await?;
        self.replay().await.map(|()| self.status.lock().as_of = Some(begun))
    }

    async fn replay(&self) -> Result<(), ErrorCode> {
        let (_only, begun) = (self.replaying.lock().await, self.broker.clock.mono());
        loop {
            let ReplayedLog { position: known, is_loaded, .. } = *self.replayed.read().await;
            let is_recent =
                self.status.lock().read_at.is_some_and(|time| begun.since(time) < MAX_INTERRUPTION);
            let chunk = match self.topic_id() {
                Some(topic) if topic == known.topic && is_recent => self.fetch(known).await?,
                Some(topic) => {
                    self.fetch(SchemaLogPosition { topic, ..SchemaLogPosition::default() }).await?
                }
                None => SchemaLogChunk::default(),
            };
            let (end, is_in_doubt) = (chunk.high_watermark, chunk.is_in_doubt);
            let is_unchanged = is_loaded && chunk.from == known && end <= known.offset;
            let is_complete = is_unchanged || self.apply(chunk).await?;
            self.status.lock().read_at = Some(begun);
            if is_complete {
                self.publish(&*self.replayed.read().await);
                return if is_in_doubt { Err(ErrorCode::NotEnoughReplicas) } else { Ok(()) };
            }
        }
    }

    /// Returns whether the state has reached the high watermark.
    async fn apply(&self, chunk: SchemaLogChunk) -> Result<bool, ErrorCode> {
        let parsed = parse_chunk(&chunk.batches).await.ok_or(ErrorCode::CorruptMessage)?;
        // A writer that waited for the lock during a slow decision would make lookups by id wait too.
        let _no_decisions = self.decisions.acquire_many(MAX_DECISIONS as u32).await;
        let mut replayed = self.replayed.clone().write_owned().await;
        Ok(seam::run_blocking(move || replayed.apply(&chunk, parsed)).await)
    }

    fn publish(&self, replayed: &ReplayedLog) {
        let mut status = self.status.lock();
        if status.position.replace(replayed.position) != Some(replayed.position) {
            status.totals = replayed.state.totals();
            drop(status);
            self.update_all_accepted(&replayed.state);
        }
    }
}

impl ReplayedLog {
    fn apply(&mut self, chunk: &SchemaLogChunk, parsed: Vec<ParsedBatches>) -> bool {
        let end = parsed.last().map_or(chunk.from.offset.max(chunk.high_watermark), |last| last.end);
        if chunk.from.offset == 0 {
            *self = ReplayedLog::default();
        }
        parsed.into_iter().flat_map(|part| part.records).for_each(|record| self.state.apply(record));
        self.position = SchemaLogPosition { offset: end, ..chunk.from };
        self.is_loaded |= end >= chunk.high_watermark;
        end >= chunk.high_watermark
    }
}
