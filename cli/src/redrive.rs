//! `drave group redrive` and `discard`: the records that a share group has given up (KIP-1191).
//!
//! The command only names records. Their leader knows whether the group has given them up, and delivers them from the
//! log or from their dead letters, so that other groups notice nothing. A consumer group, `NAME.redrive`, has committed
//! the dead letters whose records were returned before.

use super::dead_letters::{DeadLetter, DeadLetterReader, topic_id, topic_of};
use super::error::CommandError;
use super::group::{PartitionChoice, inactive_group, leaders};
use super::output::Table;
use super::screen::Screen;
use crate::client::{ClusterClient, OffsetAt, PartitionPlace, RedriveOutcome};
use common::types::{ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{Write, stderr};
use std::str::FromStr;
use std::time::Duration;
use tokio::time::sleep;

/// Records in one request. The group can have only so many returned ones at a time.
const RECORDS_AT_ONCE: usize = 1_000;
/// Between two attempts while the group has too many returned records.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A record, such as `jobs:0:17`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordPlace {
    pub place: PartitionPlace,
    pub offset: i64,
}

impl fmt::Display for RecordPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecordPlace { place: (topic, partition), offset } = self;
        write!(f, "{topic}:{partition}:{offset}")
    }
}

impl FromStr for RecordPlace {
    type Err = String;

    fn from_str(text: &str) -> Result<RecordPlace, String> {
        let parse = || {
            let (rest, offset) = text.rsplit_once(':')?;
            let (topic, partition) = rest.rsplit_once(':')?;
            let place = (topic.to_owned(), partition.parse().ok().filter(|partition| *partition >= 0)?);
            Some(RecordPlace { place, offset: offset.parse().ok().filter(|offset| *offset >= 0)? })
        };
        parse().ok_or_else(|| "expected a topic, partition and offset, such as jobs:0:17".to_owned())
    }
}

type CountsByPartition = BTreeMap<PartitionPlace, RedriveOutcome>;

/// Returns one record, or those of all new dead letters.
pub(super) async fn redrive(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
    single: Option<RecordPlace>,
) -> Result<(), CommandError> {
    screen.announce(&format!("Return records to group {group}, which has given them up?"))?;
    let mut counts = CountsByPartition::new();
    match &single {
        Some(RecordPlace { place, offset }) => {
            let outcome = match topic_id(cluster, place).await? {
                Some(topic) => reopen(cluster, group, topic, place, &[*offset]).await?,
                None => RedriveOutcome { deleted: 1, ..RedriveOutcome::default() },
            };
            counts.insert(place.clone(), outcome);
        }
        None => return_new(cluster, group, &mut counts).await?,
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
        let why =
            if deleted > 0 { "it is deleted" } else { "the group has accepted it, or has never given it up" };
        return Err(CommandError::Refused(format!("record {record} was not returned: {why}")));
    }
    if skipped > 0 {
        screen.warn(format!(
            "records that the group has accepted or never given up, and that do not return: {skipped}"
        ))?;
    }
    if deleted > 0 {
        let again = format!("drave group seek {group}.redrive --to start");
        screen.warn(format!(
            "deleted records: {deleted}; if you restore their topic, run {again} and redrive again"
        ))?;
    }
    Ok(())
}

/// Lets queues delete one record that they retain for a redrive, or all of them.
pub(super) async fn discard(
    cluster: &mut ClusterClient,
    screen: &mut Screen,
    group: &str,
    single: Option<RecordPlace>,
    yes: bool,
) -> Result<(), CommandError> {
    let (records, places) = match &single {
        Some(record) => (format!("record {record}"), vec![record.place.clone()]),
        None => ("all records".to_owned(), cluster.shared_offsets(group).await?.into_keys().collect()),
    };
    if places.is_empty() {
        return Err(CommandError::NotFound(format!("there is no share group {group} with offsets")));
    }
    screen.confirm(&format!("Delete {records} that queues retain for a redrive of group {group}?"), yes)?;
    let mut table = Table::new(&["topic", "partition", "discarded"]);
    for place in places {
        let unknown = || CommandError::NotFound(format!("partition {}-{} does not exist", place.0, place.1));
        let topic = topic_id(cluster, &place).await?.ok_or_else(unknown)?;
        let discarded =
            cluster.discard(group, topic, &place, single.as_ref().map(|record| record.offset)).await?;
        if single.is_some() && discarded == 0 {
            return Err(CommandError::NotFound(format!("{records} is not retained for group {group}")));
        }
        table.push([place.0.into(), place.1.into(), discarded.into()]);
    }
    Ok(screen.show(table)?)
}

