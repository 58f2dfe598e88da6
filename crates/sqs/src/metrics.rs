//! The counters of this process.

use crate::request::{ACTIONS, SqsAction};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

const OUTCOMES: [&str; 3] = ["success", "refused", "unavailable"];

/// By action and outcome. The last row is for requests without a supported action.
static REQUESTS: [[AtomicU64; OUTCOMES.len()]; ACTIONS.len() + 1] =
    [const { [const { AtomicU64::new(0) }; _] }; _];
static WAITING_POLLS: AtomicUsize = AtomicUsize::new(0);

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
