//! Fetchers and ISR changes on three brokers. A function call replaces the network.

mod connections;
mod handover;
mod isr_changes;
mod logs;
mod slow_disks;
mod stream;
mod throttles;

use super::leader_connection::{LeaderConnection, LeaderConnections};
use super::*;
use crate::partition::changes::{ChangeNotifier, Interest};
use crate::partition::committer::pace::CommitPace;
use crate::partition::replica::{
    Acks, FetchedAt, FollowerRead, FollowerReadResult, LeaderOffsets, ReadPosition, Replica,
};
use crate::partition::state::{IsrChange, LagLimits};
use crate::partition::tests::appends::LeaderAppend;
use crate::partition::tests::trio::DecidedPartition;
use crate::partition::tests::{BrokerProcess, NOW, TOPIC, append, record, registered, set};
use bytes::Bytes;
use common::seam::Clock;
use common::testing::until;
use common::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Offset, PartitionEpoch, TopicPartition, Uuid,
};
use config::{BrokerConfig, ReplicationSettings};
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::protocol::Decodable;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigSet, PartitionChanged};
use metadata::controller::FailedLog;
use metadata::image::{ConfigResource, PartitionImage};
use parking_lot::Mutex;
use peer::OnProgress;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use transport::wire::fetch_response::{FetchReply, PartitionReply, TopicReply};
use transport::wire::replica_fetch::VERSION;
use transport::wire::response::ResponseChunk;

/// Bytes before the body of a response frame: length, correlation id, no tagged fields.
const HEADER: usize = 9;

/// A connection to broker 1.
#[derive(Clone)]
struct Leader {
    replica: Arc<Replica>,
    isr: IsrProposals,
    clock: Clock,
    contact: Arc<LeaderReachability>,
    /// Requests get no response.
    is_silent: Arc<AtomicBool>,
}

impl LeaderConnections for Leader {
    type Connection = Leader;
    fn connect(&self, _to: BrokerId) -> Option<Leader> {
        Some(self.clone())
    }
}

impl LeaderConnection for Leader {
    async fn call(
        &mut self,
        _key: i16,
        _version: i16,
        mut body: Bytes,
        _timeout: Duration,
        _: OnProgress<'_>,
    ) -> Option<Bytes> {
        if self.is_silent.load(Ordering::Relaxed) {
            return None;
        }
        let request = FetchRequest::decode(&mut body, VERSION).unwrap();
        let mut part = self.answer(&request);
        let waits = part.records.is_empty() && part.error == 0 && part.diverging_epoch.is_none();
        if waits && request.max_wait_ms > 0 {
            let offsets = self.replica.published_offsets();
            let notifier = Arc::<ChangeNotifier>::default();
            let interest = Interest { appended: true, committed: false, other: false, once: false };
            let _subscription = self.replica.published().subscribe(&offsets, interest, &notifier, 0);
            let wait = Duration::from_millis(request.max_wait_ms as u64);
            let _ = tokio::time::timeout(wait, notifier.changed()).await;
            part = self.answer(&request);
        }
        let topics = vec![TopicReply { id: TOPIC, partitions: vec![part], ..TopicReply::default() }];
        let chunks = FetchReply { topics, ..FetchReply::default() }.encode(0, VERSION);
        let mut frame = vec![];
        for chunk in chunks.0 {
            match chunk {
                ResponseChunk::Bytes(bytes) => frame.extend_from_slice(&bytes),
                ResponseChunk::File(slice) => frame.extend(slice.read().unwrap()),
            }
        }
        Some(Bytes::from(frame).slice(HEADER..))
    }
}

impl Leader {
    fn answer(&self, request: &FetchRequest) -> PartitionReply {
        let partition = &request.topics[0].partitions[0];
        let read = FollowerRead {
            from: BrokerId(request.replica_state.replica_id.0),
            broker_epoch: BrokerEpoch(request.replica_state.replica_epoch),
            wanted: ReadPosition {
                offset: partition.fetch_offset,
                current_epoch: LeaderEpoch(partition.current_leader_epoch),
                last_epoch: LeaderEpoch(partition.last_fetched_epoch),
            },
            log_start: partition.log_start_offset,
            max_bytes: partition.partition_max_bytes as usize,
            at_least_one: true,
            is_throttled: false,
        };
        let FollowerReadResult { found, isr_change } = self.replica.read_as_follower(read, self.clock.mono());
        if let Some(change) = isr_change {
            self.isr.propose(self.replica.clone(), change);
        }
        match found {
            Ok(found) => PartitionReply {
                high_watermark: found.high_watermark,
                log_start_offset: found.log_start,
                diverging_epoch: found.diverging_epoch.map(|(epoch, end)| (epoch.0, end)),
                records: found.slices.into_iter().map(ResponseChunk::File).collect(),
                ..PartitionReply::default()
            },
            Err(code) => PartitionReply {
                error: code.code(),
                log_start_offset: self.replica.published_offsets().log_start,
                ..PartitionReply::default()
            },
        }
    }
}

