//! The private call for leases, in the messages of [`transport::wire::leases`].

use super::led_replica;
use crate::api::audit::{private_change, record_private_read};
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::fetch::session::TopicKey;
use crate::api::local_topic::LocalTopic;
use crate::api::private_calls::{CallError, CallResult};
use bytes::Bytes;
use common::audit::AuditOutcome;
use common::metrics::REQUESTS;
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Offset, TopicPartition, Wall};
use host::private_call::WithBatches;
use metadata::change::Operation;
use metadata::features;
use replication::partition::replica::Replica;
use serde_json::json;
use share::AcquireMode;
use share::leader::{
    DeliveredBatches, DeliveredRecords, FetchRoom, LeasedPartition, PendingHandout, ShareLog, ShareSession,
    WriteOutcome,
};
use std::sync::Arc;
use std::time::Duration;
use storage::batch::{BatchBuilder, MAX_DECOMPRESSED_BYTES, Records, batches, records};
use storage::compress::Compression;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};
use transport::wire::leases::*;

/// The longest wait for a share partition to load, or for another request's read.
const PATIENCE: Duration = Duration::from_secs(1);
/// The stored batches of one response, unless the first is larger.
const MAX_BYTES: usize = 2 << 20;
/// Larger batches are decoded on another thread.
const MAX_INLINE_BYTES: usize = 64 << 10;

type Opened = Result<LeasedPartition, ErrorCode>;

pub(in crate::api) async fn serve(
    cx: &Context,
    request: LeaseRequest,
) -> CallResult<WithBatches<LeaseResponse>> {
    let (replicas, group) = (admit(cx, &request)?, &request.group);
    let mut response = LeaseResponse::default();
    let mut batch = Bytes::new();
    match request.action {
        LeaseAction::Acquire { holder, max_records, duration_ms } => {
            let mut acquisition = Acquisition::new(cx, group, holder, max_records, duration_ms)?;
            response.errors = acquisition.take_from_all(&open(cx, group, replicas).await).await;
            batch = acquisition.finish(cx, &mut response)?;
        }
        LeaseAction::Wait { max_ms } => {
            let partitions = open(cx, group, replicas).await;
            // After a failure, the caller looks up the leaders again.
            if let Ok(all) = partitions.iter().map(Result::as_ref).collect::<Result<Vec<_>, _>>() {
                let holder =
                    cx.node.services.share_leader.lease_holder(group, &holder_name(0), Duration::ZERO)?;
                let wait = Duration::from_millis(max_ms.min(MAX_WAIT_MS).into());
                let _ = timeout(wait, LeasedPartition::wait_for_any(&all, &holder)).await;
            }
            response.errors = partitions.into_iter().map(|partition| code_of(partition.map(drop))).collect();
        }
        LeaseAction::Change(changes) => {
            let partition =
                open(cx, group, replicas).await.into_iter().next().ok_or(ErrorCode::InvalidRequest)??;
            response.errors = change(&partition, changes).await?;
        }
        LeaseAction::Count => {
            open(cx, group, replicas)
                .await
                .into_iter()
                .for_each(|it| add_counts(&mut response, it.and_then(|it| it.counts())));
        }
        LeaseAction::Purge => {
            let topic = cx.image().topics.by_id(request.topic).map(|topic| topic.name.clone());
            let details = json!({ "action": "purge", "topic": topic, "partitions": request.partitions });
            let change = private_change(cx, "Sqs", Resource::Group(group).to_string(), details).begin();
            for partition in open(cx, group, replicas).await {
                let purged = async {
                    let partition = partition?;
                    stored(partition.purge()?).await
                };
                response.errors.push(code_of(purged.await));
            }
            change.finish(&AuditOutcome::of_codes(response.errors.iter().copied()));
        }
        LeaseAction::CountScheduled => {
            for replica in replicas {
                add_counts(
                    &mut response,
                    replica.and_then(|it| scheduled(cx, it.id(), it.published_offsets().high_watermark)),
                );
            }
        }
    }
    Ok(WithBatches(response, batch))
}

