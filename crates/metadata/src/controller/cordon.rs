//! Cordoned log directories keep their replicas, and receive no new ones (KIP-1066).

use super::{ApiError, Command, Decision, Inputs, ItemResult, check_epoch};
use crate::change::{Change, DirectoriesCordoned};
use crate::image::{Brokers, MetadataImage};
use common::types::{BrokerEpoch, BrokerId, ErrorCode, Uuid};
use serde::{Deserialize, Serialize};

/// Replaces the cordoned directories of a broker. The setting names paths, whose ids only that broker knows.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CordonDirectories {
    pub id: BrokerId,
    pub epoch: BrokerEpoch,
    pub directories: Vec<Uuid>,
}

impl Command for CordonDirectories {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.id, self.epoch)?;
        if image.brokers.cordoned_dirs(self.id) == self.directories {
            return Ok((vec![], ()));
        }
        let cordoned = DirectoriesCordoned { broker: self.id, directories: self.directories.clone() };
        Ok((vec![Change::DirectoriesCordoned(cordoned)], ()))
    }
}

/// Checks the brokers that would receive a new replica of the partition `index`.
pub(super) fn check_uncordoned(index: i32, added: &[BrokerId], brokers: &Brokers) -> ItemResult<()> {
    let Some(id) = added.iter().find(|id| brokers.is_cordoned(**id)) else { return Ok(()) };
    let message = format!(
        "Partition {index} is assigned to broker {id}, but all its log directories are cordoned: choose \
         another broker, or change its cordoned.log.dirs."
    );
    Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message))
}
