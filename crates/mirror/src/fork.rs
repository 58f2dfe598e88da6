//! The point at which two copies of a partition have parted, and the records that one of them loses when it follows
//! the other again.

use super::compare::Differences;
use super::logs::LogCleanup;
use super::{MirrorError, MirrorResult};
use client::{ClusterClient, NamedPartition, SourceFetch, SourceTopic};
use common::mirror::*;
use common::types::{ErrorCode, Offset};
use mirror_fetcher::SourceError;
use std::ops::Range;
use std::time::Duration;

/// One partition in both clusters.
pub(super) struct ForkedPartition<'a> {
    pub source: &'a MirrorPosition,
    pub rules: LogCleanup,
    pub local: &'a MirrorPosition,
    pub own_rules: LogCleanup,
    /// The state of the promoted copy, and the time since its promotion.
    pub copy: PartitionMirror,
    pub away_ms: u64,
    /// The copy is in this cluster, as in a rejoin.
    pub is_copy: bool,
}

/// The records that one partition loses.
#[derive(Debug)]
pub(super) struct Discard {
    /// The source has deleted them, although this cluster's retention keeps them.
    head: Range<Offset>,
    /// The failover has aborted transactions among them, which may have committed here.
    aborted: Range<Offset>,
    /// Only this cluster contains them.
    pub tail: Range<Offset>,
    /// The source has lost an unknown part of the records before the tail.
    has_diverged: bool,
    /// All records are discarded, and those of the source copied again.
    is_renewed: bool,
    /// Only `head` and expired records lie before the tail, so the log starts anew at the source's start.
    is_overtaken: bool,
}

impl ForkedPartition<'_> {
    /// Equal offsets prove nothing, so the source is asked about the last shared records.
    pub async fn discard(
        &self,
        client: &mut ClusterClient,
        place: &NamedPartition,
        topic: &SourceTopic,
    ) -> MirrorResult<Discard> {
        let (mut discard, offset) = (self.by_offsets(), self.common_end());
        let leader = topic.leaders.get(place.1 as usize).copied().flatten();
        let Some((leader, leader_epoch)) = leader.filter(|_| self.source.start < offset) else {
            return Ok(discard);
        };
        if self.is_copy {
            let (topic_id, last_epoch) = (topic.id, self.copy.source_epoch);
            let wanted = [SourceFetch { place, topic_id, leader_epoch, offset, last_epoch }];
            match client.source_batches(leader, &wanted, 0..=2, Duration::ZERO).await?.remove(0) {
                Err(ErrorCode::OffsetOutOfRange) => (discard.has_diverged, discard.is_renewed) = (true, true),
                Err(code) => {
                    return Err(
                        MirrorError::from(SourceError::Code(code)).about(&format!("{}-{}", place.0, place.1))
                    );
                }
                Ok(_) => {}
            }
        } else if !discard.tail.is_empty() && offset < self.source.end {
            let first = client.aborted_across(leader, place, offset).await?;
            discard.aborted = first.map_or(0..0, |first| first.max(discard.head.end).min(offset)..offset);
        }
        Ok(discard)
    }

    /// The end of the records that both clusters contain. Each log may have lost some of them in an outage, and this
    /// one may have received others at their offsets in a later epoch.
    fn common_end(&self) -> Offset {
        let (Some((copied, writable_from)), log) = (self.copy.promotion, self.local) else { return 0 };
        let is_later = |epoch| {
            if self.is_copy {
                epoch >= writable_from
            } else {
                self.copy.source_epoch.is_some_and(|last| epoch > last)
            }
        };
        let later = log.epochs.iter().find(|(epoch, _)| is_later(*epoch));
        later
            .map_or(log.end, |(_, start)| log.start.max(*start))
            .min(copied.offset)
            .min(log.end)
            .min(self.source.end)
    }

    fn by_offsets(&self) -> Discard {
        let (ForkedPartition { source, rules, local, own_rules, copy, .. }, common_end) =
            (self, self.common_end());
        let (tail, keeps_records) =
            (common_end.max(local.start)..local.end, !own_rules.deletes_finished_records);
        let kept_from = local.start.max(local.retained_from.unwrap_or(0));
        let head_end = if keeps_records { source.start.min(tail.start) } else { 0 };
        // The other half of `delete.retention.ms` is for catching up.
        let may_miss_tombstones =
            source.end > common_end && rules.tombstone_ms.is_some_and(|ms| self.away_ms as i64 > ms / 2);
        // The tail may have replaced older records.
        let has_seen_tail = local.unseen_by_cleaner.is_none_or(|unseen| unseen > tail.start);
        let is_compacted = own_rules.tombstone_ms.is_some() && !tail.is_empty() && has_seen_tail
            || local.is_compacted && !source.is_compacted && rules.tombstone_ms.is_none();
        let is_incomplete = rules.misses_start(source, local) || common_end < local.start;
        let has_diverged = self.is_copy && copy.diverged_at.is_some();
        let is_flawed = has_diverged || self.is_copy && copy.may_lack_tombstones;
        Discard {
            head: kept_from..head_end.max(kept_from),
            aborted: 0..0,
            tail,
            has_diverged,
            is_renewed: may_miss_tombstones || is_compacted || is_incomplete || is_flawed,
            is_overtaken: keeps_records && source.start > common_end,
        }
    }
}

