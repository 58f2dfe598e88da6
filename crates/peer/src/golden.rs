//! Requests and responses between nodes, byte for byte: nodes of different releases exchange them during an upgrade.

use super::late_brokers::LateBrokers;
use super::message::*;
use super::peer_client::tests::frame;
use super::quorum_client::unwrap_request;
use super::*;
use bytes::Bytes;
use common::seam::Clock;
use common::testing::private_message;
use common::types::{
    BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, SharePartitionKey, ShareState, ShareStateBatch,
    ShareStateSummary, StoredDeliveryState, TopicPartition, Uuid,
};
use config::{BrokerConfig, HostPort};
use metadata::controller::Policy;
use metadata::image::SupportedFeature;
use metadata::{ControllerChannel, ControllerEnv, Metadata, MetadataMachine, NotSent, SingleController};
use raft::{DiskExecutor, NoPeers, PeerMember, Quorum, QuorumSettings, Transport};
use serde::{Serialize, de::DeserializeOwned};
use std::fmt::Debug;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use storage::kafka_uuid;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::time::Instant;
use transport::dialer::Dialers;
use transport::wire::header::SHARE_TURNS;
use transport::wire::{ClientInfo, Outgoing, RequestFrame, ResponseChunk};

const CORRELATION_ID: i32 = 258;
/// Length, key, version, correlation id, client id and tagged fields.
const REQUEST_HEADER: usize = 15;
/// Length, correlation id and tagged fields.
const RESPONSE_HEADER: usize = 9;
/// The ids of receiver and sender in front of a message from member to member.
const SEAL: usize = 16;
const DIRECTORY: Uuid = Uuid::from_u128(0xd1);
const LIMIT: Duration = Duration::from_secs(10);

fn member(is_controller: bool) -> MemberAddress {
    let at = HostPort { host: "one.example".into(), port: 9093 };
    MemberAddress { node: BrokerId(300), at, directory: DIRECTORY, is_controller, listeners: vec![] }
}

fn feature() -> SupportedFeature {
    SupportedFeature { name: "group.version".into(), min: 0, max: 1 }
}

fn pin_request<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, key: i16, message: T) {
    let pinned = private_message(&format!("request.{name}"));
    assert_eq!(frame(key, VERSION, CORRELATION_ID, &encode(&message)), pinned, "{name}");
    assert_eq!(decode(&pinned[REQUEST_HEADER..]), Some(message), "{name}");
}

fn pin_response<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, message: T) {
    pin_body(&private_message(&format!("response.{name}"))[RESPONSE_HEADER..], message);
}

/// The response to a message from member to member, behind the byte that accepts it.
fn pin_sealed_response<T: Serialize + DeserializeOwned + PartialEq + Debug>(name: &str, message: T) {
    pin_body(&private_message(&format!("response.{name}"))[RESPONSE_HEADER + 1..], message);
}

fn pin_body<T: Serialize + DeserializeOwned + PartialEq + Debug>(pinned: &[u8], message: T) {
    assert_eq!(encode(&message), pinned, "{message:?}");
    assert_eq!(decode(pinned), Some(message));
}

#[test]
fn addresses_keep_their_text() {
    let unknown_directory = MemberAddress { directory: Uuid::nil(), ..member(true) };
    let at = HostPort { host: "::1".into(), port: 9093 };
    let ipv6 = MemberAddress { at: at.clone(), ..member(true) };
    let listeners = vec![("CONTROLLER".into(), member(true).at), ("SECURE".into(), at)];
    for (name, address) in [
        ("voter", member(true)),
        ("observer", member(false)),
        ("unknown_directory", unknown_directory),
        ("ipv6", ipv6),
        ("listeners", MemberAddress { listeners: listeners.clone(), ..member(true) }),
        ("observer_listeners", MemberAddress { listeners, ..member(false) }),
    ] {
        let pinned = String::from_utf8(private_message(&format!("address.{name}"))).unwrap();
        assert_eq!(address.to_string(), pinned);
        assert_eq!(MemberAddress::parse(&pinned), Some(address));
    }
}

