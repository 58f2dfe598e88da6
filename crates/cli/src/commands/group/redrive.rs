//! `drave group redrive` and `discard`: the records that a share group has given up (KIP-1191).
//!
//! The command only names records. Their leader knows whether the group has given them up, and delivers them from the
//! log or from their dead letters, so that other groups notice nothing. A consumer group, `NAME.redrive`, has committed
//! the dead letters whose records were returned before.

use super::dead_letters::{DeadLetter, DeadLetterReader};
use crate::operations::groups::given_up::{
    GivenUpByPartition, StateTimes, dead_letter_topic, list_given_up, topic_id, topic_ids,
};
use crate::operations::groups::{inactive_group, ordered_among};
use crate::operations::partitions::RecordPlace;
use crate::terminal::duration::duration_text;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, tell};
use crate::terminal::screen::Screen;
use client::{
    ClusterClient, ConfigOwner, GivenUpList, ItemOutcomes, NamedPartition, RedriveOutcome, offset_runs,
};
use common::problems::shell_word;
use common::types::{ErrorCode, Uuid, counted};
use config::{GroupSetting, MAX_RECEIVES, QUEUE_GROUPS};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::time::sleep;

const TTL: &str = GroupSetting::SHARE_TTL_MS.name;
/// Records in one request. The group can have only so many returned ones at a time.
const RECORDS_AT_ONCE: usize = 1_000;
/// Between two attempts while the group has too many returned records.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The reasons for which a record does not return.
const SKIPPED: &str =
    "accepted, discarded, never dead-lettered in this cluster, or lost in an unclean election";
const DELETED: &str =
    "deleted or lost from the topic (already accepted or discarded, or without a usable dead-letter copy)";

type CountsByPartition = BTreeMap<NamedPartition, RedriveOutcome>;

/// Returns one record, or those of all new dead letters, or `all` that can return.
pub async fn redrive(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
    single: Option<RecordPlace>,
    all: bool,
) -> Result<(), CommandError> {
    if !ordered_among(cluster, &[group.to_owned()]).await.is_empty() {
        screen.warn(format!(
            "warning: share group {group} is ordered by key, but later records with the keys of the redriven \
             ones may already have been processed"
        ))?;
    }
    warn_of_settings(cluster, screen, group).await?;
    screen.announce(&format!("Redrive dead-lettered records to share group {group}?"))?;
    screen.on_interrupt("some records may have been redriven: run the command again for the rest");
    let mut counts = CountsByPartition::new();
    let (mut left, mut forgotten): (i64, usize) = (0, 0);
    match &single {
        Some(RecordPlace { place, offset }) => {
            let outcome = match topic_id(cluster, place).await? {
                Some(topic) => reopen(cluster, group, topic, place, &offset_runs(&[*offset])).await?,
                None => RedriveOutcome { deleted: 1, ..RedriveOutcome::default() },
            };
            counts.insert(place.clone(), outcome);
        }
        None => {
            let mut remaining = list_given_up(cluster, group, all).await?;
            forgotten = return_new(cluster, group, &mut counts, &mut remaining, all).await?;
            if all {
                return_remaining(cluster, group, &mut counts, remaining).await?;
            } else {
                left = remaining.values().map(|(_, list)| list.record_count()).sum();
            }
        }
    }
    let mut table = Table::new(&["topic", "partition", "returned", "deleted"]);
    for ((topic, partition), outcome) in &counts {
        table.push([
            topic.as_str().into(),
            (*partition).into(),
            outcome.changed.into(),
            outcome.deleted.into(),
        ]);
    }
    screen.show(table)?;
    let sum = |count: fn(&RedriveOutcome) -> i64| counts.values().map(count).sum::<i64>();
    let (skipped, deleted) = (sum(|counts| counts.skipped), sum(|counts| counts.deleted));
    if let Some(record) = single.filter(|_| skipped + deleted > 0) {
        let why = if deleted > 0 { DELETED } else { SKIPPED };
        return Err(CommandError::Refused(format!("record {record} was not redriven: {why}")));
    }
    for (count, why) in [(skipped, SKIPPED), (deleted, DELETED)] {
        if count > 0 {
            screen.warn(format!("{} not redriven: {why}", counted(count, "record was|records were")))?;
        }
    }
    report_left(screen, group, left, forgotten)
}

