//! Topic keys without effect here.

use crate::key::{Key, flag};

pub(super) const KEYS: &[Key] = &[flag("preallocate").default("false").broker("log.preallocate")];
