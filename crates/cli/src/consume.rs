//! `drave consume`

use super::completion::{group_names, topic_names};
use super::consume_shared::{SharedSelection, consume_shared};
use super::error::CommandError;
use super::format::RecordFormat;
use super::output::OutputFormat;
use super::position::{POSITIONS, Position};
use super::search::{RecordFilter, SearchArgs};
use super::stop_signals::StopSignals;
use super::target::ClusterArgs;
use crate::client::{
    AcknowledgeType, ClientError, ClusterClient, ConsumedRecord, GroupMembership, OffsetAt, PartitionPlace,
};
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use common::types::ErrorCode;
use std::collections::BTreeMap;
use std::io::{BufWriter, ErrorKind, Write, stdout};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest time without a look at the other leaders.
const WAIT: Duration = Duration::from_millis(500);
/// As in Java clients.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// After the loss of a leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Args)]
pub struct ConsumeArgs {
    #[arg(required = true, add = ArgValueCompleter::new(topic_names))]
    topics: Vec<String>,
    #[arg(long, value_name = "position", default_value = "end", help = format!("The first record: {POSITIONS}"), allow_hyphen_values = true)]
    from: Position,
    /// Ends after the last record that exists now
    #[arg(short, long, conflicts_with = "until")]
    exit: bool,
    /// Shares the partitions with the other members of a consumer group, and commits offsets. --from applies where the
    /// group has none
    #[arg(
        short,
        long,
        conflicts_with_all = ["partition", "RecordFilter"],
        add = ArgValueCompleter::new(group_names)
    )]
    group: Option<String>,
    /// Receives the records that a share group has not finished, and accepts each one that it has printed. With --exit,
    /// ends when the group has finished all
    #[arg(
        long,
        value_name = "share group",
        conflicts_with_all = ["group", "partition", "from", "until", "committed", "RecordFilter"],
        add = ArgValueCompleter::new(group_names)
    )]
    share: Option<String>,
    /// Leaves out the records of open and aborted transactions
    #[arg(long)]
    committed: bool,
    /// %t topic, %p partition, %o offset, %T time in ms, %k key, %v value, %h headers, %c deliveries by the
    /// share group, \n, \t
    #[arg(short, long, value_parser = RecordFormat::parse)]
    format: Option<RecordFormat>,
    #[command(flatten)]
    search: SearchArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The records to read.
pub(super) struct RecordSelection<'a> {
    pub topics: &'a [String],
    /// `None` for all.
    pub partition: Option<i32>,
    pub from: Position,
    /// Ends there, at the latest after the last record that exists at the start.
    pub until: Option<Position>,
    /// All other records are skipped.
    pub filter: RecordFilter,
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
}

/// The destination of the records that were read.
pub(super) trait RecordSink {
    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError>;
}

/// Prints records.
pub(super) struct Printer {
    pub format: RecordFormat,
    /// Goes on after a record that does not have the expected type.
    pub skips_unreadable: bool,
}

impl RecordSink for Printer {
    async fn write(&mut self, records: &[&ConsumedRecord]) -> Result<(), CommandError> {
        let mut out = BufWriter::new(stdout().lock());
        for record in records {
            match self.format.write(record, &mut out) {
                Err(error) if self.skips_unreadable && error.kind() == ErrorKind::InvalidData => {}
                written => written?,
            }
        }
        Ok(out.flush()?)
    }
}

impl ConsumeArgs {
    pub async fn run(self) -> Result<(), CommandError> {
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
            };
            return consume_shared(&mut cluster, &selection, &format).await.map(drop);
        }
        let reading = RecordSelection {
            topics: &self.topics,
            partition: self.search.partition,
            from: self.from,
            until: self.search.until.or(self.exit.then_some(Position::End)),
            filter: self.search.filter,
            count: self.search.count,
            max_silence: None,
            group: self.group.as_deref(),
            commits: true,
            committed: self.committed,
        };
        consume(&mut cluster, &reading, &mut Printer { format, skips_unreadable: false }).await.map(drop)
    }
}

