//! The connection limits and the memory budget for requests.

use std::io::Write;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::service::{
    Client, TestService, fetch_request, in_time, peer_request, request, serve, serve_clients, settings,
};
use crate::{BoundListener, ConnectionSettings, Server};
use common::testing::until;
use kafka_protocol::messages::ApiKey;
use transport::wire::header::SHARE_STATE;

#[tokio::test]
async fn a_thousand_connections_are_served() {
    // Both ends of each connection are in this process, and a login's soft limit is usually 1,024.
    crate::raise_descriptor_limit();
    let (server, address) = serve(settings(), &TestService::default());
    let mut clients = Vec::new();
    for _ in 0..1_000 {
        clients.push(Client::connect(address).await);
    }
    for (id, client) in clients.iter_mut().enumerate() {
        client.send(&request(id as i32, b"n")).await;
    }
    for (id, client) in clients.iter_mut().enumerate() {
        assert_eq!(in_time(client.reply()).await.unwrap().0, id as i32);
    }
    assert_eq!(server.connections(), 1_000);
    drop(clients);
    until(|| server.connections() == 0).await;
}

#[tokio::test]
async fn only_an_overloaded_server_skips_the_reads_of_a_client_that_has_hung_up() {
    let mut share_fetch = request(3, b"\0x");
    share_fetch[4..6].copy_from_slice(&(ApiKey::ShareFetch as i16).to_be_bytes());
    let requests = [fetch_request(1, b"x"), request(2, b"x"), share_fetch].concat();
    for (is_overloaded, hangs_up, served) in [(false, true, 3), (true, false, 3), (true, true, 2)] {
        let service = TestService::default();
        let (server, address) = serve(settings(), &service);
        // The server runs only once this task waits, and then finds the requests and the hang-up together.
        let mut client = std::net::TcpStream::connect(address).unwrap();
        if is_overloaded {
            (0..8).for_each(|_| server.load().record(Duration::from_secs(1)));
        }
        client.write_all(&requests).unwrap();
        let _open = (!hangs_up).then_some(client);
        let started = || service.started.load(Ordering::SeqCst);
        until(|| started() >= served && server.connections() == usize::from(!hangs_up)).await;
        assert_eq!(started(), served);
    }
}

#[tokio::test]
async fn closed_connections_free_their_places_under_the_limits() {
    for (all, per_ip) in [(2, usize::MAX), (usize::MAX, 2)] {
        let limits =
            ConnectionSettings { max_connections: all, max_connections_per_ip: per_ip, ..settings() };
        let (server, address) = serve(limits, &TestService::default());
        let mut first = Client::connect(address).await;
        let mut second = Client::connect(address).await;
        assert!(in_time(first.call(1, b"n")).await.is_some());
        assert!(in_time(second.call(1, b"n")).await.is_some());
        let mut third = Client::connect(address).await;
        in_time(third.closed()).await;
        drop(first);
        until(|| server.connections() == 1).await;
        let mut fourth = Client::connect(address).await;
        assert!(in_time(fourth.call(1, b"n")).await.is_some());
    }
}

#[tokio::test]
async fn max_connections_does_not_apply_to_brokers() {
    let (server, address) =
        serve(ConnectionSettings { max_connections: 1, ..settings() }, &TestService::default());
    let for_brokers = BoundListener::bind("BROKERS", "127.0.0.1", 0, 64).unwrap().without_connection_limit();
    let brokers_come_to = for_brokers.local_addr().unwrap();
    server.serve(for_brokers, Arc::new(|_, frame| TestService::default().handle(frame)));
    let mut client = Client::connect(address).await;
    assert!(in_time(client.call(1, b"n")).await.is_some());
    let mut broker = Client::connect(brokers_come_to).await;
    assert!(in_time(broker.call(1, b"n")).await.is_some());
    in_time(Client::connect(address).await.closed()).await;
}

#[tokio::test]
async fn an_address_can_have_its_own_limit() {
    let overrides = [("127.0.0.1".parse().unwrap(), 1), ("10.0.0.1".parse().unwrap(), 7)];
    let limits = ConnectionSettings { per_ip_overrides: overrides.into(), ..settings() };
    let (_server, address) = serve(limits, &TestService::default());
    let mut first = Client::connect(address).await;
    assert!(in_time(first.call(1, b"n")).await.is_some());
    let mut second = Client::connect(address).await;
    in_time(second.closed()).await;
}

