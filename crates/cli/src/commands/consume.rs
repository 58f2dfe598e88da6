//! `drave consume`

use crate::operations::completion::{group_names, topic_names};
use crate::operations::consume::{
    JobProgram, Printer, RecordSelection, SharedSelection, consume_shared, print_records, run_jobs,
};
use crate::operations::position::{POSITIONS, Position};
use crate::operations::schemas::decoder::{GroupRecordDecoder, RecordDecoder};
use crate::operations::search::SearchArgs;
use crate::operations::target::ClusterArgs;
use crate::terminal::error::CommandError;
use crate::terminal::output::{OutputFormat, warn};
use crate::terminal::record_format::RecordFormat;
use crate::terminal::suggestion::suggestion;
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use client::{AcknowledgeType, ClusterClient, ConfigOwner, PlannedResource};
use common::problems::shell_word;
use common::types::ErrorCode;
use config::{DEAD_LETTER_TOPIC, QUEUE_GROUPS, RetryPolicy};
use std::io::{IsTerminal, stdout};

#[derive(Clone, Debug, Args)]
pub struct ConsumeArgs {
    /// The names of the topics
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
        conflicts_with_all = ["group", "partition", "from", "until", "committed", "uncommitted", "RecordFilter"],
        add = ArgValueCompleter::new(group_names)
    )]
    share: Option<String>,
    /// Runs this shell command for each job, with the value on standard input and the rest in DRAVE_RECORD_* variables.
    /// Status 0 accepts the job, and any other releases it for a retry
    #[arg(long, value_name = "command", requires = "share")]
    exec: Option<String>,
    /// How many jobs --exec runs at a time
    #[arg(long, value_name = "N", default_value_t = 1, requires = "exec", value_parser = clap::value_parser!(u16).range(1..=200))]
    jobs: u16,
    /// Lets --exec work for a group without a dead-letter topic, which drops the jobs that use up their attempts
    #[arg(long, requires = "exec")]
    drop_failed: bool,
    /// Includes records from open and aborted transactions (read_uncommitted)
    #[arg(long, overrides_with = "committed")]
    uncommitted: bool,
    /// Omits records from open and aborted transactions (read_committed). This is the default
    #[arg(id = "committed", long = "committed")]
    _committed: bool,
    /// The output format: %t topic, %p partition, %o offset, %T timestamp in ms, %k key, %v value, %h headers, %c
    /// share group delivery count, \n, \t. The word json means --output json
    #[arg(short, long, value_parser = RecordFormat::parse)]
    format: Option<RecordFormat>,
    #[command(flatten)]
    search: SearchArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ConsumeArgs {
    pub async fn run(mut self, group_records: GroupRecordDecoder) -> Result<(), CommandError> {
        let format = match (self.format.clone(), self.cluster.output) {
            (Some(format), _) => format.checked(self.share.is_some() || self.group.is_some())?,
            (None, Some(OutputFormat::Json)) => RecordFormat::Json,
            (None, _) if self.exec.is_some() => RecordFormat::parse("%v").map_err(CommandError::Usage)?,
            (None, _) => RecordFormat::value(),
        };
        let Some(mut decoder) = self.search.prepare_decoding(&self.cluster, Some(group_records)).await?
        else {
            return self.print(format, None).await;
        };
        decoder.export_format =
            Some(format.clone()).filter(|it| *it == RecordFormat::Json || !stdout().is_terminal());
        self.print(format, Some(&decoder)).await.and_then(|()| decoder.verdict())
    }

    async fn print(self, format: RecordFormat, decoder: Option<&RecordDecoder>) -> Result<(), CommandError> {
        let program = self.exec.map(JobProgram::checked).transpose()?;
        let mut cluster = self.cluster.connect_after_start().await?;
        if let Some(group) = &self.share {
            if let Some(warning) = unknown_group_warning(&mut cluster, group, &self.topics).await {
                warn(&warning);
            }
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
            let Some(program) = &program else {
                return consume_shared(&mut cluster, &selection, &format).await.map(drop);
            };
            if !self.drop_failed {
                refuse_dropping_group(&mut cluster, group, &self.topics[0]).await?;
            }
            return run_jobs(&mut cluster, &selection, (program, &format), self.jobs).await;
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
            committed: !self.uncommitted,
            is_strict: false,
            described: None,
        };
        reading.check_positions(&mut cluster).await?;
        if reading.from == Position::End && reading.until.is_some() && reading.group.is_none() {
            warn(
                "consuming from the end of the topic: add --from start, or --from -10 for the last 10 \
                 records",
            );
        }
        print_records(&mut cluster, &reading, Printer::start(format, false)?).await.map(drop)
    }
}

async fn refuse_dropping_group(
    cluster: &mut ClusterClient,
    group: &str,
    topic: &str,
) -> Result<(), CommandError> {
    let settings = match PlannedResource::read(&mut cluster.optional(), ConfigOwner::Group, group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => {
            warn(&format!(
                "warning: you may not check whether group {group} keeps its failed jobs: that needs DescribeConfigs"
            ));
            return Ok(());
        }
        settings => settings?,
    };
    let attempts = RetryPolicy::of(Some(&settings.own_after_change()), 1).attempts;
    if settings.own(DEAD_LETTER_TOPIC).is_some() || attempts == RetryPolicy::UNLIMITED {
        return Ok(());
    }
    Err(CommandError::Refused(format!(
        "group {group} has no dead-letter topic, and would drop the jobs that keep failing: set it up with drave queue \
         create {topic} --group {}, or add --drop-failed",
        shell_word(group)
    )))
}

/// Joining a share group creates it, so a misspelled name would wait for jobs in silence.
async fn unknown_group_warning(
    cluster: &mut ClusterClient,
    group: &str,
    topics: &[String],
) -> Option<String> {
    let described = cluster.optional().configs(ConfigOwner::Topic, topics).await;
    let configs = described.into_iter().flatten().flat_map(|it| it.1);
    let lists = Vec::from_iter(
        configs.filter(|config| config.name == QUEUE_GROUPS).filter_map(|config| config.value),
    );
    let listed = Vec::from_iter(
        lists.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|it| !it.is_empty()),
    );
    if !listed.is_empty() {
        let similar = suggestion(group, listed.iter().copied());
        return (!listed.contains(&group))
            .then(|| format!("warning: the queue does not keep its jobs for share group {group}{similar}"));
    }
    if cluster.share_group(group).await.ok()?.is_some() {
        return None;
    }
    let existing = cluster.groups().await.unwrap_or_default();
    let shared = existing.iter().filter(|it| it.protocol == "share").map(|it| it.group.as_str());
    let similar = suggestion(group, shared);
    (!similar.is_empty())
        .then(|| format!("warning: share group {group} does not exist{similar}, so this command creates it"))
}
