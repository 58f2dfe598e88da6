//! Keeps this broker's state up to date with the log.

use super::log::{SchemaLogChunk, SchemaLogPosition};
use super::parse::{ChunkError, ParsedBatches, parse_chunk};
use super::{MAX_DECISIONS, SchemaRegistry, leader_backoff};
use common::metrics::RepeatedWarning;
use common::seam;
use common::types::{ErrorCode, Mono, Uuid};
use futures_util::future::join;
use host::metadata_wait;
use schema::registry::{RegistryState, SCHEMAS_TOPIC};
use std::sync::Arc;
use std::time::Duration;
use storage::BatchCursor;
use tokio::time::{sleep, timeout};

/// Bounds how long a deleted schema is still served by id, and accepted from producers.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
/// After a longer interruption, the log is read from its start, because compaction may have removed tombstones.
const MAX_INTERRUPTION: Duration = Duration::from_secs(600);

#[derive(Clone, Default)]
pub(super) struct ReplayedLog {
    /// It is copied if it changes during a slow decision.
    pub state: Arc<RegistryState>,
    pub position: SchemaLogPosition,
    /// The replay has reached a high watermark.
    pub is_loaded: bool,
}

struct ParsedChunk {
    start: SchemaLogPosition,
    end: SchemaLogPosition,
    /// It reaches the high watermark.
    is_last: bool,
    doubt: Option<ErrorCode>,
    parts: Vec<ParsedBatches>,
}

#[derive(Default)]
struct RetirementWarnings {
    failed: RepeatedWarning,
    retired: RepeatedWarning,
    /// The retired ids that no line has counted yet.
    unlogged: usize,
}

impl RetirementWarnings {
    fn log(&mut self, outcome: Result<usize, ErrorCode>, now: Mono) {
        if let Err(code) = outcome
            && self.failed.admit(now)
        {
            tracing::warn!(%code, "cannot retire the schema ids of aborted records yet; retrying");
        }
        self.unlogged += outcome.unwrap_or(0);
        if self.unlogged > 0 && self.retired.admit(now) {
            let count = std::mem::take(&mut self.unlogged);
            tracing::warn!(
                count,
                "retired the ids of schemas that only aborted transactions wrote to {SCHEMAS_TOPIC}"
            );
        }
    }
}

