//! A connection of one fetcher: a request, its response, the next request. A stream has several requests in flight.
//!
//! The task that sends a request also reads the response. No other task has to be scheduled in between. If that task
//! has a thread of its own, and responses follow each other closely, it waits for them in the read itself. This saves
//! a system call and a round of the event loop for each.

use super::addressee::Addressee;
use super::peer_client::{PeerUnreachable, RESPONSE_HEADER, put_frame};
use bytes::{Buf, Bytes, BytesMut};
use config::HostPort;
use std::io;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;
use transport::dialer::{Dialed, Dialer};
use transport::tls::OwnedOutput;
use transport::wire::frame_input::FrameInput;

/// The longest wait in a read. The task cannot react to anything else meanwhile. The kernel rounds it up to its ticks.
const MAX_BLOCKING: Duration = Duration::from_millis(2);
/// The rest of a response that takes more reads is awaited in the event loop, so that it can be cancelled.
const MAX_BLOCKING_READS: usize = 4;
/// A batch is as large as the leader's settings allow, so only the protocol limits a response.
const MAX_RESPONSE: usize = i32::MAX as usize;
/// A fraction of the time after which a silent follower leaves the ISR.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);

/// Called at intervals while the bytes of one response keep arriving.
pub type OnProgress<'a> = &'a (dyn Fn() + Sync);

/// Connects on the first request. The host name is resolved for each connection.
#[derive(Debug)]
pub struct FetchConnection {
    address: HostPort,
    dialer: Dialer,
    addressee: Addressee,
    idle: Option<Box<IdleStream>>,
}

/// A connection while it is not in use.
#[derive(Debug)]
struct IdleStream {
    input: FrameInput,
    output: OwnedOutput,
    /// The last request, whose memory the next one reuses.
    request: BytesMut,
    next_id: i32,
    /// The id of the next response.
    awaited_id: i32,
    /// When the login of this node ends.
    expires: Option<Instant>,
    wait: ResponseWait,
    /// The expected node and its address, until the first response. Later requests need not name it.
    unverified: Option<(Addressee, HostPort)>,
}

/// The way to wait for the next response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ResponseWait {
    /// The socket does not block.
    AlwaysInEventLoop,
    /// The last wait was long. A read that times out would wake the thread once more.
    InEventLoop,
    InRead,
}

impl FetchConnection {
    pub fn new(address: HostPort, dialer: Dialer) -> FetchConnection {
        FetchConnection { address, dialer, addressee: Addressee::default(), idle: None }
    }

    pub(super) fn meant_for(self, addressee: Addressee) -> FetchConnection {
        FetchConnection { addressee, ..self }
    }

    /// Connects, unless the connection is open.
    pub async fn open(&mut self, timeout: Duration) -> Result<(), PeerUnreachable> {
        let opened = tokio::time::timeout(timeout, self.take_or_connect()).await;
        self.idle = Some(opened.map_err(|_| self.unreachable(&io::ErrorKind::TimedOut.into(), true))??);
        Ok(())
    }

    async fn take_or_connect(&mut self) -> Result<Box<IdleStream>, PeerUnreachable> {
        if let Some(idle) = self.take_valid() {
            return Ok(idle);
        }
        let dialed = self.dialer.dial(&self.address).await.map_err(|error| self.unreachable(&error, true))?;
        Ok(Box::new(IdleStream::new(dialed, self.addressee.clone(), self.address.clone())))
    }

