//! Runs fsync on threads that may block, one at a time for each partition.

use super::replica::Replica;
use common::seam;
use std::sync::Arc;

/// Syncs `replica` in the background. Call it only if [`Replica::request_flush`] returned true.
pub(super) fn flush_soon(replica: Arc<Replica>) {
    seam::blocking(move || replica.flush());
}
