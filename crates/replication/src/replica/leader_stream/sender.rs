//! Sends frames to a follower, one at a time.

use super::flow::Flow;
use super::partitions::StreamedPartitions;
use common::seam::Clock;
use std::io;
use std::task::{Context, Poll, Waker, ready};
use storage::disk::without_blocking;
use transport::wire::replica_stream::FrameEncoder;
use transport::wire::response_stream::FrameOutput;

/// The connection to the follower.
pub struct FollowerConnection {
    pub output: Box<dyn FrameOutput>,
    /// Whether the follower still has the right to act as a broker.
    pub is_permitted: Box<dyn Fn() -> bool + Send>,
}

pub(super) struct FrameSender {
    pub partitions: StreamedPartitions,
    /// `None` until the stream has taken over the connection.
    connection: Option<(FollowerConnection, Clock)>,
    pub flow: Flow,
    encoder: FrameEncoder,
    /// The socket has taken all frames.
    is_flushed: bool,
    /// The next frame is sent even if it is empty.
    is_due: bool,
    has_ended: bool,
    /// The end was sent.
    is_closed: bool,
    /// An error of [`FrameSender::send_inline`], until the task of the connection takes it.
    failure: Option<io::Error>,
}

impl FrameSender {
    pub fn new(partitions: StreamedPartitions, flow: Flow) -> FrameSender {
        FrameSender {
            partitions,
            connection: None,
            flow,
            encoder: FrameEncoder::default(),
            is_flushed: false,
            is_due: false,
            has_ended: false,
            is_closed: false,
            failure: None,
        }
    }

    pub fn connect(&mut self, connection: FollowerConnection, clock: Clock) {
        self.connection = Some((connection, clock));
    }

    pub(crate) fn may_send(&self) -> bool {
        !self.is_closed && self.flow.is_open()
    }

    pub(crate) fn set_due(&mut self) {
        self.is_due = true;
    }

    /// The next frame is the end of the stream.
    pub fn end(&mut self) {
        self.has_ended = true;
    }

    /// Sends frames from the task of an append. Returns false if the task of the connection has to continue.
    pub(crate) fn send_inline(&mut self) -> bool {
        // The socket remembers only one waker, which must remain that of the waiting task.
        if self.is_flushed
            && let Poll::Ready(Err(error)) = self.poll_send(&mut Context::from_waker(Waker::noop()))
        {
            self.failure = Some(error);
        }
        self.is_flushed
    }

    /// Sends frames while there are changes, and the flow allows. Ready once the socket has taken them.
    pub(crate) fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.failure.take().map_or(Ok(()), Err)?;
        loop {
            if let Some((connection, _)) = self.connection.as_mut().filter(|_| !self.is_flushed) {
                ready!(connection.output.poll_flush(cx))?;
                self.is_flushed = true;
            }
            if !self.may_send() || !self.fill_frame() {
                return Poll::Ready(Ok(()));
            }
            self.send_frame()?;
        }
    }

    /// Returns whether there is a frame to send.
    fn fill_frame(&mut self) -> bool {
        if self.has_ended || self.flow.is_probing() {
            return true;
        }
        if !self.is_due && !self.partitions.is_urgent() {
            return false;
        }
        // `None` if a record is not in the page cache.
        match without_blocking(|| self.partitions.fill(&mut self.encoder, self.flow.frame_bytes())) {
            Some(Ok(())) => self.is_due || !self.encoder.is_empty(),
            ended => {
                tracing::debug!(
                    follower = %self.partitions.follower(),
                    ?ended,
                    "a replication stream has ended"
                );
                self.has_ended = true;
                true
            }
        }
    }

    fn send_frame(&mut self) -> io::Result<()> {
        let Some((connection, clock)) = &mut self.connection else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        (self.is_flushed, self.is_due) = (false, false);
        self.has_ended |= !(connection.is_permitted)();
        self.is_closed = self.has_ended;
        let id = self.flow.send(self.encoder.record_bytes(), *clock);
        connection.output.send(if self.has_ended { self.encoder.end(id) } else { self.encoder.parts(id) })?;
        self.encoder.clear();
        Ok(())
    }
}
