//! A partition of a schedule topic that this broker leads.

use super::{ScheduleContext, target_of};
use crate::services::leaders::internal_producer::AppendFailure;
use bytes::Bytes;
use common::quota::disk_turn;
use common::retries::RetryBackoff;
use common::seam;
use common::timing::TimingMistake;
use common::types::{ErrorCode, LeaderEpoch, Mono, Now, Offset, TopicPartition, Wall, counted};
use host::configs;
use host::copy_permission::CopySetting;
use metadata::MetadataImage;
use replication::partition::deletion::DeletionReason;
use replication::partition::replica::{Replica, target_rules};
use schedule::{
    ReadAheadBudget, ScheduleHost, ScheduleMode, ScheduleStats, ScheduleTarget, TargetError, deliver,
};
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{Prepared, RawBatch, batches};
use storage::disk::{DiskShare, WritePriority};
use storage::producers::LONG_LIVED_PRODUCER;
use storage::sync::Mutex;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::timeout;

/// The time for which `drave status` warns of a producer's mistake.
const MISTAKE_NOTICE: Duration = Duration::from_hours(1);
/// The first back-off, while a change of leader may be under way. It is the default of producers (`retry.backoff.ms`).
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
/// The duration of failures from which on they are reported.
const STOPPED_AFTER: Duration = Duration::from_secs(1);

/// The deliveries of a partition at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObservedSchedule {
    pub topic: Arc<str>,
    pub partition: i32,
    pub target: String,
    /// The partition counts of the schedule and its target, if both exist.
    pub partition_counts: Option<(i32, i32)>,
    pub stats: ScheduleStats,
    /// Several attempts in a row have failed.
    pub is_stopped: bool,
    pub is_paused: bool,
    pub is_full: bool,
    /// The last one of a producer, if it is recent.
    pub mistake: Option<TimingMistake>,
    /// The cause of the failures, or of those that will occur when the next record is due.
    pub obstacle: Option<DeliveryObstacle>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeliveryObstacle {
    pub reason: String,
    pub remedy: String,
}

pub struct LedSchedule {
    context: Arc<ScheduleContext>,
    replica: Arc<Replica>,
    /// The epoch in which this broker leads.
    epoch: LeaderEpoch,
    /// The name of the target.
    target: String,
    status: Mutex<Status>,
    mode: Mutex<ScheduleMode>,
    mode_changed: Notify,
    /// For the targets that this broker leads. Other leaders charge the connection.
    disk_share: DiskShare,
}

#[derive(Default)]
struct Status {
    stats: ScheduleStats,
    /// `None` after a success.
    outage: Option<Outage>,
    /// The reason of the last failure, once the failures have lasted for [`STOPPED_AFTER`].
    stopped_by: Option<String>,
    /// The target by the metadata up to this entry.
    target: Option<(u64, ScheduleTarget)>,
}

/// The failures since the last success.
#[derive(Clone, Copy)]
struct Outage {
    since: Mono,
    backoff: RetryBackoff,
}

impl LedSchedule {
    pub fn new(
        context: Arc<ScheduleContext>,
        replica: Arc<Replica>,
        epoch: LeaderEpoch,
        target: &str,
    ) -> LedSchedule {
        LedSchedule {
            context,
            replica,
            epoch,
            target: target.to_owned(),
            status: Mutex::default(),
            mode: Mutex::new(ScheduleMode::Delivering),
            mode_changed: Notify::new(),
            disk_share: DiskShare::default(),
        }
    }

    /// Runs until this broker no longer leads the partition, or until [`LedSchedule::end`].
    pub async fn run(self: Arc<Self>) {
        // The count of an earlier term may cover records that were truncated since.
        self.replica.schedule().note_pending(0, 0);
        let published = self.replica.published();
        loop {
            // Earlier leaders may have appended records that are not committed yet, such as their progress.
            let outcome =
                match published.clone().wait_for_commit(published.current().log_end, self.epoch).await {
                    Ok(()) => deliver(&*self).await,
                    failed => failed,
                };
            let Err(code) = outcome else { return };
            if self.mode() == ScheduleMode::Ending || self.back_off(&code.to_string()).await.is_err() {
                return;
            }
        }
    }

