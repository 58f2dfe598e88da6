//! Open transactions, which hide all later records from a `read_committed` consumer.

use crate::terminal::output::warn;
use client::{ClientError, ClusterClient, NamedPartition, OffsetAt};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Long enough for the transactions of a healthy application.
const MAX_WAIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const REMEDY: &str = "to look beyond it, run drave consume --uncommitted";

/// Tells a reader without an end why it gets no records.
#[derive(Default)]
pub(crate) struct BlockedPartitions {
    /// The last stable offsets at which the reader waited during the previous check.
    waiting: BTreeMap<NamedPartition, i64>,
    has_warned: bool,
}

impl BlockedPartitions {
    pub async fn report(
        &mut self,
        cluster: &mut ClusterClient,
        partitions: &[(NamedPartition, i32)],
        positions: &BTreeMap<NamedPartition, i64>,
    ) {
        // The next fetch meets the same failure, and handles it.
        let Ok(waiting) = waiting_partitions(cluster, partitions, positions).await else { return };
        if let Some(((topic, index), offset)) = self.update(waiting) {
            warn(&format!(
                "an open transaction blocks partition {topic}-{index} at offset {offset} until it commits, aborts or \
                 times out; {REMEDY}"
            ));
        }
    }

    /// Returns a partition that waits at the same offset as before, once for each time that the reader is blocked.
    fn update(&mut self, waiting: BTreeMap<NamedPartition, i64>) -> Option<(NamedPartition, i64)> {
        let stuck = waiting.iter().find(|(place, offset)| self.waiting.get(*place) == Some(*offset));
        let stuck = stuck.map(|(place, offset)| (place.clone(), *offset));
        let has_warned = std::mem::replace(&mut self.has_warned, stuck.is_some());
        self.waiting = waiting;
        if has_warned { None } else { stuck }
    }
}

/// The last stable offsets of the partitions whose next record is in or behind an open transaction.
async fn waiting_partitions(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    positions: &BTreeMap<NamedPartition, i64>,
) -> Result<BTreeMap<NamedPartition, i64>, ClientError> {
    let [ends, mut stable] = cluster.offsets_at(partitions, [OffsetAt::End, OffsetAt::StableEnd]).await?;
    stable.retain(|place, stable| match (positions.get(place), ends.get(place)) {
        (Some(position), Some(end)) => (*stable..*end).contains(position),
        _ => false,
    });
    Ok(stable)
}

/// Waits briefly for the transactions before `ends`, and lowers `ends` to the last stable offsets. Returns a message if
/// this cuts off records. The transactions' own records count only if `is_strict`.
pub(crate) async fn limit_to_stable(
    cluster: &mut ClusterClient,
    partitions: &[(NamedPartition, i32)],
    ends: &mut BTreeMap<NamedPartition, i64>,
    is_strict: bool,
) -> Result<Option<String>, ClientError> {
    let deadline = Instant::now() + MAX_WAIT;
    let mut is_cut = is_strict;
    loop {
        let stable = cluster.offsets(partitions, OffsetAt::StableEnd).await?;
        let mut open = vec![];
        for partition @ (place, _) in partitions {
            if let (Some(&stable), Some(&end)) = (stable.get(place), ends.get(place))
                && stable < end
            {
                is_cut = is_cut || may_hide_records(cluster, partition, stable..end).await?;
                open.push((place.clone(), stable));
            }
        }
        let Some(((topic, index), offset)) = open.first() else { return Ok(None) };
        if !is_cut || Instant::now() >= deadline {
            let mut why = format!("an open transaction blocks partition {topic}-{index} at offset {offset}");
            if open.len() > 1 {
                why += &format!(" ({} partitions are blocked)", open.len());
            }
            ends.extend(open);
            if !is_cut {
                warn(&format!("{why}: its records are omitted"));
            }
            return Ok(is_cut.then(|| format!("{why} until it commits, aborts or times out; {REMEDY}")));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Whether the range may contain anything but the records of open transactions.
async fn may_hide_records(
    cluster: &mut ClusterClient,
    (place, leader): &(NamedPartition, i32),
    mut range: Range<i64>,
) -> Result<bool, ClientError> {
    while !range.is_empty() {
        let batches = cluster.fetch_batches(*leader, place, range.start).await?;
        let Some(last) = batches.last() else { return Ok(true) };
        let headers = batches.iter().map(|batch| &batch.header);
        let mut within = headers.filter(|header| header.base_offset < range.end);
        if within.any(|header| header.attributes.is_control() || !header.attributes.is_transactional()) {
            return Ok(true);
        }
        range.start = last.header.next_offset();
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_reported_once_if_it_outlasts_a_check() {
        let mut blocked = BlockedPartitions::default();
        let reports =
            [Some(1), Some(2), Some(2), Some(2), None, Some(7), Some(7)].map(|stable: Option<i64>| {
                let waiting = BTreeMap::from_iter(stable.map(|offset| (("orders".to_owned(), 0), offset)));
                blocked.update(waiting).map(|(_, offset)| offset)
            });
        assert_eq!(reports, [None, None, Some(2), None, None, None, Some(7)]);
    }
}