/// Fails if records that could be wanted have not returned.
fn report_left(screen: &mut Screen, group: &str, left: i64, forgotten: usize) -> Result<(), CommandError> {
    if left > 0 {
        return screen.incomplete(format!(
            "{} not redriven because the dead-letter topic contains no new entry: use --all, or drop them with drave \
             group discard",
            counted(left, "dead-lettered record was|dead-lettered records were")
        ));
    }
    if forgotten > 0 {
        return screen.incomplete(format!(
            "{} not redriven, because group {group} was deleted or reset later: copy the jobs from the dead-letter \
             topic with drave topic copy",
            counted(forgotten, "dead letter was|dead letters were")
        ));
    }
    Ok(())
}

async fn warn_of_settings(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
) -> Result<(), CommandError> {
    // A user who may redrive need not be allowed to read the settings.
    let described =
        cluster.optional().configs(ConfigOwner::Group, &[group.to_owned()]).await.unwrap_or_default();
    let configs = Vec::from_iter(described.into_iter().flat_map(|(_, configs)| configs));
    let number =
        |key: &str| configs.iter().find(|it| it.name == key)?.value.as_ref()?.trim().parse::<u64>().ok();
    if number(MAX_RECEIVES).is_some() {
        screen.warn(format!(
            "warning: group {group} has a RedrivePolicy, and its dead-letter queue keeps the redriven messages too. \
             To move them instead, call StartMessageMoveTask"
        ))?;
    }
    // Redriven records keep their timestamps.
    if let Some(ms) = number(TTL) {
        screen.warn(format!(
            "warning: redriven records that are older than {} expire again instead of being delivered. To deliver \
             them, run `drave config set group {} --reset {TTL}`, and redrive them then",
            duration_text(ms),
            shell_word(group)
        ))?;
    }
    Ok(())
}

/// Returns the records that their leaders do not list one by one. That precedes the new dead letters: afterwards, a
/// span could include a record that has returned and failed again.
async fn return_spans(
    cluster: &mut ClusterClient,
    group: &str,
    counts: &mut CountsByPartition,
    listed: &GivenUpByPartition,
) -> Result<(), CommandError> {
    for (place, (topic, list)) in listed {
        for (offsets, _) in &list.spans {
            // The other numbers include the offsets between the failed records.
            let returned =
                reopen(cluster, group, *topic, place, std::slice::from_ref(offsets)).await?.changed;
            counts.entry(place.clone()).or_default().changed += returned;
        }
    }
    Ok(())
}

async fn return_remaining(
    cluster: &mut ClusterClient,
    group: &str,
    counts: &mut CountsByPartition,
    remaining: GivenUpByPartition,
) -> Result<(), CommandError> {
    for (place, (topic, GivenUpList { index, .. })) in remaining {
        let mut next = 0;
        loop {
            let part: Vec<i64> = index
                .within(next, i64::MAX)
                .flat_map(|range| range.first..=range.last)
                .take(RECORDS_AT_ONCE)
                .collect();
            let Some(last) = part.last() else { break };
            next = last + 1;
            let outcome = reopen(cluster, group, topic, &place, &offset_runs(&part)).await?;
            counts.entry(place.clone()).or_default().add(outcome);
        }
    }
    Ok(())
}

/// Moves the start offsets of a share group past its finished records. The coordinator learns of that only with the
/// next write, so a relative seek would repeat them.
pub async fn skip_finished(
    cluster: &mut ClusterClient,
    group: &str,
    starts: &mut BTreeMap<NamedPartition, i64>,
    partitions: &[(NamedPartition, i32)],
) -> Result<(), CommandError> {
    let started =
        partitions.iter().map(|(place, _)| place.clone()).filter(|place| starts.contains_key(place));
    let partitions = topic_ids(cluster, started.collect()).await?;
    for (place, list) in cluster.list_given_up(group, &partitions).await? {
        starts.insert(place, list?.start);
    }
    Ok(())
}

