//! The counters of this process.

use crate::request::{ACTIONS, SqsAction};
use common::types::Uuid;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use storage::sync::Mutex;

const OUTCOMES: [&str; 3] = ["success", "refused", "unavailable"];

/// By action and outcome. The last row is for requests without a supported action.
static REQUESTS: [[AtomicU64; OUTCOMES.len()]; ACTIONS.len() + 1] =
    [const { [const { AtomicU64::new(0) }; _] }; _];
static WAITING_POLLS: AtomicUsize = AtomicUsize::new(0);
/// The open connections that have polled each topic and group.
static WORKERS: LazyLock<Mutex<BTreeMap<(Uuid, String), usize>>> = LazyLock::new(Mutex::default);
/// A connection counts as a worker of at most so many queues.
const MAX_POLLED: usize = 1_000;

pub(crate) fn count(action: Option<SqsAction>, status: u16) {
    let outcome = usize::from(status >= 400) + usize::from(status >= 500);
    REQUESTS[action.map_or(ACTIONS.len(), |action| action as usize)][outcome].fetch_add(1, Relaxed);
}

/// The number of answered requests with each action and outcome that has occurred.
pub fn requests() -> impl Iterator<Item = ([&'static str; 2], u64)> {
    let actions = ACTIONS.iter().map(|(_, name)| *name).chain(["unknown"]);
    let all = actions.zip(&REQUESTS).flat_map(|(action, counts)| {
        OUTCOMES.into_iter().zip(counts).map(move |(outcome, count)| ([action, outcome], count.load(Relaxed)))
    });
    all.filter(|(_, count)| *count > 0)
}

pub fn waiting_polls() -> usize {
    WAITING_POLLS.load(Relaxed)
}

/// The number of SQS workers by the id of their topic. A worker is an open connection that has polled the queue.
pub fn workers() -> BTreeMap<Uuid, usize> {
    let mut sums = BTreeMap::new();
    WORKERS.lock().iter().for_each(|((topic, _), count)| *sums.entry(*topic).or_default() += count);
    sums
}

/// Likewise, by topic and group.
pub fn workers_of_groups() -> BTreeMap<(Uuid, String), usize> {
    WORKERS.lock().clone()
}

/// Counts a connection as a worker of the queues that it has polled, until it is dropped.
#[derive(Default)]
pub(crate) struct PolledQueues(BTreeSet<(Uuid, String)>);

impl PolledQueues {
    pub fn add(&mut self, topic: Uuid, group: &str) {
        if self.0.len() < MAX_POLLED && self.0.insert((topic, group.to_owned())) {
            *WORKERS.lock().entry((topic, group.to_owned())).or_default() += 1;
        }
    }
}

impl Drop for PolledQueues {
    fn drop(&mut self) {
        for queue in &self.0 {
            let mut workers = WORKERS.lock();
            if let Some(count @ 2..) = workers.remove(queue) {
                workers.insert(queue.clone(), count - 1);
            }
        }
    }
}

/// Counts a poll until it is dropped.
pub(crate) struct WaitingPoll(());

impl WaitingPoll {
    pub fn begin() -> WaitingPoll {
        WAITING_POLLS.fetch_add(1, Relaxed);
        WaitingPoll(())
    }
}

impl Drop for WaitingPoll {
    fn drop(&mut self) {
        WAITING_POLLS.fetch_sub(1, Relaxed);
    }
}
