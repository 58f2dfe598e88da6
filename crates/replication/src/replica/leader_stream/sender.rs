//! Answers the requests of a follower with frames, one at a time.

use super::partitions::StreamedPartitions;
use crate::partition::state::StreamContact;
use common::metrics::ParkedTimer;
use common::seam::Clock;
use common::types::Mono;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use storage::disk::without_blocking;
use transport::wire::replica_stream::{FRAMES_IN_FLIGHT, FrameEncoder};
use transport::wire::response_stream::FrameOutput;

/// Leaves room for followers of later releases.
const MAX_REQUESTS: usize = 8 * FRAMES_IN_FLIGHT;

/// The connection to the follower.
pub struct FollowerConnection {
    pub output: Box<dyn FrameOutput>,
    /// Whether the follower still has the right to act as a broker.
    pub is_permitted: Box<dyn Fn() -> bool + Send>,
}

/// A request for a frame.
#[derive(Debug)]
pub struct FrameRequest {
    pub correlation_id: i32,
    pub timer: ParkedTimer,
}

/// The follower requests more frames at a time than any release does.
#[derive(Debug, PartialEq, Eq)]
pub struct TooManyRequests;

pub(super) struct FrameSender {
    pub partitions: StreamedPartitions,
    /// `None` until the stream has taken over the connection.
    connection: Option<(FollowerConnection, Clock)>,
    contact: Arc<StreamContact>,
    /// When the frames in flight were sent, oldest first.
    sent_at: VecDeque<Mono>,
    requests: VecDeque<FrameRequest>,
    encoder: FrameEncoder,
    /// The socket has taken all frames.
    is_flushed: bool,
    /// The next frame is sent even if it is empty.
    is_due: bool,
    has_ended: bool,
    /// An error of [`FrameSender::send_inline`], until the task of the connection takes it.
    failure: Option<io::Error>,
}

impl FrameSender {
    pub fn new(partitions: StreamedPartitions, contact: Arc<StreamContact>) -> FrameSender {
        FrameSender {
            partitions,
            connection: None,
            contact,
            sent_at: VecDeque::new(),
            requests: VecDeque::new(),
            encoder: FrameEncoder::default(),
            is_flushed: false,
            is_due: false,
            has_ended: false,
            failure: None,
        }
    }

    pub fn connect(&mut self, connection: FollowerConnection, clock: Clock) {
        self.connection = Some((connection, clock));
    }

    pub fn add_request(&mut self, request: FrameRequest) -> Result<(), TooManyRequests> {
        if self.requests.len() >= MAX_REQUESTS {
            return Err(TooManyRequests);
        }
        self.requests.push_back(request);
        // A follower never awaits more frames than this, so it has received the earlier ones.
        self.confirm_frames((self.sent_at.len() + self.requests.len()).saturating_sub(FRAMES_IN_FLIGHT));
        Ok(())
    }

    fn confirm_frames(&mut self, count: usize) {
        let count = count.min(self.sent_at.len());
        if let Some(sent_at) = self.sent_at.drain(..count).next_back() {
            self.contact.confirm(sent_at);
        }
    }

    pub fn has_request(&self) -> bool {
        !self.requests.is_empty()
    }

    pub fn set_due(&mut self) {
        self.is_due = true;
    }

    /// From now on, each request is answered with the end of the stream.
    pub fn end(&mut self) {
        self.has_ended = true;
    }

    /// Sends frames from the task of an append. Returns false if the task of the connection has to continue.
    pub fn send_inline(&mut self) -> bool {
        // The socket remembers only one waker, which must remain that of the waiting task.
        if self.is_flushed
            && let Poll::Ready(Err(error)) = self.poll_send(&mut Context::from_waker(Waker::noop()))
        {
            self.failure = Some(error);
        }
        self.is_flushed
    }

    /// Sends frames while there are requests and changes. Ready once the socket has taken them.
    pub fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.failure.take().map_or(Ok(()), Err)?;
        loop {
            if let Some((connection, _)) = self.connection.as_mut().filter(|_| !self.is_flushed) {
                ready!(connection.output.poll_flush(cx))?;
                self.is_flushed = true;
            }
            if !self.has_request() || !self.fill_frame() {
                return Poll::Ready(Ok(()));
            }
            self.send_frame()?;
        }
    }

    /// Returns whether there is a frame to send.
    fn fill_frame(&mut self) -> bool {
        if self.has_ended {
            return true;
        }
        if !self.is_due && !self.partitions.is_urgent() {
            return false;
        }
        // `None` if a record is not in the page cache.
        match without_blocking(|| self.partitions.fill(&mut self.encoder)) {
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
        let (Some(request), Some((connection, clock))) = (self.requests.pop_front(), &mut self.connection)
        else {
            return Ok(());
        };
        (self.is_flushed, self.is_due) = (false, false);
        self.has_ended |= !(connection.is_permitted)();
        self.sent_at.push_back(clock.mono());
        let id = request.correlation_id;
        connection.output.send(if self.has_ended { self.encoder.end(id) } else { self.encoder.parts(id) })?;
        self.encoder.clear();
        request.timer.answered();
        Ok(())
    }
}
