//! The steps that make a backup own its records.

use super::gaps::{GapReason, PinnedPartition};
use super::instant::{ChosenInstant, InstantFinder, SplitRisk};
use super::{BackupCause, NewBackup};
use crate::catalog;
use crate::contents::{BackupExtension, PartitionBackup, SavedManifest, has_new_records};
use crate::error::BackupResult;
use common::backup_catalog::{BackupEvent, BackupRecord};
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::{LeaderEpoch, Offset, TopicPartition, Wall, counted};
use config::schedule_target;
use host::steps::BackupStep;
use host::steps::{POLL_INTERVAL, retry_during_failover};
use metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tiered::{IntactManifests, KeptManifest};
use tokio::time::Instant;

/// A partition without a reservation makes the backup incomplete only if it has also deleted records.
const RESERVATION_WAIT: Duration = Duration::from_secs(5);
const VERIFICATION_INTERVAL: Duration = Duration::from_secs(3600);

impl NewBackup<'_> {
    /// Makes the leaders keep the records that are deleted from now on.
    pub(super) async fn reserve(&mut self) {
        let number = self.running.number;
        let (services, deadline) = (self.cx.services, Instant::now() + RESERVATION_WAIT);
        let step = move |led: Vec<(TopicPartition, LeaderEpoch)>| BackupStep::Reserve {
            number,
            partitions: led.into_iter().map(|(at, _)| at).collect(),
        };
        let mut pending = self.covered(&services.broker.metadata.image());
        let backoff = RetryBackoff::new(POLL_INTERVAL);
        loop {
            let outcomes = services.steps.ask_leaders::<Offset>(pending.clone(), step).await;
            self.reserved.extend(outcomes.into_iter().filter_map(|(at, start)| Some((at, start.ok()?))));
            pending.retain(|at| !self.reserved.contains_key(at));
            if pending.is_empty() || Instant::now() >= deadline {
                return;
            }
            backoff.wait().await;
        }
    }

    /// `image` is the one that the backup has saved.
    pub(super) async fn commit(
        &mut self,
        cause: BackupCause,
        image: &MetadataImage,
        instant: Result<ChosenInstant, SplitRisk>,
    ) -> BackupResult<()> {
        let running = self.running;
        let is_manual = cause == BackupCause::Manual;
        let verifies = is_manual || self.is_verification_due(image);
        let lost = if verifies { self.verify().await? } else { BTreeSet::new() };
        let (mut manifests, mut has_lost_start) = (self.inherited_manifests(image), false);
        for (at, pinned) in self.pinned.clone() {
            manifests.insert(at, SavedManifest { manifest: pinned.manifest, pinned_for: running.number });
            let found = PinnedPartition {
                has_later_start: pinned.manifest.start > self.start_before(at, image),
                starts_by_retention: pinned.starts_by_retention,
                is_lost: lost.contains(&at),
            };
            has_lost_start |= found.has_later_start && !found.starts_by_retention;
            self.complete(at, pinned.manifest.end, found.gap(running.is_pinned));
        }
        self.backup.instant = Some(InstantFinder(self).prove(instant, has_lost_start).await);
        self.backup.gaps = self.gaps.describe();
        let (services, is_complete) = (self.cx.services, self.gaps.is_empty());
        let record = BackupRecord {
            time: self.backup.time,
            is_complete,
            is_pinned: running.is_pinned,
            is_manual,
            inherited: manifests
                .values()
                .map(|saved| saved.pinned_for)
                .filter(|of| *of != running.number)
                .collect(),
            verified_at: (verifies && is_complete).then(|| Clock::wall().unix_ms()),
        };
        let of_live_topics: u64 = self.pinned.values().map(|pinned| pinned.backup_only_bytes).sum();
        let backup_only_bytes = of_live_topics + services.backups.deleted_topics.bytes();
        let settings = BackupExtension::of(&services.broker.config, image, self.all_topics);
        self.backup.extension = Some(BackupExtension { record, manifests, backup_only_bytes, ..settings });
        self.backup.number = running.number;
        let mut untiered = BTreeSet::from_iter(self.previous.manifests().map(|(at, _)| at.topic));
        untiered.retain(|id| self.backup.topics.get(id).is_some_and(|topic| !self.backup.covers(topic)));
        catalog::commit(self.cx, &self.backup, Vec::from_iter(untiered)).await
    }

    /// After a backup that is incomplete or has failed, only a verification proves that no object is still lost.
    fn is_verification_due(&self, image: &MetadataImage) -> bool {
        let recent = image.backups.stored().take_while(|(_, record)| record.is_complete);
        let last =
            recent.filter(|(_, record)| record.verified_at.is_some()).map(|(_, record)| record.time).max();
        let next = Clock::wall().plus(self.cx.store.settings.backup_interval);
        let catalog = self.cx.catalog();
        !catalog.damaged.is_empty()
            || !catalog.corrupt.is_empty()
            || self.cx.services.backups.health.lock().failure.is_some()
            || last.is_none_or(|last| next.since(Wall::from_unix_ms(last)) >= VERIFICATION_INTERVAL)
    }

    /// Has the leaders replace lost objects. Returns the partitions that still lack some.
    async fn verify(&mut self) -> BackupResult<BTreeSet<TopicPartition>> {
        let lost = self.find_lost().await?;
        if lost.is_empty() {
            return Ok(lost);
        }
        self.check_previous(&lost).await?;
        for at in &lost {
            // A repair releases the first manifest, even if its answer is lost.
            self.pinned.remove(at);
            if self
                .backup
                .topics
                .get(&at.topic)
                .is_some_and(|topic| schedule_target(&topic.configs).is_some())
            {
                // Its new manifest may show deliveries that the target's manifest lacks.
                self.add_gap(*at, GapReason::ReplacedObjects);
            }
        }
        self.upload(Vec::from_iter(lost), true).await?;
        self.find_lost().await
    }

    /// A repair helps only the new backup, so the previous one must not go on counting as verified.
    async fn check_previous(&self, lost: &BTreeSet<TopicPartition>) -> BackupResult<()> {
        let (catalog, number) = (self.cx.catalog(), self.previous.number);
        if !self.previous.record().is_pinned || !self.previous.gaps.is_empty() {
            return Ok(());
        }
        let mut manifests = self.previous.kept_manifests(|topic, of| catalog.erased_end(topic, of));
        manifests.retain(|kept| lost.contains(&kept.at));
        let found = self.cx.store.compare(&manifests, &mut IntactManifests::default(), &|_| {}).await?;
        if found.faults.is_empty() {
            return Ok(());
        }
        Ok(retry_during_failover(|| self.cx.record(BackupEvent::Damaged(number))).await?)
    }

    async fn find_lost(&self) -> BackupResult<BTreeSet<TopicPartition>> {
        let (services, store) = (self.cx.services, self.cx.store);
        let manifests = Vec::from_iter(self.pinned.iter().map(|(at, pinned)| KeptManifest {
            at: *at,
            manifest: pinned.manifest,
            from: 0,
        }));
        let on_progress = |done: usize| {
            (self.on_progress)(format!("verified {done} of {}", counted(manifests.len(), "partition")))
        };
        on_progress(0);
        let mut intact = std::mem::take(&mut *services.backups.intact.lock());
        let found = store.compare(&manifests, &mut intact, &on_progress).await?;
        *services.backups.intact.lock() = intact;
        if !found.archived.is_empty() {
            let checked = BackupEvent::ObjectsChecked { corrupt: found.archived.clone(), intact: vec![] };
            retry_during_failover(|| self.cx.record(checked.clone())).await?;
        }
        if !found.is_announced {
            store.announce().await?;
        }
        if let Some((at, faults)) = found.faults.first_key_value() {
            tracing::warn!(
                partitions = found.faults.len(), first = %self.name(*at), error = %faults[0],
                "the object store has lost objects; check the bucket's lifecycle rules"
            );
        }
        Ok(found.faults.into_keys().chain(found.headless).collect())
    }

    /// The manifests of the previous backup that can stand in for unavailable partitions.
    fn inherited_manifests(&self, image: &MetadataImage) -> BTreeMap<TopicPartition, SavedManifest> {
        let catalog = self.cx.services.broker.metadata.image().backups.clone();
        let included =
            self.covered(image).into_iter().filter(|at| self.backup.topics.contains_key(&at.topic));
        let earlier = included.filter_map(|at| Some((at, self.previous.manifest(at)?)));
        earlier.filter(|(_, saved)| catalog.is_used(saved.pinned_for, saved.pinned_for)).collect()
    }

    /// An offset below which the records were deleted before the progress of groups was read.
    fn start_before(&self, at: TopicPartition, image: &MetadataImage) -> Offset {
        let origin = image.topics.by_id(at.topic).and_then(|topic| topic.origin.as_ref());
        let restored = origin.and_then(|origin| origin.offsets_of(at.partition)).map(|offsets| offsets.start);
        let earlier = self.previous.manifest(at).map(|saved| saved.manifest.start);
        self.reserved.get(&at).copied().max(earlier).max(restored).unwrap_or(0)
    }

    fn complete(&mut self, at: TopicPartition, end: Offset, gap: Option<GapReason>) {
        let Some(topic) = self.backup.topics.get_mut(&at.topic) else { return };
        let saved = &mut topic.partitions[at.partition as usize];
        let time = if has_new_records(&topic.configs, self.all_topics) {
            Some(self.backup.time)
        } else {
            saved.complete_until
        };
        *saved = PartitionBackup { complete_until: time.filter(|_| gap.is_none()), end, head: None };
        if let Some(why) = gap {
            self.add_gap(at, why);
        }
    }
}
