//! Settings of transactions.

use super::settings;
use crate::ReplicationFactor;
use crate::key::{Key, int, short};
use std::time::Duration;

settings! {
    /// Transactions, and the topic with their state.
    pub struct TransactionSettings {
        /// The partition count of __transaction_state. It cannot be changed once the topic exists.
        topic_partitions: i32 = int("transaction.state.log.num.partitions").default("50").at_least(1),
        /// The replication factor of __transaction_state. The default is capped at the expected number of brokers.
        topic_replication_factor: ReplicationFactor = short("transaction.state.log.replication.factor")
            .default("3")
            .at_least(1),
        /// The min.insync.replicas value for __transaction_state, capped at its replication factor.
        topic_min_isr: i32 = int("transaction.state.log.min.isr").default("2").at_least(1),
        /// The segment size of __transaction_state.
        topic_segment_bytes: i32 = int("transaction.state.log.segment.bytes").default("104857600").at_least(1),
        /// The maximum transaction timeout that a producer can request.
        max_timeout_ms: i32 = int("transaction.max.timeout.ms").default("900000").at_least(1),
        /// How long a transactional id can be unused before it expires.
        id_expiration: Duration = int("transactional.id.expiration.ms").default("604800000").at_least(1),
    }
}
