//! Settings of replication.

use super::settings;
use crate::config::key::{Key, int, long};
use std::time::Duration;

settings! {
    /// Fetching from leaders, and the time until a slow follower leaves the ISR.
    pub struct ReplicationSettings {
        /// The number of threads with which a follower fetches from each leader into each data directory.
        fetchers: usize = int("num.replica.fetchers").default("1").at_least(1),
        /// The time after which a follower that has not caught up leaves the in-sync replicas.
        lag_time_max: Duration = long("replica.lag.time.max.ms").default("1500"),
        /// The bytes that a follower fetches of one partition at a time; only the first batch may exceed it.
        fetch_max_bytes: i32 = int("replica.fetch.max.bytes").default("1048576").at_least(0),
        /// The bytes for which the fetch request of a follower waits.
        fetch_min_bytes: i32 = int("replica.fetch.min.bytes").default("1"),
        /// The longest time that the fetch request of a follower waits.
        fetch_wait_max: Duration = int("replica.fetch.wait.max.ms").default("500"),
        /// The largest fetch response to a follower.
        fetch_response_max_bytes: i32 = int("replica.fetch.response.max.bytes").default("10485760").at_least(0),
        /// The longest pause before a follower fetches a partition again after an error.
        fetch_backoff_max: Duration = int("replica.fetch.backoff.ms").default("1000").at_least(0),
    }
}

settings! {
    /// Limits for throttled replicas.
    pub struct ThrottledRates {
        /// The bytes per second that this broker sends to throttled replicas that are not in sync.
        leader: i64 = long("leader.replication.throttled.rate")
            .default("9223372036854775807")
            .at_least(0)
            .cluster_wide()
            .internal(),
        /// The bytes per second that this broker fetches for throttled replicas that are not in sync.
        follower: i64 = long("follower.replication.throttled.rate")
            .default("9223372036854775807")
            .at_least(0)
            .cluster_wide()
            .internal(),
        /// The bytes per second that this broker copies to move replicas between its log directories.
        log_dir_moves: i64 = long("replica.alter.log.dirs.io.max.bytes.per.second")
            .default("9223372036854775807")
            .at_least(0)
            .cluster_wide()
            .internal(),
    }
}
