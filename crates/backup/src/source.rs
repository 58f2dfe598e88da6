//! Resolves `--from`, which is a store id, the URL of a store, or that of a cluster's directory in one.

use super::BackupServices;
use super::error::{BackupError, BackupResult};
use std::sync::Arc;
use storage::kafka_uuid;
use tiered::RemoteStore;

pub(super) struct BackupSource {
    pub store: Arc<RemoteStore>,
    /// The store id, if the user has named one.
    pub cluster: Option<String>,
}

impl BackupSource {
    pub async fn open(services: BackupServices<'_>, from: Option<&str>) -> BackupResult<BackupSource> {
        let Some(url) = from.filter(|from| from.contains(':')).map(|url| url.trim_end_matches('/')) else {
            let store = services.tiering.store().cloned().ok_or(BackupError::NoStore)?;
            return Ok(BackupSource { store, cluster: from.map(str::to_owned) });
        };
        if let Some((parent, name)) = url.rsplit_once('/')
            && let Some(id) = kafka_uuid::decode(name)
            && let Ok(store) = store_at(services, parent)
            && store.of_cluster(id).backup_numbers().await.is_ok_and(|numbers| !numbers.is_empty())
        {
            return Ok(BackupSource { store, cluster: Some(name.into()) });
        }
        Ok(BackupSource { store: store_at(services, url)?, cluster: None })
    }
}

fn store_at(services: BackupServices<'_>, url: &str) -> BackupResult<Arc<RemoteStore>> {
    let settings = &services.broker.config.remote_storage;
    let is_own = settings.url.as_ref().is_some_and(|own| own.trim_end_matches('/') == url);
    match services.tiering.store().cloned().filter(|_| is_own) {
        Some(own) => Ok(own),
        None => RemoteStore::open_for_reading(url, settings).map_err(BackupError::InvalidSource),
    }
}