#[test]
fn requests_and_responses_keep_their_bytes() {
    let voter = member(true).to_string();
    let observer = member(false).to_string();
    let node = BrokerId(300);
    let member = 70_000;
    let cluster_id = Some("one".to_owned());
    let address = voter.clone();
    let id = cluster_id.clone();
    pin_request(
        "describe_node",
        DESCRIBE_NODE,
        DescribeNodeRequest { node, member, address, cluster_id: id },
    );
    let description = NodeDescription {
        node,
        member,
        directory: DIRECTORY,
        is_controller: true,
        cluster_id: None,
        has_log: true,
        leader: Some(5),
        voters: vec![(5, observer.clone())],
    };
    pin_response("describe_node", description);
    pin_request(
        "heartbeat",
        HEARTBEAT,
        HeartbeatRequest { broker: BrokerId(300), epoch: BrokerEpoch(70_000) },
    );
    pin_response("heartbeat.yes", HeartbeatResponse::Yes);
    pin_response("heartbeat.not_leader", HeartbeatResponse::NotLeader);
    pin_request("join_quorum", JOIN_QUORUM, JoinQuorumRequest { member, address: observer, cluster_id });
    pin_response("join_quorum.yes", JoinQuorumResponse::Yes);
    pin_response("join_quorum.not_now", JoinQuorumResponse::NotNow);
    pin_response("join_quorum.is_elsewhere", JoinQuorumResponse::IsElsewhere);
    pin_response("join_quorum.other_cluster", JoinQuorumResponse::OtherCluster("two".into()));
    let found = PledgeRequest { to: 7, from: member, address: voter.clone() };
    pin_request("found_cluster", PLEDGE, found);
    pin_response("found_cluster.yes", PledgeResponse::Yes);
    pin_response("found_cluster.no", PledgeResponse::No);
    pin_response("found_cluster.to", PledgeResponse::To(voter));
    // Its groups follow.
    let user =
        metadata::principals::ConfigRequester { principal: "User:alice".into(), host: "10.0.0.1".into() };
    pin_request("act_for_user", ACT_FOR_USER, user);
    pin_body(&private_message("response.act_for_user")[RESPONSE_HEADER..], ());
}

#[test]
fn quorum_descriptions_keep_their_bytes() {
    let description = QuorumDescription {
        leader: BrokerId(300),
        epoch: 9,
        high_watermark: 70_000,
        voters: vec![replica(300, 1_700_000_000_001)],
        observers: vec![replica(4, -1)],
    };
    pin_sealed_response("quorum_admin.described", Ok::<_, QuorumError>(description));
    pin_sealed_response("quorum_admin.features", Ok::<_, QuorumError>(vec![feature()]));
    pin_sealed_response("quorum_admin.done", Ok::<(), QuorumError>(()));
    let error = QuorumError { code: ErrorCode::VoterNotFound, why: "no".into() };
    pin_sealed_response("quorum_admin.refused", Err::<(), _>(error));
}