/// Reads records until the selection is complete or a signal stops the command. Returns their number.
pub(super) async fn consume(
    cluster: &mut ClusterClient,
    selection: &RecordSelection<'_>,
    sink: &mut impl RecordSink,
) -> Result<u64, CommandError> {
    let member = selection.group.map(|group| GroupMembership::new(group, selection.topics));
    let mut consumer = Consumption {
        cluster,
        selection,
        member,
        leaders: BTreeMap::new(),
        positions: BTreeMap::new(),
        written: BTreeMap::new(),
        ends: None,
        count: 0,
        last_read: Instant::now(),
        last_commit: Instant::now(),
    };
    let mut stop = StopSignals::listen()?;
    let outcome = consumer.run(sink, &mut stop).await;
    let left = consumer.leave().await;
    outcome.and(left)?;
    Ok(consumer.count)
}

/// The state of a running `consume`.
struct Consumption<'a> {
    cluster: &'a mut ClusterClient,
    selection: &'a RecordSelection<'a>,
    member: Option<GroupMembership>,
    leaders: BTreeMap<i32, Vec<PartitionPlace>>,
    /// The next offsets to fetch.
    positions: BTreeMap<PartitionPlace, i64>,
    /// The next offsets to write to the sink. A group commits them.
    written: BTreeMap<PartitionPlace, i64>,
    /// The offsets at which the command ends.
    ends: Option<BTreeMap<PartitionPlace, i64>>,
    count: u64,
    last_read: Instant,
    last_commit: Instant,
}

