//! The environment of this node's controller.

use super::controller::Policy;
use common::seam::Clock;
use common::types::{BrokerId, Uuid};

/// The inputs of decisions that do not come from the metadata.
pub struct ControllerEnv {
    /// This node.
    pub node: BrokerId,
    pub policy: Policy,
    pub clock: Clock,
    /// Generates ids that were never used before.
    pub fresh_id: Box<dyn FnMut() -> Uuid + Send>,
}
