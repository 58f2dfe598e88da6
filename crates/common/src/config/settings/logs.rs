//! Settings of the logs in the data directories.

use super::settings;
use crate::config::key::{Key, double, flag, int, long};
use std::time::Duration;

settings! {
    /// Recovery, retention and checkpoints.
    pub struct LogMaintenanceSettings {
        /// The number of threads per data directory that open and recover logs at the start.
        recovery_threads: usize = int("num.recovery.threads.per.data.dir").default("2").at_least(1),
        /// The time between two checks for segments to delete.
        retention_check_interval: Duration = long("log.retention.check.interval.ms").default("300000").at_least(1),
        /// The time between two writes of the recovery points to disk.
        recovery_point_interval: Duration = int("log.flush.offset.checkpoint.interval.ms").default("60000").at_least(0),
        /// The time between two writes of the log start offsets to disk.
        log_start_interval: Duration = int("log.flush.start.offset.checkpoint.interval.ms")
            .default("60000")
            .at_least(0),
        /// The time between two writes of the high watermarks to disk.
        high_watermark_interval: Duration = long("replica.high.watermark.checkpoint.interval.ms").default("5000"),
        /// The bytes of each log directory that records of clients leave free, for replication, consumer groups and
        /// metadata; -1 means 1 GiB or 5 % of the disk, whichever is less.
        min_free_bytes: i64 = long("drave.log.dirs.min.free.bytes").default("-1").at_least(-1),
        /// The time without a write after which a partition forgets a producer id.
        producer_id_expiration: Duration = int("producer.id.expiration.ms")
            .default("86400000")
            .at_least(1)
            .cluster_wide(),
    }
}

settings! {
    /// The cleaner, which compacts logs.
    pub struct CleanerSettings {
        /// Whether compacted topics are compacted.
        enabled: bool = flag("log.cleaner.enable").default("true"),
        /// The number of logs that are compacted at the same time.
        threads: usize = int("log.cleaner.threads").default("1").at_least(1).cluster_wide(),
        /// The memory for the keys of the logs in compaction, for all cleaner threads together.
        dedupe_buffer_bytes: usize = long("log.cleaner.dedupe.buffer.size")
            .default("134217728")
            .at_least(1_048_577)
            .cluster_wide(),
        /// The limit for reads and writes of all cleaner threads together.
        max_bytes_per_second: f64 = double("log.cleaner.io.max.bytes.per.second")
            .default("1.7976931348623157E308")
            .cluster_wide(),
        /// The pause of the cleaner when no log needs compaction.
        backoff: Duration = long("log.cleaner.backoff.ms").default("15000").at_least(0).cluster_wide(),
    }
}

impl CleanerSettings {
    /// Memory for the offset map of each thread.
    pub fn map_bytes(&self) -> usize {
        self.dedupe_buffer_bytes / self.threads.max(1)
    }
}
