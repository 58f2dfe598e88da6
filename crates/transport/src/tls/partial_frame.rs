//! The wait for the rest of a frame. librdkafka writes a request as many small TLS records, each in its own packet.
//!
//! - Without Nagle's algorithm, every few packets would wake the connection. A low-water mark (`SO_RCVLOWAT`) lets it
//!   sleep until the missing bytes have arrived.
//! - With Nagle's algorithm, the client holds the rest back until the start is acknowledged, which the kernel delays by
//!   40 ms. The connection has it acknowledged at once (`TCP_QUICKACK`), and must wake for every packet to do so.
//!
//! The socket does not tell which kind its client is. If a wait with a mark lasts as long as a delayed acknowledgement,
//! the client has probably held bytes back, and the connection pauses its marks.
//!
//! A closed connection wakes the reader despite a mark, but an alert within a frame does not.

use common::seam::net::{self, Output};
use std::io;
use std::time::Duration;
use tokio::time::Instant;

/// A mark takes two system calls, which is less than one wake-up.
const MIN_MARK: usize = 2 << 10;
/// Larger marks would save little, and make the kernel enlarge the socket's buffer.
const MAX_MARK: usize = 32 << 10;
/// A little less than the shortest delay of an acknowledgement.
const STALL: Duration = Duration::from_millis(30);
/// A connection begins with so many waits without a mark, so that a short one never stalls.
const MIN_UNMARKED_WAITS: u32 = 100;
/// A busy client or a lost packet stalls too, so marks are tried again. The pause grows while the stalls recur.
const MAX_UNMARKED_WAITS: u32 = 50_000;
const PAUSE_GROWTH: u32 = 8;
/// The type, version and length of a TLS record, in bytes.
const RECORD_HEADER: usize = 5;

#[derive(Debug)]
pub(super) struct PartialFrame {
    /// The plaintext bytes that the reader still expects.
    missing: usize,
    record: PartialRecord,
    wait: Option<Wait>,
    /// The number of waits until the next mark.
    unmarked_waits: u32,
    /// The number of waits without a mark after the next stall.
    next_pause: u32,
}

#[derive(Debug)]
enum Wait {
    Unmarked,
    MarkedSince(Instant),
}

impl Default for PartialFrame {
    fn default() -> PartialFrame {
        PartialFrame {
            missing: 0,
            record: PartialRecord::default(),
            wait: None,
            unmarked_waits: MIN_UNMARKED_WAITS,
            next_pause: MIN_UNMARKED_WAITS,
        }
    }
}

impl PartialFrame {
    pub fn expect(&mut self, plaintext_bytes: usize) {
        self.missing = plaintext_bytes;
    }

    /// Must be given all bytes that the TLS session takes, from the first on.
    pub(crate) fn note_ciphertext(&mut self, bytes: &[u8]) {
        self.record.advance(bytes);
    }

    pub(crate) fn note_plaintext(&mut self, bytes: usize) {
        self.missing = self.missing.saturating_sub(bytes);
    }

    /// For a socket that is empty, when the reader has all decrypted bytes. Repeated calls have no effect.
    pub fn begin_wait(&mut self, socket: Output<'_>) {
        if self.missing == 0 || self.wait.is_some() {
            return;
        }
        // Encryption only adds bytes, so at least these follow. A higher mark would hang the connection.
        let mark = self.missing.saturating_sub(self.record.received).min(MAX_MARK);
        self.unmarked_waits = self.unmarked_waits.saturating_sub(1);
        if mark >= MIN_MARK && self.unmarked_waits == 0 && net::raise_low_water_mark(socket, mark).is_ok() {
            self.wait = Some(Wait::MarkedSince(Instant::now()));
        } else {
            // If this fails, the acknowledgement is only late.
            let _ = net::acknowledge_now(socket);
            self.wait = Some(Wait::Unmarked);
        }
    }

    /// Must precede the next read. Bytes that arrived after it would not wake the connection while the mark is set.
    pub fn end_wait(&mut self, socket: Output<'_>) -> io::Result<()> {
        let Some(Wait::MarkedSince(begun)) = self.wait.take() else { return Ok(()) };
        if begun.elapsed() >= STALL {
            self.unmarked_waits = self.next_pause;
            self.next_pause = MAX_UNMARKED_WAITS.min(PAUSE_GROWTH * self.next_pause);
        } else {
            self.next_pause = MIN_UNMARKED_WAITS.max(self.next_pause - 1);
        }
        net::reset_low_water_mark(socket)
    }
}

/// The incomplete TLS record that the session holds. rustls does not tell its size.
#[derive(Debug, Default)]
struct PartialRecord {
    /// Including the header.
    received: usize,
    /// The last two bytes of the header so far, which end up as the length of the body.
    body_len: u16,
}

impl PartialRecord {
    fn advance(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let header = RECORD_HEADER.saturating_sub(self.received).min(bytes.len());
            self.body_len =
                bytes[..header].iter().fold(self.body_len, |len, byte| len << 8 | u16::from(*byte));
            let end = RECORD_HEADER + usize::from(self.body_len);
            let taken = bytes.len().min(end - self.received);
            self.received = (self.received + taken) % end;
            bytes = &bytes[taken..];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_incomplete_record_does_not_depend_on_the_packets(
            lens in vec(prop_oneof![0..8_u16, 0..600_u16], 1..10),
            packet_len in prop_oneof![1..8_usize, 1..2000_usize],
        ) {
            let record = |len: &u16| [&[23, 3, 3][..], &len.to_be_bytes(), &vec![0xff; usize::from(*len)]].concat();
            let records: Vec<Vec<u8>> = lens.iter().map(record).collect();
            let held_after: Vec<usize> = records.iter().flat_map(|it| (1..it.len()).chain([0])).collect();
            let (mut partial, mut received) = (PartialRecord::default(), 0);
            for packet in records.concat().chunks(packet_len) {
                partial.advance(packet);
                received += packet.len();
                prop_assert_eq!(partial.received, held_after[received - 1]);
            }
        }
    }
}
