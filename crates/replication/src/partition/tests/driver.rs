//! The driver with the images of a single controller.

use super::*;
use crate::partition::driver;
use metadata::controller::{
    Command, CreateTopics, NewTopic, Policy, PreviousShutdown, RegisterBroker, UnfenceBroker,
};
use metadata::{ControllerEnv, Metadata, MetadataMachine, SingleController};
use raft::{DiskExecutor, Quorum, QuorumSettings};
use std::collections::BTreeMap;
use tokio::sync::watch;

/// A single controller that gives every topic the id [`TOPIC`].
async fn controller() -> Metadata {
    let settings = QuorumSettings { executor: DiskExecutor::Inline, ..QuorumSettings::new(1, "/meta") };
    let (machine, images) = MetadataMachine::new();
    let disk = Arc::new(FaultDisk::new(1));
    let quorum = Quorum::start(settings, disk, Box::new(machine), raft::NoPeers).await.unwrap();
    quorum.initialize(BTreeMap::from([(1, String::new())])).await.unwrap();
    quorum.status().wait_for(|status| status.leader_ready).await.unwrap();
    let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 10 };
    let env =
        ControllerEnv { node: BrokerId(ME), policy, clock: Clock::start(), fresh_id: Box::new(|| TOPIC) };
    Metadata::start(quorum, images, env, Arc::new(SingleController))
}

async fn submit<C: Command>(metadata: &Metadata, command: C) -> C::Answer {
    metadata.submit(command).await.unwrap()
}

/// Registers and unfences a process of broker 1.
async fn register(metadata: &Metadata, incarnation: u128) {
    register_as(metadata, ME, incarnation).await;
}

async fn register_as(metadata: &Metadata, id: i32, incarnation: u128) {
    let register = RegisterBroker {
        id: BrokerId(id),
        incarnation: Uuid::from_u128(incarnation),
        listeners: vec![],
        rack: None,
        directories: vec![Uuid::from_u128(1)],
        features: vec![],
        boot_id: String::new(),
        start: PreviousShutdown::Clean,
        directory_epochs: vec![],
        copied_directories: vec![],
    };
    let epoch = submit(metadata, register).await;
    submit(metadata, UnfenceBroker { id: BrokerId(id), epoch }).await;
}

async fn create(metadata: &Metadata, name: &str) {
    let topic = NewTopic { name: name.into(), partitions: 1, replication_factor: 1, ..NewTopic::default() };
    let made =
        submit(metadata, CreateTopics { topics: vec![topic], validate_only: false, requester: None }).await;
    assert_eq!(made[0].1.as_ref().map(|made| made.id), Ok(TOPIC));
}

/// An image from before the registration predates the data on disk.
///
/// ```text
///   images   no broker ─► last process ─► its topic ─► this process
///   driver   ignored   ─► ignored      ─► ignored   ─► opens the topic's log
/// ```
#[tokio::test(start_paused = true)]
async fn images_from_before_the_registration_are_ignored() {
    let disk = Arc::new(FaultDisk::new(30));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    append(&life.replica(TOPIC), "precious").unwrap();
    drop(life);

    let BrokerProcess { reconciler, table, dirs: _dirs, roles: _roles, deletions: _doomed, .. } =
        BrokerProcess::begin(&disk);
    let metadata = controller().await;
    let (_stop, stopping) = watch::channel(false);
    let me = Uuid::from_u128(2);
    let clock = Clock::start();
    tokio::spawn(driver::run(reconciler, metadata.clone(), BrokerId(ME), me, clock, stopping));
    register(&metadata, 1).await;
    create(&metadata, "orders").await;
    register(&metadata, 2).await;
    table.caught_up(metadata.image().applied.index).await;
    let replica = table.get(TopicPartition { topic: TOPIC, partition: 0 }).unwrap();
    assert_eq!(append(&replica, "next"), Ok(1), "the log was kept");
}

#[tokio::test(start_paused = true)]
async fn leadership_moves_away_from_a_broker_that_cannot_open_its_log() {
    let disk = Arc::new(FaultDisk::new(31));
    let BrokerProcess { reconciler, table, dirs: _dirs, roles: _roles, deletions: _doomed, .. } =
        BrokerProcess::begin(&disk);
    let metadata = controller().await;
    let (_stop, stopping) = watch::channel(false);
    tokio::spawn(driver::run(
        reconciler,
        metadata.clone(),
        BrokerId(ME),
        Uuid::from_u128(1),
        Clock::start(),
        stopping,
    ));
    register(&metadata, 1).await;
    register_as(&metadata, 2, 2).await;
    table.caught_up(metadata.image().applied.index).await;
    disk.set_max_open(0);
    let assignments = vec![(0, vec![BrokerId(ME), BrokerId(2)])];
    let configs = vec![];
    let topic =
        NewTopic { name: "orders".into(), partitions: -1, replication_factor: -1, assignments, configs };
    let made =
        submit(&metadata, CreateTopics { topics: vec![topic], validate_only: false, requester: None }).await;
    assert!(made[0].1.is_ok(), "{made:?}");
    let leader = |image: &Arc<MetadataImage>| {
        let partition = image.topics.partition(TopicPartition { topic: TOPIC, partition: 0 });
        partition.and_then(|partition| partition.leader)
    };
    let mut images = metadata.watch();
    let led = images.wait_for(|image| leader(image) == Some(BrokerId(2)));
    tokio::time::timeout(common::testing::hang_limit(), led).await.expect("another leads").unwrap();
}