/// Discards one dead-lettered record, or all of them.
pub async fn discard(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
    single: Option<RecordPlace>,
    yes: bool,
) -> Result<(), CommandError> {
    let (records, places) = match &single {
        Some(record) => (format!("record {record}"), vec![record.place.clone()]),
        None => {
            ("all records".to_owned(), cluster.complete_shared_offsets(group).await?.into_keys().collect())
        }
    };
    if places.is_empty() {
        return Err(CommandError::NotFound(format!("share group {group} does not exist or has no offsets")));
    }
    if single.is_none() && !yes && !screen.is_confirmed() {
        for ((topic, partition), (_, list)) in list_given_up(cluster, group, true).await? {
            screen.tell(format!(
                "{topic}-{partition}: {}",
                counted(list.record_count(), "dead-lettered record")
            ))?;
        }
    }
    screen.confirm(
        &format!("Discard {records} dead-lettered by group {group}? Discarded records cannot be redriven."),
        yes,
    )?;
    let mut table = Table::new(&["topic", "partition", "discarded"]);
    let partitions = topic_ids(cluster, places.clone()).await?;
    if let Some((topic, index)) = places.iter().find(|place| !partitions.contains_key(place)) {
        return Err(CommandError::NotFound(format!("partition {topic}-{index} does not exist")));
    }
    let mut outcomes = ItemOutcomes::default();
    for ((topic, index), discarded) in
        cluster.discard(group, &partitions, single.as_ref().map(|record| record.offset)).await
    {
        if single.is_some() && matches!(discarded, Ok(0)) {
            return Err(CommandError::NotFound(format!(
                "{records} is not a dead-lettered record that group {group} can redrive"
            )));
        }
        let row = discarded.map(|count| table.push([topic.as_str().into(), index.into(), count.into()]));
        outcomes.add(format!("partition {topic}-{index}"), row);
    }
    outcomes.finish("discarded")?;
    Ok(screen.show(table)?)
}

/// Returns the records of the dead letters that came since the last time. Also returns the number of those that are
/// older than the group's state, which therefore says nothing about them.
async fn return_new(
    cluster: &mut ClusterClient,
    group: &str,
    counts: &mut CountsByPartition,
    remaining: &mut GivenUpByPartition,
    with_spans: bool,
) -> Result<usize, CommandError> {
    let (state_times, mut forgotten) = (StateTimes::of(cluster, group).await, 0);
    let topic = dead_letter_topic(cluster, group).await?;
    let progress_group = client::redrive_group_name(group);
    let committed = inactive_group(cluster, &progress_group).await?.committed;
    let commit_deletes = commit_deletes_copies(cluster, &topic, &progress_group).await?;
    // The readers end before the dead letters of the records that return now and fail again.
    let readers = DeadLetterReader::of_topic(cluster, &topic, |place, _| {
        committed.get(place).copied().unwrap_or_default()
    })
    .await?;
    if with_spans {
        return_spans(cluster, group, counts, remaining).await?;
    }
    for mut letters in readers {
        while let Some(read) = letters.next(cluster, group).await? {
            let mut records: BTreeMap<NamedPartition, Vec<DeadLetter>> = BTreeMap::new();
            let is_in_span = |letter: &DeadLetter| {
                remaining.get(&letter.place).is_some_and(|(_, list)| list.contains(letter.offset).is_none())
            };
            for letter in read.into_iter().filter(|letter| !(with_spans && is_in_span(letter))) {
                records.entry(letter.place.clone()).or_default().push(letter);
            }
            for (place, letters) in records {
                let (topic, list) = match remaining.get_mut(&place) {
                    Some((topic, list)) => (Some(*topic), Some(list)),
                    None => (topic_id(cluster, &place).await?, None),
                };
                let counts = counts.entry(place.clone()).or_default();
                let returned_before = counts.changed;
                return_records(cluster, group, topic, (&place, list), &letters, counts).await?;
                let older =
                    letters.iter().filter(|it| it.is_of(topic) && state_times.has_forgotten(&place, it.time));
                let older = BTreeSet::from_iter(older.map(|letter| letter.offset)).len();
                forgotten += older.saturating_sub((counts.changed - returned_before) as usize);
            }
            if commit_deletes && counts.values().any(|counts| counts.changed > 0) {
                // A later run commits, once the group has accepted them.
                continue;
            }
            // After an interruption, the next run continues here.
            cluster.commit_for_good(&progress_group, &letters.position).await?;
        }
    }
    Ok(forgotten)
}

