//! Reads a selection of records, to print or to copy them.

mod exec;
mod leaders;
mod printer;
mod reader;
mod shared;
mod transactions;

pub(crate) use exec::{JobProgram, run_jobs};
pub use printer::Printer;
pub use reader::consume;
pub(crate) use shared::{SharedSelection, consume_shared};

use super::position::{Position, SMALLEST_DATE};
use super::schemas::decoder::RecordDecoder;
use super::search::RecordFilter;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::record_lines::PartTypes;
use client::{ClusterClient, ClusterTopic, ConsumedRecord, NamedPartition};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

/// The records to read.
#[derive(Clone)]
pub(crate) struct RecordSelection<'a> {
    pub topics: &'a [String],
    /// The same topics, if the caller has just asked for them.
    pub described: Option<&'a [ClusterTopic]>,
    /// `None` for all.
    pub partition: Option<i32>,
    pub from: Position,
    /// Ends there, at the latest after the last record that exists at the start.
    pub until: Option<Position>,
    /// All other records are skipped.
    pub filter: RecordFilter,
    /// For `--decode`.
    pub decoder: Option<&'a RecordDecoder>,
    /// Ends after this number of records.
    pub count: Option<u64>,
    /// Ends after this time without a record.
    pub max_silence: Option<Duration>,
    /// Reads the partitions that this group assigns, from its committed offsets on.
    pub group: Option<&'a str>,
    /// Commits the offsets of the group.
    pub commits: bool,
    /// Leaves out the records of open and aborted transactions.
    pub committed: bool,
    /// Fails if records are missed: in open transactions, by deletion, or in partitions of other group members.
    pub is_strict: bool,
}

impl RecordSelection<'_> {
    /// Refuses a reversed range, and offsets that are probably times.
    pub(crate) async fn check_positions(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
        // A generous upper bound is harmless unless it looks like a time.
        let until = self.until.filter(|until| matches!(until, Position::Offset(SMALLEST_DATE..)));
        for position in until.into_iter().chain([self.from]).filter(|at| matches!(at, Position::Offset(_))) {
            let partitions = leaders::partitions(cluster, self).await?;
            position.check(cluster, &partitions).await?;
        }
        if self.until.is_some_and(|until| is_reversed(self.from, until)) {
            return Err(CommandError::Usage(
                "--from is later than --until, so no records are selected: swap the two positions".into(),
            ));
        }
        Ok(())
    }
}

fn is_reversed(from: Position, until: Position) -> bool {
    match (from, until) {
        (Position::Offset(from), Position::Offset(until)) => from > until,
        (Position::Last(from), Position::Last(until)) => from < until,
        _ => from.time().zip(until.time()).is_some_and(|(from, until)| from > until),
    }
}

/// The destination of the records that were read.
pub(crate) trait RecordSink {
    /// Otherwise a decoder serves only the filter.
    const TAKES_DECODED: bool = false;

    /// Announces each decoded record, in the order in which they will be written.
    fn expect_types(&mut self, _types: PartTypes) {}

    /// After a failure, none of the records counts as written.
    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError>;

    /// A sink with a buffer waits until that has room, and goes on emptying it during `work`.
    async fn during<T>(&mut self, work: impl Future<Output = T>) -> Result<T, CommandError> {
        Ok(work.await)
    }

    /// Empties the buffer.
    async fn flush(&mut self) -> Result<(), CommandError> {
        Ok(())
    }

    /// The first offset of each partition that is still in the buffer.
    fn buffered(&self) -> BTreeMap<NamedPartition, i64> {
        BTreeMap::new()
    }
}

/// The record for the sink, if its text matches the filter.
async fn select_decoded<'a, S: RecordSink>(
    cluster: &mut ClusterClient,
    selection: &RecordSelection<'_>,
    record: &'a ConsumedRecord,
    sink: &mut S,
) -> Result<Option<Cow<'a, ConsumedRecord>>, CommandError> {
    let Some(decoder) = selection.decoder else {
        let is_found = selection.filter.decode_and_find(cluster, record).await?;
        return Ok(is_found.then_some(Cow::Borrowed(record)));
    };
    let (text, types) = decoder.decoded(cluster, record).await?;
    if S::TAKES_DECODED {
        return Ok(selection.filter.finds_decoded(&text).then(|| {
            sink.expect_types(types);
            Cow::Owned(text)
        }));
    }
    // A copy must not skip a record that it cannot search.
    decoder.verdict()?;
    Ok(selection.filter.finds_decoded(&text).then_some(Cow::Borrowed(record)))
}

/// Returns the number of printed records. A selection without an end has no other way to stop than a signal or a closed
/// pipe, so these are no failures for it, unless a group's records may have been lost in the pipe.
pub(crate) async fn print_records(
    cluster: &mut ClusterClient,
    selection: &RecordSelection<'_>,
    mut printer: Printer,
) -> Result<u64, CommandError> {
    let read = consume(cluster, selection, &mut printer, &mut Interruption::listen()?).await;
    selection.filter.warn_of_misses();
    let is_endless = selection.until.is_none() && selection.count.is_none();
    match read.outcome {
        Ok(()) => Ok(read.count),
        Err(CommandError::Interrupted) if is_endless => Ok(read.count),
        Err(error) if error.is_closed_pipe() && is_endless && selection.group.is_none() => Ok(read.count),
        Err(error) if error.is_closed_pipe() => Err(closed_output()),
        Err(error) => Err(match read.continuation {
            Some(how) => error.with_advice(format!("records printed: {}; {how}", read.count)),
            None => error,
        }),
    }
}

pub(crate) fn closed_output() -> CommandError {
    CommandError::Refused(
        "the output was closed before all records were printed: to consume only some, limit the record count"
            .into(),
    )
}
