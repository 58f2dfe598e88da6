//! The state that topic features keep for each replica, and their checks of produced records.
//!
//! A feature's fields are private, and it sees its replica only through a [`ReplicaView`]: it can neither take the
//! replica's lock nor write to the log. Callers get a handler from the replica, such as `replica.queue()`.

mod backup;
mod copy_lag;
mod fifo;
mod queue;
mod recipients;
mod schedule;
mod schemas;
mod table;
mod tier;

pub use backup::PinRequest;
pub use fifo::{FifoCounts, FifoIdBudget, ReplicaFifo, load_fifo_ids};
pub use queue::{QueueBacklog, ReplicaQueue};
pub use recipients::AllowedRecipients;
pub use schedule::ReplicaSchedule;
pub use schemas::{AcceptedSchemas, ReplicaSchemas};
pub use table::ReplicaTable;
pub use tier::{ReplicaTiering, TierUsage};

pub(super) use copy_lag::CopyLag;
pub(super) use queue::QueueSettings;
pub(super) use tier::{ReplicaTier, TierSettings};

use super::changes::{DirtyMarker, PublishedOffsets};
use super::replica::{AppendRejected, ReplicaSettings};
use bytes::Bytes;
use common::metrics::{TopicCount, TopicCounters};
use common::types::Now;
use std::sync::{Arc, OnceLock};
use storage::batch::Prepared;
use storage::log::LogReader;
use storage::sync::{ArcSwap, Mutex};
use storage::validate::{InvalidRecords, validate};

/// The parts of a replica that need no lock.
#[derive(Clone, Copy)]
pub(super) struct ReplicaView<'a> {
    pub settings: &'a ArcSwap<ReplicaSettings>,
    pub published: &'a PublishedOffsets,
    pub reader: &'a LogReader,
    pub counters: &'a TopicCounters,
    pub marker: &'a DirtyMarker,
}

#[derive(Debug, Default)]
pub(super) struct ReplicaFeatures {
    queue: queue::QueueState,
    /// Set once this broker leads a FIFO queue.
    fifo: OnceLock<Box<fifo::FifoState>>,
    schedule: schedule::ScheduleState,
    /// Set once a record is validated against the schema registry.
    schemas: OnceLock<Box<schemas::SchemaValidation>>,
    /// Set once the topic has a table.
    table: OnceLock<Box<Mutex<table::TableHold>>>,
    /// Set by `partition::tiering`.
    tier: OnceLock<Arc<ReplicaTier>>,
}

impl ReplicaFeatures {
    /// Checks a producer's batch, and brings it into its stored form. Every batch of Produce passes here.
    /// Inlined, so that a feature that is off costs one comparison.
    #[inline]
    pub fn admit(
        &self,
        replica: ReplicaView<'_>,
        settings: &ReplicaSettings,
        records: &Bytes,
        ahead: (u64, u64),
        now: Now,
    ) -> Result<Prepared, AppendRejected> {
        if let Some(queue) = &settings.queue {
            self.queue(replica).admit(queue, ahead)?;
        }
        let mut batch = if settings.validates_schemas == [false; 2] {
            validate(records, &settings.rules, now.wall).map_err(|invalid| replica.count_invalid(invalid))?
        } else {
            self.schemas(replica).admit(records, settings, now)?
        };
        if let Some(timing) = &settings.timing {
            self.schedule(replica).admit(&mut batch, timing, &settings.rules, now.mono)?;
        }
        Ok(batch)
    }

    pub fn queue<'a>(&'a self, replica: ReplicaView<'a>) -> ReplicaQueue<'a> {
        ReplicaQueue::new(&self.queue, replica, self.tiering(replica))
    }

    pub fn fifo<'a>(&'a self, replica: ReplicaView<'a>) -> ReplicaFifo<'a> {
        ReplicaFifo::new(&self.fifo, replica)
    }

    pub fn schedule<'a>(&'a self, replica: ReplicaView<'a>) -> ReplicaSchedule<'a> {
        ReplicaSchedule::new(&self.schedule, replica)
    }

    pub fn schemas<'a>(&'a self, replica: ReplicaView<'a>) -> ReplicaSchemas<'a> {
        ReplicaSchemas::new(&self.schemas, replica)
    }

    pub fn table<'a>(&'a self, replica: ReplicaView<'a>) -> ReplicaTable<'a> {
        ReplicaTable::new(&self.table, replica)
    }

    pub fn tiering<'a>(&'a self, replica: ReplicaView<'a>) -> ReplicaTiering<'a> {
        ReplicaTiering::new(&self.tier, replica)
    }
}

impl ReplicaView<'_> {
    fn count_invalid(self, invalid: InvalidRecords) -> AppendRejected {
        let (count, by) = match &invalid {
            InvalidRecords::TooLarge { size, .. } => (TopicCount::BytesRejected, *size),
            InvalidRecords::NoKeys { at } => (TopicCount::RecordsWithoutKey, at.len()),
            InvalidRecords::Magic(_) => (TopicCount::OldFormatBatches, 1),
            InvalidRecords::Corrupt(_) => (TopicCount::CorruptBatches, 1),
            _ => (TopicCount::InvalidBatches, 1),
        };
        self.counters.add(count, by as u64);
        AppendRejected::from(invalid)
    }
}
