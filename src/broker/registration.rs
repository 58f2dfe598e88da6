//! The registration of this process as a broker. It is fenced until it is ready to serve.

use super::components::{Advertised, BrokerComponents};
use super::error::{BrokerError, MetadataRuntimeError};
use super::metadata_runtime::MetadataRuntime;
use common::retries::RetryBackoff;
use common::seam;
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Uuid};
use metadata::controller::{Command, FenceBroker, RegisterBroker};
use metadata::{Metadata, MetadataImage, features};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Longest wait until the controller has fenced the previous process of this broker.
const PREDECESSOR_TIMEOUT: Duration = Duration::from_secs(30);
/// Between two attempts to send a command to the controller.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
pub struct Registration {
    /// Differs for each process.
    pub incarnation: Uuid,
    pub epoch: BrokerEpoch,
}

/// Registers this process with the controller. `intact` are the directories that have kept all committed records since
/// their broker epoch.
pub async fn register(
    components: &BrokerComponents,
    metadata: &MetadataRuntime,
    listeners: Advertised,
    intact: Vec<(Uuid, BrokerEpoch)>,
) -> Result<Registration, BrokerError> {
    let directories: Vec<Uuid> = components.dirs.all().iter().map(|dir| dir.id()).collect();
    let is_intact = |directory: &Uuid| intact.iter().any(|(id, _)| id == directory);
    let unclean: Vec<Uuid> = directories.iter().copied().filter(|id| !is_intact(id)).collect();
    let id = components.config.node_id;
    let incarnation = Uuid::new_v4();
    let command = RegisterBroker {
        id,
        incarnation,
        listeners,
        rack: components.config.rack.clone(),
        directories,
        features: features::supported(),
        boot_id: seam::boot_id(),
        start: unclean.into(),
        directory_epochs: intact,
        copied_directories: copied_directories(components)?,
    };
    let deadline = Instant::now() + PREDECESSOR_TIMEOUT;
    let (mut images, mut backoff) = (metadata.metadata().watch(), RetryBackoff::new(RETRY_INTERVAL));
    // The command is idempotent.
    loop {
        images.mark_unchanged();
        match metadata.metadata().submit(command.clone()).await {
            Err(ErrorCode::DuplicateBrokerRegistration) if metadata.is_sole_voter() => {
                fence_predecessor(components, metadata).await?;
            }
            // The previous process ended a moment ago, and is not fenced yet.
            Err(ErrorCode::DuplicateBrokerRegistration) if Instant::now() < deadline => {
                backoff.wait_unless(images.changed()).await;
            }
            Err(ErrorCode::DuplicateBrokerRegistration) => return Err(BrokerError::SameId(id)),
            Err(ErrorCode::NotController | ErrorCode::RequestTimedOut) => {
                let errors = metadata.handles().client.last_errors();
                tracing::info!("registration is waiting for a controller{errors}");
                sleep(RETRY_INTERVAL).await;
            }
            Err(ErrorCode::UnsupportedVersion) => return Err(BrokerError::OldRelease),
            Err(code) => return Err(BrokerError::Refused(code)),
            Ok(epoch) => return Ok(Registration { incarnation, epoch }),
        }
    }
}

fn copied_directories(components: &BrokerComponents) -> Result<Vec<Uuid>, BrokerError> {
    let mut copied = vec![];
    for dir in components.dirs.all() {
        match dir.is_copy() {
            Ok(true) => copied.push(dir.id()),
            Err(error) if dir.is_online() => return Err(error.into()),
            Ok(false) | Err(_) => {}
        }
    }
    Ok(copied)
}

/// Fences the previous process of this broker. A sole voter has to do this itself. The process is known to have ended,
/// because this one holds the lock of the only metadata log.
async fn fence_predecessor(
    components: &BrokerComponents,
    metadata: &MetadataRuntime,
) -> Result<(), BrokerError> {
    let metadata = metadata.metadata();
    let id = components.config.node_id;
    let Some(epoch) = metadata.image().brokers.get(id).map(|previous| previous.epoch) else { return Ok(()) };
    metadata.submit(FenceBroker { id, epoch }).await.map_err(BrokerError::Refused)
}

/// `command` must be idempotent.
pub(crate) async fn submit_until_decided<C: Command>(
    metadata: &Metadata,
    command: C,
) -> Result<C::Answer, ErrorCode> {
    loop {
        match metadata.submit(command.clone()).await {
            Err(ErrorCode::NotController | ErrorCode::RequestTimedOut) => sleep(RETRY_INTERVAL).await,
            decided => return decided,
        }
    }
}

impl Registration {
    /// Returns once this process is no longer the registered broker `id`, with the reason.
    pub async fn lost(self, metadata: Metadata, id: BrokerId) -> BrokerError {
        let is_mine = |image: &Arc<MetadataImage>| {
            image.brokers.get(id).is_some_and(|broker| broker.incarnation == self.incarnation)
        };
        let mut images = metadata.watch();
        let successor =
            images.wait_for(|image| !is_mine(image)).await.map(|image| image.brokers.get(id).cloned());
        match successor {
            Ok(Some(broker)) if broker.is_revoked() => MetadataRuntimeError::Restored.into(),
            Ok(Some(_)) => BrokerError::Replaced(id),
            Ok(None) => BrokerError::Unregistered(id),
            Err(_) => std::future::pending().await,
        }
    }
}
