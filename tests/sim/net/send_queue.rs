//! The data that waits for bandwidth in one direction of a connection.

use super::Payload;
use std::collections::VecDeque;

/// Data is cut into packets that take at most this long to send, ms. Shorter ones would only cost CPU time.
const PACKET_TIME: u64 = 20;

pub(super) struct SendQueue {
    payloads: VecDeque<Payload>,
    /// The time at which the next packet may leave, µs.
    free_at: u64,
}

impl SendQueue {
    pub fn new(now: u64) -> SendQueue {
        SendQueue { payloads: VecDeque::new(), free_at: now * 1_000 }
    }

    pub fn push(&mut self, payload: Payload) {
        self.payloads.push_back(payload);
    }

    /// The next packet that may leave by `now`, at `bandwidth` bytes per second.
    pub fn pop(&mut self, now: u64, bandwidth: u64) -> Option<Payload> {
        if !self.is_free(now) {
            return None;
        }
        let mut payload = self.payloads.pop_front()?;
        if let Payload::Data(bytes) = &mut payload {
            let max_len = (bandwidth * PACKET_TIME).div_ceil(1_000) as usize;
            if bytes.len() > max_len {
                self.payloads.push_front(Payload::Data(bytes.split_off(max_len)));
            }
            self.free_at += bytes.len() as u64 * 1_000_000 / bandwidth;
        }
        Some(payload)
    }

    /// Whether all packets taken so far have had their time on the link.
    pub fn is_free(&self, now: u64) -> bool {
        self.free_at <= now * 1_000
    }
}

#[test]
fn data_leaves_gradually_and_before_the_end_of_its_connection() {
    let mut queue = SendQueue::new(100);
    let data = |len| Payload::Data(vec![0; len].into());
    queue.push(data(50));
    queue.push(Payload::End);
    let sent: Vec<_> = (100..200).filter_map(|now| Some((now, queue.pop(now, 1_000)?))).collect();
    assert_eq!(sent, [(100, data(20)), (120, data(20)), (140, data(10)), (150, Payload::End)]);
}
