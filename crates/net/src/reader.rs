//! Receives the frames of a connection.
//!
//! - Small frames are received into a shared buffer, many per system call, and sliced off it. An idle connection has no
//!   buffer.
//! - While a client sends faster than its requests are handled, single reads use a larger buffer (read-ahead), which
//!   receives several batches of the usual size. An incomplete frame at its end is copied out, so that no large buffer
//!   is kept while the connection waits.
//! - A frame that does not fit the shared buffer gets its own. That buffer grows as bytes arrive, so that a claimed
//!   length costs no memory.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;
use thiserror::Error;
use tokio::io::AsyncReadExt;
use tokio::task::coop::consume_budget;
use tokio::time::{sleep, sleep_until, timeout};

use super::budget::{Charge, MemoryBudget, MemoryBudgets};
use common::quota::ClientPace;
use transport::tls::StreamInput;
use transport::wire::header::is_quorum_api;
use transport::wire::produce_group::{MAX_GROUP, is_same_group};

/// The size of the shared buffer. Frames up to this size, including their length, are not charged to the budget.
const SHARED_BUFFER: usize = 16 * 1024;
/// The smallest read. A client that sends little should get memory that is still in the CPU cache.
const MIN_READ: usize = 4 * 1024;
/// The largest read; about the size of a socket's receive buffer. Reads above [`SHARED_BUFFER`] are charged to the
/// budget.
const MAX_READ: usize = 128 * 1024;
/// The growth of a large frame's buffer and charge, as a multiple of the bytes that have arrived.
const GROWTH_FACTOR: usize = 2;
/// A frame no larger than an earlier one of the client, and than this limit, gets its whole buffer at once, without
/// copies for growth. This applies only if the budget has room.
const MAX_TRUSTED_LEN: usize = 4 << 20;
/// The largest private frame between nodes, in bytes: the largest command, with its envelope.
const MAX_PEER_FRAME: usize = 17 << 20;
/// Larger requests of clients are charged to the budget for Produce, so that followers need not wait for them.
const LARGE_REQUEST: usize = 2 << 20;
/// How long a frame waits for room in the budget. It occupies memory meanwhile, and clients time out soon after.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(15);

thread_local! {
    /// The memory of the last read-ahead on this thread, without content. It is still in the processor's cache, unlike
    /// the block that the allocator would return.
    static RECENT: Cell<BytesMut> = Cell::new(BytesMut::new());
    /// Likewise the last shared buffer that a connection has emptied. Its frames may still be in use.
    static EMPTIED: Cell<BytesMut> = Cell::new(BytesMut::new());
}

/// The first bytes of a TLS client. As a length, they stand for 369 MB.
const TLS_HANDSHAKE: [u8; 3] = [0x16, 0x03, 0x01];

/// Receives the frames of one connection.
#[derive(Debug)]
pub(super) struct FrameReader {
    buffer: BytesMut,
    /// The size of the next read into an empty buffer, from [`MIN_READ`] to [`MAX_READ`].
    read_size: usize,
    /// The charge of a buffer above [`SHARED_BUFFER`].
    read_ahead: Charge,
    /// `socket.request.max.bytes`
    max_frame: usize,
    /// The largest frame received so far, up to [`MAX_TRUSTED_LEN`].
    trusted_len: usize,
    /// Whether the client is a node, whose requests of the quorum may be large.
    for_peers: bool,
    /// Whether the handler decides on the small requests of the quorum from other clients. It logs their refusal.
    has_peer_handler: bool,
}

/// The first fields of a frame.
struct FramePrefix {
    /// The length of the frame without the length field.
    len: usize,
    api_key: i16,
}

impl FramePrefix {
    fn budget<'a>(&self, budgets: &'a MemoryBudgets) -> &'a MemoryBudget {
        if self.len > LARGE_REQUEST && !is_quorum_api(self.api_key) {
            budgets.of(ApiKey::Produce as i16)
        } else {
            budgets.of(self.api_key)
        }
    }
}

