//! Requests and responses on the sockets of the kernel.

use super::*;
use crate::peer_client::tests::{SHORT, request, respond};
use common::seam::spawn_dedicated;
use common::testing::hang_limit;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use transport::wire::frame_input::{MAX_KEPT_BUFFER, MIN_BUFFER};

const IGNORED: OnProgress<'_> = &|| ();

async fn listen() -> (TcpListener, FetchConnection) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, FetchConnection::new(HostPort { host: "127.0.0.1".into(), port }, Dialer::default()))
}

async fn accept(listener: &TcpListener) -> TcpStream {
    listener.accept().await.unwrap().0
}

/// Small responses after large ones, and responses larger than the buffer that is kept.
#[tokio::test]
async fn responses_of_any_size_follow_each_other() {
    let (listener, mut connection) = listen().await;
    let sizes = [0, 1, MIN_BUFFER, 100_000, 3, MAX_KEPT_BUFFER - 9, 3 * MAX_KEPT_BUFFER, 5, 70_000];
    let server = tokio::spawn(async move {
        let mut stream = accept(&listener).await;
        for _ in sizes {
            let (id, body) = request(&mut stream).await;
            respond(&mut stream, id, &body).await;
        }
    });
    let mut kept = vec![];
    for size in sizes {
        let body: Vec<u8> = (0..size).map(|at| (at / 3 + size) as u8).collect();
        kept.push((connection.call(1, 0, &body, hang_limit(), IGNORED).await.unwrap(), body));
        assert!(kept.iter().all(|(response, body)| response == body), "a response of {size} bytes");
        // Some responses are dropped at once, others are kept.
        kept.truncate(size % 3);
    }
    server.await.unwrap();
}

#[tokio::test]
async fn a_cancelled_request_leaves_no_response_for_the_next() {
    let (listener, mut connection) = listen().await;
    let (arrived, has_arrived) = oneshot::channel();
    let server = tokio::spawn(async move {
        let mut left = accept(&listener).await;
        request(&mut left).await;
        arrived.send(()).unwrap();
        let mut stream = accept(&listener).await;
        let (next_id, body) = request(&mut stream).await;
        // The connection of the first request is reset, so its response cannot arrive.
        left.ready(tokio::io::Interest::ERROR).await.unwrap();
        respond(&mut stream, next_id, &body).await;
    });
    tokio::select! {
        _ = connection.call(1, 0, b"given up", hang_limit(), IGNORED) => panic!("the call has ended"),
        _ = has_arrived => {}
    }
    assert_eq!(&*connection.call(1, 0, b"next", hang_limit(), IGNORED).await.unwrap(), b"next");
    server.await.unwrap();
}

#[tokio::test]
async fn requests_of_a_stream_get_their_responses_in_order() {
    let (listener, mut connection) = listen().await;
    assert!(connection.send(1, 0, b"too early", hang_limit()).await.is_err(), "no call has opened it");
    let server = tokio::spawn(async move {
        let mut stream = accept(&listener).await;
        let (id, body) = request(&mut stream).await;
        respond(&mut stream, id, &body).await;
        let all = [request(&mut stream).await, request(&mut stream).await];
        for (id, body) in all {
            respond(&mut stream, id, &body).await;
        }
        stream
    });
    connection.call(1, 0, b"begin", hang_limit(), IGNORED).await.unwrap();
    connection.send(1, 0, b"first", hang_limit()).await.unwrap();
    connection.send(1, 0, b"second", hang_limit()).await.unwrap();
    assert_eq!(&*connection.receive(hang_limit(), true, IGNORED).await.unwrap(), b"first");
    assert_eq!(&*connection.receive(hang_limit(), true, IGNORED).await.unwrap(), b"second");
    server.await.unwrap();
}

