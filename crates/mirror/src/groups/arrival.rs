//! Holds offsets back until the records that preceded them at the source are committed here.
//!
//! One checkpoint waits at a time for each slice of the groups, and its ends never grow. So a mirror with a constant
//! lag keeps advancing its offsets, which are then up to twice as old as its records.

use super::plan::{PositionChanges, SafeOffsets, SourceProgress};
use super::slice::GroupSlice;
use super::{Copies, SlicePass};
use crate::supervisor::SyncFindings;
use crate::topics::SourceTopics;
use crate::{Mirror, MirrorResult, Patterns};
use client::{ClusterClient, NamedPartition, OffsetAt};
use common::mirror::{MirrorPosition, MirrorState};
use common::types::Offset;
use mirror_fetcher::GRACE_TIME;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A mirror that keeps up has the newest records after these pauses, so its offsets need no further pass.
const PAUSES_MS: [u64; 5] = [0, 20, 80, 200, 500];
/// An offset or an end takes up to 200 bytes, so the waiting checkpoints take about 3 % of the available memory.
const MEMORY_PER_ENTRY: usize = 32 * 200;
/// The runs of a share group's progress that take as much memory.
const RUNS_PER_ENTRY: usize = 8;

/// The source's offsets, and its end offsets from just after them.
pub(super) struct Checkpoint {
    offsets: SafeOffsets,
    /// `None` if the partition was unavailable.
    ends: BTreeMap<NamedPartition, Option<Offset>>,
    read_at: Instant,
}

/// The oldest offsets whose records have yet to arrive.
#[derive(Default)]
pub(crate) struct WaitingCheckpoints(BTreeMap<GroupSlice, Checkpoint>);

impl WaitingCheckpoints {
    /// Another division discards the checkpoints, so only a finer one than theirs is used.
    pub(super) fn keep_division(&mut self, slices: Vec<GroupSlice>) -> Vec<GroupSlice> {
        let waiting = self.0.keys().next().map(|slice| slice.all());
        let slices = waiting.filter(|waiting| waiting.len() > slices.len()).unwrap_or(slices);
        self.0.retain(|slice, _| slice.is_of_same_division(slices[0]));
        slices
    }

    pub(super) fn forget(&mut self, slice: GroupSlice) {
        self.0.remove(&slice);
    }

    /// Lets the `changed` offsets of `newest` wait, unless the slice's checkpoint still does. From `budget` entries on,
    /// a slice whose records have arrived leaves its place to the next one.
    fn advance(
        &mut self,
        slice: GroupSlice,
        (mut newest, changed): (Checkpoint, &PositionChanges),
        budget: usize,
        mut has_arrived: impl FnMut(&Checkpoint) -> bool,
    ) -> SafeOffsets {
        let entries: usize = self.0.values().map(Checkpoint::entries).sum();
        if let Some(oldest) = self.0.get_mut(&slice) {
            oldest.limit_to(&newest);
            if !has_arrived(oldest) {
                return SafeOffsets::new();
            }
        }
        let arrived = self.0.remove(&slice);
        if entries < budget {
            newest.offsets.retain(|key, _| changed.contains_key(key));
            self.0.insert(slice, newest);
        }
        arrived.map(|it| it.offsets).unwrap_or_default()
    }
}

impl Checkpoint {
    fn entries(&self) -> usize {
        let runs: usize =
            self.offsets.values().filter_map(|it| it.beyond.as_ref()).map(|it| it.run_count()).sum();
        self.offsets.len() + self.ends.len() + runs / RUNS_PER_ENTRY
    }

