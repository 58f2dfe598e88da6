//! Chooses the end offsets of all partitions at one instant, and proves afterwards that the uploads can be cut there.
//!
//! ```text
//!   hold the commits, and await those under way ─► offsets of groups ─► end offsets, phase by phase ─► release
//! ```
//! Each transaction then has its marker below all cuts, or below none. The uploads do not depend on the cuts, so a
//! backup without the proof is as good as one that never had them. The proof needs only the manifests, whoever has
//! written them.

use super::{NewBackup, Phase};
use crate::PARALLEL_PARTITIONS;
use crate::contents::{BackupInstant, MIRRORED, has_new_records};
use common::types::{ErrorCode, LeaderEpoch, TopicPartition};
use config::Overrides;
use coordinator::group::backup::SavedOffset;
use futures_util::future::try_join_all;
use host::configs::of_topic;
use host::metadata_wait::{NO_TOPICS, catch_up};
use host::steps::{BackupStep, FAILOVER_TIME, InstantAction, StepError};
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use metadata::image::ConfigResource;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiered::{LeaderCut, LogCut, PinnedLog};
use tokio::time::{Instant, sleep, timeout};

/// For each part of an attempt. A hold that outlasts its second is still unbroken if no commit has come.
const STEP_TIME: Duration = Duration::from_secs(3);
/// Between two attempts, so that commits are not held back for most of the time.
const PAUSE: Duration = Duration::from_secs(2);

/// The reason why a backup is not known to be one instant. It names no topic, because every user of backups sees it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SplitRisk {
    #[error("a partition or coordinator was unavailable")]
    Unavailable,
    #[error("commits could not be held back for long enough")]
    BrokenHold,
    #[error("a leader changed, or a partition was added")]
    ChangedLeaders,
    #[error("a new leader lacked records of the backup's instant")]
    Diverged,
    #[error("records were compacted or deleted before their upload")]
    LostRecords,
    #[error("it is incomplete")]
    Incomplete,
}

pub(super) struct ChosenInstant {
    /// At least as recent as the instant, with the same leaders.
    pub image: Arc<MetadataImage>,
    pub offsets: GroupOffsets,
    cuts: BTreeMap<TopicPartition, LeaderCut>,
}

type GroupOffsets = Vec<Vec<(String, Vec<SavedOffset>)>>;

impl From<StepError> for SplitRisk {
    fn from(error: StepError) -> SplitRisk {
        match error {
            StepError::Cluster(ErrorCode::FencedLeaderEpoch | ErrorCode::NotLeaderOrFollower) => {
                SplitRisk::ChangedLeaders
            }
            _ => SplitRisk::Unavailable,
        }
    }
}

/// The requests for one instant of a backup.
pub(super) struct InstantFinder<'a>(pub &'a NewBackup<'a>);

