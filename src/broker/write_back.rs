//! Runs the rounds of each disk's [`WriteBack`].

use common::seam::{self, Clock};
use futures_util::future::select;
use std::collections::HashMap;
use std::future::poll_fn;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use storage::disk::{Reserve, ReservingDisk, WriteBack, WritePace};
use tokio::time::{Instant, sleep, timeout_at};

/// The time without a round after which a disk is idle.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// An idle disk receives only urgent rounds for this time.
const START_DELAY: Duration = Duration::from_secs(4);
/// How often a busy disk is checked for a full window.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);
/// The time for admitted writers to use their room, before it is given to others.
const RESPONSE_TIME: Duration = Duration::from_millis(5);
/// Dirty bytes take at most this part of the memory. The kernel begins its own write-back, unpaced, at a tenth, or at
/// each disk's share of that.
const MEMORY_DIVISOR: u64 = 16;
/// Rounds pause for fsyncs during at most this part of their time, of which they can save up [`MAX_SYNC_PAUSE`].
const SYNC_PAUSE_DIVISOR: u32 = 12;
const MAX_SYNC_PAUSE: Duration = Duration::from_millis(500);
const SYNC_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Rounds only fill the device's write cache. An fsync that finds seconds of writes there stalls the whole device.
const FLUSH_INTERVAL: Duration = Duration::from_millis(500);

/// Pairs each directory with the write-back of its file system.
pub(crate) fn by_disk(
    dirs: impl Iterator<Item = PathBuf>,
) -> impl Iterator<Item = (PathBuf, Arc<WriteBack>)> {
    let mut known = HashMap::<u64, Arc<WriteBack>>::new();
    let new = || Arc::new(WriteBack::with_chunk(seam::write_back_chunk()));
    dirs.map(move |dir| {
        let shared = seam::device(&dir).map(|device| known.entry(device).or_insert_with(new).clone());
        (dir, shared.unwrap_or_else(new))
    })
}

/// Paces each disk until the node has dropped `disk`.
pub fn start(disk: &ReservingDisk, clock: Clock) {
    let mut disks: Vec<(&Arc<WriteBack>, &Arc<Reserve>)> = vec![];
    for reserve in disk.reserves() {
        let write_back = reserve.space().write_back();
        if !disks.iter().any(|(known, _)| Arc::ptr_eq(known, write_back)) {
            disks.push((write_back, reserve));
        }
    }
    let memory = net::budget::available_memory() as u64 / MEMORY_DIVISOR;
    for (disk, reserve) in &disks {
        let mut pace = WritePace::with_chunk(memory / disks.len() as u64, seam::write_back_chunk());
        disk.admit(&mut pace, clock.mono());
        let scheduler = Scheduler { pace, clock, sync_pause: MAX_SYNC_PAUSE };
        seam::spawn(scheduler.run(Arc::downgrade(disk), Arc::downgrade(reserve)));
    }
}

struct Scheduler {
    pace: WritePace,
    clock: Clock,
    /// The time for which rounds may still pause for fsyncs.
    sync_pause: Duration,
}

impl Scheduler {
    async fn run(mut self, disk: Weak<WriteBack>, reserve: Weak<Reserve>) {
        while let Some(disk) = self.wait_for_work(&disk).await {
            let flushes = flush_periodically(&disk, &reserve, self.clock);
            let rounds = async {
                self.absorb_burst(&disk).await;
                self.write_until_idle(&disk).await;
            };
            select(pin!(rounds), pin!(flushes)).await;
        }
    }

    /// `None` once the node has dropped the disk.
    async fn wait_for_work(&self, disk: &Weak<WriteBack>) -> Option<Arc<WriteBack>> {
        poll_fn(|cx| match disk.upgrade() {
            Some(disk) => poll_work(&disk, cx, |backlog| self.pace.is_due(backlog)).map(|()| Some(disk)),
            None => Poll::Ready(None),
        })
        .await
    }

    /// Write-back takes processor time from a burst, which may end soon.
    async fn absorb_burst(&mut self, disk: &Arc<WriteBack>) {
        let end = Instant::now() + START_DELAY;
        while Instant::now() < end && !self.pace.is_saturated() {
            if has_work_before(disk, end, |backlog| self.pace.is_urgent(backlog)).await {
                self.write_round(disk).await;
                disk.admit(&mut self.pace, self.clock.mono());
            }
        }
    }

    async fn write_until_idle(&mut self, disk: &Arc<WriteBack>) {
        let mut last_round = Instant::now();
        while last_round.elapsed() < IDLE_INTERVAL || self.pace.is_saturated() {
            if has_work_before(disk, Instant::now() + BUSY_INTERVAL, |_| disk.backlog_rounds() > 0).await {
                self.write_round(disk).await;
                last_round = Instant::now();
            }
            disk.admit(&mut self.pace, self.clock.mono());
        }
    }

    async fn write_round(&mut self, disk: &Arc<WriteBack>) {
        self.pause_for_syncs(disk).await;
        let disk = disk.clone();
        let (bytes, time) = seam::run_blocking(move || {
            let begun = Instant::now();
            (disk.write_round(), begun.elapsed())
        })
        .await;
        self.pace.measure(bytes, time);
        if bytes == 0 {
            sleep(RESPONSE_TIME).await;
        }
        self.sync_pause = (self.sync_pause + time / SYNC_PAUSE_DIVISOR).min(MAX_SYNC_PAUSE);
    }

    /// An fsync makes several requests in turn, for its data and for the journal. Each would wait for another window.
    async fn pause_for_syncs(&mut self, disk: &WriteBack) {
        let begun = Instant::now();
        while disk.is_syncing() && begun.elapsed() + SYNC_POLL_INTERVAL < self.sync_pause / 2 {
            sleep(SYNC_POLL_INTERVAL).await;
        }
        self.sync_pause = self.sync_pause.saturating_sub(begun.elapsed());
    }
}

/// Never returns.
async fn flush_periodically(disk: &WriteBack, reserve: &Weak<Reserve>, clock: Clock) {
    loop {
        sleep(FLUSH_INTERVAL).await;
        if let Some(reserve) = reserve.upgrade().filter(|_| disk.report().was_busy(clock.mono())) {
            seam::run_blocking(move || reserve.flush_device()).await;
        }
    }
}

async fn has_work_before(disk: &WriteBack, deadline: Instant, is_due: impl Fn(u64) -> bool) -> bool {
    timeout_at(deadline, poll_fn(|cx| poll_work(disk, cx, &is_due))).await.is_ok()
}

/// Ready while a writer waits for the disk, or its backlog is due.
fn poll_work(disk: &WriteBack, cx: &Context<'_>, is_due: impl Fn(u64) -> bool) -> Poll<()> {
    match disk.poll_waiting(cx) {
        Poll::Pending if !is_due(disk.backlog()) => Poll::Pending,
        _ => Poll::Ready(()),
    }
}
