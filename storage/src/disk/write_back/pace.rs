//! Decides how large the backlog of a disk may be.
//!
//! ```text
//!   backlog
//!   budget ┤   ╱╲               A burst is absorbed. If it lasts, the disk is saturated: writers receive half of
//!          │  ╱   ╲             its bandwidth until the backlog is drained, and all of it from then on.
//!          │ ╱      ╲________
//!          └───────────────── time
//! ```
//! A standing backlog would add no throughput. But truncations and recovery would wait for it, a power failure would
//! lose it, and the kernel would queue all of it whenever `vm.dirty_expire_centisecs` has passed.

use super::file::CHUNK;
use crate::time::Mono;
use std::time::Duration;

/// The time that the device should take for one window.
const ROUND: Duration = Duration::from_millis(40);
/// With less, the latency of a device would limit its throughput.
const MIN_WINDOW_CHUNKS: u64 = 8;
const MAX_WINDOW_CHUNKS: u64 = 256;
/// The backlog of a saturated disk. It keeps the device busy while admitted writers respond.
const STEADY_WINDOWS: u64 = 3;
/// In-sync replicas may exceed the limit of producers by so many windows, and thereby take precedence.
const REPLICA_WINDOWS: u64 = 2;
const BACKGROUND_WINDOWS: u64 = 2;
/// A file with a smaller backlog is synced at once.
pub(super) const SYNC_WINDOWS: u64 = STEADY_WINDOWS + REPLICA_WINDOWS + 1;
/// A smaller backlog is left to the next fsync.
pub(super) const START_CHUNKS: u64 = 256;
/// The largest burst, in seconds of the disk's bandwidth.
const BURST_SECONDS: u64 = 4;
/// The start of a burst may leave so many seconds of the disk's bandwidth unwritten. With more, a load just below the
/// bandwidth would use up the budget, and saturate the disk.
const POSTPONED_SECONDS: u64 = BURST_SECONDS / 2;
/// Covers the draining of a burst, at half of the bandwidth.
pub(super) const DRAIN_TIME: Duration = Duration::from_secs(3 * BURST_SECONDS);
/// A disk is busy if its rounds take more than half of such a period.
const BUSY_PERIOD: Duration = Duration::from_secs(2);
/// Volumes pass their first megabytes without a delay, so rounds of less time say nothing about the bandwidth.
const MIN_SAMPLE_TIME: Duration = Duration::from_millis(160);
/// The backlog of a burst may grow for this time, and has to shrink in each further such period.
const BURST_PERIOD: Duration = Duration::from_secs(5);
/// Saturation ends when nobody has waited for this time.
const CALM_TIME: Duration = Duration::from_secs(2);
/// The bandwidth is an average over about twice this time of rounds.
const SAMPLE_TIME: Duration = Duration::from_millis(500);

/// The kinds of writers that wait for a disk, in order of precedence. Coordinators and the metadata log never wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePriority {
    InSyncReplica,
    Producer,
    /// Copies, repairs, compaction and the like.
    Background,
}

impl WritePriority {
    pub const ALL: [WritePriority; 3] = [Self::InSyncReplica, Self::Producer, Self::Background];

    /// No kind starves. The parts add up to less than half, so a backlog still drains. That of producers lets up to six
    /// replicas with equal disks follow each other.
    pub(super) fn guaranteed_part(self, bytes: u64) -> i64 {
        let divisor = match self {
            Self::InSyncReplica | Self::Producer => 6,
            Self::Background => 12,
        };
        bytes as i64 / divisor
    }
}

#[derive(Debug)]
pub struct WritePace {
    chunk: u64,
    /// The most dirty bytes, whatever the bandwidth.
    memory: u64,
    /// Decaying sums of the recent rounds.
    sampled_bytes: f64,
    sampled_time: Duration,
    /// [`super::WriteBack::drained`] at the last update.
    drained: u64,
    load: Load,
    /// The start of the [`BUSY_PERIOD`], and the time of its rounds.
    period: (Mono, Duration),
}

#[derive(Clone, Copy, Debug)]
enum Load {
    KeepingUp,
    /// The period has to end with less than `backlog`.
    Burst {
        since: Mono,
        backlog: u64,
    },
    /// `excess` is what remains of the burst.
    Saturated {
        since: Mono,
        excess: u64,
        last_wait: Mono,
    },
}

impl WritePace {
    pub fn new(memory: u64) -> WritePace {
        WritePace::with_chunk(memory, CHUNK)
    }

    /// `chunk` is that of [`super::WriteBack::with_chunk`].
    pub fn with_chunk(memory: u64, chunk: u64) -> WritePace {
        WritePace {
            chunk,
            memory: memory.max(16 * MIN_WINDOW_CHUNKS * chunk),
            sampled_bytes: 0.0,
            sampled_time: Duration::ZERO,
            drained: 0,
            period: (Mono::MIN, Duration::ZERO),
            load: Load::KeepingUp,
        }
    }

