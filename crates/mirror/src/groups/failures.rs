//! Lets the failed records of share groups follow the source. After a switch, they can be redriven here, and a queue
//! retains those whose dead letters contain no copy.

use super::Copies;
use super::plan::{LocalPositions, LogRanges, PositionKey, SourceProgress};
use crate::supervisor::SyncFindings;
use crate::{Mirror, MirrorResult, item_error};
use client::{ClusterClient, NamedPartition, SourceFailures};
use common::mirror::MirrorState;
use common::types::{
    ErrorCode, GivenUpIndex, GivenUpRange, LeaderEpoch, LetterSpan, LoadedShareState, Offset, RedriveSource,
    SharePartitionKey, ShareStateChange, TopicPartition,
};
use coordinator::share::history;
use host::steps::retry_during_failover;
use metadata::MetadataImage;
use metadata::features::has_format_7;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const UNLISTED: &str = "the source does not list this group's failed records, so a queue retains all its finished \
                        records and a redrive returns none; grant the mirror's user Read on the group";
const NEEDS_SPANS: &str = "this group has too many failed records for this cluster's drave.version, so a redrive \
                           returns only the latest; run `drave feature upgrade`";

/// The failures at the source, by the local partition.
pub(super) type FailuresByGroup = BTreeMap<PositionKey, SourceFailures>;

/// The failures must be read after the positions in `progress`, so that none is missing below them. A promotion fails
/// unless it knows all.
pub(super) async fn read(
    source: &mut ClusterClient,
    progress: &SourceProgress,
    copies: &Copies,
    state: MirrorState,
    image: &MetadataImage,
    findings: &mut SyncFindings,
) -> MirrorResult<FailuresByGroup> {
    let (topics, mut found) =
        (BTreeSet::from_iter(copies.keys().map(String::as_str)), FailuresByGroup::new());
    let groups =
        BTreeSet::from_iter(progress.positions.keys().filter(|key| key.is_share).map(|key| &key.group));
    for group in groups {
        match source.share_failures(group, &topics).await {
            Ok(partitions) => {
                for (place, mut failures) in partitions {
                    let Some(copy) = copies.get(&place.0) else { continue };
                    if failures == SourceFailures::Unlisted {
                        match list(source, group, &place).await {
                            Some(index) => failures = SourceFailures::Offsets(index),
                            None => findings.note(UNLISTED.into(), group),
                        }
                    }
                    if !has_format_7(image) && has_spans(&failures) {
                        findings.note(NEEDS_SPANS.into(), group);
                    }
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

fn has_spans(failures: &SourceFailures) -> bool {
    let SourceFailures::Listed(bytes) = failures else { return false };
    history::decode(bytes).is_some_and(|(_, ranges)| ranges.iter().any(GivenUpRange::is_span))
}

/// Asks the partition's leader, as `drave group redrive` does.
async fn list(source: &mut ClusterClient, group: &str, place: &NamedPartition) -> Option<GivenUpIndex> {
    let topic = source.source_topics(Some(vec![place.0.clone()])).await.ok()?.remove(&place.0)?;
    let (leader, _) = (*topic.leaders.get(place.1 as usize)?)?;
    Some(source.given_up_at(leader, group, topic.id, place).await.ok()??.1)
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
        let wanted = match failures {
            SourceFailures::Listed(bytes) => {
                let (_, mut ranges) = history::decode(bytes).ok_or(ErrorCode::CorruptMessage)?;
                let missing = ranges.iter_mut().filter(|it| whole.contains(key) && lacks_letters(copies, it));
                missing.for_each(|range| *range = range.with_letters_in(None));
                let topics = |at| local_letters(&image, &mirror.name, at);
                translated(ranges, finished, has_format_7(&image), topics)
            }
            SourceFailures::Offsets(index) => {
                let retained = |range| GivenUpRange { source: Some(RedriveSource::Retained), ..range };
                translated(index.within(0, Offset::MAX).map(retained).collect(), finished, false, |_| None)
            }
            SourceFailures::Unlisted if is_queue(&image, key) => suspected(finished),
            SourceFailures::Unlisted => continue,
        };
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

fn is_queue(image: &MetadataImage, key: &PositionKey) -> bool {
    image.topics.by_id(key.at.topic).is_some_and(|topic| image.configs.is_queue_of(&topic.name, &key.group))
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
    stores_spans: bool,
    local_letters: impl Fn(TopicPartition) -> Option<(TopicPartition, LeaderEpoch)>,
) -> GivenUpIndex {
    let (mut index, mut places) = (GivenUpIndex::default(), BTreeMap::new());
    for mut range in ranges {
        if let Some(LetterSpan { at, .. }) = range.letters() {
            let place = *places.entry(at).or_insert_with(|| local_letters(at));
            range = range.with_letters_in(place.filter(|_| stores_spans || !range.is_span()));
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

/// Any finished record that the source's queue has not deleted can be one that it retains for a redrive.
fn suspected(finished: Range<Offset>) -> GivenUpIndex {
    let all = GivenUpRange { first: 0, last: finished.end, source: Some(RedriveSource::Merged) };
    translated(vec![all], finished, false, |_| None)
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
    use common::types::Uuid;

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
        let found = Vec::from_iter(translated(source, 10..20, true, mirrored).within(0, Offset::MAX));
        assert_eq!(found, ranges(&[(1, 2, copy(7, -1, 3)), (10, 12, retained), (18, 19, retained)]));
    }

    #[test]
    fn a_span_follows_its_dead_letters_or_is_merged() {
        let place = |topic| (TopicPartition { topic: Uuid::from_u128(topic), partition: 0 }, LeaderEpoch(3));
        let span = |(at, epoch)| {
            let span = LetterSpan { at, epoch, first: 0, last: 5, records: 4, width: 15 };
            ranges(&[(1, 15, Some(RedriveSource::Span(span)))])
        };
        let found = |stores_spans, local| {
            Vec::from_iter(translated(span(place(1)), 10..20, stores_spans, |_| local).within(0, Offset::MAX))
        };
        let merged = ranges(&[(10, 15, Some(RedriveSource::Merged))]);
        assert_eq!(found(true, Some(place(7))), span(place(7)));
        assert_eq!(found(true, None), merged);
        assert_eq!(found(false, Some(place(7))), merged);
    }

    #[test]
    fn the_finished_records_of_an_older_source_are_retained() {
        let found = Vec::from_iter(suspected(10..20).within(0, Offset::MAX));
        assert_eq!(found, ranges(&[(10, 19, Some(RedriveSource::Merged))]));
        assert_eq!(suspected(20..20), GivenUpIndex::default());
    }
}