impl Discard {
    /// The offset to which the log is truncated.
    pub fn kept(&self) -> Offset {
        if self.is_renewed || self.is_overtaken { 0 } else { self.tail.start }
    }

    pub fn count(&self, local: &MirrorPosition) -> i64 {
        let ranges = [&self.head, &self.aborted, &self.tail];
        if self.is_renewed {
            local.end - local.start
        } else {
            ranges.iter().map(|it| it.end - it.start).sum()
        }
    }

    pub fn describe(&self, label: &str) -> Differences {
        use DifferenceEffect::{ChangesBehaviour, LosesRecords};
        let ranges = [
            (&self.head, "were deleted at the source, and are discarded at the target too"),
            (
                &self.aborted,
                "contain transactions that the failover aborted; their records are lost even if they committed at the target",
            ),
            (&self.tail, "exist only at the target, and are discarded"),
        ];
        let lost = ranges.into_iter().filter(|(range, _)| !range.is_empty());
        let mut found = Vec::from_iter(lost.map(|(range, text)| {
            (LosesRecords, format!("offsets {} to {} {text}", range.start, range.end - 1))
        }));
        if self.has_diverged {
            found.push((
                LosesRecords,
                format!(
                    "the source has lost or replaced records below offset {}; their only copy is discarded",
                    self.tail.start
                ),
            ));
        }
        if self.is_renewed {
            found.push((
                ChangesBehaviour,
                "all records are copied again, because the clusters have deleted or compacted different ones"
                    .into(),
            ));
        }
        found
            .into_iter()
            .map(|(effect, detail)| MirrorDifference::new(effect, DifferenceKind::Records, label, detail))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::logs::tests::log;
    use super::*;
    use common::types::LeaderEpoch;

    /// The copy was promoted at offset 50.
    fn forked<'a>(
        source: &'a MirrorPosition,
        local: &'a MirrorPosition,
        rules: LogCleanup,
    ) -> ForkedPartition<'a> {
        let promotion = Some((MirrorEnd { offset: 50, last_marker_at: -1 }, LeaderEpoch(2)));
        let copy = PartitionMirror { source_epoch: Some(LeaderEpoch(1)), promotion, ..Default::default() };
        ForkedPartition { source, rules, local, own_rules: rules, copy, away_ms: 0, is_copy: false }
    }

    #[test]
    fn the_records_that_both_clusters_have_are_kept() {
        for (next_epoch_start, end, source_end, kept) in
            [(70, 80, 90, 50), (40, 40, 90, 40), (40, 80, 90, 40), (70, 80, 30, 30)]
        {
            let epochs = vec![(LeaderEpoch(1), 0), (LeaderEpoch(2), next_epoch_start)];
            let (source, local) = (log(0..source_end), MirrorPosition { epochs, ..log(0..end) });
            let end = |is_copy| {
                ForkedPartition { is_copy, ..forked(&source, &local, LogCleanup::default()) }.common_end()
            };
            assert_eq!([false, true].map(end), [kept; 2]);
        }
    }

    #[test]
    fn the_plan_counts_both_ends_of_the_log() {
        let plain = LogCleanup::default();
        let queue = LogCleanup { deletes_finished_records: true, ..plain };
        let compacted = LogCleanup { tombstone_ms: Some(10_000), ..plain };
        let uncleaned = MirrorPosition { unseen_by_cleaner: Some(50), ..log(0..55) };
        let expired = MirrorPosition { retained_from: Some(30), ..log(0..50) };
        for (story, source, local, rules, away_ms, count, kept) in [
            ("only the source has grown", log(0..60), log(0..50), plain, 0, 0, 50),
            ("both have grown", log(0..60), log(0..55), plain, 0, 5, 50),
            ("the source has deleted history", log(40..60), log(0..55), plain, 0, 45, 50),
            ("it has deleted beyond the fork", log(55..60), log(0..50), plain, 0, 50, 0),
            ("part of it has expired here", log(40..60), expired, plain, 0, 10, 50),
            ("the jobs were finished", log(55..60), log(0..50), queue, 0, 0, 50),
            ("records were deleted here", log(0..60), log(20..50), plain, 0, 30, 0),
            ("the tail has replaced keys", log(0..60), log(0..55), compacted, 0, 55, 0),
            ("the cleaner has not seen the tail", log(0..60), uncleaned, compacted, 0, 5, 50),
            ("a short absence", log(0..60), log(0..50), compacted, 4000, 0, 50),
            ("tombstones may be gone", log(0..60), log(0..50), compacted, 6000, 50, 0),
        ] {
            let discard = ForkedPartition { away_ms, ..forked(&source, &local, rules) }.by_offsets();
            assert_eq!((discard.count(&local), discard.kept()), (count, kept), "{story}");
        }
    }
}
