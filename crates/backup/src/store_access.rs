//! The waits of jobs for the object store, and `drave backup take-over`.

use super::BackupContext;
use super::error::{BackupError, BackupResult};
use super::jobs::Job;
use common::seam::bucket::BucketError;
use common::types::Uuid;
use host::steps::{FAILOVER_TIME, POLL_INTERVAL, retry_during_failover};
use std::future::ready;
use std::time::Duration;
use tiered::TierError;
use tokio::time::{Instant, sleep};

/// Longer than any wait for a lease that nobody renews.
const MAX_LEASE_WAIT: Duration = Duration::from_secs(150);

/// Waits until a new cluster has its store id, which needs no access to the store.
pub(super) async fn await_store_id(cx: BackupContext<'_>) -> BackupResult<Uuid> {
    let metadata = &cx.services.broker.metadata;
    Ok(retry_during_failover(|| ready(metadata.image().store_id().ok_or(TierError::Unchecked))).await?)
}

/// Waits until this broker may write. Returns the store id.
pub(super) async fn await_store(cx: BackupContext<'_>, job: &Job) -> BackupResult<Uuid> {
    let (id, begun) = (await_store_id(cx).await?, Instant::now());
    let mut deadline = begun + FAILOVER_TIME;
    while cx.store.check_writable().is_err() {
        let error = cx.services.tiering.failure().unwrap_or(TierError::Unchecked);
        if matches!(error, TierError::AwaitsLease(_)) && begun.elapsed() < MAX_LEASE_WAIT {
            job.set_progress(error.to_string());
            deadline = Instant::now() + FAILOVER_TIME;
        }
        if Instant::now() >= deadline {
            return Err(BackupError::UnusableStore(error));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(id)
}

/// Whether this broker may write. `false` if the store refuses writes for good, as with read-only credentials.
pub(super) async fn await_store_unless_denied(cx: BackupContext<'_>, job: &Job) -> BackupResult<bool> {
    let is_denied =
        || matches!(cx.services.tiering.failure(), Some(TierError::Bucket(BucketError::Failed(_))));
    let denied = async {
        while !is_denied() {
            sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        outcome = await_store(cx, job) => outcome.map(|_| true),
        () = denied => Ok(false),
    }
}

pub(super) async fn take_over(cx: BackupContext<'_>, job: &Job) -> BackupResult<()> {
    let image = cx.services.broker.metadata.image();
    let lease = &image.store_lease;
    let is_held =
        cx.store.check_writable().is_ok() || lease.with_access.iter().any(|id| image.brokers.is_alive(*id));
    if is_held && !lease.is_lost {
        job.warn("this cluster holds the lease already; nothing was changed".into());
        return Ok(());
    }
    cx.services.tiering.take_over(cx.services.broker).await?;
    if lease.is_lost {
        let warning = "another cluster has written to the store since this copy was made: stop it if it still runs. \
                       Compacted topics may lack keys that it has changed; `drave backup restore --topic` restores them";
        job.warn(warning.into());
    }
    job.set_progress("waiting for the previous lease to expire".into());
    await_store(cx, job).await.map(drop)
}
