//! Decides when a follower may be sent a frame, and keeps track of the frames that it has received.

use super::window::StreamWindow;
use crate::partition::state::StreamContact;
use common::metrics::ParkedTimer;
use common::seam::Clock;
use common::types::Mono;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A request of the follower after the start.
#[derive(Debug)]
pub struct FrameConfirmation {
    pub correlation_id: i32,
    pub timer: ParkedTimer,
    /// The number of further frames that the follower has appended.
    pub frames: u32,
}

/// The follower confirms more frames than it was sent.
#[derive(Debug, PartialEq, Eq)]
pub struct UnsentFrames;

pub(super) struct Flow {
    contact: Arc<StreamContact>,
    max_frame_bytes: usize,
    /// When the start was answered. The first confirmation follows one round trip later.
    pub accepted_at: Instant,
    /// The timer of the last confirmation, for the metrics of follower fetches. The next frame or confirmation ends it.
    timer: Option<ParkedTimer>,
    /// When the frames in flight were sent, oldest first.
    sent_at: VecDeque<Mono>,
    /// From the first confirmation on.
    window: Option<StreamWindow>,
    /// The correlation id of the next frame.
    next_id: i32,
}

impl Flow {
    pub fn new(contact: Arc<StreamContact>, max_frame_bytes: usize) -> Flow {
        Flow {
            contact,
            max_frame_bytes,
            accepted_at: Instant::now(),
            timer: None,
            sent_at: VecDeque::new(),
            window: None,
            next_id: 0,
        }
    }

    /// Returns the longest time that the records of a confirmed frame took.
    pub fn confirm(&mut self, confirmation: FrameConfirmation) -> Result<Option<Duration>, UnsentFrames> {
        let frames = confirmation.frames as usize;
        if frames > self.sent_at.len() {
            return Err(UnsentFrames);
        }
        if let Some(timer) = self.timer.replace(confirmation.timer) {
            timer.answered();
        }
        if let Some(sent_at) = self.sent_at.drain(..frames).next_back() {
            self.contact.confirm(sent_at);
        }
        let now = Instant::now();
        let window = self.window.get_or_insert_with(|| {
            self.next_id = confirmation.correlation_id;
            StreamWindow::new(self.max_frame_bytes, now - self.accepted_at, now)
        });
        Ok((0..frames).filter_map(|_| window.confirm(now)).max())
    }

    /// Whether a frame may be sent. If not, only a confirmation has to be awaited.
    pub fn is_open(&self) -> bool {
        self.window.as_ref().is_some_and(|window| window.is_open(Instant::now()))
    }

    pub(crate) fn is_probing(&self) -> bool {
        self.window.as_ref().is_some_and(StreamWindow::is_probing)
    }

    pub(crate) fn frame_bytes(&self) -> usize {
        self.window.as_ref().map_or(self.max_frame_bytes, StreamWindow::frame_bytes)
    }

    /// Records a frame with `bytes` of records, before it is sent. Returns its correlation id.
    pub fn send(&mut self, bytes: usize, clock: Clock) -> i32 {
        let now = Instant::now();
        self.sent_at.push_back(clock.mono_at(now));
        if let Some(window) = &mut self.window {
            window.sent(bytes, now);
        }
        if let Some(timer) = self.timer.take() {
            timer.answered();
        }
        let id = self.next_id;
        self.next_id = id.wrapping_add(1);
        id
    }
}