    /// Adds the result of a round to the bandwidth.
    pub fn measure(&mut self, bytes: u64, time: Duration) {
        self.period.1 += time;
        // A short round shows the latency of the device.
        if bytes < MIN_WINDOW_CHUNKS * self.chunk {
            return;
        }
        self.sampled_bytes += bytes as f64;
        // One stall must not erase what is known.
        self.sampled_time += time.min(SAMPLE_TIME);
        if self.sampled_time > 2 * SAMPLE_TIME {
            self.sampled_bytes *= (2 * SAMPLE_TIME).div_duration_f64(self.sampled_time);
            self.sampled_time = 2 * SAMPLE_TIME;
        }
    }

    /// Whether write-back should begin, although nobody waits for it.
    pub fn is_due(&self, backlog: u64) -> bool {
        backlog >= (START_CHUNKS * self.chunk).min(self.budget() / 4)
    }

    /// Whether write-back must not be delayed: the bandwidth has to be measured, or the budget is running out.
    pub fn is_urgent(&self, backlog: u64) -> bool {
        let most = self.bandwidth().map_or(0, |rate| rate.saturating_mul(POSTPONED_SECONDS));
        self.is_due(backlog) && backlog >= most.min(self.budget() / 4 * 3)
    }

    pub fn is_saturated(&self) -> bool {
        matches!(self.load, Load::Saturated { .. })
    }

    /// Whether the saturation has outlasted a burst. With little memory, even a fast disk is saturated by one.
    pub(super) fn stays_saturated(&self, now: Mono) -> bool {
        matches!(self.load, Load::Saturated { since, .. } if now.since(since) >= DRAIN_TIME)
    }

    pub(super) fn is_busy(&mut self, now: Mono) -> bool {
        let is_busy = self.is_saturated() || self.period.1 > BUSY_PERIOD / 2;
        if now.since(self.period.0) >= BUSY_PERIOD {
            self.period = (now, Duration::ZERO);
        }
        is_busy
    }

    pub(super) fn bandwidth(&self) -> Option<u64> {
        let rate = || (self.sampled_bytes / self.sampled_time.as_secs_f64()) as u64;
        (self.sampled_time >= MIN_SAMPLE_TIME).then(rate)
    }

    /// Whole chunks. The window grows gradually at first.
    pub(super) fn window(&self) -> u64 {
        let bytes = self.sampled_bytes * ROUND.div_duration_f64(self.sampled_time.max(MIN_SAMPLE_TIME));
        let max_chunks = MAX_WINDOW_CHUNKS.min(self.memory / 16 / self.chunk);
        (bytes as u64 / self.chunk).clamp(MIN_WINDOW_CHUNKS, max_chunks) * self.chunk
    }

    fn budget(&self) -> u64 {
        let burst = self.bandwidth().map_or(u64::MAX, |rate| rate.saturating_mul(BURST_SECONDS));
        burst.max(START_CHUNKS * self.chunk).min(self.memory)
    }

    /// The bytes to admit in one round. The room for a burst is used without a charge, and must not be given twice.
    pub(super) fn room(&self, priority: WritePriority, backlog: u64) -> i64 {
        (self.limit(priority) as i64 - backlog as i64).min((SYNC_WINDOWS * self.window()) as i64)
    }

    /// The backlog up to which such writers are admitted.
    fn limit(&self, priority: WritePriority) -> u64 {
        let of_producers = match self.load {
            Load::Saturated { excess, .. } => excess + STEADY_WINDOWS * self.window(),
            _ => self.budget(),
        };
        match priority {
            WritePriority::InSyncReplica => of_producers + REPLICA_WINDOWS * self.window(),
            WritePriority::Producer => of_producers,
            WritePriority::Background => BACKGROUND_WINDOWS * self.window(),
        }
    }

    /// The backlog from which such writers take turns. Producers do so early, or the quickest would take all room.
    pub(super) fn threshold(&self, priority: WritePriority) -> u64 {
        match priority {
            WritePriority::Producer if self.is_saturated() => self.window(),
            _ => self.limit(priority),
        }
    }

    /// `has_demand`: producers or in-sync replicas wait. Returns the bytes drained since the last update.
    pub(super) fn update(&mut self, backlog: u64, drained: u64, has_demand: bool, now: Mono) -> u64 {
        let progress = drained - std::mem::replace(&mut self.drained, drained);
        let saturated = Load::Saturated { since: now, excess: backlog, last_wait: now };
        self.load = match self.load {
            Load::Saturated { since, excess, last_wait }
                if has_demand || now.since(last_wait) < CALM_TIME =>
            {
                // While writers overdraw the limit, lowering it would prolong the time in which nobody has a turn.
                let is_overdrawn = backlog > self.limit(WritePriority::InSyncReplica);
                let excess = excess.saturating_sub(if is_overdrawn { 0 } else { progress / 2 }).min(backlog);
                Load::Saturated { since, excess, last_wait: if has_demand { now } else { last_wait } }
            }
            _ if has_demand || backlog >= self.budget() => saturated,
            _ if backlog < SYNC_WINDOWS * self.window() => Load::KeepingUp,
            burst @ Load::Burst { since, .. } if now.since(since) < BURST_PERIOD => burst,
            Load::Burst { backlog: earlier, .. } if backlog >= earlier => saturated,
            Load::Burst { .. } => Load::Burst { since: now, backlog },
            _ => Load::Burst { since: now, backlog: u64::MAX },
        };
        progress
    }
}
