//! A connection of one fetcher: a request, its response, the next request. A stream has several requests in flight.
//!
//! The task that sends a request also reads the response. No other task has to be scheduled in between.

use super::peer_client::{MAX_RESPONSE, PeerUnreachable, RESPONSE_HEADER, frame};
use bytes::{Buf, Bytes};
use common::config::HostPort;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, Sleep, sleep};
use transport::dialer::{Dialed, Dialer};
use transport::tls::OwnedOutput;
use transport::wire::frame_input::FrameInput;

/// Connects on the first request. The host name is resolved for each connection.
#[derive(Debug)]
pub struct FetchConnection {
    address: HostPort,
    dialer: Dialer,
    idle: Option<Box<IdleStream>>,
}

/// A connection while it is not in use.
#[derive(Debug)]
struct IdleStream {
    input: FrameInput,
    output: OwnedOutput,
    next_id: i32,
    /// The id of the next response.
    awaited_id: i32,
    /// When the login of this node ends.
    expires: Option<Instant>,
    timer: WaitTimer,
}

/// Limits one wait after the other. Moving a timer to a later time costs far less than setting a new one.
#[derive(Debug)]
struct WaitTimer(Pin<Box<Sleep>>);

impl FetchConnection {
    pub fn new(address: HostPort, dialer: Dialer) -> FetchConnection {
        FetchConnection { address, dialer, idle: None }
    }

    /// Sends a request with `body` and returns the body of the response. Fails after `idle_timeout` without a byte. If
    /// the future is dropped, the connection closes, so that the response is not taken for the next one.
    pub async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
        idle_timeout: Duration,
    ) -> Result<Bytes, PeerUnreachable> {
        let mut idle = match self.take_valid() {
            Some(idle) => idle,
            None => {
                let mut timer = WaitTimer::new();
                let connected = timer.limit(idle_timeout, self.dialer.dial(&self.address)).await;
                Box::new(IdleStream::new(connected.map_err(|error| self.unreachable(&error, true))?, timer))
            }
        };
        let response = idle.call(key, version, body, idle_timeout).await;
        let response = response.map_err(|error| self.unreachable(&error, false))?;
        self.idle = Some(idle);
        Ok(response)
    }

    /// Sends a request on the connection that an earlier [`FetchConnection::call`] has opened. Its response is the next
    /// one of [`FetchConnection::receive`] that no earlier request gets.
    pub async fn send(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
        idle_timeout: Duration,
    ) -> Result<(), PeerUnreachable> {
        let Some(mut idle) = self.take_valid() else {
            return Err(self.unreachable(&io::ErrorKind::NotConnected.into(), true));
        };
        let sent = idle.send(key, version, body, idle_timeout).await;
        sent.map_err(|error| self.unreachable(&error, false))?;
        self.idle = Some(idle);
        Ok(())
    }

    /// The response to the earliest request of [`FetchConnection::send`] that has none. If the future is dropped, the
    /// connection closes.
    pub async fn receive(&mut self, idle_timeout: Duration) -> Result<Bytes, PeerUnreachable> {
        let Some(mut idle) = self.idle.take() else {
            return Err(self.unreachable(&io::ErrorKind::NotConnected.into(), false));
        };
        let response = idle.receive(idle_timeout).await;
        let response = response.map_err(|error| self.unreachable(&error, false))?;
        self.idle = Some(idle);
        Ok(response)
    }

    /// The open connection, unless the login of this node has ended.
    fn take_valid(&mut self) -> Option<Box<IdleStream>> {
        self.idle.take().filter(|idle| idle.expires.is_none_or(|expires| Instant::now() < expires))
    }

    fn unreachable(&self, reason: &io::Error, unsent: bool) -> PeerUnreachable {
        PeerUnreachable { address: self.address.to_string(), reason: reason.to_string(), unsent }
    }
}

impl IdleStream {
    fn new(Dialed { stream, expires }: Dialed, timer: WaitTimer) -> IdleStream {
        let (input, output) = stream.into_split();
        let input = FrameInput::new(input, &[], RESPONSE_HEADER..=MAX_RESPONSE);
        IdleStream { input, output, next_id: 0, awaited_id: 0, expires, timer }
    }

    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
        idle_timeout: Duration,
    ) -> io::Result<Bytes> {
        self.send(key, version, body, idle_timeout).await?;
        self.receive(idle_timeout).await
    }

    async fn send(&mut self, key: i16, version: i16, body: &[u8], idle_timeout: Duration) -> io::Result<()> {
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        let sent = async {
            self.output.write_all(&frame(key, version, id, body)).await?;
            self.output.flush().await
        };
        self.timer.limit(idle_timeout, sent).await
    }

    async fn receive(&mut self, idle_timeout: Duration) -> io::Result<Bytes> {
        let id = self.awaited_id;
        self.awaited_id = id.wrapping_add(1);
        let mut response = self.response(idle_timeout).await?;
        if response.get_i32() != id {
            return Err(io::ErrorKind::InvalidData.into());
        }
        response.advance(RESPONSE_HEADER - size_of::<i32>());
        Ok(response)
    }

    /// The next frame, without its length.
    async fn response(&mut self, idle_timeout: Duration) -> io::Result<Bytes> {
        loop {
            if let Some(response) = self.input.buffered()? {
                return Ok(response);
            }
            self.timer.limit(idle_timeout, self.input.receive()).await?;
        }
    }
}

