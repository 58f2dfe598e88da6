//! `kafka-console-consumer.sh`

use super::ToolOptions;
use super::console::{ConsoleOptions, group_id};
use super::record_formatter::FormatterOptions;
use crate::operations::consume::{Printer, RecordSelection, print_records};
use crate::operations::position::Position;
use crate::operations::search::RecordFilter;
use crate::terminal::error::CommandError;
use crate::terminal::output::tell;
use clap::Parser;
use std::time::Duration;

#[derive(Clone, Debug, Parser)]
#[command(name = "kafka-console-consumer.sh", about = "Consumes records and prints them")]
pub(crate) struct ConsumerOptions {
    #[command(flatten)]
    console: ConsoleOptions,
    #[arg(long)]
    topic: String,
    #[arg(long)]
    partition: Option<i32>,
    /// earliest, latest or an offset
    #[arg(long, requires = "partition")]
    offset: Option<String>,
    /// Consumes from the log start offset, unless the group has a committed offset
    #[arg(long)]
    from_beginning: bool,
    /// The number of records after which the tool exits
    #[arg(long, value_name = "num_messages")]
    max_messages: Option<u64>,
    /// Exits if no record arrives within this many milliseconds
    #[arg(long, value_name = "timeout_ms")]
    timeout_ms: Option<u64>,
    /// The consumer group
    #[arg(long, conflicts_with = "partition")]
    group: Option<String>,
    /// read_committed omits records from open and aborted transactions
    #[arg(long, value_parser = ["read_committed", "read_uncommitted"], default_value = "read_uncommitted")]
    isolation_level: String,
    /// Skips records that cannot be deserialized
    #[arg(long)]
    skip_message_on_error: bool,
    #[command(flatten)]
    formatter: FormatterOptions,
}

impl ToolOptions for ConsumerOptions {
    const FAILURE: &'static str = "";
    const MISSING: &'static [(&'static str, &'static str)] = &[
        ("--formatter", "use drave consume --format"),
        ("--include", "use drave consume with a list of topic names"),
    ];
    // Kafka's own tests read these events.
    const WITHOUT_EFFECT: &'static [&'static str] = &["enable-systest-events"];

    async fn run(self) -> Result<(), CommandError> {
        let format = self.formatter.format()?;
        let client = self.console.properties()?;
        // A partition is read without a group.
        let configured = client.get("group.id").filter(|_| self.partition.is_none());
        let group = group_id(self.group.as_ref(), configured)?;
        let is_from_start = self.from_beginning
            || client.get("auto.offset.reset").is_some_and(|at| at.trim().eq_ignore_ascii_case("earliest"));
        let from = match self.offset.as_deref().map(str::to_ascii_lowercase).as_deref() {
            Some("earliest") => Position::Start,
            None if is_from_start => Position::Start,
            None | Some("latest") => Position::End,
            Some(offset) => Position::Offset(offset.parse().map_err(|_| {
                CommandError::Usage(format!("{offset}: expected earliest, latest or an offset"))
            })?),
        };
        let mut cluster = self.console.connect(&client).await?;
        let topics = [self.topic];
        cluster.create_by_use(&topics).await?;
        let reading = RecordSelection {
            decoder: None,
            topics: &topics,
            described: None,
            partition: self.partition,
            from,
            until: None,
            filter: RecordFilter::default(),
            count: self.max_messages,
            max_silence: self.timeout_ms.map(Duration::from_millis),
            group: group.as_deref(),
            commits: client
                .get("enable.auto.commit")
                .is_none_or(|value| !value.trim().eq_ignore_ascii_case("false")),
            committed: self.isolation_level == "read_committed",
            is_strict: false,
        };
        let printer = Printer::start(format, self.skip_message_on_error)?;
        let count = print_records(&mut cluster, &reading, printer).await?;
        Ok(tell(&format!("Processed a total of {count} messages"))?)
    }
}
