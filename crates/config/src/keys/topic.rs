//! Topic keys that brokers do not read.

use crate::key::{Key, flag, text};

pub(super) const KEYS: &[Key] = &[
    text("drave.queue.saved.group").internal().doc(
        "The progress and the settings of the group of a deleted queue. The deletion sets it for drave topic restore.",
    ),
    flag("preallocate").default("false").broker("log.preallocate"),
];
