//! Settings of replication.

use super::settings;
use crate::key::{Key, int, long};
use std::time::Duration;

settings! {
    /// Fetching from leaders, and the time until a slow follower leaves the ISR.
    pub struct ReplicationSettings {
        /// The number of replica fetchers per source broker and pair of log directories. A local log directory has up
        /// to four threads for each, or as many as the machine has cores.
        fetchers: usize = int("num.replica.fetchers").default("1").at_least(1),
        /// How long a follower can lag behind the leader before it is removed from the in-sync replicas (ISR).
        /// Unless this is set explicitly, a follower that is receiving records can lag for up to 30 s.
        lag_time_max: Duration = long("replica.lag.time.max.ms").default("1500"),
        /// The maximum bytes per partition in a follower fetch. The first batch is returned even if it is larger.
        fetch_max_bytes: i32 = int("replica.fetch.max.bytes").default("1048576").at_least(0),
        /// The minimum number of bytes that a follower's fetch request waits for.
        fetch_min_bytes: i32 = int("replica.fetch.min.bytes").default("1"),
        /// The maximum time that a follower's fetch request waits for data.
        fetch_wait_max: Duration = int("replica.fetch.wait.max.ms").default("500"),
        /// The maximum size of a fetch response to a follower.
        fetch_response_max_bytes: i32 = int("replica.fetch.response.max.bytes").default("10485760").at_least(0),
        /// The maximum backoff before a follower retries a partition after a fetch error.
        fetch_backoff_max: Duration = int("replica.fetch.backoff.ms").default("1000").at_least(0),
    }
}

settings! {
    /// Limits for throttled replicas.
    pub struct ThrottledRates {
        /// The maximum bytes per second that this broker sends to throttled out-of-sync replicas.
        leader: i64 = long("leader.replication.throttled.rate")
            .bytes_per_second()
            .default("9223372036854775807")
            .at_least(0)
            .cluster_wide()
            .internal(),
        /// The maximum bytes per second that this broker fetches for throttled out-of-sync replicas.
        follower: i64 = long("follower.replication.throttled.rate")
            .bytes_per_second()
            .default("9223372036854775807")
            .at_least(0)
            .cluster_wide()
            .internal(),
        /// The maximum bytes per second for moving replicas between this broker's log directories.
        log_dir_moves: i64 = long("replica.alter.log.dirs.io.max.bytes.per.second")
            .default("9223372036854775807")
            .at_least(0)
            .cluster_wide()
            .internal(),
    }
}
