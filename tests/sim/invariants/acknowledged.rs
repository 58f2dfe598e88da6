//! Acknowledged records are never lost, reordered, duplicated or changed, unless a client deletes them.

use super::deleted::Deleted;
use crate::history::Name;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Records of a log by offset.
pub type Log = BTreeMap<i64, Option<u64>>;

#[derive(Default)]
pub struct Acknowledged {
    minted: u64,
    /// Values that each producer sent, in order.
    sent: BTreeMap<(Name, i64), Vec<u64>>,
    at: BTreeMap<Name, BTreeMap<i64, u64>>,
    given_up: BTreeSet<(Name, i64)>,
    /// Values acknowledged without an offset.
    somewhere: BTreeMap<Name, BTreeSet<u64>>,
    /// Values that only a later batch has acknowledged, with their possible offsets.
    implied: Vec<(Name, Range<i64>, u64)>,
}

impl Acknowledged {
    pub fn new_values(&mut self, name: Name, producer: i64, count: usize) -> Vec<u64> {
        let values: Vec<u64> = (self.minted..).take(count).collect();
        self.minted += count as u64;
        self.sent.entry((name, producer)).or_default().extend(&values);
        values
    }

    pub fn acknowledged(&mut self, name: Name, offset: Option<i64>, values: &[u64]) -> Option<String> {
        let Some(offset) = offset else {
            self.somewhere.entry(name).or_default().extend(values);
            return None;
        };
        let known = self.at.entry(name.clone()).or_default();
        let mut violation = None;
        for (offset, value) in (offset..).zip(values) {
            if let Some(other) = known.insert(offset, *value).filter(|other| other != value) {
                violation = Some(format!("{name:?}: {other} and {value} were acknowledged at {offset}"));
            }
        }
        violation
    }

    pub fn implied(&mut self, name: Name, offsets: Range<i64>, value: u64) {
        self.implied.push((name, offsets, value));
    }

    /// Implied values whose possible offsets all had other records. Unlike the final read, this covers deleted offsets.
    pub fn overtaken(&self, consumed: &BTreeMap<Name, Log>) -> Vec<String> {
        let known = |name: &Name, offset: i64| {
            let acknowledged = self.at.get(name).and_then(|at| at.get(&offset).copied());
            acknowledged.or_else(|| *consumed.get(name)?.get(&offset)?)
        };
        let lost = self.implied.iter().filter(|(name, offsets, value)| {
            offsets.clone().all(|offset| known(name, offset).is_some_and(|other| other != *value))
        });
        lost.map(|(name, offsets, value)| {
            format!("{name:?}: {value} was overtaken by the batch at {}", offsets.end)
        })
        .collect()
    }

    pub fn end(&self, name: &Name) -> i64 {
        self.at.get(name).and_then(|at| at.last_key_value()).map_or(0, |(last, _)| last + 1)
    }

    /// Offsets of the acknowledged records.
    pub fn offsets(&self, name: &Name) -> impl Iterator<Item = i64> {
        self.at.get(name).into_iter().flat_map(|at| at.keys().copied())
    }

    pub fn count(&self) -> usize {
        let at = self.at.values().map(BTreeMap::len).sum::<usize>();
        at + self.somewhere.values().map(BTreeSet::len).sum::<usize>()
    }

    /// Violations in the logs of the final read.
    pub fn compare(&self, logs: &BTreeMap<Name, Log>, deleted: &Deleted) -> Vec<String> {
        let mut wrong = vec![];
        let owners = self.owners();
        for (name, acknowledged) in &self.at {
            let log = logs.get(name);
            for (offset, value) in acknowledged.range(deleted.start(name)..) {
                let found = log.and_then(|log| log.get(offset)).copied().flatten();
                if found != Some(*value) {
                    wrong.push(format!(
                        "{name:?}: {value} was acknowledged at {offset}, but the log has {found:?}"
                    ));
                }
            }
        }
        for (name, values) in &self.somewhere {
            let there: BTreeSet<u64> =
                logs.get(name).into_iter().flatten().filter_map(|(_, value)| *value).collect();
            // Deletion removes a producer's earlier values first.
            let may_be_deleted = |value: &u64| {
                let owner = owners.get(value);
                deleted.start(name) > 0 && !there.range(..*value).any(|earlier| owners.get(earlier) == owner)
            };
            let lost = values.difference(&there).filter(|value| !may_be_deleted(value));
            wrong.extend(lost.map(|value| format!("{name:?}: {value} was acknowledged and is missing")));
        }
        wrong.extend(self.check_producers(logs, &owners, deleted));
        wrong
    }

    /// The outcome of the producer's last batches is unknown; it continues under another id.
    pub fn gave_up(&mut self, name: Name, producer: i64) {
        self.given_up.insert((name, producer));
    }

    /// The producer of each value.
    fn owners(&self) -> BTreeMap<u64, &(Name, i64)> {
        let sent = self.sent.iter();
        sent.flat_map(|(owner, values)| values.iter().map(move |value| (*value, owner))).collect()
    }

    /// A log holds a prefix of each producer's values, or of what follows the deleted ones: each value once
    /// and in order. Of a producer that gave up a batch may be missing, because a partition accepts any
    /// sequence number in the first batch of a producer.
    fn check_producers(
        &self,
        logs: &BTreeMap<Name, Log>,
        owner: &BTreeMap<u64, &(Name, i64)>,
        deleted: &Deleted,
    ) -> Vec<String> {
        let mut wrong = vec![];
        let mut held: BTreeMap<&(Name, i64), Vec<u64>> = BTreeMap::new();
        for (name, log) in logs {
            for (offset, value) in log {
                match value.and_then(|value| Some((value, *owner.get(&value)?))) {
                    Some((value, by)) if by.0 == *name => held.entry(by).or_default().push(value),
                    _ => wrong.push(format!("{name:?}: no producer sent {value:?}, found at {offset}")),
                }
            }
        }
        for (by, values) in held {
            let sent = &self.sent[by];
            let is_first = |value: &u64| values.first() == Some(value);
            let gone = if deleted.start(&by.0) > 0 { sent.iter().position(is_first) } else { None };
            let sent = &sent[gone.unwrap_or(0)..];
            let is_right = if self.given_up.contains(by) {
                values.is_sorted_by(|a, b| a < b)
            } else {
                sent.starts_with(&values)
            };
            if !is_right {
                let at = values.iter().zip(sent).position(|(held, sent)| held != sent);
                let at = at.unwrap_or(sent.len());
                let end = values.len();
                let near =
                    |all: &[u64]| all.iter().skip(at.saturating_sub(2)).take(6).copied().collect::<Vec<_>>();
                wrong.push(format!(
                    "{by:?}: lost, duplicated or out of order at {at} of {end}: sent {:?}, found {:?}",
                    near(sent),
                    near(&values)
                ));
            }
        }
        wrong
    }
}
