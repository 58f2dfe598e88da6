//! Takes a backup.
//!
//! ```text
//!   begin ─► reserve the logs ─► progress of share groups ─► the instant: offsets of groups, and end offsets
//!         ─► metadata ─► upload and pin schedule topics ─► queues ─► other topics ─► schemas ─► verify ─► write
//! ```
//! In this order, a record that the backup shows as processed, delivered or dead-lettered has its result in the store.
//! A part that is unavailable keeps its state from the previous backup, and does not stop the others.

mod gaps;
mod instant;
mod pinning;

use super::contents::{ClusterBackup, TopicBackup};
use super::error::{BackupError, BackupResult};
use super::{BackupContext, abridged, catalog};
use common::backup_catalog::RunningBackup;
use common::seam::Clock;
use common::types::{LeaderEpoch, Offset, TopicPartition, counted};
use config::{Overrides, is_backed_up, is_coordinator_topic, is_queue, schedule_target};
use gaps::{BackupGaps, GapReason, reason_to_give_up};
use host::metadata_wait::catch_up;
use host::steps::{BackupStep, StepResult, UploadProgress};
use host::steps::{POLL_INTERVAL, retry_during_failover};
use instant::InstantFinder;
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use metadata::image::{ConfigResource, TopicImage};
use schema::registry::SCHEMAS_TOPIC;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use tiered::{PinnedLog, TierError};
use tokio::time::{Instant, sleep};

pub(super) type OnBackupProgress<'a> = &'a (dyn Fn(String) + Sync);
type Pending = BTreeMap<TopicPartition, Option<UploadProgress>>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BackupCause {
    Periodic,
    /// A manual backup is always verified, and remains for the whole retention.
    Manual,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Schedules,
    Queues,
    Others,
    Schemas,
}

impl Phase {
    fn of(TopicBackup { name, configs, .. }: &TopicBackup) -> Phase {
        Phase::of_settings(name, configs)
    }

    fn of_settings(name: &str, configs: &Overrides) -> Phase {
        match schedule_target(configs) {
            Some(_) => Phase::Schedules,
            None if is_queue(configs) => Phase::Queues,
            None if name == SCHEMAS_TOPIC => Phase::Schemas,
            None => Phase::Others,
        }
    }
}

struct NewBackup<'a> {
    cx: BackupContext<'a>,
    on_progress: OnBackupProgress<'a>,
    running: RunningBackup,
    /// It contains untiered topics too.
    all_topics: bool,
    backup: ClusterBackup,
    previous: ClusterBackup,
    /// The log start offsets before the progress of groups was read.
    reserved: BTreeMap<TopicPartition, Offset>,
    pinned: BTreeMap<TopicPartition, PinnedLog>,
    gaps: BackupGaps,
}

pub(super) async fn create(
    cx: BackupContext<'_>,
    cause: BackupCause,
    on_progress: OnBackupProgress<'_>,
) -> BackupResult<ClusterBackup> {
    let backups = &cx.services.backups;
    on_progress("waiting for the running backup".into());
    let _only = backups.creating.lock().await;
    backups.health.lock().running_since = Some(Instant::now());
    let outcome = begin_and_take(cx, cause, on_progress).await;
    let mut health = backups.health.lock();
    health.running_since = None;
    health.failure = match &outcome {
        Ok((backup, gaps)) => {
            if gaps.is_empty() {
                health.set_complete(backup);
            }
            let count = health.without_instant.take().map_or(1, |(count, _)| count + 1);
            let risk = backup.instant.as_ref().and_then(|instant| instant.split_risk.clone());
            health.without_instant = risk.filter(|_| !backup.has_instant()).map(|risk| (count, risk));
            backups.last_whole.lock().note(backup);
            gaps.problem()
        }
        Err(error) => Some(format!("the last backup has failed: {error}")),
    };
    outcome.map(|(backup, _)| backup)
}

async fn begin_and_take(
    cx: BackupContext<'_>,
    cause: BackupCause,
    on_progress: OnBackupProgress<'_>,
) -> BackupResult<(ClusterBackup, BackupGaps)> {
    let running = catalog::begin(cx, on_progress).await?;
    let (backup, previous, reserved, pinned, gaps) = Default::default();
    let all_topics = cx.services.broker.backs_up_all_topics(&cx.services.broker.metadata.image());
    let outcome =
        NewBackup { cx, on_progress, running, all_topics, backup, previous, reserved, pinned, gaps }
            .take(cause)
            .await;
    if outcome.is_err() {
        // The cleanup repeats this.
        let _ = catalog::abandon_orphan(cx).await;
    }
    outcome
}

