//! The topic configuration that the log uses.

use std::time::Duration;

use crate::producers::Expired;
use crate::time::Wall;

/// Named after Kafka's topic keys. `None` means no limit, which Kafka writes as -1. May change at run time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// Maximum size of a segment, and therefore of an append.
    pub segment_bytes: u32,
    pub segment_ms: u64,
    /// Maximum jitter subtracted from `segment_ms`, so that not all segments roll at once.
    pub segment_jitter_ms: u64,
    /// Log bytes between two index entries.
    pub index_interval_bytes: u32,
    /// Maximum size of an offset index. A full index closes its segment.
    pub segment_index_bytes: u32,
    /// Minimum log bytes between two points from which recovery can resume. It has no topic key.
    pub resume_interval_bytes: u64,
    pub retention_ms: Option<u64>,
    pub retention_bytes: Option<u64>,
    /// `remote.storage.enable`: records before the first segment are in object storage. The two retention limits then
    /// apply to the local copies of uploaded records, and leave the log start offset unchanged.
    pub is_tiered: bool,
    /// `cleanup.policy` contains `delete`. Otherwise only records below the log start offset are removed.
    pub delete: bool,
    /// `cleanup.policy` contains `compact`.
    pub compact: bool,
    /// Time for which compaction keeps tombstones and transaction markers after it has first seen them without older
    /// records.
    pub delete_retention_ms: u64,
    /// Delay before removed files are unlinked, for readers that are about to open them.
    pub file_delete_delay_ms: u64,
    /// Expiry of the state of producers without an open transaction (`producer.id.expiration.ms`).
    pub producer_id_expiration_ms: u64,
}

impl LogConfig {
    pub const RESUME_INTERVAL_BYTES: u64 = 8 << 20;

    /// Whether `retention.ms` has passed for a segment whose newest record has this time, in milliseconds.
    pub(crate) fn has_expired(&self, newest: i64, now: Wall) -> bool {
        let limit = self.retention_ms.filter(|_| self.delete);
        limit.is_some_and(|limit| now.unix_ms().saturating_sub(newest) > limit as i64)
    }

    /// The producers that have expired at `now` according to their timestamps, except for the `spared` last ones.
    pub(crate) fn expired_producers(&self, now: Wall, spared: usize) -> Expired {
        Expired::UpTo {
            timestamp: now.unix_ms().saturating_sub_unsigned(self.producer_id_expiration_ms),
            spared,
        }
    }
}

impl Default for LogConfig {
    /// Kafka's defaults.
    fn default() -> LogConfig {
        const DAY_MS: u64 = Duration::from_secs(24 * 60 * 60).as_millis() as u64;
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * DAY_MS,
            segment_jitter_ms: 0,
            index_interval_bytes: 4096,
            segment_index_bytes: 10 << 20,
            resume_interval_bytes: LogConfig::RESUME_INTERVAL_BYTES,
            retention_ms: Some(7 * DAY_MS),
            retention_bytes: None,
            is_tiered: false,
            delete: true,
            compact: false,
            delete_retention_ms: DAY_MS,
            file_delete_delay_ms: 60_000,
            producer_id_expiration_ms: DAY_MS,
        }
    }
}
