//! Short forms of `Replica::append_batches`.

use crate::partition::replica::{
    Acks, AppendOutcome, AppendRejected, ProduceRequestId, ProducerAppend, Replica, UnsentAppends,
    VerificationGuard,
};
use bytes::Bytes;
use common::types::Now;
use std::sync::Arc;

type AppendResult = Result<AppendOutcome, AppendRejected>;

/// One batch for [`Replica::append`].
#[derive(Clone, Debug)]
pub struct LeaderAppend {
    pub records: Bytes,
    pub acks: Acks,
}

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
        let append =
            ProducerAppend { batches, acks, request: ProduceRequestId::default(), guard, recipients: None };
        let mut results = self.append_batches(&append, now, &mut UnsentAppends::default()).into_iter();
        group
            .into_iter()
            .filter_map(|entry| entry.map_or_else(|it| Some(Err(it)), |_| results.next()))
            .collect()
    }
}
