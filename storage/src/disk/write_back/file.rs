//! The part of one open file that awaits write-back.

use super::pace::SYNC_WINDOWS;
use crate::disk::{File, Space, WriteBack, WriteBackStep};
use crate::sync::Mutex;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Waker;

/// Only complete chunks are written back. Smaller writes would use up a volume's IOPS, and an append can have to wait
/// for a page that is on its way to the device. Most appends complete no chunk, and so cost nothing here.
pub const CHUNK: u64 = 256 << 10;
/// How often an fsync waits for what was appended meanwhile. On a saturated disk, each pass halves the backlog.
const MAX_SYNC_PASSES: usize = 8;
/// The scheduler is woken whenever the backlog has grown by so many chunks, or a burst could use up its budget beside
/// an idle device.
const WAKE_CHUNKS: u64 = 32;

#[derive(Debug)]
pub struct PacedFile {
    file: Arc<dyn File>,
    dir: Arc<Space>,
    dirty: Mutex<Dirty>,
    /// The kernel reports a failed write once. If write-back receives the report, the next sync has to return it.
    /// Locked during these calls, so that a sync that overlaps one cannot miss its error.
    error: Mutex<Option<io::Error>>,
    /// The disk's number when the file was opened or last synced.
    failed_flushes: AtomicU64,
}

#[derive(Debug, Default)]
struct Dirty {
    /// Whole chunks. They are a part of the disk's backlog.
    bytes: Range<u64>,
    /// The file is in the disk's queue, or in the current round.
    is_queued: bool,
}

impl PacedFile {
    pub fn new(file: Arc<dyn File>, dir: Arc<Space>) -> Arc<PacedFile> {
        let failed_flushes = dir.write_back().failed_flushes.load(Relaxed).into();
        Arc::new(PacedFile { file, dir, dirty: Mutex::default(), error: Mutex::default(), failed_flushes })
    }

    /// Notes a write of `len` bytes.
    #[inline]
    pub fn written(self: &Arc<Self>, at: u64, len: u64) {
        let chunks = self.chunk_start(at)..self.chunk_start(at + len);
        if !chunks.is_empty() {
            self.add(chunks);
        }
    }

    /// Large files are written sequentially. After a jump, the earlier chunks are left to the kernel.
    fn add(self: &Arc<Self>, chunks: Range<u64>) {
        let mut dirty = self.dirty.lock();
        let start = if dirty.bytes.end == chunks.start { dirty.bytes.start } else { chunks.start };
        self.set(&mut dirty, start..chunks.end);
        if !dirty.is_queued {
            self.enqueue(&mut dirty);
        }
    }

    /// Begins the write-back of the chunks that a write has completed, and of as many earlier ones. They count as
    /// drained at once. During a round they stay in the backlog, because the caller must not wait for it.
    pub fn write_back_early(&self, at: u64, len: u64) {
        let completed = self.chunk_start(at + len) - self.chunk_start(at);
        if completed > 0
            && let Some(_device) = self.disk().device.try_lock()
        {
            self.cleaned_below(self.begin_write_back(2 * completed).end);
        }
    }

    pub fn truncated(&self, len: u64) {
        let mut dirty = self.dirty.lock();
        let end = dirty.bytes.end.min(self.chunk_start(len));
        let start = dirty.bytes.start.min(end);
        self.set(&mut dirty, start..end);
    }

    /// An fsync would queue all dirty pages of the file at once, so a large backlog is written in rounds first.
    pub fn sync(&self) -> io::Result<()> {
        for _ in 0..MAX_SYNC_PASSES {
            let (dirty, window) = (self.dirty_bytes(), self.disk().window.load(Relaxed));
            if (dirty.end - dirty.start) / window < SYNC_WINDOWS {
                break;
            }
            while self.write_round_below(dirty.end) {}
        }
        let end = self.dirty_bytes().end;
        let synced = self.disk().during_sync(|| self.dir.during(|| self.file.sync()));
        self.cleaned_below(end);
        self.error.lock().take().map_or(synced, Err).and(self.check_flushes())
    }

    fn check_flushes(&self) -> io::Result<()> {
        let failed = self.disk().failed_flushes.load(Relaxed);
        if self.failed_flushes.fetch_max(failed, Relaxed) < failed {
            return Err(rustix::io::Errno::IO.into());
        }
        Ok(())
    }

    /// Returns whether dirty bytes remain below `end`.
    fn write_round_below(&self, end: u64) -> bool {
        let _device = self.disk().device.lock();
        let bytes = self.begin_write_back(self.disk().window.load(Relaxed));
        self.finish_write_back(bytes.clone());
        !bytes.is_empty() && bytes.end < end
    }

    /// Sends the first dirty bytes to the device, at most `max_bytes`, and returns them.
    pub(super) fn begin_write_back(&self, max_bytes: u64) -> Range<u64> {
        let dirty = self.dirty_bytes();
        let bytes = dirty.start..dirty.end.min(dirty.start.saturating_add(max_bytes));
        self.call(bytes.clone(), WriteBackStep::Begin);
        bytes
    }

    pub(super) fn finish_write_back(&self, bytes: Range<u64>) {
        self.call(bytes.clone(), WriteBackStep::Finish);
        self.cleaned_below(bytes.end);
    }

    /// Ends the file's part in a round.
    pub(super) fn requeue(self: &Arc<Self>) {
        let mut dirty = self.dirty.lock();
        dirty.is_queued = false;
        if !dirty.bytes.is_empty() {
            self.enqueue(&mut dirty);
        }
    }

    fn enqueue(self: &Arc<Self>, dirty: &mut Dirty) {
        dirty.is_queued = true;
        let mut files = self.disk().files.lock();
        // Without a backlog there are no rounds, which would remove closed files.
        if files.len() == files.capacity() {
            files.retain(|file| file.strong_count() > 0);
        }
        files.push_back(Arc::downgrade(self));
    }

    fn call(&self, bytes: Range<u64>, step: WriteBackStep) {
        let mut error = self.error.lock();
        if !bytes.is_empty()
            && let Err(failure) = self.dir.during(|| self.file.write_back(bytes, step))
        {
            error.get_or_insert(failure);
        }
    }

    fn disk(&self) -> &WriteBack {
        self.dir.write_back()
    }

    fn chunk_start(&self, at: u64) -> u64 {
        at & !(self.disk().chunk - 1)
    }

    fn dirty_bytes(&self) -> Range<u64> {
        self.dirty.lock().bytes.clone()
    }

    fn cleaned_below(&self, position: u64) {
        let mut dirty = self.dirty.lock();
        let Range { start, end } = dirty.bytes;
        self.set(&mut dirty, position.clamp(start, end)..end);
        self.disk().drained.fetch_add(dirty.bytes.start - start, Relaxed);
    }

    fn set(&self, dirty: &mut Dirty, bytes: Range<u64>) {
        let change = (bytes.end - bytes.start).wrapping_sub(dirty.bytes.end - dirty.bytes.start);
        let before = self.disk().backlog.fetch_add(change, Relaxed);
        dirty.bytes = bytes;
        let step = WAKE_CHUNKS * self.disk().chunk;
        if before.wrapping_add(change) / step > before / step {
            self.disk().turns.lock().scheduler.take().into_iter().for_each(Waker::wake);
        }
    }
}

impl Drop for PacedFile {
    /// Logs keep their files open until they are synced or deleted.
    fn drop(&mut self) {
        self.truncated(0);
        if let Some(error) = self.error.lock().take() {
            tracing::error!("a file was closed without an fsync after its write-back failed: {error}");
        }
    }
}