    /// Sends a request with `body` and returns the body of the response. Fails after `idle_timeout` without a byte. If
    /// the future is dropped, the connection closes, so that the response is not taken for the next one.
    pub async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
        idle_timeout: Duration,
        on_progress: OnProgress<'_>,
    ) -> Result<Bytes, PeerUnreachable> {
        let mut idle = self.take_or_connect().await?;
        let response = idle.call(key, version, body, idle_timeout, on_progress).await;
        let response = response.map_err(|error| self.unreachable(&error, false))?;
        self.idle = Some(idle);
        Ok(response)
    }

    /// Sends a request on the connection that an earlier [`FetchConnection::call`] has opened, without waiting for a
    /// response. [`FetchConnection::receive`] returns the responses in order.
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

    /// The response with the next correlation id, which a stream may send ahead of the requests. Nothing is lost if the
    /// future is dropped. Only with `may_block` does the task wait in the read itself.
    pub async fn receive(
        &mut self,
        idle_timeout: Duration,
        may_block: bool,
        on_progress: OnProgress<'_>,
    ) -> Result<Bytes, PeerUnreachable> {
        let Some(idle) = &mut self.idle else {
            return Err(self.unreachable(&io::ErrorKind::NotConnected.into(), false));
        };
        let response = idle.receive(idle_timeout, may_block, on_progress).await;
        response.map_err(|error| {
            self.idle = None;
            self.unreachable(&error, false)
        })
    }

    /// Whether the response that [`FetchConnection::receive`] returns next has been read already.
    pub fn has_response(&self) -> bool {
        self.idle.as_ref().is_some_and(|idle| idle.input.has_frame())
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
    fn new(Dialed { stream, expires }: Dialed, addressee: Addressee, address: HostPort) -> IdleStream {
        let (input, output) = stream.into_split();
        let input = FrameInput::new(input, &[], RESPONSE_HEADER..=MAX_RESPONSE);
        let may_block = input.allow_blocking(MAX_BLOCKING);
        let wait = if may_block { ResponseWait::InEventLoop } else { ResponseWait::AlwaysInEventLoop };
        IdleStream {
            input,
            output,
            request: BytesMut::new(),
            next_id: 0,
            awaited_id: 0,
            expires,
            wait,
            unverified: Some((addressee, address)),
        }
    }

    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: &[u8],
        idle_timeout: Duration,
        on_progress: OnProgress<'_>,
    ) -> io::Result<Bytes> {
        self.send(key, version, body, idle_timeout).await?;
        self.receive(idle_timeout, true, on_progress).await
    }

    async fn send(&mut self, key: i16, version: i16, body: &[u8], idle_timeout: Duration) -> io::Result<()> {
        self.request.clear();
        let to = self.unverified.as_ref().and_then(|(addressee, _)| addressee.identity());
        put_frame(&mut self.request, key, version, self.next_id, to.as_ref(), body);
        self.next_id = self.next_id.wrapping_add(1);
        let sent = async {
            self.output.write_all(&self.request).await?;
            self.output.flush().await
        };
        limit(idle_timeout, sent).await
    }

    async fn receive(
        &mut self,
        idle_timeout: Duration,
        may_block: bool,
        on_progress: OnProgress<'_>,
    ) -> io::Result<Bytes> {
        let mut response = self.response(idle_timeout, may_block, on_progress).await?;
        let id = self.awaited_id;
        self.awaited_id = id.wrapping_add(1);
        if let Some((addressee, address)) = self.unverified.take() {
            addressee.verify(&address, &response)?;
        }
        if response.get_i32() != id {
            return Err(io::ErrorKind::InvalidData.into());
        }
        response.advance(RESPONSE_HEADER - size_of::<i32>());
        Ok(response)
    }

    /// The next frame, without its length.
    async fn response(
        &mut self,
        idle_timeout: Duration,
        may_block: bool,
        on_progress: OnProgress<'_>,
    ) -> io::Result<Bytes> {
        let (mut blocking_reads, mut reported_at) = (0, None);
        loop {
            if let Some(response) = self.input.buffered()? {
                return Ok(response);
            }
            if !may_block && self.wait != ResponseWait::AlwaysInEventLoop {
                self.input.avoid_blocking();
            }
            if !may_block || self.wait != ResponseWait::InRead || blocking_reads == MAX_BLOCKING_READS {
                self.receive_in_event_loop(idle_timeout).await?;
                if !self.input.has_frame()
                    && reported_at.get_or_insert_with(Instant::now).elapsed() >= PROGRESS_INTERVAL
                {
                    reported_at = Some(Instant::now());
                    on_progress();
                }
            } else if self.input.receive_blocking()? {
                blocking_reads += 1;
            } else {
                self.wait = ResponseWait::InEventLoop;
            }
        }
    }

    async fn receive_in_event_loop(&mut self, idle_timeout: Duration) -> io::Result<()> {
        let begun = (self.wait == ResponseWait::InEventLoop).then(Instant::now);
        limit(idle_timeout, self.input.receive()).await?;
        if begun.is_some_and(|begun| begun.elapsed() < MAX_BLOCKING) {
            self.wait = ResponseWait::InRead;
        }
        Ok(())
    }
}

/// Fails if `work` takes longer than `timeout`.
async fn limit<T>(timeout: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, "the request timed out");
    tokio::time::timeout(timeout, work).await.map_err(timed_out)?
}

#[cfg(test)]
mod tests;
