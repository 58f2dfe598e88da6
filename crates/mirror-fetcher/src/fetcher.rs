//! Fetches from one broker of the source as an ordinary consumer. A partition that fails does not delay the others.

use super::cursor::{CopyFailure, MirrorCursor};
use super::error::FetcherResult;
use super::status::GRACE_TIME;
use super::{MirrorFetchers, SourceRoute};
use client::{ClusterClient, NamedPartition, OffsetAt, SourceBatches, SourceSession};
use common::mirror::MirrorEvent;
use common::quota::disk_turn;
use common::retries::RetryBackoff;
use common::types::{ErrorCode, FetchOrder, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::{DiskShare, WritePriority};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Large enough to fill a long network path with one request in flight.
const MAX_FETCH_BYTES: u64 = 16 << 20;
const MAX_WAIT: Duration = Duration::from_millis(500);
/// After a response of this size, the source collects records for the next one. Otherwise a busy source would serve
/// one fetch for each batch, thousands per second.
const BUSY_RESPONSE_BYTES: usize = 8 << 10;
const BUSY_MIN_FETCH_BYTES: u64 = 512 << 10;
/// While the source is busy, or a partition waits for its followers.
const SHORT_WAIT: Duration = Duration::from_millis(5);
/// For the lag of the partitions that are not being fetched.
const PROBE_INTERVAL: Duration = Duration::from_secs(2);

struct Fetcher {
    shared: Arc<MirrorFetchers>,
    broker: i32,
    cursors: Vec<MirrorCursor>,
    session: SourceSession,
    /// The fetchers of this source broker, which divide the size of a throttled response.
    siblings: u64,
    order: FetchOrder,
    next_probe: Instant,
    last_response_bytes: usize,
    disk_share: DiskShare,
}

pub(super) async fn run(
    shared: Arc<MirrorFetchers>,
    broker: i32,
    siblings: u64,
    mut assigned: watch::Receiver<Vec<SourceRoute>>,
) {
    let (cursors, session, order, disk_share, mut source) = Default::default();
    let mut fetcher = Fetcher {
        shared,
        broker,
        cursors,
        session,
        siblings,
        order,
        next_probe: Instant::now(),
        last_response_bytes: 0,
        disk_share,
    };
    let mut backoff = RetryBackoff::new(Duration::from_millis(500));
    while let Ok(has_changed) = assigned.has_changed() {
        if has_changed {
            fetcher.assign(assigned.borrow_and_update().clone());
        }
        if let Err(error) = fetcher.step(&mut source).await {
            fetcher.cursors.iter_mut().for_each(|cursor| cursor.fail(error.to_string(), GRACE_TIME));
            fetcher.shared.outdated.notify_one();
            backoff.wait().await;
        } else {
            backoff.restart();
        }
        disk_turn(&fetcher.disk_share).await;
    }
}

impl Fetcher {
    /// Keeps the turns of the known partitions.
    fn assign(&mut self, routes: Vec<SourceRoute>) {
        let mut new =
            BTreeMap::from_iter(routes.into_iter().map(|route| (route.partition.place.clone(), route)));
        self.cursors.retain(|cursor| {
            let SourceRoute { partition, leader_epoch, .. } = &cursor.route;
            let is_same =
                |it: &SourceRoute| Arc::ptr_eq(&it.partition, partition) && it.leader_epoch == *leader_epoch;
            new.get(&partition.place).is_some_and(is_same) && new.remove(&partition.place).is_some()
        });
        self.cursors.extend(new.into_values().map(|route| MirrorCursor::new(self.shared.clone(), route)));
    }

    async fn step(&mut self, known: &mut Option<ClusterClient>) -> FetcherResult<()> {
        let MirrorFetchers { mirror, local, throttle, .. } = &*self.shared.clone();
        let (mut source, definition) = (mirror.connect(known.take()).await?, mirror.definition()?);
        self.probe(&mut source).await?;
        let (rate, now) = (definition.options.throttle.unwrap_or(u64::MAX), local.clock.now());
        throttle.set_rate(rate.try_into().unwrap_or(i64::MAX), now.mono);
        let pause = if definition.is_paused { MAX_WAIT } else { throttle.wait(now.mono, MAX_WAIT) };
        if pause.is_zero() {
            self.fetch(&mut source, rate.div_ceil(self.siblings).min(MAX_FETCH_BYTES)).await?;
        } else {
            sleep(pause).await;
        }
        *known = Some(source);
        Ok(())
    }

    async fn fetch(&mut self, source: &mut ClusterClient, max_bytes: u64) -> FetcherResult<()> {
        let mut ready = Vec::from_iter((0..self.cursors.len()).filter(|nth| self.cursors[*nth].prepare()));
        // The source fills a response in the order of the request.
        ready.sort_by_key(|nth| self.cursors[*nth].turn);
        let is_busy = std::mem::take(&mut self.last_response_bytes) >= BUSY_RESPONSE_BYTES;
        let min_bytes = if is_busy { BUSY_MIN_FETCH_BYTES.min(max_bytes / 2) } else { 1 };
        let wait = if is_busy || self.cursors.iter().any(MirrorCursor::awaits_followers) {
            SHORT_WAIT
        } else {
            MAX_WAIT
        };
        if ready.is_empty() {
            sleep(wait).await;
            return Ok(());
        }
        let wanted = Vec::from_iter(ready.iter().map(|nth| self.cursors[*nth].request()));
        let (session, bytes) = (Some(&mut self.session), min_bytes as i32..=max_bytes as i32);
        let results = source.source_batches_in(session, self.broker, &wanted, bytes, wait).await?;
        let (mut received, mut out_of_range, mut events) = (vec![], vec![], vec![]);
        for (nth, result) in ready.into_iter().zip(results) {
            if let Ok(found) = &result {
                self.count(nth, found);
            }
            match result.map_err(CopyFailure::Source).and_then(|found| self.cursors[nth].receive(found)) {
                Ok((batches, new)) => {
                    received.push((nth, batches));
                    events.extend(new.into_iter().map(|event| (nth, event)));
                }
                // The source delays the next request.
                Err(CopyFailure::Source(ErrorCode::ThrottlingQuotaExceeded)) => {}
                Err(CopyFailure::Source(ErrorCode::OffsetOutOfRange)) => out_of_range.push(nth),
                Err(failure) => self.fail(nth, failure),
            }
        }
        let starts = self.offsets(source, &out_of_range, OffsetAt::Start).await?;
        for nth in out_of_range {
            let start = starts.get(&self.cursors[nth].route.partition.place).copied();
            let start = start.unwrap_or(Err(ErrorCode::UnknownTopicOrPartition)).map_err(CopyFailure::Source);
            match start.and_then(|start| self.cursors[nth].relocate(start)) {
                Ok(event) => events.extend(event.map(|event| (nth, event))),
                Err(failure) => self.fail(nth, failure),
            }
        }
        self.record(events).await?;
        if !self.shared.mirror.definition()?.is_paused {
            for (nth, mut batches) in received {
                let settled =
                    self.cursors[nth].settle_transactions(source, self.broker, &mut batches).await?;
                let appended = settled.and_then(|()| self.cursors[nth].append(batches));
                appended.unwrap_or_else(|failure| self.fail(nth, failure));
            }
        }
        Ok(())
    }

    /// Charges the throttle and the disk, and updates the partition's turn.
    fn count(&mut self, nth: usize, found: &SourceBatches) {
        let (cursor, bytes) = (&mut self.cursors[nth], found.records.len());
        if bytes > 0 {
            self.shared.throttle.take(bytes, self.shared.local.clock.now().mono);
            cursor.route.partition.replica.charge(&self.disk_share, WritePriority::Producer, bytes);
            self.last_response_bytes += bytes;
        }
        let has_backlog = cursor.request().offset < found.high_watermark;
        self.order.update(&mut cursor.turn, bytes > 0, has_backlog);
    }

    async fn record(&mut self, events: Vec<(usize, MirrorEvent)>) -> FetcherResult<()> {
        let edits = Vec::from_iter(events.iter().map(|(nth, event)| self.cursors[*nth].edit(event.clone())));
        for ((nth, event), outcome) in events.iter().zip(self.shared.mirror.edit(edits).await?) {
            match outcome {
                Ok(()) => self.cursors[*nth].recorded(event),
                Err(error) => self.fail(*nth, CopyFailure::Local(error.code)),
            }
        }
        Ok(())
    }

    fn fail(&mut self, nth: usize, failure: CopyFailure) {
        if matches!(failure, CopyFailure::Source(_)) {
            self.shared.outdated.notify_one();
        }
        self.cursors[nth].fail(failure.to_string(), failure.grace());
    }

    async fn probe(&mut self, source: &mut ClusterClient) -> FetcherResult<()> {
        if Instant::now() < self.next_probe {
            return Ok(());
        }
        self.next_probe = Instant::now() + PROBE_INTERVAL;
        let now = self.shared.local.clock.now().wall;
        let is_stale = |nth: &usize| {
            let seen = self.cursors[*nth].route.partition.status.lock().source_end;
            seen.is_none_or(|(_, time)| now.since(time) >= PROBE_INTERVAL / 2)
        };
        let stale = Vec::from_iter((0..self.cursors.len()).filter(is_stale));
        let ends = self.offsets(source, &stale, OffsetAt::End).await?;
        for partition in stale.into_iter().map(|nth| &self.cursors[nth].route.partition) {
            if let Some(Ok(end)) = ends.get(&partition.place) {
                partition.status.lock().observe(*end, partition.replica.published_offsets().log_end, now);
            }
        }
        Ok(())
    }

    async fn offsets(
        &self,
        source: &mut ClusterClient,
        of: &[usize],
        at: OffsetAt,
    ) -> FetcherResult<BTreeMap<NamedPartition, Result<Offset, ErrorCode>>> {
        let places = Vec::from_iter(
            of.iter().map(|nth| (self.cursors[*nth].route.partition.place.clone(), self.broker)),
        );
        Ok(source.each_offset(&places, at).await?)
    }
}