#[test]
fn requests_to_the_share_coordinator_keep_their_bytes() {
    let partition = TopicPartition { topic: Uuid::from_u128(0xa1), partition: 300 };
    let key = SharePartitionKey { group: "a:b".into(), partition };
    let batch = |first, last, state, delivery_count| ShareStateBatch { first, last, state, delivery_count };
    let (state_epoch, leader_epoch, start_offset) = (7, LeaderEpoch(9), Some(70_000));
    let state = ShareState {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count: -1,
        batches: vec![
            batch(70_000, 70_001, StoredDeliveryState::Available, 2),
            batch(70_002, 70_002, StoredDeliveryState::Archived, 1),
        ],
    };
    let initialize =
        |start_offset| ShareStateRequest::Initialize { key: key.clone(), state_epoch, start_offset };
    for (name, request) in [
        ("initialize", initialize(start_offset)),
        ("initialize.without_offset", initialize(None)),
        ("read", ShareStateRequest::Read { key: key.clone(), leader_epoch }),
        ("write", ShareStateRequest::Write { key: key.clone(), state: state.clone() }),
        ("delete", ShareStateRequest::Delete { key: key.clone() }),
        ("summary", ShareStateRequest::Summary { key: key.clone() }),
        ("replace", ShareStateRequest::Replace { key: key.clone(), state: state.clone() }),
        ("finished", ShareStateRequest::Finished { key: key.clone() }),
        ("committed", ShareStateRequest::Committed { key: key.clone() }),
    ] {
        pin_request(&format!("share_state.{name}"), SHARE_STATE, request);
    }
    let summary = ShareStateSummary {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count: 12,
        archiving: 3,
    };
    for (name, result) in [
        ("done", Ok(ShareStateResponse::Done)),
        ("state", Ok(ShareStateResponse::State(state))),
        ("summary", Ok(ShareStateResponse::Summary(Some(summary)))),
        ("summary.none", Ok(ShareStateResponse::Summary(None))),
        ("progress", Ok(ShareStateResponse::Progress(Some(12)))),
        ("refused", Err(ErrorCode::NotCoordinator)),
    ] {
        pin_response::<ShareStateResult>(&format!("share_state.{name}"), result);
    }
}

#[test]
fn share_history_and_queues() {
    use common::types::*;
    let at = TopicPartition { topic: DIRECTORY, partition: 3 };
    let key = || SharePartitionKey { group: "g".into(), partition: at };
    let state = ShareState {
        state_epoch: 1,
        leader_epoch: LeaderEpoch(2),
        start_offset: Some(9),
        delivery_complete_count: 0,
        batches: vec![],
    };
    let sources = [
        None,
        Some(RedriveSource::Retained),
        Some(RedriveSource::Copy { at, shift: -4, epoch: LeaderEpoch(1) }),
    ];
    let given_up = sources.map(|source| GivenUpRange { first: 5, last: 6, source }).into();
    let change = ShareStateChange { state: state.clone(), replaces: true, given_up };
    let outcomes = common::types::ShareOutcomes::from_numbers(&[1, 2, 3, 4, 5, 6, 7, 8, 9]).unwrap();
    for (name, request) in [
        ("save_counted", ShareStateRequest::SaveCounted { key: key(), change: change.clone(), outcomes }),
        ("outcomes", ShareStateRequest::Outcomes { key: key() }),
        ("load", ShareStateRequest::Load { key: key(), leader_epoch: LeaderEpoch(2) }),
        ("save", ShareStateRequest::Save { key: key(), change }),
        ("share_progress", ShareStateRequest::ShareProgress { key: key(), log_start: 4 }),
        ("consumer_progress", ShareStateRequest::ConsumerProgress { key: key() }),
        ("bounds", ShareStateRequest::Bounds { key: key(), epoch: Some(LeaderEpoch(2)) }),
        ("dead_letters", ShareStateRequest::DeadLetters { key: key(), first: 1, last: 2 }),
    ] {
        pin_request(&format!("share_state.{name}"), SHARE_STATE, request);
    }
    let history =
        Some(ShareHistory { seek_epoch: Some(LeaderEpoch(2)), given_up: GivenUpIndex::unknown_below(9) });
    let progress = QueueProgress { finished: 9, epoch: Some(LeaderEpoch(2)), retained: Some(5) };
    for (name, response) in [
        ("loaded", ShareStateResponse::Loaded(LoadedShareState { state, history })),
        ("queue_progress", ShareStateResponse::QueueProgress(Some(progress))),
        ("bounds", ShareStateResponse::Bounds { start: 4, end: 9 }),
        ("outcomes", ShareStateResponse::Outcomes(Some(outcomes))),
        ("batches", ShareStateResponse::Batches(vec![1, 2])),
    ] {
        pin_response::<ShareStateResult>(&format!("share_state.{name}"), Ok(response));
    }
}

#[test]
fn the_turns_of_share_sessions_keep_their_bytes() {
    pin_request("share_turns", SHARE_TURNS, ("g".to_owned(), "a".to_owned()));
    let ready = vec![(None, 8), (Some(Uuid::from_u128(0xd1)), 9)];
    pin_response("share_turns", SessionTurns { clock: 7, ready });
}

