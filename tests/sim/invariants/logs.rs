//! All replicas hold the same batches below the high watermark. Compaction removes different ones on each replica, but
//! leaves the same last value of each key.

use crate::net::Machine;
use crate::scenario::{COMPACTED_TOPICS, QUIET_COMPACTED_TOPICS};
use bytes::Bytes;
use replication::partition::replica::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::batch::{BatchHeader, EndTxn, Outcome, RawBatch, Record, batches, records};

/// More than the decompressed records of any batch in a simulation.
pub const MAX_RECORDS_BYTES: usize = 1 << 20;

/// Offset and value of a record; a tombstone has no value.
type Last = BTreeMap<Vec<u8>, (i64, Option<Vec<u8>>)>;

pub fn map_records<T>(batch: &RawBatch, map: impl Fn(Record<'_>) -> T) -> Vec<T> {
    let records = records(batch, MAX_RECORDS_BYTES).expect("a valid batch");
    records.iter().map(|record| map(record.expect("a valid record"))).collect()
}

/// A replica's batches from the one that contains `start` to the one that begins below `end`.
pub fn between(replica: &Replica, start: i64, end: i64) -> Result<Vec<RawBatch>, String> {
    let mut found = vec![];
    let mut next = start;
    while next < end {
        let slice = replica.read_as_coordinator(next, end, 1 << 20).map_err(|error| error.to_string())?;
        let Some(slice) = slice else { break };
        let bytes = Bytes::from(slice.read().map_err(|error| error.to_string())?);
        for batch in batches(&bytes) {
            let batch = batch.map_err(|error| error.to_string())?;
            batch.check_crc().map_err(|error| error.to_string())?;
            next = batch.header.next_offset();
            found.push(batch);
        }
    }
    found.retain(|batch| batch.header.base_offset < end);
    Ok(found)
}

/// The last record of each key, from `start` to the log end. Records of aborted and of open transactions do not count.
fn last_records(replica: &Replica, start: i64) -> Result<Last, String> {
    let mut last = Last::new();
    let mut open = BTreeMap::<i64, Last>::new();
    for batch in between(replica, start, i64::MAX)? {
        let BatchHeader { attributes, producer_id, .. } = batch.header;
        for record in &records(&batch, MAX_RECORDS_BYTES).map_err(|error| error.to_string())? {
            let record = record.map_err(|error| error.to_string())?;
            if attributes.is_control() {
                let ended = open.remove(&producer_id).unwrap_or_default();
                if EndTxn::parse(&record).is_some_and(|end| end.outcome == Outcome::Commit) {
                    ended.into_iter().for_each(|(key, found)| keep_later(&mut last, key, found));
                }
                continue;
            }
            let found = (record.offset, record.value.map(<[u8]>::to_vec));
            let records =
                if attributes.is_transactional() { open.entry(producer_id).or_default() } else { &mut last };
            keep_later(records, record.key.unwrap_or_default().to_vec(), found);
        }
    }
    Ok(last)
}

fn keep_later(last: &mut Last, key: Vec<u8>, found: (i64, Option<Vec<u8>>)) {
    if last.get(&key).is_none_or(|known| known.0 < found.0) {
        last.insert(key, found);
    }
}

/// Compares the local logs of one partition up to the lowest high watermark. A replica may not know the newest
/// log start offset yet.
pub fn compare(replicas: &[(Machine, Arc<Replica>)]) -> Option<String> {
    let end = replicas.iter().map(|(_, replica)| replica.published_offsets().high_watermark).min()?;
    let start = replicas.iter().map(|(_, replica)| replica.local_log_start()).max()?;
    let topic = replicas.first()?.1.topic();
    if COMPACTED_TOPICS.contains(&&**topic) || QUIET_COMPACTED_TOPICS.contains(&&**topic) {
        let logs = replicas.iter().map(|(node, replica)| (*node, last_records(replica, start)));
        return compare_values(logs.collect(), end)
            .map(|key| format!("{topic}: key {key:?} differs below {end}"));
    }
    let mut logs = replicas.iter().map(|(node, replica)| (*node, between(replica, start, end)));
    let (first, known) = logs.next()?;
    for (node, log) in logs {
        if log != known {
            let name = replicas[0].1.name();
            let sizes = (known.map(|log| log.len()), log.map(|log| log.len()));
            return Some(format!("{name}: nodes {first} and {node} differ below {end}: {sizes:?} batches"));
        }
    }
    None
}

/// The in-sync replicas of a quiet compacted partition serve the same keys, and have the same open transactions, also
/// after an unclean election. They are compared while all their records are committed.
pub fn compare_in_sync(replicas: &[(Machine, Arc<Replica>)]) -> Option<String> {
    let is_quiet = |replica: &Replica| QUIET_COMPACTED_TOPICS.contains(&&**replica.topic());
    let (first, leader) = replicas.iter().find(|(_, it)| is_quiet(it) && it.published_offsets().leads)?;
    let (epoch, end) = (leader.published_offsets().leader_epoch, leader.published_offsets().high_watermark);
    let is_settled = |replica: &Replica| {
        let offsets = replica.published_offsets();
        replica.is_in_sync() && (offsets.leader_epoch, offsets.log_end) == (epoch, end)
    };
    let known = is_settled(leader).then(|| last_records(leader, 0))?;
    let mut followers = replicas.iter().filter(|(node, replica)| node != first && is_settled(replica));
    followers.find_map(|(node, follower)| {
        let pair = format!("{}: the in-sync nodes {first} and {node}", leader.name());
        let open = [leader, follower].map(|replica| open_transactions(replica));
        if open[0] != open[1] {
            return Some(format!("{pair} have open transactions of different producers: {open:?}"));
        }
        let key = compare_values(vec![(*first, known.clone()), (*node, last_records(follower, 0))], end)?;
        Some(format!("{pair} serve different values of key {key:?}"))
    })
}

fn open_transactions(replica: &Replica) -> Vec<i64> {
    let producers = replica.producers().into_iter();
    producers.filter(|(_, state)| state.txn_first_offset.is_some()).map(|(id, _)| id).collect()
}

/// The first key with different last values. Keys with a record at `end` or later are left out: some replicas may lack
/// that record, and others may have removed the previous one. So are tombstones.
fn compare_values(logs: Vec<(Machine, Result<Last, String>)>, end: i64) -> Option<String> {
    let mut all = vec![];
    for (node, log) in logs {
        match log {
            Ok(log) => all.push(log),
            Err(error) => return Some(format!("of node {node}: {error}")),
        }
    }
    let later = all.iter().flatten().filter(|(_, (offset, _))| *offset >= end);
    let later: BTreeSet<Vec<u8>> = later.map(|(key, _)| key.clone()).collect();
    for log in &mut all {
        log.retain(|key, (_, value)| value.is_some() && !later.contains(key));
    }
    let (first, others) = all.split_first()?;
    let differs = |other: &Last| {
        let keys: BTreeSet<&Vec<u8>> = first.keys().chain(other.keys()).collect();
        keys.into_iter().find(|key| first.get(*key) != other.get(*key)).cloned()
    };
    others.iter().find_map(differs).map(|key| String::from_utf8_lossy(&key).into_owned())
}
