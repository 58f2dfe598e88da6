//! The messages by which a queue gets its own topics, and is saved and restored with them. Structures are JSON.

use common::types::Uuid;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The starts of the error messages of Produce by which commands recognise back-pressure.
pub const QUEUE_FULL: &str = "the queue is full";
pub const SCHEDULE_FULL: &str = "the schedule topic is full";

/// The value of [`super::tagged::OWNER`]: the topic is to belong to this queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartClaim {
    pub queue: String,
    /// The group whose dead letters the topic takes. `None` for the delay topic.
    pub group: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QueueRequest {
    /// Records what is about to be deleted together with a queue.
    Save { queue: String, group: Option<String>, parts: Vec<String> },
    /// Gives the saved group of a restored queue its settings again.
    RestoreGroup { queue: Uuid, validate_only: bool },
}

/// The group and the topics that were deleted together with a queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SavedQueue {
    pub group: Option<SavedGroup>,
    /// Its schedules and dead-letter topics.
    pub parts: Vec<(String, Uuid)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SavedGroup {
    pub name: String,
    /// With the stored principals. Empty in a response.
    pub settings: BTreeMap<String, String>,
    /// The `PortableProgress` of each partition, in Base64.
    pub progress: BTreeMap<i32, String>,
    /// The progress ends at the oldest unfinished record, because the rest did not fit.
    pub is_cut: bool,
    pub has_dead_letters: bool,
    /// The waiting jobs that only their dead letters contain.
    pub redriven: i64,
}
