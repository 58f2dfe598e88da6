//! [`Metadata`] on real quorums: one member on a disk that loses power, and two members whose network fails.

use super::change::{Change, ClusterFormed, ConfigSet, DRAVE_VERSION, MetadataEntry};
use super::controller::*;
use super::image::{ConfigResource, MetadataImage};
use super::{ControllerEnv, Metadata, MetadataMachine, features};
use bytes::Bytes;
use common::seam::Clock;
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Uuid};
use config::BrokerConfig;
use futures_util::future::{BoxFuture, FutureExt};
use raft::{DiskExecutor, NoPeers, PeerMember, Quorum, QuorumSettings, Transport, Unreachable};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use storage::sync::Mutex;

struct Node {
    quorum: Quorum,
    metadata: Metadata,
}

impl Node {
    async fn start(disk: Arc<dyn Disk>) -> Node {
        Node::member(1, disk, NoPeers, DiskExecutor::Inline).await
    }

    async fn member(id: u64, disk: Arc<dyn Disk>, transport: impl Transport, executor: DiskExecutor) -> Node {
        let settings = QuorumSettings {
            executor,
            snapshot_entries: 40,
            keep_entries: 5,
            ..QuorumSettings::new(id, "/meta")
        };
        let (machine, images) = MetadataMachine::new();
        let started = Quorum::start(settings, disk, Box::new(machine), transport).await;
        let quorum = started.expect("a working disk");
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 10_000 };
        let env = ControllerEnv {
            node: BrokerId(1),
            policy,
            clock: Clock::start(),
            fresh_id: Box::new(Uuid::new_v4),
        };
        let metadata = Metadata::start(quorum.clone(), images, env, Arc::new(super::SingleController));
        Node { quorum, metadata }
    }

    /// Starts or restarts the node, and waits until it may decide.
    async fn lead(disk: Arc<dyn Disk>) -> Node {
        let node = Node::start(disk).await;
        if node.quorum.is_empty() {
            node.quorum.initialize(BTreeMap::from([(1, String::new())])).await.expect("an empty log");
        }
        node.quorum.status().wait_for(|status| status.leader_ready).await.expect("a running quorum");
        node
    }

    async fn join(&self, incarnation: u128) -> BrokerEpoch {
        self.join_as(BrokerId(1), incarnation).await
    }

    /// Registers and unfences a broker.
    async fn join_as(&self, id: BrokerId, incarnation: u128) -> BrokerEpoch {
        let register = RegisterBroker {
            id,
            incarnation: Uuid::from_u128(incarnation),
            listeners: Vec::new(),
            rack: None,
            directories: vec![Uuid::from_u128(6 + id.0 as u128)],
            features: features::supported(),
            boot_id: "boot".into(),
            start: PreviousShutdown::Clean,
            directory_epochs: vec![],
            copied_directories: vec![],
        };
        let epoch = self.metadata.submit(register).await.expect("a controller");
        self.metadata.submit(UnfenceBroker { id, epoch }).await.expect("the newest epoch");
        epoch
    }

    async fn create(&self, name: &str) -> Result<(), ErrorCode> {
        let topic =
            NewTopic { name: name.into(), partitions: 2, replication_factor: 1, ..NewTopic::default() };
        let command = CreateTopics { topics: vec![topic], validate_only: false, requester: None };
        let answers = self.metadata.submit(command).await?;
        let created =
            answers.into_iter().next().expect("an answer for each").1.map_err(|refusal| refusal.code)?;
        // The answer is already in this node's image.
        let image = self.metadata.image();
        assert_eq!(image.topics.by_id(created.id).map(|topic| topic.name.as_str()), Some(name));
        assert!(Arc::ptr_eq(&image, &self.metadata.watch().borrow()));
        Ok(())
    }
}

/// The network between the members, until it is cut.
#[derive(Clone, Default)]
struct Network {
    ends: Arc<Mutex<BTreeMap<u64, Quorum>>>,
}

impl Network {
    fn cut(&self) {
        self.ends.lock().clear();
    }
}

impl Transport for Network {
    fn call<'a>(
        &'a self,
        to: &'a PeerMember,
        request: Bytes,
        _limit: Duration,
    ) -> BoxFuture<'a, Result<Bytes, Unreachable>> {
        let there = self.ends.lock().get(&to.id).cloned();
        let unreachable = || Unreachable { id: to.id, why: "cut off".into() };
        async move { there.ok_or_else(unreachable)?.answer(request).await.ok_or_else(unreachable) }.boxed()
    }
}

/// Starts two voters, of which the first is the leader.
async fn lead_two_voters(network: &Network, executor: DiskExecutor) -> Node {
    let mut nodes = vec![];
    for id in [1, 2] {
        let node = Node::member(id, Arc::new(FaultDisk::new(id)), network.clone(), executor.clone()).await;
        network.ends.lock().insert(id, node.quorum.clone());
        nodes.push(node);
    }
    let node = nodes.swap_remove(0);
    node.quorum.initialize([1, 2].map(|id| (id, String::new())).into()).await.expect("an empty log");
    node.quorum.status().wait_for(|status| status.leader_ready).await.expect("a running quorum");
    node
}