fn replica(node: i32, last_fetch: i64) -> QuorumReplica {
    QuorumReplica {
        node: BrokerId(node),
        directory: DIRECTORY,
        host: "one.example".into(),
        port: 9093,
        log_end: 80_000,
        last_fetch,
        last_caught_up: 1_700_000_000_000,
    }
}

/// Checks the bytes of the one request that `call` sends, and answers it with pinned bytes.
async fn exchange<A: Future>(
    request: &str,
    response: &str,
    call: impl FnOnce(QuorumClient, String) -> A,
) -> A::Output {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // Without a node id, the header names no addressee.
    let address = format!("-1@{}", listener.local_addr().unwrap());
    let pinned = private_message(&format!("request.{request}"));
    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut received = vec![0; pinned.len()];
        stream.read_exact(&mut received).await.unwrap();
        assert_eq!(received, pinned, "{request}");
        stream.write_all(&private_message(&format!("response.{response}"))).await.unwrap();
        stream
    };
    tokio::join!(call(QuorumClient::new(70_000, Dialers::default()), address), serve).0
}

#[tokio::test]
async fn messages_between_members_keep_their_bytes() {
    const MESSAGE: Bytes = Bytes::from_static(b"message");
    let command = |client: QuorumClient, address| client.ask(7, address, MESSAGE, LIMIT);
    let answer = Bytes::from_static(b"answer");
    assert_eq!(exchange("command", "command", command).await, Ok(Some(answer.clone())));
    assert_eq!(exchange("command", "other_member", command).await, Err(NotSent));
    let vote = |client, address| async move {
        let transport = QuorumTransport::new(client, LateBrokers::default(), mpsc::channel(1).0);
        transport.call(&PeerMember { id: 7, address }, MESSAGE, LIMIT).await.ok()
    };
    assert_eq!(exchange("raft", "command", vote).await, Some(answer.clone()));
    for name in ["describe", "add", "remove", "features"].map(|name| format!("quorum_admin.{name}")) {
        let question = private_message(&format!("request.{name}")).split_off(REQUEST_HEADER + SEAL);
        let ask = |client: QuorumClient, address: String| async move {
            client.ask_member(7, &address, &question, LIMIT).await
        };
        assert_eq!(exchange(&name, "command", ask).await, Ok(answer.clone()));
    }
    let sealed = Bytes::from(private_message("request.command")).slice(REQUEST_HEADER..);
    assert_eq!(unwrap_request(sealed.clone(), 7), Ok((70_000, MESSAGE)));
    assert_eq!(
        unwrap_request(sealed, 8),
        Err(private_message("response.other_member")[RESPONSE_HEADER..].to_vec().into())
    );
}

#[tokio::test]
async fn piggybacked_heartbeats_keep_their_bytes() {
    let heartbeat = HeartbeatRequest { broker: BrokerId(300), epoch: BrokerEpoch(70_000) };
    pin_request("heartbeat.with_member", HEARTBEAT, (heartbeat, 7_u64));
    let (sender, mut events) = mpsc::channel(1);
    let call = |client, address| async move {
        let late = LateBrokers::default();
        late.set(vec![BrokerId(3), BrokerId(300)]);
        let transport = QuorumTransport::new(client, late, sender);
        let connection = Arc::new(ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "CONTROLLER".into()));
        transport.subscribe(7, heartbeat, &connection);
        transport.call(&PeerMember { id: 7, address }, Bytes::from_static(b"message"), LIMIT).await
    };
    let answer = exchange("raft_and_heartbeat", "raft_and_heartbeat", call).await;
    assert_eq!(answer, Ok(Bytes::from_static(b"answer")));
    assert_eq!(
        events.try_recv(),
        Ok(PeerEvent::Heartbeat { broker: BrokerId(300), epoch: BrokerEpoch(70_000) })
    );
}

