//! The members of a share group: they take records from one partition, and accept them.

use super::closed::histogram;
use super::topics;
use super::wire::{Wire, accepted, name};
use anyhow::{Result, ensure};
use common::types::Uuid;
use hdrhistogram::Histogram;
use kafka_protocol::protocol::StrBytes;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use transport::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use transport::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use transport::messages::share_fetch_request::{FetchPartition, FetchTopic};
use transport::messages::{
    AlterShareGroupOffsetsRequest, FindCoordinatorRequest, GroupId, ShareAcknowledgeRequest,
    ShareFetchRequest,
};
use transport::wire::text;

const FIND_COORDINATOR: i16 = 3;
const ALTER_OFFSETS: i16 = 0;
const SHARE_FETCH: i16 = 2;
const SHARE_ACKNOWLEDGE: i16 = 2;
const ACCEPT: i8 = 1;
/// A JVM creates the topics of its coordinators within this time.
const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_WAIT_MS: i32 = 100;
/// Eight members stay below the default of `group.share.partition.max.record.locks`.
const MAX_RECORDS: i32 = 200;
/// Members whose jobs take time leave the other records to the rest of their team.
const MAX_SLOW_RECORDS: i32 = 10;
/// The acquire mode in which a member gets no more records than it asks for.
const RECORD_LIMIT: i8 = 1;

type Offsets = RangeInclusive<i64>;

/// A share group that begins with the first record of a topic with one partition.
pub struct ShareGroup {
    id: GroupId,
    topic: Uuid,
    pub leader: String,
    received_bytes: AtomicUsize,
}

#[derive(Clone, Copy)]
pub enum Acknowledgements {
    /// A request for each record.
    Single,
    /// A request for all records of a response.
    Batches,
}

#[derive(Clone, Copy)]
pub struct Team {
    pub members: usize,
    pub acknowledgements: Acknowledgements,
    /// The time that a member needs for each record.
    pub job: Duration,
}

impl ShareGroup {
    pub fn create(bootstrap: &str, leader: &str, topic: &str) -> Result<ShareGroup> {
        ShareGroup::named(bootstrap, leader, topic, format!("workers of {topic}"))
    }

    /// A group with `drave.share.order=key`.
    pub fn ordered(bootstrap: &str, leader: &str, topic: &str) -> Result<ShareGroup> {
        const GROUP: i8 = 32;
        let id = format!("ordered workers of {topic}");
        topics::configure_resource(leader, GROUP, &id, "drave.share.order", "key")?;
        ShareGroup::named(bootstrap, leader, topic, id)
    }

    /// Creates the group by setting its offset, as an administrator can.
    fn named(bootstrap: &str, leader: &str, topic: &str, id: String) -> Result<ShareGroup> {
        let mut wire = Wire::connect(bootstrap)?;
        let id = GroupId(text(id));
        let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(0);
        let offsets = AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(name(topic))
            .with_partitions(vec![partition]);
        let alter = AlterShareGroupOffsetsRequest::default();
        let alter = alter.with_group_id(id.clone()).with_topics(vec![offsets]);
        let find = FindCoordinatorRequest::default().with_key(id.0.clone());
        let deadline = Instant::now() + TIMEOUT;
        loop {
            // This creates the coordinator's topic.
            let found = wire.ask(FIND_COORDINATOR, &find)?;
            if found.error_code == 0 {
                wire = Wire::connect(&format!("{}:{}", &*found.host, found.port))?;
            }
            let answer = wire.ask(ALTER_OFFSETS, &alter)?;
            let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
            let codes = partitions.map(|partition| partition.error_code);
            let Some(code) = codes.chain([answer.error_code]).find(|code| *code != 0) else { break };
            ensure!(Instant::now() < deadline, "a share group cannot be created: error {code}");
            topics::pause();
        }
        ShareGroup::existing(leader, topic, id)
    }

    /// The group that `CreateQueue` has made.
    pub fn of_queue(leader: &str, queue: &str) -> Result<ShareGroup> {
        ShareGroup::existing(leader, queue, GroupId(text(queue.to_owned())))
    }

    fn existing(leader: &str, topic: &str, id: GroupId) -> Result<ShareGroup> {
        let topic = topics::id(&mut Wire::connect(leader)?, topic)?;
        Ok(ShareGroup { id, topic, leader: leader.to_owned(), received_bytes: AtomicUsize::new(0) })
    }

    /// The size of all batches that the members have received.
    pub fn received_bytes(&self) -> usize {
        self.received_bytes.load(Ordering::Relaxed)
    }

