//! Follows the running moves.

use super::load::ClusterLoad;
use common::types::{Offset, TopicPartition};
use metadata::MetadataImage;
use metadata::change::BalancerMove;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// The time left is estimated from the rate in this time.
const RATE_WINDOW: Duration = Duration::from_secs(30);
/// Until then, the throttle's burst distorts the rate.
const MIN_RATE_WINDOW: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct BalancerProgress {
    copies: BTreeMap<TopicPartition, CopyProgress>,
    /// The bytes left of the whole plan.
    samples: VecDeque<(Instant, u64)>,
}

struct CopyProgress {
    bytes_left: u64,
    /// The size and the log end offset of each copy that exists.
    positions: Vec<Option<(u64, Offset)>>,
    advanced_at: Instant,
}

impl BalancerProgress {
    pub fn update(&mut self, image: &MetadataImage, load: &ClusterLoad) {
        let mut earlier = std::mem::take(&mut self.copies);
        for (&at, BalancerMove { copies, .. }) in &image.balancer.moves {
            let Some(partition) = image.topics.partition(at) else { continue };
            let position = |place| load.replica(at, place).map(|replica| (replica.bytes, replica.end));
            let (whole, _) =
                partition.replicas.iter().copied().filter_map(position).max().unwrap_or_default();
            let pending = copies
                .iter()
                .filter(|copy| !partition.replicas.contains(copy) || !partition.isr.contains(&copy.broker));
            let positions = Vec::from_iter(pending.copied().map(position));
            let bytes_left =
                positions.iter().map(|own| whole.saturating_sub(own.unwrap_or_default().0)).sum();
            let same =
                earlier.remove(&at).filter(|known| known.positions == positions && !image.balancer.is_paused);
            let advanced_at = same.map_or_else(Instant::now, |known| known.advanced_at);
            self.copies.insert(at, CopyProgress { bytes_left, positions, advanced_at });
        }
    }

    pub fn started(&mut self, at: TopicPartition, bytes_left: u64) {
        self.copies.insert(at, CopyProgress { bytes_left, positions: vec![], advanced_at: Instant::now() });
    }

    pub fn bytes_left(&self, at: TopicPartition) -> u64 {
        self.copies.get(&at).map_or(0, |copy| copy.bytes_left)
    }

    pub(crate) fn stalled_for(&self, at: TopicPartition) -> Duration {
        self.copies.get(&at).map_or(Duration::ZERO, |copy| copy.advanced_at.elapsed())
    }

    /// A new plan has another total.
    pub(crate) fn forget_rate(&mut self) {
        self.samples.clear();
    }

    /// `None` while nothing advances.
    pub(crate) fn time_left(&mut self, bytes: u64, throttle: i64) -> Option<Duration> {
        self.samples.retain(|(time, _)| time.elapsed() <= RATE_WINDOW);
        self.samples.push_back((Instant::now(), bytes));
        let rate = match self.samples.front().filter(|(time, _)| time.elapsed() >= MIN_RATE_WINDOW) {
            Some((time, then)) => then.saturating_sub(bytes) as f64 / time.elapsed().as_secs_f64(),
            None => throttle as f64,
        };
        Duration::try_from_secs_f64((bytes as f64 / rate).ceil()).ok()
    }
}
