//! Uploads one segment. Every batch is verified on the way.

use crate::error::TierError;
use crate::head::RemoteSegment;
use crate::object::{ObjectEncoder, ObjectId, PART_BYTES};
use crate::remote_log::RemoteLog;
use crate::store::random;
use common::metrics::TopicCount;
use common::seam::bucket::{MultipartUpload, PutCondition};
use common::seam::{self, Clock};
use common::types::{LeaderEpoch, Offset};
use std::ops::Range;
use storage::log::{LogReader, ReadError, StoredRange};

/// Fails once the upload is no longer wanted.
type Guard<'a> = &'a (dyn Fn() -> Result<(), TierError> + Sync);

struct Source {
    log: LogReader,
    id: ObjectId,
    unread: Range<Offset>,
    encoder: ObjectEncoder,
    /// Set when the whole object is encoded.
    segment: Option<RemoteSegment>,
}

impl Source {
    /// Encodes a full part, or the rest of the object. Blocks.
    fn fill(mut self) -> Result<Source, ReadError> {
        while !self.unread.is_empty() && self.encoder.buffered() < PART_BYTES {
            let StoredRange { end, batches } = self.log.read_stored(self.unread.clone())?;
            let batches = batches.ok_or_else(|| ReadError::Damaged("it awaits its repair".into()))?;
            batches.iter().for_each(|batch| self.encoder.push(batch));
            self.unread.start = end;
        }
        if self.unread.is_empty() && self.segment.is_none() {
            // A queue deletes records all the time.
            let (start, end) = (self.id.start.max(self.log.view().log_start_offset), self.unread.end);
            let (aborted, producers) =
                (self.log.aborted_transactions(start, end)?, self.log.producers_at(end));
            self.segment = Some(self.encoder.finish(self.id, end, aborted, producers, Clock::wall()));
        }
        Ok(self)
    }
}

impl RemoteLog {
    /// Copies the offsets, which must be below the last stable offset, to a new object.
    pub async fn upload(
        &self,
        log: &LogReader,
        offsets: Range<Offset>,
        epoch: LeaderEpoch,
        guard: Guard<'_>,
    ) -> Result<RemoteSegment, TierError> {
        let _buffer = self.store.uploads.acquire().await;
        guard()?;
        self.counters.add(TopicCount::RemoteCopyRequests, 1);
        let id = ObjectId { start: offsets.start, epoch, random: random() };
        let source = Source {
            log: log.clone(),
            id,
            unread: offsets,
            encoder: ObjectEncoder::default(),
            segment: None,
        };
        let mut multipart = None;
        let uploaded = self.send(source, &mut multipart, guard).await;
        match &uploaded {
            Ok(segment) => self.counters.add(TopicCount::RemoteCopyBytes, segment.bytes),
            Err(_) => self.counters.add(TopicCount::RemoteCopyErrors, 1),
        }
        if let Some(mut multipart) = multipart.filter(|_| uploaded.is_err()) {
            // The first error is the one to report.
            let _ = self.store.call(0, multipart.abort()).await;
        }
        uploaded
    }

    async fn send(
        &self,
        mut source: Source,
        multipart: &mut Option<Box<dyn MultipartUpload>>,
        guard: Guard<'_>,
    ) -> Result<RemoteSegment, TierError> {
        let (store, name) = (&self.store, self.object_name(source.id));
        let segment = loop {
            let filled = seam::background(move || source.fill()).await;
            guard()?;
            source = filled.map_err(local)?.map_err(local)?;
            let part = source.encoder.take_part();
            let finished = source.segment.filter(|_| source.encoder.buffered() == 0);
            if multipart.is_none() && finished.is_none() {
                *multipart = Some(store.call(0, store.bucket.begin_upload(&name)).await?);
            }
            match multipart {
                Some(multipart) => store.call(part.len(), multipart.put_part(part)).await?,
                None => store.put(&name, part, PutCondition::Always).await?,
            }
            if let Some(segment) = finished {
                break segment;
            }
        };
        if let Some(multipart) = multipart {
            store.call(PART_BYTES, multipart.complete()).await?;
        }
        // The head must not name an object that the store has only confirmed.
        self.load_footer(&segment).await.map(|_| segment)
    }
}

fn local(error: impl ToString) -> TierError {
    TierError::Local(error.to_string())
}
