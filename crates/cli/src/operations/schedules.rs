//! Reads the state of a schedule from its log, which has the records and the progress of their delivery.

use super::topic_settings::{DescribedSettings, if_permitted};
use crate::terminal::output::warn;
use client::{ClientError, ClusterClient, NamedPartition, OffsetAt};
use common::timing::is_due_header;
use common::types::ErrorCode;
use config::{TopicFeature, TopicPolicy, is_schedule_paused, schedule_target};
use schedule::{DueRecord, PendingRecord, RecordContent, Schedule, ScheduleProgress};
use std::collections::BTreeMap;
use std::slice;
use storage::batch::{BatchCursor, CursorEntry, RawBatch, UnreadableBatch};

/// The last offsets of an ordinary topic that are searched for the progress of a schedule.
const TAIL: i64 = 100;
/// For the start of a log, and again for its tail. A first batch may be larger.
const PROBE_BYTES: i32 = 256 << 10;
/// Bounds the memory for the responses.
const PROBED_AT_ONCE: usize = 50;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScheduleRole {
    /// An ordinary topic.
    None,
    /// The schedule is paused, or its target was removed.
    Paused,
    /// `target` is `None` if the user may not see the settings.
    Delivering { target: Option<String> },
}

/// A range of a partition's committed log, which is read from its start.
#[derive(Clone)]
struct Log {
    place: NamedPartition,
    leader: i32,
    next: i64,
    end: i64,
}

/// The records of a partition that wait or are set aside.
#[derive(Clone)]
pub(crate) struct PendingRecords {
    log: Log,
    /// The due times by offset of those that are not read yet.
    unread: BTreeMap<i64, i64>,
    /// The number of them that are under way to the target, which may have them already.
    pub under_way: i32,
    /// The records and cancellations of open transactions. They are not taken into account.
    pub uncommitted: usize,
}

/// Whether the log has anything but progress and transaction markers, or anything that the user may not read.
pub async fn may_have_records(
    cluster: &mut ClusterClient,
    partition: &(NamedPartition, i32),
) -> Result<bool, ClientError> {
    let mut log = Log::of(cluster, partition).await?;
    let mut is_found = false;
    while !is_found && let Some(read) = if_permitted(log.read(&mut cluster.optional()).await)? {
        let Some(batches) = read else { return Ok(false) };
        for batch in batches {
            // An unreadable batch may have records too.
            if visit(batch, |_, _| is_found = true).is_err() {
                return Ok(true);
            }
        }
    }
    Ok(true)
}

/// The role of the topic to which these partitions belong.
pub(crate) async fn schedule_role(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
) -> Result<ScheduleRole, ClientError> {
    let Some(((topic, _), _)) = partitions.first() else { return Ok(ScheduleRole::None) };
    let settings = DescribedSettings::of(cluster, topic).await?;
    schedule_role_with(cluster, partitions, settings.as_ref().map(|it| &it.0)).await
}

/// Like [`schedule_role`]. `settings` are those of the topic, if the user may see them.
pub(crate) async fn schedule_role_with(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    settings: Option<&BTreeMap<String, String>>,
) -> Result<ScheduleRole, ClientError> {
    let Some(first @ ((topic, _), _)) = partitions.first() else { return Ok(ScheduleRole::None) };
    if let Some(settings) = settings {
        if let Some(target) = schedule_target(settings) {
            return Ok(if is_schedule_paused(settings) {
                ScheduleRole::Paused
            } else {
                ScheduleRole::Delivering { target: Some(target.into()) }
            });
        }
        if TopicPolicy::of_values(settings).has(TopicFeature::Compaction) {
            return Ok(ScheduleRole::None);
        }
    } else if cluster.is_schedule(first).await? {
        return Ok(ScheduleRole::Delivering { target: None });
    }
    for log in Log::possible_schedules(cluster, partitions).await? {
        let index = log.place.1;
        match log.has_progress(&mut cluster.optional()).await {
            Ok(true) => return Ok(ScheduleRole::Paused),
            // Retention or the groups of a queue have deleted records meanwhile.
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => {}
            // The intact records of a damaged topic must remain accessible.
            Err(error) if error.code() == Some(ErrorCode::KafkaStorageError) => warn(&format!(
                "{topic}-{index} is damaged and is treated as an ordinary partition; if it was a schedule, its \
                 records may include delivered and cancelled ones"
            )),
            other => _ = if_permitted(other)?,
        }
    }
    Ok(ScheduleRole::None)
}

