//! Requests to the transaction coordinator and their replies, independent of the versions of the wire protocol.

use super::record::{NamedPartition, TransactionRecord, TransactionStatus};
use super::topics::TransactionTopics;
use common::types::{ErrorCode, LeaderEpoch, Mono, ProducerIdAndEpoch};
use replication::partition::replica::TransactionMarker;
use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

/// A request of a producer for its transactional id.
#[derive(Clone, Debug)]
pub struct TransactionRequest {
    pub id: String,
    pub action: TransactionAction,
    /// When the sender's connection was opened. `None` if the sender is this broker.
    pub connected_at: Option<Mono>,
}

#[derive(Clone, Debug)]
pub enum TransactionAction {
    /// InitProducerId.
    Init {
        timeout_ms: i32,
        /// The producer's last id and epoch (KIP-360). `None` for a new instance.
        known: Option<ProducerIdAndEpoch>,
        /// A producer id that nobody has.
        fresh_id: i64,
    },
    /// AddPartitionsToTxn and AddOffsetsToTxn.
    Add { producer: ProducerIdAndEpoch, partitions: BTreeSet<NamedPartition> },
    /// AddPartitionsToTxn with `verify_only`: asks which partitions are missing in the transaction.
    Verify { producer: ProducerIdAndEpoch, partitions: BTreeSet<NamedPartition> },
    /// EndTxn.
    End {
        producer: ProducerIdAndEpoch,
        committed: bool,
        /// The client uses the next epoch after each transaction (KIP-890, from version 5 on).
        bumps_epoch: bool,
        /// A producer id that nobody has, if the first attempt needed one.
        fresh_id: Option<i64>,
    },
}

/// The reply to a [`TransactionRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionOutcome {
    /// The producer id and epoch that the client uses from now on.
    Producer(ProducerIdAndEpoch),
    /// All epochs of the producer id are used up. The request must be repeated with a `fresh_id`.
    Exhausted,
    /// The requested partitions that are not in the transaction.
    Missing(BTreeSet<NamedPartition>),
    Refused(ErrorCode),
}

/// A transaction whose outcome is decided, and the partitions that do not know it yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndingTransaction {
    pub id: String,
    pub producer: ProducerIdAndEpoch,
    pub committed: bool,
    pub bumps_epoch: bool,
    pub partitions: BTreeSet<NamedPartition>,
    pub topics: TransactionTopics,
}

/// Partitions that have the marker of a transaction, or were deleted.
#[derive(Clone, Debug)]
pub struct MarkedPartitions {
    pub id: String,
    pub producer: ProducerIdAndEpoch,
    pub partitions: BTreeSet<NamedPartition>,
}

/// ListTransactions. Empty filters select everything.
#[derive(Clone, Debug, Default)]
pub struct ListTransactions {
    pub statuses: HashSet<TransactionStatus>,
    pub producers: HashSet<i64>,
    /// Only transactions that are open for longer than this.
    pub longer_than: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedTransaction {
    pub id: String,
    pub producer_id: i64,
    pub status: TransactionStatus,
}

/// The state of a transactional id, or `None` if it is unknown.
pub type DescribedTransaction = Option<TransactionRecord>;

impl EndingTransaction {
    /// The marker for each partition. `coordinator_epoch` is the leader epoch of the coordinator's partition.
    pub fn marker(&self, coordinator_epoch: LeaderEpoch) -> TransactionMarker {
        TransactionMarker {
            producer: self.producer,
            committed: self.committed,
            coordinator_epoch,
            bumps_epoch: self.bumps_epoch,
            tag: None,
        }
    }
}
