//! Reads of remote records. They use only the cache, and request the downloads that they lack.

use crate::cache::{CacheKey, Content, Download, Need};
use crate::error::RemoteMiss;
use crate::head::{PartitionHead, RemoteSegment};
use crate::object::{Block, Footer, Section};
use crate::remote_log::RemoteLog;
use bytes::Bytes;
use common::metrics::TopicCount;
use common::types::Offset;
use std::ops::Range;
use std::sync::Arc;
use storage::batch::batches;
use storage::index::{AbortedTxn, collect_aborted};
use storage::log::{TimestampedOffset, first_record};

const READ_AHEAD_SEGMENTS: usize = 16;
/// The blocks that one request reads ahead. Stores serve larger ranges more cheaply, and charge for each request.
const RUN_BLOCKS: usize = 8;

pub struct RemoteView<'a> {
    pub(crate) log: &'a Arc<RemoteLog>,
    pub head: Arc<PartitionHead>,
    /// Only the records below it belong to the replica's log.
    pub end: Offset,
}

/// Whole batches of one block.
#[derive(Debug)]
pub struct RemoteBatches {
    pub bytes: Bytes,
    pub end_offset: Offset,
    pub aborted: Vec<AbortedTxn>,
}

impl RemoteView<'_> {
    /// Reads up to `max_bytes`, but at least one batch. `None` if the offsets are a gap, as compaction leaves them.
    pub fn read(
        &self,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Option<RemoteBatches>, RemoteMiss> {
        for segment in self.segments(&offsets)? {
            let footer = self.footer(segment, Need::Now)?;
            let Some(block) = blocks_from(&footer, offsets.start).first() else { continue };
            let bytes = self.block(segment, &footer, block)?;
            let Some((range, end_offset)) =
                select(&bytes, offsets.start..offsets.end.min(segment.end), max_bytes)?
            else {
                continue;
            };
            if range.end == bytes.len() {
                self.read_ahead(end_offset..offsets.end.min(self.end));
            }
            let aborted = collect_aborted(&footer.aborted, offsets.start, end_offset).txns;
            return Ok(Some(RemoteBatches { bytes: bytes.slice(range), end_offset, aborted }));
        }
        self.nothing_below(offsets.end)
    }

    /// The first record of the range with at least this timestamp.
    pub fn at_time(
        &self,
        offsets: Range<Offset>,
        timestamp: i64,
    ) -> Result<Option<TimestampedOffset>, RemoteMiss> {
        for segment in self.segments(&offsets)?.iter().filter(|segment| segment.max_timestamp >= timestamp) {
            let footer = self.footer(segment, Need::Now)?;
            let is_wanted =
                |time, offset| time >= timestamp && offsets.contains(&offset) && offset < segment.end;
            for block in
                blocks_from(&footer, offsets.start).iter().filter(|block| block.max_timestamp >= timestamp)
            {
                for batch in batches(&self.block(segment, &footer, block)?) {
                    let batch = batch.map_err(|_| RemoteMiss::Failed)?;
                    if batch.header.max_timestamp >= timestamp
                        && let Some(found) =
                            first_record(&batch, is_wanted).map_err(|_| RemoteMiss::Failed)?
                    {
                        return Ok(Some(found));
                    }
                }
                if block.end >= offsets.end.min(segment.end) {
                    break;
                }
            }
        }
        self.nothing_below(offsets.end)
    }

    /// The latest timestamp in the block with this offset. It needs no download of records.
    pub fn timestamp_near(&self, offset: Offset) -> Result<Option<i64>, RemoteMiss> {
        let Some(segment) = self.segments(&(offset..offset + 1))?.first() else { return Ok(None) };
        let footer = self.footer(segment, Need::Now)?;
        Ok(blocks_from(&footer, offset).first().map(|block| block.max_timestamp))
    }

    fn segments(&self, offsets: &Range<Offset>) -> Result<&[RemoteSegment], RemoteMiss> {
        // A head that continues with other records is not used for a range that reaches them.
        let has_diverged = self.end < self.head.end().min(offsets.end);
        if offsets.start < self.head.log_start || has_diverged {
            return Err(self.log.unknown());
        }
        Ok(self.head.within(offsets.clone()))
    }

    /// Offsets that are only unknown must not be skipped.
    fn nothing_below<T>(&self, end: Offset) -> Result<Option<T>, RemoteMiss> {
        if end <= self.end { Ok(None) } else { Err(self.log.unknown()) }
    }

    fn read_ahead(&self, offsets: Range<Offset>) {
        let cache = &self.log.store.cache;
        let window = cache.read_ahead_bytes(&self.log.prefix);
        let mut ahead = 0;
        for segment in self.head.within(offsets.clone()).iter().take(READ_AHEAD_SEGMENTS) {
            if ahead >= window {
                return;
            }
            let Ok(footer) = self.footer(segment, Need::Soon) else {
                ahead += segment.bytes as usize;
                continue;
            };
            let mut blocks = blocks_from(&footer, offsets.start);
            while let Some(block) = blocks.first().filter(|_| ahead < window) {
                let (run, place) = run_of(&footer, block);
                let is_whole = cache.contains(key(segment, &run))
                    || (place == 0
                        && 2 * Section::span(&run).1 as usize <= window
                        && !cache.contains(key(segment, &run[..1])));
                let (wanted, new) = if is_whole {
                    (&run[..], &run[place..])
                } else {
                    (&run[place..=place], &run[place..=place])
                };
                let _ = self.sections(segment, wanted, Need::Soon);
                (ahead, blocks) = (ahead + Section::span(new).1 as usize, &blocks[new.len()..]);
            }
        }
    }

    fn footer(&self, segment: &RemoteSegment, need: Need) -> Result<Arc<Footer>, RemoteMiss> {
        let Content::Footer(footer) = self.sections(segment, &[segment.footer], need)? else {
            return Err(RemoteMiss::Failed);
        };
        Ok(footer)
    }

    fn block(&self, segment: &RemoteSegment, footer: &Footer, block: &Block) -> Result<Bytes, RemoteMiss> {
        let (run, place) = run_of(footer, block);
        let (sections, before) = if self.log.store.cache.contains(key(segment, &run)) {
            (&run[..], Section::span(&run[..place]).1 as usize)
        } else {
            (&run[place..=place], 0)
        };
        let Content::Blocks(bytes) = self.sections(segment, sections, Need::Now)? else {
            return Err(RemoteMiss::Failed);
        };
        Ok(bytes.slice(before..before + run[place].len as usize))
    }

    fn sections(
        &self,
        segment: &RemoteSegment,
        sections: &[Section],
        need: Need,
    ) -> Result<Content, RemoteMiss> {
        let download = || download(self.log.clone(), *segment, sections.to_vec());
        // The retry of a failed download must not look like progress to clients, which would wait for ever.
        let is_retry = || self.log.has_failed_download((segment.id, sections[0].at));
        let found = self.log.store.cache.get(key(segment, sections), need, download);
        found.map_err(
            |miss| if is_retry() || self.log.store.outage().is_some() { RemoteMiss::Failed } else { miss },
        )
    }
}

