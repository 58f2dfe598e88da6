//! The partitions of a broker on a disk that loses power, fills up and fails.

pub(crate) mod appends;
mod commits;
mod compaction;
mod crashes;
mod creation;
mod deletion;
mod driver;
mod fetch;
mod fifo;
mod found_logs;
mod full_disk;
mod groups;
mod journal;
mod large;
mod maintenance;
mod mirrors;
mod moves;
mod overtaking;
mod pair;
mod purge;
mod restored_topics;
mod scenarios;
mod schedules;
mod startup;
mod tiering;
mod transactions;
pub(crate) mod trio;
mod truncated;
#[cfg(feature = "shuttle")]
mod turns;

use super::changes::BackgroundTask;
use super::committer::pace::CommitPace;
use super::reconcile::{PendingDeletion, Reconciler, ReconcilerContext, Role, RoleChange};
use super::replica::{Acks, ConsumerRead, FollowerRead, Isolation, ReadPosition, Replica};
use super::table::PartitionTable;
use super::{checkpoint, log_maintenance, reconcile};
use crate::partition::tests::appends::LeaderAppend;
use bytes::Bytes;
use common::seam::Clock;
use common::testing::START;
use common::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, Mono, Now, Offset, PartitionEpoch, TopicPartition, Uuid,
    Wall,
};
use config::BrokerConfig;
use futures_util::FutureExt;
use metadata::MetadataImage;
use metadata::change::{Change, ConfigSet, PartitionChanged, TopicCreated, TopicDeleted};
use metadata::controller::{FailedLog, Released};
use metadata::image::{self, PartitionImage};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchBuilder, ProducerFields};
use storage::checkpoint::OffsetFile;
use storage::compress::Compression;
use storage::dirs::DirKind;
use storage::dirs::LogDirs;
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};
use storage::disk::{Disk, ReservingDisk, replace_file};
use storage::files::FileCache;
use storage::log::LogEnv;
use tokio::sync::{mpsc, watch};

const ME: i32 = 1;
pub(crate) const TOPIC: Uuid = Uuid::from_u128(77);
pub(crate) const NOW: Now = START;

pub(crate) fn registered((id, epoch): (i32, i64)) -> (BrokerId, BrokerEpoch) {
    (BrokerId(id), BrokerEpoch(epoch))
}

/// Resolved once, because tests start thousands of brokers.
static DEFAULT_CONFIG: std::sync::LazyLock<Arc<BrokerConfig>> = std::sync::LazyLock::new(Arc::default);

/// Fifteen small records fill a file.
const JOURNAL_FILE_BYTES: u64 = 64 << 10;

/// The partitions of one broker process. An append commits itself, unless the test sets another [`CommitPace`].
pub(crate) struct BrokerProcess {
    pub reconciler: Reconciler,
    pub table: Arc<PartitionTable>,
    dirs: Arc<LogDirs>,
    pub roles: mpsc::UnboundedReceiver<RoleChange>,
    deletions: mpsc::UnboundedReceiver<PendingDeletion>,
    disk: Arc<ReservingDisk>,
}

impl BrokerProcess {
    fn begin(disk: &Arc<FaultDisk>) -> BrokerProcess {
        BrokerProcess::begin_in(disk, &["/data"])
    }

    fn begin_in(disk: &Arc<FaultDisk>, paths: &[&str]) -> BrokerProcess {
        BrokerProcess::of(ME, disk, paths, || {})
    }

    /// Calls `before_listing` after the log directories are locked, and before their partitions are listed.
    pub fn of(
        me: i32,
        disk: &Arc<FaultDisk>,
        paths: &[&str],
        before_listing: impl FnOnce(),
    ) -> BrokerProcess {
        let mut life = BrokerProcess::unregistered(me, disk, paths, JOURNAL_FILE_BYTES, before_listing);
        life.register("", 1);
        life
    }

    fn unregistered(
        me: i32,
        disk: &Arc<FaultDisk>,
        paths: &[&str],
        journal_file_bytes: u64,
        before_listing: impl FnOnce(),
    ) -> BrokerProcess {
        let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
        let reserving = Arc::new(ReservingDisk::new(disk.clone(), paths.clone()));
        let disk: Arc<dyn Disk> = reserving.clone();
        let mut ids = (1..).map(Uuid::from_u128);
        let mut mint = || ids.next().unwrap();
        let dirs = LogDirs::open(&disk, &paths, me, &mut mint, Arc::new(|_| {})).unwrap();
        before_listing();
        let dirs = Arc::new(dirs);
        let table = Arc::<PartitionTable>::default();
        let (roles_out, roles) = mpsc::unbounded_channel();
        let (doomed_out, deletions) = mpsc::unbounded_channel();
        let files = Arc::new(FileCache::new(disk.clone(), 100));
        let reconciler = Reconciler::new(ReconcilerContext {
            me: BrokerId(me),
            env: LogEnv { disk, files },
            dirs: dirs.clone(),
            table: table.clone(),
            config: DEFAULT_CONFIG.clone(),
            journal_file_bytes,
            roles: roles_out,
            deletions: doomed_out,
        });
        BrokerProcess { reconciler: reconciler.unwrap(), table, dirs, roles, deletions, disk: reserving }
    }

