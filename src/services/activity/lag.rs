//! The consumer lag of each group in each topic, with one sample per minute.

use super::{MINUTE_MS, Minute};
use crate::services::lag::group_lag::{GroupLag, LagInTopic};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use transport::wire::tagged;

/// The time over which the trend is measured.
const TREND_MS: i64 = 5 * MINUTE_MS;
/// Bounds the memory for deleted and moved groups, of which a client can leave any number within an hour.
const MAX_FORMER_GROUPS: usize = 2_000;

/// Sums over the partitions whose lag is known.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct LagSample {
    pub at_ms: i64,
    pub partitions: u32,
    consumed: i64,
    pub lag: i64,
}

#[derive(Debug, Default)]
pub struct LagSeries {
    /// The very first sample, and the last one of each minute.
    samples: Vec<LagSample>,
    pub unread_since: Option<i64>,
}

#[derive(Debug, Default)]
pub struct LagHistory {
    /// By group and topic. A group's past stays here when it moves to another coordinator.
    pub groups: BTreeMap<String, BTreeMap<String, LagSeries>>,
    sampled_at_ms: i64,
}

impl LagSample {
    fn minute(&self) -> Minute {
        self.at_ms / MINUTE_MS
    }
}

impl LagSeries {
    fn add(&mut self, at_ms: i64, topic: &LagInTopic) {
        let sample =
            LagSample { at_ms, partitions: topic.known, consumed: topic.consumed, lag: topic.records };
        if self.samples.len() > 1 {
            self.samples.pop_if(|last| last.minute() == sample.minute());
        }
        self.samples.push(sample);
        self.unread_since = topic.unread_since;
    }

    /// The growth of the lag per minute. Only samples of the same number of partitions are comparable.
    pub fn trend(&self) -> Option<f64> {
        let (last, earlier) = self.samples.split_last()?;
        let first = earlier.iter().find(|sample| {
            (1..=TREND_MS).contains(&(last.at_ms - sample.at_ms)) && sample.partitions == last.partitions
        })?;
        Some((last.lag - first.lag) as f64 * MINUTE_MS as f64 / (last.at_ms - first.at_ms) as f64)
    }

    /// Whether the lag is lower than at the last sample that is half a minute old, although [`LagSeries::trend`] may
    /// not show that yet.
    pub(crate) fn has_just_shrunk(&self) -> bool {
        let Some(last) = self.samples.last() else { return false };
        self.samples
            .iter()
            .rfind(|it| last.at_ms - it.at_ms >= MINUTE_MS / 2)
            .is_some_and(|it| last.lag < it.lag)
    }

    /// The last sample of each minute, with the records consumed per second before it.
    pub fn minutes(&self) -> impl Iterator<Item = (Minute, &LagSample, Option<f64>)> {
        self.samples.iter().enumerate().filter_map(|(nth, sample)| {
            let previous =
                self.samples[..nth].last().filter(|previous| previous.partitions == sample.partitions);
            let rate = previous.map(|previous| {
                let records = sample.consumed.saturating_sub(previous.consumed).max(0);
                1e3 * records as f64 / (sample.at_ms - previous.at_ms).max(1) as f64
            });
            let is_last = self.samples.get(nth + 1).is_none_or(|next| next.minute() != sample.minute());
            is_last.then_some((sample.minute(), sample, rate))
        })
    }
}

