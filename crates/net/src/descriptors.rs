//! The budget of file descriptors: clients get only those that logs and other nodes do not need.
//!
//! | share | use |
//! |---|---|
//! | 1/4 | log files, which take up to 1/2 while clients leave them room |
//! | 1/16, at least 96 | outgoing connections, HTTP, checkpoints, the metadata log |
//! | 1/32, at least 32 | connections of other nodes, once the rest is used up |
//! | 1/64, 16 to 256 | surplus connections, until their first request shows whether they belong to a node |
//! | the rest | any connection |

use rustix::process::{Resource, getrlimit, setrlimit};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use storage::files::FileCache;
use storage::sync::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// A node must be usable even if the reserves exceed its limit.
const MIN_CONNECTIONS: usize = 16;
const MIN_SURPLUS_PER_LISTENER: usize = 4;

/// Shared by all listeners of a node. The default has no limit.
#[derive(Debug)]
pub struct DescriptorBudget {
    descriptors: usize,
    max_connections: usize,
    pub(super) surplus_per_listener: usize,
    for_nodes: Arc<Semaphore>,
    files: Option<Arc<FileCache>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    connections: usize,
    per_address: HashMap<IpAddr, usize>,
    rejected: u64,
    last_rejection: Option<Instant>,
}

/// The state of a [`DescriptorBudget`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ConnectionUsage {
    /// The open file limit of the process.
    pub descriptors: usize,
    pub connections: usize,
    pub max_connections: usize,
    /// Connections that were closed for lack of descriptors.
    pub rejected: u64,
    pub since_rejection: Option<Duration>,
}

/// The descriptor of a connection within the limit, returned on drop.
#[derive(Debug)]
pub(super) struct ConnectionDescriptor {
    budget: Arc<DescriptorBudget>,
    address: IpAddr,
}

impl Default for DescriptorBudget {
    fn default() -> DescriptorBudget {
        DescriptorBudget::new(usize::MAX, 1)
    }
}

impl DescriptorBudget {
    /// `descriptors` is the open file limit of the process.
    pub fn new(descriptors: usize, listeners: usize) -> DescriptorBudget {
        let for_process = (descriptors / 16).max(96);
        let for_nodes = (descriptors / 32).max(32);
        let surplus = (descriptors / 64).clamp(16, 256);
        let surplus_per_listener = (surplus / listeners.max(1)).max(MIN_SURPLUS_PER_LISTENER);
        let reserved = descriptors / 4 + for_process + for_nodes + surplus_per_listener * listeners;
        DescriptorBudget {
            descriptors,
            max_connections: descriptors.saturating_sub(reserved).max(MIN_CONNECTIONS),
            surplus_per_listener,
            for_nodes: Arc::new(Semaphore::new(for_nodes)),
            files: None,
            state: Mutex::default(),
        }
    }

    /// Controls the capacity of the cache of log files from now on.
    #[must_use]
    pub fn with_files(self, files: Arc<FileCache>) -> DescriptorBudget {
        files.set_capacity(self.max_files(0));
        DescriptorBudget { files: Some(files), ..self }
    }

    pub fn usage(&self) -> ConnectionUsage {
        let state = self.state.lock();
        ConnectionUsage {
            descriptors: self.descriptors,
            connections: state.connections,
            max_connections: self.max_connections,
            rejected: state.rejected,
            since_rejection: state.last_rejection.map(|time| time.elapsed()),
        }
    }

    /// The address with the most connections, and their number.
    pub fn busiest_address(&self) -> Option<(IpAddr, usize)> {
        let state = self.state.lock();
        let counts = state.per_address.iter().map(|(address, count)| (*address, *count));
        counts.max_by_key(|(address, count)| (*count, *address))
    }

    /// `None` at the limit.
    pub(super) fn take(self: &Arc<Self>, address: IpAddr) -> Option<ConnectionDescriptor> {
        let held = self.files.as_ref().map_or(0, |files| files.held_files());
        let mut state = self.state.lock();
        let before = state.connections;
        // Files that await a sync cannot make room.
        if before == self.max_connections || before >= MIN_CONNECTIONS && held > self.max_files(before + 1) {
            return None;
        }
        state.connections += 1;
        *state.per_address.entry(address).or_default() += 1;
        drop(state);
        self.resize_file_cache(before, before + 1);
        Some(ConnectionDescriptor { budget: self.clone(), address })
    }

    pub(super) fn take_for_node(&self) -> Option<OwnedSemaphorePermit> {
        self.for_nodes.clone().try_acquire_owned().ok()
    }

    pub(super) fn count_rejection(&self) {
        let mut state = self.state.lock();
        state.rejected += 1;
        state.last_rejection = Some(Instant::now());
    }

    fn max_files(&self, connections: usize) -> usize {
        (self.descriptors / 4 + (self.max_connections - connections)).min(self.descriptors / 2)
    }

    /// Follows a change in the number of connections. It may close a file, so the budget must not be locked. Concurrent
    /// calls can leave the capacity off by a few files, which the reserves cover.
    fn resize_file_cache(&self, before: usize, after: usize) {
        if let Some(files) = &self.files
            && self.max_files(before) != self.max_files(after)
        {
            let connections = self.state.lock().connections;
            files.set_capacity(self.max_files(connections));
        }
    }
}

impl Drop for ConnectionDescriptor {
    fn drop(&mut self) {
        let mut state = self.budget.state.lock();
        let before = state.connections;
        state.connections -= 1;
        if let Some(count @ 2..) = state.per_address.remove(&self.address) {
            state.per_address.insert(self.address, count - 1);
        }
        drop(state);
        self.budget.resize_file_cache(before, before - 1);
    }
}

/// Raises the soft limit of open files to the hard limit. Returns the new limit.
pub fn raise_descriptor_limit() -> usize {
    const UNLIMITED: usize = 1 << 20;
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    getrlimit(Resource::Nofile).current.map_or(UNLIMITED, |current| current as usize)
}
