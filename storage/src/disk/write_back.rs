//! Paces the write-back of one disk, and bounds its dirty bytes.
//!
//! An fsync waits behind everything in the device's queue, and the kernel fills that queue with seconds of work. So
//! the backlog stays in the page cache, and goes to the device in rounds of one *window*.
//!
//! ```text
//!   writes ──► backlog (`file`) ──► one window at a time ──► device
//!     ▲                                    │ time of a round
//!     └── turns (`fair_queue`) ◄── room ◄──┘ (`pace`)
//! ```
//! Under a light load, chunks that a journal has go to the device at once (`PacedFile::write_back_early`).
//!
//! This provides no durability. Nothing here reads a clock: a task of the broker runs the rounds and times them.

mod fair_queue;
mod file;
mod pace;
mod share;
#[cfg(test)]
mod tests;

pub use file::CHUNK as WRITE_BACK_CHUNK;
pub(super) use file::PacedFile;
pub use pace::{WritePace, WritePriority};
pub use share::DiskShare;

use crate::sync::Mutex;
use crate::time::Mono;
use fair_queue::FairQueue;
use std::collections::VecDeque;
use std::sync::Weak;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, Waker};

/// The write-back of one disk. It has no effect before the first [`WriteBack::admit`].
#[derive(Debug)]
pub struct WriteBack {
    /// The unit of all sizes, in bytes.
    chunk: u64,
    backlog: AtomicU64,
    /// All bytes that have been sent from the backlog to the device.
    drained: AtomicU64,
    /// Files with a backlog, in the order of their next rounds.
    files: Mutex<VecDeque<Weak<PacedFile>>>,
    /// Held during a round, so that the device receives one window at a time.
    device: Mutex<()>,
    window: AtomicU64,
    /// For each priority, the backlog from which writers take turns.
    thresholds: [AtomicU64; 3],
    running_syncs: AtomicU64,
    /// The number of failed flushes of the device's cache.
    failed_flushes: AtomicU64,
    turns: Mutex<Turns>,
}

#[derive(Debug, Default)]
struct Turns {
    queues: [FairQueue; 3],
    scheduler: Option<Waker>,
    report: WriteBackReport,
    admissions: u64,
}

impl Drop for Turns {
    /// Lets the task that runs the rounds end.
    fn drop(&mut self) {
        self.scheduler.take().into_iter().for_each(Waker::wake);
    }
}

/// The state of a disk, for status and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteBackReport {
    /// The measured bandwidth, in bytes per second.
    pub bandwidth: Option<u64>,
    /// The disk has fallen behind, and its bandwidth is rationed.
    pub is_saturated: bool,
    /// The last time at which a producer or an in-sync replica waited during a lasting saturation.
    pub saturated_at: Option<Mono>,
    /// The last time at which the disk was saturated, or writing for most of the time.
    pub busy_at: Option<Mono>,
    /// How often a writer had to wait, in the order of [`WritePriority::ALL`].
    pub waits: [u64; 3],
}

impl WriteBackReport {
    /// Whether the disk has had little bandwidth to spare recently. A node can be idle while another drains a burst.
    pub fn was_busy(&self, now: Mono) -> bool {
        self.busy_at.is_some_and(|at| now.since(at) < pace::DRAIN_TIME)
    }
}

impl Default for WriteBack {
    fn default() -> WriteBack {
        WriteBack::with_chunk(WRITE_BACK_CHUNK)
    }
}

impl WriteBack {
    /// `chunk` is a power of two. With a small one, the kilobytes of a simulation cause rounds and saturation.
    pub fn with_chunk(chunk: u64) -> WriteBack {
        assert!(chunk.is_power_of_two());
        WriteBack {
            chunk,
            backlog: AtomicU64::new(0),
            drained: AtomicU64::new(0),
            files: Mutex::default(),
            device: Mutex::default(),
            window: AtomicU64::new(u64::MAX),
            thresholds: [u64::MAX; 3].map(AtomicU64::new),
            running_syncs: AtomicU64::new(0),
            failed_flushes: AtomicU64::new(0),
            turns: Mutex::default(),
        }
    }

    /// The dirty bytes, without the incomplete last chunk of each file.
    pub fn backlog(&self) -> u64 {
        self.backlog.load(Relaxed)
    }

    /// All bytes that have been sent from the backlog to the device.
    pub fn drained(&self) -> u64 {
        self.drained.load(Relaxed)
    }

