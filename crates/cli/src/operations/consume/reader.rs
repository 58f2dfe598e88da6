//! Reads a selection of records, alone or as a member of a consumer group.

use super::leaders::{by_leader, has_moved, partitions};
use super::transactions::{BlockedPartitions, limit_to_stable};
use super::{RecordSelection, RecordSink, select_decoded};
use crate::operations::position::{Position, shift};
use crate::operations::topic_identity::TopicIdentity;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::warn;
use client::{ClientError, ClusterClient, ConsumedRecord, GroupMembership, NamedPartition, OffsetAt};
use common::types::counted;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The longest time without a look at the other leaders.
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
        leaders: BTreeMap::new(),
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
    leaders: BTreeMap<i32, Vec<NamedPartition>>,
    /// The next offsets to fetch.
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
        if self.selection.until.is_some() {
            let identity = stop.cancel(TopicIdentity::of(self.cluster, self.selection.topics)).await;
            self.identity = identity.ok_or(CommandError::Interrupted)??;
        }
        while !self.is_complete() {
            let records = stop.cancel(self.next()).await.ok_or(CommandError::Interrupted)??;
            let verified = stop.cancel(self.identity.verify(self.cluster)).await;
            if self.identity.is_recreated {
                // A group must not commit these offsets for the new topic.
                self.written.clear();
            }
            verified.ok_or(CommandError::Interrupted)??;
            if !records.is_empty() {
                self.pass_on(&records, sink, stop).await?;
                if self.selection.count != Some(self.count) {
                    // Also past trailing markers and gaps.
                    self.written.clone_from(&self.positions);
                }
                self.last_read = Instant::now();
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
            if self.selection.until.is_none() {
                self.include_added_partitions().await?;
                if self.selection.committed {
                    self.blocked.report(self.cluster, &self.leaders, &self.positions).await;
                }
            }
            self.last_commit = Instant::now();
        }
        match self.read().await {
            Ok(records) => {
                self.has_fetched = true;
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
        self.leaders = by_leader(&partitions);
        Ok(())
    }

    /// Finds the partitions to read, and the offsets to begin at.
    async fn begin(&mut self) -> Result<(), CommandError> {
        let mut partitions = partitions(self.cluster, self.selection).await?;
        self.partition_count = partitions.len();
        if self.initial.is_empty() {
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
        self.positions =
            self.resolve(self.since.map_or(self.selection.from, Position::Time), &partitions).await?;
        let added = self.positions.iter_mut().filter(|(place, _)| !self.initial.contains(*place));
        added.for_each(|(_, position)| *position = 0);
        self.report_late_start(&committed);
        if !committed.is_empty() {
            self.report_uncommitted(&committed);
            self.positions.extend(committed);
            self.enter_range(&partitions).await?;
        }
        self.written = self.positions.clone();
        if let Some(until) = self.selection.until {
            let until = if self.before.is_some() { Position::End } else { until };
            let mut ends = self.resolve(until, &partitions).await?;
            if self.selection.committed {
                let unread =
                    partitions.iter().filter(|(place, _)| self.positions.get(place) < ends.get(place));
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
        self.leaders = by_leader(&partitions);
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
        let starts = self.cluster.offsets(partitions, OffsetAt::Start).await?;
        let ends = self.cluster.offsets(partitions, OffsetAt::End).await?;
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
        let is_read = |ends: &BTreeMap<NamedPartition, i64>| {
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
            let end = |place: &NamedPartition| self.ends.as_ref()?.get(place).copied();
            for (place, next) in own {
                let next = end(&place).map_or(next, |end| next.min(end));
                self.positions.insert(place, next);
            }
        }
        Ok(records)
    }

    async fn pass_on<S: RecordSink>(
        &mut self,
        records: &[ConsumedRecord],
        sink: &mut S,
        stop: &mut Interruption,
    ) -> Result<(), CommandError> {
        let mut next = BTreeMap::new();
        let (mut found, mut decoding) = (vec![], Ok(()));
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
            next.insert(place, record.offset + 1);
        }
        let found = Vec::from_iter(found.iter().map(Cow::as_ref));
        let outcome = stop.finish(sink.write(&found)).await.unwrap_or(Err(CommandError::Interrupted));
        if outcome.is_ok() {
            self.count += found.len() as u64;
        } else {
            // Each partition resumes at its first unwritten record.
            for record in found.iter().rev().filter(|record| !sink.has_written(record)) {
                next.insert((record.topic.clone(), record.partition), record.offset);
            }
        }
        self.written.extend(next);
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
