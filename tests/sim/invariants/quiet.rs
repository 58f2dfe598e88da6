//! A quiet partition has each record that was acknowledged with `acks=all`, unless a client has deleted it, or a later
//! record of its key has replaced it in a compacted topic. Consumers get no aborted record.

use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub key: String,
    /// Unique, or `None` in a tombstone.
    pub value: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The record may be anywhere in the log, or nowhere.
    Unknown,
    StoredAt(i64),
    /// Its producer has not asked to commit it.
    Aborted,
}

/// The records that were sent to one partition.
#[derive(Default)]
pub struct Ledger {
    sent: Vec<(Record, Fate)>,
    /// The end of the record in the latest response.
    end: i64,
    /// A client has asked to delete the records below.
    deleted_end: i64,
}

impl Ledger {
    /// Returns a new record and its number. Without a `hot_key`, it gets a key of its own.
    pub fn add(&mut self, hot_key: Option<usize>, is_tombstone: bool, fate: Fate) -> (usize, Record) {
        let number = self.sent.len();
        let key = hot_key.map_or_else(|| format!("own-{number}"), |key| format!("hot-{key}"));
        let record = Record { key, value: (!is_tombstone).then(|| number.to_string()) };
        self.sent.push((record.clone(), fate));
        (number, record)
    }

    pub fn decide(&mut self, number: usize, fate: Fate) {
        self.sent[number].1 = fate;
    }

    pub fn appended(&mut self, offset: i64) {
        self.end = offset + 1;
    }

    /// Returns the offset below which all known records are.
    pub fn begin_deletion(&mut self) -> i64 {
        self.deleted_end = self.deleted_end.max(self.end);
        self.end
    }

    /// The first offset up to `last` that no client has asked to delete.
    pub fn first_kept(&self, last: i64) -> i64 {
        self.deleted_end.min(last)
    }

    /// Checks the committed records that a consumer has `found`, in the order of their offsets.
    pub fn check(&self, found: &[(i64, Record)], is_compacted: bool) -> Option<String> {
        let is_aborted =
            |record: &Record| record.value.is_some() && self.sent.contains(&(record.clone(), Fate::Aborted));
        if let Some((offset, record)) = found.iter().find(|(_, record)| is_aborted(record)) {
            return Some(format!("the aborted {record:?} is served at {offset}"));
        }
        let latest: BTreeMap<&str, i64> =
            found.iter().map(|(offset, record)| (&*record.key, *offset)).collect();
        self.sent.iter().find_map(|(record, fate)| {
            let Fate::StoredAt(offset) = *fate else { return None };
            let is_replaced = || match latest.get(&*record.key) {
                Some(latest) => *latest > offset,
                None => self.may_be_deleted(&record.key, offset),
            };
            let is_excused = offset < self.deleted_end || is_compacted && is_replaced();
            (!is_excused && !found.contains(&(offset, record.clone())))
                .then(|| format!("{record:?} was acknowledged at {offset}, and is missing"))
        })
    }

    /// Whether `key` may have had a tombstone from `offset` on.
    fn may_be_deleted(&self, key: &str, offset: i64) -> bool {
        let mut tombstones =
            self.sent.iter().filter(|(record, _)| record.key == key && record.value.is_none());
        tombstones.any(|(_, fate)| match fate {
            Fate::Unknown => true,
            Fate::StoredAt(at) => *at >= offset,
            Fate::Aborted => false,
        })
    }
}