    /// Applies `drave.schedule.paused`. Must not follow [`LedSchedule::end`].
    pub fn configure(&self, image: &MetadataImage) {
        let settings = configs::of_topic(&self.context.producer.broker.config, image, self.replica.topic());
        self.set_mode(if settings.is_schedule_paused {
            ScheduleMode::Paused
        } else {
            ScheduleMode::Delivering
        });
    }

    /// Ends the deliveries after the batch that is under way.
    pub fn end(&self) {
        self.set_mode(ScheduleMode::Ending);
    }

    fn set_mode(&self, mode: ScheduleMode) {
        let previous = std::mem::replace(&mut *self.mode.lock(), mode);
        if previous != mode {
            self.mode_changed.notify_one();
        }
    }

    pub fn observe(&self) -> ObservedSchedule {
        let status = self.status.lock();
        let (stats, stopped_by) = (status.stats, status.stopped_by.clone());
        drop(status);
        let image = self.context.producer.broker.metadata.image();
        let foreseen = self.check_target(&image, &self.target).err().filter(|_| stats.waiting > 0);
        let remedy =
            || format!("check the replicas and the limits of {} and {}", self.replica.topic(), self.target);
        let partition_count = |name: &str| image.topics.by_name(name).map(|topic| topic.partition_count());
        ObservedSchedule {
            topic: self.replica.topic().clone(),
            partition: self.replica.id().partition,
            target: self.target.clone(),
            partition_counts: partition_count(self.replica.topic()).zip(partition_count(&self.target)),
            stats,
            is_stopped: stopped_by.is_some(),
            is_paused: self.mode() == ScheduleMode::Paused,
            is_full: self.replica.schedule().is_full(),
            mistake: self
                .replica
                .schedule()
                .timing_mistake()
                .filter(|(_, at)| self.context.clock.mono().since(*at) < MISTAKE_NOTICE)
                .map(|(mistake, _)| mistake),
            obstacle: foreseen
                .or_else(|| stopped_by.map(|reason| DeliveryObstacle { reason, remedy: remedy() })),
        }
    }

    fn check_leader(&self) -> Result<(), ErrorCode> {
        self.replica.published_offsets().check_leader(self.epoch)
    }

    /// Checks that records may be copied to a topic now. Returns the partition for them.
    fn check_target(&self, image: &MetadataImage, name: &str) -> Result<TopicPartition, DeliveryObstacle> {
        let source = self.replica.topic();
        let permitted =
            self.context.producer.broker.authorize_copy(image, CopySetting::Schedule, source, name);
        permitted
            .map_err(|denied| DeliveryObstacle { reason: denied.to_string(), remedy: denied.remedy() })?;
        let topic = image.topics.by_name(name).ok_or_else(|| DeliveryObstacle {
            reason: format!("topic {name} does not exist"),
            remedy: format!("correct drave.schedule.target of {source}, or run `drave topic create {name}`"),
        })?;
        Ok(TopicPartition {
            topic: topic.id,
            partition: self.replica.id().partition % topic.partition_count().max(1),
        })
    }

    /// Checks that a batch may be sent now. A repeated one can be for an earlier target.
    fn check_attempt(&self, to: TopicPartition) -> Result<(), TargetError> {
        let image = self.context.producer.broker.metadata.image();
        if target_of(&image, self.replica.topic()) != Some(&self.target) {
            // The stored principal belongs to the new setting.
            return Err(TargetError::Deferred("the target topic has changed".into()));
        }
        let deleted = || match image.topics.by_name(&self.target) {
            Some(_) => TargetError::Final("the target topic was deleted".into()),
            // It may be restored, with this batch in it.
            None => TargetError::Deferred(format!("topic {} does not exist", self.target)),
        };
        let topic = image.topics.by_id(to.topic).ok_or_else(deleted)?;
        self.check_target(&image, &topic.name)
            .map(drop)
            .map_err(|obstacle| TargetError::Deferred(obstacle.reason))
    }

