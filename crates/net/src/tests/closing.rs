//! The closing of connections.

use common::testing::hang_limit;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BufMut;
use kafka_protocol::messages::ApiKey;
use tokio::io::AsyncWriteExt;

use super::service::{
    BIG_REPLY, Client, TestService, fetch_request, in_time, peer_request, request, serve, settings,
};
use crate::{BindError, BoundListener};
use common::testing::until;

#[tokio::test]
async fn malformed_frames_close_only_their_connection() {
    let (_server, address) = serve(settings(), &TestService::default());
    let mut bystander = Client::connect(address).await;
    let mut unknown_key = request(1, b"n");
    unknown_key[4..6].copy_from_slice(&999_i16.to_be_bytes());
    let mut tagged_beyond_its_end = peer_request(1, b"n");
    tagged_beyond_its_end[14] = 0xff;
    let mut metadata_of_5_mib = 5_i32.to_be_bytes().to_vec();
    metadata_of_5_mib[1] = 0x50;
    metadata_of_5_mib.put_i16(3);
    let cases: [(&str, &[u8]); 9] = [
        ("negative length", &(-1_i32).to_be_bytes()),
        ("zero length", &0_i32.to_be_bytes()),
        ("too large", &(1_048_577_i32).to_be_bytes()),
        ("text", b"GET / HTTP/1.1\r\n\r\n"),
        ("one byte", &[0, 0, 0, 1, 7]),
        ("header cut", &[0, 0, 0, 5, 0x4e, 0x20, 0, 0, 1]),
        ("unknown key", &unknown_key),
        ("tag section", &tagged_beyond_its_end),
        ("too large for its API", &metadata_of_5_mib),
    ];
    for (what, bytes) in cases {
        let mut client = Client::connect(address).await;
        client.send(bytes).await;
        tokio::time::timeout(hang_limit(), client.closed()).await.expect(what);
        assert!(in_time(bystander.call(1, b"n")).await.is_some(), "{what}");
    }
}

#[tokio::test]
async fn a_redirection_closes_the_connections_of_clients_but_not_of_nodes_or_other_commands() {
    let (server, address) = serve(settings(), &TestService::default());
    let connect = async |key: ApiKey, client_id: &str| {
        let mut frame = request(1, &[client_id.as_bytes(), b"n"].concat());
        frame[4..6].copy_from_slice(&(key as i16).to_be_bytes());
        frame[12..14].copy_from_slice(&(client_id.len() as i16).to_be_bytes());
        let mut client = Client::connect(address).await;
        client.send(&frame).await;
        in_time(client.reply()).await.unwrap();
        client
    };
    let mut node = Client::connect(address).await;
    in_time(node.call(1, b"n")).await.unwrap();
    let command = connect(ApiKey::Produce, "drave").await;
    let clients = [connect(ApiKey::Metadata, "app").await, connect(ApiKey::Fetch, "drave").await];
    server.client_disconnector()();
    for mut client in clients {
        in_time(client.closed()).await;
    }
    for mut kept in [node, command] {
        assert!(in_time(kept.call(2, b"n")).await.is_some());
    }
}

#[tokio::test]
async fn earlier_responses_are_sent_before_the_service_closes() {
    let (_server, address) = serve(settings(), &TestService::default());
    let mut client = Client::connect(address).await;
    client.send(&[request(1, b"n"), request(2, b"c"), request(3, b"n")].concat()).await;
    assert_eq!(in_time(client.reply()).await.unwrap().0, 1);
    in_time(client.closed()).await;
}

