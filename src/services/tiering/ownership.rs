//! Obtains this broker's right to write to the object store: the cluster's lease.

use super::Tiering;
use super::{CHECK_INTERVAL, alive_brokers};
use crate::services::Services;
use common::retries::RetryBackoff;
use common::store_lease::{LeaseEvent, StoreLease};
use common::types::{BrokerId, Uuid};
use futures_util::future::join4;
use host::LocalBroker;
use metadata::controller::{RecordLeaseEvent, RenewStoreToken};
use replication::partition::tiering::TieringTask;
use std::sync::Arc;
use std::time::Duration;
use storage::kafka_uuid;
use tiered::{LeaseKeeper, LeaseMetadata, RemoteStore, TierError};
use tokio::time::{sleep, timeout, timeout_at};

/// The number of task intervals between two renewals of the announcement.
const RENEWAL_INTERVALS: u32 = 10;
/// The number of partitions by which a broker recognises its store.
const SAMPLED_PARTITIONS: usize = 10;
/// The longest delay of a shutdown.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

struct BrokerLease<'a> {
    broker: &'a LocalBroker,
    tiering: &'a Tiering,
}

impl Tiering {
    pub(crate) fn lease_metadata<'a>(&'a self, broker: &'a LocalBroker) -> impl LeaseMetadata + 'a {
        BrokerLease { broker, tiering: self }
    }
}

impl LeaseMetadata for BrokerLease<'_> {
    fn identity(&self) -> (BrokerId, Uuid) {
        (self.broker.id, self.tiering.incarnation.get().copied().unwrap_or_default())
    }

    fn lease(&self) -> Arc<StoreLease> {
        self.broker.metadata.image().store_lease.clone()
    }

    fn running_broker(&self, incarnation: Uuid) -> Option<BrokerId> {
        let image = self.broker.metadata.image();
        image.brokers.alive().find(|broker| broker.incarnation == incarnation).map(|broker| broker.id)
    }

    async fn record(&self, event: LeaseEvent) -> Result<(), TierError> {
        self.broker.metadata.submit(RecordLeaseEvent(event)).await.map_err(TierError::Controller)
    }
}

/// Call this after the tasks have stopped. Only a sole broker knows that no other one still writes.
pub async fn release_lease(services: &Services) {
    let Some(store) = &services.tiering.store else { return };
    if services.broker.metadata.image().brokers.iter().count() != 1 {
        return;
    }
    if !matches!(
        timeout(RELEASE_TIMEOUT, store.release(&services.tiering.lease_metadata(&services.broker))).await,
        Ok(Ok(()) | Err(TierError::Unchecked))
    ) {
        tracing::info!(
            "the lease on the object store was not released; after a restart, uploads wait for it to expire"
        );
    }
}

pub(super) async fn run(services: &Services, store: &Arc<RemoteStore>) {
    services.broker.replicas.caught_up(1).await;
    join4(
        keep_writable(services, store),
        revoke_token(&services.broker, store),
        share_access(services, store),
        renew_announcement(services, store),
    )
    .await;
}

fn store_backoff(store: &RemoteStore) -> RetryBackoff {
    RetryBackoff::between(CHECK_INTERVAL, store.settings.task_interval.max(CHECK_INTERVAL))
}

async fn keep_writable(services: &Services, store: &RemoteStore) {
    let backoff = store_backoff(store);
    loop {
        let failed = connect(services, store).await;
        services.tiering.check_failure.record(&failed);
        // A later pass could succeed by luck: in some stores only the race fails, and only sometimes.
        if failed == Err(TierError::IgnoresConditions) {
            return;
        }
        let _ = timeout(backoff.interval(), services.tiering.was_taken_over.notified()).await;
    }
}

async fn next_token(broker: &LocalBroker, stored: Option<Uuid>) -> Result<Option<Uuid>, TierError> {
    broker.metadata.submit(RenewStoreToken { broker: broker.id, stored }).await.map_err(TierError::Controller)
}

/// A copy of this broker's disk from below `drave.version` 7 knows nothing of the lease. With its own release, it
/// writes to the store as long as its token is there.
async fn revoke_token(broker: &LocalBroker, store: &RemoteStore) {
    while store.check_writable().is_err() {
        sleep(CHECK_INTERVAL).await;
    }
    let has_always_used_the_lease = broker.metadata.image().backups.pins_by_default;
    if has_always_used_the_lease {
        return;
    }
    let backoff = store_backoff(store);
    // Uploads and backups report an outage.
    while store.revoke_token(broker.id).await.is_err() {
        backoff.wait().await;
    }
}