    fn target_error(&self, failure: &AppendFailure) -> TargetError {
        let reason = format!("topic {}: {failure}", self.target);
        match failure.code {
            Some(ErrorCode::NotEnoughReplicas) => TargetError::Deferred(reason),
            Some(ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) => {
                TargetError::Invalid(reason)
            }
            Some(
                ErrorCode::CorruptMessage
                | ErrorCode::InvalidProducerEpoch
                | ErrorCode::InvalidTimestamp
                | ErrorCode::OutOfOrderSequenceNumber,
            ) => TargetError::Final(reason),
            _ => TargetError::Temporary(reason),
        }
    }

    fn clear_failures(&self) {
        let mut status = self.status.lock();
        status.outage = None;
        status.stopped_by = None;
    }
}

impl ScheduleHost for LedSchedule {
    const LONG_LOG: Offset = 100_000;

    fn now(&self) -> Now {
        self.context.clock.now()
    }

    fn ignored_jump(&self) -> Duration {
        self.context.clock.ignored_jump()
    }

    fn timestamp(&self) -> Wall {
        self.context.producer.broker.clock.now().wall
    }

    fn mode(&self) -> ScheduleMode {
        *self.mode.lock()
    }

    fn partition_name(&self) -> String {
        self.replica.name().to_string()
    }

    fn read_ahead_budget(&self) -> &ReadAheadBudget {
        &self.context.read_ahead
    }

    fn log_start(&self) -> Offset {
        self.replica.published_offsets().log_start
    }

    fn committed_end(&self) -> Result<Offset, ErrorCode> {
        self.check_leader()?;
        Ok(self.replica.published_offsets().high_watermark)
    }

    async fn read(&self, from: Offset, below: Offset, max_bytes: u64) -> Result<Vec<RawBatch>, ErrorCode> {
        // A long log in the page cache is read without a wait, but other tasks need this thread too.
        yield_now().await;
        let mut downloads = self.replica.downloads();
        loop {
            let input = self.replica.clone();
            let read = seam::read_file_data(input, move |log| read(log, from, below, max_bytes)).await;
            match (read.map_or(Err(ErrorCode::KafkaStorageError), |(_, found)| found), &mut downloads) {
                (Err(ErrorCode::OffsetMovedToTieredStorage), Some(downloads)) => downloads.progress().await,
                (found, _) => return found,
            }
        }
    }

    async fn append(&self, batch: Prepared) -> Result<(), ErrorCode> {
        loop {
            let now = self.context.clock.now();
            match self.replica.append_as_coordinator(batch.clone(), None, self.epoch, now) {
                // Too few replicas are in sync, or the disk is full.
                Err(code @ ErrorCode::NotEnoughReplicas) => self.back_off(&code.to_string()).await?,
                appended => {
                    return self.replica.published().clone().wait_for_commit(appended?, self.epoch).await;
                }
            }
        }
    }

    fn delete_before(&self, offset: Offset) {
        if let Err(code) = self.replica.delete_before(DeletionReason::ScheduleDelivered, self.epoch, offset) {
            tracing::debug!(partition = %self.replica.name(), %code, "delivered records cannot be deleted yet");
        }
    }

    async fn wait(&self, end: Offset, most: Duration) -> Result<(), ErrorCode> {
        self.clear_failures();
        let committed = self.replica.published().clone().wait_for_commit(end.saturating_add(1), self.epoch);
        tokio::select! {
            biased;
            outcome = timeout(most, committed) => outcome.unwrap_or(Ok(())),
            () = self.mode_changed.notified() => Ok(()),
        }
    }