fn names(image: &MetadataImage) -> Vec<String> {
    image.topics.iter().map(|topic| topic.name.clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn answered_commands_survive_power_loss() {
    let disk = FaultDisk::new(11);
    let mut expected = Vec::new();
    let mut last_epoch = BrokerEpoch(0);
    for life in 1..5 {
        let node = Node::lead(Arc::new(disk.clone())).await;
        let formed = node
            .metadata
            .submit(FormCluster { cluster_id: format!("c{life}"), features: vec![], users: vec![] })
            .await;
        assert_eq!(formed.as_deref(), Ok("c1"));
        let epoch = node.join(life).await;
        assert!(epoch > last_epoch);
        last_epoch = epoch;
        for topic in 0..30 {
            expected.push(format!("t{life}-{topic:02}"));
            assert_eq!(node.create(expected.last().expect("pushed")).await, Ok(()));
        }
        assert_eq!(names(&node.metadata.image()), expected);
        assert_eq!(node.create(&expected[0]).await, Err(ErrorCode::TopicAlreadyExists));
        disk.crash();
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_commands_share_entries() {
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    node.join(1).await;
    let before = node.metadata.image().applied.index;
    let names: Vec<_> = (0..200).map(|topic| format!("t{topic}")).collect();
    let created = futures_util::future::join_all(names.iter().map(|name| node.create(name))).await;
    assert!(created.iter().all(Result::is_ok));
    let image = node.metadata.image();
    assert_eq!(image.topics.len(), 200);
    assert!(image.applied.index - before < 5, "{} entries", image.applied.index - before);
}

#[tokio::test(start_paused = true)]
async fn the_periodic_election_skips_a_broker_that_has_just_started() {
    let pass = |seconds| tokio::time::sleep(Duration::from_secs(seconds));
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    tokio::spawn(super::rebalance_leaders(node.metadata.clone(), Duration::from_secs(300)));
    let (old, new) = (BrokerId(1), BrokerId(2));
    node.join_as(old, 1).await;
    pass(270).await;
    node.join_as(new, 2).await;

    // Each broker leads the partition that prefers the other one.
    let assignments = vec![(0, vec![old, new]), (1, vec![new, old])];
    let reversed = |(partition, replicas): &(i32, Vec<BrokerId>)| Reassignment {
        topic: "t".into(),
        partition: *partition,
        target: Some(replicas.iter().rev().copied().collect()),
    };
    let partitions = assignments.iter().map(reversed).collect();
    let topic =
        NewTopic { name: "t".into(), partitions: -1, replication_factor: -1, assignments, configs: vec![] };
    let create = CreateTopics { topics: vec![topic], validate_only: false, requester: None };
    node.metadata.submit(create).await.expect("a controller");
    let reassign = AlterReassignments { partitions, allow_replication_factor_change: false };
    node.metadata.submit(reassign).await.expect("a controller");
    let leaders = || -> Vec<_> {
        let image = node.metadata.image();
        image.topics.by_name("t").expect("created").partitions().filter_map(|it| it.leader).collect()
    };
    assert_eq!(leaders(), [old, new]);

    pass(60).await;
    assert_eq!(leaders(), [old, old]);
    pass(300).await;
    assert_eq!(leaders(), [new, old]);
}

/// Its changes do not fit into an entry.
#[derive(Clone, Serialize, Deserialize)]
struct Huge;

impl super::controller::CommandKind for Huge {
    const KIND: u16 = 60_000;
    const VERSION: u8 = 1;
}

impl Command for Huge {
    type Answer = ();

    fn decide(&self, _image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<()> {
        let resource = ConfigResource::topic("t");
        let key = "key".into();
        Ok((vec![Change::ConfigSet(ConfigSet { resource, key, value: "x".repeat(17 << 20) })], ()))
    }
}

#[tokio::test(start_paused = true)]
async fn a_decision_too_large_for_an_entry_fails_alone() {
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    node.join(1).await;
    let (before, huge, after) = tokio::join!(node.create("a"), node.metadata.submit(Huge), node.create("b"));
    assert_eq!((before, huge, after), (Ok(()), Err(ErrorCode::PolicyViolation), Ok(())));
    assert_eq!(names(&node.metadata.image()), ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn a_node_without_leader_answers_not_controller() {
    let node = Node::start(Arc::new(FaultDisk::new(1))).await;
    assert_eq!(node.create("t").await, Err(ErrorCode::NotController));
}

#[tokio::test(start_paused = true)]
async fn a_stopped_quorum_answers_not_controller() {
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    node.join(1).await;
    node.quorum.clone().shutdown().await;
    assert_eq!(node.create("t").await, Err(ErrorCode::NotController));
}

#[tokio::test(start_paused = true)]
async fn commands_without_changes_write_no_entry() {
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    let epoch = node.join(1).await;
    let before = node.metadata.image();
    node.metadata.submit(UnfenceBroker { id: BrokerId(1), epoch }).await.expect("no change");
    let resource = ConfigResource::topic("missing");
    let resources = vec![ResourceValues { resource, values: Vec::new() }];
    let answers =
        node.metadata.submit(ReplaceConfigs { resources, validate_only: false, requester: None }).await;
    assert!(answers.expect("decided")[0].1.is_err());
    assert!(Arc::ptr_eq(&before, &node.metadata.image()));
}

#[derive(Clone, Serialize, Deserialize)]
struct Mistaken;

impl super::controller::CommandKind for Mistaken {
    const KIND: u16 = 60_001;
    const VERSION: u8 = 1;
}

impl Command for Mistaken {
    type Answer = ();

    fn decide(&self, _: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        panic!("a mistake in a decision");
    }
}

#[tokio::test(start_paused = true)]
async fn a_decision_that_panics_fails_alone() {
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    node.join(1).await;
    assert_eq!(node.metadata.submit(Mistaken).await, Err(ErrorCode::UnknownServerError));
    assert_eq!(node.create("t").await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn an_isolated_controller_gives_no_answers() {
    let network = Network::default();
    let node = lead_two_voters(&network, DiskExecutor::Inline).await;
    node.join(1).await;
    node.create("t").await.expect("a majority");
    let elect =
        || node.metadata.submit(ElectLeaders { unclean: false, partitions: Some(vec![("t".into(), 0)]) });
    let not_needed = Err(ErrorCode::ElectionNotNeeded);
    assert_eq!(elect().await, Ok(vec![("t".into(), 0, not_needed)]));
    network.cut();
    assert_eq!(elect().await, Err(ErrorCode::NotController));
}

/// Its decision waits while [`STUCK`] is locked.
#[derive(Clone, Serialize, Deserialize)]
struct Stuck;

static STUCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

impl super::controller::CommandKind for Stuck {
    const KIND: u16 = 60_002;
    const VERSION: u8 = 1;
}

impl Command for Stuck {
    type Answer = ();

    fn decide(&self, _: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        // It panics on the thread of the quorum.
        drop(STUCK.blocking_lock());
        Ok((vec![], ()))
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_controller_sends_heartbeats_during_a_long_decision_and_resigns_if_it_is_stuck() {
    let network = Network::default();
    let node = lead_two_voters(&network, DiskExecutor::Threads).await;
    let (term, _locked) = (node.quorum.status().borrow().term, STUCK.lock().await);
    let (metadata, begun) = (node.metadata.clone(), tokio::time::Instant::now());
    tokio::spawn(async move { metadata.submit_here(Stuck).await });
    let mut successor = network.ends.lock()[&2].status();
    let elected = successor.wait_for(|status| status.term > term && status.leader_ready);
    tokio::time::timeout(common::testing::hang_limit(), elected).await.expect("a successor").unwrap();
    assert!(begun.elapsed() >= Duration::from_secs(10), "the voter has missed heartbeats");
}

/// Starts a node whose log has what an earlier release has left: a cluster at this level of `drave.version`.
async fn node_at_level(level: i16) -> Node {
    let node = Node::lead(Arc::new(FaultDisk::new(1))).await;
    // The controller's own first entry must not come between this one and its predecessor.
    node.metadata.watch().wait_for(|image| image.controller.is_some()).await.expect("a running quorum");
    let changes = vec![
        Change::ClusterFormed(ClusterFormed { cluster_id: "old".into() }),
        Change::feature_level(features::METADATA_VERSION, 29),
        Change::feature_level(DRAVE_VERSION, level),
    ];
    let term = node.quorum.status().borrow().term;
    let entry = MetadataEntry { term, predecessor: node.metadata.image().last_entry, changes };
    node.quorum.propose(entry.encode().into()).await.expect("a leader");
    node
}

#[tokio::test(start_paused = true)]
async fn a_controller_decides_nothing_before_the_lift_which_names_the_previous_release() {
    let node = node_at_level(1).await;
    let before = node.metadata.image();
    let command = UnregisterBroker { id: BrokerId(7) };
    assert_eq!(node.metadata.submit_here(command.clone()).await, Err(ErrorCode::NotController));
    assert_eq!(node.metadata.image(), before);

    node.metadata.permit_lift();
    assert_eq!(node.metadata.submit_here(command).await, Err(ErrorCode::BrokerIdNotRegistered));
    let levels =
        Vec::from_iter(node.metadata.image().features.iter().map(|(name, level)| format!("{name}={level}")));
    assert_eq!(levels, ["drave.version=10", "metadata.version=30"]);
}
