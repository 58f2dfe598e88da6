//! Copies the objects of a topic and creates it. A copy that fails remains for the next run, until it expires.

use super::progress::{TopicStage, TransferProgress};
use super::{PARALLEL_PARTITIONS, Restore};
use crate::BackupContext;
use crate::error::BackupResult;
use common::types::{TopicPartition, Uuid};
use futures_util::future::try_join_all;
use host::metadata_wait::catch_up;
use metadata::Metadata;
use metadata::controller::CreateFromBackup;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tiered::{PartitionRestore, TierError, TopicCopy};
use tokio::time::sleep;

const EXPIRY_INTERVAL: Duration = Duration::from_secs(3600);

fn was_created(metadata: &Metadata, topic: Uuid) -> bool {
    let image = metadata.image();
    image.topics.is_kept(topic) || image.topics.is_deleted(topic)
}

impl Restore<'_> {
    pub(super) async fn create(
        &self,
        mut command: CreateFromBackup,
        plans: &[PartitionRestore],
        losses: Option<&str>,
        stage: &TopicStage,
    ) -> BackupResult<()> {
        command.validate_only = false;
        self.has_begun_copy.store(true, Ordering::Relaxed);
        if losses.is_none() && plans.iter().all(|plan| plan.offsets().end == 0) {
            return Ok(self.submit(command).await??);
        }
        let (source, name) = (command.origin.source, command.topic.name.as_str());
        let is_taken = |topic| was_created(self.metadata(), topic);
        let copy = TopicCopy::open(self.cx.store, (source, name), &(&command.topic, losses), plans, is_taken)
            .await?;
        tokio::select! {
            biased;
            copied = self.fill(&copy, name, plans, stage) => copied?,
            lost = copy.keep_alive() => return Err(lost.into()),
        }
        if let Some(losses) = losses {
            copy.record_losses(losses).await?;
        }
        command.origin.topic = copy.topic;
        self.submit(command).await??;
        // The topic is restored. `expire_copies` repeats this step.
        let _ = copy.finish().await;
        Ok(())
    }

    async fn fill(
        &self,
        copy: &TopicCopy<'_>,
        name: &str,
        plans: &[PartitionRestore],
        stage: &TopicStage,
    ) -> Result<(), TierError> {
        let (total, copied) = (plans.iter().map(PartitionRestore::bytes).sum::<u64>(), AtomicU64::new(0));
        let transfer = TransferProgress::begin(stage, total);
        let on_copied = &|bytes| {
            let copied = copied.fetch_add(bytes, Ordering::Relaxed) + bytes;
            self.job
                .set_progress(format!("copying {}", transfer.describe(total.saturating_sub(copied), copied)));
        };
        on_copied(0);
        let used: Vec<_> = plans.iter().zip(0..).filter(|(plan, _)| plan.offsets().end > 0).collect();
        let mut heads = vec![];
        for some in used.chunks(PARALLEL_PARTITIONS) {
            let copies = some.iter().map(|&(plan, partition)| async move {
                let target =
                    self.cx.remote_log(self.cx.store, name, TopicPartition { topic: copy.topic, partition });
                let head = plan.copy_to(&target, on_copied).await?;
                Ok::<_, TierError>((target, head))
            });
            heads.extend(try_join_all(copies).await?);
        }
        copy.seal().await?;
        for some in heads.chunks(PARALLEL_PARTITIONS) {
            try_join_all(some.iter().map(|(target, head)| target.add_restored_head(head.clone()))).await?;
        }
        copy.seal().await
    }
}

/// Runs on every broker: conditional writes settle their races. Never returns.
pub(crate) async fn expire_copies(cx: BackupContext<'_>) {
    loop {
        sleep(EXPIRY_INTERVAL).await;
        if cx.store.check_writable().is_ok()
            && let Err(error) = expire_once(cx).await
        {
            tracing::warn!(%error, "cannot clean up after interrupted restores; retrying in an hour");
        }
    }
}

async fn expire_once(cx: BackupContext<'_>) -> BackupResult<()> {
    let broker = &cx.services.broker;
    let now = broker.clock.for_expiry(broker.clock.now()).wall;
    for topic in cx.store.unfinished_copies().await? {
        catch_up(&broker.metadata).await?;
        cx.store.expire_copy(topic, was_created(&broker.metadata, topic), now).await?;
    }
    Ok(())
}