    /// Starts a process on `mount`, in broker epoch 7. Returns it with its intact directories.
    fn on_mount(disk: &Arc<FaultDisk>, paths: &[&str], mount: &str) -> (BrokerProcess, IntactDirs) {
        let mut life = BrokerProcess::unregistered(ME, disk, paths, JOURNAL_FILE_BYTES, || {});
        let intact = life.register(mount, 7);
        (life, intact)
    }

    fn register(&mut self, mount: &str, broker_epoch: i64) -> IntactDirs {
        let intact = self.reconciler.intact_dirs(&at_newest_level(&[]), |_| mount.to_owned());
        // A directory in which this fails has no journal.
        self.dirs.all().iter().for_each(|dir| _ = dir.record_boot(mount, broker_epoch));
        intact
    }

    /// The last step before the broker is unfenced. Returns the logs that it reports as crashed.
    fn vouch(&self) -> Vec<TopicPartition> {
        let crashed = Vec::from_iter(self.table.crashed());
        self.table.note_crashes_reported();
        let recovered =
            Vec::from_iter(self.dirs.all().iter().filter(|dir| self.table.is_recovered(dir)).cloned());
        recovered.iter().for_each(|dir| dir.mark_recovered());
        self.table.synced_logs().vouch(&recovered);
        crashed
    }

    pub fn pace(&self, pace: CommitPace) {
        self.table.committers().iter().for_each(|committer| committer.set_pace(pace));
    }

    /// The replay would undo damage to the records in the journal.
    pub fn expire_journal(&self) {
        self.table.committers().iter().for_each(|committer| _ = committer.expire_journal());
    }

    /// Runs the commits that are held.
    pub fn commit(&self) {
        commit(&self.table);
    }

    pub fn replica(&self, topic: Uuid) -> Arc<Replica> {
        self.table.get(TopicPartition { topic, partition: 0 }).unwrap()
    }

    fn names(&self) -> Vec<String> {
        let names = self.dirs.all()[0].partitions().unwrap();
        names.into_iter().map(|dir| dir.path.file_name().unwrap().to_string_lossy().into_owned()).collect()
    }
}

type IntactDirs = Vec<(Uuid, BrokerEpoch)>;

fn commit(table: &PartitionTable) {
    table.committers().iter().for_each(|committer| committer.run_held());
}

/// The metadata after `changes`, at `index` of the log.
fn image(index: u64, changes: &[Change]) -> Arc<MetadataImage> {
    let mut image = MetadataImage::default();
    image.apply_all(changes).unwrap();
    image.applied.index = index;
    Arc::new(image)
}

fn at_newest_level(changes: &[Change]) -> Arc<MetadataImage> {
    image(2, &[&[Change::feature_level("drave.version", 11)], changes].concat())
}

fn created(id: Uuid, leader_epoch: i32) -> Vec<Change> {
    placed(id, "orders", 1, leader_epoch)
}

/// A topic with one partition, in the nth log directory.
fn placed(id: Uuid, name: &str, nth: u128, leader_epoch: i32) -> Vec<Change> {
    let partition = PartitionImage {
        index: 0,
        replicas: vec![image::ReplicaPlacement { broker: BrokerId(ME), directory: Uuid::from_u128(nth) }],
        isr: vec![BrokerId(ME)],
        elr: vec![],
        leader: Some(BrokerId(ME)),
        last_known_leader: None,
        recovery: Default::default(),
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: PartitionEpoch(leader_epoch),
        adding: vec![],
        removing: vec![],
        released: vec![],
        blank: vec![],
    };
    vec![
        Change::TopicCreated(TopicCreated { id, name: name.into() }),
        Change::PartitionChanged(PartitionChanged { topic: id, partition }),
    ]
}

pub(crate) fn record(value: &str) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(NOW.wall.unix_ms(), None, Some(value.as_bytes()), &[]);
    batch.finish().unwrap().to_bytes()
}

/// The first fetch of follower 2 in leader epoch 0.
pub(crate) fn first_read() -> FollowerRead {
    FollowerRead {
        from: BrokerId(2),
        broker_epoch: BrokerEpoch(2),
        wanted: ReadPosition { offset: 0, current_epoch: LeaderEpoch(0), last_epoch: LeaderEpoch::NONE },
        log_start: 0,
        max_bytes: 100,
        at_least_one: true,
        is_throttled: false,
    }
}