    /// Follows resets, truncations and deletions at the source. A later end also covers an unknown one.
    fn limit_to(&mut self, newer: &Checkpoint) {
        self.offsets.retain(|key, own| {
            let Some(new) = newer.offsets.get(key) else { return false };
            if new.offset < own.offset {
                // The output of the records beyond the new offset may not have arrived.
                (own.offset, own.metadata) = (new.offset, new.metadata.clone());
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

    /// The newest offsets whose records have arrived, if any. The local offsets differ only in those of `changed`.
    pub(super) async fn safe_offsets(
        &self,
        newest: Checkpoint,
        changed: &PositionChanges,
        &SlicePass { slice, all: known, state, .. }: &SlicePass<'_>,
        findings: &mut SyncFindings,
    ) -> SafeOffsets {
        // Once an earlier slice has waited in vain, the mirror is known to lag.
        let is_lagging = self.progress.lock().await.0.range(..slice).next().is_some();
        let mut copies = Copies::new();
        for pause in if is_lagging { &PAUSES_MS[..1] } else { &PAUSES_MS[..] } {
            sleep(Duration::from_millis(*pause)).await;
            copies = self.copies().await;
            if newest.awaited(&copies, known, state).is_empty() {
                self.progress.lock().await.forget(slice);
                return newest.offsets;
            }
        }
        let budget = config::available_memory() / MEMORY_PER_ENTRY;
        self.progress.lock().await.advance(slice, (newest, changed), budget, |oldest| {
            let awaited = oldest.awaited(&copies, known, state);
            if oldest.read_at.elapsed() >= GRACE_TIME {
                let text = "the offsets of groups wait for these partitions; after a failover, consumers repeat records";
                awaited.iter().for_each(|label| findings.note(text.into(), label));
            }
            awaited.is_empty()
        })
    }

    /// Nothing is appended during a promotion, so waiting would not help.
    pub(super) async fn final_offsets(
        &self,
        newest: Checkpoint,
        known: &SourceTopics,
        findings: &mut SyncFindings,
    ) -> SafeOffsets {
        let awaited = newest.awaited(&self.copies().await, known, MirrorState::Promoting);
        let why =
            "records have yet to arrive or to be committed, so the final offsets of groups cannot follow";
        // The slices wait for the same partitions.
        if !findings.topics.contains_key(why) {
            awaited.iter().for_each(|label| findings.topic_failed(label, why.into()));
        }
        if awaited.is_empty() { newest.offsets } else { SafeOffsets::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::{GroupPosition, PositionChange, PositionKey};
    use super::*;
    use common::types::TopicPartition;

    /// The checkpoint of a group in ten partitions, and its changes in the first `changed`.
    fn progress(changed: usize) -> (Checkpoint, PositionChanges) {
        let at = |partition| TopicPartition { topic: Default::default(), partition };
        let keys =
            (0..10).map(|partition| PositionKey { group: "g".into(), is_share: false, at: at(partition) });
        let offsets = keys.clone().map(|key| (key, GroupPosition { offset: 7, ..Default::default() }));
        let checkpoint =
            Checkpoint { offsets: offsets.collect(), ends: BTreeMap::new(), read_at: Instant::now() };
        (checkpoint, keys.take(changed).map(|key| (key, PositionChange::Remove)).collect())
    }

    #[test]
    fn slices_take_turns_once_their_checkpoints_fill_the_budget() {
        for (changed, least) in [(1, 9), (10, 3)] {
            let (mut waiting, mut advances) = (WaitingCheckpoints::default(), [0; 4]);
            for _pass in 0..10 {
                for (slice, advances) in GroupSlice::divide(50, 800, 0).into_iter().zip(&mut advances) {
                    let (newest, changes) = progress(changed);
                    *advances += waiting.advance(slice, (newest, &changes), 20, |_| true).len() / changed;
                    assert!(waiting.0.values().map(|it| it.offsets.len()).sum::<usize>() <= 20);
                }
            }
            assert!(advances.iter().all(|count| *count >= least), "{advances:?}");
        }
    }

    #[test]
    fn a_checkpoint_keeps_waiting_when_groups_disappear() {
        let (mut waiting, [few, many]) =
            (WaitingCheckpoints::default(), [200, 201].map(|it| GroupSlice::divide(50, it, 0)));
        let (newest, changes) = progress(1);
        waiting.advance(many[1], (newest, &changes), 20, |_| false);
        assert_eq!((waiting.keep_division(few), waiting.0.len()), (many, 1));
    }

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