fn truth(leader: i32, epoch: i32, isr: &[i32]) -> DecidedPartition {
    DecidedPartition {
        leader: Some(BrokerId(leader)),
        leader_epoch: LeaderEpoch(epoch),
        partition_epoch: PartitionEpoch(epoch),
        isr: isr.iter().copied().map(BrokerId).collect(),
        elr: vec![],
        brokers: DecidedPartition::unfenced([1, 2, 3]),
        caches_writes: false,
    }
}

/// A broker that has applied `truths` in this order.
fn broker(id: i32, truths: &[DecidedPartition]) -> BrokerProcess {
    let mut life = BrokerProcess::of(id, &Arc::new(FaultDisk::new(id as u64)), &["/data"], || {});
    for (index, truth) in truths.iter().enumerate() {
        life.reconciler.reconcile(truth.image(index), NOW);
    }
    life
}

/// Broker 1 leads, and does not need broker 2 for `min.insync.replicas`. No frame is then sent for a high watermark.
fn with_spare_replica(id: i32) -> BrokerProcess {
    let mut image = (*truth(1, 0, &[1, 2]).image(0)).clone();
    image.apply_all(&[set("min.insync.replicas", "1")]).unwrap();
    let mut life = broker(id, &[]);
    life.reconciler.reconcile(Arc::new(image), NOW);
    life
}

/// Starts the fetchers of broker `id` for its current roles.
fn follow(id: i32, life: &mut BrokerProcess, leader: &Leader) -> Fetchers<Leader> {
    follow_by(leader.clone(), leader.contact.clone(), leader.clock, id, life)
}

fn follow_by<L: LeaderConnections>(
    leaders: L,
    contact: Arc<LeaderReachability>,
    clock: Clock,
    id: i32,
    life: &mut BrokerProcess,
) -> Fetchers<L> {
    let settings = ReplicationSettings {
        fetch_max_bytes: 100,
        fetch_backoff_max: Duration::from_millis(100),
        ..BrokerConfig::default().replication
    };
    let table = life.table.clone();
    let mut fetchers = Fetchers::new(FetcherContext {
        me: BrokerId(id),
        broker_epoch: BrokerEpoch(id.into()),
        leaders,
        contact,
        table,
        clock,
        settings,
        catches_up_in_bulk: false,
    });
    while let Ok(change) = life.roles.try_recv() {
        fetchers.role_changed(&change);
    }
    fetchers
}

fn lead(life: &BrokerProcess) -> (Leader, ProposalReceiver) {
    let (isr, inbox) = IsrProposals::channel();
    let (contact, is_silent) = Default::default();
    (Leader { replica: life.replica(TOPIC), isr, clock: Clock::start(), contact, is_silent }, inbox)
}

async fn reaches(life: &BrokerProcess, end: Offset) {
    until(|| life.replica(TOPIC).published_offsets().log_end == end).await;
}

/// Adds a second partition, in the second log directory of each broker.
fn with_second_partition(truth: &DecidedPartition) -> Arc<MetadataImage> {
    let mut image = (*truth.image(0)).clone();
    let first = image.topics.by_id(TOPIC).unwrap().partition(0).unwrap();
    let mut partition = PartitionImage { index: 1, ..PartitionImage::clone(first) };
    partition.replicas.iter_mut().for_each(|replica| replica.directory = Uuid::from_u128(2));
    image.apply_all(&[Change::PartitionChanged(PartitionChanged { topic: TOPIC, partition })]).unwrap();
    Arc::new(image)
}

fn batch(value: &str) -> storage::batch::Prepared {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(NOW.wall.unix_ms(), None, Some(value.as_bytes()), &[]);
    batch.finish().unwrap()
}
