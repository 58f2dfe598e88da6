//! Requests of broker 1 while it coordinates share partitions itself, and while broker 2 does.

use super::*;
use crate::LeaderCallError;
use crate::peer_client::tests::frame;
use crate::peer_client::tests::{keyed_request, respond};
use common::seam::Clock;
use common::types::{TopicPartition, Uuid};
use config::{BrokerConfig, HostEnvironment, Layers};
use futures_util::FutureExt;
use metadata::controller::{
    CreateTopics, FenceBroker, FormCluster, NewTopic, Policy, PreviousShutdown, RegisterBroker, UnfenceBroker,
};
use metadata::image::BrokerEndpoint;
use metadata::{ControllerEnv, MetadataMachine, SingleController, features};
use raft::{DiskExecutor, NoPeers, Quorum, QuorumSettings};
use std::collections::VecDeque;
use storage::disk::fault::FaultDisk;
use storage::sync::Mutex;
use tokio::net::TcpListener;
use transport::dialer::Dialer;
use transport::wire::ResponseChunk;

const LISTENER: &str = "PLAINTEXT";

/// The only node of a quorum, whose brokers support share groups.
async fn controller() -> Metadata {
    let settings = QuorumSettings { executor: DiskExecutor::Inline, ..QuorumSettings::new(7, "/meta") };
    let (machine, images) = MetadataMachine::new();
    let disk = Arc::new(FaultDisk::new(1));
    let quorum = Quorum::start(settings, disk, Box::new(machine), NoPeers).await.unwrap();
    quorum.initialize([(7, String::new())].into()).await.unwrap();
    quorum.status().wait_for(|status| status.leader_ready).await.unwrap();
    let config = BrokerConfig::new(Layers::default(), HostEnvironment::default()).unwrap();
    let policy = Policy { config, max_partitions_per_request: 1 };
    let fresh_id = Box::new(|| Uuid::from_u128(9));
    let env = ControllerEnv { node: BrokerId(1), policy, clock: Clock::start(), fresh_id };
    let metadata = Metadata::start(quorum, images, env, Arc::new(SingleController));
    let form = FormCluster { cluster_id: "one".into(), features: vec![], users: vec![] };
    metadata.submit(form).await.unwrap();
    metadata
}

/// Brokers 1 and 2. The second one has this port.
async fn cluster(port: u16) -> Metadata {
    let metadata = controller().await;
    for (id, port) in [(BrokerId(1), 1), (BrokerId(2), port)] {
        let host = "127.0.0.1".to_owned();
        let register = RegisterBroker {
            id,
            incarnation: Uuid::from_u128(id.0 as u128),
            listeners: vec![BrokerEndpoint { name: LISTENER.into(), host, port, protocol: 0 }],
            rack: None,
            directories: vec![Uuid::from_u128(10 + id.0 as u128)],
            features: features::supported(),
            boot_id: String::new(),
            start: PreviousShutdown::Clean,
            directory_epochs: vec![],
            copied_directories: vec![],
        };
        let epoch = metadata.submit(register).await.unwrap();
        metadata.submit(UnfenceBroker { id, epoch }).await.unwrap();
    }
    metadata
}

/// The coordinator of broker 1. It creates the topic on `leader`, and answers with `results`, then with
/// NOT_COORDINATOR.
struct Coordinator {
    metadata: Metadata,
    leader: i32,
    results: Mutex<VecDeque<ShareStateResult>>,
}

impl ShareStateHandler for Coordinator {
    fn handle(self: Arc<Self>, request: ShareStateRequest) -> BoxFuture<'static, ShareStateResult> {
        assert_eq!(request.key(), &key());
        let result = self.results.lock().pop_front().unwrap_or(Err(ErrorCode::NotCoordinator));
        async move { result }.boxed()
    }

    fn create_topic(self: Arc<Self>) -> BoxFuture<'static, ()> {
        async move {
            let topic = NewTopic {
                name: SHARE_STATE_TOPIC.into(),
                partitions: -1,
                replication_factor: -1,
                assignments: vec![(0, vec![BrokerId(self.leader)])],
                configs: vec![],
            };
            let create = CreateTopics { topics: vec![topic], validate_only: false, requester: None };
            let created = self.metadata.submit(create).await.unwrap();
            assert!(created.iter().all(|(_, outcome)| outcome.is_ok()), "only once: {created:?}");
        }
        .boxed()
    }
}

fn client(metadata: &Metadata, leader: i32, results: &[ShareStateResult]) -> ShareStateClient {
    let results = Mutex::new(results.iter().cloned().collect());
    let local = Arc::new(Coordinator { metadata: metadata.clone(), leader, results });
    let brokers = BrokerConnector::new(metadata.clone(), LISTENER.into(), Dialer::default());
    ShareStateClient::new(BrokerId(1), metadata.clone(), Arc::new(brokers), local)
}

fn key() -> SharePartitionKey {
    let partition = TopicPartition { topic: Uuid::from_u128(3), partition: 4 };
    SharePartitionKey { group: "workers".into(), partition }
}

