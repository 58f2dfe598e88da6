//! Takes a backup.
//!
//! ```text
//!   progress of groups ─► metadata ─► upload schedule topics ─► queues ─► other topics ─► schemas ─► write the backup
//! ```
//! In this order, a record that the backup shows as processed, delivered or dead-lettered has its result in the store.
//! A part that is unavailable keeps its state from the previous backup, and does not stop the others.

use super::contents::{BackupExtension, ClusterBackup, TopicBackup};
use super::error::{BackupError, BackupResult, FAILOVER_TIME, RETRY_INTERVAL, patiently};
use super::steps::{BackupStep, UploadProgress};
use super::{BackupContext, abridged};
use crate::services::topics::metadata_wait::catch_up;
use common::seam::Clock;
use common::types::{ErrorCode, Offset, TopicPartition, Wall};
use config::{is_queue, is_uploaded, schedule_target};
use futures_util::future::join_all;
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use schema::registry::SCHEMAS_TOPIC;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tiered::{PartitionHead, TierError};
use tokio::time::{Instant, sleep};

/// The default `transaction.timeout.ms`, and the time until the coordinator notices it.
const TRANSACTION_TIME: Duration = Duration::from_secs(75);
/// For one segment. Uploads that hang fail much earlier.
const UPLOAD_TIME: Duration = Duration::from_secs(600);

type OnProgress<'a> = &'a (dyn Fn(String) + Sync);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Schedules,
    Queues,
    Others,
    Schemas,
}

impl Phase {
    fn of(TopicBackup { name, configs, .. }: &TopicBackup) -> Option<Phase> {
        is_uploaded(configs).then(|| match schedule_target(configs) {
            Some(_) => Phase::Schedules,
            None if is_queue(configs) => Phase::Queues,
            None if name == SCHEMAS_TOPIC => Phase::Schemas,
            None => Phase::Others,
        })
    }
}

struct NewBackup<'a> {
    cx: BackupContext<'a>,
    backup: ClusterBackup,
    /// The names of partitions, by reason.
    gaps: BTreeMap<String, Vec<String>>,
}

pub(super) async fn create(
    cx: BackupContext<'_>,
    on_progress: OnProgress<'_>,
) -> BackupResult<ClusterBackup> {
    let backups = &cx.services.backups;
    on_progress("waiting for the running backup".into());
    let _only = backups.creating.lock().await;
    backups.health.lock().running_since = Some(Instant::now());
    let outcome =
        NewBackup { cx, backup: ClusterBackup::default(), gaps: BTreeMap::new() }.take(on_progress).await;
    let mut health = backups.health.lock();
    health.running_since = None;
    health.failure = match &outcome {
        Ok(backup) if backup.gaps.is_empty() => {
            health.last_complete = Some(Wall::from_unix_ms(backup.time));
            None
        }
        Ok(backup) => {
            // The problem is also shown to users who may not describe the topics before the colon.
            let (_, why) = backup.gaps[0].split_once(": ").unwrap_or_default();
            Some(format!("the last backup is incomplete: {why}"))
        }
        Err(error) => Some(format!("the last backup has failed: {error}")),
    };
    outcome
}

