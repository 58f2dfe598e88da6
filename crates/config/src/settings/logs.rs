//! Settings of the logs in the data directories.

use super::settings;
use crate::key::{Key, double, flag, int, long};
use std::time::Duration;

settings! {
    /// Recovery, retention and checkpoints.
    pub struct LogMaintenanceSettings {
        /// The number of threads per log directory that load and recover logs at startup.
        recovery_threads: usize = int("num.recovery.threads.per.data.dir").default("2").at_least(1),
        /// How often the broker checks for segments to delete.
        retention_check_interval: Duration = long("log.retention.check.interval.ms").default("300000").at_least(1),
        /// How often recovery points are checkpointed to disk.
        recovery_point_interval: Duration = int("log.flush.offset.checkpoint.interval.ms").default("60000").at_least(0),
        /// How often log start offsets are checkpointed to disk.
        log_start_interval: Duration = int("log.flush.start.offset.checkpoint.interval.ms")
            .default("60000")
            .at_least(0),
        /// How often high watermarks are checkpointed to disk.
        high_watermark_interval: Duration = long("replica.high.watermark.checkpoint.interval.ms").default("5000"),
        /// The free space reserved in each log directory for replication, consumer groups and metadata. Produce
        /// requests are rejected below this reserve; -1 means 1 GiB or 5% of the disk, whichever is less.
        min_free_bytes: i64 = long("drave.log.dirs.min.free.bytes").default("-1").at_least(-1),
        /// How long after a producer's last write to a partition its producer id expires there.
        producer_id_expiration: Duration = int("producer.id.expiration.ms")
            .default("86400000")
            .at_least(1)
            .cluster_wide(),
    }
}

settings! {
    /// The cleaner, which compacts logs.
    pub struct CleanerSettings {
        /// Whether log compaction is enabled.
        enabled: bool = flag("log.cleaner.enable").default("true"),
        /// The number of log cleaner threads. Each thread compacts one log at a time.
        threads: usize = int("log.cleaner.threads").default("1").at_least(1).cluster_wide(),
        /// The memory for deduplicating keys during compaction, divided among the cleaner threads.
        /// The default shrinks to an eighth of the available memory.
        dedupe_buffer_bytes: usize = long("log.cleaner.dedupe.buffer.size")
            .bytes()
            .default("134217728")
            .at_least(1_048_577)
            .cluster_wide(),
        /// Throttles the combined read and write rate of all cleaner threads.
        max_bytes_per_second: f64 = double("log.cleaner.io.max.bytes.per.second")
            .default("1.7976931348623157E308")
            .cluster_wide(),
        /// How long the log cleaner waits when no log needs compaction.
        backoff: Duration = long("log.cleaner.backoff.ms").default("15000").at_least(0).cluster_wide(),
    }
}

settings! {
    /// The scrubber, which finds damage in data that nobody reads.
    pub struct ScrubSettings {
        /// Whether the scrubber reads all stored data in the background to find damage. The one check after an upgrade
        /// from 0.7.0 or earlier runs regardless.
        enabled: bool = flag("drave.scrub.enable").default("true"),
        /// The time within which the scrubber checks all data. It spreads each pass over half of this time.
        interval: Duration = long("drave.scrub.interval.ms").default("604800000").at_least(100),
        /// The maximum read rate of the scrubber in each log directory.
        max_bytes_per_second: usize = long("drave.scrub.max.bytes.per.second").default("8388608").at_least(1024),
    }
}

impl CleanerSettings {
    /// Memory for the offset map of each thread.
    pub fn map_bytes(&self) -> usize {
        self.dedupe_buffer_bytes / self.threads.max(1)
    }
}
