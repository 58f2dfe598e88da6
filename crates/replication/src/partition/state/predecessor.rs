//! Records that a new leader shares with the leader before it. They are committed even if the ISR is now smaller than
//! `min.insync.replicas`: consumers could not read them otherwise until another replica returns.
//!
//! ```text
//!   previous leader   │ a b c d e          stopped, in the ELR
//!   this leader       │ a b c d            was told that a and b are committed
//!                            └── start of the leader epoch: a to d are on both
//! ```
//! A follower learns the high watermark with the fetch after the one that has raised it, so a leader may stop before
//! it was sent. What it had committed lies below the start of the next leader epoch. No later election loses a record
//! that every member of the ISR and of the ELR has, and these members are at least `min.insync.replicas`.
//!
//! A leader sends records before they are durable, and can still be elected after a power failure has taken them. So it
//! counts only if such a failure would remove it from the ELR: in a controlled shutdown, or with write caching
//! (`partition::synced_logs`).

use super::{Assignment, State};
use common::types::{BrokerId, Offset};

/// The leaders before this replica that have all of its records.
#[derive(Debug, Default)]
pub(super) struct SharedLog {
    /// The leader has answered a fetch in this leader epoch without finding a divergence. From then on, this log is the
    /// beginning of the leader's.
    is_beginning_of_leaders: bool,
    /// The leader of the previous epoch, if it had every record that this replica had at the start of the current one.
    predecessor: Option<BrokerId>,
    caches_writes: bool,
}

impl SharedLog {
    pub fn fetched(&mut self) {
        self.is_beginning_of_leaders = true;
    }

    /// The log has changed in a way that the leader has not compared.
    pub fn truncated(&mut self) {
        self.is_beginning_of_leaders = false;
    }

    /// The epoch `next` follows that of `last`. After a skipped epoch nothing is known: its leader may have made the
    /// one before truncate its log. In an epoch without a leader no log changes.
    pub fn end_epoch(&mut self, last: &Assignment, next: &Assignment) {
        let is_shared = std::mem::take(&mut self.is_beginning_of_leaders);
        let counts =
            |id: &BrokerId| self.caches_writes || last.stopping.contains(id) || next.stopping.contains(id);
        let predecessor = match last.leader {
            Some(leader) => Some(leader).filter(|id| is_shared && counts(id)),
            None => self.predecessor,
        };
        self.predecessor = predecessor.filter(|_| next.leader_epoch == last.leader_epoch.next());
    }
}

impl State {
    pub(in crate::partition) fn set_write_caching(&mut self, caches_writes: bool) {
        self.shared_log.caches_writes = caches_writes;
    }

    /// Whether the leader of this epoch has found that this log is the beginning of its own.
    pub(in crate::partition) fn matches_leader(&self) -> bool {
        self.shared_log.is_beginning_of_leaders
    }

    pub(in crate::partition) fn note_truncation(&mut self) {
        self.shared_log.truncated();
    }

    /// Whether the controller can elect this replica without an unclean election.
    pub(in crate::partition) fn is_eligible(&self) -> bool {
        self.is_in_sync(self.me) || self.assignment.elr.contains(&self.me)
    }

    /// Whether the log may be truncated to `offset` because the leader says that it diverges there.
    ///
    /// An election that can lose committed records leaves no other replica eligible, so an eligible one knows better. A
    /// leader that has accepted this log contradicts itself, and would do so again after each truncation.
    pub(in crate::partition) fn may_diverge_at(&self, offset: Offset) -> bool {
        // In a failback, each replica discards records by itself. The new source has those that the leader lacks.
        let mirror = self.assignment.mirror.as_deref();
        let fails_back = mirror.is_some_and(|(state, own)| !state.is_writable() && own.truncation.is_some());
        !self.matches_leader() && (offset >= self.high_watermark || !self.is_eligible() || fails_back)
    }

    /// The end of the records from earlier leader epochs, if all replicas that may be elected have them, and these
    /// replicas are enough.
    pub(super) fn committed_by_predecessor(&self) -> Option<Offset> {
        let Assignment { isr, elr, .. } = &self.assignment;
        let end = self.epoch_start.min(self.extent.promised_end);
        let has_all = |member: BrokerId| {
            member == self.me
                || Some(member) == self.shared_log.predecessor
                || self.acknowledged_end(member) >= end
        };
        let is_enough = isr.len() + elr.len() >= self.required_isr();
        let mut electable = self.watermark_members().chain(elr.iter().copied());
        (is_enough && electable.all(has_all)).then_some(end)
    }
}
