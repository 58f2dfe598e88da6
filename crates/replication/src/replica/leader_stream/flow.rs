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
use transport::wire::replica_stream::FRAMES_IN_FLIGHT;

const MAX_REQUESTS: usize = 8 * FRAMES_IN_FLIGHT;

/// A request of the follower after the start.
#[derive(Debug)]
pub struct FrameRequest {
    pub correlation_id: i32,
    pub timer: ParkedTimer,
    /// The frames that the follower confirms. `None` if it requests one frame, like 0.3.0 and 0.4.0.
    pub confirmed: Option<u32>,
}

/// The follower requests more frames at a time than any release does, or confirms more than it was sent.
#[derive(Debug, PartialEq, Eq)]
pub struct TooManyRequests;

pub(super) struct Flow {
    contact: Arc<StreamContact>,
    max_frame_bytes: usize,
    /// When the start was answered. The first confirmation follows one round trip later.
    pub accepted_at: Instant,
    /// With a window, only the last one, for the metrics of follower fetches.
    requests: VecDeque<FrameRequest>,
    /// When the frames in flight were sent, oldest first.
    sent_at: VecDeque<Mono>,
    /// From the first confirmation on.
    window: Option<StreamWindow>,
    /// The correlation id of the next frame in the window.
    next_id: i32,
}

impl Flow {
    pub fn new(contact: Arc<StreamContact>, max_frame_bytes: usize) -> Flow {
        Flow {
            contact,
            max_frame_bytes,
            accepted_at: Instant::now(),
            requests: VecDeque::new(),
            sent_at: VecDeque::new(),
            window: None,
            next_id: 0,
        }
    }

    /// Returns the longest time that the records of a confirmed frame took.
    pub fn add_request(&mut self, request: FrameRequest) -> Result<Option<Duration>, TooManyRequests> {
        let in_flight = self.sent_at.len();
        let (received, delay) = match request.confirmed.map(|frames| frames as usize) {
            Some(frames) if frames <= in_flight => (frames, self.confirm(frames, request.correlation_id)),
            // Such a follower never awaits more than a fixed number of frames, so it has received the earlier ones.
            None if self.window.is_none() && self.requests.len() < MAX_REQUESTS => {
                ((in_flight + self.requests.len() + 1).saturating_sub(FRAMES_IN_FLIGHT).min(in_flight), None)
            }
            _ => return Err(TooManyRequests),
        };
        self.requests.push_back(request);
        if let Some(sent_at) = self.sent_at.drain(..received).next_back() {
            self.contact.confirm(sent_at);
        }
        Ok(delay)
    }

    fn confirm(&mut self, frames: usize, correlation_id: i32) -> Option<Duration> {
        self.requests.drain(..).for_each(|request| request.timer.answered());
        let now = Instant::now();
        let window = self.window.get_or_insert_with(|| {
            self.next_id = correlation_id;
            StreamWindow::new(self.max_frame_bytes, now - self.accepted_at, now)
        });
        (0..frames).filter_map(|_| window.confirm(now)).max()
    }

    /// If not, only a request of the follower has to be awaited.
    pub fn is_open(&self) -> bool {
        self.window.as_ref().map_or(!self.requests.is_empty(), |window| window.is_open(Instant::now()))
    }

    pub fn is_probing(&self) -> bool {
        self.window.as_ref().is_some_and(StreamWindow::is_probing)
    }

    pub fn frame_bytes(&self) -> usize {
        self.window.as_ref().map_or(self.max_frame_bytes, StreamWindow::frame_bytes)
    }

    /// Records a frame with `bytes` of records, before it is sent. Returns its correlation id.
    pub fn send(&mut self, bytes: usize, clock: Clock) -> i32 {
        let now = Instant::now();
        self.sent_at.push_back(clock.mono_at(now));
        let request = self.requests.pop_front();
        let id = match &mut self.window {
            Some(window) => {
                window.sent(bytes, now);
                self.next_id
            }
            None => request.as_ref().map_or(self.next_id, |request| request.correlation_id),
        };
        self.next_id = id.wrapping_add(1);
        if let Some(request) = request {
            request.timer.answered();
        }
        id
    }

    pub fn has_window(&self) -> bool {
        self.window.is_some()
    }
}
