//! Compares the records of a mirrored partition with those of the source, a few megabytes for each request.
//!
//! Only offsets that both clusters retain, and whose transactions have ended in both, are compared.

mod digest;
mod local;

pub use local::{LocalChunk, RECORDS_CALL, RecordsRequest};

use super::router::leader;
use super::source_log::SourceLog;
use super::{Mirror, MirrorError, MirrorResult};
use common::mirror::*;
use common::seam;
use common::types::{ErrorCode, Offset, TopicPartition};
use config::TopicConfig;
use digest::{CompactedLogs, LogDigest, Mismatches};
use mirror_fetcher::SourceError;
use std::time::Duration;
use storage::batch::BatchCursor;
use tokio::time::{Instant, sleep_until};

/// A request begins no further read after so many bytes of the source, or after this time.
const MAX_BYTES: u64 = 4 << 20;
const MAX_TIME: Duration = Duration::from_secs(3);
/// The longest delay by the throttle, well below the timeout of the request.
const MAX_THROTTLED_TIME: Duration = Duration::from_secs(10);

struct PartitionComparison<'a> {
    mirror: &'a Mirror,
    source: SourceLog<'a>,
    at: TopicPartition,
    /// The clusters have different records from a promotion on.
    promoted_at: Offset,
    is_source_compacted: bool,
    fetched_bytes: u64,
    mismatches: Mismatches,
    /// The offset of an open transaction that has ended the comparison.
    undecided_from: Option<Offset>,
}

impl Mirror {
    pub(super) async fn compare_records(
        &self,
        from: RecordPosition,
        report: &mut MirrorReport,
    ) -> MirrorResult<()> {
        let (RecordPosition { topic: name, partition, offset }, image) = (from, self.image());
        let subject = format!("{name}-{partition}");
        let topic = image.topics.by_name(&name).filter(|topic| topic.partition(partition).is_some());
        let (topic, link) = topic
            .and_then(|topic| Some((topic.id, topic.mirror.as_deref().filter(|it| it.mirror == self.name)?)))
            .ok_or_else(|| MirrorError::NotMirrored {
                partition: subject.clone(),
                mirror: self.name.clone(),
            })?;
        let (mut source, begun) = (self.connect(None).await?, Instant::now());
        let topics = source.source_topics(Some(vec![name.clone()])).await?;
        let (leader, _) =
            leader(topics.get(&name), link, partition).map_err(|error| error.about(&subject))?;
        let mut comparison = PartitionComparison {
            mirror: self,
            source: SourceLog { source: &mut source, leader, place: (name, partition) },
            at: TopicPartition { topic, partition },
            promoted_at: link.partition(partition).promotion.map_or(Offset::MAX, |(end, _)| end.offset),
            is_source_compacted: TopicConfig::resolve(&self.services.broker.config, &link.settings)
                .cleanup
                .compact,
            fetched_bytes: 0,
            mismatches: Mismatches::new(),
            undecided_from: None,
        };
        let rate = self.definition()?.options.throttle.unwrap_or(u64::MAX).max(1);
        let mut next = comparison.step(offset).await.map_err(|error| error.about(&subject))?;
        while let Some(offset) = next
            && comparison.fetched_bytes < MAX_BYTES.min(rate)
            && begun.elapsed() < MAX_TIME
        {
            next = comparison.step(offset).await.map_err(|error| error.about(&subject))?;
        }
        let throttled = Duration::from_millis(comparison.fetched_bytes.saturating_mul(1000) / rate);
        sleep_until(begun + throttled.min(MAX_THROTTLED_TIME)).await;
        (report.next_offset, report.differences) = (next, comparison.differences(&subject));
        Ok(())
    }
}

impl PartitionComparison<'_> {
    /// Compares one read of each cluster. Returns the next offset, unless that was the end.
    async fn step(&mut self, from: Offset) -> MirrorResult<Option<Offset>> {
        let theirs = self.source.stable_offsets().await?;
        let own = local::read(&self.mirror.services, self.at, from.max(theirs.start)).await;
        let own = own.map_err(MirrorError::Unreadable)?;
        let (from, end) = (own.offsets.start, own.offsets.end.min(theirs.end).min(self.promoted_at));
        let mut next = end;
        if from < end {
            let (source, bytes) = match self.source.read(from).await {
                Err(MirrorError::Source(SourceError::Request(error)))
                    if error.code() == Some(ErrorCode::OffsetOutOfRange) =>
                {
                    // Retention may have passed the offset meanwhile.
                    let start = self.source.stable_offsets().await?.start;
                    return if start > from { Ok(Some(start)) } else { Err(error.into()) };
                }
                read => read?,
            };
            self.fetched_bytes += bytes as u64;
            let local = BatchCursor::new(&own.batches, from).with_aborted(own.aborted);
            let (source, local) =
                seam::run_blocking(move || (LogDigest::of(source, end), LogDigest::of(local, end))).await;
            let source = source.map_err(|error| MirrorError::InSourceLog(Box::new(error)))?;
            let compacted = CompactedLogs { source: self.is_source_compacted, local: own.is_compacted };
            next = digest::compare(&source, &local?, compacted, &mut self.mismatches);
        }
        let is_undecided = next == end && own.offsets.end < own.high_watermark.min(self.promoted_at);
        self.undecided_from = is_undecided.then_some(end);
        Ok((next < end).then_some(next))
    }

    fn differences(self, subject: &str) -> Vec<MirrorDifference> {
        let mismatches = self.mismatches.into_iter().map(|(mismatch, (count, offsets))| {
            let ((effect, kind, what), first, last) = (mismatch.describe(), offsets.start, offsets.end - 1);
            let detail = format!(
                "{what}: {count} from offset {first} to {last}; for an exact copy, delete the topic at the target"
            );
            MirrorDifference::new(effect, kind, subject, detail)
        });
        let undecided = self.undecided_from.map(|offset| {
            let detail = format!(
                "the records from offset {offset} on are not compared, because a transaction is open"
            );
            MirrorDifference::new(DifferenceEffect::Warning, DifferenceKind::Transaction, subject, detail)
        });
        mismatches.chain(undecided).collect()
    }
}