#[tokio::test]
async fn small_socket_buffers_work() {
    let limits = ConnectionSettings { send_buffer: Some(4096), receive_buffer: Some(4096), ..settings() };
    let (_server, address) = serve(limits, &TestService::default());
    let mut client = Client::connect(address).await;
    assert!(in_time(client.call(1, &vec![b'n'; 100_000])).await.is_some());
}

/// The body of a request that waits for its gate.
fn waiting(len: usize) -> Vec<u8> {
    vec![b'w'; len]
}

fn small_budget() -> ConnectionSettings {
    ConnectionSettings { queued_max_request_bytes: 256 * 1024, ..settings() }
}

#[tokio::test]
async fn a_request_above_the_whole_budget_is_received() {
    let (_server, address) = serve(small_budget(), &TestService::default());
    let mut clients = [Client::connect(address).await, Client::connect(address).await];
    let body = vec![b'n'; 1_000_000];
    for client in &mut clients {
        client.send(&request(1, &body)).await;
    }
    for client in &mut clients {
        assert_eq!(in_time(client.reply()).await.unwrap().1.len(), body.len());
    }
}

#[tokio::test]
async fn requests_wait_for_memory_until_others_are_handled() {
    let service = TestService::default();
    let (_server, address) = serve(small_budget(), &service);
    let mut clients = Vec::new();
    for id in 0..4 {
        let mut client = Client::connect(address).await;
        client.send(&request(id, &waiting(200_000))).await;
        clients.push(client);
    }
    // One is within the budget, one overdraws it. Small requests are not charged.
    until(|| service.started.load(Ordering::SeqCst) == 2).await;
    assert!(in_time(Client::connect(address).await.call(9, b"n")).await.is_some());
    let mut broker = Client::connect(address).await;
    broker.send(&peer_request(8, &vec![b'n'; 100_000])).await;
    assert!(in_time(broker.reply()).await.is_some(), "private requests have their own reserve");
    assert_eq!(service.started.load(Ordering::SeqCst), 4);
    for id in 0..4 {
        service.open(id);
    }
    for client in &mut clients {
        assert!(in_time(client.reply()).await.is_some());
    }
}

#[tokio::test]
async fn private_requests_are_charged_while_they_are_kept() {
    let service = TestService::default();
    let (_server, address) = serve(small_budget(), &service);
    let mut brokers = Vec::new();
    for id in 0..4 {
        let mut broker = Client::connect(address).await;
        broker.send(&peer_request(id, &vec![b'h'; 60_000])).await;
        brokers.push(broker);
    }
    // One is within the reserve, one overdraws it.
    until(|| service.started.load(Ordering::SeqCst) == 2).await;
    assert!(in_time(Client::connect(address).await.call(9, b"n")).await.is_some());
    assert_eq!(service.started.load(Ordering::SeqCst), 3);
    (0..4).for_each(|id| service.open(id));
    for broker in &mut brokers {
        assert!(in_time(broker.reply()).await.is_some());
    }
}

#[tokio::test]
async fn claimed_lengths_are_not_charged() {
    let (server, address) = serve(small_budget(), &TestService::default());
    let mut idlers = Vec::new();
    for _ in 0..20 {
        let mut client = Client::connect(address).await;
        client.send(&request(1, &waiting(1_000_000))[..20]).await;
        idlers.push(client);
    }
    until(|| server.connections() == 20).await;
    let mut other = Client::connect(address).await;
    assert!(in_time(other.call(1, &vec![b'n'; 200_000])).await.is_some());
}

/// The paused clock advances to the next timer when all tasks wait.
#[tokio::test(start_paused = true)]
async fn stalled_frames_release_their_memory() {
    let serves: [fn(ConnectionSettings, &TestService) -> _; 2] = [serve, serve_clients];
    for (serve, len) in serves.iter().flat_map(|serve| [(serve, 1_000_000), (serve, 100_000)]) {
        let (server, address) = serve(small_budget(), &TestService::default());
        check_stalled_frames(server, address, len).await;
    }
}