/// Whether the dead-letter topic is a queue that deletes what the redrive has committed, while the leaders may still
/// need the copies in it.
async fn commit_deletes_copies(
    cluster: &mut ClusterClient,
    topic: &str,
    progress_group: &str,
) -> Result<bool, CommandError> {
    let configs = match cluster.optional().configs(ConfigOwner::Topic, &[topic.to_owned()]).await {
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => return Ok(false),
        configs => configs?,
    };
    let groups =
        configs.into_iter().flat_map(|(_, configs)| configs).find(|config| config.name == QUEUE_GROUPS);
    let groups = groups.and_then(|config| config.value).unwrap_or_default();
    Ok(groups.split(',').any(|group| group.trim() == progress_group))
}

/// Removes the records from the `remaining` ones of their partition.
async fn return_records(
    cluster: &mut ClusterClient,
    group: &str,
    topic: Option<Uuid>,
    (place, remaining): (&NamedPartition, Option<&mut GivenUpList>),
    letters: &[DeadLetter],
    counts: &mut RedriveOutcome,
) -> Result<(), CommandError> {
    // A mirrored dead letter has the topic id of the source, so the leader's list decides on it.
    let is_listed = |offset| remaining.as_ref().is_some_and(|list| list.contains(offset) != Some(false));
    let exists = |letter: &&DeadLetter| letter.is_of(topic) || is_listed(letter.offset);
    let offsets = letters.iter().filter(exists).map(|letter| letter.offset);
    let (all, offsets) =
        (BTreeSet::from_iter(letters.iter().map(|letter| letter.offset)), BTreeSet::from_iter(offsets));
    counts.deleted += (all.len() - offsets.len()) as i64;
    if let Some(list) = remaining {
        offsets.iter().for_each(|offset| list.remove(*offset));
    }
    for part in Vec::from_iter(offsets).chunks(RECORDS_AT_ONCE) {
        let outcome = match reopen(cluster, group, topic.unwrap_or_default(), place, &offset_runs(part)).await
        {
            // The group has no state there. Such a dead letter must not block the later ones.
            Err(CommandError::Client(error))
                if error.code() == Some(ErrorCode::UnknownServerError)
                    && cluster.shared_offsets(group).await.is_ok_and(|known| !known.is_empty()) =>
            {
                RedriveOutcome { skipped: part.len() as i64, ..RedriveOutcome::default() }
            }
            outcome => outcome?,
        };
        counts.add(outcome);
    }
    Ok(())
}

/// Waits while the group has to finish other returned records first.
async fn reopen(
    cluster: &mut ClusterClient,
    group: &str,
    topic: Uuid,
    place: &NamedPartition,
    runs: &[RangeInclusive<i64>],
) -> Result<RedriveOutcome, CommandError> {
    let mut is_told = false;
    loop {
        match cluster.reopen_runs(group, topic, place, runs).await {
            Err(error) if error.code() == Some(ErrorCode::ThrottlingQuotaExceeded) => {
                if !is_told {
                    let progress =
                        format!("waiting for group {group} to process some of the redriven records");
                    tell(&format!("drave: {progress}"))?;
                    is_told = true;
                }
                sleep(RETRY_INTERVAL).await;
            }
            outcome => return Ok(outcome?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_a_topic_a_partition_and_an_offset() {
        let expected = RecordPlace { place: ("jobs".into(), 3), offset: 17 };
        assert_eq!("jobs:3:17".parse(), Ok(expected));
        for invalid in ["", "jobs", "jobs:3", "jobs:-1:17", "jobs:3:x"] {
            assert!(invalid.parse::<RecordPlace>().is_err(), "{invalid}");
        }
    }
}
