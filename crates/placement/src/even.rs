//! Evens out one measure over the nodes.
//!
//! A node that is further from the mean than the tolerance is brought well within it, so that small fluctuations cause
//! no further moves. It trades with the most different node first, and by the cheapest method.

use crate::layout::{DraftLayout, LoadVector, Measure};
use crate::model::{MoveReason, NEGLIGIBLE_BYTES};
use std::collections::{BTreeMap, BTreeSet};

/// The part of the tolerance within which a node needs no more steps.
const SETTLED: f64 = 0.7;
/// The part of the tolerance by which a partner may pass the mean.
const OVERSHOOT: f64 = 0.5;
/// A step that transfers more of the difference between two nodes would mostly reverse it.
pub(crate) const MAX_TRANSFER: f64 = 0.8;
/// A swap copies two replicas, so the second one must be at most this heavy, relative to the first.
const MAX_COUNTERWEIGHT: f64 = 0.8;
const MAX_COUNTERPARTS: usize = 16;
/// Each attempt to move replicas scans those of one node, so the less promising partners are not tried.
const MAX_PARTNERS: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Method {
    Leadership,
    Move,
    /// Of two partitions of one topic, which keeps the topic's spread.
    Swap,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fit {
    /// Any number of steps that leave both nodes near the mean.
    Exact,
    /// A small amount, between nodes on the same side of the mean. Racks can keep many nodes there.
    Level,
    /// One step that narrows the gap, if the partitions are too large for that.
    Coarse,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Trade {
    from: usize,
    to: usize,
    method: Method,
    fit: Fit,
}

impl Measure {
    const ALL: [Measure; 4] = [Measure::Bytes, Measure::Traffic, Measure::Replicas, Measure::Leaders];

    /// The accepted distance from the mean.
    pub(crate) fn tolerance(self, mean: f64) -> f64 {
        match self {
            Measure::Bytes => (0.1 * mean).max(16e6),
            Measure::Traffic => (0.25 * mean).max(1e6),
            Measure::Replicas | Measure::Leaders => 0.1 * mean,
        }
    }

    /// An even number of replicas is not worth a copy of records.
    fn may_copy(self, bytes: u64) -> bool {
        self != Measure::Replicas || bytes <= NEGLIGIBLE_BYTES
    }

    fn goal(self) -> (MoveReason, &'static [(Method, Fit)]) {
        use {Fit::*, Method::*};
        const ANY: &[(Method, Fit)] = &[
            (Leadership, Exact),
            (Leadership, Level),
            (Leadership, Coarse),
            (Move, Exact),
            (Swap, Exact),
            (Move, Level),
            (Swap, Level),
            (Move, Coarse),
            (Swap, Coarse),
        ];
        match self {
            Measure::Bytes => (MoveReason::StoredBytes, &ANY[3..]),
            Measure::Traffic => (MoveReason::Traffic, ANY),
            Measure::Replicas => (MoveReason::ReplicaCount, &[(Move, Exact), (Move, Level), (Move, Coarse)]),
            Measure::Leaders => (MoveReason::Leaders, &ANY[..3]),
        }
    }
}

struct Equalizer<'a, 'b> {
    layout: &'a mut DraftLayout<'b>,
    measure: Measure,
    means: LoadVector,
    tolerance: f64,
    /// Smaller steps are not worth a move.
    min_step: f64,
    failed: BTreeSet<Trade>,
    /// By node and rack: whether the node has a replica that could move there.
    reach: BTreeMap<(usize, usize), bool>,
    /// By node: false if all its replicas are too large to copy.
    can_give: Vec<bool>,
}

impl DraftLayout<'_> {
    pub(crate) fn even_out(&mut self, measure: Measure) {
        let (means, mut nodes) = (self.means(), self.active.clone());
        let tolerance = measure.tolerance(means[measure as usize]);
        let min_step = tolerance / means[Measure::Replicas as usize].max(100.0);
        let can_give = self
            .nodes
            .iter()
            .map(|node| node.movable.is_empty() || node.movable.iter().any(|entry| measure.may_copy(entry.1)))
            .collect();
        let (failed, reach) = Default::default();
        let mut equalizer =
            Equalizer { layout: self, measure, means, tolerance, min_step, failed, reach, can_give };
        nodes.sort_by(|a, b| equalizer.surplus(*b).abs().total_cmp(&equalizer.surplus(*a).abs()));
        for node in nodes {
            if equalizer.surplus(node).abs() > tolerance {
                while equalizer.surplus(node).abs() > SETTLED * tolerance && equalizer.improve(node) {}
            }
        }
    }

    /// The load that goes from one node to the other if they exchange their roles in these partitions.
    fn transfer(&self, measure: Measure, partitions: &[usize], from: usize, to: usize) -> f64 {
        let load = |partition: &usize, node| self.load_on(*partition, node)[measure as usize];
        partitions.iter().map(|partition| load(partition, from) - load(partition, to)).sum()
    }

    /// Whether such an exchange leaves the more important measures at least as even.
    pub(crate) fn keeps_goals_before(
        &self,
        goal: Measure,
        means: &LoadVector,
        partitions: &[usize],
        from: usize,
        to: usize,
    ) -> bool {
        Measure::ALL[..goal as usize].iter().all(|&measure| {
            let (mean, amount) = (means[measure as usize], self.transfer(measure, partitions, from, to));
            let excess =
                |load: f64| ((load - mean).abs() - SETTLED * measure.tolerance(mean)).max(0.0).powi(2);
            let [giver, taker] = [from, to].map(|node| self.nodes[node].load[measure as usize]);
            excess(giver - amount) + excess(taker + amount) <= excess(giver) + excess(taker)
        })
    }
}

impl Equalizer<'_, '_> {
    fn surplus(&self, node: usize) -> f64 {
        self.layout.nodes[node].load[self.measure as usize] - self.means[self.measure as usize]
    }

    fn improve(&mut self, node: usize) -> bool {
        let own = self.surplus(node);
        let gaps =
            self.layout.active.iter().map(|&other| ((own - self.surplus(other)) * own.signum(), other));
        let mut partners: Vec<_> = gaps.filter(|(gap, _)| *gap > SETTLED * self.tolerance).collect();
        partners.sort_by(|a, b| b.0.total_cmp(&a.0));
        for &(method, fit) in self.measure.goal().1 {
            let mut attempts = 0;
            for &(gap, partner) in &partners {
                let (from, to) = if own > 0.0 { (node, partner) } else { (partner, node) };
                let (offered, margin) = (gap - own.abs(), OVERSHOOT * self.tolerance);
                let amount = match fit {
                    Fit::Coarse => MAX_TRANSFER * gap,
                    _ if (offered >= 0.0) != (fit == Fit::Exact) => continue,
                    _ => (gap / 2.0).min(own.abs() - margin).min(offered.max(margin)),
                };
                let (trade, copies) = (Trade { from, to, method, fit }, method != Method::Leadership);
                if attempts == MAX_PARTNERS
                    || (copies && !self.reaches(from, to))
                    || self.failed.contains(&trade)
                {
                    continue;
                }
                if self.trade(trade, amount) {
                    return true;
                }
                self.failed.insert(trade);
                attempts += usize::from(copies);
            }
        }
        false
    }

    fn reaches(&mut self, from: usize, to: usize) -> bool {
        let (layout, measure) = (&*self.layout, self.measure);
        let fits =
            |&(_, bytes, partition): &_| measure.may_copy(bytes) && layout.keeps_racks(partition, from, to);
        self.can_give[from]
            && *self
                .reach
                .entry((from, layout.nodes[to].rack))
                .or_insert_with(|| layout.nodes[from].movable.iter().any(fits))
    }

    /// Transfers at most `amount`. Returns whether it has transferred anything.
    fn trade(&mut self, trade @ Trade { from, to, fit, .. }: Trade, mut amount: f64) -> bool {
        let steps = self.layout.steps;
        for partition in self.candidates(trade, amount) {
            let Some(step) = self.step(trade, partition, amount) else { continue };
            amount -= self.layout.transfer(self.measure, &step, from, to);
            step.iter()
                .for_each(|partition| self.layout.exchange(*partition, from, to, self.measure.goal().0));
            if fit == Fit::Coarse || amount < self.min_step {
                break;
            }
        }
        self.layout.steps > steps
    }

    /// The best one first.
    fn candidates(&self, trade @ Trade { from, to, method, fit }: Trade, amount: f64) -> Vec<usize> {
        let layout = &*self.layout;
        let node = &layout.nodes[from];
        let pool: Vec<_> = match method {
            Method::Leadership => node.led.range((to, 0)..(to + 1, 0)).map(|entry| (0, entry.1)).collect(),
            _ => node
                .movable
                .iter()
                .filter(|entry| self.measure.may_copy(entry.1))
                .map(|entry| (entry.1, entry.2))
                .collect(),
        };
        let scored = pool.into_iter().filter_map(|(bytes, partition)| {
            let weight = self
                .is_possible(trade, partition)
                .then(|| layout.transfer(self.measure, &[partition], from, to))?;
            let score = match fit {
                Fit::Coarse => -(weight - amount / MAX_TRANSFER / 2.0).abs(),
                _ => weight / (bytes as f64 + NEGLIGIBLE_BYTES as f64),
            };
            (weight >= self.min_step).then_some((score, partition))
        });
        let mut scored = Vec::from_iter(scored);
        scored.sort_by(|a, b| b.0.total_cmp(&a.0));
        scored.into_iter().map(|(_, partition)| partition).collect()
    }

    fn is_possible(&self, Trade { from, to, method, .. }: Trade, partition: usize) -> bool {
        let layout = &*self.layout;
        let share = |node| layout.share(partition, node);
        match method {
            Method::Leadership => self.measure != Measure::Leaders || share(from).leaders > share(to).leaders,
            Method::Move => share(from).replicas > share(to).replicas && layout.may_move(partition, from, to),
            Method::Swap => layout.may_move(partition, from, to),
        }
    }

    /// The partitions in which the two nodes are to exchange their roles.
    fn step(
        &self,
        trade @ Trade { from, to, method, .. }: Trade,
        partition: usize,
        amount: f64,
    ) -> Option<Vec<usize>> {
        let layout = &*self.layout;
        let transfer = |step: &[usize]| layout.transfer(self.measure, step, from, to);
        let weight = transfer(&[partition]);
        let useful = self.min_step.max((1.0 - MAX_COUNTERWEIGHT) * weight)..=amount;
        if useful.is_empty() || !self.is_possible(trade, partition) {
            return None;
        }
        let is_good = |step: &[usize]| {
            useful.contains(&transfer(step))
                && layout.keeps_goals_before(self.measure, &self.means, step, from, to)
        };
        if method != Method::Swap {
            return is_good(&[partition]).then(|| vec![partition]);
        }
        let smallest = if self.measure == Measure::Bytes { (weight - amount) as u64 } else { 0 };
        let others = layout.nodes[to].of_topic(layout.partitions[partition].topic, smallest..=u64::MAX);
        let others = others.filter(|other| layout.may_move(*other, to, from)).take(MAX_COUNTERPARTS);
        // The return of a replica that is only planned to arrive saves its copy.
        let is_copied = |other: &usize| !layout.partitions[*other].replicas.contains(&layout.nodes[from].id);
        Some(vec![partition, others.filter(|other| is_good(&[partition, *other])).min_by_key(is_copied)?])
    }
}
