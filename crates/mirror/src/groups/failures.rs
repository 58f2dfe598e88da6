//! Lets the failed records of share groups follow the source. After a switch, they can be redriven here, and a queue
//! retains those whose dead letters contain no copy.

use super::Copies;
use super::plan::{LocalPositions, LogRanges, PositionKey, SourceProgress};
use crate::supervisor::SyncFindings;
use crate::{Mirror, MirrorResult, item_error};
use bytes::Bytes;
use client::ClusterClient;
use common::mirror::MirrorState;
use common::types::{
    ErrorCode, GivenUpIndex, GivenUpRange, LeaderEpoch, LetterSpan, LoadedShareState, Offset,
    SharePartitionKey, ShareStateChange, TopicPartition,
};
use coordinator::share::history;
use host::steps::retry_during_failover;
use metadata::MetadataImage;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// The encoded failures at the source, by the local partition.
pub(super) type FailuresByGroup = BTreeMap<PositionKey, Bytes>;

/// The failures must be read after the positions in `progress`, so that none is missing below them. A promotion fails
/// unless it knows all.
pub(super) async fn read(
    source: &mut ClusterClient,
    progress: &SourceProgress,
    copies: &Copies,
    state: MirrorState,
    findings: &mut SyncFindings,
) -> MirrorResult<FailuresByGroup> {
    let (topics, mut found) =
        (BTreeSet::from_iter(copies.keys().map(String::as_str)), FailuresByGroup::new());
    let groups =
        BTreeSet::from_iter(progress.positions.keys().filter(|key| key.is_share).map(|key| &key.group));
    for group in groups {
        match source.share_failures(group, &topics).await {
            Ok(partitions) => {
                for (place, failures) in partitions {
                    let Some(copy) = copies.get(&place.0) else { continue };
                    let at = TopicPartition { topic: copy.id, partition: place.1 };
                    found.insert(PositionKey { group: group.clone(), is_share: true, at }, failures);
                }
            }
            Err(error) if state == MirrorState::Promoting => {
                return Err(error.code().unwrap_or(ErrorCode::CoordinatorNotAvailable).into());
            }
            Err(error) => findings.group_failed(group, item_error(&error, "Describe")),
        }
    }
    Ok(found)
}

/// Stores the failures below the `local` positions, and also those beyond them if the `whole` progress follows.
pub(super) async fn store(
    mirror: &Mirror,
    (failures, whole): (&FailuresByGroup, &BTreeSet<PositionKey>),
    local: &LocalPositions,
    (logs, copies): (&LogRanges, &Copies),
) -> MirrorResult<()> {
    let image = mirror.image();
    for (key, failures) in failures {
        let Some((own, log)) = local.get(key).filter(|own| own.is_copy()).zip(logs.get(&key.at)) else {
            continue;
        };
        let finished = log.start..if whole.contains(key) { log.end } else { own.offset };
        let (_, mut ranges) = history::decode(failures).ok_or(ErrorCode::CorruptMessage)?;
        let missing = ranges.iter_mut().filter(|it| whole.contains(key) && lacks_letters(copies, it));
        missing.for_each(|range| *range = range.with_letters_in(None));
        let wanted = translated(ranges, finished, |at| local_letters(&image, &mirror.name, at));
        retry_during_failover(|| write(mirror, key, &wanted)).await?;
    }
    Ok(())
}

/// Whether dead letters of a source's range have yet to arrive, or never will because their partition has stopped.
fn lacks_letters(copies: &Copies, range: &GivenUpRange) -> bool {
    range.letters().is_some_and(|LetterSpan { at, last, .. }| {
        let copy = copies.values().find(|copy| copy.link.source_topic == at.topic);
        copy.and_then(|copy| copy.positions.get(&at.partition)).is_some_and(|log| log.end <= last)
    })
}

/// The copy of a partition of the source's dead-letter topic, and its leader epoch. Mirrored batches keep their
/// offsets, but carry local epochs.
fn local_letters(
    image: &MetadataImage,
    mirror: &str,
    at: TopicPartition,
) -> Option<(TopicPartition, LeaderEpoch)> {
    let topics = image.topics.mirrored_by(mirror);
    let (topic, _) = topics.iter().find(|(_, link)| link.source_topic == at.topic)?;
    let epoch = topic.partition(at.partition)?.leader_epoch;
    Some((TopicPartition { topic: topic.id, ..at }, epoch))
}

