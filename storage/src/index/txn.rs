//! The aborted transactions in the response to a read_committed fetch.

use std::collections::BTreeMap;

use super::AbortedTxn;
use crate::batch::BatchHeader;

impl AbortedTxn {
    /// Whether the batch belongs to this transaction.
    pub fn includes(&self, batch: &BatchHeader) -> bool {
        self.producer_id == batch.producer_id
            && (self.first_offset..=self.last_offset).contains(&batch.base_offset)
    }

    /// Whether `listed`, in the order of the markers, has this transaction. It may begin earlier there.
    pub(crate) fn is_listed_in(&self, listed: &[AbortedTxn]) -> bool {
        let found = listed.binary_search_by_key(&self.last_offset, |txn| txn.last_offset);
        found.is_ok_and(|nth| listed[nth].covers(self))
    }

    fn covers(&self, other: &AbortedTxn) -> bool {
        self.producer_id == other.producer_id && self.first_offset <= other.first_offset
    }

    /// The transactions of both lists, in the order of their markers.
    pub(crate) fn merged(listed: Vec<AbortedTxn>, missing: &[AbortedTxn]) -> Vec<AbortedTxn> {
        if missing.is_empty() {
            return listed;
        }
        let mut all = BTreeMap::<i64, AbortedTxn>::new();
        for txn in listed.iter().chain(missing) {
            if !all.get(&txn.last_offset).is_some_and(|known| known.covers(txn)) {
                all.insert(txn.last_offset, *txn);
            }
        }
        all.into_values().collect()
    }
}

/// The aborted transactions of one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aborted {
    pub txns: Vec<AbortedTxn>,
    /// No later segment contains any for this fetch.
    pub complete: bool,
}

/// The transactions in one segment's `.txnindex` that overlap the fetched offsets `from..below`.
///
/// If the last stable offset had passed `below` when a transaction was aborted, all later transactions began after
/// `below`.
pub fn collect_aborted(entries: &[AbortedTxn], from: i64, below: i64) -> Aborted {
    let mut found = Aborted::default();
    for txn in entries {
        if txn.last_offset >= from && txn.first_offset < below {
            found.txns.push(*txn);
        }
        if txn.last_stable_offset >= below {
            found.complete = true;
            break;
        }
    }
    found
}
