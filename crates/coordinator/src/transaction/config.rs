//! The configuration of the transaction coordinator.

use config::BrokerConfig;
use std::time::Duration;

/// The fields are named after Kafka's configuration keys.
#[derive(Clone, Debug)]
pub struct TransactionConfig {
    /// `transaction.state.log.num.partitions`
    pub partitions: i32,
    /// `transactional.id.expiration.ms`
    pub id_expiration: Duration,
    /// How long a reply may wait until its records are replicated. Not configurable.
    pub commit_timeout: Duration,
}

impl From<&BrokerConfig> for TransactionConfig {
    fn from(config: &BrokerConfig) -> Self {
        TransactionConfig {
            partitions: config.transactions.topic_partitions,
            id_expiration: config.transactions.id_expiration,
            commit_timeout: Duration::from_secs(5),
        }
    }
}
