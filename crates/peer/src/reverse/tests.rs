use super::*;
use crate::member_address::MemberAddress;
use crate::peer_client::{PeerUnreachable, SILENCE_TIMEOUT, addressed_frame};
use crate::quorum_client::QuorumClient;
use crate::{DESCRIBE_NODE, RAFT, REVERSE, VERSION};
use bytes::Bytes;
use common::testing::hang_limit;
use futures_util::FutureExt;
use std::io;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{Instant, advance};
use transport::dialer::Dialers;
use transport::wire::response_stream::{BorrowedFrame, FrameOutput, StreamHandler};
use transport::wire::{ClientInfo, RequestFrame};

const ADDRESS: &str = "2@h:1;broker";

struct Output(mpsc::UnboundedSender<Bytes>);

impl FrameOutput for Output {
    fn send(&mut self, frame: BorrowedFrame<'_>) -> io::Result<()> {
        self.0.send(Bytes::copy_from_slice(frame.memory)).map_err(io::Error::other)
    }

    fn poll_flush(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

fn read(frame: Bytes) -> RequestFrame {
    RequestFrame::read(frame.slice(4..), Instant::now()).unwrap()
}

/// The broker's end of an accepted connection.
struct Broker {
    handler: Arc<dyn StreamHandler>,
    frames: mpsc::UnboundedReceiver<Bytes>,
}

impl Broker {
    fn offer(controller: &QuorumClient, address: &str, process: u128, lane: Lane) -> Broker {
        let peer = Arc::new(ClientInfo::new(1, (Ipv4Addr::LOCALHOST, 1).into(), "C".into()));
        let offer = ReverseOffer { process: Uuid::from_u128(process), lane };
        let handler: Arc<dyn StreamHandler> = controller
            .reverse
            .accept(MemberAddress::parse(address).unwrap(), offer, peer, controller.access.clone())
            .into();
        let (output, frames) = mpsc::unbounded_channel();
        let sending = handler.clone();
        tokio::spawn(async move { sending.respond(Box::new(Output(output))).await });
        Broker { handler, frames }
    }

    /// Responds to the next request, and returns its API key.
    async fn respond(&mut self, body: &[u8]) -> i16 {
        let request = read(self.frames.recv().await.expect("the connection is open")).header;
        let response = [&request.correlation_id.to_be_bytes()[..], &[0], body].concat();
        self.handler.receive(&read(addressed_frame(REVERSE, VERSION, 0, None, &response))).unwrap();
        request.api_key
    }

    async fn closed(&mut self) {
        while self.frames.recv().await.is_some() {}
    }
}

fn controller() -> QuorumClient {
    let client = QuorumClient::new(1, Dialers::default());
    client.reverse.require();
    client
}

fn call(controller: &QuorumClient, key: i16, len: usize) -> JoinHandle<Result<Bytes, PeerUnreachable>> {
    let controller = controller.clone();
    tokio::spawn(async move { controller.call(ADDRESS, key, vec![0; len].into(), hang_limit()).await })
}

#[tokio::test(start_paused = true)]
async fn a_raft_message_waits_for_the_connection_of_its_lane() {
    let controller = controller();
    let mut small = Broker::offer(&controller, ADDRESS, 1, Lane::Small);
    let entries = call(&controller, RAFT, MAX_SMALL_MESSAGE + 1);
    let heartbeat = call(&controller, RAFT, MAX_SMALL_MESSAGE);
    small.respond(b"small").await;
    assert_eq!(heartbeat.await.unwrap().unwrap(), "small");
    Broker::offer(&controller, ADDRESS, 1, Lane::Large).respond(b"large").await;
    assert_eq!(entries.await.unwrap().unwrap(), "large");
}

#[tokio::test(start_paused = true)]
async fn a_copy_at_another_address_gets_no_requests() {
    let (controller, begun) = (controller(), Instant::now());
    let _copy = Broker::offer(&controller, "2@other:1;broker", 1, Lane::Small);
    assert!(call(&controller, DESCRIBE_NODE, 0).await.unwrap().unwrap_err().unsent);
    assert!(begun.elapsed().is_zero());
}

#[tokio::test(start_paused = true)]
async fn a_second_process_at_one_address_replaces_only_a_silent_one() {
    let controller = controller();
    let mut original = Broker::offer(&controller, ADDRESS, 1, Lane::Small);
    let copy = Broker::offer(&controller, ADDRESS, 2, Lane::Small);
    assert_eq!(original.respond(b"").await, REVERSE);
    let response = call(&controller, RAFT, 0);
    original.respond(b"original").await;
    assert_eq!(response.await.unwrap().unwrap(), "original");

    let mut successor = Broker::offer(&controller, ADDRESS, 3, Lane::Small);
    for mut silent in [original, copy] {
        silent.closed().await;
    }
    let response = call(&controller, RAFT, 0);
    successor.respond(b"successor").await;
    assert_eq!(response.await.unwrap().unwrap(), "successor");
}

#[tokio::test(start_paused = true)]
async fn a_copy_does_not_take_over_while_its_original_reconnects() {
    let controller = controller();
    let mut original = Broker::offer(&controller, ADDRESS, 1, Lane::Small);
    let _copy = Broker::offer(&controller, ADDRESS, 2, Lane::Small);
    original.respond(b"").await;
    let has_connection =
        || controller.reverse.find(&MemberAddress::parse(ADDRESS).unwrap(), Lane::Small).is_some();
    let unanswered = call(&controller, RAFT, 0);
    assert!(unanswered.await.unwrap().is_err() && !has_connection());
    advance(accepted::RECONNECT_TIME).await;
    assert!(has_connection());
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_is_closed_after_its_last_response() {
    let controller = controller();
    let mut broker = Broker::offer(&controller, ADDRESS, 1, Lane::Small);
    let slow = call(&controller, RAFT, 0);
    tokio::task::yield_now().await;
    advance(SILENCE_TIMEOUT).await;
    assert!(call(&controller, DESCRIBE_NODE, 0).await.unwrap().unwrap_err().unsent);
    broker.respond(b"late").await;
    assert_eq!(slow.await.unwrap().unwrap(), "late");
    broker.closed().await;
}

#[tokio::test(start_paused = true)]
async fn a_ping_is_answered_and_a_malformed_frame_is_refused() {
    let controller = controller();
    let mut broker = Broker::offer(&controller, ADDRESS, 1, Lane::Small);
    let receive =
        |key, body: &[u8]| broker.handler.receive(&read(addressed_frame(key, VERSION, 0, None, body)));
    assert!(receive(REVERSE, &[0; 4]).is_err() && receive(RAFT, &[0; 5]).is_err());
    receive(DESCRIBE_NODE, &[]).unwrap();
    assert_eq!(broker.respond(b"").await, REVERSE);
}

#[tokio::test]
async fn a_broker_of_an_earlier_release_is_dialled_until_it_offers_a_connection() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("2@{};broker", listener.local_addr().unwrap());
    let controller = QuorumClient::new(1, Dialers::default());
    let upgraded = listener.accept().then(async |_dialled| {
        Broker::offer(&controller, &address, 1, Lane::Small).respond(b"reverse").await;
        std::future::pending::<()>().await
    });
    tokio::select! {
        response = controller.call(&address, RAFT, Bytes::new(), hang_limit()) => assert_eq!(response.unwrap(), "reverse"),
        () = upgraded => {}
    }
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_joins_without_offering_a_connection_is_dialled() {
    let (reverse, member) = (ReverseConnections::default(), MemberAddress::parse(ADDRESS).unwrap());
    reverse.require();
    reverse.note_join(&member);
    assert!(!reverse.may_be_lacked_by(member.node), "its offer may be on the way");
    advance(accepted::RECONNECT_TIME).await;
    assert!(reverse.may_be_lacked_by(member.node));
    let peer = Arc::new(ClientInfo::new(0, (Ipv4Addr::LOCALHOST, 1).into(), "".into()));
    let _stream = reverse.accept(
        member.clone(),
        ReverseOffer { process: Uuid::new_v4(), lane: Lane::Small },
        peer,
        Default::default(),
    );
    assert!(!reverse.may_be_lacked_by(member.node));
}