impl LagHistory {
    pub fn add<'a>(&mut self, at_ms: i64, groups: impl Iterator<Item = &'a GroupLag>) {
        self.sampled_at_ms = at_ms;
        for group in groups.filter(|group| group.has_history && !group.topics.is_empty()) {
            let topics = self.groups.entry(group.group.clone()).or_default();
            for topic in &group.topics {
                topics.entry(topic.topic.clone()).or_default().add(at_ms, topic);
            }
        }
        // The new coordinator of a group reports the current minute.
        let is_superseded = |last: &mut LagSample| last.at_ms != at_ms && last.minute() == at_ms / MINUTE_MS;
        let mut former = 0;
        self.groups.retain(|_, topics| {
            topics.retain(|_, series| {
                while series.samples.pop_if(is_superseded).is_some() {}
                !series.samples.is_empty()
            });
            match topics.values().filter_map(|series| Some(series.samples.last()?.at_ms == at_ms)).max() {
                None => false,
                Some(is_current) => {
                    former += usize::from(!is_current);
                    is_current || former <= MAX_FORMER_GROUPS
                }
            }
        });
    }

    pub fn retain(&mut self, kept: &RangeInclusive<Minute>) {
        self.groups.retain(|_, topics| {
            topics.retain(|_, series| {
                series.samples.retain(|sample| kept.contains(&sample.minute()));
                !series.samples.is_empty()
            });
            !topics.is_empty()
        });
    }

    /// The topics for which the group had offsets at the last sample.
    pub fn current(&self, group: &str) -> impl Iterator<Item = (&String, &LagSeries, &LagSample)> {
        self.groups.get(group).into_iter().flatten().filter_map(|(topic, series)| {
            Some((topic, series, series.samples.last().filter(|last| last.at_ms == self.sampled_at_ms)?))
        })
    }

    /// The value of [`tagged::PROGRESS`].
    pub fn progress(&self, group: &str, is_visible: impl Fn(&str) -> bool) -> Bytes {
        let mut sums: BTreeMap<Minute, [i64; 3]> = BTreeMap::new();
        let topics = self.groups.get(group).into_iter().flatten().filter(|(topic, _)| is_visible(topic));
        for (minute, sample, _) in topics.flat_map(|(_, series)| series.minutes()) {
            if sample.partitions > 0 {
                let [_, consumed, end] = sums.entry(minute).or_insert([sample.at_ms, 0, 0]);
                *consumed = consumed.saturating_add(sample.consumed);
                *end = end.saturating_add(sample.consumed).saturating_add(sample.lag);
            }
        }
        tagged::encode_numbers(sums.into_values().flatten())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::lag::group_lag::PartitionLag;

    /// Each sample has its second, and the committed offset and lag of each partition.
    fn history(samples: &[(i64, &[(i64, u64)])]) -> LagHistory {
        let mut history = LagHistory::default();
        for (second, partitions) in samples {
            let partition = |&(committed, lag): &(i64, u64)| PartitionLag {
                topic: "t".into(),
                partition: 0,
                committed,
                records: Some(lag),
                unread_since: None,
            };
            let partitions = partitions.iter().map(partition).collect();
            let group = GroupLag::new("g".into(), "Stable", partitions);
            history.add(second * 1000, [group].iter());
        }
        history
    }

    fn minutes(history: &LagHistory) -> Vec<(Minute, i64, Option<f64>)> {
        history.groups["g"]["t"].minutes().map(|(minute, sample, rate)| (minute, sample.lag, rate)).collect()
    }

    #[test]
    fn the_trend_is_known_from_the_second_sample_on() {
        let history = history(&[(0, &[(0, 5)]), (5, &[(9, 9)]), (30, &[(60, 15)])]);
        assert_eq!(history.groups["g"]["t"].trend(), Some(20.0));
        assert_eq!(minutes(&history), [(0, 15, Some(2.0))]);
        assert_eq!(history.progress("g", |_| true), tagged::encode_numbers([30_000, 60, 75]));
        assert!(history.progress("g", |_| false).is_empty());
    }

    #[test]
    fn the_first_commit_for_a_partition_is_neither_progress_nor_a_trend() {
        let history = history(&[(0, &[(0, 5)]), (60, &[(0, 5), (1_000_000, 70)])]);
        assert_eq!(history.groups["g"]["t"].trend(), None);
        assert_eq!(minutes(&history), [(0, 5, None), (1, 75, None)]);
    }

    #[test]
    fn short_lived_groups_do_not_accumulate() {
        let (mut history, live) = (LagHistory::default(), MAX_FORMER_GROUPS + 1);
        let partition = PartitionLag {
            topic: "t".into(),
            partition: 0,
            committed: 0,
            records: Some(1),
            unread_since: None,
        };
        for second in [0, 5, 60, 120] {
            let group = |nth| GroupLag::new(format!("{second}-{nth}"), "Empty", vec![partition.clone()]);
            let groups: Vec<_> = (0..live).map(group).collect();
            history.add(second * 1000, groups.iter());
            assert!(groups.iter().all(|group| history.current(&group.group).count() == 1));
            assert!(history.groups.len() <= live + MAX_FORMER_GROUPS);
        }
    }

    #[test]
    fn a_group_that_has_moved_leaves_only_its_complete_minutes() {
        let mut history = history(&[(0, &[(0, 5)]), (60, &[(0, 6)]), (65, &[])]);
        assert_eq!((minutes(&history), history.current("g").count()), (vec![(0, 5, None)], 0));
        history.retain(&(1..=61));
        assert!(history.groups.is_empty());
    }
}