impl NewBackup<'_> {
    async fn take(mut self, cause: BackupCause) -> BackupResult<(ClusterBackup, BackupGaps)> {
        let store = self.cx.store;
        (self.on_progress)("reading the progress of groups".into());
        let previous = match ClusterBackup::latest(store).await {
            Err(TierError::Corrupt(_)) => ClusterBackup::default(),
            found => found?.unwrap_or_default(),
        };
        self.backup.time = Clock::wall().unix_ms();
        self.reserve().await;
        self.backup.share_states = self
            .read_all(
                SHARE_STATE_TOPIC,
                |partition| BackupStep::ReadShareStates { partition },
                &previous.share_states,
            )
            .await;
        let mut instant = InstantFinder(&self).choose().await;
        let image = match &mut instant {
            Ok(instant) => {
                self.backup.offsets = std::mem::take(&mut instant.offsets);
                instant.image.clone()
            }
            Err(_) => self.read_offsets_while_committing(&previous).await?,
        };
        self.backup.add_metadata(&image, store, &previous, self.all_topics);
        self.previous = previous;
        for phase in [Phase::Schedules, Phase::Queues, Phase::Others, Phase::Schemas] {
            let mut partitions = self.covered(&image);
            partitions.retain(|at| self.backup.topics.get(&at.topic).map(Phase::of) == Some(phase));
            self.upload(partitions, false).await?;
        }
        self.commit(cause, &image, instant).await?;
        Ok((self.backup, self.gaps))
    }

    /// Returns metadata that is at least as recent as the offsets.
    async fn read_offsets_while_committing(
        &mut self,
        previous: &ClusterBackup,
    ) -> BackupResult<Arc<MetadataImage>> {
        let step = |partition| BackupStep::ReadOffsets { partition };
        self.backup.offsets = self.read_all(OFFSETS_TOPIC, step, &previous.offsets).await;
        // The saved progress may stem from a transaction whose output has no marker yet. A restore would abort it.
        self.read_all::<()>(TRANSACTIONS_TOPIC, |partition| BackupStep::AwaitMarkers { partition }, &[])
            .await;
        let metadata = &self.cx.services.broker.metadata;
        retry_during_failover(|| catch_up(metadata)).await?;
        Ok(metadata.image())
    }

    /// The partitions of the backup. A topic whose uploads are suspended still has earlier uploads to pin.
    fn covered(&self, image: &MetadataImage) -> Vec<TopicPartition> {
        let none = Overrides::new();
        let is_covered = |topic: &TopicImage| {
            let own = image.configs.of(&ConfigResource::topic(&topic.name)).map_or(&none, |own| own);
            !is_coordinator_topic(&topic.name) && !topic.is_loading() && is_backed_up(own, self.all_topics)
        };
        let topics = image.topics.iter().filter(|topic| is_covered(topic));
        topics
            .flat_map(|topic| {
                (0..topic.partition_count()).map(|partition| TopicPartition { topic: topic.id, partition })
            })
            .collect()
    }

    /// Reads each partition of a coordinator's topic. One that is unavailable keeps its `previous` state.
    async fn read_all<T: DeserializeOwned + Clone + Default>(
        &mut self,
        topic: &str,
        step: fn(i32) -> BackupStep,
        previous: &[T],
    ) -> Vec<T> {
        let outcomes = self.cx.services.steps.ask_all_coordinators(topic, step).await.into_iter().enumerate();
        let or_previous = |(partition, outcome): (usize, StepResult<T>)| {
            outcome.unwrap_or_else(|error| {
                self.gaps.add(format!("{topic}-{partition}"), GapReason::Unavailable(error));
                previous.get(partition).cloned().unwrap_or_default()
            })
        };
        outcomes.map(or_previous).collect()
    }

    /// Waits until the leaders have uploaded the records that they have now, or have stopped making progress.
    async fn upload(&mut self, partitions: Vec<TopicPartition>, repairs: bool) -> BackupResult<()> {
        let mut pending: Pending = partitions.into_iter().map(|at| (at, None)).collect();
        let mut last_progress = Instant::now();
        while !pending.is_empty() {
            (self.on_progress)(self.describe_wait(&pending));
            let asked = Vec::from_iter(pending.keys().copied());
            let step = |led| self.upload_step(led, &pending, repairs);
            let outcomes = self.cx.services.steps.ask_leaders::<UploadProgress>(asked, step).await;
            for (at, outcome) in outcomes {
                let before = pending.remove(&at).flatten();
                if let Ok(UploadProgress { remote, pinned, .. }) = &outcome {
                    if pinned.is_some() || before.as_ref().is_none_or(|before| before.remote.end < remote.end)
                    {
                        last_progress = Instant::now();
                    }
                    if let Some(pinned) = pinned {
                        self.pinned.insert(at, *pinned);
                        continue;
                    }
                }
                match reason_to_give_up(&outcome, last_progress.elapsed()) {
                    Some(why) => self.add_gap(at, why),
                    None => _ = pending.insert(at, outcome.ok().or(before)),
                }
            }
            let image = self.cx.services.broker.metadata.image();
            if !image.backups.is_running(self.running.number) {
                return Err(BackupError::Superseded);
            }
            // A topic may have been deleted or reconfigured meanwhile.
            let mut left = std::mem::take(&mut pending);
            pending.extend(self.covered(&image).into_iter().filter_map(|at| left.remove_entry(&at)));
            if !left.is_empty() {
                self.omit_deleted_topics(&image);
            }
            for at in left.into_keys() {
                self.add_gap(at, GapReason::UploadsDisabled);
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Also omits topics whose uploads have finished: a schedule topic must not remain without the target that was
    /// deleted with it.
    fn omit_deleted_topics(&mut self, image: &MetadataImage) {
        let deleted = self.backup.topics.extract_if(.., |id, _| image.topics.by_id(*id).is_none());
        let names = Vec::from_iter(deleted.map(|(_, topic)| topic.name));
        if !names.is_empty() {
            self.backup.omitted.push(format!("topics deleted during the backup ({})", abridged(&names)));
        }
        self.pinned.retain(|at, _| self.backup.topics.contains_key(&at.topic));
    }

    fn upload_step(
        &self,
        led: Vec<(TopicPartition, LeaderEpoch)>,
        pending: &Pending,
        repairs: bool,
    ) -> BackupStep {
        let goal = |at: TopicPartition| pending.get(&at).cloned().flatten().map(|known| known.goal);
        let partitions = led.into_iter().map(|(at, epoch)| (at, epoch, goal(at))).collect();
        BackupStep::Pin { number: self.running.number, repairs, partitions }
    }

    fn describe_wait(&self, pending: &Pending) -> String {
        let blocked =
            pending.iter().filter(|(_, known)| known.as_ref().is_some_and(|known| known.awaits_commit));
        let blocked = Vec::from_iter(blocked.map(|(at, _)| self.name(*at)));
        if blocked.is_empty() {
            return format!("waiting for the uploads of {}", counted(pending.len(), "partition"));
        }
        format!("waiting for an open transaction, or for replication, in {}", abridged(&blocked))
    }

    fn name(&self, at: TopicPartition) -> String {
        format!(
            "{}-{}",
            self.backup.topics.get(&at.topic).map_or("", |topic| topic.name.as_str()),
            at.partition
        )
    }

    /// Ignores an omitted topic.
    fn add_gap(&mut self, at: TopicPartition, why: GapReason) {
        let name = self.name(at);
        let Some(topic) = self.backup.topics.get_mut(&at.topic) else { return };
        // The latest head has more records than that of an earlier backup.
        topic.partitions[at.partition as usize].head = None;
        self.gaps.add(name, why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_that_feed_others_are_uploaded_first() {
        for (name, settings, phase) in [
            (
                "timers",
                &[("drave.schedule.target", "jobs"), ("drave.queue.groups", "g")][..],
                Phase::Schedules,
            ),
            ("jobs", &[("drave.queue.groups", "workers")], Phase::Queues),
            ("results", &[], Phase::Others),
            (SCHEMAS_TOPIC, &[], Phase::Schemas),
        ] {
            let configs = settings.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
            assert!(Phase::of_settings(name, &configs) == phase, "{name}");
        }
    }
}