fn key(segment: &RemoteSegment, sections: &[Section]) -> CacheKey {
    let (at, len) = Section::span(sections);
    (segment.id, at, len)
}

/// The blocks that are read ahead together with this one, and its place among them.
fn run_of(footer: &Footer, block: &Block) -> (Vec<Section>, usize) {
    let nth = footer.blocks.element_offset(block).unwrap_or_default();
    let run = footer.blocks[nth - nth % RUN_BLOCKS..].iter().take(RUN_BLOCKS);
    (run.map(|block| block.section).collect(), nth % RUN_BLOCKS)
}

fn download(log: Arc<RemoteLog>, segment: RemoteSegment, sections: Vec<Section>) -> Download {
    Box::pin(async move {
        log.counters.add(TopicCount::RemoteFetchRequests, 1);
        let content = if sections == [segment.footer] {
            log.load_footer(&segment).await.map(|footer| Content::Footer(Arc::new(footer)))
        } else {
            log.store.get_sections(&log.object_name(segment.id), &sections).await.map(Content::Blocks)
        };
        let (at, len) = Section::span(&sections);
        match content {
            Ok(_) => log.counters.add(TopicCount::RemoteFetchBytes, len.into()),
            Err(_) => log.counters.add(TopicCount::RemoteFetchErrors, 1),
        }
        // After a failed run, readers request its blocks one by one.
        if sections.len() == 1 {
            log.record_download(&segment, at, content.as_ref().err().cloned());
        }
        content
    })
}

fn blocks_from(footer: &Footer, offset: Offset) -> &[Block] {
    &footer.blocks[footer.blocks.partition_point(|block| block.end <= offset)..]
}

/// The bytes of the wanted batches of a block, and the offset after them.
fn select(
    block: &Bytes,
    offsets: Range<Offset>,
    max_bytes: usize,
) -> Result<Option<(Range<usize>, Offset)>, RemoteMiss> {
    let (mut range, mut end_offset) = (0..0, None);
    for batch in batches(block) {
        let header = batch.map_err(|_| RemoteMiss::Failed)?.header;
        if header.base_offset >= offsets.end || (!range.is_empty() && range.len() + header.size() > max_bytes)
        {
            break;
        }
        range.end += header.size();
        if header.last_offset() < offsets.start {
            range.start = range.end;
        } else {
            end_offset = Some(header.next_offset());
        }
    }
    Ok(end_offset.map(|end| (range, end)))
}