/// An error that ends the connection.
#[derive(Debug, Error)]
pub(super) enum ReceiveError {
    #[error("closed by the client")]
    Eof,
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("invalid frame length {0}")]
    InvalidLength(i32),
    #[error("a frame of {len} bytes exceeds socket.request.max.bytes={max}")]
    TooLarge { len: usize, max: usize },
    #[error("a frame of {len} bytes from another node exceeds the limit of {MAX_PEER_FRAME}")]
    TooLargeForPeers { len: usize },
    #[error("API key {0} is private, and this connection is for clients only")]
    ForPeers(i16),
    #[error("the client uses TLS, but this listener does not")]
    Tls,
    #[error(
        "no memory for a frame of {len} bytes within {} s; consider a larger queued.max.request.bytes",
        BUDGET_TIMEOUT.as_secs()
    )]
    NoRoom { len: usize },
    #[error("timed out receiving a frame of {len} bytes")]
    Slow { len: usize },
}

impl FrameReader {
    pub fn new(max_frame: usize, for_peers: bool) -> FrameReader {
        FrameReader {
            buffer: BytesMut::new(),
            read_size: MIN_READ,
            read_ahead: Charge::default(),
            max_frame,
            trusted_len: 0,
            for_peers,
            has_peer_handler: false,
        }
    }

    /// Sets the limits for a client that has identified itself. `is_node` is `None` if the listener serves no nodes.
    pub fn admit(&mut self, max_frame: usize, is_node: Option<bool>) {
        (self.max_frame, self.for_peers) = (max_frame, is_node == Some(true));
        self.has_peer_handler = is_node.is_some();
    }

    /// The bytes that were received after the last frame.
    pub(crate) fn into_received(self) -> Vec<u8> {
        self.buffer.to_vec()
    }

    /// Gives up the buffer unless it holds a part of a frame. Returns whether it was empty.
    pub(crate) fn release_if_empty(&mut self) -> bool {
        if !self.buffer.is_empty() {
            return false;
        }
        self.shrink_buffer();
        let emptied = std::mem::take(&mut self.buffer);
        if emptied.capacity() > 0 {
            EMPTIED.set(emptied);
        }
        true
    }

    /// The next frame if the buffer contains all of it.
    pub fn buffered(&mut self) -> Result<Option<Bytes>, ReceiveError> {
        match self.prefix()? {
            Some(FramePrefix { len, api_key }) if self.buffer.len() >= 4 + len => {
                self.buffer.advance(4);
                let frame = self.buffer.split_to(len);
                Ok(Some(self.detached(frame, api_key)))
            }
            _ => Ok(None),
        }
    }

    /// Takes the frames out of the buffer that belong to the group of `first` and are complete.
    pub(crate) fn take_group(&mut self, first: &[u8]) -> Vec<Bytes> {
        let mut group = Vec::new();
        while group.len() + 1 < MAX_GROUP
            && self.first_complete().is_some_and(|next| is_same_group(first, next))
            && let Ok(Some(next)) = self.buffered()
        {
            group.push(next);
        }
        group
    }

    /// The first frame in the buffer if all of it has arrived. An invalid one is reported when it is taken.
    fn first_complete(&self) -> Option<&[u8]> {
        let FramePrefix { len, .. } = self.prefix().ok()??;
        self.buffer.get(4..4 + len)
    }

    /// Copies a frame out of a read-ahead buffer, so that a request that is kept does not keep the whole buffer.
    /// Produce requests are not copied, because their batches are written at once.
    fn detached(&self, frame: BytesMut, api_key: i16) -> Bytes {
        if !self.read_ahead.is_empty() && api_key != ApiKey::Produce as i16 {
            return Bytes::copy_from_slice(&frame);
        }
        frame.freeze()
    }

