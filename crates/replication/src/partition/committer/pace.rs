//! Lets a test decide when the work of a committer runs.

use super::Committer;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

type Work = fn(&Arc<Committer>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum CommitPace {
    /// On the thread of the append, before it returns.
    #[default]
    Inline,
    /// Only in [`Committer::step`].
    Held,
    /// As in the product.
    Threads,
}

#[derive(Debug, Default)]
pub(super) struct Pacing {
    pace: Mutex<CommitPace>,
    held: Mutex<VecDeque<Work>>,
}

impl Committer {
    pub(crate) fn set_pace(self: &Arc<Self>, pace: CommitPace) {
        *self.pacing.pace.lock() = pace;
        let held = std::mem::take(&mut *self.pacing.held.lock());
        held.into_iter().for_each(|work| self.start(work));
    }

    /// Runs the work of one thread: the rounds, the syncs in place, or the release of a file. False if none is held.
    pub(crate) fn step(self: &Arc<Self>) -> bool {
        let work = self.pacing.held.lock().pop_front();
        work.inspect(|work| work(self)).is_some()
    }

    pub(crate) fn run_held(self: &Arc<Self>) {
        while self.step() {}
    }

    /// Returns false if `work` needs a thread.
    pub(super) fn pace(self: &Arc<Self>, work: Work) -> bool {
        let pace = *self.pacing.pace.lock();
        match pace {
            CommitPace::Inline => work(self),
            CommitPace::Held => self.pacing.held.lock().push_back(work),
            CommitPace::Threads => return false,
        }
        true
    }
}
