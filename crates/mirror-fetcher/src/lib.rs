//! Copies the records of mirrored partitions from their source. This is the only part of a mirror that runs for each
//! batch. `drave-mirror` assigns the partitions, and explains the terms and invariants.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod cursor;
mod error;
mod fetcher;
mod gaps;
mod status;

pub use error::{MirrorFailure, SourceError};
pub use status::{CopiedPartition, CopyStatus, GRACE_TIME};

use client::{ClusterClient, NamedPartition};
use common::quota::Throttle;
use common::seam;
use common::types::{LeaderEpoch, Uuid};
use futures_util::future::BoxFuture;
use host::LocalBroker;
use metadata::change::MirrorDefinition;
use metadata::controller::{ItemResult, MirrorEdit};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// For each broker of the source. Each takes one of its fetch sessions, and holds a response of up to 16 MiB.
const MAX_FETCHERS: usize = 4;
const MEMORY_PER_FETCHER: usize = 512 << 20;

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
        let throttle = Throttle::default().with_unlimited_debt();
        MirrorFetchers { mirror, local, throttle, outdated: Notify::new() }
    }

    /// Fetches the assigned partitions from one broker of the source, on threads of their own.
    ///
    /// A partition stays with its fetcher, and a new one joins the fetcher that has the fewest. A fetcher starts with
    /// its first partition.
    pub async fn run(self: Arc<Self>, broker: i32, mut assigned: watch::Receiver<Vec<SourceRoute>>) {
        let count = seam::transfer_threads()
            .min(config::available_memory() / MEMORY_PER_FETCHER)
            .clamp(1, MAX_FETCHERS);
        let (mut owners, mut senders, mut tasks) = (BTreeMap::new(), vec![], JoinSet::new());
        loop {
            let mut dealt = vec![vec![]; count];
            let mut routes = assigned.borrow_and_update().clone();
            routes.sort_by_key(|route| !owners.contains_key(&route.partition.place));
            let earlier: BTreeMap<NamedPartition, usize> = std::mem::take(&mut owners);
            for route in routes {
                let emptiest = || (0..count).min_by_key(|nth| dealt[*nth].len()).unwrap_or(0);
                let nth = earlier.get(&route.partition.place).copied().unwrap_or_else(emptiest);
                owners.insert(route.partition.place.clone(), nth);
                dealt[nth].push(route);
            }
            for (nth, routes) in dealt.into_iter().enumerate() {
                if nth == senders.len() && !routes.is_empty() {
                    let (sender, receiver) = watch::channel(vec![]);
                    tasks.spawn(seam::run_dedicated(
                        "mirror",
                        fetcher::run(self.clone(), broker, count as u64, receiver),
                    ));
                    senders.push(sender);
                }
                if let Some(sender) = senders.get(nth) {
                    sender.send_replace(routes);
                }
            }
            if assigned.changed().await.is_err() {
                return;
            }
        }
    }
}
