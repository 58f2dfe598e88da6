//! Keeps a backup from being released while a restore reads it. The hold lies outside the source's directory.

use crate::backups::backup_name;
use crate::deletion::ObjectDeletion;
use crate::error::TierError;
use crate::requests::TimeLimit;
use crate::store::{RemoteStore, random};
use common::seam::bucket::PutCondition;
use common::types::Wall;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::sleep;

pub(crate) const HOLDS: &str = "holds";
const RENEWAL_INTERVAL: Duration = Duration::from_secs(300);
/// Also covers the difference between the clocks of the store and the source, and the restart of a restore.
const LIFETIME: Duration = Duration::from_secs(3600);

/// Lapses by itself if it is dropped.
pub struct RestoreHold<'a> {
    source: &'a RemoteStore,
    path: String,
}

impl<'a> RestoreHold<'a> {
    /// Fails if the backup no longer exists. Needs write access to the bucket, but no lease.
    pub async fn acquire(source: &'a RemoteStore, number: u64) -> Result<RestoreHold<'a>, TierError> {
        let hold =
            RestoreHold { source, path: format!("{HOLDS}/{}/{number}-{:016x}", source.root()?, random()) };
        hold.renew().await?;
        let backup = source.path(&backup_name(number))?;
        source.call(TimeLimit::Total(0), || source.bucket.size(&backup)).await?;
        Ok(hold)
    }

    async fn renew(&self) -> Result<(), TierError> {
        self.source.put_at(&self.path, random().to_string().into(), PutCondition::Always).await?;
        self.source.get_at(&self.path).await.map(drop)
    }

    /// Must run beside the restore, which notices by itself if objects vanish.
    pub async fn keep_alive(&self) -> Infallible {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            if let Err(error) = self.renew().await {
                tracing::warn!(%error, "cannot renew the hold on a backup, which may expire during its restore");
            }
        }
    }

    pub async fn release(self) -> Result<(), TierError> {
        self.source.delete_at(ObjectDeletion::HoldEnded, &self.path, &self.path).await
    }
}

impl RemoteStore {
    /// The numbers of this cluster's backups that restores are reading. Deletes the lapsed holds.
    pub async fn held_backups(&self, now: Wall) -> Result<BTreeSet<u64>, TierError> {
        let (directory, mut held) = (format!("{HOLDS}/{}", self.root()?), BTreeSet::new());
        for hold in self.list_at(&directory).await? {
            if now.since(hold.modified) < LIFETIME {
                held.extend(
                    hold.name.rsplit('/').next().and_then(|name| name.split_once('-')?.0.parse::<u64>().ok()),
                );
            } else {
                self.delete_at(ObjectDeletion::HoldEnded, &hold.name, &hold.name).await?;
            }
        }
        Ok(held)
    }
}