impl Consumption<'_> {
    /// A signal does not interrupt the sink, so that a group commits exactly the records that it has.
    async fn run(&mut self, sink: &mut impl RecordSink, stop: &mut StopSignals) -> Result<(), CommandError> {
        tokio::select! {
            begun = self.begin() => begun?,
            () = stop.received() => return Ok(()),
        }
        while !self.is_complete() {
            let records = tokio::select! {
                records = self.next() => records?,
                () = stop.received() => return Ok(()),
            };
            if !records.is_empty() {
                self.pass_on(&records, sink).await?;
                self.last_read = Instant::now();
            }
        }
        Ok(())
    }

    /// The next records, or an empty list after a while.
    async fn next(&mut self) -> Result<Vec<ConsumedRecord>, CommandError> {
        if let Some(member) = &mut self.member
            && !self.cluster.keep_alive(member).await?
        {
            self.commit().await?;
            self.begin().await?;
        }
        if self.last_commit.elapsed() >= COMMIT_INTERVAL {
            self.commit().await?;
            self.last_commit = Instant::now();
        }
        match self.read().await {
            Ok(records) => {
                if records.is_empty() {
                    self.written.clone_from(&self.positions);
                }
                Ok(records)
            }
            Err(error) if has_moved(&error) => {
                sleep(RETRY_INTERVAL).await;
                let mut partitions = partitions(self.cluster, self.selection).await?;
                partitions.retain(|(place, _)| self.positions.contains_key(place));
                self.leaders = by_leader(&partitions);
                // Records that came before the error have not been written.
                self.positions.clone_from(&self.written);
                self.enter_range(&partitions).await?;
                Ok(vec![])
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Finds the partitions to read, and the offsets to begin at.
    async fn begin(&mut self) -> Result<(), CommandError> {
        let mut partitions = partitions(self.cluster, self.selection).await?;
        let mut committed = BTreeMap::new();
        if let Some(member) = &mut self.member {
            self.cluster.join(member).await?;
            partitions.retain(|(place, _)| member.partitions.contains(place));
            committed = self.cluster.committed_by(member).await?;
        }
        self.positions = self.selection.from.resolve(self.cluster, &partitions).await?;
        if !committed.is_empty() {
            self.positions.extend(committed);
            self.enter_range(&partitions).await?;
        }
        self.written = self.positions.clone();
        if let Some(until) = self.selection.until {
            let mut ends = match until {
                Position::End if self.selection.committed => {
                    self.cluster.offsets(&partitions, OffsetAt::StableEnd).await?
                }
                until => until.resolve(self.cluster, &partitions).await?,
            };
            // A group can have read beyond the last stable offset.
            for (place, end) in &mut ends {
                *end = self.positions.get(place).copied().unwrap_or(*end).max(*end);
            }
            self.ends = Some(ends);
        }
        self.leaders = by_leader(&partitions);
        Ok(())
    }

    /// Corrects positions outside of their partitions: retention may have deleted the next records.
    async fn enter_range(&mut self, partitions: &[(PartitionPlace, i32)]) -> Result<(), ClientError> {
        let starts = self.cluster.offsets(partitions, OffsetAt::Start).await?;
        let ends = self.cluster.offsets(partitions, OffsetAt::End).await?;
        for (place, position) in &mut self.positions {
            if let (Some(start), Some(end)) = (starts.get(place), ends.get(place)) {
                *position = (*position).clamp(*start, *end.max(start));
            }
        }
        Ok(())
    }

    fn is_complete(&self) -> bool {
        let is_read = |ends: &BTreeMap<PartitionPlace, i64>| {
            ends.iter().all(|(place, end)| self.positions.get(place).is_none_or(|next| next >= end))
        };
        self.selection.max_silence.is_some_and(|limit| self.last_read.elapsed() >= limit)
            || self.selection.count.is_some_and(|limit| self.count >= limit)
            || self.ends.as_ref().is_some_and(is_read)
    }

    /// Asks each leader once.
    async fn read(&mut self) -> Result<Vec<ConsumedRecord>, ClientError> {
        let wait = WAIT.min(self.selection.max_silence.unwrap_or(WAIT)) / self.leaders.len().max(1) as u32;
        if self.leaders.is_empty() {
            // The other members of the group have all partitions.
            sleep(wait).await;
        }
        let mut records = vec![];
        for (leader, partitions) in &self.leaders {
            let mut own = partitions.iter().map(|place| (place.clone(), self.positions[place])).collect();
            let wait = if records.is_empty() { wait } else { Duration::ZERO };
            records.extend(self.cluster.fetch(*leader, &mut own, wait, self.selection.committed).await?);
            // A group must not commit records at the end and beyond: they are not written.
            let end = |place: &PartitionPlace| self.ends.as_ref()?.get(place).copied();
            for (place, next) in own {
                let next = end(&place).map_or(next, |end| next.min(end));
                self.positions.insert(place, next);
            }
        }
        Ok(records)
    }

    async fn pass_on(
        &mut self,
        records: &[ConsumedRecord],
        sink: &mut impl RecordSink,
    ) -> Result<(), CommandError> {
        let mut next = BTreeMap::new();
        let mut found = vec![];
        for record in records {
            if self.selection.count.is_some_and(|limit| self.count + found.len() as u64 >= limit) {
                break;
            }
            let place = (record.topic.clone(), record.partition);
            // Records after the end were not selected, or written after the start.
            let end = self.ends.as_ref().map(|ends| ends.get(&place).copied().unwrap_or(0));
            if end.is_some_and(|end| record.offset >= end) {
                continue;
            }
            if self.selection.filter.finds(record) {
                found.push(record);
            }
            next.insert(place, record.offset + 1);
        }
        sink.write(&found).await?;
        self.count += found.len() as u64;
        self.written.extend(next);
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), CommandError> {
        match &self.member {
            Some(member) if self.selection.commits && !self.written.is_empty() => {
                Ok(self.cluster.commit_by(member, &self.written).await?)
            }
            _ => Ok(()),
        }
    }

    async fn leave(&mut self) -> Result<(), CommandError> {
        self.commit().await?;
        match &self.member {
            Some(member) => Ok(self.cluster.leave(member).await?),
            None => Ok(()),
        }
    }
}

/// The partitions with their leaders.
async fn partitions(
    cluster: &mut ClusterClient,
    reading: &RecordSelection<'_>,
) -> Result<Vec<(PartitionPlace, i32)>, CommandError> {
    let mut partitions = vec![];
    for topic in cluster.topics(reading.topics).await? {
        partitions.extend(topic.leaders()?);
    }
    partitions.retain(|((_, index), _)| reading.partition.is_none_or(|wanted| wanted == *index));
    match (partitions.is_empty(), reading.partition) {
        (true, Some(wanted)) => Err(CommandError::NotFound(format!("partition {wanted} does not exist"))),
        _ => Ok(partitions),
    }
}

/// Whether a partition may have another leader or another start.
fn has_moved(error: &ClientError) -> bool {
    error.is_transient() || error.code() == Some(ErrorCode::OffsetOutOfRange) || error.is_outage()
}

fn by_leader(partitions: &[(PartitionPlace, i32)]) -> BTreeMap<i32, Vec<PartitionPlace>> {
    let mut leaders: BTreeMap<i32, Vec<PartitionPlace>> = BTreeMap::new();
    for (place, leader) in partitions {
        leaders.entry(*leader).or_default().push(place.clone());
    }
    leaders
}