    /// Receives the next frame, without its length field, and its charge. A Produce request that has to wait for its
    /// turn occupies no further memory meanwhile. If this is cancelled while it receives a large frame, the frame is
    /// lost and the connection must close; at any other time nothing is lost.
    pub async fn next(
        &mut self,
        socket: &mut StreamInput<'_>,
        budgets: &MemoryBudgets,
        pace: &ClientPace,
    ) -> Result<(Bytes, Charge), ReceiveError> {
        let mut is_admitted = !pace.is_limited();
        loop {
            if !is_admitted && let Some(prefix) = self.prefix()? {
                is_admitted = true;
                if prefix.api_key == ApiKey::Produce as i16
                    && let Some(turn) = pace.admit(4 + prefix.len)
                {
                    self.shrink_buffer();
                    sleep_until(turn).await;
                }
            }
            if let Some(frame) = self.buffered()? {
                return Ok((frame, Charge::default()));
            }
            self.shrink_buffer();
            match self.prefix()? {
                Some(prefix) if self.is_large(prefix.len) => {
                    return self.receive_large(socket, prefix.budget(budgets), prefix.len).await;
                }
                Some(prefix) => socket.expect(4 + prefix.len - self.buffer.len()),
                None => socket.expect(usize::from(!self.buffer.is_empty())),
            }
            self.fill_buffer(socket, budgets).await?;
        }
    }

    /// Waits until the next frame has begun to arrive. The reader then has no charge.
    pub(crate) async fn await_first_bytes(
        &mut self,
        socket: &mut StreamInput<'_>,
        budgets: &MemoryBudgets,
    ) -> Result<(), ReceiveError> {
        if self.buffer.is_empty() {
            socket.expect(0);
            self.fill_buffer(socket, budgets).await?;
        }
        self.shrink_buffer();
        Ok(())
    }

    /// Whether an incomplete frame gets a buffer of its own: it has filled the shared buffer, or its length is trusted.
    fn is_large(&self, len: usize) -> bool {
        self.buffer.len() >= SHARED_BUFFER || len > SHARED_BUFFER && len <= self.trusted_len
    }

    /// Copies an incomplete frame out of a read-ahead buffer before the connection waits.
    fn shrink_buffer(&mut self) {
        if !self.read_ahead.is_empty() {
            let rest = BytesMut::from(&*self.buffer);
            let mut recent = std::mem::replace(&mut self.buffer, rest);
            recent.clear();
            RECENT.set(recent);
            self.read_ahead = Charge::default();
        }
    }

    /// Appends one read to the buffer, which holds less than [`SHARED_BUFFER`]. Allocates the buffer only once the
    /// socket is readable.
    async fn fill_buffer(
        &mut self,
        socket: &mut StreamInput<'_>,
        budgets: &MemoryBudgets,
    ) -> Result<(), ReceiveError> {
        loop {
            self.release_if_empty();
            socket.readable().await?;
            // Read-ahead is optional: it does not wait for room.
            if self.read_size > SHARED_BUFFER
                && !budgets.read_ahead().try_raise(&mut self.read_ahead, self.read_size)
            {
                self.read_size = SHARED_BUFFER;
            }
            let buffered = self.buffer.len();
            let room =
                if buffered == 0 { self.read_size } else { self.read_size.max(SHARED_BUFFER) } - buffered;
            if !self.read_ahead.is_empty() {
                let mut recent = RECENT.take();
                recent.reserve(buffered + room);
                recent.extend_from_slice(&self.buffer);
                self.buffer = recent;
            } else if buffered == 0 {
                self.buffer = EMPTIED.take();
            }
            self.buffer.reserve(room);
            if let Some(got) = receive_now(socket, &mut self.buffer, buffered + room).await? {
                return self.adapt_read_size(got, room);
            }
            self.shrink_buffer();
            // The read may also fail because this task has used up its tokio budget. Then it must yield here.
            consume_budget().await;
        }
    }

    /// Adapts the size of the next read after one that returned `got` of at most `room` bytes. It doubles if the read
    /// was full, unless the next frame is too large for any read, and shrinks slowly, because bursts differ in size.
    fn adapt_read_size(&mut self, got: usize, room: usize) -> Result<(), ReceiveError> {
        // Private requests may be kept for long, which must not keep a large buffer.
        let largest = if self.for_peers { SHARED_BUFFER } else { MAX_READ };
        if got < self.read_size / 4 {
            self.read_size = MIN_READ.max(self.read_size - self.read_size / 8);
        } else if got >= room && self.prefix()?.is_some_and(|prefix| 4 + prefix.len <= largest) {
            self.read_size = largest.min(2 * self.read_size);
        }
        Ok(())
    }