#[tokio::test]
async fn a_stream_does_not_outlast_the_login() {
    let (listener, mut connection) = listen().await;
    let server = tokio::spawn(async move {
        let mut stream = accept(&listener).await;
        let (id, body) = request(&mut stream).await;
        respond(&mut stream, id, &body).await;
        stream
    });
    connection.call(1, 0, b"begin", hang_limit(), IGNORED).await.unwrap();
    let _stream = server.await.unwrap();
    connection.idle.as_mut().unwrap().expires = Some(Instant::now());
    assert!(connection.send(1, 0, b"too late", hang_limit()).await.unwrap_err().unsent);
    assert!(connection.idle.is_none());
}

#[tokio::test]
async fn a_closed_connection_is_opened_again() {
    let (listener, mut connection) = listen().await;
    let server = tokio::spawn(async move {
        request(&mut accept(&listener).await).await;
        let mut stream = accept(&listener).await;
        let (id, body) = request(&mut stream).await;
        respond(&mut stream, id, &body).await;
        drop(listener);
    });
    let lost = connection.call(1, 0, b"lost", hang_limit(), IGNORED).await.unwrap_err();
    assert!(!lost.unsent, "it may have had an effect");
    assert_eq!(&*connection.call(1, 0, b"again", hang_limit(), IGNORED).await.unwrap(), b"again");
    server.await.unwrap();
    assert!(connection.call(1, 0, b"closed", hang_limit(), IGNORED).await.is_err());
    assert!(connection.call(1, 0, b"refused", hang_limit(), IGNORED).await.unwrap_err().unsent);
}

#[tokio::test]
async fn a_malformed_response_closes_the_connection() {
    const MALFORMED: [&[u8]; 3] = [&[0xff, 0xff, 0xff, 0xff], &[0, 0, 0, 4], &[0, 0, 0, 5, 0, 0, 0, 9, 0]];
    for response in MALFORMED {
        let (listener, mut connection) = listen().await;
        let server = tokio::spawn(async move {
            let mut stream = accept(&listener).await;
            request(&mut stream).await;
            stream.write_all(response).await.unwrap();
            stream
        });
        assert!(connection.call(1, 0, b"", hang_limit(), IGNORED).await.is_err(), "{response:?}");
        assert!(connection.idle.is_none());
        server.await.unwrap();
    }
}

/// A pause of half the timeout follows each byte.
#[tokio::test(start_paused = true)]
async fn a_response_may_take_longer_than_the_idle_timeout() {
    const TIMEOUT: Duration = Duration::from_secs(10);
    const PIECES: u8 = 10;
    let (listener, mut connection) = listen().await;
    let server = tokio::spawn(async move {
        let mut stream = accept(&listener).await;
        let (id, _) = request(&mut stream).await;
        stream.write_i32((RESPONSE_HEADER as u8 + PIECES).into()).await.unwrap();
        stream.write_i32(id).await.unwrap();
        stream.write_u8(0).await.unwrap();
        for piece in 0..PIECES {
            stream.write_u8(piece).await.unwrap();
            tokio::time::sleep(TIMEOUT / 2).await;
        }
        request(&mut stream).await;
        stream
    });
    let reports = AtomicUsize::new(0);
    let report = || _ = reports.fetch_add(1, Ordering::Relaxed);
    assert_eq!(
        *connection.call(1, 0, b"", TIMEOUT, &report).await.unwrap(),
        *(0..PIECES).collect::<Vec<_>>()
    );
    assert!(reports.swap(0, Ordering::Relaxed) > 1, "the progress is reported");
    let sent_at = Instant::now();
    assert!(connection.call(1, 0, b"", TIMEOUT, &report).await.is_err());
    assert_eq!(reports.into_inner(), 0, "waiting is no progress");
    assert!(sent_at.elapsed() < TIMEOUT * 2, "nothing came");
    server.await.unwrap();
}

