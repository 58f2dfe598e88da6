//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

#![allow(deprecated, reason = "released items refer to each other")]

use crate::partition::changes::PartitionOffsets;
use crate::partition::replica::{
    AcceptedSchemas, Acks, AppendOutcome, AppendRejected, FetchedAt, LeaderOffsets, ProduceRequestId,
    ProducerAppend, QueueBacklog, RefusedBatches, Replica, TierUsage, UnsentAppends, VerificationGuard,
};
use crate::partition::state::{Assignment, RoleTransition, State};
use crate::partition::table::PartitionTable;
use crate::replica::LeaderReachability;
use bytes::Bytes;
use common::timing::TimingMistake;
use common::types::{ErrorCode, Mono, Now, Offset, TopicPartition, Wall};
use metadata::image::Brokers;
use std::ops::Range;
use std::sync::Arc;
use storage::schema_id::RecordPart;
use tiered::RemoteLog;
use transport::wire::compacted_copy::CompactedRecords;

type AppendResult = Result<AppendOutcome, AppendRejected>;

/// One batch for [`Replica::append`].
#[derive(Clone, Debug)]
pub struct LeaderAppend {
    pub records: Bytes,
    pub acks: Acks,
}

/// The tests of this package append through these methods.
#[cfg_attr(not(test), deprecated = "use `append_batches`")]
impl Replica {
    pub fn append(self: &Arc<Self>, append: LeaderAppend, now: Now) -> AppendResult {
        self.append_verified(&append, None, now, &mut UnsentAppends::default())
    }

    pub fn append_verified(
        self: &Arc<Self>,
        append: &LeaderAppend,
        guard: Option<VerificationGuard>,
        now: Now,
        unsent: &mut UnsentAppends,
    ) -> AppendResult {
        let append = ProducerAppend { guard, ..ProducerAppend::one(append.records.clone(), append.acks) };
        self.append_batches(&append, now, unsent).remove(0)
    }

    /// An entry that is refused already only keeps its place.
    pub fn append_group(
        self: &Arc<Self>,
        group: Vec<Result<Bytes, AppendRejected>>,
        guard: Option<VerificationGuard>,
        acks: Acks,
        now: Now,
    ) -> Vec<AppendResult> {
        let batches = group.iter().flatten().cloned().collect();
        let append = ProducerAppend { batches, acks, request: ProduceRequestId::default(), guard };
        let mut results = self.append_batches(&append, now, &mut UnsentAppends::default()).into_iter();
        group
            .into_iter()
            .filter_map(|entry| entry.map_or_else(|it| Some(Err(it)), |_| results.next()))
            .collect()
    }
}

/// Forwards methods of [`Replica`] to the handlers of its features.
macro_rules! moved {
    ($($old:ident($($name:ident: $type:ty),*) $(-> $result:ty)? => $handler:ident.$new:ident;)*) => {$(
        #[deprecated = concat!("use `", stringify!($handler), "().", stringify!($new), "`")]
        pub fn $old(&self, $($name: $type),*) $(-> $result)? {
            self.$handler().$new($($name),*)
        }
    )*};
}

impl Replica {
    moved! {
        is_queue() -> bool => queue.is_enabled;
        queue_groups() -> Vec<String> => queue.groups;
        queue_backlog() -> QueueBacklog => queue.backlog;
        set_queue_backlog(backlog: QueueBacklog) => queue.set_backlog;
        limits_queue_records() -> bool => queue.limits_records;
        limits_queue_bytes() -> bool => queue.limits_bytes;
        is_full_queue() -> bool => queue.is_full;
        is_half_full_queue() -> bool => queue.is_half_full;
        raised_queue_limits() -> Vec<String> => queue.raised_limits;
        note_pending(pending: usize, applied: Offset) => schedule.note_pending;
        is_full_schedule() -> bool => schedule.is_full;
        timing_mistake() -> Option<(TimingMistake, Mono)> => schedule.timing_mistake;
        accept_schemas(accepted: AcceptedSchemas) => schemas.accept;
        part_without_schemas() -> Option<RecordPart> => schemas.part_without_schemas;
        last_invalid_dead_letter() -> Option<Mono> => schemas.last_invalid_dead_letter;
        is_tiered() -> bool => tiering.is_tiered;
        remote_log() -> Option<&Arc<RemoteLog>> => tiering.remote_log;
        tier_usage() -> TierUsage => tiering.usage;
        request_upload(wanted: Option<Range<Offset>>) -> Result<[Range<Offset>; 2], ErrorCode> => tiering.request_upload;
    }

    #[deprecated = "use `queue().room_wanted`"]
    pub async fn room_wanted(&self) {
        self.queue().room_wanted().await;
    }

    #[deprecated = "use `published_offsets`"]
    pub fn marks(&self) -> PartitionOffsets {
        self.published_offsets()
    }

    #[deprecated = "use `lower_min_insync`"]
    pub fn relax(&self) {
        self.lower_min_insync();
    }

    /// The timestamp of the newest record. `None` without records, or if they cannot be read.
    #[deprecated = "use `LogWriter::newest_timestamp`"]
    pub fn newest(&self) -> Option<Wall> {
        self.newest_timestamp().map(Wall::from_unix_ms)
    }

    #[deprecated = "use `append_fetched`"]
    pub fn append_compacted(
        self: &Arc<Self>,
        fetched_at: FetchedAt,
        records: &Bytes,
        _compaction: Option<CompactedRecords>,
        leader: LeaderOffsets,
        now: Now,
    ) -> Result<Offset, ErrorCode> {
        self.append_fetched(fetched_at, records, leader, now)
    }
}

impl RefusedBatches {
    #[deprecated = "use `note_refusal`"]
    pub fn note(&self, partition: Option<TopicPartition>, records: &[u8], code: ErrorCode, now: Mono) {
        self.note_refusal(partition, records, ProduceRequestId::default(), code, now);
    }
}

impl LeaderReachability {
    #[deprecated = "use `record_fenced`"]
    pub fn note_fenced(&self, before: &Brokers, after: &Brokers) {
        self.record_fenced(before, after);
    }
}

impl PartitionTable {
    #[deprecated = "use `roles_assigned`"]
    pub async fn roles_taken(&self, index: u64) {
        self.roles_assigned(index).await;
    }
}

impl State {
    #[deprecated = "use `apply_assignment`"]
    pub fn assume(&mut self, assignment: Assignment, now: Mono) -> RoleTransition {
        self.apply_assignment(assignment, now)
    }

    #[deprecated = "use `has_lagging_follower`"]
    pub fn is_anyone_behind(&self) -> bool {
        self.has_lagging_follower()
    }

    #[deprecated = "use `has_pending_isr_change`"]
    pub fn is_undecided(&self) -> bool {
        self.has_pending_isr_change()
    }

    #[deprecated = "use `apply_leader_high_watermark`"]
    pub fn leader_said(&mut self, high_watermark: Offset) -> bool {
        self.apply_leader_high_watermark(high_watermark)
    }
}