pub(crate) fn append(replica: &Arc<Replica>, value: &str) -> Result<Offset, ErrorCode> {
    let appended = replica.append(LeaderAppend { records: record(value), acks: Acks::All }, NOW);
    appended.map(|appended| appended.base_offset).map_err(|refused| refused.code)
}

fn read_all(replica: &Replica) -> Bytes {
    read_from(replica, 0)
}

fn read_from(replica: &Replica, offset: Offset) -> Bytes {
    let wanted = ReadPosition { offset, current_epoch: LeaderEpoch::NONE, last_epoch: LeaderEpoch::NONE };
    let read = ConsumerRead {
        wanted,
        max_bytes: 1 << 20,
        at_least_one: true,
        isolation: Isolation::ReadUncommitted,
        may_follow: false,
    };
    let found = replica.read(read).unwrap();
    found.slices.iter().flat_map(|slice| slice.read().unwrap()).collect::<Vec<u8>>().into()
}

#[test]
fn a_restart_keeps_appended_records() {
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    assert!(matches!(life.roles.try_recv().unwrap().role, Role::Leads(_)));
    let replica = life.replica(TOPIC);
    assert_eq!((append(&replica, "a"), append(&replica, "b")), (Ok(0), Ok(1)));
    let before = read_all(&replica);
    close(&life);
    assert_eq!(append(&replica, "late"), Err(ErrorCode::NotLeaderOrFollower));
    drop((replica, life));

    let (mut life, intact) = BrokerProcess::on_mount(&disk, &["/data"], "");
    assert_eq!(intact, [(Uuid::from_u128(1), BrokerEpoch(1))]);
    life.reconciler.reconcile(image(2, &created(TOPIC, 1)), NOW);
    assert_eq!(read_all(&life.replica(TOPIC)), before);
    assert_eq!(append(&life.replica(TOPIC), "c"), Ok(2));
}

#[test]
fn intact_directories_are_determined_one_by_one() {
    let disk = Arc::new(FaultDisk::new(1));
    let (life, _) = BrokerProcess::on_mount(&disk, &TWO_DIRS, "mount");
    life.dirs.all()[0].mark_recovered();
    disk.inject(fault(Op::Open, "/more", Errno::MFILE));
    close(&life);
    drop(life);
    disk.heal();
    let intact = |mount| BrokerProcess::on_mount(&disk, &TWO_DIRS, mount).1;
    let first = Uuid::from_u128(1);
    assert_eq!(intact("mount"), [(first, BrokerEpoch(1))], "stopped cleanly");
    assert_eq!(intact("mount"), [(first, BrokerEpoch(7))], "killed, perhaps");
    assert_eq!(intact("another mount"), []);
}

#[test]
fn a_duplicate_batch_returns_the_original_append_time() {
    let disk = Arc::new(FaultDisk::new(5));
    let mut life = BrokerProcess::begin(&disk);
    let stamps = metadata::change::ConfigSet {
        resource: image::ConfigResource::topic("orders"),
        key: "message.timestamp.type".into(),
        value: "LogAppendTime".into(),
    };
    life.reconciler.reconcile(image(1, &[created(TOPIC, 0), vec![Change::ConfigSet(stamps)]].concat()), NOW);
    let producer = ProducerFields { id: 7, epoch: 0, base_sequence: 0 };
    let mut batch = BatchBuilder::new(Compression::NONE).producer(producer);
    batch.push(NOW.wall.unix_ms(), None, Some(b"once"), &[]);
    let records = batch.finish().unwrap().to_bytes();
    let later = Now { wall: NOW.wall.plus(Duration::from_millis(5)), ..NOW };
    for now in [NOW, later] {
        let append = LeaderAppend { records: records.clone(), acks: Acks::Leader };
        let appended = life.replica(TOPIC).append(append, now).unwrap();
        assert_eq!((appended.base_offset, appended.log_append_time), (0, Some(NOW.wall)));
    }
}

#[test]
fn requests_with_another_leader_epoch_are_rejected() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(6)));
    life.reconciler.reconcile(image(1, &created(TOPIC, 3)), NOW);
    let replica = life.replica(TOPIC);
    append(&replica, "a").unwrap();
    let fenced = Err(ErrorCode::FencedLeaderEpoch);
    let unknown = Err(ErrorCode::UnknownLeaderEpoch);
    for (current_epoch, expected) in [(-1, Ok(())), (3, Ok(())), (2, fenced), (4, unknown)] {
        let wanted = ReadPosition {
            offset: 0,
            current_epoch: LeaderEpoch(current_epoch),
            last_epoch: LeaderEpoch::NONE,
        };
        for may_follow in [false, true] {
            let isolation = Isolation::ReadUncommitted;
            let read = ConsumerRead { wanted, max_bytes: 1 << 20, at_least_one: true, isolation, may_follow };
            assert_eq!(replica.read(read).map(drop), expected, "{current_epoch}, {may_follow}");
        }
        assert_eq!(replica.redirect(wanted).map(drop), expected, "{current_epoch}");
        assert_eq!(replica.check_leader(LeaderEpoch(current_epoch)), expected, "{current_epoch}");
    }
}