impl InstantFinder<'_> {
    pub async fn choose(&self) -> Result<ChosenInstant, SplitRisk> {
        let image = self.0.cx.services.broker.metadata.image();
        let (number, begun) = (self.0.running.number, Instant::now());
        let mut hold = number;
        loop {
            match self.attempt(number, hold).await {
                Err(_) if has_transactions(&image) && begun.elapsed() < FAILOVER_TIME => sleep(PAUSE).await,
                outcome => return outcome,
            }
            hold += 1;
        }
    }

    async fn attempt(&self, number: u64, hold: u64) -> Result<ChosenInstant, SplitRisk> {
        let metadata = &self.0.cx.services.broker.metadata;
        in_time(async { Ok(catch_up(metadata).await.map_err(StepError::from)?) }).await?;
        let before = metadata.image();
        let epochs = self.leader_epochs(&before);
        // The markers for an offline partition would make the commits wait in vain.
        if epochs.keys().any(|at| before.topics.partition(*at).is_none_or(|it| it.leader.is_none())) {
            return Err(SplitRisk::Unavailable);
        }
        let (coordinators, phases) = (partitions_of(&before, TRANSACTIONS_TOPIC), self.phases(&before));
        let confirm = |action| self.confirm_hold(&before, coordinators.clone(), action);
        let read = in_time(async {
            confirm(InstantAction::Hold(hold)).await?;
            self.read(&before, phases, number).await
        });
        let read = read.await;
        let released = in_time(confirm(InstantAction::Release(hold))).await;
        let (offsets, cuts) = read?;
        released?;
        // A coordinator or leader that has answered may have been replaced without knowing it.
        in_time(async { Ok(metadata.submit_committed(NO_TOPICS).await.map_err(StepError::from)?) }).await?;
        let image = metadata.image();
        let is_unchanged = self.leader_epochs(&image).iter().all(|(at, epoch)| epochs.get(at) == Some(epoch));
        if is_unchanged { Ok(ChosenInstant { image, offsets, cuts }) } else { Err(SplitRisk::ChangedLeaders) }
    }

    /// In this order, no group is ahead of its records, and no delivered or processed record lacks its result.
    async fn read(
        &self,
        image: &MetadataImage,
        phases: BTreeMap<Phase, Vec<TopicPartition>>,
        number: u64,
    ) -> Result<(GroupOffsets, BTreeMap<TopicPartition, LeaderCut>), SplitRisk> {
        let step = |partition| BackupStep::ReadOffsets { partition };
        let offsets = self.0.cx.services.steps.ask_all_coordinators(OFFSETS_TOPIC, step).await;
        let (offsets, mut cuts) = (offsets.into_iter().collect::<Result<_, _>>()?, BTreeMap::new());
        for partitions in phases.into_values() {
            cuts.extend(self.ask(image, partitions, InstantAction::Cut(number)).await?);
        }
        Ok((offsets, cuts))
    }

    /// Call this once the manifests are final. `has_lost_start` is whether a manifest lacks reserved records.
    pub async fn prove(
        &self,
        chosen: Result<ChosenInstant, SplitRisk>,
        has_lost_start: bool,
    ) -> BackupInstant {
        let (proven, image) =
            (self.proven_cuts(chosen, has_lost_start).await, self.0.cx.services.broker.metadata.image());
        let is_mirrored =
            |at: &TopicPartition| image.topics.by_id(at.topic).is_some_and(|it| it.mirror.is_some());
        let cuts = match proven {
            Ok(cuts) => cuts,
            Err(risk) if has_transactions(&image) => {
                return BackupInstant { cuts: BTreeMap::new(), split_risk: Some(risk.to_string()) };
            }
            // These ends keep a restore from a part of the cluster's first transactions.
            Err(_) => {
                let own = self.0.pinned.iter().filter(|(at, _)| !is_mirrored(at));
                own.map(|(at, pinned)| (*at, LogCut { end: pinned.manifest.end, open: vec![] })).collect()
            }
        };
        let has_mirrors = self.0.pinned.keys().any(|at| is_mirrored(at) && !cuts.contains_key(at));
        BackupInstant { cuts, split_risk: has_mirrors.then(|| MIRRORED.to_owned()) }
    }

    async fn proven_cuts(
        &self,
        chosen: Result<ChosenInstant, SplitRisk>,
        has_lost_start: bool,
    ) -> Result<BTreeMap<TopicPartition, LogCut>, SplitRisk> {
        let ChosenInstant { image, mut cuts, .. } = chosen?;
        cuts.retain(|at, _| self.0.backup.topics.contains_key(&at.topic));
        if !self.0.gaps.is_empty() {
            return Err(SplitRisk::Incomplete);
        }
        if has_lost_start {
            return Err(SplitRisk::LostRecords);
        }
        for some in Vec::from_iter(&cuts).chunks(PARALLEL_PARTITIONS) {
            try_join_all(some.iter().map(|(at, cut)| self.check_manifest(&image, **at, cut))).await?;
        }
        Ok(cuts.into_iter().map(|(at, answer)| (at, answer.cut)).collect())
    }

    /// Checks that the manifest has the records which the leader in `image` had below its cut.
    async fn check_manifest(
        &self,
        image: &MetadataImage,
        at: TopicPartition,
        LeaderCut { cut, last_epoch }: &LeaderCut,
    ) -> Result<(), SplitRisk> {
        let PinnedLog { manifest, replacing_end, .. } =
            self.0.pinned.get(&at).ok_or(SplitRisk::Incomplete)?;
        if manifest.end < cut.end {
            return Err(SplitRisk::Diverged);
        }
        let may_be_compacted = || {
            let topic = &self.0.backup.topics[&at.topic].name;
            of_topic(&self.0.cx.services.broker.config, image, topic).cleanup.compact
        };
        if replacing_end.unwrap_or_else(|| if may_be_compacted() { manifest.end } else { 0 })
            > cut.stable_end()
        {
            return Err(SplitRisk::LostRecords);
        }
        // A leader truncates nothing.
        let epoch = image.topics.partition(at).map(|partition| partition.leader_epoch);
        if Some(manifest.leader_epoch()) <= epoch || cut.end <= manifest.start {
            return Ok(());
        }
        let head = self.0.cx.store.load_manifest(at, manifest).await.map_err(|_| SplitRisk::Unavailable)?;
        let is_same = last_epoch.is_some() && head.epoch_at(cut.end - 1) == *last_epoch;
        if is_same { Ok(()) } else { Err(SplitRisk::Diverged) }
    }

    /// The partitions that get a cut. A mirror follows the commits of another cluster.
    fn phases(&self, image: &MetadataImage) -> BTreeMap<Phase, Vec<TopicPartition>> {
        let (none, mut phases) = (Overrides::new(), BTreeMap::<_, Vec<_>>::new());
        for partitions in self.0.covered(image).chunk_by(|a, b| a.topic == b.topic) {
            let Some(topic) = image.topics.by_id(partitions[0].topic) else { continue };
            let own = image.configs.of(&ConfigResource::topic(&topic.name)).map_or(&none, |own| own);
            if has_new_records(own, self.0.all_topics) && !topic.is_read_only() {
                phases.entry(Phase::of_settings(&topic.name, own)).or_default().extend(partitions);
            }
        }
        phases
    }

    /// Of all partitions that take part in the instant.
    fn leader_epochs(&self, image: &MetadataImage) -> BTreeMap<TopicPartition, LeaderEpoch> {
        let coordinators = [TRANSACTIONS_TOPIC, OFFSETS_TOPIC].map(|topic| partitions_of(image, topic));
        let all = self.phases(image).into_values().chain(coordinators).flatten();
        all.filter_map(|at| Some((at, image.topics.partition(at)?.leader_epoch))).collect()
    }

    async fn ask<T: DeserializeOwned + Clone>(
        &self,
        image: &MetadataImage,
        partitions: Vec<TopicPartition>,
        action: InstantAction,
    ) -> Result<Vec<(TopicPartition, T)>, StepError> {
        let outcomes = self.0.cx.services.steps.ask_for_instant(image, partitions, action).await;
        outcomes.into_iter().map(|(at, outcome)| Ok((at, outcome?))).collect()
    }

    async fn confirm_hold(
        &self,
        image: &MetadataImage,
        partitions: Vec<TopicPartition>,
        action: InstantAction,
    ) -> Result<(), SplitRisk> {
        let answers = self.ask::<bool>(image, partitions, action).await?;
        answers.iter().all(|(_, is_confirmed)| *is_confirmed).then_some(()).ok_or(SplitRisk::BrokenHold)
    }
}

async fn in_time<T>(step: impl Future<Output = Result<T, SplitRisk>>) -> Result<T, SplitRisk> {
    timeout(STEP_TIME, step).await.unwrap_or(Err(SplitRisk::Unavailable))
}

fn has_transactions(image: &MetadataImage) -> bool {
    image.topics.by_name(TRANSACTIONS_TOPIC).is_some()
}

fn partitions_of(image: &MetadataImage, topic: &str) -> Vec<TopicPartition> {
    let Some(topic) = image.topics.by_name(topic) else { return vec![] };
    (0..topic.partition_count()).map(|partition| TopicPartition { topic: topic.id, partition }).collect()
}