    /// The number of full rounds that the backlog takes.
    pub fn backlog_rounds(&self) -> u64 {
        self.backlog() / self.window.load(Relaxed)
    }

    /// Whether the backlog contains a burst. An fsync that can be postponed should be.
    pub fn is_behind(&self) -> bool {
        self.backlog() > pace::START_CHUNKS * self.chunk && self.backlog_rounds() > 2 * pace::SYNC_WINDOWS
    }

    /// Whether such writes have to be charged to a [`DiskShare`].
    pub fn is_rationed(&self, priority: WritePriority) -> bool {
        self.backlog() >= self.thresholds[priority as usize].load(Relaxed)
    }

    /// Makes all writers take turns, until the next admission.
    #[cfg(feature = "testing")]
    pub fn ration(&self) {
        self.thresholds.iter().for_each(|threshold| threshold.store(0, Relaxed));
    }

    pub fn report(&self) -> WriteBackReport {
        self.turns.lock().report
    }

    /// Writes up to one window of the backlog to the device. Blocks. Returns by how much the backlog was drained
    /// meanwhile, including by fsyncs, which share the device.
    pub fn write_round(&self) -> u64 {
        let drained = self.drained.load(Relaxed);
        let mut begun = vec![];
        let device = self.device.lock();
        let mut left = self.window.load(Relaxed);
        let count = self.files.lock().len();
        for _ in 0..count {
            let Some(file) = self.files.lock().pop_front().and_then(|file| file.upgrade()) else { continue };
            let bytes = file.begin_write_back(left);
            left = left.saturating_sub(bytes.end - bytes.start);
            begun.push((file, bytes));
            if left == 0 {
                break;
            }
        }
        for (file, bytes) in &begun {
            file.finish_write_back(bytes.clone());
            file.requeue();
        }
        // Before the files: closing a deleted one can take long.
        drop(device);
        self.drained.load(Relaxed) - drained
    }

    /// Lets waiting writers use the room that the disk has made.
    pub fn admit(&self, pace: &mut WritePace, now: Mono) {
        let mut turns = self.turns.lock();
        let backlog = self.backlog();
        let is_waiting = |priority: WritePriority| turns.queues[priority as usize].has_waiting();
        let has_demand = is_waiting(WritePriority::InSyncReplica) || is_waiting(WritePriority::Producer);
        let drained = pace.update(backlog, self.drained.load(Relaxed), has_demand, now);
        self.window.store(pace.window(), Relaxed);
        for priority in WritePriority::ALL {
            self.thresholds[priority as usize].store(pace.threshold(priority), Relaxed);
            let room = pace.room(priority, backlog);
            turns.queues[priority as usize].admit(room, priority.guaranteed_part(drained));
        }
        turns.admissions += 1;
        (turns.report.bandwidth, turns.report.is_saturated) = (pace.bandwidth(), pace.is_saturated());
        if pace.is_busy(now) {
            turns.report.busy_at = Some(now);
        }
        if has_demand && pace.stays_saturated(now) {
            turns.report.saturated_at = Some(now);
        }
    }

    /// Ready while a writer waits for its turn. For the task that runs the rounds, which a growing backlog also wakes.
    pub fn poll_waiting(&self, cx: &Context<'_>) -> Poll<()> {
        let mut turns = self.turns.lock();
        if turns.queues.iter().any(FairQueue::has_waiting) {
            return Poll::Ready(());
        }
        turns.scheduler = Some(cx.waker().clone());
        Poll::Pending
    }

    /// The number of the round for which producers or in-sync replicas wait. If it stays the same, the disk hangs.
    pub fn awaited_round(&self) -> Option<u64> {
        let turns = self.turns.lock();
        let foreground = &turns.queues[..WritePriority::Background as usize];
        foreground.iter().any(FairQueue::has_waiting).then_some(turns.admissions)
    }

    /// Whether an fsync is under way.
    pub fn is_syncing(&self) -> bool {
        self.running_syncs.load(Relaxed) > 0
    }

    /// The device may have lost the writes of any file, so the next sync of each open one fails.
    pub(super) fn note_failed_flush(&self) {
        self.failed_flushes.fetch_add(1, Relaxed);
    }

    pub(super) fn during_sync<T>(&self, sync: impl FnOnce() -> T) -> T {
        self.running_syncs.fetch_add(1, Relaxed);
        let result = sync();
        self.running_syncs.fetch_sub(1, Relaxed);
        result
    }
}
