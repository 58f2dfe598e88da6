//! Reads a selection of records, alone or as a member of a consumer group.

use super::leaders::{has_moved, partitions, selected};
use super::transactions::{BlockedPartitions, limit_to_stable};
use super::{RecordSelection, RecordSink, select_decoded};
use crate::operations::position::{Position, shift};
use crate::operations::topic_identity::TopicIdentity;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::warn;
use client::{
    ClientError, ClusterClient, ConsumedRecord, ConsumedSlice, GroupMembership, NamedPartition, OffsetAt,
    PartitionRange, RecordReader,
};
use common::types::counted;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest time without a heartbeat.
const WAIT: Duration = Duration::from_millis(500);
/// As in Java clients. Added partitions are detected at the same interval.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);
/// After the loss of a leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ReadReport {
    /// An error unless the whole selection was read.
    pub outcome: Result<(), CommandError>,
    pub count: u64,
    /// Tells the user how to read the rest. `None` if reading has not begun.
    pub continuation: Option<String>,
}

/// Reads records until the selection is complete or a signal stops the command.
pub async fn consume(
    cluster: &mut ClusterClient,
    selection: &RecordSelection<'_>,
    sink: &mut impl RecordSink,
    stop: &mut Interruption,
) -> ReadReport {
    // A group would commit the offsets of skipped records, and never read them. For it, times are only positions.
    let time = |position: Position| position.time().filter(|_| selection.group.is_none());
    let member = selection.group.map(|group| GroupMembership::new(group, selection.topics));
    let mut consumer = Consumption {
        cluster,
        selection,
        member,
        initial: BTreeSet::new(),
        partition_count: 0,
        leaders: vec![],
        reader: RecordReader::default(),
        positions: BTreeMap::new(),
        written: BTreeMap::new(),
        ends: None,
        since: time(selection.from),
        before: selection.until.and_then(time),
        shortfall: None,
        blocked: BlockedPartitions::default(),
        identity: TopicIdentity::default(),
        has_fetched: false,
        count: 0,
        last_read: Instant::now(),
        last_commit: Instant::now(),
    };
    let outcome = consumer.run(sink, stop).await;
    let flushed = stop.finish(sink.flush()).await.unwrap_or(Err(CommandError::Interrupted));
    if !consumer.identity.is_recreated {
        consumer.written.extend(sink.buffered());
    }
    let outcome = flushed.and(outcome);
    let left = stop.finish(consumer.leave()).await.unwrap_or_else(|| {
        Err(CommandError::Refused("interrupted before the offsets were committed".into()))
    });
    let outcome = match (outcome, left) {
        (Err(CommandError::Interrupted), Err(error)) => Err(error),
        (outcome, left) => outcome.and(left),
    };
    ReadReport { outcome, count: consumer.count, continuation: consumer.continuation() }
}

/// The state of a running `consume`.
struct Consumption<'a> {
    cluster: &'a mut ClusterClient,
    selection: &'a RecordSelection<'a>,
    member: Option<GroupMembership>,
    /// The partitions that existed at the start. All records of later ones are new, so they are read from offset 0.
    initial: BTreeSet<NamedPartition>,
    /// Includes the partitions of other group members.
    partition_count: usize,
    /// The partitions that this command reads.
    leaders: Vec<(NamedPartition, i32)>,
    reader: RecordReader,
    /// The next offsets to read.
    positions: BTreeMap<NamedPartition, i64>,
    /// The next offsets to write to the sink. A group commits them.
    written: BTreeMap<NamedPartition, i64>,
    /// The offsets at which the command ends.
    ends: Option<BTreeMap<NamedPartition, i64>>,
    /// The bounds for the timestamp of each record. Timestamps need not increase with offsets.
    since: Option<i64>,
    before: Option<i64>,
    /// The reason why records of the selection are missed.
    shortfall: Option<String>,
    blocked: BlockedPartitions,
    identity: TopicIdentity,
    has_fetched: bool,
    count: u64,
    last_read: Instant,
    last_commit: Instant,
}