/// The source's ranges with the local places of their dead letters. `finished` are the offsets from the start of the
/// log to that of the group. A record whose dead letter is not mirrored is retained instead.
fn translated(
    ranges: Vec<GivenUpRange>,
    finished: Range<Offset>,
    local_letters: impl Fn(TopicPartition) -> Option<(TopicPartition, LeaderEpoch)>,
) -> GivenUpIndex {
    let (mut index, mut places) = (GivenUpIndex::default(), BTreeMap::new());
    for mut range in ranges {
        if let Some(LetterSpan { at, .. }) = range.letters() {
            let place = *places.entry(at).or_insert_with(|| local_letters(at));
            range = range.with_letters_in(place);
        }
        range.last = range.last.min(finished.end - 1);
        if range.letters().is_none() {
            range.first = range.first.max(finished.start);
        }
        if range.first <= range.last {
            index.apply(range);
        }
    }
    index
}

/// Writes in place of the partition's leader, which has no members to serve.
async fn write(mirror: &Mirror, key: &PositionKey, wanted: &GivenUpIndex) -> Result<(), ErrorCode> {
    let states = &mirror.services.steps.share_state;
    let epoch = mirror.image().topics.partition(key.at).ok_or(ErrorCode::UnknownTopicId)?.leader_epoch;
    let key = SharePartitionKey { group: key.group.clone(), partition: key.at };
    let LoadedShareState { mut state, history } = states.read(key.clone(), epoch).await?;
    if history.unwrap_or_default().given_up == *wanted {
        return Ok(());
    }
    state.batches.clear();
    let all = GivenUpRange { first: 0, last: Offset::MAX, source: None };
    let given_up = [all].into_iter().chain(wanted.within(0, Offset::MAX)).collect();
    states.write(key, ShareStateChange { state, replaces: false, given_up }).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{RedriveSource, Uuid};

    fn copy(topic: u128, shift: i64, epoch: i32) -> Option<RedriveSource> {
        let at = TopicPartition { topic: Uuid::from_u128(topic), partition: 0 };
        Some(RedriveSource::Copy { at, shift, epoch: LeaderEpoch(epoch) })
    }

    fn ranges(all: &[(Offset, Offset, Option<RedriveSource>)]) -> Vec<GivenUpRange> {
        all.iter().map(|&(first, last, source)| GivenUpRange { first, last, source }).collect()
    }

    #[test]
    fn a_failed_record_follows_its_dead_letter_or_is_retained() {
        let retained = Some(RedriveSource::Retained);
        let source = ranges(&[
            (1, 2, copy(1, -1, 9)),
            (4, 12, copy(2, -4, 9)),
            (18, 25, retained),
            (30, 30, retained),
        ]);
        let mirrored = |at: TopicPartition| {
            (at.topic.as_u128() == 1)
                .then_some((TopicPartition { topic: Uuid::from_u128(7), ..at }, LeaderEpoch(3)))
        };
        let found = Vec::from_iter(translated(source, 10..20, mirrored).within(0, Offset::MAX));
        assert_eq!(found, ranges(&[(1, 2, copy(7, -1, 3)), (10, 12, retained), (18, 19, retained)]));
    }

    #[test]
    fn a_span_follows_its_dead_letters_or_is_merged() {
        let place = |topic| (TopicPartition { topic: Uuid::from_u128(topic), partition: 0 }, LeaderEpoch(3));
        let span = |(at, epoch)| {
            let span = LetterSpan { at, epoch, first: 0, last: 5, records: 4, width: 15 };
            ranges(&[(1, 15, Some(RedriveSource::Span(span)))])
        };
        let found =
            |local| Vec::from_iter(translated(span(place(1)), 10..20, |_| local).within(0, Offset::MAX));
        let merged = ranges(&[(10, 15, Some(RedriveSource::Merged))]);
        assert_eq!(found(Some(place(7))), span(place(7)));
        assert_eq!(found(None), merged);
    }
}