    /// The prefix of the next frame, or `None` if it has not arrived. Refuses invalid lengths and private APIs.
    fn prefix(&self) -> Result<Option<FramePrefix>, ReceiveError> {
        let Some(mut length) = self.buffer.get(..4) else {
            return Ok(None);
        };
        if length[..3] == TLS_HANDSHAKE {
            return Err(ReceiveError::Tls);
        }
        let len = check_length(length.get_i32(), self.max_frame)?;
        let Some(mut key) = self.buffer.get(4..6) else {
            // A frame too short for an API key. The header parser refuses it.
            return Ok((len < 2).then_some(FramePrefix { len, api_key: -1 }));
        };
        let api_key = key.get_i16();
        match is_quorum_api(api_key) {
            true if self.has_peer_handler && 4 + len <= SHARED_BUFFER => {
                Ok(Some(FramePrefix { len, api_key }))
            }
            true if !self.for_peers => Err(ReceiveError::ForPeers(api_key)),
            true if len > MAX_PEER_FRAME => Err(ReceiveError::TooLargeForPeers { len }),
            _ => Ok(Some(FramePrefix { len, api_key })),
        }
    }

    /// Receives the rest of a frame that began in the shared buffer. The frame takes over the buffer, which grows.
    async fn receive_large(
        &mut self,
        socket: &mut StreamInput<'_>,
        budget: &MemoryBudget,
        len: usize,
    ) -> Result<(Bytes, Charge), ReceiveError> {
        let mut charge = Charge::default();
        let mut frame = std::mem::take(&mut self.buffer);
        frame.advance(4);
        let mut room = frame.len();
        while frame.len() < len {
            let trusted = len.min(self.trusted_len);
            room = if trusted > GROWTH_FACTOR * room && budget.try_raise(&mut charge, trusted) {
                trusted
            } else {
                len.min(SHARED_BUFFER.max(GROWTH_FACTOR * room))
            };
            let raise = budget.raise(&mut charge, room);
            timeout(BUDGET_TIMEOUT, raise).await.map_err(|_| ReceiveError::NoRoom { len })?;
            frame.reserve(room - frame.len());
            let step = fill_up(socket, &mut frame, room);
            within_time_limit(room, budget, step).await.ok_or(ReceiveError::Slow { len })??;
        }
        self.trusted_len = self.trusted_len.max(len.min(MAX_TRUSTED_LEN));
        Ok((frame.freeze(), charge))
    }
}

/// Runs one step of a large frame. `None` if it takes too long, which is sooner if other frames wait for room.
async fn within_time_limit<T>(
    room: usize,
    budget: &MemoryBudget,
    step: impl Future<Output = T>,
) -> Option<T> {
    let mut step = pin!(step);
    if let Ok(done) = timeout(busy_limit(room), &mut step).await {
        return Some(done);
    }
    tokio::select! {
        biased;
        done = &mut step => Some(done),
        () = budget.exhausted() => None,
        () = sleep(extra_limit(room)) => None,
    }
}

/// The time limit of a step while other frames wait for room: 2 s, and 1 s per MiB.
fn busy_limit(room: usize) -> Duration {
    Duration::from_secs(2 + (room >> 20) as u64)
}

/// The additional time while no frame waits for room: 30 s, and 1 s per 64 KiB.
fn extra_limit(room: usize) -> Duration {
    Duration::from_secs(30 + (room >> 16) as u64)
}

async fn fill_up(socket: &mut StreamInput<'_>, buf: &mut BytesMut, full: usize) -> Result<(), ReceiveError> {
    socket.expect(full - buf.len());
    while buf.len() < full {
        receive(socket, buf, full).await?;
    }
    Ok(())
}

