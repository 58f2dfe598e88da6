//! Settings for the topics of this broker.

use super::settings;
use crate::ReplicationFactor;
use crate::key::{Key, flag, int, long};
use std::time::Duration;

settings! {
    /// The creation and deletion of topics.
    pub struct TopicManagement {
        /// The default partition count for new topics.
        partitions: i32 = int("num.partitions").default("1").at_least(1),
        /// The default replication factor for new topics. The default is capped at the expected number of brokers.
        replication_factor: ReplicationFactor = int("default.replication.factor").default("3"),
        /// Whether a metadata request automatically creates topics that do not exist.
        auto_create: bool = flag("auto.create.topics.enable").default("true"),
        /// Whether topics can be deleted.
        can_delete: bool = flag("delete.topic.enable").default("true"),
        /// The number of deduplication ids, over all FIFO queues that a broker leads, at which it throttles senders.
        max_fifo_ids: usize = int("drave.fifo.broker.max.ids").default("4000000").at_least(10),
        /// How long a deleted topic can still be restored; 0 deletes its records immediately.
        restore_time: Duration = long("drave.topic.restore.ms").default("3600000").at_least(0),
        /// The maximum number of partitions in a DescribeTopicPartitions response.
        max_described_partitions: i32 = int("max.request.partition.size.limit").default("2000").at_least(1),
    }
}