impl NewBackup<'_> {
    async fn take(mut self, on_progress: OnProgress<'_>) -> BackupResult<ClusterBackup> {
        let (store, metadata) = (self.cx.store, &self.cx.services.broker.metadata);
        on_progress("reading the progress of groups".into());
        let previous: ClusterBackup = match store.latest_backup().await {
            Err(TierError::Corrupt(_)) => ClusterBackup::default(),
            found => found?.unwrap_or_default(),
        };
        self.backup.time = Clock::wall().unix_ms();
        patiently(|| catch_up(metadata)).await?;
        self.backup.offsets = self
            .read_all(OFFSETS_TOPIC, |partition| BackupStep::ReadOffsets { partition }, &previous.offsets)
            .await;
        self.backup.share_states = self
            .read_all(
                SHARE_STATE_TOPIC,
                |partition| BackupStep::ReadShareStates { partition },
                &previous.share_states,
            )
            .await;
        patiently(|| catch_up(metadata)).await?;
        let image = metadata.image();
        self.backup.add_metadata(&image, store, &previous);
        self.backup.extension = BackupExtension::of(&self.cx.services.broker.config, &image);
        for phase in [Phase::Schedules, Phase::Queues, Phase::Others, Phase::Schemas] {
            self.upload(phase, on_progress).await?;
        }
        self.backup.gaps =
            self.gaps.iter().map(|(why, names)| format!("{}: {why}", abridged(names))).collect();
        store.add_backup(&self.backup).await?;
        Ok(self.backup)
    }

    /// Asks the leader of each partition of a coordinator's topic.
    async fn read_all<T: DeserializeOwned + Clone + Default>(
        &mut self,
        topic: &str,
        step: fn(i32) -> BackupStep,
        previous: &[T],
    ) -> Vec<T> {
        let services = self.cx.services;
        let count =
            services.broker.metadata.image().topics.by_name(topic).map_or(0, |topic| topic.partition_count());
        let read = |partition: i32| {
            let leader =
                move |image: &MetadataImage| image.topics.by_name(topic)?.partition(partition)?.leader;
            patiently(move || step(partition).send::<T>(services, leader))
        };
        let outcomes = join_all((0..count).map(read)).await.into_iter().enumerate();
        let or_previous = |(partition, outcome): (usize, BackupResult<T>)| {
            outcome.unwrap_or_else(|error| {
                self.gaps.entry(error.to_string()).or_default().push(format!("{topic}-{partition}"));
                previous.get(partition).cloned().unwrap_or_default()
            })
        };
        outcomes.map(or_previous).collect()
    }

    /// Waits until the leaders have uploaded the records that they have now, or have stopped making progress.
    async fn upload(&mut self, phase: Phase, on_progress: OnProgress<'_>) -> BackupResult<()> {
        let mut pending = BTreeMap::<TopicPartition, Option<UploadProgress>>::new();
        for (&topic, saved) in self.backup.topics.iter().filter(|(_, topic)| Phase::of(topic) == Some(phase))
        {
            pending.extend(
                (0..saved.partitions.len() as i32)
                    .map(|partition| (TopicPartition { topic, partition }, None)),
            );
        }
        let mut last_progress = Instant::now();
        while !pending.is_empty() {
            on_progress(format!("waiting for the uploads of {} partitions", pending.len()));
            for (at, outcome) in self.ask_leaders(&pending).await {
                let before = pending.remove(&at).flatten();
                if let Ok(UploadProgress { goal, remote, .. }) = &outcome {
                    if before.as_ref().is_none_or(|before| before.remote.end < remote.end) {
                        last_progress = Instant::now();
                    }
                    if remote.start >= goal.start && remote.end >= goal.end {
                        self.complete(at, goal, phase).await?;
                        continue;
                    }
                }
                match reason_to_give_up(&outcome, last_progress.elapsed()) {
                    Some(why) => self.add_gap(at, why),
                    None => _ = pending.insert(at, outcome.ok().or(before)),
                }
            }
            // A topic may have been deleted or reconfigured meanwhile.
            let uploaded: Vec<_> =
                self.cx.services.broker.metadata.image().partitions_with(is_uploaded).collect();
            pending = uploaded.into_iter().filter_map(|at| pending.remove_entry(&at)).collect();
            sleep(RETRY_INTERVAL).await;
        }
        Ok(())
    }

    async fn ask_leaders(
        &self,
        pending: &BTreeMap<TopicPartition, Option<UploadProgress>>,
    ) -> Vec<(TopicPartition, BackupResult<UploadProgress>)> {
        let (services, mut by_leader) = (self.cx.services, BTreeMap::<_, Vec<_>>::new());
        let leader_of = |image: &MetadataImage, at| image.topics.partition(at)?.leader;
        let image = services.broker.metadata.image();
        for (&at, known) in pending {
            by_leader
                .entry(leader_of(&image, at))
                .or_default()
                .push((at, known.clone().map(|known| known.goal)));
        }
        let ask = |partitions: Vec<(TopicPartition, _)>| async move {
            let first = partitions[0].0;
            let outcomes: BackupResult<Vec<Result<UploadProgress, ErrorCode>>> =
                BackupStep::Upload(partitions.clone()).send(services, |image| leader_of(image, first)).await;
            let outcome = |nth: usize| {
                let all = outcomes.as_ref().map_err(BackupError::clone)?;
                Ok(all.get(nth).cloned().ok_or(ErrorCode::UnknownServerError)??)
            };
            Vec::from_iter(partitions.iter().enumerate().map(|(nth, (at, _))| (*at, outcome(nth))))
        };
        join_all(by_leader.into_values().map(ask)).await.concat()
    }

    async fn complete(&mut self, at: TopicPartition, goal: &Range<Offset>, phase: Phase) -> BackupResult<()> {
        let Some(topic) = self.backup.topics.get_mut(&at.topic) else { return Ok(()) };
        let saved = &mut topic.partitions[at.partition as usize];
        (saved.complete_until, saved.end, saved.head) = (Some(self.backup.time), goal.end, None);
        if matches!(phase, Phase::Schedules | Phase::Queues) {
            let stored = self.cx.remote_log(self.cx.store, &topic.name, at).load_head().await?;
            saved.head =
                stored.map(|(head, _)| PartitionHead::clone(&head)).filter(|head| head.end() >= goal.end);
        }
        Ok(())
    }

    fn add_gap(&mut self, at: TopicPartition, why: String) {
        let Some(topic) = self.backup.topics.get_mut(&at.topic) else { return };
        // The latest head has more records than that of an earlier backup.
        topic.partitions[at.partition as usize].head = None;
        self.gaps.entry(why).or_default().push(format!("{}-{}", topic.name, at.partition));
    }
}

/// `waited` is the time since any partition has made progress.
fn reason_to_give_up(outcome: &BackupResult<UploadProgress>, waited: Duration) -> Option<String> {
    let (limit, why) = match outcome {
        Err(error) => (FAILOVER_TIME, error.to_string()),
        Ok(UploadProgress { failure: Some(why), .. }) => (FAILOVER_TIME, why.clone()),
        Ok(UploadProgress { awaits_commit: true, .. }) => {
            (TRANSACTION_TIME, "a transaction is open, or too few replicas are in sync".into())
        }
        Ok(_) => (UPLOAD_TIME, "the upload is too slow".into()),
    };
    (waited >= limit).then_some(why)
}
