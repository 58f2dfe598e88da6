//! Writes the object of one segment. Every batch from the local log is verified on the way.

use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::object::{ObjectEncoder, ObjectId, PART_BYTES};
use crate::remote_log::RemoteLog;
use crate::requests::{Retries, TimeLimit};
use crate::store::{RemoteStore, if_found, random};
use bytes::Bytes;
use common::metrics::TopicCount;
use common::seam::bucket::{MultipartUpload, PutCondition};
use common::seam::{self, Clock, YIELD_BYTES};
use common::types::{LeaderEpoch, Offset};
use std::ops::Range;
use storage::index::AbortedTxn;
use storage::log::{LogReader, MarkerCheck, ReadError, StoredRange, erase_below, marker_of};
use storage::producers::Producers;
use tokio::sync::SemaphorePermit;

/// A part is sent at full speed, so under a rate limit it has the smallest size that stores accept.
const LIMITED_PART_BYTES: usize = 5 << 20;
/// Under a rate limit, an upload pauses after reading at least this much.
const LIMITED_STEP_BYTES: usize = 256 << 10;

/// Fails once the upload is no longer wanted.
pub(crate) type Guard<'a> = &'a (dyn Fn() -> Result<(), TierError> + Sync);

/// An upload in progress. It ends with [`NewObject::finish`], also after an error.
pub(crate) struct NewObject<'a> {
    log: &'a RemoteLog,
    id: ObjectId,
    pub encoder: ObjectEncoder,
    multipart: Option<Box<dyn MultipartUpload>>,
    part_bytes: usize,
    /// The buffered bytes that have passed the rate limit.
    admitted: usize,
    _buffer: Option<SemaphorePermit<'a>>,
}

/// The contents of an object after its batches.
pub(crate) struct ObjectEnd {
    pub offset: Offset,
    pub aborted: Vec<AbortedTxn>,
    pub producers: Option<Producers>,
}

impl<'a> NewObject<'a> {
    /// Waits for a buffer.
    pub async fn begin(log: &'a RemoteLog, start: Offset, epoch: LeaderEpoch) -> NewObject<'a> {
        let _buffer = log.store.uploads.acquire().await.ok();
        log.counters.add(TopicCount::RemoteCopyRequests, 1);
        let id = ObjectId { start, epoch, random: random() };
        let part_bytes = if log.store.copy_limit.rate().is_some() { LIMITED_PART_BYTES } else { PART_BYTES };
        NewObject {
            log,
            id,
            encoder: ObjectEncoder::default(),
            multipart: None,
            part_bytes,
            admitted: 0,
            _buffer,
        }
    }

    /// The size up to which the buffer is filled before the next [`NewObject::send_full_parts`].
    fn next_fill(&self) -> usize {
        match self.log.store.copy_limit.rate() {
            Some(_) => self.part_bytes.min(self.admitted + LIMITED_STEP_BYTES),
            None => self.part_bytes,
        }
    }

    /// Also waits for the rate limit.
    pub(crate) async fn send_full_parts(&mut self) -> Result<(), TierError> {
        let store = &self.log.store;
        store.copy_limit.admit(self.encoder.buffered() - self.admitted).await;
        while self.encoder.buffered() > self.part_bytes {
            let multipart = match &mut self.multipart {
                Some(multipart) => multipart,
                none => {
                    let path = store.path(&self.log.object_name(self.id))?;
                    none.insert(store.call(TimeLimit::Total(0), || store.bucket.begin_upload(&path)).await?)
                }
            };
            store.put_part(multipart.as_mut(), self.encoder.take_part(self.part_bytes)).await?;
        }
        self.admitted = self.encoder.buffered();
        Ok(())
    }

    pub async fn finish(mut self, end: Result<ObjectEnd, TierError>) -> Result<RemoteSegment, TierError> {
        let uploaded = async { self.complete(end?).await }.await;
        match &uploaded {
            Ok(segment) => self.log.counters.add(TopicCount::RemoteCopyBytes, segment.bytes),
            Err(_) => self.log.counters.add(TopicCount::RemoteCopyErrors, 1),
        }
        if let Some(mut multipart) = self.multipart.filter(|_| uploaded.is_err()) {
            // The first error is the one to report.
            let _ = self.log.store.requests.attempt(TimeLimit::Total(0), multipart.abort()).await;
        }
        uploaded
    }

    async fn complete(&mut self, end: ObjectEnd) -> Result<RemoteSegment, TierError> {
        let segment = self.encoder.finish(self.id, end.offset, end.aborted, end.producers, Clock::wall());
        self.send_full_parts().await?;
        let (store, rest) = (&self.log.store, self.encoder.take_part(self.part_bytes));
        match &mut self.multipart {
            Some(multipart) => {
                store.put_part(multipart.as_mut(), rest).await?;
                store.complete_upload(multipart.as_mut()).await?;
            }
            None => store.put(&self.log.object_name(self.id), rest, PutCondition::Always).await?,
        }
        // The head must not name an object that the store has only confirmed.
        self.log.load_footer(&segment).await.map(|_| segment)
    }
}

impl RemoteStore {
    pub(crate) async fn put_part(
        &self,
        upload: &mut dyn MultipartUpload,
        part: Bytes,
    ) -> Result<(), TierError> {
        let mut retries = Retries::default();
        while let Err(error) =
            self.requests.attempt(TimeLimit::Silence(part.len()), upload.put_part(part.clone())).await
        {
            retries.after(error).await?;
        }
        Ok(())
    }