/// Returns only with an error.
async fn connect(services: &Services, store: &RemoteStore) -> Result<(), TierError> {
    let broker = &services.broker;
    if broker.metadata.image().store_id().is_none() {
        next_token(broker, None).await?;
    }
    let id = broker.metadata.image().store_id().ok_or(TierError::Unchecked)?;
    // Even without the lease, reads must recognise this cluster's heads.
    store.set_takeovers(&broker.metadata.image().store_lease.takeovers);
    store.set_id(id);
    let mut replicas = broker.tiered_replicas();
    replicas.retain(|replica| replica.local_log_start() > replica.published_offsets().log_start);
    let sample: Vec<_> = replicas.iter().take(SAMPLED_PARTITIONS).map(|replica| replica.id()).collect();
    store.check_has_any(&sample).await?;
    // The tokens decide which cluster gets the first lease.
    if broker.metadata.image().store_lease.stamps.is_empty() {
        store.renew_token(broker.id, |stored| next_token(broker, stored)).await?;
    }
    let store_id = kafka_uuid::encode(id);
    tracing::info!(url = store.settings.url.as_deref(), store_id, "using the object store");
    keep_lease(services, store).await
}

async fn keep_lease(services: &Services, store: &RemoteStore) -> Result<(), TierError> {
    let metadata = services.tiering.lease_metadata(&services.broker);
    let (tiering, mut keeper) = (&services.tiering, LeaseKeeper::new(store, &metadata));
    loop {
        let outcome = keeper.step().await;
        let pause = match outcome {
            Ok(()) => keeper.interval(),
            Err(TierError::IgnoresConditions) => return outcome,
            Err(_) => CHECK_INTERVAL,
        };
        tiering.check_failure.record(&outcome);
        tiering.has_lease_news.notify_one();
        sleep(pause).await;
    }
}

/// Exchanges with the other brokers who has access, and wakes the replicas when they may do more than before.
async fn share_access(services: &Services, store: &Arc<RemoteStore>) {
    let (Services { broker, tiering, .. }, mut before) = (services, (false, false));
    loop {
        // The keeper reports an unavailable controller.
        let _ = report_access(services, store).await;
        let image = broker.metadata.image();
        let missing =
            alive_brokers(&image).into_iter().find(|id| !image.store_lease.with_access.contains(id));
        store.set_shared(missing.is_none());
        let missing = missing.filter(|_| image.store_lease.with_access.contains(&broker.id));
        tiering.sharing_failure.record(&missing.map_or(Ok(()), |id| Err(TierError::NotShared(id))));
        let now = (store.check_writable().is_ok(), store.allows_local_removal());
        if now > before {
            broker.tiered_replicas().iter().for_each(|replica| TieringTask::wake(replica, store));
        }
        before = now;
        let _ = timeout_at(broker.clock.next_tick(CHECK_INTERVAL), tiering.has_lease_news.notified()).await;
    }
}

async fn report_access(services: &Services, store: &RemoteStore) -> Result<(), TierError> {
    let metadata = services.tiering.lease_metadata(&services.broker);
    let (image, (broker, me)) = (services.broker.metadata.image(), metadata.identity());
    let StoreLease { members, with_access, .. } = &*image.store_lease;
    let has_newcomer = image.brokers.iter().any(|other| !members.contains(&other.incarnation));
    if has_newcomer && members.contains(&me) {
        metadata.record(LeaseEvent::Admitted { by: me }).await?;
    }
    let has_access = store.check_writable().is_ok() && services.tiering.store_failure().is_none();
    if has_access != with_access.contains(&broker) {
        metadata.record(LeaseEvent::Access { broker, has_access }).await?;
    }
    Ok(())
}

/// Also proves that a broker can still write while others renew the lease.
async fn renew_announcement(services: &Services, store: &RemoteStore) {
    let (interval, mut outcome) = (store.settings.task_interval.max(CHECK_INTERVAL), Ok::<_, TierError>(()));
    loop {
        sleep(if outcome.is_ok() { interval.saturating_mul(RENEWAL_INTERVALS) } else { CHECK_INTERVAL })
            .await;
        outcome = if store.check_writable().is_ok() { store.announce().await } else { Ok(()) };
        services.tiering.announcement_failure.record(&outcome);
    }
}
