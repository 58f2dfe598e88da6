//! The share coordinator of this broker: its requests, and the deletion of outdated records (KIP-932). Leaders of
//! queues also ask for the progress of consumer groups, and other brokers about the logs that this one leads.

use crate::services::Services;
use crate::services::topics::auto_create;
use common::seam;
use common::types::{
    ErrorCode, LeaderEpoch, Offset, QueueProgress, SharePartitionKey, ShareStateChange, TopicPartition,
};
use coordinator::group::command::FetchOffsets;
use coordinator::group::displaced_name;
use coordinator::group::groups::GroupCoordinator;
use coordinator::share::coordinator::ShareCoordinator;
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use host::metadata_wait::catch_up;
use metadata::controller::SHARE_STATE_TOPIC;
use peer::{ShareStateHandler, ShareStateRequest, ShareStateResponse, ShareStateResult};
use replication::partition::deletion::DeletionReason;
use replication::partition::replica::{BatchSelection, Isolation, Replica};
use std::ops::Deref;
use std::sync::Arc;
use tokio::sync::Mutex;
use tokio::time::sleep;

/// Bytes per read of dead letters.
const READ_BYTES: usize = 1 << 20;

/// The share coordinator of this broker, for partition leaders and group coordinators on all brokers.
pub struct LocalShareCoordinator {
    coordinator: ShareCoordinator,
    groups: Arc<GroupCoordinator>,
    broker: LocalBroker,
    /// Locked while the topic is created, so that one attempt is enough for all requests.
    creation: Mutex<()>,
}

impl LocalShareCoordinator {
    pub fn new(
        coordinator: ShareCoordinator,
        groups: Arc<GroupCoordinator>,
        broker: LocalBroker,
    ) -> LocalShareCoordinator {
        LocalShareCoordinator { coordinator, groups, broker, creation: Mutex::default() }
    }

    /// The offset that a consumer group has committed. One for a deleted topic with the same name does not count, nor
    /// one of the first release, which does not say for which topic it is.
    async fn committed(&self, key: SharePartitionKey) -> Result<Option<QueueProgress>, ErrorCode> {
        let TopicPartition { topic, partition } = key.partition;
        let image = self.broker.metadata.image();
        let Some(found) = image.topics.by_id(topic) else { return Ok(None) };
        let names = [found.name.clone(), displaced_name(&found.name, topic)];
        let topics = Some(names.map(|name| (name, vec![partition])).into());
        let fetch = FetchOffsets { group: key.group, member: None, topics, require_stable: false };
        let fetched = self.groups.fetch(fetch).await?;
        let mut offsets = fetched.iter().flat_map(|topic| &topic.partitions);
        let found = offsets.find(|found| found.topic_id == topic && found.offset >= 0);
        Ok(found.map(|found| QueueProgress {
            finished: found.offset,
            epoch: found.log_epoch,
            retained: None,
        }))
    }

    /// The present leader epoch of a partition, which is stored with a seek.
    fn seek_epoch(&self, at: TopicPartition) -> Option<LeaderEpoch> {
        Some(self.broker.metadata.image().topics.partition(at)?.leader_epoch)
    }

    fn bounds(&self, at: TopicPartition, epoch: Option<LeaderEpoch>) -> ShareStateResult {
        let replica = self.broker.replicas.get(at)?;
        let offsets = replica.published_offsets();
        offsets.check_leader(LeaderEpoch::NONE)?;
        // A leader that was replaced may not know it yet.
        if epoch > Some(offsets.leader_epoch) {
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        let end = epoch.and_then(|epoch| replica.epoch_end(epoch)).map_or(offsets.log_end, |(_, end)| end);
        Ok(ShareStateResponse::Bounds { start: offsets.log_start, end })
    }

    async fn dead_letters(
        &self,
        at: TopicPartition,
        first: Offset,
        last: Offset,
    ) -> Result<Vec<u8>, ErrorCode> {
        let replica = self.broker.replicas.get(at)?;
        let offsets = replica.published_offsets();
        offsets.check_leader(LeaderEpoch::NONE)?;
        if !(offsets.log_start..offsets.log_end).contains(&first) {
            return Ok(vec![]);
        }
        let (epoch, isolation) = (offsets.leader_epoch, Isolation::ReadUncommitted);
        let wanted = BatchSelection { epoch, first, last, max_bytes: READ_BYTES, isolation };
        let mut downloads = replica.downloads();
        let read = move || {
            // A new leader may not know yet that they are committed.
            let slice = replica.read_batches(&wanted)?.slice.filter(|slice| slice.len > 0);
            slice.ok_or(ErrorCode::OffsetNotAvailable)?.read().map_err(|_| ErrorCode::KafkaStorageError)
        };
        loop {
            match (seam::run_blocking(read.clone()).await, &mut downloads) {
                (Err(ErrorCode::OffsetMovedToTieredStorage), Some(downloads)) => downloads.progress().await,
                (found, _) => return found,
            }
        }
    }
}

impl Deref for LocalShareCoordinator {
    type Target = ShareCoordinator;