/// Requires the permissions of a member, or for counts those of DescribeShareGroupOffsets.
fn admit(cx: &Context, request: &LeaseRequest) -> CallResult<Vec<Result<Arc<Replica>, ErrorCode>>> {
    let image = cx.image();
    if !features::has_share_groups(&image) {
        return Err(CallError::Failed(
            ErrorCode::UnsupportedVersion,
            Some("run drave feature upgrade".into()),
        ));
    }
    let is_count = matches!(request.action, LeaseAction::Count | LeaseAction::CountScheduled);
    let operation = if is_count { Operation::Describe } else { Operation::Read };
    let denied = |code, on: &str| {
        CallError::Failed(code, Some(format!("this requires the {operation:?} permission on {on}")))
    };
    let group = &request.group;
    cx.authorize(operation, Resource::Group(group))
        .map_err(|code| denied(code, &format!("group {group}")))?;
    let topic = cx.topic(&image, &TopicKey::Id(request.topic), operation).map_err(|code| {
        match (code, &request.action) {
            (ErrorCode::TopicAuthorizationFailed, LeaseAction::CountScheduled) => {
                denied(code, "its schedule topic")
            }
            (ErrorCode::TopicAuthorizationFailed, _) => denied(code, "its topic"),
            _ => code.into(),
        }
    })?;
    // Partitions were added, or the request repeats some.
    if request.partitions.len() > topic.partition_count() as usize {
        return Err(ErrorCode::UnknownTopicOrPartition.into());
    }
    if !is_count {
        record_private_read(cx, "Sqs", topic);
    }
    let topic = LocalTopic::new(cx, topic);
    Ok(request.partitions.iter().map(|index| led_replica(cx, &topic, *index)).collect())
}

/// Loads the share partitions. GROUP_ID_NOT_FOUND: the group has no offset in a partition.
async fn open(cx: &Context, group: &str, replicas: Vec<Result<Arc<Replica>, ErrorCode>>) -> Vec<Opened> {
    let mut partitions = Vec::from_iter(replicas.into_iter().map(|replica| {
        let queue =
            Some(replica?).filter(|it| it.is_queue_of(group)).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        cx.node.services.share_leader.leased_partition(group, queue)
    }));
    let deadline = Instant::now() + PATIENCE;
    for opened in &mut partitions {
        let Ok(partition) = opened else { continue };
        match timeout_at(deadline, partition.ready()).await {
            Ok(Ok(())) => {}
            Ok(Err(ErrorCode::UnknownServerError)) => *opened = Err(ErrorCode::GroupIdNotFound),
            Ok(Err(code)) => *opened = Err(code),
            Err(_) => *opened = Err(ErrorCode::CoordinatorLoadInProgress),
        }
    }
    partitions
}

/// Longer than the id of any member.
fn holder_name(holder: u64) -> String {
    format!("holder of the lease with number {holder:016x}")
}

fn code_of(outcome: Result<(), ErrorCode>) -> i16 {
    outcome.err().map_or(0, ErrorCode::code)
}

fn lease_duration(ms: u32) -> Result<Duration, ErrorCode> {
    if ms <= MAX_DURATION_MS { Ok(Duration::from_millis(ms.into())) } else { Err(ErrorCode::InvalidRequest) }
}

fn add_counts(response: &mut LeaseResponse, counts: Result<(i64, i64), ErrorCode>) {
    let (waiting, locked) = counts.unwrap_or_default();
    response.waiting += waiting;
    response.locked += locked;
    response.errors.push(code_of(counts.map(drop)));
}

/// The scheduler has not read the newest records yet, and most of them are pending too.
fn scheduled(cx: &Context, at: TopicPartition, end: Offset) -> Result<(i64, i64), ErrorCode> {
    let stats = cx.node.services.scheduler.stats(at).ok_or(ErrorCode::NotLeaderOrFollower)?;
    Ok((stats.waiting as i64 + (end - stats.applied).max(0), 0))
}

/// Whether a holder learns of a lease only once it is stored. Otherwise a new leader could hand out the next record of
/// its key, or the same one.
fn confirms_leases(partition: &LeasedPartition) -> bool {
    partition.is_ordered()
}

/// All acceptances become part of one write.
async fn change(
    partition: &LeasedPartition,
    changes: Vec<(LeaseReceipt, LeaseChange)>,
) -> Result<Vec<i16>, ErrorCode> {
    if changes.len() > MAX_RECORDS
        || changes.iter().any(|(receipt, _)| receipt.partition != partition.index())
    {
        return Err(ErrorCode::InvalidRequest);
    }
    let staged =
        Vec::from_iter(changes.into_iter().map(|(LeaseReceipt { offset, epoch, holder, .. }, change)| {
            match change {
                LeaseChange::Accept => {
                    partition.accept(&holder_name(holder), offset, LeaderEpoch(epoch)).map(Some)
                }
                LeaseChange::EndIn(ms) => {
                    partition.end_in(
                        &holder_name(holder),
                        offset,
                        LeaderEpoch(epoch),
                        lease_duration(ms)?,
                    )?;
                    let is_written = ms > 0 && confirms_leases(partition);
                    is_written.then(|| partition.write_leases()).transpose()
                }
            }
        }));
    let mut codes = vec![];
    for staged in staged {
        codes.push(code_of(match staged {
            Ok(Some(written)) => stored(written).await,
            unwritten => unwritten.map(drop),
        }));
    }
    Ok(codes)
}

