//! Values that successive requests share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

const MAX_IDLE: Duration = Duration::from_secs(60);

/// A value that nobody has used for a minute is dropped by a later request.
pub struct RecentValues<K, V>(Mutex<Table<K, V>>);

struct Table<K, V> {
    /// Each with its last use.
    values: BTreeMap<K, (Arc<V>, Instant)>,
    swept: Instant,
}

impl<K: Ord, V> RecentValues<K, V> {
    pub fn new() -> Self {
        RecentValues(Mutex::new(Table { values: BTreeMap::new(), swept: Instant::now() }))
    }

    pub fn get_or(&self, key: K, create: impl FnOnce() -> V) -> Arc<V> {
        let (mut table, now) = (self.0.lock(), Instant::now());
        if now - table.swept >= MAX_IDLE {
            table.values.retain(|_, (_, used)| now - *used < MAX_IDLE);
            table.swept = now;
        }
        let (value, used) = table.values.entry(key).or_insert_with(|| (Arc::new(create()), now));
        *used = now;
        value.clone()
    }
}
