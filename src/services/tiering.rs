//! Tiered storage on this broker: checks the object store, runs a task for each replica that is tiered or backed
//! up, and deletes the objects of deleted topics.
//!
//! It has threads of its own, so that signing and encrypting large requests does not delay clients. The replicas are
//! dealt out among them, and the first one does everything else.

mod ownership;

pub use ownership::release_lease;

use super::Services;
use backup::BackupStore;
use common::seam;
use common::types::{BrokerId, TopicPartition, Uuid};
use futures_util::future::{BoxFuture, FutureExt, join5};
use host::LocalBroker;
use host::backup_broker;
use host::configs;
use host::steps::retry_during_failover;
use metadata::{MetadataImage, features};
use replication::partition::replica::Replica;
use replication::partition::tiering::{PeerDisks, TieringTask};
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tiered::{Downloads, RemoteStore, TierError, TierFailure};
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// More threads than the uploads of the default buffer would be idle.
const MAX_THREADS: usize = 8;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The number of task intervals between two looks for the deletions that a restart has interrupted.
const DELETION_INTERVALS: u32 = 10;

#[derive(Default)]
pub struct Tiering {
    pub store: Option<Arc<RemoteStore>>,
    /// Of this process. Set before any task runs.
    incarnation: OnceLock<Uuid>,
    check_failure: TierFailure,
    announcement_failure: TierFailure,
    /// This broker has access to the store, and another one has not.
    pub sharing_failure: TierFailure,
    pub deletion_failure: TierFailure,
    /// Topics that were deleted for good, and are not yet marked in the store.
    deleted: Mutex<BTreeSet<Uuid>>,
    has_deletions: Notify,
    has_changes: Notify,
    /// The topics whose replicas have changed. `None` stands for all.
    changed: Mutex<BTreeSet<Option<Uuid>>>,
    has_lease_news: Notify,
    was_taken_over: Notify,
}

impl Tiering {
    pub fn new(store: Option<Arc<RemoteStore>>) -> Tiering {
        Tiering { store, ..Tiering::default() }
    }

    pub fn downloads(&self) -> Option<Downloads> {
        self.store.as_ref().map(|store| store.downloads())
    }

    /// The reason why this broker cannot write to the store, unless it may still be transient.
    pub(crate) fn store_failure(&self) -> Option<TierError> {
        self.check_failure.lasting().or_else(|| self.announcement_failure.lasting()).map(|(error, _)| error)
    }

    /// Roles or topic settings have changed.
    pub(super) fn replicas_changed(&self, topic: Option<Uuid>) {
        if self.store.is_some() {
            self.changed.lock().insert(topic);
            self.has_changes.notify_one();
        }
    }

    pub(super) fn topics_deleted(&self, topics: impl Iterator<Item = Uuid>) {
        if self.store.is_some() {
            self.deleted.lock().extend(topics);
            self.has_deletions.notify_one();
        }
    }
}

impl BackupStore for Tiering {
    fn store(&self) -> Option<&Arc<RemoteStore>> {
        self.store.as_ref()
    }

    fn failure(&self) -> Option<TierError> {
        self.store_failure()
    }

    fn pins_released(&self) {
        self.has_deletions.notify_one();
    }

    fn take_over<'a>(&'a self, broker: &'a LocalBroker) -> BoxFuture<'a, Result<(), TierError>> {
        async move {
            let (store, metadata) = (self.store().ok_or(TierError::Unchecked)?, self.lease_metadata(broker));
            retry_during_failover(|| store.take_over(&metadata)).await?;
            self.was_taken_over.notify_one();
            Ok(())
        }
        .boxed()
    }
}

pub async fn run(services: Arc<Services>, incarnation: Uuid) {
    let Some(store) = services.tiering.store.clone() else {
        // A restore can name another store.
        return backup::run_jobs(services.for_backups()).await;
    };
    services.tiering.incarnation.get_or_init(|| incarnation);
    let metadata = services.broker.metadata.clone();
    store.set_catalog(move || metadata.image().known_backups());
    let (mut dedicated, mut further) = (JoinSet::new(), vec![]);
    for _ in 1..seam::transfer_threads().min(MAX_THREADS) {
        let (sender, started) = oneshot::channel();
        dedicated.spawn(seam::run_dedicated("tiering", async move {
            let _ = sender.send(Handle::current());
            pending().await
        }));
        further.extend(started.await);
    }
    let all = async move {
        let (services, store) = (&*services, &store);
        join5(
            store.run_downloads(),
            ownership::run(services, store),
            run_replicas(services, store, further),
            delete_topics(services, store),
            backup::run(services.for_backups(), store),
        )
        .await;
    };
    seam::run_dedicated("tiering", Box::pin(all)).await;
}

