//! Writes backed-up records to the disks. One broker reads the backup, and the leaders append its batches at their own
//! offsets, as for a mirror. Only that broker needs the backup's store, and only until the restore has ended.

use super::progress::{TopicStage, TransferProgress};
use crate::error::{BackupError, BackupResult};
use crate::{BackupServices, PARALLEL_PARTITIONS};
use bytes::{Bytes, BytesMut};
use common::retries::RetryBackoff;
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use futures_util::stream::{self, StreamExt, TryStreamExt};
use host::LocalBroker;
use host::private_call::{PrivateCall, WithBatches};
use host::steps::{FAILOVER_TIME, FIRST_RETRY, POLL_INTERVAL, StepResult, retry_during_failover};
use metadata::MetadataImage;
use metadata::change::TopicLoad;
use peer::LeaderRoute;
use replication::partition::changes::AwaitedOffset;
use replication::partition::checkpoint;
use replication::partition::replica::{FetchedAt, Replica};
use replication::partition::table::PartitionTable;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::batch::{BatchHeader, Prepared, RawBatch, batches};
use storage::checkpoint::OffsetFile;
use storage::producers::LONG_LIVED_PRODUCER;
use tiered::{PartitionRestore, RestoredPart, TierError};
use tokio::time::{Instant, sleep, timeout};
use transport::wire::tagged;

pub const RESTORE_CALL: PrivateCall<WithBatches<LoadStep>, LoadPosition> =
    PrivateCall::new(tagged::RESTORE_RECORDS);
/// Covers the removal of a silent follower from the ISR.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
const REPLICATION_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The first id of restored producers, and the number of such ids. No cluster allocates them, and they expire as usual.
const FOREIGN_PRODUCER_IDS: i64 = LONG_LIVED_PRODUCER >> 1;

/// The leader's epoch, and the end of its log.
pub type LoadPosition = (LeaderEpoch, Offset);

/// A request to the leader of a partition that is being restored.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LoadStep {
    at: TopicPartition,
    action: LoadAction,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum LoadAction {
    /// Lets a log that has never had a record start at this offset.
    Begin(Offset),
    /// The request has the batches.
    Append(LoadPosition),
    /// Advances the log to the offset, and aborts the transactions whose markers may be lost.
    SkipTo(LoadPosition, Offset),
    /// Waits until the log, which starts at this offset, is replicated and durable.
    End(Offset),
    /// Fails while the log is read-only.
    Confirm,
}

impl LoadStep {
    /// Responds once the change is committed, so that the followers stay in sync.
    pub async fn perform(self, broker: &LocalBroker, records: Bytes) -> Result<LoadPosition, ErrorCode> {
        let (replica, now) = (broker.replicas.get(self.at)?, broker.clock.now());
        if let LoadAction::Confirm = self.action {
            replica.check_leader(LeaderEpoch::NONE)?;
            return if replica.is_read_only() {
                Err(ErrorCode::NotLeaderOrFollower)
            } else {
                Ok(Default::default())
            };
        }
        if !broker.metadata.image().topics.by_id(self.at.topic).is_some_and(|topic| topic.is_loading()) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let (FetchedAt { epoch, offset }, log) = (replica.mirror_position()?, replica.clone());
        let at = |(epoch, offset)| FetchedAt { epoch, offset };
        let change = move || match self.action {
            LoadAction::Begin(start) if offset == 0 && start > 0 => log.start_mirror_at(epoch, start, now),
            LoadAction::Append(position) => {
                let all = batches(&records).map(|batch| batch.map(|it| Prepared::from_raw(&it)));
                let all = all.collect::<Result<Vec<_>, _>>().map_err(|_| ErrorCode::CorruptMessage)?;
                log.append_mirrored(at(position), &all, now)
            }
            LoadAction::SkipTo(position, end) if position.1 < end => log.skip_lost(at(position), end, now),
            _ => Ok(()),
        };
        seam::run_blocking(change).await?;
        let committed = async {
            let end = replica.committed_end(epoch).await?;
            if let LoadAction::End(start) = self.action {
                settle(&broker.replicas, &replica, epoch, start..end).await?;
            }
            Ok((epoch, end))
        };
        timeout(STEP_TIMEOUT, committed).await.map_err(|_| ErrorCode::RequestTimedOut)?
    }
}

