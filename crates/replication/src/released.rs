//! The items of earlier releases that the product no longer uses. Each one forwards to its successor.

#![allow(deprecated, reason = "released items refer to each other")]

use crate::partition::replica::{
    Acks, AppendOutcome, AppendRejected, FetchedAt, LeaderOffsets, ProduceRequestId, ProducerAppend,
    RefusedBatches, Replica, UnsentAppends, VerificationGuard,
};
use bytes::Bytes;
use common::types::{ErrorCode, Mono, Now, Offset, TopicPartition};
use std::sync::Arc;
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

impl Replica {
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
