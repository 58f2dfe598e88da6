//! The growth of counters per minute. Idle topics and groups take no space.

use super::{INTERVAL, Minute};
use common::metrics::{TopicCount, TopicCounts};
use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

const TRAFFIC: [TopicCount; 4] =
    [TopicCount::RecordsIn, TopicCount::RecordsOut, TopicCount::BytesIn, TopicCount::BytesOut];
const SAMPLES_PER_MINUTE: usize = 60 / INTERVAL.as_secs() as usize;

/// A topic, and counts in the order of [`TRAFFIC`].
type TopicGrowth = (Arc<str>, [u64; 4]);

#[derive(Debug, Default)]
pub struct MinuteCounts<K, const N: usize>(pub BTreeMap<K, Vec<(Minute, [u64; N])>>);

impl<K: Ord, const N: usize> MinuteCounts<K, N> {
    pub fn add(&mut self, key: K, minute: Minute, growth: [u64; N]) {
        let series = self.0.entry(key).or_default();
        match series.last_mut().filter(|(last, _)| *last == minute) {
            Some((_, counts)) => counts.iter_mut().zip(growth).for_each(|(count, more)| *count += more),
            None => series.push((minute, growth)),
        }
    }

    pub fn retain(&mut self, kept: &RangeInclusive<Minute>) {
        self.0.retain(|_, series| {
            series.retain(|(minute, _)| kept.contains(minute));
            !series.is_empty()
        });
    }
}

#[derive(Debug, Default)]
pub struct TrafficHistory {
    /// Only topics that have had traffic.
    totals: BTreeMap<Arc<str>, [u64; 4]>,
    /// The samples of the last minute: the time that each covers, and its traffic.
    recent: VecDeque<(Duration, Vec<TopicGrowth>)>,
    pub counts: MinuteCounts<Arc<str>, 4>,
}

impl TrafficHistory {
    pub fn add(&mut self, minute: Minute, elapsed: Duration, topics: Vec<(Arc<str>, TopicCounts)>) {
        let totals =
            topics.into_iter().map(|(topic, counts)| (topic, TRAFFIC.map(|count| counts.get(count))));
        let totals = totals.filter(|(_, now)| *now != [0; 4]).collect();
        let earlier = std::mem::replace(&mut self.totals, totals);
        let mut sample = vec![];
        for (topic, now) in self.totals.iter().filter(|(topic, now)| earlier.get(*topic) != Some(now)) {
            let before = earlier.get(topic).copied().unwrap_or_default();
            // The counters of a recreated topic may have restarted at zero.
            let growth = std::array::from_fn(|at| now[at].checked_sub(before[at]).unwrap_or(now[at]));
            self.counts.add(topic.clone(), minute, growth);
            sample.push((topic.clone(), growth));
        }
        self.recent.push_front((elapsed, sample));
        self.recent.truncate(SAMPLES_PER_MINUTE);
    }

    /// The covered time, and the traffic. A topic can occur several times.
    pub(crate) fn last_minute(&self) -> (Duration, impl Iterator<Item = &TopicGrowth>) {
        (self.recent.iter().map(|(time, _)| time).sum(), self.recent.iter().flat_map(|(_, topics)| topics))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::metrics::TopicTraffic;

    #[test]
    fn a_burst_leaves_the_rate_after_a_minute_and_the_history_after_an_hour() {
        let (traffic, mut history) = (TopicTraffic::default(), TrafficHistory::default());
        let mut sample = |records| {
            traffic.of("orders").add(TopicCount::RecordsIn, records);
            history.add(1, INTERVAL, traffic.read(|_| true).0);
            let (time, growth) = history.last_minute();
            (time.as_secs(), growth.map(|(_, counts)| counts[0]).sum::<u64>())
        };
        assert_eq!([5, 2].map(&mut sample), [(5, 5), (10, 7)]);
        assert_eq!([0; 12].map(sample)[9..], [(60, 7), (60, 2), (60, 0)]);
        assert_eq!(history.counts.0["orders"], [(1, [7, 0, 0, 0])]);
        history.counts.retain(&(2..=62));
        assert!(history.counts.0.is_empty());
    }
}