/// An empty frame is a token of GSSAPI without a request header. In any other place, the header parser refuses it.
fn check_length(claimed: i32, max: usize) -> Result<usize, ReceiveError> {
    match usize::try_from(claimed) {
        Err(_) => Err(ReceiveError::InvalidLength(claimed)),
        Ok(len) if len > max => Err(ReceiveError::TooLarge { len, max }),
        Ok(len) => Ok(len),
    }
}

/// One read into `buf`, up to `full` bytes in total. Returns the number of bytes received.
async fn receive(
    socket: &mut StreamInput<'_>,
    buf: &mut BytesMut,
    full: usize,
) -> Result<usize, ReceiveError> {
    let room = full - buf.len();
    match socket.read_buf(&mut buf.limit(room)).await? {
        0 => Err(ReceiveError::Eof),
        got => Ok(got),
    }
}

/// One read, or `None` if no bytes are available or this task has used up its tokio budget.
async fn receive_now(
    socket: &mut StreamInput<'_>,
    buf: &mut BytesMut,
    full: usize,
) -> Result<Option<usize>, ReceiveError> {
    let mut read = pin!(receive(socket, buf, full));
    poll_fn(|cx| match read.as_mut().poll(cx) {
        Poll::Ready(read) => Poll::Ready(read.map(Some)),
        Poll::Pending => Poll::Ready(Ok(None)),
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::seam::net::{OwnedWriteHalf, TcpListener, connect, listen};
    use std::net::Ipv4Addr;
    use tokio::io::AsyncWriteExt;
    use tokio::task::coop::has_budget_remaining;
    use transport::tls::Stream;

    async fn pair() -> (Stream, OwnedWriteHalf) {
        let listener: TcpListener = listen((Ipv4Addr::LOCALHOST, 0).into(), 1).unwrap();
        let client = connect(listener.local_addr().unwrap()).await.unwrap();
        (Stream::Plain(listener.accept().await.unwrap().0), client.into_split().1)
    }

    /// If a frame is nearly as large as the shared buffer, each read ends shortly after the start of the next frame.
    #[tokio::test]
    async fn frames_of_any_size_are_read_ahead_from_a_fast_client() {
        const FRAMES: usize = 100;
        for len in [100, 4_096, SHARED_BUFFER - 8, SHARED_BUFFER - 4, SHARED_BUFFER, 20_000] {
            let (mut stream, mut client) = pair().await;
            let mut frame = vec![0; 4 + len];
            frame[..4].copy_from_slice(&(len as u32).to_be_bytes());
            let all = frame.repeat(FRAMES.max((1 << 20) / len));
            let count = all.len() / frame.len();
            let sending = tokio::spawn(async move { client.write_all(&all).await });
            let mut reader = FrameReader::new(1 << 20, false);
            let budgets = MemoryBudgets::new(1 << 20);
            let (mut input, _output) = stream.split();
            let mut largest = 0;
            for _ in 0..count {
                let (received, _charge) =
                    reader.next(&mut input, &budgets, &ClientPace::default()).await.unwrap();
                assert_eq!(received, frame[4..], "frames of {len} bytes");
                largest = largest.max(reader.read_size);
            }
            assert!(largest > SHARED_BUFFER, "frames of {len} bytes: the largest read is {largest}");
            sending.await.unwrap().unwrap();
        }
    }

    /// tokio refuses reads of a task that has used up its budget until it yields.
    #[tokio::test]
    async fn a_task_without_tokio_budget_yields_and_then_reads() {
        let (mut stream, mut client) = pair().await;
        let (mut input, _output) = stream.split();
        let mut reader = FrameReader::new(1 << 20, false);
        let budgets = MemoryBudgets::new(1 << 20);
        client.write_all(&[0, 0, 0, 2, 0, 0]).await.unwrap();
        input.readable().await.unwrap();
        while has_budget_remaining() {
            consume_budget().await;
        }
        let (received, _charge) = reader.next(&mut input, &budgets, &ClientPace::default()).await.unwrap();
        assert_eq!(received[..], [0, 0]);
    }
}