/// Returns the records of the dead letters that came since the last time.
async fn return_new(
    cluster: &mut ClusterClient,
    group: &str,
    counts: &mut CountsByPartition,
) -> Result<(), CommandError> {
    let topic = topic_of(cluster, group).await?;
    let progress_group = format!("{group}.redrive");
    let committed = inactive_group(cluster, &progress_group).await?.committed;
    for partition in leaders(cluster, &[PartitionChoice::whole(&topic)]).await? {
        let next = committed.get(&partition.0).copied().unwrap_or_default();
        let mut letters = DeadLetterReader::open(cluster, partition, |_| next).await?;
        while let Some(read) = letters.next(cluster, group).await? {
            let mut records: BTreeMap<PartitionPlace, Vec<DeadLetter>> = BTreeMap::new();
            for letter in read {
                records.entry(letter.place.clone()).or_default().push(letter);
            }
            for (place, letters) in records {
                return_records(cluster, group, &place, &letters, counts.entry(place.clone()).or_default())
                    .await?;
            }
            // After an interruption, the next run continues here.
            cluster.commit_for_good(&progress_group, &letters.position).await?;
        }
    }
    Ok(())
}

async fn return_records(
    cluster: &mut ClusterClient,
    group: &str,
    place: &PartitionPlace,
    letters: &[DeadLetter],
    counts: &mut RedriveOutcome,
) -> Result<(), CommandError> {
    let topic = topic_id(cluster, place).await?;
    let offsets = |exists| -> BTreeSet<i64> {
        letters.iter().filter(|letter| letter.is_of(topic) == exists).map(|letter| letter.offset).collect()
    };
    counts.deleted += offsets(false).len() as i64;
    for part in Vec::from_iter(offsets(true)).chunks(RECORDS_AT_ONCE) {
        let outcome = match reopen(cluster, group, topic.unwrap_or_default(), place, part).await {
            // The group has no state there. Such a dead letter must not block the later ones.
            Err(CommandError::Client(error))
                if error.code() == Some(ErrorCode::UnknownServerError)
                    && cluster.shared_offsets(group).await.is_ok_and(|known| !known.is_empty()) =>
            {
                RedriveOutcome { skipped: part.len() as i64, ..RedriveOutcome::default() }
            }
            outcome => outcome?,
        };
        counts.changed += outcome.changed;
        counts.deleted += outcome.deleted;
        counts.skipped += outcome.skipped;
    }
    Ok(())
}

/// The outcome on a leader of release 0.3.0, which returns every record that its log contains.
async fn assumed_outcome(
    cluster: &mut ClusterClient,
    place: &PartitionPlace,
    offsets: &[i64],
) -> Result<RedriveOutcome, CommandError> {
    let partition = leaders(cluster, &[PartitionChoice::single(place)]).await?;
    let start = cluster.offsets(&partition, OffsetAt::Start).await?[place];
    let deleted = offsets.partition_point(|offset| *offset < start) as i64;
    Ok(RedriveOutcome { changed: offsets.len() as i64 - deleted, deleted, skipped: 0 })
}

/// Waits while the group has to finish other returned records first.
async fn reopen(
    cluster: &mut ClusterClient,
    group: &str,
    topic: Uuid,
    place: &PartitionPlace,
    offsets: &[i64],
) -> Result<RedriveOutcome, CommandError> {
    let mut is_told = false;
    loop {
        match cluster.reopen(group, topic, place, offsets).await {
            Err(error) if error.code() == Some(ErrorCode::ThrottlingQuotaExceeded) => {
                if !is_told {
                    let progress = format!("waiting until group {group} has finished some of the records");
                    writeln!(stderr(), "drave: {progress}")?;
                    is_told = true;
                }
                sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(error.into()),
            Ok(Some(outcome)) => return Ok(outcome),
            Ok(None) => return assumed_outcome(cluster, place, offsets).await,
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