#[test]
fn a_recreated_topic_starts_empty() {
    let disk = Arc::new(FaultDisk::new(2));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    append(&life.replica(TOPIC), "old").unwrap();
    let again = Uuid::from_u128(78);
    let deleted = [
        created(TOPIC, 0),
        vec![Change::TopicDeleted(TopicDeleted { id: TOPIC, held_by: vec![BrokerId(ME)] })],
        created(again, 0),
    ];
    let confirmed = life.reconciler.reconcile(image(2, &deleted.concat()), NOW);
    assert_eq!(confirmed.topics, [TOPIC]);
    assert_eq!(read_all(&life.replica(again)).len(), 0);
    assert!(life.names().iter().any(|name| name.ends_with("-delete")), "{:?}", life.names());
}

#[test]
fn partitions_unknown_to_the_cluster_are_kept_as_stray() {
    let disk = Arc::new(FaultDisk::new(3));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    append(&life.replica(TOPIC), "precious").unwrap();
    close(&life);
    drop(life);

    // Another topic of the same name inherits neither records nor checkpoints.
    let mut life = BrokerProcess::begin(&disk);
    let other = Uuid::from_u128(7_900);
    life.reconciler.reconcile(image(1, &created(other, 0)), NOW);
    assert_eq!(append(&life.replica(other), "fresh"), Ok(0));
    assert!(life.names().iter().any(|name| name.ends_with("-stray")), "{:?}", life.names());
}

/// A topic may vanish from the image without a record of its deletion: the record goes once every broker has confirmed
/// it.
#[test]
fn partitions_missing_from_a_later_image_are_kept_as_stray() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(4)));
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    append(&life.replica(TOPIC), "precious").unwrap();
    life.reconciler.reconcile(image(2, &[]), NOW);
    assert!(life.names().iter().all(|name| name.ends_with("-stray")), "{:?}", life.names());
    assert_eq!(life.names().len(), 1);
    assert!(life.deletions.try_recv().is_err(), "it must not be deleted");
}

fn deleted(id: Uuid) -> Change {
    Change::TopicDeleted(TopicDeleted { id, held_by: vec![BrokerId(ME)] })
}