impl PendingRecords {
    pub async fn find(
        cluster: &mut ClusterClient,
        partition: &(NamedPartition, i32),
    ) -> Result<PendingRecords, ClientError> {
        let log = Log::of(cluster, partition).await?;
        let progress = log.clone().last_progress(cluster).await?.unwrap_or_default();
        let mut schedule = Schedule::new(&progress, log.next);
        let mut needed = Log { next: schedule.applied(), ..log.clone() };
        while let Some(batches) = needed.read(cluster).await? {
            for batch in batches {
                if let Err(batch) = schedule.replay(batch) {
                    log.warn_of(&batch);
                }
            }
        }
        Ok(PendingRecords {
            log,
            unread: schedule.waiting().iter().map(|at| (at.offset, at.due)).collect(),
            under_way: progress.pending.map_or(0, |pending| pending.count),
            uncommitted: schedule.uncommitted(),
        })
    }

    /// The next records in the order of their offsets. `None` after the last ones.
    pub async fn next(
        &mut self,
        cluster: &mut ClusterClient,
    ) -> Result<Option<Vec<(DueRecord, PendingRecord)>>, ClientError> {
        let Some((first, _)) = self.unread.range(self.log.next..).next() else { return Ok(None) };
        self.log.next = *first;
        let mut found = vec![];
        for batch in self.log.read(cluster).await?.unwrap_or_default() {
            let header = *batch.header();
            visit(batch, |offset, content| {
                if let Some(due) = self.unread.remove(&offset) {
                    found.push((DueRecord { due, offset }, PendingRecord::of(&header, content)));
                }
            })
            .unwrap_or_else(|batch| self.log.warn_of(&batch));
        }
        Ok(Some(found))
    }
}

impl Log {
    async fn of(cluster: &mut ClusterClient, partition: &(NamedPartition, i32)) -> Result<Log, ClientError> {
        Ok(Log::of_each(cluster, slice::from_ref(partition)).await?.remove(0))
    }

