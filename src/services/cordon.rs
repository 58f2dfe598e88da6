//! Tells the controller which log directories `cordoned.log.dirs` names (KIP-1066). Only this broker knows their ids.

use common::retries::RetryBackoff;
use common::types::{BrokerEpoch, ErrorCode, Uuid};
use config::{BrokerConfig, CORDONED_LOG_DIRS};
use metadata::controller::CordonDirectories;
use metadata::image::ConfigResource;
use metadata::{Metadata, MetadataImage};
use std::sync::Arc;
use std::time::Duration;
use storage::dirs::LogDirs;
use tokio::time::timeout;

/// Longest wait for the controller. The report is repeated after it too.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(5);

fn configured(image: &MetadataImage, config: &BrokerConfig, dirs: &LogDirs) -> Vec<Uuid> {
    let dynamic = image.configs.get(&ConfigResource::broker(config.node_id), CORDONED_LOG_DIRS);
    let paths = config.cordoned_dirs(dynamic);
    let named = dirs.all().iter().filter(|dir| paths.iter().any(|path| path.as_path() == dir.path()));
    named.map(|dir| dir.id()).collect()
}

/// The cordoned directories, if the metadata has others.
fn unpublished(image: &MetadataImage, config: &BrokerConfig, dirs: &LogDirs) -> Option<Vec<Uuid>> {
    let wanted = configured(image, config, dirs);
    (image.brokers.cordoned_dirs(config.node_id) != wanted).then_some(wanted)
}

pub async fn publish(metadata: Metadata, config: Arc<BrokerConfig>, dirs: Arc<LogDirs>, epoch: BrokerEpoch) {
    let mut images = metadata.watch();
    let mut backoff = RetryBackoff::new(Duration::from_millis(200));
    loop {
        let image = images.borrow_and_update().clone();
        if let Some(directories) = unpublished(&image, &config, &dirs) {
            let count = directories.len();
            match metadata.submit(CordonDirectories { id: config.node_id, epoch, directories }).await {
                Ok(()) => tracing::info!(count, "the cordoned log directories have changed"),
                // Another process is the registered broker.
                Err(ErrorCode::StaleBrokerEpoch) => return,
                Err(code) => {
                    tracing::warn!(%code, "failed to report the cordoned log directories to the controller; retrying");
                    backoff.wait().await;
                    continue;
                }
            }
        }
        if images.changed().await.is_err() {
            return;
        }
        backoff.restart();
    }
}

/// Waits until the placement of replicas follows the present setting.
pub async fn published(metadata: &Metadata, config: &BrokerConfig, dirs: &LogDirs) {
    let mut images = metadata.watch();
    let _ =
        timeout(PUBLISH_TIMEOUT, images.wait_for(|image| unpublished(image, config, dirs).is_none())).await;
}
