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
            return Ok(is_cut.then(|| format!("{why} until it commits, aborts or times out")));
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
