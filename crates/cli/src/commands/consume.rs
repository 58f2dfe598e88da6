//! `drave consume`

mod leaders;
mod printer;
mod reader;
mod transactions;

pub(crate) use printer::Printer;
pub(crate) use reader::consume;

use super::completion::{group_names, topic_names};
use super::consume_shared::{SharedSelection, consume_shared};
use super::schemas::{GroupRecordDecoder, RecordDecoder};
use crate::operations::format::RecordFormat;
use crate::operations::position::{POSITIONS, Position, SMALLEST_DATE};
use crate::operations::search::{RecordFilter, SearchArgs};
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::{OutputFormat, warn};
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use client::{AcknowledgeType, ClusterClient, ConsumedRecord};
use std::borrow::Cow;
use std::time::Duration;

#[derive(Clone, Debug, Args)]
pub struct ConsumeArgs {
    #[arg(required = true, add = ArgValueCompleter::new(topic_names))]
    topics: Vec<String>,
    #[arg(long, value_name = "position", default_value = "end", help = format!("Where to start consuming: {POSITIONS}"), allow_hyphen_values = true)]
    from: Position,
    /// Exits after the last record that currently exists
    #[arg(short, long, conflicts_with = "until")]
    exit: bool,
    /// Joins this consumer group and commits offsets. --from applies to partitions with no committed offset
    #[arg(
        short,
        long,
        conflicts_with_all = ["partition", "RecordFilter"],
        add = ArgValueCompleter::new(group_names)
    )]
    group: Option<String>,
    /// Consumes as a member of this share group, and accepts each record after printing it. With --exit, exits when
    /// the group has processed all records
    #[arg(
        long,
        value_name = "share group",
        conflicts_with_all = ["group", "partition", "from", "until", "committed", "RecordFilter"],
        add = ArgValueCompleter::new(group_names)
    )]
    share: Option<String>,
    /// Omits records from open and aborted transactions (read_committed)
    #[arg(long)]
    committed: bool,
    /// The output format: %t topic, %p partition, %o offset, %T timestamp in ms, %k key, %v value, %h headers, %c
    /// share group delivery count, \n, \t
    #[arg(short, long, value_parser = RecordFormat::parse)]
    format: Option<RecordFormat>,
    #[command(flatten)]
    search: SearchArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The records to read.
#[derive(Clone)]
pub(crate) struct RecordSelection<'a> {
    pub topics: &'a [String],
    /// `None` for all.
    pub partition: Option<i32>,
    pub from: Position,
    /// Ends there, at the latest after the last record that exists at the start.
    pub until: Option<Position>,
    /// All other records are skipped.
    pub filter: RecordFilter,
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
    pub async fn check_positions(&self, cluster: &mut ClusterClient) -> Result<(), CommandError> {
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

    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError>;

    /// Whether a record is known to have arrived although its write did not complete.
    fn has_written(&self, _record: &ConsumedRecord) -> bool {
        false
    }
}

/// The record for the sink, if its text matches the filter.
async fn select_decoded<'a, S: RecordSink>(
    cluster: &mut ClusterClient,
    decoder: &RecordDecoder,
    selection: &RecordSelection<'_>,
    record: &'a ConsumedRecord,
) -> Result<Option<Cow<'a, ConsumedRecord>>, CommandError> {
    let text = decoder.decoded(cluster, record).await?;
    if S::TAKES_DECODED {
        return Ok(selection.filter.finds_decoded(&text).then_some(Cow::Owned(text)));
    }
    // A copy must not skip a record that it cannot search.
    decoder.verdict()?;
    Ok(selection.filter.finds_decoded(&text).then_some(Cow::Borrowed(record)))
}

impl ConsumeArgs {
    pub async fn run(self, group_records: GroupRecordDecoder) -> Result<(), CommandError> {
        let Some(mut decoder) = self.search.decoder(&self.cluster)? else { return self.print(None).await };
        decoder.group_records = Some(group_records);
        self.print(Some(&decoder)).await.and_then(|()| decoder.verdict())
    }

    async fn print(self, decoder: Option<&RecordDecoder>) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect_after_start().await?;
        let format = match (self.format, self.cluster.output) {
            (Some(format), _) => format,
            (None, Some(OutputFormat::Json)) => RecordFormat::Json,
            (None, _) => RecordFormat::value(),
        };
        if let Some(group) = &self.share {
            let selection = SharedSelection {
                group,
                topics: &self.topics,
                until_end: self.exit,
                count: self.search.count,
                max_silence: None,
                acknowledgement: AcknowledgeType::Accept,
                rejects_unreadable: false,
                decoder,
            };
            return consume_shared(&mut cluster, &selection, &format).await.map(drop);
        }
        let reading = RecordSelection {
            topics: &self.topics,
            partition: self.search.partition,
            from: self.from,
            until: self.search.until.or(self.exit.then_some(Position::End)),
            filter: self.search.filter,
            decoder,
            count: self.search.count,
            max_silence: None,
            group: self.group.as_deref(),
            commits: true,
            committed: self.committed,
            is_strict: false,
        };
        reading.check_positions(&mut cluster).await?;
        if reading.from == Position::End && reading.until.is_some() && reading.group.is_none() {
            warn(
                "consuming from the end of the topic: add --from start, or --from -10 for the last 10 \
                 records",
            );
        }
        let is_export = matches!(format, RecordFormat::Json) && reading.until.is_some();
        let mut printer = Printer::start(format, false)?;
        printer.warns_of_transactions = is_export && !self.committed;
        print_records(&mut cluster, &reading, printer).await.map(drop)
    }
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
