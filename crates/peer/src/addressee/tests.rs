//! Each kind of connection, with an address that leads to the wrong node at first.

use super::*;
use crate::console_user::introduce;
use crate::peer_client::tests::{request, respond};
use crate::peer_client::{PeerClient, addressed_frame};
use crate::quorum_client::{unwrap_request, wrap_response};
use crate::{FetchConnection, HEARTBEAT, QuorumClient};
use bytes::Bytes;
use common::testing::hang_limit;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use transport::dialer::Dialers;
use transport::wire::{RequestHeader, ResponseChunk};

fn node(id: i32, cluster: &str) -> NodeIdentity {
    NodeIdentity::new(BrokerId(id), Some(cluster))
}

fn node_2() -> Addressee {
    let all = Addressees::default();
    all.set_cluster("a");
    all.get(BrokerId(2))
}

/// Leads to another node, then to another cluster, and then to [`node_2`].
async fn stale_address() -> HostPort {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        for me in [node(3, "a"), node(2, "b")].into_iter().chain(std::iter::repeat(node(2, "a"))) {
            tokio::spawn(serve(listener.accept().await.unwrap().0, me));
        }
    });
    HostPort { host: "127.0.0.1".into(), port }
}

async fn serve(mut stream: TcpStream, me: NodeIdentity) {
    while let Ok(len) = stream.read_i32().await {
        let mut frame = vec![0; len as usize];
        stream.read_exact(&mut frame).await.unwrap();
        let to = NodeIdentity::in_request(&frame);
        let id = RequestHeader::read(&mut frame.into()).unwrap().correlation_id;
        if to.is_none_or(|to| to.matches(&me)) {
            respond(&mut stream, id, b"").await;
        } else if let ResponseChunk::Bytes(refusal) = &me.refusal(id).0[0] {
            stream.write_all(refusal).await.unwrap();
        }
    }
}

async fn assert_heals<T, E: ToString>(mut call: impl AsyncFnMut() -> Result<T, E>) {
    for wrong in ["node 3 of cluster a answers", "node 2 of cluster b answers"] {
        let error = call().await.err().expect(wrong).to_string();
        assert!(error.contains(wrong), "{error}");
    }
    assert!(call().await.is_ok());
}

#[tokio::test]
async fn the_quorum_client_reconnects_and_may_repeat_the_request() {
    let (client, address) =
        (QuorumClient::new(1, Dialers::default()), format!("2@{}", stale_address().await));
    client.set_cluster("a");
    let call = || client.call(&address, HEARTBEAT, Bytes::new(), hang_limit());
    assert_heals(async || call().await.inspect_err(|error| assert!(error.unsent))).await;
}

#[tokio::test(start_paused = true)]
async fn a_wrong_address_is_a_warning_then_a_problem_and_expires() {
    let (to, address) = (node_2(), HostPort { host: "h".into(), port: 1 });
    for is_warning in [true, true, false] {
        to.warn(&address, &node(3, "a"));
        let severity = to.shared.wrong.problems(BrokerId(1))[0].severity;
        assert_eq!(severity == common::problems::Severity::Warning, is_warning);
        tokio::time::advance(Duration::from_secs(6)).await;
    }
    tokio::time::advance(Duration::from_secs(4)).await;
    assert!(to.shared.wrong.problems(BrokerId(1)).is_empty());
}

#[tokio::test]
async fn a_fetcher_reconnects() {
    let mut connection = FetchConnection::new(stale_address().await, Dialer::default()).meant_for(node_2());
    assert_heals(async || connection.call(1, 15, b"", hang_limit(), &|| ()).await).await;
}

#[tokio::test]
async fn the_console_uses_only_the_right_node() {
    let (address, user) = (
        stale_address().await,
        metadata::principals::ConfigRequester { principal: "User:a".into(), host: "h".into() }.into(),
    );
    assert_heals(async || {
        let mut dialed = Dialer::default().dial(&address).await?;
        introduce(&mut dialed.stream, &user, &node_2(), &address).await
    })
    .await;
}

#[tokio::test]
async fn another_node_is_no_sign_of_life() {
    let client = PeerClient::new(stale_address().await, Dialer::default()).meant_for(node_2());
    assert!(!client.dial(hang_limit()).await);
    assert!(client.dial(crate::peer_client::tests::SHORT).await);
}

#[tokio::test]
async fn any_node_may_answer_for_a_bootstrap_server() {
    let (client, address) =
        (QuorumClient::new(1, Dialers::default()), format!("-1@{}", stale_address().await));
    assert!(client.call(&address, HEARTBEAT, Bytes::new(), hang_limit()).await.is_ok());
}

#[tokio::test]
async fn the_wrong_member_loses_its_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("2@{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for member in [8, 7] {
            let (mut stream, _) = listener.accept().await.unwrap();
            while stream.peek(&mut [0]).await.is_ok_and(|len| len > 0) {
                let (id, body) = request(&mut stream).await;
                let response = unwrap_request(body.into(), member).err().unwrap_or(wrap_response(b""));
                respond(&mut stream, id, &response).await;
            }
        }
    });
    let client = QuorumClient::new(1, Dialers::default());
    assert!(client.ask_member(7, &address, b"", hang_limit()).await.is_err());
    assert!(client.ask_member(7, &address, b"", hang_limit()).await.is_ok());
}

/// Nodes of different releases exchange these bytes.
#[test]
fn the_addressee_is_a_tagged_field_of_the_header() {
    let mut pinned = [0, 1, 0, 15, 0, 0, 0, 9, 0xff, 0xff, 1, 0x90, 0x4e, 5, 0, 0, 0, 2, b'a'];
    assert_eq!(addressed_frame(1, 15, 9, Some(&node(2, "a")), b"")[4..], pinned);
    assert_eq!(NodeIdentity::in_request(&pinned), Some(node(2, "a")));
    assert!((0..pinned.len()).all(|len| NodeIdentity::in_request(&pinned[..len]).is_none()));
    pinned[3] = 4;
    assert_eq!(NodeIdentity::in_request(&pinned), None, "this version has no tagged fields");
    assert!(node(2, "a").matches(&NodeIdentity::new(BrokerId(2), None)));
}