impl SchemaRegistry {
    pub async fn follow(self: Arc<Self>) {
        if !self.is_enabled() {
            self.first_validation.notified().await;
        }
        let mut retirements = RetirementWarnings::default();
        loop {
            let is_idle = self.topic_id().is_none() && self.replayed.read().await.position.topic.is_nil();
            if !is_idle {
                let failure = timeout(CATCH_UP_TIMEOUT, self.replay())
                    .await
                    .unwrap_or(Err(ErrorCode::RequestTimedOut))
                    .err();
                self.status.lock().note(failure, self.broker.clock.mono());
                if failure.is_none() {
                    let outcome = self.retire_aborted_ids().await;
                    retirements.log(outcome, self.broker.clock.mono());
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Applies every change that was acknowledged before this call.
    pub(super) async fn catch_up(&self) -> Result<(), ErrorCode> {
        let (now, mut cause) = (|| self.broker.clock.mono(), ErrorCode::RequestTimedOut);
        let asked_at = now();
        let backoff = leader_backoff();
        let retries = async {
            while let Err(code) =
                self.catching_up.refresh_since(asked_at, now, self.replay_from_current_leader()).await
            {
                cause = code;
                backoff.wait().await;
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
        let ReplayedLog { position: known, is_loaded, .. } = *self.replayed.read().await;
        let is_recent = self.status.lock().read_at.is_some_and(|time| begun.since(time) < MAX_INTERRUPTION);
        let mut chunk = self.chunk_at(if is_recent { known } else { SchemaLogPosition::default() }).await?;
        let is_unchanged = is_loaded && chunk.start == known && chunk.end == known;
        while !chunk.is_last {
            // Only one thread can apply records, so the others parse the next chunk meanwhile.
            let next = self.chunk_at(chunk.end);
            let applied = async {
                self.apply(chunk).await;
                self.status.lock().read_at = Some(begun);
            };
            chunk = join(applied, next).await.1?;
        }
        let doubt = chunk.doubt;
        if !is_unchanged {
            self.apply(chunk).await;
        }
        self.status.lock().read_at = Some(begun);
        self.publish(&*self.replayed.read().await);
        doubt.map_or(Ok(()), Err)
    }

    /// Reads from the start of the log if `position` belongs to another topic.
    async fn chunk_at(&self, position: SchemaLogPosition) -> Result<ParsedChunk, ErrorCode> {
        let chunk = match self.topic_id() {
            Some(topic) if topic == position.topic => self.fetch(position).await?,
            Some(topic) => self.fetch(SchemaLogPosition { topic, ..SchemaLogPosition::default() }).await?,
            None => SchemaLogChunk::default(),
        };
        let start = chunk.from;
        ParsedChunk::of(chunk).await.map_err(|error| {
            if self.status.lock().unreadable.replace(start) != Some(start) {
                tracing::error!(%error, "the schema registry cannot read topic {SCHEMAS_TOPIC}: run drave check");
            }
            ErrorCode::CorruptMessage
        })
    }

    async fn apply(&self, chunk: ParsedChunk) {
        // A writer that waited for the lock during a decision would make lookups by id wait too.
        let _no_decisions = self.decisions.acquire_many(MAX_DECISIONS as u32).await;
        let mut replayed = self.replayed.clone().write_owned().await;
        seam::run_blocking(move || replayed.apply(chunk)).await;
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

impl ParsedChunk {
    async fn of(chunk: SchemaLogChunk) -> Result<ParsedChunk, ChunkError> {
        let doubt = chunk.doubt();
        let SchemaLogChunk { from: start, high_watermark, aborted, batches, .. } = chunk;
        let cursor = BatchCursor::new(&batches, start.offset).with_aborted(aborted);
        let parts = parse_chunk(cursor).await?;
        let offset = parts.last().map_or(start.offset.max(high_watermark), |last| last.end);
        let (end, is_last) = (SchemaLogPosition { offset, ..start }, offset >= high_watermark);
        Ok(ParsedChunk { start, end, is_last, doubt, parts })
    }
}

impl ReplayedLog {
    fn apply(&mut self, chunk: ParsedChunk) {
        if chunk.start.offset == 0 {
            *self = ReplayedLog::default();
        }
        for ParsedBatches { records, aborted, .. } in chunk.parts {
            let state = Arc::make_mut(&mut self.state);
            records.into_iter().for_each(|record| state.apply(record));
            aborted.into_iter().for_each(|record| state.apply_aborted(record));
        }
        self.position = chunk.end;
        self.is_loaded |= chunk.is_last;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::batch::{BatchBuilder, ProducerFields};
    use storage::compress::Compression;

    #[tokio::test]
    async fn an_aborted_schema_is_not_applied_but_uses_up_its_id() {
        let producer = ProducerFields { id: 7, epoch: 0, base_sequence: 0 };
        let mut batch = BatchBuilder::new(Compression::NONE).producer(producer).transactional();
        let key = br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#;
        batch.push(0, Some(key), Some(br#"{"id":5,"schema":"\"int\""}"#), &[]);
        let batches = batch.finish().unwrap().to_bytes();
        let mut log = ReplayedLog::default();
        for (aborted, expected) in [(vec![0], (0, 1)), (vec![], (1, 0))] {
            let chunk = SchemaLogChunk { aborted, batches: batches.clone(), ..Default::default() };
            log.apply(ParsedChunk::of(chunk).await.unwrap());
            let retirements = log.state.aborted_retirements().count();
            assert_eq!((log.state.totals().schemas, retirements), expected);
        }
    }
}