    async fn new_producer(&self) -> Result<i64, ErrorCode> {
        let broker = &self.context.producer.broker;
        Ok(self.context.producer_ids.next(broker.config.node_id, &broker.metadata).await?
            | LONG_LIVED_PRODUCER)
    }

    fn target(&self) -> Result<ScheduleTarget, String> {
        let broker = &self.context.producer.broker;
        let image = broker.metadata.image();
        let known = self.status.lock().target.filter(|(entry, _)| *entry == image.last_entry);
        if let Some((_, target)) = known {
            return Ok(target);
        }
        let partition = self.check_target(&image, &self.target).map_err(|obstacle| obstacle.reason)?;
        let config = configs::effective(&broker.config, &image);
        let target = ScheduleTarget {
            partition,
            rules: target_rules(&configs::of_topic(&config, &image, &self.target)),
            max_records: configs::of_topic(&config, &image, self.replica.topic()).schedule_max_batch_records,
        };
        self.status.lock().target = Some((image.last_entry, target));
        Ok(target)
    }

    async fn send(&self, to: TopicPartition, batch: Bytes) -> Result<(), TargetError> {
        // A batch that was pending at the source of a mirror names the target by its id there.
        let target = self.context.producer.broker.metadata.image().topics.by_name(&self.target).cloned();
        let copy =
            target.filter(|topic| topic.mirror.as_ref().is_some_and(|link| link.source_topic == to.topic));
        let to = TopicPartition { topic: copy.map_or(to.topic, |topic| topic.id), ..to };
        self.check_attempt(to)?;
        if let Ok(local) = self.context.producer.broker.replicas.get(to)
            && local.published_offsets().leads
        {
            local.charge(&self.disk_share, WritePriority::Producer, batch.len());
        }
        self.context.producer.append(to, batch).await.map_err(|failure| self.target_error(&failure))?;
        self.clear_failures();
        // Before the append, the wait would use up the time to live of the records.
        disk_turn(&self.disk_share).await;
        Ok(())
    }

    async fn back_off(&self, reason: &str) -> Result<(), ErrorCode> {
        self.check_leader()?;
        let now = self.now().mono;
        let begin = || Outage { since: now, backoff: RetryBackoff::new(FIRST_BACKOFF) };
        let outage = *self.status.lock().outage.get_or_insert_with(begin);
        if now.since(outage.since) >= STOPPED_AFTER
            && self.status.lock().stopped_by.replace(reason.to_owned()).is_none()
        {
            tracing::warn!("delivery of records from {} is overdue: {reason}", self.replica.name());
        }
        outage.backoff.wait().await;
        self.check_leader()
    }

    fn note_malformed(&self, offsets: &[Offset]) {
        let (count, first) = (offsets.len(), offsets.first().copied().unwrap_or_default());
        let name = self.replica.name();
        tracing::warn!(
            "{} no valid delivery time in {name}, starting at offset {first}, and will be due immediately",
            counted(count, "record has|records have")
        );
    }

    fn report(&self, stats: ScheduleStats) {
        self.replica.schedule().note_pending(stats.waiting + stats.uncommitted, stats.applied);
        self.status.lock().stats = stats;
    }
}

/// The committed batches from the one with `from` on, up to `below`.
fn read(log: &Replica, from: Offset, below: Offset, max_bytes: u64) -> Result<Vec<RawBatch>, ErrorCode> {
    let offsets = log.published_offsets();
    let (from, below) = (from.max(offsets.log_start), below.min(offsets.high_watermark));
    if from >= below {
        return Ok(vec![]);
    }
    let Some(slice) = log.read_as_coordinator(from, below, max_bytes)? else { return Ok(vec![]) };
    let bytes = Bytes::from(slice.read().map_err(|_| ErrorCode::KafkaStorageError)?);
    batches(&bytes).collect::<Result<_, _>>().map_err(|_| ErrorCode::CorruptMessage)
}
