//! Keeps the congestion control BBR from pausing a connection needlessly.
//!
//! Every 10 s, BBR shrinks its window to four packets for 200 ms, to measure the round trip without a queue. On a link
//! that has no queue, this only delays records. A restart of the algorithm resets that timer and keeps the window.

use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use rustix::net::sockopt::{set_tcp_congestion, tcp_congestion};
use tokio::time::Instant;

use super::{Output, descriptor};

/// Later versions of BBR probe every 5 s.
const RESTART_INTERVAL: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// On a shorter link, an additional round trip hardly matters.
const MIN_ROUND_TRIP_MICROS: u32 = 500;

/// Postpones the round-trip probes of one socket. Does nothing unless it uses BBR.
#[derive(Debug)]
pub struct BbrRestarts {
    /// The name of the algorithm, and the time of the next attempt.
    next: Option<(String, Instant)>,
}

impl BbrRestarts {
    pub fn new(socket: Output<'_>) -> BbrRestarts {
        let algorithm = descriptor(socket).and_then(|socket| tcp_congestion(socket).ok());
        BbrRestarts {
            next: algorithm.filter(|name| name.starts_with("bbr")).map(|name| (name, Instant::now())),
        }
    }

    pub fn before_send(&mut self, socket: Output<'_>) {
        let Some((algorithm, due)) = &mut self.next else { return };
        let now = Instant::now();
        if now < *due {
            return;
        }
        let Some(socket) = descriptor(socket) else { return };
        if !LinkSample::of(socket).is_some_and(|link| link.gains_from_restart()) {
            *due = now + RETRY_INTERVAL;
            return;
        }
        *due = now + RESTART_INTERVAL;
        // Linux ignores a change to the current algorithm. Every process may select Reno and the system's default.
        if set_tcp_congestion(socket, "reno").is_ok()
            && let Err(error) = set_tcp_congestion(socket, algorithm.as_str())
        {
            tracing::warn!(
                "a replication stream uses reno, because {algorithm} cannot be selected: {error}. \
                 Add it to net.ipv4.tcp_allowed_congestion_control"
            );
            self.next = None;
        }
    }
}

struct LinkSample {
    round_trip_micros: u32,
    min_round_trip_micros: u32,
    unsent_bytes: u32,
}

impl LinkSample {
    fn of(socket: BorrowedFd<'_>) -> Option<LinkSample> {
        // Linux's `struct tcp_info` up to `tcpi_min_rtt`, which not every C library declares.
        let mut info = [0u32; 38];
        let mut len = size_of_val(&info) as libc::socklen_t;
        // SAFETY: the kernel writes at most `len` bytes to `info`.
        let status = unsafe {
            libc::getsockopt(
                socket.as_raw_fd(),
                libc::IPPROTO_TCP,
                libc::TCP_INFO,
                info.as_mut_ptr().cast(),
                &raw mut len,
            )
        };
        (status == 0).then_some(LinkSample {
            round_trip_micros: info[17],
            min_round_trip_micros: info[37],
            unsent_bytes: info[36],
        })
    }

    /// BBR needs its probe if a queue has formed, or the route has become longer.
    fn gains_from_restart(&self) -> bool {
        let min = self.min_round_trip_micros;
        self.unsent_bytes == 0
            && min >= MIN_ROUND_TRIP_MICROS
            && self.round_trip_micros.saturating_sub(min) <= min / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;

    #[test]
    fn bbr_restarts_only_on_a_long_link_without_a_queue() {
        let clear = LinkSample { round_trip_micros: 21_000, min_round_trip_micros: 20_000, unsent_bytes: 0 };
        assert!(clear.gains_from_restart());
        assert!(!LinkSample { round_trip_micros: 35_000, ..clear }.gains_from_restart());
        assert!(!LinkSample { unsent_bytes: 1, ..clear }.gains_from_restart());
        assert!(
            !LinkSample { round_trip_micros: 50, min_round_trip_micros: 50, ..clear }.gains_from_restart()
        );
    }

    #[test]
    fn a_sample_shows_the_round_trip_and_the_unsent_bytes() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let link = LinkSample::of(socket.as_fd()).unwrap();
        assert!((1..=link.round_trip_micros).contains(&link.min_round_trip_micros));
        assert_eq!(link.unsent_bytes, 0);

        socket.set_nonblocking(true).unwrap();
        while socket.write_all(&[0; 8192]).is_ok() {}
        assert!(LinkSample::of(socket.as_fd()).unwrap().unsent_bytes > 0);
    }
}