#[tokio::test]
async fn an_empty_response_closes_the_connection_after_earlier_ones() {
    let service = TestService::default();
    let (_server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    client.send(&[request(1, b"n"), request(2, b"e"), request(3, b"n")].concat()).await;
    assert_eq!(in_time(client.reply()).await.unwrap().0, 1);
    service.open(2);
    in_time(client.closed()).await;
}

#[tokio::test]
async fn a_disconnect_drops_parked_responses() {
    let service = TestService::default();
    let (server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    for id in 0..3 {
        client.send(&request(id, b"l")).await;
    }
    until(|| service.parked.load(Ordering::SeqCst) == 3).await;
    drop(client);
    until(|| service.parked.load(Ordering::SeqCst) == 0 && server.connections() == 0).await;
}

#[tokio::test]
async fn a_disconnect_drops_a_waiting_read_and_the_request_behind_it() {
    for behind in [vec![], request(1, b"n")] {
        let service = TestService::default();
        let (server, address) = serve(settings(), &service);
        let mut client = Client::connect(address).await;
        client.send(&[fetch_request(0, b"l"), behind].concat()).await;
        until(|| service.parked.load(Ordering::SeqCst) == 1).await;
        drop(client);
        until(|| service.parked.load(Ordering::SeqCst) == 0 && server.connections() == 0).await;
        assert_eq!(service.started.load(Ordering::SeqCst), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_disconnect_is_detected_while_nothing_is_read() {
    let service = TestService::default();
    let (_server, address) = serve(settings(), &service);
    let mut client = Client::connect(address).await;
    let flood: Vec<u8> = (0..2_000).flat_map(|id| request(id, b"l and more")).collect();
    client.send(&flood).await;
    until(|| service.parked.load(Ordering::SeqCst) == 256).await;
    client.0.shutdown().await.unwrap();
    client.closed().await;
    until(|| service.parked.load(Ordering::SeqCst) == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_with_a_parked_response_can_be_idle() {
    let settings = crate::ConnectionSettings { max_idle: Duration::from_secs(60), ..settings() };
    let (_server, address) = serve(settings, &TestService::default());
    let mut client = Client::connect(address).await;
    client.send(&request(1, b"l")).await;
    client.closed().await;
}

/// The paused clock advances to the next timer when all tasks wait.
#[tokio::test(start_paused = true)]
async fn idle_clients_and_incomplete_requests_time_out() {
    let settings = crate::ConnectionSettings { max_idle: Duration::from_secs(60), ..settings() };
    let (server, address) = serve(settings, &TestService::default());
    let frame = request(1, b"n and more");
    for sent in [0, 1, 4, 5, 15] {
        let mut client = Client::connect(address).await;
        client.send(&frame[..sent]).await;
        client.closed().await;
    }
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn a_client_that_reads_no_responses_is_closed() {
    let service = TestService::default();
    let limits = crate::ConnectionSettings { max_idle: Duration::from_secs(2), ..settings() };
    let (server, address) = serve(limits, &service);
    let mut client = Client::connect(address).await;
    let flood: Vec<u8> = (0..10_000).flat_map(|id| request(id, b"b")).collect();
    let flooding = tokio::spawn(async move {
        // Fails once the server has closed the connection.
        let _ = tokio::io::AsyncWriteExt::write_all(&mut client.0, &flood).await;
        client
    });
    until(|| service.started.load(Ordering::SeqCst) > 0).await;
    until(|| server.connections() == 0).await;
    // The buffers of the kernel and the server hold a few megabytes; all responses together have 640.
    let answered = service.started.load(Ordering::SeqCst) * BIG_REPLY;
    assert!(answered < 64 << 20, "the server prepared {answered} bytes");
    flooding.await.unwrap();
}

#[tokio::test]
async fn a_stop_waits_for_parked_responses_and_closes_idle_connections() {
    let service = TestService::default();
    let (server, address) = serve(settings(), &service);
    let mut waiting = Client::connect(address).await;
    let mut idle = Client::connect(address).await;
    waiting.send(&request(1, b"l")).await;
    assert!(in_time(idle.call(2, b"n")).await.is_some());
    until(|| service.parked.load(Ordering::SeqCst) == 1).await;
    let stopping = async {
        in_time(server.stop(2 * hang_limit())).await;
        assert_eq!(server.connections(), 0);
    };
    let watching = async {
        in_time(idle.closed()).await;
        assert!(tokio::net::TcpStream::connect(address).await.is_err());
        service.open(1);
        assert_eq!(in_time(waiting.reply()).await.unwrap().0, 1);
        in_time(waiting.closed()).await;
    };
    tokio::join!(stopping, watching);
}

#[tokio::test(start_paused = true)]
async fn a_stop_closes_all_connections_after_the_grace_period() {
    let service = TestService::default();
    let (server, address) = serve(settings(), &service);
    let mut parked = Client::connect(address).await;
    let mut awaiting = Client::connect(address).await;
    parked.send(&request(1, b"l")).await;
    awaiting.send(&request(2, b"w")).await;
    while service.started.load(Ordering::SeqCst) < 2 {
        tokio::task::yield_now().await;
    }
    server.stop(Duration::from_secs(10)).await;
    assert_eq!(server.connections(), 0);
    parked.closed().await;
    awaiting.closed().await;
}

#[tokio::test]
async fn a_port_in_use_is_reported_in_one_line() {
    let first = BoundListener::bind("PLAINTEXT", "127.0.0.1", 0, 64).unwrap();
    let port = first.local_addr().unwrap().port();
    let error = BoundListener::bind("PLAINTEXT", "127.0.0.1", port, 64).unwrap_err();
    assert!(matches!(error, BindError::Busy { .. }));
    let line = error.to_string();
    assert!(line.contains(&format!("127.0.0.1:{port}")) && !line.contains('\n'), "{line}");
    let error = BoundListener::bind("PLAINTEXT", "no such host", 1, 64).unwrap_err();
    assert!(matches!(error, BindError::Unresolved { .. }), "{error}");
}

#[tokio::test]
async fn an_empty_host_listens_on_all_addresses() {
    let listener = BoundListener::bind("PLAINTEXT", "", 0, 64).unwrap();
    let port = listener.local_addr().unwrap().port();
    let server = crate::Server::new(settings());
    server.serve(
        listener,
        Arc::new(|peer: Arc<transport::wire::ClientInfo>, _| async move {
            assert!(peer.remote.is_ipv4());
            transport::wire::Outgoing::Close("seen")
        }),
    );
    let mut client = Client::connect(([127, 0, 0, 1], port).into()).await;
    client.send(&request(1, b"n")).await;
    in_time(client.closed()).await;
}
