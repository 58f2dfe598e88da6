//! Holds offsets back until the records that preceded them at the source are committed here.
//!
//! One checkpoint waits at a time, and its ends never grow. So a mirror with a constant lag keeps advancing its
//! offsets, which are then up to twice as old as its records.

use super::Copies;
use super::plan::{SafeOffsets, SourceProgress};
use crate::status::GRACE_TIME;
use crate::supervisor::SyncFindings;
use crate::topics::SourceTopics;
use crate::{Mirror, MirrorResult, Patterns};
use client::{ClusterClient, NamedPartition, OffsetAt};
use common::mirror::{MirrorPosition, MirrorState};
use common::types::Offset;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A mirror that keeps up has the newest records after these pauses, so its offsets need no further pass.
const PAUSES_MS: [u64; 5] = [0, 20, 80, 200, 500];

/// The source's offsets, and its end offsets from just after them.
pub(super) struct Checkpoint {
    offsets: SafeOffsets,
    /// `None` if the partition was unavailable.
    ends: BTreeMap<NamedPartition, Option<Offset>>,
    read_at: Instant,
}

impl Checkpoint {
    /// Follows resets, truncations and deletions at the source. A later end also covers an unknown one.
    fn limit_to(&mut self, newer: &Checkpoint) {
        self.offsets.retain(|key, own| {
            let Some(new) = newer.offsets.get(key) else { return false };
            if new.offset < own.offset {
                own.clone_from(new);
            }
            true
        });
        self.ends.retain(|place, own| {
            let Some(new) = newer.ends.get(place) else { return false };
            *own = [*own, *new].into_iter().flatten().min();
            true
        });
    }

    /// The partitions in this `state` whose records have yet to arrive. A partition of `known` that is missing here
    /// does not follow, and is reported elsewhere.
    fn awaited(&self, copies: &Copies, known: &SourceTopics, state: MirrorState) -> Vec<String> {
        let age = self.read_at.elapsed();
        let is_awaited = |(name, index): &NamedPartition, end: Option<Offset>| match copies.get(name) {
            Some(copy) if copy.link.state != state => false,
            Some(copy) if *index < copy.partition_count => copy
                .positions
                .get(index)
                .is_none_or(|log| log.stopped_by.is_none() && !has_arrived(log, end, age)),
            _ => {
                let is_new = known.get(name).is_none_or(|topic| topic.leaders.len() as i32 <= *index);
                state == MirrorState::Following && is_new && end != Some(0)
            }
        };
        let awaited = self.ends.iter().filter(|(place, end)| is_awaited(place, **end));
        awaited.map(|((name, index), _)| format!("{name}-{index}")).collect()
    }
}

/// A transaction's offsets can appear before its other markers are written, so an open one below `end` is awaited too.
/// If it was still open at the source `GRACE_TIME` later, it was not being committed, and may stay open for long.
fn has_arrived(log: &MirrorPosition, end: Option<Offset>, age: Duration) -> bool {
    let Some(end) = end else { return false };
    let is_current = log.lag_ms.is_some_and(|lag| age >= Duration::from_millis(lag) + GRACE_TIME);
    log.end >= end && (is_current || log.open_transactions.iter().all(|(_, first)| *first >= end))
}

pub(super) fn note_stopped(copies: &Copies, progress: &SourceProgress, findings: &mut SyncFindings) {
    if progress.positions.is_empty() {
        return;
    }
    for copy in copies.values().filter(|copy| copy.link.state == MirrorState::Following) {
        for (index, _) in copy.positions.iter().filter(|(_, log)| log.stopped_by.is_some()) {
            let text = "offsets follow without waiting for these stopped partitions; after a failover, an \
                application can skip input whose output is missing there";
            findings.note(text.into(), &format!("{}-{index}", copy.name));
        }
    }
}

