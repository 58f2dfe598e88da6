//! The configuration of the share coordinator.

use std::time::Duration;

/// The fields are named after Kafka's configuration keys.
#[derive(Clone, Debug)]
pub struct ShareStateConfig {
    /// `share.coordinator.state.topic.num.partitions`
    pub partitions: i32,
    /// `share.coordinator.snapshot.update.records.per.snapshot`
    pub updates_per_snapshot: usize,
    /// `share.coordinator.write.timeout.ms`: how long a reply may wait until its records are replicated.
    pub commit_timeout: Duration,
}

/// Kafka's defaults.
impl Default for ShareStateConfig {
    fn default() -> Self {
        ShareStateConfig { partitions: 50, updates_per_snapshot: 500, commit_timeout: Duration::from_secs(5) }
    }
}