/// A topic after DeleteRecords, with its offsets in the checkpoints.
fn half_deleted(disk: &Arc<FaultDisk>) -> BrokerProcess {
    let mut life = BrokerProcess::begin(disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let replica = life.replica(TOPIC);
    (0..8).for_each(|_| _ = append(&replica, "old").unwrap());
    replica.delete_records(4).unwrap();
    replica.sync().unwrap();
    checkpoint::write(&life.table, &life.dirs.all()[0], checkpoint::ALL).unwrap();
    life
}

/// Recreates the topic, and checks that its records survive a crash.
fn recreate_topic(mut life: BrokerProcess, disk: &Arc<FaultDisk>) {
    let again = Uuid::from_u128(78);
    let changes = [created(TOPIC, 0), vec![deleted(TOPIC)], created(again, 0)].concat();
    life.reconciler.reconcile(image(2, &changes), NOW);
    assert_eq!(append(&life.replica(again), "new"), Ok(0));
    let before = read_all(&life.replica(again));
    assert!(!life.replica(again).needs_repair());
    drop(life);
    let mut life = BrokerProcess::begin(disk);
    life.reconciler.reconcile(image(2, &changes), NOW);
    let replica = life.replica(again);
    assert_eq!((replica.published_offsets().log_start, replica.published_offsets().log_end), (0, 1));
    assert_eq!(read_all(&replica), before);
}

#[test]
fn a_recreated_topic_does_not_inherit_checkpoints() {
    let disk = Arc::new(FaultDisk::new(5));
    recreate_topic(half_deleted(&disk), &disk);
}

#[test]
fn a_topic_recreated_during_downtime_does_not_inherit_checkpoints() {
    let disk = Arc::new(FaultDisk::new(6));
    drop(half_deleted(&disk));
    recreate_topic(BrokerProcess::begin(&disk), &disk);
}

#[test]
fn checkpoints_are_not_inherited_if_a_crash_follows_the_rename() {
    let disk = Arc::new(FaultDisk::new(7));
    let life = half_deleted(&disk);
    life.replica(TOPIC).retire("/data/orders-0.0123456789abcdef0123456789abcdef-delete".as_ref()).unwrap();
    drop(life);
    recreate_topic(BrokerProcess::begin(&disk), &disk);
}

#[test]
fn a_late_sync_of_a_deleted_log_does_not_fail_its_directory() {
    let disk = Arc::new(FaultDisk::new(8));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let replica = life.replica(TOPIC);
    life.pace(CommitPace::Held);
    append(&replica, "late").unwrap();
    life.reconciler.reconcile(image(2, &[created(TOPIC, 0), vec![deleted(TOPIC)]].concat()), NOW);
    disk.remove(&replica.path()).unwrap();
    life.commit();
    assert!(life.dirs.all()[0].is_online());
}

/// The metadata after the partition moved to another broker, with the directory that the move released, if any.
fn moved(released: Option<Uuid>) -> Vec<Change> {
    let mut changes = created(TOPIC, 1);
    let Some(Change::PartitionChanged(PartitionChanged { partition, .. })) = changes.last_mut() else {
        unreachable!("a partition comes last")
    };
    let old = std::mem::replace(&mut partition.replicas[0].broker, BrokerId(ME + 1));
    assert_eq!(old, BrokerId(ME));
    (partition.isr, partition.leader) = (vec![BrokerId(ME + 1)], Some(BrokerId(ME + 1)));
    let released = released.map(|directory| image::ReplicaPlacement { broker: BrokerId(ME), directory });
    partition.released = released.into_iter().collect();
    changes
}

#[test]
fn a_reassigned_replica_is_deleted_only_if_released() {
    for (released, restarts) in [(true, false), (true, true), (false, false), (false, true)] {
        let disk = Arc::new(FaultDisk::new(5));
        let mut life = BrokerProcess::begin(&disk);
        life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
        append(&life.replica(TOPIC), "a").unwrap();
        if restarts {
            close(&life);
            drop(life);
            life = BrokerProcess::begin(&disk);
        }
        let directory = Uuid::from_u128(1);
        let confirmed = life.reconciler.reconcile(image(2, &moved(released.then_some(directory))), NOW);
        let gone = Released { topic: TOPIC, partition: 0, directory };
        assert_eq!(confirmed.replicas, Vec::from_iter(released.then_some(gone)));
        let at = TopicPartition { topic: TOPIC, partition: 0 };
        assert_eq!(life.table.get(at).err(), Some(ErrorCode::NotLeaderOrFollower));
        let suffix = if released { "-delete" } else { "-stray" };
        assert!(life.names().iter().all(|name| name.ends_with(suffix)), "{:?}", life.names());
        assert_eq!(life.names().len(), 1);

        // Reassigned to this broker, it starts empty.
        life.reconciler.reconcile(image(3, &created(TOPIC, 2)), NOW);
        assert_eq!(append(&life.replica(TOPIC), "b"), Ok(0));
    }
}

#[test]
fn released_replicas_in_unknown_directories_are_confirmed() {
    let disk = Arc::new(FaultDisk::new(6));
    for nth in [0, 99] {
        assert_eq!(confirmed_releases(&disk, nth), 1, "directory {nth}");
    }
    // A directory that is offline may still hold the replica.
    disk.inject(fault(Op::Open, "/more", Errno::IO));
    assert_eq!(confirmed_releases(&disk, 2), 0);
}

/// Releases a replica in the nth log directory, and counts the confirmations.
fn confirmed_releases(disk: &Arc<FaultDisk>, nth: u128) -> usize {
    let mut life = BrokerProcess::begin_in(disk, &TWO_DIRS);
    let directory = Uuid::from_u128(nth);
    life.reconciler.reconcile(image(1, &placed(TOPIC, "orders", nth, 0)), NOW);
    let confirmed = life.reconciler.reconcile(image(2, &moved(Some(directory))), NOW);
    let gone = Released { topic: TOPIC, partition: 0, directory };
    assert!(confirmed.replicas.iter().all(|replica| *replica == gone));
    confirmed.replicas.len()
}

/// The topic, with write caching.
fn cached(epoch: i32) -> Vec<Change> {
    [created(TOPIC, epoch), vec![set("drave.write.caching", "true")]].concat()
}

/// A configuration override of the topic.
pub(crate) fn set(key: &str, value: &str) -> Change {
    let resource = image::ConfigResource::topic("orders");
    Change::ConfigSet(ConfigSet { resource, key: key.into(), value: value.into() })
}

#[test]
fn running_out_of_descriptors_takes_no_directory_offline() {
    let disk = Arc::new(FaultDisk::new(12));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let replica = life.replica(TOPIC);
    life.pace(CommitPace::Held);
    append(&replica, "unsynced").unwrap();
    disk.set_max_open(0);
    life.commit();
    let both = [created(TOPIC, 0), placed(OTHER, "others", 1, 0)].concat();
    life.reconciler.reconcile(image(2, &both), NOW);
    let other = TopicPartition { topic: OTHER, partition: 0 };
    assert_eq!(life.table.get(other).unwrap_err(), ErrorCode::KafkaStorageError);
    assert!(life.dirs.all()[0].is_online() && life.reconciler.is_waiting() && replica.is_flush_due(NOW));

    disk.heal();
    replica.sync().unwrap();
    assert_eq!((replica.marked().recovery_point, replica.published_offsets().high_watermark), (1, 1));
    life.reconciler.reconcile(image(2, &both), NOW);
    assert!(!life.reconciler.is_waiting());
    assert_eq!(append(&life.replica(OTHER), "late"), Ok(0));
}

/// After a failed sync, the page cache may have dropped the unwritten pages.
#[test]
fn a_directory_whose_final_sync_failed_is_not_intact() {
    for (errno, is_intact) in [(Errno::IO, false), (Errno::MFILE, true)] {
        let disk = Arc::new(FaultDisk::new(1));
        let (mut life, _) = BrokerProcess::on_mount(&disk, &["/data"], "mount");
        life.reconciler.reconcile(image(1, &cached(0)), NOW);
        append(&life.replica(TOPIC), "a").unwrap();
        let op = if errno == Errno::IO { Op::Sync } else { Op::Open };
        disk.inject(fault(op, "/data/orders-0", errno));
        close(&life);
        drop(life);
        disk.heal();
        assert_eq!(!BrokerProcess::on_mount(&disk, &["/data"], "mount").1.is_empty(), is_intact, "{errno:?}");
    }
}

#[tokio::test]
async fn a_log_that_fails_in_retention_fails_its_waiting_requests() {
    for (errno, online) in [(Errno::IO, false), (Errno::BUSY, true)] {
        let disk = Arc::new(FaultDisk::new(14));
        let mut life = BrokerProcess::begin(&disk);
        let small = set("internal.segment.bytes", "100");
        life.reconciler.reconcile(image(1, &[created(TOPIC, 0), vec![small]].concat()), NOW);
        let replica = life.replica(TOPIC);
        (0..4).for_each(|_| _ = append(&replica, "a").unwrap());
        replica.sync().unwrap();
        replica.delete_records(4).unwrap();
        let mut wait = replica.published().clone().wait_for_commit(9, LeaderEpoch(0)).boxed();
        assert!(wait.as_mut().now_or_never().is_none());
        disk.inject(fault(Op::Rename, "/data/orders-0", errno));
        replica.retain(NOW).unwrap_err();
        assert_eq!(life.dirs.all()[0].is_online(), online);
        assert_eq!(wait.await, Err(ErrorCode::NotLeaderOrFollower));
    }
}

#[test]
fn a_restart_does_not_rewrite_topic_ids() {
    let disk = Arc::new(FaultDisk::new(15));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    drop(life);
    disk.inject(fault(Op::Open, "/data/orders-0/partition.metadata.tmp", Errno::IO));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(2, &created(TOPIC, 1)), NOW);
    assert_eq!(append(&life.replica(TOPIC), "a"), Ok(0));
}