async fn settle(
    table: &Arc<PartitionTable>,
    replica: &Arc<Replica>,
    epoch: LeaderEpoch,
    offsets: std::ops::Range<Offset>,
) -> Result<(), ErrorCode> {
    // The first batch can begin below the log start offset.
    replica.follow_log_start(offsets.start)?;
    if offsets.start > 0 {
        let (table, dir) = (table.clone(), replica.dir());
        let written = seam::run_blocking(move || checkpoint::write(&table, &dir, &[OffsetFile::LogStart]));
        written.await.map_err(|_| ErrorCode::KafkaStorageError)?;
        replica.published().clone().wait_for(AwaitedOffset::LowWatermark, offsets.start, epoch).await?;
    }
    while !replica.describe_for_mirror().is_replicated {
        replica.check_leader(epoch)?;
        sleep(REPLICATION_POLL_INTERVAL).await;
    }
    // The topic may have write caching.
    let replica = replica.clone();
    seam::run_blocking(move || replica.sync()).await
}

pub(super) struct TopicLoader<'a> {
    services: BackupServices<'a>,
    topic: Uuid,
    plans: &'a [PartitionRestore],
    first_producer_id: i64,
    /// The bytes that this run has sent.
    sent: AtomicU64,
    /// By partition: the bytes that its log lacks.
    missing: Vec<AtomicU64>,
}

impl<'a> TopicLoader<'a> {
    pub fn new(
        services: BackupServices<'a>,
        topic: Uuid,
        state: TopicLoad,
        plans: &'a [PartitionRestore],
    ) -> TopicLoader<'a> {
        let first_producer_id = first_producer_id(state);
        let missing = plans.iter().map(|plan| AtomicU64::new(plan.bytes())).collect();
        TopicLoader { services, topic, plans, first_producer_id, sent: AtomicU64::new(0), missing }
    }

    /// Continues each partition at the end of its log.
    pub async fn load(&self, stage: &TopicStage, on_progress: &(dyn Fn(String) + Sync)) -> BackupResult<()> {
        let transfer = TransferProgress::begin(stage, self.plans.iter().map(PartitionRestore::bytes).sum());
        let report = async {
            loop {
                let missing = self.missing.iter().map(|bytes| bytes.load(Ordering::Relaxed)).sum();
                on_progress(transfer.describe(missing, self.sent.load(Ordering::Relaxed)));
                sleep(POLL_INTERVAL).await;
            }
        };
        let all = self
            .partitions()
            .map(|partition| self.load_partition(partition))
            .buffer_unordered(PARALLEL_PARTITIONS);
        tokio::select! {
            biased;
            outcome = all.try_collect() => outcome,
            never = report => never,
        }
    }

    /// Producers take the error of a read-only topic as final, so the leaders must know before the user does.
    pub(crate) async fn await_writable(&self) -> BackupResult<()> {
        let confirm =
            |partition| retry_during_failover(move || self.ask(partition, LoadAction::Confirm, Bytes::new()));
        Ok(self
            .partitions()
            .map(confirm)
            .buffer_unordered(PARALLEL_PARTITIONS)
            .map_ok(drop)
            .try_collect()
            .await?)
    }

    fn partitions(&self) -> stream::Iter<std::ops::Range<i32>> {
        stream::iter(0..self.plans.len() as i32)
    }

    /// Makes one attempt.
    async fn ask(&self, partition: i32, action: LoadAction, records: Bytes) -> StepResult<LoadPosition> {
        let step = LoadStep { at: TopicPartition { topic: self.topic, partition }, action };
        let leader = move |image: &MetadataImage| image.topics.partition(step.at)?.leader;
        Ok(match self.services.steps.leaders.route(leader).ok_or(ErrorCode::LeaderNotAvailable)? {
            LeaderRoute::Local => step.perform(self.services.broker, records).await?,
            LeaderRoute::Remote(leader) => {
                RESTORE_CALL.send(&leader, &WithBatches(step, records), STEP_TIMEOUT).await??
            }
        })
    }

    /// Gives up once the log has not grown for the time of a failover.
    async fn load_partition(&self, partition: i32) -> BackupResult<()> {
        let (mut reached, mut failed_since) = (-1, Instant::now());
        let mut backoff = RetryBackoff::new(FIRST_RETRY);
        loop {
            let mut position = (LeaderEpoch::NONE, -1);
            let error = match self.send_rest(partition, &mut position).await {
                Err(BackupError::Step(error)) => error,
                outcome => return outcome,
            };
            if position.1 > reached {
                (reached, failed_since) = (position.1, Instant::now());
                backoff.restart();
            } else if failed_since.elapsed() >= FAILOVER_TIME {
                return Err(BackupError::Stalled { partition, cause: error });
            }
            backoff.wait().await;
        }
    }

    async fn send_rest(&self, partition: i32, position: &mut LoadPosition) -> BackupResult<()> {
        let plan = &self.plans[partition as usize];
        let (offsets, none) = (plan.offsets(), Bytes::new);
        *position = self.ask(partition, LoadAction::Begin(offsets.start), none()).await?;
        let missing = plan.head.within(position.1..Offset::MAX).iter().map(|segment| segment.bytes);
        self.missing[partition as usize].store(missing.sum(), Ordering::Relaxed);
        let mut parts = plan.download_from(position.1);
        while let Some(part) = parts.try_next().await? {
            match part {
                RestoredPart::Batches(block, _memory) => self.append(partition, position, &block).await?,
                RestoredPart::Lost(end) => {
                    *position = self.ask(partition, LoadAction::SkipTo(*position, end), none()).await?;
                }
            }
        }
        self.append(partition, position, plan.markers()).await?;
        *position = self.ask(partition, LoadAction::SkipTo(*position, offsets.end), none()).await?;
        Ok(self.ask(partition, LoadAction::End(offsets.start), none()).await.map(drop)?)
    }

    /// Omits the batches that the log has.
    async fn append(
        &self,
        partition: i32,
        position: &mut LoadPosition,
        all: &[RawBatch],
    ) -> BackupResult<()> {
        let mut records = BytesMut::new();
        for batch in all.iter().filter(|batch| batch.header.next_offset() > position.1) {
            let batch = with_foreign_producer(batch, self.topic, self.first_producer_id)?;
            records.extend_from_slice(&batch.head());
            records.extend_from_slice(&batch.body);
        }
        if !records.is_empty() {
            let (bytes, missing) = (records.len() as u64, &self.missing[partition as usize]);
            self.sent.fetch_add(bytes, Ordering::Relaxed);
            missing.store(missing.load(Ordering::Relaxed).saturating_sub(bytes), Ordering::Relaxed);
            *position = self.ask(partition, LoadAction::Append(*position), records.freeze()).await?;
        }
        Ok(())
    }
}

