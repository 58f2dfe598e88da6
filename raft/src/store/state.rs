//! The contents of the log, in memory.

use std::collections::BTreeMap;
use std::io;

use openraft::EntryPayload;

use super::record::{Head, WalRecord};
use crate::codec::{malformed, weight};
use crate::types::{Entry, LogId, Vote};

/// The sum of all records. Writing and recovery use the same [`WalState::apply`].
#[derive(Debug, Default, PartialEq)]
pub(crate) struct WalState {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
    pub entries: BTreeMap<u64, Entry>,
    /// Approximate bytes of `entries`.
    pub weight: u64,
}

impl WalState {
    pub fn apply(&mut self, record: WalRecord) {
        match record {
            WalRecord::Head(head) => self.apply_head(head),
            WalRecord::Vote(vote) => self.vote = Some(vote),
            WalRecord::Entry(entry) => self.append(entry),
            WalRecord::Truncate(after) => self.truncate(after.map_or(0, |id| id.index + 1)),
            WalRecord::Purge(upto) => self.purge(upto),
            WalRecord::Committed(upto) => self.committed = Some(upto),
        }
    }

    pub fn last(&self) -> Option<LogId> {
        self.entries.last_key_value().map(|(_, entry)| entry.log_id).or(self.purged)
    }

    /// Whether no log can have both this id and the committed entries. Terms never fall within a log.
    pub fn excludes(&self, id: LogId) -> bool {
        let Some(committed) = self.committed.max(self.purged) else { return false };
        if id.index > committed.index {
            return id.leader_id.term < committed.leader_id.term;
        }
        let own = self.entries.get(&id.index).map(|entry| entry.log_id);
        id.leader_id.term > committed.leader_id.term || own.is_some_and(|own| own != id)
    }

    /// Also compares commands: a leader that does not know of its restore reuses ids.
    pub(crate) fn excludes_entry(&self, entry: &Entry) -> bool {
        let is_command = |entry: &Entry| matches!(entry.payload, EntryPayload::Normal(_));
        let own = self
            .entries
            .get(&entry.log_id.index)
            .filter(|own| Some(own.log_id.index) <= self.committed.map(|id| id.index));
        self.excludes(entry.log_id)
            || own.is_some_and(|own| (is_command(own) || is_command(entry)) && own != entry)
    }

    /// Fails if an entry behind the last purged one is missing.
    pub(crate) fn check_whole(&self) -> io::Result<()> {
        let expected = self.purged.map_or(0, |id| id.index + 1);
        let mut indexes = self.entries.keys().copied();
        match (expected..).zip(indexes.by_ref()).find(|(expected, found)| expected != found) {
            None => Ok(()),
            Some((expected, found)) => {
                Err(malformed(format!("entry {expected} is missing, the next one is {found}")))
            }
        }
    }

    /// The highest index to purge, so that at most `limit` bytes of entries remain.
    pub(crate) fn purge_point(&self, limit: u64) -> Option<u64> {
        let mut rest = self.weight;
        let mut point = None;
        for (index, entry) in &self.entries {
            if rest <= limit {
                break;
            }
            rest -= weight(entry);
            point = Some(*index);
        }
        point
    }

    fn apply_head(&mut self, head: Head) {
        self.vote = head.vote;
        self.committed = head.committed;
        if let Some(upto) = head.purged {
            self.purge(upto);
        }
    }

    fn append(&mut self, entry: Entry) {
        self.weight += weight(&entry);
        if let Some(old) = self.entries.insert(entry.log_id.index, entry) {
            self.weight -= weight(&old);
        }
    }

    fn truncate(&mut self, from: u64) {
        let cut = self.entries.split_off(&from);
        self.weight -= cut.values().map(weight).sum::<u64>();
    }

    fn purge(&mut self, upto: LogId) {
        let kept = self.entries.split_off(&(upto.index + 1));
        self.weight -= self.entries.values().map(weight).sum::<u64>();
        self.entries = kept;
        self.purged = self.purged.max(Some(upto));
    }
}
