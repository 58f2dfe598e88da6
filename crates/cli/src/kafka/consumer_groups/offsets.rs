//! `--reset-offsets` and `--delete-offsets`

use super::csv::{self, GroupReset};
use crate::kafka::columns::Columns;
use crate::kafka::succeed_if;
use crate::operations::groups::{SeekTarget, beyond_end, inactive_group};
use crate::operations::partitions::{PartitionChoice, leaders};
use crate::operations::position::Position;
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::output::{stdout, warn};
use chrono::DateTime;
use clap::Args;
use client::{ClusterClient, NamedPartition};
use common::types::{ErrorCode, decode_text};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The least width of the names of groups and topics, except in the tool for streams groups.
pub(crate) const NAME_WIDTH: usize = 15;

/// The new offsets.
#[derive(Clone, Debug, Args)]
#[group(multiple = false)]
pub(crate) struct ResetOptions {
    #[arg(long)]
    to_earliest: bool,
    #[arg(long)]
    to_latest: bool,
    /// Resets to the committed offset, or to the end of the partition if there is none
    #[arg(long)]
    to_current: bool,
    #[arg(long, value_name = "offset", allow_negative_numbers = true)]
    to_offset: Option<i64>,
    /// Resets to the first record at or after this time, such as 2026-01-31T12:00:00.000. Defaults to UTC if no zone
    /// offset is given
    #[arg(long, value_name = "datetime", value_parser = milliseconds)]
    to_datetime: Option<i64>,
    /// Resets to the first record that is no older than this duration, such as P1DT12H
    #[arg(long, value_name = "duration", value_parser = parse_duration)]
    by_duration: Option<Duration>,
    /// Shifts the committed offset by this many records; a negative number rewinds
    #[arg(long, value_name = "number-of-offsets", allow_negative_numbers = true)]
    shift_by: Option<i64>,
    /// Resets to the offsets in a CSV file
    #[arg(long, value_name = "file")]
    from_file: Option<PathBuf>,
}

/// Milliseconds since the epoch.
pub fn milliseconds(text: &str) -> Result<i64, String> {
    let parse = DateTime::parse_from_rfc3339;
    // Java also reads offsets such as +01 and +0100.
    let time_of_day = text.find('T').unwrap_or(text.len());
    let offset = text[time_of_day..].find(['+', '-']).map(|at| text.split_at(time_of_day + at));
    let text = match offset {
        Some((time, offset)) if offset.len() == 3 => format!("{time}{offset}:00"),
        Some((time, offset)) if offset.len() == 5 && offset.is_ascii() => {
            format!("{time}{}:{}", &offset[..3], &offset[3..])
        }
        _ => text.to_owned(),
    };
    let time = parse(&text).or_else(|_| parse(&format!("{text}Z")));
    let time = time.map_err(|_| "expected YYYY-MM-DDThh:mm:ss.sss".to_owned())?;
    Ok(time.timestamp_millis())
}

impl ResetOptions {
    pub(crate) fn is_from_file(&self) -> bool {
        self.from_file.is_some()
    }

    fn target(&self) -> SeekTarget {
        let by_value = [
            self.to_offset.map(Position::Offset),
            self.to_datetime.map(Position::Time),
            self.by_duration.map(Position::Ago),
            self.to_earliest.then_some(Position::Start),
        ];
        match (self.shift_by, by_value.into_iter().flatten().next()) {
            (Some(records), _) => SeekTarget::By(records),
            (None, Some(position)) => SeekTarget::To(position),
            (None, None) if self.to_current => SeekTarget::Committed,
            (None, None) => SeekTarget::To(Position::End),
        }
    }

    /// The new offsets of a group. `chosen` is empty for all partitions with an offset. `None` after printing why
    /// this group cannot be reset; the others are reset nevertheless.
    pub async fn plan(
        &self,
        cluster: &mut ClusterClient,
        name: &str,
        chosen: &[PartitionChoice],
        is_only: bool,
    ) -> Result<Option<BTreeMap<NamedPartition, i64>>, CommandError> {
        let group = match inactive_group(cluster, name).await {
            Err(CommandError::Refused(why)) => {
                writeln!(
                    stdout(),
                    "\nError: Assignments can only be reset if the group is inactive: {why}."
                )?;
                return Ok(None);
            }
            group => group?,
        };
        if let Some(path) = &self.from_file {
            return offsets_from_file(cluster, path, name, is_only).await.map(Some);
        }
        if chosen.is_empty() && group.state.is_empty() {
            writeln!(stdout(), "\nError: Group '{name}' does not exist.")?;
            return Ok(None);
        }
        let chosen = if chosen.is_empty() {
            group.committed.keys().map(PartitionChoice::single).collect()
        } else {
            chosen.to_vec()
        };
        let partitions = leaders(cluster, &chosen).await?;
        let offsets = self.target().resolve(cluster, &group.committed, &partitions).await?;
        if let Some(warning) = self.target().overshoot(&group.committed, &offsets) {
            warn(&warning);
        }
        Ok(Some(offsets))
    }
}