    /// After a lost response the store no longer knows the upload, so only reading the object proves success.
    pub(crate) async fn complete_upload(&self, upload: &mut dyn MultipartUpload) -> Result<(), TierError> {
        let mut retries = Retries::default();
        while let Err(error) =
            if_found(self.requests.attempt(TimeLimit::Total(PART_BYTES), upload.complete()).await)
        {
            retries.after(error).await?;
        }
        Ok(())
    }
}

struct Source {
    log: LogReader,
    /// The records below this offset are deleted, and must not enter the store.
    start: Offset,
    unread: Range<Offset>,
    /// The state before the unread batches, or already after them.
    producers: Option<Producers>,
    markers: MarkerCheck,
}

impl Source {
    /// Encodes batches until none remain, or the buffer exceeds `bytes`. Blocks.
    fn fill(
        mut self,
        mut encoder: ObjectEncoder,
        bytes: usize,
    ) -> Result<(Source, ObjectEncoder), ReadError> {
        while !self.unread.is_empty() && encoder.buffered() <= bytes {
            let StoredRange { end, batches } = self.log.read_stored(self.unread.clone())?;
            for batch in batches.ok_or_else(|| ReadError::Damaged("it awaits its repair".into()))? {
                if let Some(producers) =
                    self.producers.as_mut().filter(|state| state.end() <= batch.header.last_offset())
                {
                    producers.apply(&batch.header, marker_of(&batch));
                }
                self.markers.add(&batch);
                let before = encoder.buffered();
                // The log may start within the first batch.
                let batch =
                    erase_below(batch, self.start).map_err(|error| ReadError::Damaged(error.to_string()))?;
                encoder.push(&batch);
                if before / YIELD_BYTES != encoder.buffered() / YIELD_BYTES {
                    std::thread::yield_now();
                }
            }
            self.unread.start = end;
        }
        Ok((self, encoder))
    }

    async fn send(mut self, object: &mut NewObject<'_>, guard: Guard<'_>) -> Result<ObjectEnd, TierError> {
        let Range { start, end } = self.unread;
        while !self.unread.is_empty() {
            let (encoder, bytes) = (std::mem::take(&mut object.encoder), object.next_fill());
            let filled = seam::background(move || self.fill(encoder, bytes)).await;
            guard()?;
            (self, object.encoder) = filled.map_err(local)?.map_err(local)?;
            object.send_full_parts().await?;
        }
        // The guard confirms that the markers in this view follow the uploaded batches.
        let view = self.log.view();
        guard()?;
        // A queue deletes records all the time.
        let aborted = move || self.markers.complete(self.log.stored_aborted(start, end)?, &view, end);
        let aborted = seam::run_blocking(aborted).await.map_err(local)?;
        guard().map(|()| ObjectEnd { offset: end, aborted, producers: self.producers })
    }
}

impl RemoteLog {
    /// Copies committed offsets to a new object. It lists only the transactions that have been aborted so far.
    pub async fn upload(
        &self,
        log: &LogReader,
        offsets: Range<Offset>,
        head: &PartitionHead,
        guard: Guard<'_>,
    ) -> Result<RemoteSegment, TierError> {
        let mut object = NewObject::begin(self, offsets.start, head.leader_epoch).await;
        let producers = self.producers_for(log.clone(), offsets.clone(), head).await;
        let start = offsets.start.min(log.view().log_start_offset);
        let source =
            Source { log: log.clone(), start, unread: offsets, producers, markers: MarkerCheck::default() };
        let end = source.send(&mut object, guard).await;
        object.finish(end).await
    }

    /// The producer state at either end of an upload. The log has snapshots only between its segments.
    async fn producers_for(
        &self,
        log: LogReader,
        Range { start, end }: Range<Offset>,
        head: &PartitionHead,
    ) -> Option<Producers> {
        let snapshot =
            seam::run_blocking(move || log.producers_at(end).or_else(|| log.producers_at(start))).await;
        match (snapshot, head.within(head.log_start..start).last()) {
            (Some(snapshot), _) => Some(snapshot),
            (None, None) => Some(Producers::starting_at(start)),
            (None, Some(previous)) => {
                self.load_producers(previous, &self.load_footer(previous).await.ok()?).await.ok()?
            }
        }
    }
}

fn local(error: impl ToString) -> TierError {
    TierError::Local(error.to_string())
}