impl Consumption<'_> {
    /// The sink gets time to finish after a signal, so that a group commits exactly the records that it has.
    async fn run(&mut self, sink: &mut impl RecordSink, stop: &mut Interruption) -> Result<(), CommandError> {
        stop.cancel(self.begin()).await.ok_or(CommandError::Interrupted)??;
        while !self.is_complete() {
            let read = stop.cancel(self.next(sink)).await.unwrap_or(Err(CommandError::Interrupted));
            if self.identity.is_recreated {
                // A group must not commit these offsets for the new topic.
                self.written.clear();
            }
            let ConsumedSlice { records, positions } = read?;
            if !records.is_empty() {
                self.pass_on(&records, sink, stop).await?;
                self.last_read = Instant::now();
            }
            if self.selection.count != Some(self.count) {
                self.positions.extend(positions.iter().cloned());
                self.written.extend(positions);
            }
        }
        let shortfall = self.shortfall.clone().filter(|_| self.selection.count != Some(self.count));
        shortfall.map_or(Ok(()), |why| Err(CommandError::Refused(why)))
    }

    fn continuation(&self) -> Option<String> {
        let (_, first) = self.written.first_key_value()?;
        Some(if self.member.is_some() && self.selection.commits {
            "run the same command again to continue".into()
        } else if self.written.len() == 1 {
            format!("continue with --from {first}")
        } else {
            let offsets =
                self.written.iter().map(|((topic, index), next)| format!("{topic}-{index} at {next}"));
            format!("continue with --partition and --from: {}", offsets.collect::<Vec<_>>().join(", "))
        })
    }

    /// Reports records that will not be read. A gap in the requested range fails every selection with an end.
    fn miss(&mut self, why: String, is_gap: bool) {
        if self.selection.is_strict || (is_gap && self.selection.until.is_some()) {
            self.shortfall = Some(why);
        } else {
            warn(&why);
        }
    }

    async fn resolve(
        &mut self,
        position: Position,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
        match position {
            Position::Last(count) => {
                shift(self.cluster, partitions, &BTreeMap::new(), -count, self.selection.committed).await
            }
            position => position.resolve(self.cluster, partitions).await,
        }
    }

    /// The first offsets, the ends of a selection that has some, and the last stable offsets if they cost no time.
    async fn bounds(
        &mut self,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<[BTreeMap<NamedPartition, i64>; 3], ClientError> {
        let from = self.since.map_or(self.selection.from, Position::Time);
        let until =
            self.selection.until.map(|until| if self.before.is_some() { Position::End } else { until });
        if (from, until) == (Position::Start, Some(Position::End)) {
            return self
                .cluster
                .offsets_at(partitions, [OffsetAt::Start, OffsetAt::End, OffsetAt::StableEnd])
                .await;
        }
        let positions = self.resolve(from, partitions).await?;
        let ends = match until {
            Some(until) => self.resolve(until, partitions).await?,
            None => BTreeMap::new(),
        };
        Ok([positions, ends, BTreeMap::new()])
    }

    /// The next records, or none after a while.
    async fn next(&mut self, sink: &mut impl RecordSink) -> Result<ConsumedSlice, CommandError> {
        if let Some(member) = &mut self.member
            && !self.cluster.keep_alive(member).await?
        {
            sink.flush().await?;
            self.commit().await?;
            self.begin().await?;
        }
        if self.last_commit.elapsed() >= COMMIT_INTERVAL {
            sink.flush().await?;
            self.commit().await?;
            if self.selection.until.is_none() {
                self.include_added_partitions().await?;
                if self.selection.committed {
                    self.blocked.report(self.cluster, &self.leaders, &self.positions).await;
                }
            }
            self.last_commit = Instant::now();
        }
        sink.during(self.read()).await?
    }

    async fn read(&mut self) -> Result<ConsumedSlice, CommandError> {
        match self.reader.read(self.cluster).await {
            Ok(read) => {
                if !self.reader.checks_ids() {
                    self.identity.verify(self.cluster).await?;
                }
                self.has_fetched = true;
                Ok(read)
            }
            Err(error) if has_moved(&error) => {
                sleep(RETRY_INTERVAL).await;
                let topics = self.cluster.topics(self.selection.topics).await?;
                self.identity.compare(&topics)?;
                let mut partitions = selected(&topics, self.selection)?;
                partitions.retain(|(place, _)| self.positions.contains_key(place));
                self.enter_range(&partitions).await?;
                self.written.clone_from(&self.positions);
                self.start_reader(partitions);
                Ok(ConsumedSlice::default())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn start_reader(&mut self, partitions: Vec<(NamedPartition, i32)>) {
        let range = |(place, leader): &(NamedPartition, i32)| PartitionRange {
            place: place.clone(),
            leader: *leader,
            from: self.positions[place],
            end: self.ends.as_ref().map(|ends| ends.get(place).copied().unwrap_or(0)),
        };
        let wait = WAIT.min(self.selection.max_silence.unwrap_or(WAIT));
        let reader =
            RecordReader::new(partitions.iter().map(range).collect(), self.selection.committed, wait);
        self.reader = reader.with_ids(self.identity.ids());
        self.leaders = partitions;
    }

    async fn include_added_partitions(&mut self) -> Result<(), CommandError> {
        // A new partition may still lack a leader, which must not stop the others.
        let found = partitions(self.cluster, self.selection).await;
        let found = found.inspect_err(|error| warn(&format!("cannot check for added partitions: {error}")));
        let Ok(partitions) = found else { return Ok(()) };
        if partitions.len() <= self.partition_count {
            return Ok(());
        }
        if self.member.is_some() {
            return self.begin().await;
        }
        for (place, _) in &partitions {
            self.positions.entry(place.clone()).or_insert(0);
        }
        self.written.clone_from(&self.positions);
        self.partition_count = partitions.len();
        self.start_reader(partitions);
        Ok(())
    }

    /// Finds the partitions to read, and the offsets to begin at.
    async fn begin(&mut self) -> Result<(), CommandError> {
        let topics = match self.selection.described.filter(|_| self.initial.is_empty()) {
            Some(described) => described.to_vec(),
            None => self.cluster.topics(self.selection.topics).await?,
        };
        let mut partitions = selected(&topics, self.selection)?;
        self.partition_count = partitions.len();
        if self.initial.is_empty() {
            self.identity = TopicIdentity::of(if self.selection.until.is_some() { &topics } else { &[] });
            self.initial = partitions.iter().map(|(place, _)| place.clone()).collect();
        }
        let mut committed = BTreeMap::new();
        if let Some(member) = &mut self.member {
            self.cluster.join(member).await?;
            let all = partitions.len();
            partitions.retain(|(place, _)| member.partitions.contains(place));
            committed = self.cluster.committed_by(member).await?;
            if !self.selection.commits {
                let kept = partitions.iter().filter_map(|(place, _)| self.written.get_key_value(place));
                committed.extend(kept.map(|(place, next)| (place.clone(), *next)));
            }
            if partitions.len() < all && self.selection.until.is_some() {
                let others = all - partitions.len();
                let all = counted(all, "partition is|partitions are");
                self.miss(format!("{others} of {all} assigned to other group members"), false);
            }
        }
        let [positions, mut ends, stable] = self.bounds(&partitions).await?;
        self.positions = positions;
        let added = self.positions.iter_mut().filter(|(place, _)| !self.initial.contains(*place));
        added.for_each(|(_, position)| *position = 0);
        self.report_late_start(&committed);
        if !committed.is_empty() {
            self.report_uncommitted(&committed);
            self.positions.extend(committed);
            self.enter_range(&partitions).await?;
        }
        self.written = self.positions.clone();
        if self.selection.until.is_some() {
            if self.selection.committed {
                let unread = partitions
                    .iter()
                    .filter(|(place, _)| self.positions.get(place).max(stable.get(place)) < ends.get(place));
                let unread: Vec<_> = unread.cloned().collect();
                let blocked =
                    limit_to_stable(self.cluster, &unread, &mut ends, self.selection.is_strict).await?;
                self.shortfall = self.shortfall.take().or(blocked);
            }
            // A group can have read beyond the last stable offset.
            for (place, end) in &mut ends {
                *end = self.positions.get(place).copied().unwrap_or(*end).max(*end);
            }
            self.ends = Some(ends);
        }
        self.start_reader(partitions);
        Ok(())
    }

    /// Reports the records after `--from` that are deleted, or that the group has committed.
    fn report_late_start(&mut self, committed: &BTreeMap<NamedPartition, i64>) {
        let (mut skipped, mut deleted) = (0, 0);
        for (place, position) in &self.positions {
            match (committed.get(place), self.selection.from) {
                (Some(next), _) => skipped += (next - position).max(0),
                (None, Position::Offset(wanted @ 0..)) => deleted += (position - wanted).max(0),
                _ => {}
            }
        }
        if skipped > 0 && self.selection.is_strict {
            warn(&format!(
                "skipping up to {} that the group has already committed; to include them, \
                 use a new --group",
                counted(skipped, "record")
            ));
        }
        if deleted > 0 {
            let why = format!(
                "--from is below the log start offset: up to {} deleted",
                counted(deleted, "record was|records were")
            );
            // Scripts commonly write 0 for the start.
            if self.selection.from == Position::Offset(0) {
                warn(&why);
            } else {
                self.miss(why, true);
            }
        }
    }

    /// `--from` applies to a partition without a committed offset, although the group has read others of its topic.
    fn report_uncommitted(&self, committed: &BTreeMap<NamedPartition, i64>) {
        let topics: BTreeSet<_> = committed.keys().map(|(topic, _)| topic).collect();
        for (place @ (topic, index), position) in &self.positions {
            let skips = *position > 0 && self.selection.from == Position::End;
            if skips && topics.contains(topic) && !committed.contains_key(place) {
                warn(&format!(
                    "the group has no committed offset for {topic}-{index}: starting at its end, offset \
                     {position}; to read the earlier records, use `drave group seek`"
                ));
            }
        }
    }

    /// Corrects positions outside of their partitions: retention may have deleted the next records.
    async fn enter_range(&mut self, partitions: &[(NamedPartition, i32)]) -> Result<(), ClientError> {
        let [starts, ends] = self.cluster.offsets_at(partitions, [OffsetAt::Start, OffsetAt::End]).await?;
        let mut deleted = 0;
        for (place, position) in &mut self.positions {
            if let (Some(start), Some(end)) = (starts.get(place), ends.get(place)) {
                let wanted_end = self.ends.as_ref().and_then(|ends| ends.get(place)).unwrap_or(end);
                deleted += (start.min(wanted_end) - *position).max(0);
                *position = (*position).clamp(*start, *end.max(start));
            }
        }
        if deleted > 0 {
            // A deletion before the first fetch only moves the start.
            let why = format!("up to {} deleted unread", counted(deleted, "record was|records were"));
            self.miss(why, self.has_fetched);
        }
        Ok(())
    }

    fn is_complete(&self) -> bool {
        self.selection.max_silence.is_some_and(|limit| self.last_read.elapsed() >= limit)
            || self.selection.count.is_some_and(|limit| self.count >= limit)
            || self.ends.is_some() && self.reader.is_finished()
    }

    async fn pass_on<S: RecordSink>(
        &mut self,
        records: &[ConsumedRecord],
        sink: &mut S,
        stop: &mut Interruption,
    ) -> Result<(), CommandError> {
        let (mut found, mut examined, mut decoding) = (Vec::with_capacity(records.len()), 0, Ok(()));
        for record in records {
            if self.selection.count.is_some_and(|limit| self.count + found.len() as u64 >= limit) {
                break;
            }
            let is_in_time = self.since.is_none_or(|since| record.timestamp >= since)
                && self.before.is_none_or(|before| record.timestamp < before);
            match self.selection.decoder {
                _ if !is_in_time => {}
                None if !self.selection.filter.must_decode(record) => {
                    found.extend(self.selection.filter.finds(record).then_some(Cow::Borrowed(record)));
                }
                _ => {
                    let selected =
                        stop.cancel(select_decoded(self.cluster, self.selection, record, sink)).await;
                    decoding =
                        selected.unwrap_or(Err(CommandError::Interrupted)).map(|record| found.extend(record));
                }
            }
            if decoding.is_err() {
                break;
            }
            examined += 1;
        }
        let found = Vec::from_iter(found.iter().map(Cow::as_ref));
        let outcome = stop.finish(sink.write(&found)).await.unwrap_or(Err(CommandError::Interrupted));
        let is_same_partition =
            |a: &ConsumedRecord, b: &ConsumedRecord| a.partition == b.partition && a.topic == b.topic;
        let last_examined = records[..examined].chunk_by(is_same_partition).filter_map(<[_]>::last);
        self.written.extend(last_examined.map(|record| (record.place(), record.offset + 1)));
        if outcome.is_ok() {
            self.count += found.len() as u64;
        } else {
            // Each partition resumes at its first unwritten record.
            self.written.extend(found.iter().rev().map(|record| (record.place(), record.offset)));
        }
        outcome.and(decoding)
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