/// The offsets that the file of `--from-file` has for the group `name`, within the bounds of their partitions.
pub(crate) async fn offsets_from_file(
    cluster: &mut ClusterClient,
    path: &Path,
    name: &str,
    is_only: bool,
) -> Result<BTreeMap<NamedPartition, i64>, CommandError> {
    let invalid =
        |why: &dyn ToString| CommandError::Refused(format!("{}: {}", path.display(), why.to_string()));
    let bytes = config::read_limited(path, crate::kafka::MAX_FILE_BYTES).map_err(|error| invalid(&error))?;
    let text = decode_text(&bytes).map_err(|why| invalid(&why))?;
    let wanted = csv::read(&text, name, is_only).map_err(|why| invalid(&why))?;
    if wanted.is_empty() {
        return Err(CommandError::Refused(format!("No reset plan for group {name} found")));
    }
    let named: Vec<_> = wanted.keys().map(PartitionChoice::single).collect();
    let partitions = leaders(cluster, &named).await?;
    let offset = |place: &NamedPartition, end| wanted.get(place).copied().unwrap_or(end);
    let offsets = Position::clamp(cluster, &partitions, offset).await?;
    if let Some(warning) = beyond_end(&offsets, |place| wanted.get(place).copied()) {
        warn(&warning);
    }
    Ok(offsets)
}

/// `is_csv` chooses the format of `--from-file`.
pub(crate) fn print_resets(
    resets: &[GroupReset],
    is_csv: bool,
    name_width: usize,
) -> Result<(), CommandError> {
    let mut out = stdout();
    if is_csv {
        writeln!(out, "{}", csv::write(resets))?;
    } else {
        writeln!(out, "\n{}", table(resets, name_width))?;
    }
    Ok(())
}

pub fn table(resets: &[GroupReset], name_width: usize) -> Columns {
    let rows: Vec<_> = resets
        .iter()
        .flat_map(|(group, offsets)| offsets.iter().map(move |(place, offset)| (group, place, offset)))
        .collect();
    let mut columns = Columns::default();
    columns.add("GROUP", name_width, rows.iter().map(|(group, ..)| (*group).clone()));
    columns.add("TOPIC", name_width, rows.iter().map(|(_, place, _)| place.0.clone()));
    columns.add("PARTITION", 10, rows.iter().map(|(_, place, _)| place.1.to_string()));
    columns.add("NEW-OFFSET", 0, rows.iter().map(|(.., offset)| offset.to_string()));
    columns
}

/// Deletes the offsets of a group for these partitions, and prints the outcome of each.
pub async fn delete(
    cluster: &mut ClusterClient,
    group: &str,
    chosen: &[PartitionChoice],
) -> Result<(), CommandError> {
    let mut outcomes: Vec<(String, String, String)> = vec![];
    let mut partitions = vec![];
    for choice in chosen {
        let named = choice.partitions.iter().map(|partition| (choice.topic.clone(), *partition));
        partitions.extend(named);
        if !choice.partitions.is_empty() {
            continue;
        }
        match leaders(cluster, std::slice::from_ref(choice)).await {
            Ok(found) => partitions.extend(found.into_iter().map(|(place, _)| place)),
            Err(CommandError::Client(error)) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                outcomes.push((choice.topic.clone(), "-".into(), format!("Error: {error}")));
            }
            Err(error) => return Err(error),
        }
    }
    let deleted = cluster.delete_offsets(group, &partitions).await;
    let summary = match &deleted {
        Err(error) => format!("\nError: {error}"),
        Ok(errors) if errors.is_empty() => {
            format!("Request succeeded for deleting offsets from group {group}.")
        }
        Ok(_) => "\nError: Encountered some partition-level error, see the follow-up details.".to_owned(),
    };
    let is_complete = outcomes.is_empty() && deleted.as_ref().is_ok_and(BTreeMap::is_empty);
    outcomes.extend(partitions.iter().map(|place| {
        let error = match &deleted {
            Err(error) => Some(error),
            Ok(errors) => errors.get(place),
        };
        let status = error.map_or("Successful".into(), |error| format!("Error: {error}"));
        (place.0.clone(), place.1.to_string(), status)
    }));
    let mut columns = Columns::default();
    columns.add("TOPIC", 15, outcomes.iter().map(|(topic, ..)| topic.clone()));
    columns.add("PARTITION", 10, outcomes.iter().map(|(_, partition, _)| partition.clone()));
    columns.add("STATUS", 15, outcomes.iter().map(|(.., status)| status.clone()));
    writeln!(stdout(), "{summary}\n\n{columns}")?;
    succeed_if(is_complete)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_without_an_offset_is_utc() {
        assert_eq!(milliseconds("2020-01-01T00:00:00.000"), Ok(1_577_836_800_000));
        assert_eq!(milliseconds("2020-01-01T02:00:00.001+02:00"), Ok(1_577_836_800_001));
        assert_eq!(milliseconds("1969-12-31T23:59:59Z"), Ok(-1000));
        for wrong in ["", "2020-01-01", "yesterday", "2020-13-01T00:00:00"] {
            assert!(milliseconds(wrong).is_err(), "{wrong}");
        }
    }
}
