//! Serves the requests of one connection, within time limits.

use super::login::Visitor;
use super::routes::HttpRoutes;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};

/// A client must send the head of its first or next request within this time.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// For a request and its response, so that a client that does not read cannot occupy a connection.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Certificates are checked only in the handshake, so a connection must not outlive them for long.
const MAX_AGE: Duration = Duration::from_secs(5 * 60);

/// Without a permit of `keep_alive`, the connection closes after one response.
pub async fn serve(
    routes: &HttpRoutes,
    keep_alive: &Semaphore,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    visitor: &Visitor,
) {
    let opened = Instant::now();
    let permit = keep_alive.try_acquire();
    let request_began = &Notify::new();
    let service = service_fn(|request| async move {
        request_began.notify_one();
        let mut response = routes.respond(visitor.clone(), request).await;
        if opened.elapsed() >= MAX_AGE {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        Ok::<_, Infallible>(response)
    });
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT).keep_alive(permit.is_ok());
    let stalled = async { while timeout(REQUEST_TIMEOUT, request_began.notified()).await.is_ok() {} };
    tokio::select! {
        // A client that disconnects is no fault of this node.
        _ = http.serve_connection(TokioIo::new(stream), service) => {}
        () = stalled => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http::{in_chunks, plain_text};
    use hyper::StatusCode;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    const BUFFER: usize = 1 << 16;
    const SLOW: Duration = Duration::from_secs(20);

    static CHUNKS: AtomicUsize = AtomicUsize::new(0);

    /// Sends the requests, and reads only after the server has closed the connection. Returns the status codes, and the
    /// lifetime of the connection.
    async fn exchange(keep_alive_permits: usize, requests: &[&str]) -> (Vec<u16>, Duration) {
        let mut routes = HttpRoutes::default();
        routes.get("/page", |_| async { plain_text(StatusCode::OK, "") });
        routes.get("/large", |_| async { plain_text(StatusCode::OK, vec![b'x'; 2 * BUFFER]) });
        routes.get("/chunks", |_| async {
            let chunks = (0..1_000).map(|_| "x".repeat(BUFFER));
            in_chunks("text/plain", chunks.inspect(|_| _ = CHUNKS.fetch_add(1, Ordering::Relaxed)))
        });
        routes.get("/slow", |_| async {
            tokio::time::advance(SLOW).await;
            plain_text(StatusCode::OK, "")
        });
        routes.mount(&["/tree/"], |_, _| async { plain_text(StatusCode::CREATED, "") });
        let (mut client, server) = duplex(BUFFER);
        for request in requests {
            client.write_all(format!("{request} HTTP/1.1\r\n\r\n").as_bytes()).await.unwrap();
        }
        let began = Instant::now();
        let visitor = Visitor::plain(([127, 0, 0, 1], 0).into());
        serve(&routes, &Semaphore::new(keep_alive_permits), server, &visitor).await;
        let mut text = String::new();
        client.read_to_string(&mut text).await.unwrap();
        (text.split("HTTP/1.1 ").skip(1).map(|rest| rest[..3].parse().unwrap()).collect(), began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_serves_all_routes_until_it_is_idle() {
        let requests =
            ["GET /page?a=b", "HEAD /page", "POST /page", "GET /page/a", "POST /tree/a", "GET /trees"];
        assert_eq!(exchange(1, &requests).await, (vec![200, 200, 405, 404, 201, 404], IDLE_TIMEOUT));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_limited_number_of_connections_stay_open() {
        assert_eq!(exchange(0, &["GET /page"; 2]).await, (vec![200], Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_is_disconnected() {
        assert!(exchange(1, &["GET /large"]).await.1 <= REQUEST_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn chunks_are_written_only_as_the_client_reads() {
        assert_eq!(exchange(1, &["GET /chunks"]).await.0, [200]);
        assert!((1..16).contains(&CHUNKS.load(Ordering::Relaxed)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_connection_closes_at_its_maximum_age() {
        assert_eq!(exchange(1, &["GET /slow"; 20]).await, (vec![200; 15], MAX_AGE));
    }
}
