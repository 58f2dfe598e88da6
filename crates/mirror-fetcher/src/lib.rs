//! Copies the records of mirrored partitions from their source. This is the only part of a mirror that runs for each
//! batch, so it is optimised for speed. `drave-mirror` assigns the partitions, and explains the terms and invariants.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod cursor;
mod error;
mod fetcher;
mod gaps;
mod status;

pub use error::{MirrorFailure, SourceError};
pub use status::{CopiedPartition, CopyStatus, GRACE_TIME};

use client::ClusterClient;
use common::quota::Throttle;
use common::seam;
use common::types::{LeaderEpoch, Uuid};
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use metadata::change::MirrorDefinition;
use metadata::controller::{ItemResult, MirrorEdit};
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// The mirror for which fetchers work.
pub trait FetchingMirror: Send + Sync {
    fn definition(&self) -> Result<Arc<MirrorDefinition>, MirrorFailure>;

    /// Reuses `known`, or connects to the source.
    fn connect(&self, known: Option<ClusterClient>) -> BoxFuture<'_, Result<ClusterClient, MirrorFailure>>;

    /// Stores the edits in the metadata, and returns the outcome of each.
    fn edit(&self, edits: Vec<MirrorEdit>) -> BoxFuture<'_, Result<Vec<ItemResult<()>>, MirrorFailure>>;
}

#[derive(Clone)]
pub struct SourceRoute {
    pub partition: Arc<CopiedPartition>,
    pub topic_id: Uuid,
    pub leader_epoch: LeaderEpoch,
}

/// Shared by the fetchers of a mirror.
pub struct MirrorFetchers {
    mirror: Arc<dyn FetchingMirror>,
    local: LocalBroker,
    throttle: Throttle,
    /// A fetch has failed, so the routes may have changed.
    pub outdated: Notify,
}

impl MirrorFetchers {
    pub fn new(mirror: Arc<dyn FetchingMirror>, local: LocalBroker) -> MirrorFetchers {
        MirrorFetchers { mirror, local, throttle: Throttle::default(), outdated: Notify::new() }
    }

    /// Fetches the assigned partitions from one broker of the source, on a thread of its own.
    pub fn run(
        self: Arc<Self>,
        broker: i32,
        assigned: watch::Receiver<Vec<SourceRoute>>,
    ) -> BoxFuture<'static, ()> {
        seam::run_dedicated("mirror", fetcher::run(self, broker, assigned)).boxed()
    }
}
