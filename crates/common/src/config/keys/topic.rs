//! Topic keys without effect here.

use crate::config::key::{Key, flag, long};

pub(super) const KEYS: &[Key] = &[
    long("local.retention.bytes").default("-2").at_least(-2).broker("log.local.retention.bytes"),
    long("local.retention.ms").default("-2").at_least(-2).broker("log.local.retention.ms"),
    flag("preallocate").default("false").broker("log.preallocate"),
    flag("remote.log.copy.disable").default("false"),
    flag("remote.log.delete.on.disable").default("false"),
    flag("remote.storage.enable").default("false"),
];
