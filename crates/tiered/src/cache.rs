//! Downloads of blocks and footers, and their cache in memory.
//!
//! A read never waits here: it requests a download, which outlives it and is shared by all readers. Memory is charged
//! before the download.

use crate::error::{RemoteMiss, TierError};
use crate::object::{Footer, ObjectId};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, interval, timeout};

/// Bounds the number of entries, which eviction scans.
const MIN_CHARGE: usize = 64 << 10;
/// An entry that nobody has read is not evicted for this time. Otherwise many readers could evict each other's blocks
/// for ever.
const UNREAD_TIME: Duration = Duration::from_secs(3);
const FIRST_READ_AHEAD: usize = 8 << 20;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_IDLE_TIME: Duration = Duration::from_secs(60);
/// A read that found no room tries again after this time.
const ROOM_INTERVAL: Duration = Duration::from_millis(100);

/// An object, and the position and length of a range in it.
pub(crate) type CacheKey = (ObjectId, u64, u32);
pub(crate) type Download = BoxFuture<'static, Result<Content, TierError>>;

#[derive(Clone)]
pub(crate) enum Content {
    Footer(Arc<Footer>),
    Blocks(Bytes),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// Leaves an eighth of the cache to entries that have been read, such as the footers that lead to the blocks.
    Now,
    /// Read-ahead, which may occupy only three quarters of the cache.
    Soon,
}

pub(crate) struct DownloadCache {
    capacity: usize,
    state: Mutex<State>,
    has_requests: Notify,
    progress: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    entries: BTreeMap<CacheKey, Entry>,
    requests: Vec<(CacheKey, Download)>,
    /// The partitions that are being read, each with the time and size of its last read-ahead.
    readers: BTreeMap<String, (Instant, usize)>,
}

struct Entry {
    content: Result<Content, RemoteMiss>,
    charge: usize,
    is_read: bool,
    /// The end of the download, or the last successful read.
    used_at: Instant,
}

/// A subscription to the downloads of this broker.
#[derive(Clone, Debug)]
pub struct Downloads(watch::Receiver<()>);

impl Downloads {
    /// Waits until a pending read may succeed.
    pub async fn progress(&mut self) {
        let _ = timeout(ROOM_INTERVAL, self.0.changed()).await;
    }
}

impl Entry {
    fn is_pinned(&self, now: Instant) -> bool {
        match self.content {
            Ok(_) => !self.is_read && now < self.used_at + UNREAD_TIME,
            Err(miss) => miss == RemoteMiss::Pending,
        }
    }

    fn is_due_for_retry(&self, now: Instant) -> bool {
        matches!(self.content, Err(RemoteMiss::Failed)) && now >= self.used_at + RETRY_DELAY
    }
}

impl DownloadCache {
    pub fn new(capacity: usize) -> DownloadCache {
        DownloadCache {
            capacity,
            state: Mutex::default(),
            has_requests: Notify::new(),
            progress: watch::Sender::new(()),
        }
    }

    pub fn subscribe(&self) -> Downloads {
        Downloads(self.progress.subscribe())
    }

    fn read_ahead_capacity(&self) -> usize {
        self.capacity / 4 * 3
    }

    /// The bytes to read ahead in a partition. They double with each call, up to a fair share of the cache, and
    /// of one second at the limited `rate`: reads must not queue behind much read-ahead.
    pub(crate) fn read_ahead_bytes(&self, partition: &str, rate: Option<usize>) -> usize {
        let (now, readers) = (Instant::now(), &mut self.state.lock().readers);
        readers.retain(|_, (time, _)| now < *time + UNREAD_TIME);
        let wanted =
            readers.remove(partition).map_or(FIRST_READ_AHEAD, |(_, bytes)| FIRST_READ_AHEAD.max(2 * bytes));
        let shared = self.read_ahead_capacity().min(rate.unwrap_or(usize::MAX));
        let bytes = wanted.min(shared / (readers.len() + 1));
        readers.insert(partition.to_owned(), (now, bytes));
        bytes
    }

