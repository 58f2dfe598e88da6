//! DescribeLogDirsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    DescribeLogDirsResponse,
    key 35, versions 1..=5, flexible since 2
}

structs! {
    DescribeLogDirsResponse {
        /// The duration in milliseconds for which the request was throttled due to a quota violation, or zero if the
        /// request did not violate any quota.
        throttle_time_ms (with_throttle_time_ms): i32;
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16, since(3), ignorable;
        /// The log directories.
        results (with_results): Vec<DescribeLogDirsResult>;
    }

    DescribeLogDirsResult {
        /// The error code, or 0 if there was no error.
        error_code (with_error_code): i16;
        /// The absolute log directory path.
        log_dir (with_log_dir): StrBytes;
        /// The topics.
        topics (with_topics): Vec<DescribeLogDirsTopic>;
        /// The total size in bytes of the volume the log directory is in. This value does not include the size of data
        /// stored in remote storage.
        total_bytes (with_total_bytes): i64 = -1, since(4), ignorable;
        /// The usable size in bytes of the volume the log directory is in. This value does not include the size of data
        /// stored in remote storage.
        usable_bytes (with_usable_bytes): i64 = -1, since(4), ignorable;
        /// True if this log directory is cordoned.
        is_cordoned (with_is_cordoned): bool, since(5), ignorable;
    }

    DescribeLogDirsTopic {
        /// The topic name.
        name (with_name): TopicName;
        /// The partitions.
        partitions (with_partitions): Vec<DescribeLogDirsPartition>;
    }

    DescribeLogDirsPartition {
        /// The partition index.
        partition_index (with_partition_index): i32;
        /// The size of the log segments in this partition in bytes.
        partition_size (with_partition_size): i64;
        /// The lag of the log's LEO w.r.t. partition's HW (if it is the current log for the partition) or current
        /// replica's LEO (if it is the future log for the partition).
        offset_lag (with_offset_lag): i64;
        /// True if this log is created by AlterReplicaLogDirsRequest and will replace the current log of the replica in
        /// the future.
        is_future_key (with_is_future_key): bool;
    }
}
