//! Roles and settings reach the scheduler from different tasks.

use super::*;
use crate::services::schemas::SchemaRegistry;
use crate::services::testing::ScriptedMetadata;
use common::seam::Clock;
use common::types::{BrokerId, PartitionEpoch, Uuid};
use host::LocalBroker;
use metadata::change::{Change, PartitionChanged, PartitionImage, ReplicaPlacement, TopicCreated};
use peer::{BrokerConnector, LeaderClient};
use replication::partition::reconcile::{Reconciler, ReconcilerContext};
use std::path::Path;
use std::{fs, thread};
use storage::dirs::LogDirs;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use storage::files::FileCache;
use storage::log::LogEnv;
use tokio::runtime::Handle;
use tokio::sync::mpsc::unbounded_channel;

const ME: BrokerId = BrokerId(1);
const DIRECTORY: Uuid = Uuid::from_u128(1);
const AT: TopicPartition = TopicPartition { topic: Uuid::from_u128(7), partition: 0 };

/// A broker that leads the topic `later` by its metadata, and has not opened the log yet.
async fn start() -> (ScriptedMetadata, Reconciler, Scheduler) {
    let mut script = ScriptedMetadata::start().await;
    let partition = PartitionImage {
        index: AT.partition,
        replicas: vec![ReplicaPlacement { broker: ME, directory: DIRECTORY }],
        isr: vec![ME],
        elr: vec![],
        leader: Some(ME),
        last_known_leader: None,
        recovery: Default::default(),
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
        adding: vec![],
        removing: vec![],
        released: vec![],
        blank: vec![],
    };
    script.apply(vec![
        Change::TopicCreated(TopicCreated { id: AT.topic, name: "later".into() }),
        Change::PartitionChanged(PartitionChanged { topic: AT.topic, partition }),
    ]);
    let broker = LocalBroker {
        id: ME,
        config: Arc::default(),
        clock: Clock::start(),
        metadata: script.metadata.clone(),
        replicas: Arc::default(),
    };
    (script, reconciler(&broker), scheduler(broker))
}

fn reconciler(broker: &LocalBroker) -> Reconciler {
    let disk: Arc<dyn Disk> = Arc::new(FaultDisk::new(1));
    let dirs = LogDirs::open(&disk, &["/data".into()], ME.0, &mut || DIRECTORY, Arc::new(|_| {})).unwrap();
    let context = ReconcilerContext {
        journal_file_bytes: 0,
        me: ME,
        env: LogEnv { files: Arc::new(FileCache::new(disk.clone(), 100)), disk },
        dirs: Arc::new(dirs),
        table: broker.replicas.clone(),
        config: broker.config.clone(),
        roles: unbounded_channel().0,
        deletions: unbounded_channel().0,
    };
    Reconciler::new(context).unwrap()
}

fn scheduler(broker: LocalBroker) -> Scheduler {
    let connector =
        Arc::new(BrokerConnector::new(broker.metadata.clone(), String::new(), Default::default()));
    let leaders = || LeaderClient::new(ME, broker.metadata.clone(), connector.clone());
    let schemas = Arc::new(SchemaRegistry::new(broker.clone(), leaders));
    Scheduler::new(InternalProducer { broker: broker.clone(), leaders: leaders(), schemas })
}

fn set_target(script: &mut ScriptedMetadata) -> Arc<MetadataImage> {
    script.set(ConfigResource::topic("later"), "drave.schedule.target", "due");
    script.metadata.image()
}

/// Whether the thread with this directory in `/proc` is blocked.
fn is_blocked(thread: &Path) -> bool {
    fs::read_to_string(thread.join("stat")).unwrap().contains(") S ")
}

#[tokio::test]
async fn an_outdated_image_ends_no_deliveries() {
    let (mut script, mut reconciler, scheduler) = start().await;
    let (outdated, newest) = (script.metadata.image(), set_target(&mut script));
    reconciler.reconcile(newest.clone(), Clock::start().now());
    for image in [newest, outdated] {
        scheduler.role_changed(AT, &image);
        assert!(scheduler.stats(AT).is_some(), "after entry {}", image.last_entry);
    }
}

#[tokio::test]
async fn a_task_that_waits_for_the_lock_sees_the_role_that_arrives_meanwhile() {
    let (mut script, mut reconciler, scheduler) = start().await;
    let (image, runtime) = (set_target(&mut script), Handle::current());
    let (started, starts) = std::sync::mpsc::channel();
    thread::scope(|scope| {
        let _running = scheduler.running.lock();
        scope.spawn(|| {
            let _entered = runtime.enter();
            started.send(fs::canonicalize("/proc/thread-self").unwrap()).unwrap();
            scheduler.role_changed(AT, &image);
        });
        let waiting = starts.recv().unwrap();
        while !is_blocked(&waiting) {
            thread::yield_now();
        }
        reconciler.reconcile(image.clone(), Clock::start().now());
    });
    assert!(scheduler.stats(AT).is_some());
}
