//! The response queue of a connection. Responses are sent in the order of their requests, and wait for earlier ones.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::produce_window::ProduceWindow;
use super::send::{Cork, replace_front, send_some, uncached};
use common::seam;
use transport::tls::Output;
use transport::wire::{ResponseChunk, ResponseFrame};

/// The connection stops reading requests at this number of waiting responses.
const MAX_WAITING: usize = 256;
/// The connection stops reading requests above this number of unsent bytes.
const MAX_UNSENT: usize = 1 << 20;
/// From this number of chunks on, responses are sent before the next buffered request is handled.
const MIN_BATCH: usize = 32;
/// After sending this number of bytes, the task yields to other connections.
const YIELD_BYTES: usize = 1 << 20;
/// A longer range of a stream may have waited for a slow reader, in bytes.
const MAX_JUST_WRITTEN: usize = 128 << 10;

/// The responses that are not sent yet.
#[derive(Default)]
pub(super) struct Replies {
    /// Responses in order, with their bytes in the window. Only the first is polled.
    waiting: VecDeque<(Parked, usize)>,
    window: ProduceWindow,
    /// Chunks of earlier responses, which are ready. It uses the allocation of the first, and has none while empty.
    sending: VecDeque<ResponseChunk>,
    /// Reads the next file range into the page cache, or into memory of its own if the disk bypasses the cache.
    loading: Option<seam::BlockingHandle<Option<Bytes>>>,
    /// Bytes of all responses that are ready.
    unsent: usize,
    /// Bytes sent since the last [`Replies::take_sent`].
    sent: usize,
    /// File ranges up to this length are sent without a check whether they are in the page cache.
    cached_len: usize,
}

enum Parked {
    Ready(ResponseFrame),
    Later(BoxFuture<'static, ResponseFrame>),
    /// Always the last one: no request starts until it is ready.
    Read(BoxFuture<'static, ResponseFrame>),
}

impl Replies {
    /// The queue for a stream. Its reader is at the end of the log, so that a short range has just been written.
    pub(crate) fn for_stream(self) -> Replies {
        Replies { cached_len: MAX_JUST_WRITTEN, ..self }
    }

    pub fn push(&mut self, reply: ResponseFrame) {
        self.unsent += reply.len();
        if self.waiting.is_empty() {
            self.send(reply);
        } else {
            self.waiting.push_back((Parked::Ready(reply), 0));
        }
    }

    pub fn park(&mut self, reply: BoxFuture<'static, ResponseFrame>) {
        self.waiting.push_back((Parked::Later(reply), 0));
    }

    pub(crate) fn park_read(&mut self, reply: BoxFuture<'static, ResponseFrame>) {
        self.waiting.push_back((Parked::Read(reply), 0));
    }

    pub(crate) fn has_waiting_read(&self) -> bool {
        matches!(self.waiting.back(), Some((Parked::Read(_), _)))
    }

    /// Counts the Produce requests that were just handled, until all responses so far are ready.
    pub(crate) fn count_produced(&mut self, bytes: usize, now: Instant) {
        if let Some((_, counted)) = self.waiting.back_mut().filter(|_| bytes > 0) {
            *counted += bytes;
            self.window.add(bytes, now);
        }
    }

    /// Whether the connection must stop reading until the client has received more.
    pub fn is_full(&self) -> bool {
        self.waiting.len() >= MAX_WAITING || self.unsent > MAX_UNSENT || self.window.is_full()
    }

    /// Whether to send before the next buffered request is handled.
    pub(crate) fn should_send(&self) -> bool {
        self.sending.len() >= MIN_BATCH || self.unsent > MAX_UNSENT
    }

    /// Whether a response waits for the client to receive it.
    pub fn is_blocked(&self) -> bool {
        !self.sending.is_empty()
    }

    /// The bytes sent since the last call.
    pub(crate) fn take_sent(&mut self) -> usize {
        std::mem::take(&mut self.sent)
    }

    /// Sends responses that are ready, until the socket is full. Ready once the queue is empty.
    pub fn poll(&mut self, cx: &mut Context<'_>, socket: Output<'_>) -> Poll<io::Result<()>> {
        let mut total = 0;
        let mut cork = Cork::new(socket);
        loop {
            self.poll_waiting(cx)?;
            if self.sending.is_empty() {
                self.sending = VecDeque::new();
                ready!(socket.poll_flush(cx))?;
                return if self.waiting.is_empty() { Poll::Ready(Ok(())) } else { Poll::Pending };
            }
            if total > YIELD_BYTES {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            ready!(self.poll_load(cx, socket));
            match send_some(&mut cork, &mut self.sending) {
                Ok(sent) => {
                    total += sent;
                    self.sent += sent;
                    self.unsent -= sent;
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => ready!(socket.poll_write_ready(cx))?,
                Err(e) => return Poll::Ready(Err(e)),
            }
        }
    }

    /// Ready once the next file range was read into memory.
    fn poll_load(&mut self, cx: &mut Context<'_>, socket: Output<'_>) -> Poll<()> {
        if self.loading.is_none() {
            let Some(slice) = uncached(socket, &self.sending, self.cached_len) else {
                return Poll::Ready(());
            };
            self.loading = Some(seam::blocking(move || slice.file.load(slice.at, slice.len)));
        }
        if let Some(loading) = &mut self.loading {
            // Fails only during process exit.
            let loaded = ready!(Pin::new(loading).poll(cx));
            loaded.ok().flatten().into_iter().for_each(|loaded| replace_front(&mut self.sending, loaded));
        }
        self.loading = None;
        Poll::Ready(())
    }

    /// Moves ready responses from `waiting` to `sending`. An empty response is an error: the client would take the next
    /// one for it.
    fn poll_waiting(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while let Some((front, produced)) = self.waiting.front_mut() {
            let reply = match front {
                Parked::Ready(reply) => std::mem::take(reply),
                Parked::Later(reply) | Parked::Read(reply) => match reply.as_mut().poll(cx) {
                    Poll::Pending => return Ok(()),
                    Poll::Ready(reply) if reply.is_empty() => {
                        return Err(io::Error::other("a handler produced no response"));
                    }
                    Poll::Ready(reply) => {
                        self.unsent += reply.len();
                        reply
                    }
                },
            };
            self.window.acknowledge(*produced);
            self.waiting.pop_front();
            self.send(reply);
        }
        Ok(())
    }

    fn send(&mut self, ResponseFrame(mut chunks): ResponseFrame) {
        chunks.retain(|chunk| !chunk.is_empty());
        if self.sending.is_empty() {
            self.sending = chunks.into();
        } else {
            self.sending.extend(chunks);
        }
    }
}
