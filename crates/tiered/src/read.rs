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
use storage::batch::{BatchHeader, batches};
use storage::index::{AbortedTxn, collect_aborted};
use storage::log::{TimestampedOffset, first_record};

const READ_AHEAD_SEGMENTS: usize = 16;
/// The most blocks that one request reads ahead. Larger ranges cost less CPU time, and stores charge by request.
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
        let window = cache.read_ahead_bytes(&self.log.prefix, self.log.store.fetch_limit.rate());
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
            while let Some(first) = blocks.first().filter(|_| ahead < window) {
                let run = match cache.range_at(segment.id, first.section.at) {
                    Some((_, at, len)) => blocks_within(blocks, at, len),
                    None => self.request_run(segment, blocks, window / 2),
                };
                ahead += run.iter().map(|block| block.section.len as usize).sum::<usize>();
                blocks = &blocks[run.len().max(1)..];
            }
        }
    }

    /// Requests the first block, together with the following ones that fit and that the cache lacks.
    fn request_run<'b>(&self, segment: &RemoteSegment, blocks: &'b [Block], max_bytes: usize) -> &'b [Block] {
        let mut run = vec![blocks[0].section];
        for Block { section, .. } in blocks.iter().take(RUN_BLOCKS).skip(1) {
            let is_full = Section::span(&run).1 as usize + section.len as usize > max_bytes;
            if is_full || self.log.store.cache.range_at(segment.id, section.at).is_some() {
                break;
            }
            run.push(*section);
        }
        let _ = self.sections(segment, &run, Need::Soon);
        &blocks[..run.len()]
    }

    fn footer(&self, segment: &RemoteSegment, need: Need) -> Result<Arc<Footer>, RemoteMiss> {
        let Content::Footer(footer) = self.sections(segment, &[segment.footer], need)? else {
            return Err(RemoteMiss::Failed);
        };
        Ok(footer)
    }

    fn block(&self, segment: &RemoteSegment, footer: &Footer, block: &Block) -> Result<Bytes, RemoteMiss> {
        let own = block.section;
        let (_, at, len) = self.log.store.cache.range_at(segment.id, own.at).unwrap_or(key(segment, &[own]));
        let run: Vec<_> = blocks_within(&footer.blocks, at, len).iter().map(|block| block.section).collect();
        let before = (own.at - at) as usize;
        let Content::Blocks(bytes) = self.sections(segment, &run, Need::Now)? else {
            return Err(RemoteMiss::Failed);
        };
        Ok(bytes.slice(before..before + own.len as usize))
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

/// The blocks that begin in a range of their object.
fn blocks_within(blocks: &[Block], at: u64, len: u32) -> &[Block] {
    let count_before = |position: u64| blocks.partition_point(|block| block.section.at < position);
    &blocks[count_before(at)..count_before(at + u64::from(len))]
}

fn download(log: Arc<RemoteLog>, segment: RemoteSegment, sections: Vec<Section>) -> Download {
    Box::pin(async move {
        log.counters.add(TopicCount::RemoteFetchRequests, 1);
        let (at, len) = Section::span(&sections);
        let content = if sections == [segment.footer] {
            log.load_footer(&segment).await.map(|footer| Content::Footer(Arc::new(footer)))
        } else {
            log.store.fetch_limit.admit(len as usize).await;
            log.store.get_sections(&log.object_name(segment.id), &sections).await.map(Content::Blocks)
        };
        match content {
            Ok(_) => log.counters.add(TopicCount::RemoteFetchBytes, len.into()),
            Err(_) => log.counters.add(TopicCount::RemoteFetchErrors, 1),
        }
        // After a failed run, readers request its blocks one by one.
        if sections.len() == 1 || content.is_ok() {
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
    block: &[u8],
    offsets: Range<Offset>,
    max_bytes: usize,
) -> Result<Option<(Range<usize>, Offset)>, RemoteMiss> {
    let (mut range, mut end_offset) = (0..0_usize, None);
    while range.end < block.len() {
        let rest = &block[range.end..];
        let header = BatchHeader::parse(rest).ok().filter(|header| header.size() <= rest.len());
        let header = header.ok_or(RemoteMiss::Failed)?;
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
