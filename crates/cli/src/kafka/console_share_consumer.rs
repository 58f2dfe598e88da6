//! `kafka-console-share-consumer.sh`

use super::ToolOptions;
use super::console::{ConsoleOptions, group_id};
use super::record_formatter::FormatterOptions;
use crate::operations::consume::{SharedSelection, consume_shared};
use crate::terminal::error::CommandError;
use crate::terminal::output::tell;
use clap::Parser;
use client::AcknowledgeType;
use std::time::Duration;

const DEFAULT_GROUP: &str = "console-share-consumer";

#[derive(Clone, Debug, Parser)]
#[command(
    name = "kafka-console-share-consumer.sh",
    about = "Consumes records in a share group and prints them"
)]
pub(crate) struct ShareConsumerOptions {
    #[command(flatten)]
    console: ConsoleOptions,
    #[arg(long)]
    topic: String,
    /// The share group. Defaults to console-share-consumer
    #[arg(long)]
    group: Option<String>,
    /// The number of records after which the tool exits
    #[arg(long, value_name = "num_messages")]
    max_messages: Option<u64>,
    /// Exits if no record arrives within this many milliseconds
    #[arg(long, value_name = "timeout_ms")]
    timeout_ms: Option<u64>,
    /// Rejects the records instead of accepting them
    #[arg(long, conflicts_with = "release")]
    reject: bool,
    /// Releases the records, so that they are delivered again
    #[arg(long)]
    release: bool,
    /// Rejects records that cannot be deserialized, and continues
    #[arg(long)]
    reject_message_on_error: bool,
    #[command(flatten)]
    formatter: FormatterOptions,
}

impl ToolOptions for ShareConsumerOptions {
    const FAILURE: &'static str = "";
    const MISSING: &'static [(&'static str, &'static str)] =
        &[("--formatter", "use drave consume --share with --format")];
    // Kafka's own tests read these events.
    const WITHOUT_EFFECT: &'static [&'static str] = &["enable-systest-events"];

    async fn run(self) -> Result<(), CommandError> {
        let format = self.formatter.format()?;
        let client = self.console.properties()?;
        let group = group_id(self.group.as_ref(), client.get("group.id"))?;
        let mut cluster = self.console.connect(&client).await?;
        let topics = [self.topic];
        cluster.create_by_use(&topics).await?;
        let selection = SharedSelection {
            decoder: None,
            group: group.as_deref().unwrap_or(DEFAULT_GROUP),
            topics: &topics,
            until_end: false,
            count: self.max_messages,
            max_silence: self.timeout_ms.map(Duration::from_millis),
            acknowledgement: match (self.reject, self.release) {
                (true, _) => AcknowledgeType::Reject,
                (_, true) => AcknowledgeType::Release,
                _ => AcknowledgeType::Accept,
            },
            rejects_unreadable: self.reject_message_on_error,
        };
        let count = consume_shared(&mut cluster, &selection, &format).await?;
        Ok(tell(&format!("Processed a total of {count} messages"))?)
    }
}