/// A clean shutdown.
fn close(life: &BrokerProcess) {
    life.dirs.all().iter().for_each(|dir| log_maintenance::close(&life.table, dir, BrokerEpoch(1)));
}

fn maintenance_of(life: &BrokerProcess) -> log_maintenance::LogMaintenance {
    maintenance_with(life, Clock::start())
}

fn maintenance_with(life: &BrokerProcess, clock: Clock) -> log_maintenance::LogMaintenance {
    let (_, deletions) = mpsc::unbounded_channel();
    let config = Arc::new(BrokerConfig::default());
    log_maintenance::LogMaintenance::new(life.table.clone(), &life.dirs, &config, clock, deletions)
}

/// Idle partitions are skipped until a sync or deletion is due.
#[test]
fn maintenance_visits_only_changed_and_due_partitions() {
    let disk = Arc::new(FaultDisk::new(16));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &cached(0)), NOW);
    let mut maintenance = maintenance_of(&life);
    let replica = life.replica(TOPIC);
    let dirty = || life.table.dirty().of(BackgroundTask::LogMaintenance).peek().len();
    assert_eq!(dirty(), 1, "it is new");
    maintenance.round(NOW);
    assert_eq!(dirty(), 0);
    append(&replica, "a").unwrap();
    append(&replica, "b").unwrap();
    assert_eq!(dirty(), 1);
    maintenance.round(NOW);
    assert_eq!((dirty(), replica.marked().recovery_point), (0, 0));
    let later = Now { mono: NOW.mono.plus(Duration::from_secs(61)), ..NOW };
    maintenance.round(later);
    assert_eq!(replica.marked().recovery_point, 2);
    let points = life.dirs.all()[0].read_offsets(OffsetFile::RecoveryPoint).unwrap();
    assert_eq!(points.into_values().collect::<Vec<_>>(), [2]);
    maintenance.round(later);
    assert_eq!(dirty(), 0);
}

