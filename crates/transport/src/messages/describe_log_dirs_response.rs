//! DescribeLogDirsResponse. Written by `generate.py` from Kafka's schema; changes belong there.

use super::schema::*;

response! {
    DescribeLogDirsResponse,
    key 35, versions 1..=5, flexible since 2
}

structs! {
    DescribeLogDirsResponse {
        throttle_time_ms (with_throttle_time_ms): i32;
        error_code (with_error_code): i16, since(3), ignorable;
        results (with_results): Vec<DescribeLogDirsResult>;
    }

    DescribeLogDirsResult {
        error_code (with_error_code): i16;
        log_dir (with_log_dir): StrBytes;
        topics (with_topics): Vec<DescribeLogDirsTopic>;
        total_bytes (with_total_bytes): i64 = -1, since(4), ignorable;
        usable_bytes (with_usable_bytes): i64 = -1, since(4), ignorable;
        is_cordoned (with_is_cordoned): bool, since(5), ignorable;
    }

    DescribeLogDirsTopic {
        name (with_name): TopicName;
        partitions (with_partitions): Vec<DescribeLogDirsPartition>;
    }

    DescribeLogDirsPartition {
        partition_index (with_partition_index): i32;
        partition_size (with_partition_size): i64;
        offset_lag (with_offset_lag): i64;
        is_future_key (with_is_future_key): bool;
    }
}