async fn stored(written: WriteOutcome) -> Result<(), ErrorCode> {
    match written.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)) {
        // The group's offsets were reset, and the partition loads its new state.
        Err(ErrorCode::InvalidRecordState) => Err(ErrorCode::CoordinatorLoadInProgress),
        outcome => outcome.map(drop),
    }
}

/// The records of one response.
struct Acquisition {
    holder: u64,
    may_repeat: bool,
    duration: Duration,
    session: Arc<ShareSession>,
    room: FetchRoom,
    batch: BatchBuilder,
    deliveries: Vec<(LeaseReceipt, i16)>,
    first_deliveries: Vec<Option<i64>>,
}

/// The records from one partition, before they become part of the response.
#[derive(Default)]
struct TakenRecords<'a> {
    records: Vec<(DeliveredRecords, Vec<Records>)>,
    handout: Option<PendingHandout<'a>>,
    write: Option<WriteOutcome>,
    /// It has ended the reads, and leaves the earlier ones valid.
    error: Option<ErrorCode>,
}

impl Acquisition {
    fn new(
        cx: &Context,
        group: &str,
        holder: u64,
        max_records: usize,
        duration_ms: u32,
    ) -> Result<Acquisition, ErrorCode> {
        let duration = lease_duration(duration_ms)?;
        let is_throttled = cx
            .limits()
            .is_some_and(|it| it.consumed_bytes.as_ref().is_some_and(|quota| quota.is_exhausted()));
        let records = if is_throttled { 0 } else { max_records.min(MAX_RECORDS) as i32 };
        let (may_repeat, holder) = (holder & MAY_REPEAT != 0, holder & !MAY_REPEAT);
        Ok(Acquisition {
            holder,
            may_repeat,
            duration,
            session: cx.node.services.share_leader.lease_holder(group, &holder_name(holder), duration)?,
            room: FetchRoom {
                records,
                bytes: MAX_BYTES,
                min_bytes: 0,
                mode: AcquireMode::RecordLimit,
                joins_others: false,
            },
            batch: BatchBuilder::new(Compression::NONE),
            deliveries: vec![],
            first_deliveries: vec![],
        })
    }

    /// Returns the error code of each partition. The writes of their leases run at the same time.
    async fn take_from_all(&mut self, partitions: &[Opened]) -> Vec<i16> {
        let (session, mut all) = (self.session.clone(), vec![]);
        let holder = (session.member.as_str(), self.holder);
        for partition in partitions {
            all.push(match partition {
                Ok(partition) => self.repeat(partition, holder).await.map(|taken| (partition, taken)),
                Err(code) => Err(*code),
            });
        }
        for (partition, taken) in all.iter_mut().flatten() {
            taken.error = self.read(partition, &mut taken.records).await.err();
            if !taken.records.is_empty() && confirms_leases(partition) {
                let ranges = taken.records.iter().flat_map(|(it, _)| it.acquired.iter().copied());
                taken.handout = taken.write.is_none().then(|| partition.hand_out(holder, ranges.collect()));
                // Without a state, the partition has ended, which the dropped sender reports.
                taken.write = Some(partition.write_leases().unwrap_or_else(|_| oneshot::channel().1));
            }
        }
        let mut codes = vec![];
        for taken in all {
            codes.push(code_of(async { self.deliver(taken?).await }.await));
        }
        codes
    }