    /// The range that contains this position of an object, if one is cached or on its way.
    pub fn range_at(&self, object: ObjectId, position: u64) -> Option<CacheKey> {
        let state = self.state.lock();
        let mut earlier = state.entries.range((object, 0, 0)..=(object, position, u32::MAX));
        let (&(_, at, len), _) =
            earlier.rfind(|(_, entry)| !matches!(entry.content, Err(RemoteMiss::Failed)))?;
        (position < at + u64::from(len)).then_some((object, at, len))
    }

    pub fn get(
        &self,
        key @ (_, _, len): CacheKey,
        need: Need,
        download: impl FnOnce() -> Download,
    ) -> Result<Content, RemoteMiss> {
        let (now, mut state) = (Instant::now(), self.state.lock());
        if let Some(entry) = state.entries.get_mut(&key).filter(|entry| !entry.is_due_for_retry(now)) {
            if need == Need::Now && entry.content.is_ok() {
                (entry.is_read, entry.used_at) = (true, now);
            }
            return entry.content.clone();
        }
        let charge = MIN_CHARGE.max(len as usize);
        if self.make_room(&mut state, charge, need, now) {
            state.entries.insert(
                key,
                Entry { content: Err(RemoteMiss::Pending), charge, is_read: false, used_at: now },
            );
            state.requests.push((key, download()));
            self.has_requests.notify_one();
        }
        Err(RemoteMiss::Pending)
    }

    /// A batch that exceeds the capacity is admitted alone.
    fn make_room(&self, state: &mut State, charge: usize, need: Need, now: Instant) -> bool {
        let entries = &mut state.entries;
        let pinned: usize =
            entries.values().filter(|entry| entry.is_pinned(now)).map(|entry| entry.charge).sum();
        let fits = match need {
            Need::Now => pinned == 0 || pinned + charge <= self.capacity / 8 * 7,
            Need::Soon => pinned + charge <= self.read_ahead_capacity(),
        };
        let mut total = charge + entries.values().map(|entry| entry.charge).sum::<usize>();
        while fits && total > self.capacity {
            let unpinned = entries.iter().filter(|(_, entry)| !entry.is_pinned(now));
            let Some((&oldest, _)) = unpinned.min_by_key(|(_, entry)| entry.used_at) else { break };
            total -= entries.remove(&oldest).map_or(0, |entry| entry.charge);
        }
        fits
    }

    pub async fn run(&self) {
        let (mut running, mut expiry) = (FuturesUnordered::new(), interval(MAX_IDLE_TIME));
        loop {
            tokio::select! {
                biased;
                () = self.has_requests.notified() => {
                    for (key, download) in std::mem::take(&mut self.state.lock().requests) {
                        running.push(async move { self.finish(key, download.await) });
                    }
                }
                Some(()) = running.next() => {}
                now = expiry.tick() => {
                    let entries = &mut self.state.lock().entries;
                    entries.retain(|_, entry| entry.is_pinned(now) || now < entry.used_at + MAX_IDLE_TIME);
                }
            }
        }
    }

    fn finish(&self, key: CacheKey, content: Result<Content, TierError>) {
        if let Some(entry) = self.state.lock().entries.get_mut(&key) {
            (entry.content, entry.used_at) = (content.map_err(|_| RemoteMiss::Failed), Instant::now());
        }
        self.progress.send_replace(());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::LeaderEpoch;
    use futures_util::future::join_all;
    use std::cell::Cell;

    #[tokio::test(start_paused = true)]
    async fn more_readers_than_the_cache_has_room_for_download_each_block_once() {
        let (cache, started) = (&DownloadCache::new(4 << 20), &Cell::new(0));
        let read = |random| async move {
            let (object, mut downloads) =
                (ObjectId { start: 0, epoch: LeaderEpoch(0), random }, cache.subscribe());
            let download = || -> Download {
                started.set(started.get() + 1);
                Box::pin(async { Ok(Content::Blocks(Bytes::new())) })
            };
            while cache.get((object, 0, 1 << 20), Need::Now, download).is_err() {
                assert!(cache.state.lock().entries.len() <= 4);
                downloads.progress().await;
            }
        };
        tokio::select! {
            () = cache.run() => unreachable!(),
            _ = join_all((0..50).map(read)) => assert_eq!(started.get(), 50),
        }
    }
}