async fn check_stalled_frames(server: Server, address: SocketAddr, len: usize) {
    let mut stuck = Vec::new();
    for _ in 0..20 {
        let mut client = Client::connect(address).await;
        client.send(&request(1, &waiting(len))[..20_000]).await;
        stuck.push(client);
    }
    until(|| server.connections() == 20).await;
    let mut other = Client::connect(address).await;
    let start = tokio::time::Instant::now();
    assert!(in_time(other.call(1, &vec![b'n'; 200_000])).await.is_some());
    assert!(start.elapsed() < Duration::from_secs(15), "{:?}", start.elapsed());
}

/// A connection whose client receives no responses reads no new frames, but must complete a frame that has begun.
#[tokio::test]
async fn stalled_frames_release_their_memory_if_responses_are_stalled_too() {
    let service = TestService::default();
    let limits =
        ConnectionSettings { max_request_bytes: 64 << 20, send_buffer: Some(4096), ..small_budget() };
    let (_server, address) = serve(limits, &service);
    let mut stuck = Vec::new();
    for id in 0..2 {
        let mut client = Client::connect(address).await;
        let parked = [&b"l"[..], &vec![0; 8 << 20]].concat();
        client.send(&request(id, &parked)).await;
        until(|| service.started.load(Ordering::SeqCst) == 1 + id as usize).await;
        client.send(&request(9, &waiting(1_000_000))[..200_000]).await;
        stuck.push(client);
    }
    tokio::time::pause();
    // When all tasks wait, all sent bytes have been received.
    tokio::time::sleep(Duration::from_millis(1)).await;
    (0..2).for_each(|id| service.open(id));
    until(|| service.parked.load(Ordering::SeqCst) == 0).await;
    let mut other = Client::connect(address).await;
    assert!(in_time(other.call(1, &vec![b'n'; 200_000])).await.is_some());
}

#[tokio::test]
async fn client_listeners_refuse_private_requests() {
    let listener = crate::BoundListener::bind("TEST", "127.0.0.1", 0, 64).unwrap();
    let address = listener.local_addr().unwrap();
    let server = crate::Server::new(settings());
    let service = TestService::default();
    server.serve(listener, Arc::new(move |_, frame| service.clone().handle(frame)));
    let mut client = Client::connect(address).await;
    client.send(&peer_request(8, &vec![b'n'; 100_000])[..20]).await;
    in_time(client.closed()).await;
}

#[tokio::test]
async fn client_listeners_pass_on_requests_to_the_share_coordinator() {
    let (_server, address) = serve_clients(settings(), &TestService::default());
    let mut broker = Client::connect(address).await;
    let mut request = peer_request(8, b"n");
    request[4..6].copy_from_slice(&SHARE_STATE.to_be_bytes());
    broker.send(&request).await;
    assert_eq!(in_time(broker.reply()).await, Some((8, "n".into())));
}

/// Runs in a child process with a low limit on open files.
#[test]
fn a_full_file_table_delays_connections_but_loses_none() {
    const CHILD: &str = "FULL_FILE_TABLE_CHILD";
    if std::env::var_os(CHILD).is_some() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        return runtime.block_on(more_clients_than_descriptors());
    }
    let name = "tests::limits::a_full_file_table_delays_connections_but_loses_none";
    let status = Command::new("sh")
        .args(["-c", "ulimit -n 64; exec \"$0\" \"$@\""])
        .arg(std::env::current_exe().unwrap())
        .args(["--exact", name, "--test-threads=1"])
        .env(CHILD, "1")
        .status()
        .unwrap();
    assert!(status.success(), "{status}");
}

async fn more_clients_than_descriptors() {
    let listener = crate::BoundListener::bind("TEST", "127.0.0.1", 0, 64).unwrap();
    let address = listener.local_addr().unwrap();
    let mut clients = Vec::new();
    for id in 0..40 {
        let mut client = Client::connect(address).await;
        client.send(&request(id, b"n")).await;
        clients.push(client);
    }
    let server = crate::Server::new(settings());
    let service = TestService::default();
    server.serve(listener, Arc::new(move |_, frame| service.clone().handle(frame)));
    // Each client disconnects after its response, which frees a descriptor for one in the accept queue.
    for (id, mut client) in clients.into_iter().enumerate() {
        assert_eq!(in_time(client.reply()).await.unwrap().0, id as i32);
    }
}
