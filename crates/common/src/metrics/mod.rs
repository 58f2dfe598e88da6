//! Counters and histograms that requests update without a lock. `monitoring` reads them.

mod connections;
mod histogram;
mod log_throttle;
mod reasons;
mod recent_traffic;
mod requests;
mod topics;

pub use connections::{CONNECTIONS, ConnectionGroup, ConnectionMetrics, ConnectionTotals, CountedConnection};
pub use histogram::{DurationHistogram, Durations};
pub use log_throttle::{LogThrottle, RepeatedWarning};
pub use recent_traffic::RecentTraffic;
pub use requests::{ApiTimes, ParkedTimer, REQUESTS, RequestKind, RequestMetrics, RequestTimer};
pub use topics::{TopicCount, TopicCounters, TopicCounts, TopicTraffic};

use std::sync::atomic::AtomicU64;

/// The commits of metadata entries that this process decided on as the active controller.
pub static METADATA_COMMITS: DurationHistogram = DurationHistogram::new();

/// Partitions for which it elected a leader that may lack acknowledged records.
pub static UNCLEAN_ELECTIONS: AtomicU64 = AtomicU64::new(0);

/// The waits of requests for memory: see `queued.max.request.bytes`.
pub static MEMORY_WAITS: DurationHistogram = DurationHistogram::new();

/// The syncs of log files in this process.
pub static LOG_FLUSHES: DurationHistogram = DurationHistogram::new();