impl Mirror {
    /// `listed` must be newer than `offsets`.
    pub(super) async fn checkpoint(
        &self,
        source: &mut ClusterClient,
        listed: &SourceTopics,
        offsets: SafeOffsets,
    ) -> MirrorResult<Checkpoint> {
        let (image, names) = (self.image(), self.definition()?.options.topics.matcher()?);
        let mut topics = listed.clone();
        topics.retain(|name, topic| {
            let link = image.topics.by_name(name).and_then(|local| local.mirror.as_ref());
            link.is_some_and(|link| link.mirror == self.name) || self.is_selected(&names, name, topic)
        });
        let found = source.source_offsets(&topics, OffsetAt::End).await?;
        let mut ends = BTreeMap::new();
        for (name, topic) in topics {
            let places = (0..topic.leaders.len() as i32).map(|index| (name.clone(), index));
            ends.extend(places.map(|place| (place.clone(), found.get(&place).copied())));
        }
        Ok(Checkpoint { offsets, ends, read_at: Instant::now() })
    }

    /// The newest offsets whose records have arrived, if any.
    pub(super) async fn safe_offsets(
        &self,
        newest: Checkpoint,
        known: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> SafeOffsets {
        let (memory, state) = (&self.progress, MirrorState::Following);
        let mut copies = Copies::new();
        for pause in PAUSES_MS {
            sleep(Duration::from_millis(pause)).await;
            copies = self.copies().await;
            if newest.awaited(&copies, known, state).is_empty() {
                memory.lock().await.waiting = None;
                return newest.offsets;
            }
        }
        let waiting = &mut memory.lock().await.waiting;
        let Some(oldest) = waiting.as_mut() else {
            *waiting = Some(newest);
            return SafeOffsets::new();
        };
        oldest.limit_to(&newest);
        let awaited = oldest.awaited(&copies, known, state);
        if awaited.is_empty() {
            return std::mem::replace(oldest, newest).offsets;
        }
        if oldest.read_at.elapsed() >= GRACE_TIME {
            let text =
                "the offsets of groups wait for these partitions; after a failover, consumers repeat records";
            awaited.iter().for_each(|label| findings.note(text.into(), label));
        }
        SafeOffsets::new()
    }

    /// Nothing is appended during a promotion, so waiting would not help.
    pub(super) async fn final_offsets(
        &self,
        newest: Checkpoint,
        known: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> SafeOffsets {
        let awaited = newest.awaited(&self.copies().await, known, MirrorState::Promoting);
        for label in &awaited {
            let why =
                "records have yet to arrive or to be committed, so the final offsets of groups cannot follow";
            findings.topic_failed(label, why.into());
        }
        if awaited.is_empty() { newest.offsets } else { SafeOffsets::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_have_arrived_once_their_transactions_have_ended() {
        for (story, end, open_from, age_s, lag_s, expected) in [
            ("complete", Some(10), None, 0, 0, true),
            ("behind", Some(11), None, 60, 0, false),
            ("offline at the source", None, None, 60, 0, false),
            ("a marker is on its way", Some(10), Some(9), 1, 0, false),
            ("a later transaction", Some(9), Some(9), 1, 0, true),
            ("a long transaction", Some(10), Some(9), 12, 1, true),
            ("the marker may be among the missing records", Some(10), Some(9), 60, 59, false),
        ] {
            let open_transactions = Vec::from_iter(open_from.map(|first| (7, first)));
            let log = MirrorPosition {
                end: 10,
                lag_ms: Some(1000 * lag_s),
                open_transactions,
                ..Default::default()
            };
            assert_eq!(has_arrived(&log, end, Duration::from_secs(age_s)), expected, "{story}");
        }
    }

    #[test]
    fn the_ends_of_a_waiting_checkpoint_never_grow() {
        let checkpoint = |ends: &[Option<Offset>]| Checkpoint {
            offsets: SafeOffsets::new(),
            ends: (0..).zip(ends).map(|(index, end)| (("t".to_owned(), index), *end)).collect(),
            read_at: Instant::now(),
        };
        let mut oldest = checkpoint(&[Some(5), Some(5), Some(5), None, Some(5)]);
        oldest.limit_to(&checkpoint(&[Some(9), Some(3), None, Some(9)]));
        assert_eq!(oldest.ends, checkpoint(&[Some(5), Some(3), Some(5), Some(9)]).ends);
    }
}