impl WaitTimer {
    fn new() -> WaitTimer {
        WaitTimer(Box::pin(sleep(Duration::ZERO)))
    }

    /// Fails if `work` has to wait for `timeout`.
    async fn limit<T>(
        &mut self,
        timeout: Duration,
        work: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let mut work = pin!(work);
        let mut is_set = false;
        poll_fn(|cx| {
            if let Poll::Ready(done) = work.as_mut().poll(cx) {
                return Poll::Ready(done);
            }
            if !std::mem::replace(&mut is_set, true) {
                self.0.as_mut().reset(Instant::now() + timeout);
            }
            let timed_out =
                |()| Err(io::Error::new(io::ErrorKind::TimedOut, "no response within the timeout"));
            self.0.as_mut().poll(cx).map(timed_out)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer_client::tests::{SHORT, request, respond};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;
    use transport::wire::frame_input::{MAX_KEPT_BUFFER, MIN_BUFFER};

    const TIMEOUT: Duration = Duration::from_secs(10);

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
            kept.push((connection.call(1, 0, &body, TIMEOUT).await.unwrap(), body));
            assert!(kept.iter().all(|(response, body)| response == body), "a response of {size} bytes");
            // Some responses are dropped at once, others are kept.
            kept.truncate(size % 3);
        }
        server.await.unwrap();
    }

    #[tokio::test]
    async fn a_cancelled_request_leaves_no_response_for_the_next() {
        let (listener, mut connection) = listen().await;
        let server = tokio::spawn(async move {
            let mut left = accept(&listener).await;
            let (id, _) = request(&mut left).await;
            let mut stream = accept(&listener).await;
            let (next_id, body) = request(&mut stream).await;
            respond(&mut left, id, b"too late").await;
            respond(&mut stream, next_id, &body).await;
        });
        let cancelled = timeout(SHORT, connection.call(1, 0, b"given up", TIMEOUT)).await;
        assert!(cancelled.is_err());
        assert_eq!(&*connection.call(1, 0, b"next", TIMEOUT).await.unwrap(), b"next");
        server.await.unwrap();
    }

    #[tokio::test]
    async fn requests_of_a_stream_get_their_responses_in_order() {
        let (listener, mut connection) = listen().await;
        assert!(connection.send(1, 0, b"too early", TIMEOUT).await.is_err(), "no call has opened it");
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
        connection.call(1, 0, b"begin", TIMEOUT).await.unwrap();
        connection.send(1, 0, b"first", TIMEOUT).await.unwrap();
        connection.send(1, 0, b"second", TIMEOUT).await.unwrap();
        assert_eq!(&*connection.receive(TIMEOUT).await.unwrap(), b"first");
        assert_eq!(&*connection.receive(TIMEOUT).await.unwrap(), b"second");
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
        connection.call(1, 0, b"begin", TIMEOUT).await.unwrap();
        let _stream = server.await.unwrap();
        connection.idle.as_mut().unwrap().expires = Some(Instant::now());
        assert!(connection.send(1, 0, b"too late", TIMEOUT).await.unwrap_err().unsent);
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
        let lost = connection.call(1, 0, b"lost", TIMEOUT).await.unwrap_err();
        assert!(!lost.unsent, "it may have had an effect");
        assert_eq!(&*connection.call(1, 0, b"again", TIMEOUT).await.unwrap(), b"again");
        server.await.unwrap();
        assert!(connection.call(1, 0, b"closed", TIMEOUT).await.is_err());
        assert!(connection.call(1, 0, b"refused", TIMEOUT).await.unwrap_err().unsent);
    }

    #[tokio::test]
    async fn a_malformed_response_closes_the_connection() {
        const MALFORMED: [&[u8]; 3] =
            [&[0x7f, 0xff, 0xff, 0xff], &[0, 0, 0, 4], &[0, 0, 0, 5, 0, 0, 0, 9, 0]];
        for response in MALFORMED {
            let (listener, mut connection) = listen().await;
            let server = tokio::spawn(async move {
                let mut stream = accept(&listener).await;
                request(&mut stream).await;
                stream.write_all(response).await.unwrap();
                stream
            });
            assert!(connection.call(1, 0, b"", TIMEOUT).await.is_err(), "{response:?}");
            assert!(connection.idle.is_none());
            server.await.unwrap();
        }
    }

    /// A pause of half the timeout follows each byte.
    #[tokio::test(start_paused = true)]
    async fn a_response_may_take_longer_than_the_idle_timeout() {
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
        assert_eq!(*connection.call(1, 0, b"", TIMEOUT).await.unwrap(), *(0..PIECES).collect::<Vec<_>>());
        let sent_at = Instant::now();
        assert!(connection.call(1, 0, b"", TIMEOUT).await.is_err());
        assert!(sent_at.elapsed() < TIMEOUT * 2, "nothing came");
        server.await.unwrap();
    }
}