/// Runs the client's side of a test on a thread of its own, with an open connection whose reads block.
async fn with_blocking_reads<F: Future<Output = ()> + Send + 'static>(
    mut connection: FetchConnection,
    client: impl FnOnce(FetchConnection) -> F + Send + 'static,
) {
    let (end, ended) = oneshot::channel();
    spawn_dedicated("test", async move {
        connection.call(1, 0, b"begin", hang_limit(), IGNORED).await.unwrap();
        assert_ne!(wait_of(&connection), ResponseWait::AlwaysInEventLoop);
        expect_response_soon(&mut connection);
        client(connection).await;
        end.send(()).unwrap();
    });
    ended.await.expect("the client does not panic");
}

fn wait_of(connection: &FetchConnection) -> ResponseWait {
    connection.idle.as_ref().unwrap().wait
}

fn expect_response_soon(connection: &mut FetchConnection) {
    connection.idle.as_mut().unwrap().wait = ResponseWait::InRead;
}

/// Accepts a connection, and returns the bodies of this number of requests as their responses.
async fn echo(listener: TcpListener, requests: usize) -> TcpStream {
    let mut stream = accept(&listener).await;
    for _ in 0..requests {
        let (id, body) = request(&mut stream).await;
        respond(&mut stream, id, &body).await;
    }
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_on_a_shared_thread_never_block() {
    let (listener, mut connection) = listen().await;
    tokio::spawn(echo(listener, 1));
    connection.call(1, 0, b"begin", hang_limit(), IGNORED).await.unwrap();
    assert_eq!(wait_of(&connection), ResponseWait::AlwaysInEventLoop);
}

/// The largest ones exceed the buffers of the sockets, and are completed in the event loop.
#[tokio::test(flavor = "multi_thread")]
async fn blocking_reads_receive_responses_of_any_size() {
    const SIZES: [usize; 7] = [0, 1, MIN_BUFFER, 100_000, 12 * MAX_KEPT_BUFFER, 5, 70_000];
    let (listener, connection) = listen().await;
    tokio::spawn(echo(listener, 1 + SIZES.len()));
    with_blocking_reads(connection, async |mut connection| {
        for size in SIZES {
            let body: Vec<u8> = (0..size).map(|at| (at / 3 + size) as u8).collect();
            expect_response_soon(&mut connection);
            assert!(
                connection.call(1, 0, &body, hang_limit(), IGNORED).await.unwrap() == body,
                "{size} bytes"
            );
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocking_read_from_a_silent_leader_times_out() {
    let (listener, connection) = listen().await;
    let _open = tokio::spawn(echo(listener, 1));
    with_blocking_reads(connection, async |mut connection| {
        let error = connection.call(1, 0, b"", SHORT, IGNORED).await.unwrap_err();
        assert_eq!(error.reason, "the request timed out");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_blocking_read_notices_a_closed_connection() {
    let (listener, connection) = listen().await;
    tokio::spawn(async move { request(&mut echo(listener, 1).await).await });
    with_blocking_reads(connection, async |mut connection| {
        let error = connection.call(1, 0, b"", hang_limit(), IGNORED).await.unwrap_err();
        assert_eq!(error.reason, "unexpected end of file");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_long_wait_the_next_read_does_not_block() {
    let (listener, connection) = listen().await;
    let (late, is_late) = oneshot::channel();
    tokio::spawn(async move {
        let mut stream = echo(listener, 1).await;
        let (id, body) = request(&mut stream).await;
        is_late.await.unwrap();
        respond(&mut stream, id, &body).await;
    });
    with_blocking_reads(connection, async |mut connection| {
        connection.send(1, 0, b"late", hang_limit()).await.unwrap();
        // This runs only once the read has given up.
        let release = async {
            tokio::time::sleep(MAX_BLOCKING).await;
            late.send(()).unwrap();
        };
        let (response, ()) = tokio::join!(biased; connection.receive(hang_limit(), true, IGNORED), release);
        assert_eq!(&*response.unwrap(), b"late");
        assert_eq!(wait_of(&connection), ResponseWait::InEventLoop);
    })
    .await;
}