    /// A member outside any team.
    pub fn idler(&self) -> Result<Member<'_>> {
        Member::connect(self, usize::MAX)
    }

    /// Lets a team accept this many records, or as many as it can until `end`. Returns the time from `due` to the
    /// acknowledgement of each record. A record without a `due` time does not count.
    pub fn accept(
        &self,
        team: Team,
        records: i64,
        end: Instant,
        due: impl Fn(i64) -> Option<Instant> + Sync,
    ) -> Result<Histogram<u64>> {
        let left = AtomicI64::new(records);
        let (left, due) = (&left, &due);
        std::thread::scope(|scope| {
            let start = |nth| scope.spawn(move || Member::connect(self, nth)?.work(team, left, end, due));
            let members: Vec<_> = (0..team.members).map(start).collect();
            let mut all = histogram();
            for member in members {
                all.add(member.join().expect("a member does not panic")?)?;
            }
            Ok(all)
        })
    }
}

/// A member with its session at the leader.
pub struct Member<'a> {
    group: &'a ShareGroup,
    id: StrBytes,
    wire: Wire,
    epoch: i32,
}

impl Member<'_> {
    pub fn connect(group: &ShareGroup, nth: usize) -> Result<Member<'_>> {
        let wire = Wire::connect(&group.leader)?;
        Ok(Member { group, id: text(format!("member-{nth}")), wire, epoch: 0 })
    }

    /// Locks one more record, and never acknowledges it. Returns its offset.
    pub fn hold_one(&mut self) -> Result<i64> {
        Ok(*self.hold(1)?[0].start())
    }

    /// Waits for records, and locks at most `limit` of them.
    pub fn hold(&mut self, limit: i32) -> Result<Vec<Offsets>> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let taken = self.take(Some(limit))?;
            if !taken.is_empty() {
                return Ok(taken);
            }
            ensure!(Instant::now() < deadline, "no record was delivered within {TIMEOUT:?}");
        }
    }

    fn work(
        mut self,
        team: Team,
        left: &AtomicI64,
        end: Instant,
        due: impl Fn(i64) -> Option<Instant>,
    ) -> Result<Histogram<u64>> {
        let mut latencies = histogram();
        while left.load(Ordering::Relaxed) > 0 && Instant::now() < end {
            let taken = self.take((!team.job.is_zero()).then_some(MAX_SLOW_RECORDS))?;
            std::thread::sleep(team.job * taken.iter().cloned().flatten().count() as u32);
            let requests: Vec<Vec<Offsets>> = match team.acknowledgements {
                Acknowledgements::Single => {
                    taken.into_iter().flatten().map(|at| vec![Offsets::new(at, at)]).collect()
                }
                Acknowledgements::Batches if taken.is_empty() => vec![],
                Acknowledgements::Batches => vec![taken],
            };
            for batches in requests {
                self.accept(&batches)?;
                let now = Instant::now();
                for due in batches.into_iter().flatten().filter_map(&due) {
                    latencies.saturating_record(now.saturating_duration_since(due).as_nanos() as u64);
                    left.fetch_sub(1, Ordering::Relaxed);
                }
            }
        }
        Ok(latencies)
    }

    /// Locks the next records. There are none if nothing arrives within [`MAX_WAIT_MS`]. Without a `limit`, the
    /// member takes whole batches.
    fn take(&mut self, limit: Option<i32>) -> Result<Vec<Offsets>> {
        let topic = FetchTopic::default()
            .with_topic_id(self.group.topic)
            .with_partitions(vec![FetchPartition::default()]);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(self.group.id.clone()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(MAX_WAIT_MS)
            .with_min_bytes(1)
            .with_max_records(limit.unwrap_or(MAX_RECORDS))
            .with_batch_size(limit.unwrap_or(MAX_RECORDS))
            .with_share_acquire_mode(limit.map_or(0, |_| RECORD_LIMIT))
            .with_topics(if self.epoch == 0 { vec![topic] } else { vec![] });
        let answer = self.wire.ask(SHARE_FETCH, &request)?;
        accepted(answer.error_code, "a ShareFetch")?;
        self.epoch += 1;
        let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let bytes = partitions.clone().map(|partition| partition.records.len());
        self.group.received_bytes.fetch_add(bytes.sum(), Ordering::Relaxed);
        let acquired = partitions.flat_map(|partition| &partition.acquired_records);
        Ok(acquired.map(|records| records.first_offset..=records.last_offset).collect())
    }

    pub fn accept(&mut self, batches: &[Offsets]) -> Result<()> {
        let accept = |offsets: &Offsets| {
            AcknowledgementBatch::default()
                .with_first_offset(*offsets.start())
                .with_last_offset(*offsets.end())
                .with_acknowledge_types(vec![ACCEPT])
        };
        let batches = batches.iter().map(accept).collect();
        let partition = AcknowledgePartition::default().with_acknowledgement_batches(batches);
        let topic =
            AcknowledgeTopic::default().with_topic_id(self.group.topic).with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.group.id.clone()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_topics(vec![topic]);
        let answer = self.wire.ask(SHARE_ACKNOWLEDGE, &request)?;
        accepted(answer.error_code, "a ShareAcknowledge")?;
        self.epoch += 1;
        let mut partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| accepted(partition.error_code, "an acknowledgement"))
    }
}