#[test]
fn recovery_points_are_written_early_after_large_syncs() {
    let disk = Arc::new(FaultDisk::new(16));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &cached(0)), NOW);
    let mut maintenance = maintenance_of(&life);
    maintenance.round(NOW);
    let replica = life.replica(TOPIC);
    let value = "x".repeat(1_000_000);
    let written = || life.dirs.all()[0].read_offsets(OffsetFile::RecoveryPoint).unwrap();
    for nth in 0..68 {
        assert!(written().values().all(|point| *point == 0), "{nth}");
        append(&replica, &value).unwrap();
    }
    maintenance.round(NOW);
    assert_eq!(written().into_values().collect::<Vec<_>>(), [68]);
}

#[test]
fn a_recreated_topic_waits_until_old_checkpoint_rows_are_removed() {
    let disk = Arc::new(FaultDisk::new(13));
    let mut life = half_deleted(&disk);
    let again = Uuid::from_u128(78);
    let changes = [created(TOPIC, 0), vec![deleted(TOPIC)], created(again, 0)].concat();
    disk.inject(fault(Op::Open, "/data/recovery-point-offset-checkpoint.tmp", Errno::MFILE));
    life.reconciler.reconcile(image(2, &changes), NOW);
    assert!(life.table.get(TopicPartition { topic: again, partition: 0 }).is_err());
    disk.heal();
    recreate_topic(life, &disk);
}

const TWO_DIRS: [&str; 2] = ["/data", "/more"];
const OTHER: Uuid = Uuid::from_u128(88);

/// Two topics, each in its own directory.
fn topic_in_each_dir(epoch: i32) -> Vec<Change> {
    [created(TOPIC, epoch), placed(OTHER, "others", 2, epoch)].concat()
}

/// Makes `op` fail on every path under `under`.
fn fault(op: Op, under: &str, errno: Errno) -> Fault {
    Fault { op, under: under.into(), when: When::From(1), errno }
}

/// Checks that the first directory is offline, and that the second serves reads and appends.
fn check_only_second_dir_serves(life: &BrokerProcess, offset: Offset) {
    let [first, second] = life.dirs.all() else { panic!("two directories") };
    assert!(!first.is_online() && second.is_online());
    let code = match life.table.get(TopicPartition { topic: TOPIC, partition: 0 }) {
        Ok(replica) => append(&replica, "lost").unwrap_err(),
        Err(code) => code,
    };
    assert_eq!(code, ErrorCode::KafkaStorageError);
    assert_eq!(append(&life.replica(OTHER), "kept"), Ok(offset));
    assert!(!read_all(&life.replica(OTHER)).is_empty());
}

#[test]
fn a_failed_directory_does_not_affect_the_other() {
    for errno in [Errno::IO, Errno::ROFS] {
        let disk = Arc::new(FaultDisk::new(10));
        let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS);
        life.reconciler.reconcile(image(1, &topic_in_each_dir(0)), NOW);
        disk.inject(fault(Op::Write, "/data", errno));
        append(&life.replica(TOPIC), "refused").unwrap_err();
        check_only_second_dir_serves(&life, 0);
        close(&life);
        drop(life);
        // At the next start the directory is still broken, and left out.
        let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS[1..]);
        life.reconciler.reconcile(image(2, &topic_in_each_dir(1)), NOW);
        assert_eq!(append(&life.replica(OTHER), "on"), Ok(1), "{errno:?}");
    }
}

#[test]
fn a_replica_of_a_lost_directory_starts_empty_in_its_next_one() {
    let disk = Arc::new(FaultDisk::new(12));
    let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS);
    life.reconciler.reconcile(image(1, &placed(TOPIC, "orders", 99, 0)), NOW);
    let at = TopicPartition { topic: TOPIC, partition: 0 };
    assert_eq!(life.table.get(at).err(), Some(ErrorCode::KafkaStorageError));
    life.reconciler.reconcile(image(2, &placed(TOPIC, "orders", 2, 1)), NOW);
    assert_eq!(append(&life.replica(TOPIC), "a"), Ok(0));
    assert_eq!(life.replica(TOPIC).dir().id(), Uuid::from_u128(2));
    // An open replica that is placed elsewhere without a copy is kept as stray.
    life.reconciler.reconcile(image(3, &placed(TOPIC, "orders", 1, 2)), NOW);
    assert_eq!(append(&life.replica(TOPIC), "b"), Ok(0));
    assert_eq!(life.names(), ["orders-0"]);
    let left = life.dirs.all()[1].partitions().unwrap();
    assert!(left.iter().all(|dir| dir.kind == DirKind::Stray) && left.len() == 1, "{left:?}");
}