/// Each marker needs the id of its transaction, so a restore that began below `drave.version` 9 keeps its range of ids.
fn first_producer_id(state: TopicLoad) -> i64 {
    if state == TopicLoad::Running { LONG_LIVED_PRODUCER } else { FOREIGN_PRODUCER_IDS }
}

/// This cluster allocates the original's producer ids again, and would take the first batches of those producers for
/// duplicates. The shift depends on the topic, because the original may have been restored too.
fn with_foreign_producer(batch: &RawBatch, topic: Uuid, first_id: i64) -> Result<Prepared, TierError> {
    let id = batch.header.producer_id;
    if id < 0 {
        return Ok(Prepared::from_raw(batch));
    }
    let (high, low) = topic.as_u64_pair();
    let producer_id = first_id | (id.wrapping_add_unsigned(high ^ low) & (first_id - 1));
    let sealed = batch
        .check_crc()
        .and_then(|()| Prepared::sealed(BatchHeader { producer_id, ..batch.header }, batch.body()));
    sealed.map_err(|error| TierError::Corrupt(format!("with offset {} ({error})", batch.header.base_offset)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::Wall;
    use storage::batch::{BatchBuilder, ProducerFields};
    use storage::compress::Compression;
    use storage::producers::Producers;

    #[test]
    fn a_restore_keeps_its_producer_ids_across_an_upgrade_and_a_salvage() {
        assert_eq!(first_producer_id(TopicLoad::Running), LONG_LIVED_PRODUCER);
        assert_eq!(
            [TopicLoad::Verifying, TopicLoad::Salvaging].map(first_producer_id),
            [FOREIGN_PRODUCER_IDS; 2]
        );
    }

    #[test]
    fn restored_producers_expire_like_any_other() {
        let mut producers = Producers::starting_at(0);
        for id in [0, 7, LONG_LIVED_PRODUCER + 1] {
            let mut builder = BatchBuilder::new(Compression::NONE).producer(ProducerFields {
                id,
                epoch: 0,
                base_sequence: 0,
            });
            builder.push(0, None, None, &[]);
            let batch = RawBatch::first(&builder.finish().unwrap().to_bytes()).unwrap();
            let restored = with_foreign_producer(&batch, Uuid::from_u128(5), FOREIGN_PRODUCER_IDS).unwrap();
            assert!(restored.header.producer_id >= FOREIGN_PRODUCER_IDS);
            producers.apply(&restored.header, None);
        }
        assert_eq!(producers.iter().count(), 3);
        // A producer expires at the second check after its last batch.
        [2000, 3000].into_iter().for_each(|ms| producers.expire(Wall::from_unix_ms(ms), 1000));
        assert_eq!(producers.iter().count(), 0);
    }
}