    fn deref(&self) -> &ShareCoordinator {
        &self.coordinator
    }
}

impl ShareStateHandler for LocalShareCoordinator {
    fn handle(self: Arc<Self>, request: ShareStateRequest) -> BoxFuture<'static, ShareStateResult> {
        async move {
            let coordinator = &self.coordinator;
            let write = |key, state, replaces| {
                coordinator.write(key, ShareStateChange { state, replaces, given_up: vec![] }, None)
            };
            match request {
                ShareStateRequest::Initialize { key, state_epoch, start_offset } => {
                    let seek_epoch = self.seek_epoch(key.partition);
                    coordinator.initialize(key, state_epoch, start_offset, seek_epoch).await.map(done)
                }
                ShareStateRequest::Load { key, leader_epoch } => {
                    coordinator.read(key, leader_epoch).await.map(ShareStateResponse::Loaded)
                }
                ShareStateRequest::Write { key, state } => write(key, state, false).await.map(done),
                ShareStateRequest::Replace { key, state } => write(key, state, true).await.map(done),
                ShareStateRequest::Save { key, change } => {
                    coordinator.write(key, change, None).await.map(done)
                }
                ShareStateRequest::SaveCounted { key, change, outcomes } => {
                    coordinator.write(key, change, Some(outcomes)).await.map(done)
                }
                ShareStateRequest::Outcomes { key } => {
                    coordinator.outcomes(key).await.map(ShareStateResponse::Outcomes)
                }
                ShareStateRequest::SaveLeased { key, change, outcomes, leases } => {
                    coordinator.write_leased(key, change, outcomes, leases).await.map(done)
                }
                ShareStateRequest::Leases { key } => {
                    coordinator.leases(key).await.map(ShareStateResponse::Leases)
                }
                ShareStateRequest::Delete { key } => coordinator.delete(key).await.map(done),
                ShareStateRequest::Summary { key } => {
                    coordinator.summary(key).await.map(ShareStateResponse::Summary)
                }
                ShareStateRequest::ShareProgress { key, log_start } => {
                    coordinator.progress(key, log_start).await.map(ShareStateResponse::QueueProgress)
                }
                ShareStateRequest::ConsumerProgress { key } => {
                    self.committed(key).await.map(ShareStateResponse::QueueProgress)
                }
                ShareStateRequest::Bounds { key, epoch } => self.bounds(key.partition, epoch),
                ShareStateRequest::DeadLetters { key, first, last } => {
                    self.dead_letters(key.partition, first, last).await.map(ShareStateResponse::Batches)
                }
                ShareStateRequest::Read { .. }
                | ShareStateRequest::Finished { .. }
                | ShareStateRequest::Committed { .. } => Err(ErrorCode::InvalidRequest),
            }
        }
        .boxed()
    }

    fn create_topic(self: Arc<Self>) -> BoxFuture<'static, ()> {
        async move {
            let _creation = self.creation.lock().await;
            auto_create::for_broker(&self.broker, SHARE_STATE_TOPIC).await;
        }
        .boxed()
    }
}

fn done(_: ()) -> ShareStateResponse {
    ShareStateResponse::Done
}

/// Deletes the outdated records of the partitions of `__share_group_state` that this broker leads, until it stops. The
/// topic has no retention.
pub(crate) async fn prune_share_state(services: Arc<Services>) {
    loop {
        sleep(services.broker.config.share_state.prune_interval).await;
        let is_led = |replica: &Arc<Replica>| {
            &**replica.topic() == SHARE_STATE_TOPIC && replica.published_offsets().leads
        };
        for replica in services.broker.replicas.all().into_iter().filter(is_led) {
            if let Err(code) = prune(&services, &replica).await {
                // The next attempt follows, on this broker or on the next leader.
                tracing::debug!(partition = replica.id().partition, %code, "failed to delete outdated share group state");
            }
        }
    }
}

async fn prune(services: &Services, replica: &Replica) -> Result<(), ErrorCode> {
    let (partition, epoch) = (replica.id().partition, replica.published_offsets().leader_epoch);
    for key in keys_of_deleted_topics(services, partition).await? {
        services.share_coordinator.delete(key).await?;
    }
    let needed_from = services.share_coordinator.needed_from(partition).await?;
    replica.delete_before(DeletionReason::ShareStatePruned, epoch, needed_from).map(|_| ())
}

/// The share partitions with state whose topics do not exist any more.
async fn keys_of_deleted_topics(
    services: &Services,
    partition: i32,
) -> Result<Vec<SharePartitionKey>, ErrorCode> {
    let unknown = |keys: Vec<SharePartitionKey>| {
        let image = services.broker.metadata.image();
        let is_unknown = |key: &SharePartitionKey| !image.topics.is_kept(key.partition.topic);
        keys.into_iter().filter(is_unknown).collect::<Vec<_>>()
    };
    let keys = unknown(services.share_coordinator.keys(partition).await?);
    if keys.is_empty() {
        return Ok(keys);
    }
    // This broker may not know a new topic yet, whose state another broker has initialised.
    catch_up(&services.broker.metadata).await?;
    Ok(unknown(keys))
}