#[test]
fn a_directory_that_fails_during_startup_does_not_stop_the_broker() {
    for op in [Op::List, Op::Open] {
        let disk = Arc::new(FaultDisk::new(11));
        let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS);
        life.reconciler.reconcile(image(1, &topic_in_each_dir(0)), NOW);
        drop(life);
        let fail = || disk.inject(fault(op, "/data", Errno::IO));
        let mut life = BrokerProcess::unregistered(ME, &disk, &TWO_DIRS, JOURNAL_FILE_BYTES, fail);
        assert_eq!(life.register("", 2), []);
        life.reconciler.reconcile(image(2, &topic_in_each_dir(1)), NOW);
        check_only_second_dir_serves(&life, 0);
    }
}

#[test]
fn a_failed_directory_ends_its_leaderships() {
    let disk = Arc::new(FaultDisk::new(5));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 3)), NOW);
    let (roles, mut changes) = mpsc::unbounded_channel();
    reconcile::step_down_offline(&life.table, &roles);
    assert!(
        changes.try_recv().is_err() && life.replica(TOPIC).published_offsets().leads,
        "no directory has failed"
    );
    life.dirs.all()[0].fail(&std::io::Error::other("broken"));
    reconcile::step_down_offline(&life.table, &roles);
    let change = changes.try_recv().unwrap();
    assert_eq!((&*change.topic, change.id.partition, change.epoch), ("orders", 0, LeaderEpoch::MAX));
    assert!(matches!(change.role, Role::Gone) && !life.replica(TOPIC).published_offsets().leads);
    life.roles.try_recv().unwrap();
    life.reconciler.reconcile(image(2, &created(TOPIC, 4)), NOW);
    assert!(life.roles.try_recv().is_err(), "it does not lead again");
}

#[test]
fn open_replicas_get_roles_before_new_logs_are_opened() {
    let disk = Arc::new(FaultDisk::new(22));
    let mut life = BrokerProcess::begin(&disk);
    let old = |epoch| placed(OTHER, "others", 1, epoch);
    life.reconciler.reconcile(image(1, &old(0)), NOW);
    life.roles.try_recv().unwrap();
    let new = (1..10).flat_map(|id| placed(Uuid::from_u128(id), &format!("new-{id}"), 1, 0));
    life.reconciler.reconcile(image(2, &new.chain(old(1)).collect::<Vec<_>>()), NOW);
    assert_eq!(life.roles.try_recv().unwrap().id.topic, OTHER);
}

/// The directory works. The report is repeated as long as this broker is the leader.
#[test]
fn a_failed_log_is_reported_so_that_another_replica_leads() {
    let disk = Arc::new(FaultDisk::new(41));
    BrokerProcess::begin(&disk).reconciler.reconcile(image(1, &created(TOPIC, 3)), NOW);
    disk.inject(fault(Op::Open, "/data/orders-0/partition.metadata", Errno::BUSY));
    let mut life = BrokerProcess::begin(&disk);
    let failed = [FailedLog { topic: TOPIC, partition: 0, leader_epoch: LeaderEpoch(3), waits: false }];
    for _ in 0..2 {
        assert_eq!(life.reconciler.reconcile(image(1, &created(TOPIC, 3)), NOW).failed, failed);
    }
    assert!(life.dirs.all()[0].is_online());
    let led_by_another = image(2, &moved(None));
    assert_eq!(life.reconciler.reconcile(led_by_another, NOW).failed, []);
}

/// If all brokers lack descriptors, each report moves the leadership on.
#[test]
fn retryable_log_failures_are_reported_once_a_second() {
    let disk = Arc::new(FaultDisk::new(44));
    BrokerProcess::begin(&disk).reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let mut life = BrokerProcess::begin(&disk);
    disk.inject(fault(Op::Open, "/data/orders-0", Errno::MFILE));
    let mut reported = |epoch, ms| {
        let now = NOW.plus(Duration::from_millis(ms));
        let confirmed = life.reconciler.reconcile(image(epoch as u64, &created(TOPIC, epoch)), now);
        confirmed.failed.iter().map(|log| (log.leader_epoch.0, log.waits)).collect::<Vec<_>>()
    };
    assert_eq!(reported(1, 0), [(1, true)]);
    assert_eq!(reported(2, 999), []);
    assert_eq!(reported(3, 1_000), [(3, true)]);
}