fn state() -> ShareState {
    ShareState {
        state_epoch: 2,
        leader_epoch: LeaderEpoch(5),
        start_offset: Some(70),
        delivery_complete_count: 0,
        batches: vec![],
    }
}

fn change() -> ShareStateChange {
    ShareStateChange { state: state(), replaces: false, given_up: vec![] }
}

fn write() -> ShareStateRequest {
    ShareStateRequest::SaveLeased {
        key: key(),
        change: change(),
        outcomes: None,
        leases: ShareLeases::default(),
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_repeated_until_the_coordinator_is_ready() {
    let metadata = cluster(2).await;
    let loaded = LoadedShareState { state: state(), history: None };
    let results = [
        Err(ErrorCode::NotCoordinator),
        Err(ErrorCode::CoordinatorLoadInProgress),
        Err(ErrorCode::CoordinatorNotAvailable),
        Ok(ShareStateResponse::Loaded(loaded.clone())),
        Err(ErrorCode::FencedLeaderEpoch),
        Ok(ShareStateResponse::Done),
    ];
    let client = client(&metadata, 1, &results);
    assert_eq!(client.read(key(), LeaderEpoch(5)).await, Ok(loaded));
    assert_eq!(
        client.write(key(), change()).await,
        Err(ErrorCode::FencedLeaderEpoch),
        "no reason to repeat it"
    );
    assert_eq!(client.delete(key()).await, Ok(()));
    let begun = Instant::now();
    assert_eq!(client.summary(key()).await, Err(ErrorCode::NotCoordinator));
    assert!((9..=10).contains(&begun.elapsed().as_secs()), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_request_without_response_is_repeated() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let metadata = cluster(listener.local_addr().unwrap().port()).await;
    // A paused clock would skip the time that the network takes.
    tokio::time::resume();
    let client = client(&metadata, 2, &[]);
    let coordinator = async {
        let (mut first, _) = listener.accept().await.unwrap();
        keyed_request(&mut first).await;
        drop(first);
        let (mut second, _) = listener.accept().await.unwrap();
        let (api, id, body) = keyed_request(&mut second).await;
        respond(&mut second, id, &encode(&Ok::<_, ErrorCode>(ShareStateResponse::Done))).await;
        (api, decode(&body))
    };
    let (written, repeated) = tokio::join!(client.write(key(), change()), coordinator);
    assert_eq!(written, Ok(()));
    assert_eq!(repeated, (SHARE_STATE, Some(write())));
}

#[test]
fn a_write_has_the_bytes_that_release_0_8_expects() {
    let key = [&[7][..], b"workers", &[16], &3_u128.to_be_bytes(), &[8]].concat();
    let change = [4, 10, 1, 140, 1, 0, 0, 0, 0];
    let expected = [&[16][..], &key, &change, &[0, 0, 0]].concat();
    assert_eq!(encode(&write()), expected);
}

#[tokio::test(start_paused = true)]
async fn a_request_of_another_broker_is_passed_to_the_coordinator() {
    let metadata = cluster(2).await;
    let results = Mutex::new([Ok(ShareStateResponse::Summary(None))].into());
    let handler = Arc::new(Coordinator { metadata, leader: 1, results });
    let request = frame(SHARE_STATE, VERSION, 3, &encode(&ShareStateRequest::Summary { key: key() }));
    let request = RequestFrame::read(request.slice(4..), Instant::now()).unwrap();
    let Outgoing::Later(response) = serve_share_state(handler, request) else { panic!("no response") };
    let response = response.await;
    let [ResponseChunk::Bytes(response)] = response.0.as_slice() else { panic!("{response:?}") };
    let body = decode::<ShareStateResult>(&response[9..]);
    assert_eq!(body, Some(Ok(ShareStateResponse::Summary(None))));
}

#[tokio::test(start_paused = true)]
async fn a_call_to_a_frozen_leader_ends_when_it_is_replaced() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let metadata = cluster(listener.local_addr().unwrap().port()).await;
    tokio::time::resume();
    let client = client(&metadata, 2, &[]);
    client.local.clone().create_topic().await;
    let route = client.leaders.route(|image| image.topics.coordinator_of(SHARE_STATE_TOPIC, "key"));
    let Some(LeaderRoute::Remote(leader)) = route else { panic!("broker 2 leads") };
    let freeze = async {
        let (mut connection, _) = listener.accept().await.unwrap();
        keyed_request(&mut connection).await;
        let epoch = metadata.image().brokers.get(BrokerId(2)).unwrap().epoch;
        metadata.submit(FenceBroker { id: BrokerId(2), epoch }).await.unwrap();
        connection
    };
    let (response, _open) =
        tokio::join!(leader.call(SHARE_STATE, VERSION, &[], Duration::from_secs(60)), freeze);
    assert_eq!(response, Err(LeaderCallError::Replaced(BrokerId(2))));
}