fn alive_brokers(image: &MetadataImage) -> Vec<BrokerId> {
    image.brokers.alive().map(|broker| broker.id).collect()
}

async fn run_replicas(
    Services { broker, brokers, tiering, .. }: &Services,
    store: &Arc<RemoteStore>,
    further: Vec<Handle>,
) {
    let mut threads = [Handle::current()].into_iter().chain(further).cycle();
    // The last known leader epoch, and the topic's use of the store.
    let mut running: BTreeMap<TopicPartition, (Arc<Replica>, _)> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    let disks =
        Arc::new(PeerDisks { me: broker.id, metadata: broker.metadata.clone(), brokers: brokers.clone() });
    let mut next_pass = Instant::now();
    loop {
        let mut changed = std::mem::take(&mut *tiering.changed.lock());
        if next_pass <= Instant::now() {
            changed.insert(None);
            next_pass = Instant::now() + store.settings.task_interval;
        }
        // The table may not have caught up with the metadata yet.
        let is_settled = broker.replicas.applied() >= broker.metadata.image().applied.index;
        let replicas = if changed.contains(&None) {
            store.set_rates(&configs::effective(&broker.config, &broker.metadata.image()).remote_storage);
            if features::has_segment_remainders(&broker.metadata.image()) {
                store.allow_remainders();
            }
            broker.tiered_replicas()
        } else {
            let topics = Vec::from_iter(changed.iter().filter_map(|id| broker.replicas.of_topic((*id)?)));
            broker.tiered_among(topics.iter().flat_map(|topic| topic.iter()).cloned().collect())
        };
        for topic in &changed {
            let at = |or, partition| TopicPartition { topic: topic.unwrap_or(or), partition };
            let is_closed = |id: &TopicPartition, (replica, _): &mut (Arc<Replica>, _)| {
                !broker.replicas.get(*id).is_ok_and(|now| Arc::ptr_eq(&now, replica))
            };
            running.extract_if(at(Uuid::nil(), 0)..=at(Uuid::max(), i32::MAX), is_closed).for_each(drop);
        }
        while tasks.try_join_next().is_some() {}
        for replica in replicas {
            let (epoch, own) = (replica.published_offsets().leader_epoch, replica.tiering());
            let state = (epoch, own.is_tiered(), own.backup_copy());
            match running.insert(replica.id(), (replica.clone(), state)) {
                Some((known, before)) if Arc::ptr_eq(&known, &replica) => {
                    if before != state {
                        TieringTask::wake(&replica, store);
                    }
                }
                _ => {
                    let table = broker.replicas.clone();
                    let task = TieringTask::new(replica, store, table, disks.clone(), broker.clock).run();
                    tasks.spawn_on(task, &threads.next().unwrap_or_else(Handle::current));
                }
            }
        }
        tiering.changed.lock().extend(changed.into_iter().filter(|_| !is_settled));
        let wait =
            if is_settled { next_pass.saturating_duration_since(Instant::now()) } else { CHECK_INTERVAL };
        let _ = timeout(wait, tiering.has_changes.notified()).await;
    }
}

async fn delete_topics(services: &Services, store: &Arc<RemoteStore>) {
    let (tiering, interval) = (&services.tiering, store.settings.task_interval);
    loop {
        let outcome = delete_topics_once(services, store).await;
        let wait = match outcome {
            Ok(()) => interval.saturating_mul(DELETION_INTERVALS),
            Err(TierError::Unchecked) => CHECK_INTERVAL,
            Err(_) => interval,
        };
        tiering.deletion_failure.record(&outcome);
        let _ = timeout(wait, tiering.has_deletions.notified()).await;
    }
}

/// Every broker marks the topics, in case the others stop first. One deletes their objects.
async fn delete_topics_once(services: &Services, store: &Arc<RemoteStore>) -> Result<(), TierError> {
    let Services { broker, tiering, .. } = services;
    store.check_writable()?;
    let deleted = tiering.deleted.lock().clone();
    for topic in deleted {
        store.mark_deleted(topic).await?;
        tiering.deleted.lock().remove(&topic);
    }
    let image = broker.metadata.image();
    if backup_broker(&image) != Some(broker.id) {
        return Ok(());
    }
    backup::prune_deleted_topics(services.for_backups(), store).await
}
