//! Settings for automatic balancing.

use super::settings;
use crate::key::{Key, flag, int, long};
use std::time::Duration;

settings! {
    /// The balancer uses those of the running broker with the lowest id. The throttle applies on each broker.
    pub struct BalancerSettings {
        /// Whether the cluster moves replicas and leaders by itself: onto new nodes, off drained and lost nodes and
        /// full disks, and to even out the load.
        is_enabled: bool = flag("drave.balancer.enable").default("false").cluster_wide(),
        /// How often the balancer checks the cluster. An uneven load must last for ten checks before anything moves.
        interval: Duration = long("drave.balancer.interval.ms").default("30000").between(100, 86_400_000).cluster_wide(),
        /// How long a node may be unavailable before the balancer rebuilds its replicas elsewhere; -1 means never.
        node_timeout: Option<Duration> = long("drave.balancer.node.timeout.ms")
            .default("1800000")
            .at_least(-1)
            .cluster_wide(),
        /// The disk usage above which replicas are moved off a node.
        max_disk_percent: i32 = int("drave.balancer.disk.max.percent").default("80").between(20, 95).cluster_wide(),
        /// The maximum number of partitions that the balancer moves at a time.
        max_moves: usize = int("drave.balancer.max.moves").default("4").between(1, 100).cluster_wide(),
        /// The rate at which each broker copies existing records for the balancer.
        max_bytes_per_second: i64 = long("drave.balancer.max.bytes.per.second")
            .default("20971520")
            .at_least(65_536)
            .cluster_wide(),
    }
}