/// Node 5 with the member id 7, the only voter of its quorum.
pub(super) async fn service() -> (PeerService, mpsc::Receiver<PeerEvent>) {
    let address = MemberAddress { node: BrokerId(5), directory: Uuid::from_u128(0xd5), ..member(true) };
    let disk: Arc<dyn Disk> = Arc::new(FaultDisk::new(1));
    let settings = QuorumSettings { executor: DiskExecutor::Inline, ..QuorumSettings::new(7, "/meta") };
    let (machine, images) = MetadataMachine::new();
    let quorum = Quorum::start(settings, disk.clone(), Box::new(machine), NoPeers).await.unwrap();
    quorum.initialize([(7, address.to_string())].into()).await.unwrap();
    quorum.status().wait_for(|status| status.leader_ready).await.unwrap();
    let clock = Clock::start();
    let fresh_id = Box::new(Uuid::new_v4);
    let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 1 };
    let env = ControllerEnv { node: BrokerId(5), policy, clock, fresh_id };
    let metadata = Metadata::start(quorum.clone(), images, env, Arc::new(SingleController));
    let (sender, events) = mpsc::channel(8);
    let service = PeerService {
        me: LocalMember { member: 7, address, listeners: vec![] },
        admin: QuorumAdmin::new(
            quorum.clone(),
            QuorumClient::new(7, Dialers::default()),
            clock,
            vec![feature()],
        ),
        quorum,
        client: QuorumClient::new(7, Dialers::default()),
        pledge: Pledge::open(disk, Path::new("/meta")).unwrap(),
        metadata,
        events: sender.clone(),
        late: LateBrokers::default(),
        transport: QuorumTransport::new(
            QuorumClient::new(7, Dialers::default()),
            LateBrokers::default(),
            sender,
        ),
        piggybacked: PiggybackedHeartbeats::default(),
    };
    (service, events)
}

/// The whole response to a pinned request.
async fn serve(service: &PeerService, request: &str) -> Bytes {
    let request = Bytes::from(private_message(&format!("request.{request}"))).slice(4..);
    let client = ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "CONTROLLER".into());
    let response = match service.serve(Arc::new(client), RequestFrame::read(request, Instant::now()).unwrap())
    {
        Outgoing::Now(response) => response,
        Outgoing::Later(response) => response.await,
        _ => panic!("no response"),
    };
    match response.0.as_slice() {
        [ResponseChunk::Bytes(bytes)] => bytes.clone(),
        _ => panic!("{response:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn pinned_requests_are_served() {
    let (service, _events) = service().await;
    // The late brokers follow the outcome.
    let outcome = private_message("response.heartbeat.yes");
    let response = serve(&service, "heartbeat.with_member").await;
    assert!(response[4..].starts_with(&outcome[4..]), "{response:?}");
    assert_eq!(serve(&service, "found_cluster").await, private_message("response.found_cluster.no"));
    let described: NodeDescription =
        decode(&serve(&service, "describe_node").await[RESPONSE_HEADER..]).unwrap();
    assert_eq!((described.member, described.leader), (7, Some(7)));

    let described: Result<QuorumDescription, QuorumError> = admin(&service, "describe").await;
    assert_eq!(described.unwrap().leader, BrokerId(5));
    let features: Result<Vec<SupportedFeature>, QuorumError> = admin(&service, "features").await;
    assert_eq!(features, Ok(vec![feature()]));
    // The errors have the fields of the requests: node 300, its directory, and a limit of 3.5 seconds.
    let started = Instant::now();
    for (request, code) in [("add", ErrorCode::RequestTimedOut), ("remove", ErrorCode::VoterNotFound)] {
        let refused: Result<(), QuorumError> = admin(&service, request).await;
        let QuorumError { code: found, why } = refused.unwrap_err();
        assert_eq!(found, code);
        assert!(why.contains("300") && why.contains(&kafka_uuid::encode(DIRECTORY)), "{why}");
    }
    assert!((3..=4).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
}

async fn admin<A: DeserializeOwned>(service: &PeerService, request: &str) -> A {
    let response = serve(service, &format!("quorum_admin.{request}")).await;
    decode(&response[RESPONSE_HEADER + 1..]).unwrap()
}
