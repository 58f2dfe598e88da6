//! A backup's hold on the commits of one shard. While it lasts, no transaction has its marker in only some partitions.

use crate::machine::{Reply, Ticket};
use common::types::Mono;
use std::collections::BTreeSet;
use std::time::Duration;

/// A hold ends by itself, so no commit waits longer, whatever happens to the backup.
pub(super) const MAX_HOLD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct CommitHold {
    pub id: u64,
    pub until: Mono,
    /// A commit was let through after `until`.
    pub is_broken: bool,
    /// The transactional ids whose commits were decided before the hold, and still lack markers.
    pub committing: BTreeSet<String>,
    /// The backup's request, which learns whether those commits have finished in time.
    pub ticket: Option<Ticket<bool>>,
}

impl CommitHold {
    /// Whether a commit has to wait.
    pub fn stops(&mut self, now: Mono) -> bool {
        self.is_broken |= now >= self.until;
        !self.is_broken
    }

    /// The time at which the request is answered.
    pub(crate) fn reply_deadline(&self) -> Option<Mono> {
        self.ticket.map(|_| if self.committing.is_empty() { Mono::MIN } else { self.until })
    }

    pub fn reply(&mut self) -> Option<Reply> {
        Some(self.ticket.take()?.answer(self.committing.is_empty()))
    }
}
