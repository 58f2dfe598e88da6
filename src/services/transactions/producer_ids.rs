//! Producer ids for idempotent producers, from a block that the controller allocated to this broker.

use common::types::{BrokerId, ErrorCode};
use metadata::Metadata;
use metadata::controller::AllocateProducerIds;
use std::ops::Range;
use tokio::sync::Mutex;

/// The unused ids of this broker's newest block. Locked during an allocation, so that waiting requests share one block.
#[derive(Debug, Default)]
pub struct ProducerIdBlock(Mutex<Range<i64>>);

impl ProducerIdBlock {
    /// An id that no producer of this cluster ever had.
    pub async fn next(&self, broker: BrokerId, metadata: &Metadata) -> Result<i64, ErrorCode> {
        let mut block = self.0.lock().await;
        if let Some(id) = block.next() {
            return Ok(id);
        }
        let image = metadata.image();
        let broker_epoch = image.brokers.get(broker).ok_or(ErrorCode::CoordinatorNotAvailable)?.epoch;
        let ids = metadata.submit(AllocateProducerIds { broker, broker_epoch }).await;
        let ids = ids.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        *block = ids.first..ids.first + i64::from(ids.count);
        block.next().ok_or(ErrorCode::UnknownServerError)
    }
}