    async fn of_each(
        cluster: &mut ClusterClient,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<Vec<Log>, ClientError> {
        let [starts, ends] = cluster.offsets_at(partitions, [OffsetAt::Start, OffsetAt::End]).await?;
        let log = |(place, leader): &(NamedPartition, i32)| {
            let [next, end] = [&starts, &ends].map(|offsets| offsets.get(place).copied().unwrap_or(0));
            Log { place: place.clone(), leader: *leader, next, end }
        };
        Ok(partitions.iter().map(log).collect())
    }

    /// Leaves out the logs whose first batches and tail are ordinary ones, which all leaders are asked for at once.
    async fn possible_schedules(
        cluster: &mut ClusterClient,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<Vec<Log>, ClientError> {
        let mut logs = Log::of_each(cluster, partitions).await?;
        logs.retain(|log| log.next < log.end);
        let mut possible = vec![];
        for logs in logs.chunks(PROBED_AT_ONCE) {
            let probes = logs
                .iter()
                .flat_map(|log| log.probed().map(|offset| (log.place.clone(), log.leader, offset)));
            let mut fetched =
                cluster.optional().fetch_each(&Vec::from_iter(probes), PROBE_BYTES).await.into_iter();
            for log in logs {
                let probed = Vec::from_iter(
                    fetched.by_ref().take(log.probed().count()).map(Result::unwrap_or_default),
                );
                let last = probed.last().and_then(|tail| tail.last());
                let reaches_end = last.is_some_and(|last| last.header.next_offset() >= log.end);
                if !reaches_end
                    || !probed.iter().all(|batches| !batches.is_empty() && are_ordinary(batches, log.next))
                {
                    possible.push(log.clone());
                }
            }
        }
        Ok(possible)
    }

    /// The start, and the tail unless that is the whole log.
    fn probed(&self) -> impl Iterator<Item = i64> {
        [self.next].into_iter().chain(Some(self.end - TAIL).filter(|tail| *tail > self.next))
    }

    /// The next batches. `None` at the end.
    async fn read(&mut self, cluster: &mut ClusterClient) -> Result<Option<Vec<CursorEntry>>, ClientError> {
        if self.next >= self.end {
            return Ok(None);
        }
        let fetched = cluster.fetch_batches(self.leader, &self.place, self.next).await?;
        let mut cursor = BatchCursor::over(fetched, self.next);
        let mut batches = cursor.by_ref().collect::<Result<Vec<_>, _>>().map_err(|error| {
            let address = format!("partition {}-{}", self.place.0, self.place.1);
            ClientError::Malformed { address, api: "Fetch".into(), why: error.to_string() }
        })?;
        // A response can be empty before the end, for example under a quota.
        self.next = cursor.position();
        batches.retain(|batch| batch.header().base_offset < self.end);
        Ok(Some(batches))
    }

    /// The leader skips such a batch too, and the other records must remain accessible.
    fn warn_of(&self, batch: &UnreadableBatch) {
        warn(&format!("skipping records of {}-{}: {batch}", self.place.0, self.place.1));
    }

    async fn last_progress(
        mut self,
        cluster: &mut ClusterClient,
    ) -> Result<Option<ScheduleProgress>, ClientError> {
        let mut last = None;
        while let Some(batches) = self.read(cluster).await? {
            last = ScheduleProgress::last_in(&batches, |batch| self.warn_of(batch)).or(last);
        }
        Ok(last)
    }

    /// Whether the topic was a schedule. The whole log is read only if it begins with scheduled records.
    async fn has_progress(mut self, cluster: &mut ClusterClient) -> Result<bool, ClientError> {
        let batches = self.read(cluster).await?.unwrap_or_default();
        if ScheduleProgress::last_in(&batches, |batch| self.warn_of(batch)).is_some() {
            return Ok(true);
        }
        if !may_have_due_times(batches) {
            self.next = self.next.max(self.end - TAIL);
        }
        Ok(self.last_progress(cluster).await?.is_some())
    }
}

/// Whether the batches have neither the progress of a schedule nor due times.
fn are_ordinary(batches: &[RawBatch], from: i64) -> bool {
    let Ok(entries) = BatchCursor::over(batches.to_vec(), from).collect::<Result<Vec<_>, _>>() else {
        return false;
    };
    ScheduleProgress::last_in(&entries, |_| {}).is_none() && !may_have_due_times(entries)
}

fn may_have_due_times(batches: Vec<CursorEntry>) -> bool {
    batches.into_iter().any(|batch| {
        let mut is_found = false;
        let visited = visit(batch, |_, content| {
            is_found |= content.headers.iter().any(|(name, _)| is_due_header(name))
        });
        // An unreadable batch may have some.
        is_found || visited.is_err()
    })
}

/// Calls `each` with the offset and content of the records in a batch, including copies.
fn visit(entry: CursorEntry, mut each: impl FnMut(i64, &RecordContent<'_>)) -> Result<(), UnreadableBatch> {
    match entry {
        CursorEntry::Records(batch) | CursorEntry::Control(batch) => batch.visit(|record| {
            if let Some(content) = RecordContent::of(batch.header(), record) {
                each(record.offset, &content);
            }
        }),
        // Only committed records wait.
        CursorEntry::Aborted(_) | CursorEntry::Marker(..) => Ok(()),
        CursorEntry::Unreadable(batch) => Err(batch),
    }
}
