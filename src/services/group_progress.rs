//! The progress of groups over the last hour, for the charts of the console.
//!
//! Each coordinator records the positions of its groups once a minute. A tagged field of OffsetFetch has them.

use super::Services;
use super::group_lag::GroupLag;
use super::share_offsets::share_positions;
use bytes::Bytes;
use common::types::{Offset, Wall};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::sleep;
use transport::wire::tagged;

const INTERVAL: Duration = Duration::from_secs(60);
/// An hour.
const SAMPLES: usize = 60;
/// Coordinators with more groups record only some of them.
pub const MAX_GROUPS: usize = 2_000;

/// How far a group has read, as sums over its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupPosition {
    pub group: String,
    pub consumed: Offset,
    pub end: Offset,
}

#[derive(Clone, Copy, Debug)]
struct ProgressSample {
    at: Wall,
    consumed: Offset,
    end: Offset,
}

/// The samples of the groups of this broker, by name.
#[derive(Debug, Default)]
pub struct ProgressHistory(Mutex<HashMap<String, VecDeque<ProgressSample>>>);

impl ProgressHistory {
    /// Adds a sample for each group, and forgets the others.
    fn add(&self, positions: Vec<GroupPosition>, at: Wall) {
        let mut known = self.0.lock();
        let mut old = std::mem::take(&mut *known);
        for GroupPosition { group, consumed, end } in positions.into_iter().take(MAX_GROUPS) {
            let mut samples = old.remove(&group).unwrap_or_default();
            samples.push_back(ProgressSample { at, consumed, end });
            samples.drain(..samples.len().saturating_sub(SAMPLES));
            known.insert(group, samples);
        }
    }

    /// Three numbers for each sample, the oldest first: its time in milliseconds since the epoch, the consumed records
    /// and all records.
    pub fn encoded(&self, group: &str) -> Bytes {
        let known = self.0.lock();
        let samples = known.get(group).into_iter().flatten();
        tagged::encode_numbers(samples.flat_map(|sample| [sample.at.unix_ms(), sample.consumed, sample.end]))
    }
}

impl GroupPosition {
    /// `None` if the group has no offsets, or if the leader of a partition does not respond.
    fn of(group: &GroupLag) -> Option<GroupPosition> {
        let lags =
            group.partitions.iter().map(|partition| partition.records).collect::<Option<Vec<u64>>>()?;
        let consumed = group.partitions.iter().map(|partition| partition.committed).sum();
        let lag: u64 = lags.iter().sum();
        let end = consumed + lag as Offset;
        (!lags.is_empty()).then(|| GroupPosition { group: group.group.clone(), consumed, end })
    }
}

/// Keeps [`Services::progress`] up to date.
pub async fn run(services: Arc<Services>) {
    let mut lags = services.group_lags.subscribe();
    while lags.changed().await.is_ok() {
        let newest = lags.borrow_and_update().clone();
        let mut positions: Vec<_> = newest.iter().filter_map(GroupPosition::of).collect();
        positions.extend(share_positions(&services).await);
        services.progress.add(positions, services.broker.clock.now().wall);
        sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::group_lag::PartitionLag;

    fn group(lags: &[Option<u64>]) -> GroupLag {
        let partition = |records: &Option<u64>| PartitionLag {
            topic: "t".into(),
            partition: 0,
            committed: 10,
            records: *records,
            unread_since: None,
        };
        let partitions = lags.iter().map(partition).collect();
        GroupLag { group: "g".into(), state: "Stable", members: 1, partitions }
    }

    #[test]
    fn a_position_is_known_once_all_leaders_respond() {
        let position = |lags: &[Option<u64>]| {
            GroupPosition::of(&group(lags)).map(|position| (position.consumed, position.end))
        };
        assert_eq!(position(&[Some(1), Some(7)]), Some((20, 28)));
        assert_eq!(position(&[Some(1), None]), None);
        assert_eq!(position(&[]), None);
    }

    #[test]
    fn the_last_hour_is_kept_for_groups_that_exist() {
        let history = ProgressHistory::default();
        let add = |minute: i64, group: &str| {
            let position = GroupPosition { group: group.into(), consumed: minute, end: 2 * minute };
            history.add(vec![position], Wall::from_unix_ms(minute * 60_000));
        };
        (0..100).for_each(|minute| add(minute, "g"));
        let numbers: Vec<i64> = tagged::decode_numbers(&history.encoded("g")).collect();
        assert_eq!(numbers.len(), 3 * SAMPLES);
        assert_eq!(numbers[..3], [40 * 60_000, 40, 80]);
        add(100, "other");
        assert!(history.encoded("g").is_empty());
    }
}
