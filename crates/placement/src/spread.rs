//! Spreads the replicas and the leaders of each topic, until no node has two more than another.

use crate::layout::{DraftLayout, Measure};
use crate::model::MoveReason;
use std::collections::BTreeMap;

/// A node that fills aims at this share of the mean, which is well within the tolerance.
const FILL: f64 = 0.95;

/// The search for the moves of one topic.
struct Search {
    topic: usize,
    /// The nodes by their replicas of the topic, their bytes, and all their replicas.
    order: Vec<(i32, u64, usize, usize)>,
    /// By source and destination: no replica can go that way.
    blocked: BTreeMap<usize, Vec<bool>>,
}

impl DraftLayout<'_> {
    /// Begins with the largest partitions, so that the small ones even out the result.
    pub(crate) fn spread_topics(&mut self) {
        let mut sums = vec![(0.0, 0.0); self.shares.len()];
        for model in self.partitions.iter().filter(|model| !model.is_pinned) {
            let (bytes, count) = &mut sums[model.topic];
            (*bytes, *count) = (*bytes + model.bytes as f64, *count + 1.0);
        }
        let mut topics: Vec<(f64, usize)> =
            sums.iter().map(|(bytes, count)| bytes / count).zip(0..).collect();
        topics.retain(|(size, at)| {
            size.is_finite() && self.shares[*at].values().any(|share| share.replicas > 1)
        });
        topics.sort_by(|a, b| b.0.total_cmp(&a.0));
        let mean = self.means()[Measure::Bytes as usize];
        // By node: how much smaller than typical its new replicas have been so far.
        let mut owed = vec![0.0; self.nodes.len()];
        for (typical, topic) in topics {
            let mut search = Search::new(self, topic);
            loop {
                let surplus = |node: &usize| self.nodes[*node].bytes() - mean;
                let donors = || self.active.iter().map(surplus).filter(|bytes| *bytes > 0.0);
                let usual = donors().sum::<f64>() / donors().count().max(1) as f64;
                // With a partition of this size, the same move also evens out the stored bytes.
                let wanted = |from, to: usize| {
                    let size =
                        (typical + owed[to]).clamp(0.0, 2.0 * typical) + (surplus(&from) - usual) / 2.0;
                    size.min(FILL * mean - self.nodes[to].bytes()) as u64
                };
                let Some((partition, from, to)) = search.next(self, wanted) else { break };
                owed[to] += typical - self.partitions[partition].bytes as f64;
                self.exchange(partition, from, to, MoveReason::TopicSpread);
                search.order.retain(|(.., node)| ![from, to].contains(node));
                search.insert(self, &[from, to]);
            }
        }
    }

    pub(crate) fn spread_leaders(&mut self) {
        let (means, mut steps) = (self.means(), None);
        while steps.replace(self.steps) != Some(self.steps) {
            for partition in (0..self.partitions.len()).filter(|at| !self.partitions[*at].is_pinned) {
                let Some((&from, followers)) = self.replicas[partition].split_first() else { continue };
                let leaders = |node: &usize| self.share(partition, *node).leaders;
                let is_better = |to: &usize| {
                    leaders(to) + 1 < leaders(&from)
                        && [&from, to].iter().all(|node| self.active.contains(node))
                        && self.keeps_goals_before(Measure::Leaders, &means, &[partition], from, *to)
                };
                if let Some(to) = followers.iter().copied().filter(is_better).min_by_key(leaders) {
                    self.exchange(partition, from, to, MoveReason::Leaders);
                }
            }
        }
    }
}

impl Search {
    fn new(layout: &DraftLayout<'_>, topic: usize) -> Search {
        let mut search = Search { topic, order: vec![], blocked: BTreeMap::new() };
        search.insert(layout, &layout.active);
        search
    }

    fn insert(&mut self, layout: &DraftLayout<'_>, nodes: &[usize]) {
        for &at in nodes {
            let count = layout.shares[self.topic].get(&at).map_or(0, |share| share.replicas);
            let key = (count, layout.nodes[at].bytes() as u64, layout.nodes[at].movable.len(), at);
            self.order.insert(self.order.partition_point(|other| *other < key), key);
        }
    }

    /// Returns a partition of about the `wanted` size, its source and its destination.
    fn next(
        &mut self,
        layout: &DraftLayout<'_>,
        wanted: impl Fn(usize, usize) -> u64,
    ) -> Option<(usize, usize, usize)> {
        let (fewest, ..) = self.order.first()?;
        for &(most, .., from) in self.order.iter().rev().take_while(|(most, ..)| *most > fewest + 1) {
            let blocked = self.blocked.entry(from).or_insert_with(|| vec![false; layout.nodes.len()]);
            let sized = |sizes| layout.nodes[from].of_topic(self.topic, sizes);
            for &(.., to) in self.order.iter().take_while(|(least, ..)| least + 1 < most) {
                if blocked[to] {
                    continue;
                }
                let (size, may_move) =
                    (wanted(from, to), |partition: &usize| layout.may_move(*partition, from, to));
                let nearest =
                    sized(0..=size).rfind(may_move).into_iter().chain(sized(size..=u64::MAX).find(may_move));
                if let Some(partition) = nearest.min_by_key(|at| layout.partitions[*at].bytes.abs_diff(size))
                {
                    return Some((partition, from, to));
                }
                blocked[to] = true;
                if !sized(0..=u64::MAX).any(|partition| layout.keeps_racks(partition, from, to)) {
                    let rack = layout.nodes[to].rack;
                    blocked.iter_mut().zip(&layout.nodes).for_each(|(flag, node)| *flag |= node.rack == rack);
                }
            }
        }
        None
    }
}
