//! Values that successive requests share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// A value that nobody has used for some time, by default a minute, is dropped by a later request.
pub(crate) struct RecentValues<K, V>(Mutex<Table<K, V>>);

struct Table<K, V> {
    /// Each with its last use.
    values: BTreeMap<K, (Arc<V>, Instant)>,
    swept: Instant,
    max_idle: Duration,
}

impl<K: Ord, V> RecentValues<K, V> {
    pub fn new() -> Self {
        RecentValues::kept_for(SWEEP_INTERVAL)
    }

    pub(crate) fn kept_for(max_idle: Duration) -> Self {
        RecentValues(Mutex::new(Table { values: BTreeMap::new(), swept: Instant::now(), max_idle }))
    }

    pub(crate) fn get_or(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let (mut table, now) = (self.0.lock(), Instant::now());
        if now - table.swept >= SWEEP_INTERVAL {
            let max_idle = table.max_idle;
            table.values.retain(|_, (_, used)| now - *used < max_idle);
            table.swept = now;
        }
        let (value, used) = table.values.entry(key).or_insert_with(|| (Arc::new(create()), now));
        *used = now;
        value.clone()
    }
}