    /// A request that receives earlier records again acquires no others.
    async fn repeat<'a>(
        &mut self,
        partition: &LeasedPartition,
        holder: (&str, u64),
    ) -> Result<TakenRecords<'a>, ErrorCode> {
        let mut taken = TakenRecords::default();
        if self.may_repeat
            && confirms_leases(partition)
            && let Some(delivered) = Box::pin(partition.repeat(holder, self.duration)).await?
        {
            self.room.records = 0;
            let decoded = decode(delivered.batches.clone()).await.ok_or(ErrorCode::KafkaStorageError)?;
            taken.records.push((delivered, decoded));
            taken.write = Some(partition.write_leases()?);
        }
        Ok(taken)
    }

    /// Retries and first attempts need separate reads.
    async fn read(
        &mut self,
        partition: &LeasedPartition,
        records: &mut Vec<(DeliveredRecords, Vec<Records>)>,
    ) -> Result<(), ErrorCode> {
        while self.room.records > 0
            && self.room.bytes > 0
            && let Some(delivered) = partition.acquire(&self.session, self.room, PATIENCE).await?
        {
            self.room.records =
                if delivered.is_isolated { 0 } else { self.room.records - delivered.count() as i32 };
            self.room.bytes = self.room.bytes.saturating_sub(delivered.batches.size());
            self.room.joins_others = true;
            let decoded = decode(delivered.batches.clone()).await.ok_or(ErrorCode::KafkaStorageError)?;
            records.push((delivered, decoded));
            // A lease that ends within the request would let it acquire a record twice.
            if self.duration < PATIENCE {
                break;
            }
        }
        Ok(())
    }

    async fn deliver(
        &mut self,
        (partition, taken): (&LeasedPartition, TakenRecords<'_>),
    ) -> Result<(), ErrorCode> {
        if let Some(write) = taken.write {
            stored(write).await?;
        }
        taken.handout.into_iter().for_each(|handout| handout.complete(self.duration));
        taken.records.iter().try_for_each(|(delivered, decoded)| self.add(partition, delivered, decoded))?;
        taken.error.map_or(Ok(()), Err)
    }

    fn add(
        &mut self,
        partition: &LeasedPartition,
        delivered: &DeliveredRecords,
        decoded: &[Records],
    ) -> Result<(), ErrorCode> {
        let ranges = delivered.acquired.iter();
        let mut locked =
            Vec::from_iter(ranges.flat_map(|it| {
                (it.offsets.first..=it.offsets.last).map(|offset| (offset, it.delivery_count))
            }));
        for record in decoded.iter().flatten() {
            let record = record.map_err(|_| ErrorCode::CorruptMessage)?;
            let Some(nth) = locked.iter().position(|(offset, _)| *offset == record.offset) else { continue };
            let (offset, count) = locked.remove(nth);
            self.batch.push(record.timestamp, record.key, record.value, &Vec::from_iter(record.headers));
            let receipt = LeaseReceipt {
                partition: partition.index(),
                offset,
                epoch: partition.epoch().0,
                holder: self.holder,
            };
            self.deliveries.push((receipt, count));
            self.first_deliveries.push(partition.first_delivery(offset).map(Wall::unix_ms));
            if locked.is_empty() {
                break;
            }
        }
        // Compaction has removed these records before the topic became a queue.
        locked.iter().try_for_each(|(offset, _)| {
            partition.accept(&self.session.member, *offset, partition.epoch()).map(drop)
        })
    }

    /// A throttled user's connection is not paused, because it also carries acceptances.
    fn finish(self, cx: &Context, response: &mut LeaseResponse) -> Result<Bytes, ErrorCode> {
        if let Some(quota) = cx.limits().and_then(|limits| limits.consumed_bytes.clone()) {
            quota.take(self.batch.len() as f64);
            REQUESTS.throttled(cx.timer.kind, quota.wait());
            response.throttle_ms = quota.wait().as_millis().try_into().unwrap_or(u32::MAX);
        }
        (response.acquired, response.first_deliveries) = (self.deliveries, self.first_deliveries);
        if self.batch.is_empty() {
            return Ok(Bytes::new());
        }
        Ok(self.batch.finish().map_err(|_| ErrorCode::MessageTooLarge)?.to_bytes())
    }
}

/// `None` if a batch is unreadable.
async fn decode(delivered: DeliveredBatches) -> Option<Vec<Records>> {
    let bytes = match delivered {
        DeliveredBatches::Copies(bytes) => bytes,
        DeliveredBatches::Log(slice) => {
            seam::read_file_data(slice, |slice| slice.read()).await?.1.ok()?.into()
        }
    };
    let is_small = bytes.len() <= MAX_INLINE_BYTES;
    let decode_within = move |mut room: usize| {
        let mut all = vec![];
        for batch in batches(&bytes) {
            let batch = batch.ok().filter(|batch| batch.check_crc().is_ok())?;
            if !batch.header.attributes.is_control() {
                let decoded = records(&batch, room).ok()?;
                room = room.saturating_sub(decoded.data().len());
                all.push(decoded);
            }
        }
        Some(all)
    };
    match is_small.then(|| decode_within(4 * MAX_INLINE_BYTES)).flatten() {
        None => seam::run_blocking(move || decode_within(MAX_DECOMPRESSED_BYTES)).await,
        decoded => decoded,
    }
}
