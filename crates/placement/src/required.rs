//! The goals that protect records: replicas on nodes that stay, in different racks, on disks with free space.

use crate::layout::{DISK_MARGIN, DraftLayout};
use crate::model::{MoveReason, NEGLIGIBLE_BYTES, NodeCondition, PlacementObstacle};
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl DraftLayout<'_> {
    /// Begins with the largest partitions, so that the small ones even out the result.
    pub(crate) fn place_required(&mut self) -> Vec<(usize, PlacementObstacle)> {
        let is_due = |at: &usize| self.partitions[*at].new_factor.is_some() || self.leaving(*at).is_some();
        let mut due: Vec<_> = (0..self.partitions.len()).filter(is_due).collect();
        due.sort_by_key(|partition| Reverse(self.partitions[*partition].bytes));
        due.into_iter().filter_map(|partition| Some((partition, self.place(partition).err()?))).collect()
    }

    /// A lost node comes first, because there may be a replacement for only one.
    fn leaving(&self, partition: usize) -> Option<(MoveReason, usize)> {
        let reason = |&node: &usize| match self.nodes[node].condition {
            NodeCondition::Lost => Some((MoveReason::LostNode, node)),
            NodeCondition::Draining => Some((MoveReason::Drain, node)),
            NodeCondition::Active | NodeCondition::Away => None,
        };
        self.replicas[partition].iter().filter_map(reason).min()
    }

    fn place(&mut self, partition: usize) -> Result<(), PlacementObstacle> {
        let model = &self.partitions[partition];
        if model.is_pinned {
            return Err(PlacementObstacle::Pinned);
        }
        let factor = model.new_factor.unwrap_or(model.replicas.len()).max(1);
        let can_host =
            |node: &&usize| !self.nodes[**node].is_cordoned || self.replicas[partition].contains(node);
        let nodes = self.active.iter().filter(can_host).count();
        let obstacle = if factor > nodes {
            PlacementObstacle::TooFewNodes { factor, nodes }
        } else {
            PlacementObstacle::NoSpace
        };
        while self.replicas[partition].len() > factor {
            let surplus = self.most_dispensable(partition);
            self.change(partition, MoveReason::ReplicationFactor, |all| {
                all.retain(|node| Some(*node) != surplus)
            });
        }
        while let Some((reason, from)) = self.leaving(partition) {
            let to = self.best_target(partition, Some(from), |_| true).ok_or(obstacle)?;
            self.exchange(partition, from, to, reason);
        }
        while self.replicas[partition].len() < factor {
            let to = self.best_target(partition, None, |_| true).ok_or(obstacle)?;
            self.change(partition, MoveReason::ReplicationFactor, |all| all.push(to));
        }
        Ok(())
    }

    fn most_dispensable(&self, partition: usize) -> Option<usize> {
        let replicas = &self.replicas[partition];
        replicas.iter().copied().max_by_key(|&node| {
            (
                self.nodes[node].condition != NodeCondition::Active,
                self.rack_mates(partition, node, Some(node)),
                node != replicas[0],
                self.share(partition, node).replicas,
                self.nodes[node].bytes() as u64,
            )
        })
    }

    /// The node for a replica that replaces the one on `from`, by the order of the goals.
    fn best_target(
        &self,
        partition: usize,
        from: Option<usize>,
        is_allowed: impl Fn(usize) -> bool,
    ) -> Option<usize> {
        let bytes = self.partitions[partition].bytes;
        let fits = |&to: &usize| {
            !self.replicas[partition].contains(&to) && is_allowed(to) && self.nodes[to].has_room_for(bytes)
        };
        self.active.iter().copied().filter(fits).min_by_key(|&to| {
            let node = &self.nodes[to];
            (
                self.rack_mates(partition, to, from),
                node.usage_with(bytes) > self.disk_limit - DISK_MARGIN,
                self.share(partition, to).replicas,
                if bytes > NEGLIGIBLE_BYTES { node.bytes() as u64 } else { node.movable.len() as u64 },
            )
        })
    }

    pub(crate) fn spread_over_racks(&mut self) {
        let mut racks = BTreeSet::new();
        let one_per_rack =
            Vec::from_iter(self.active.iter().copied().filter(|at| racks.insert(self.nodes[*at].rack)));
        for partition in (0..self.partitions.len()).filter(|at| !self.partitions[*at].is_pinned) {
            while let Some(from) = self.most_dispensable(partition) {
                let mates = self.rack_mates(partition, from, Some(from));
                let is_better = |to: usize| self.rack_mates(partition, to, Some(from)) < mates;
                let can_improve =
                    mates > 0 && self.active.contains(&from) && one_per_rack.iter().copied().any(is_better);
                let to = can_improve.then(|| self.best_target(partition, Some(from), is_better)).flatten();
                let Some(to) = to else { break };
                self.exchange(partition, from, to, MoveReason::Racks);
            }
        }
    }

    pub(crate) fn relieve_disks(&mut self) {
        for from in self.active.clone() {
            if self.nodes[from].usage_with(0) > self.disk_limit {
                self.relieve(from);
            }
        }
    }

    /// Takes the largest replicas that do not overshoot the goal, and then the smallest of the others.
    fn relieve(&mut self, from: usize) {
        let goal = self.disk_limit - DISK_MARGIN;
        if self.active.iter().all(|to| self.nodes[*to].usage_with(0) >= goal) {
            return;
        }
        let sizes = self.nodes[from].movable.iter().map(|&(_, bytes, partition)| (bytes, partition));
        let sizes: BTreeSet<_> = sizes.filter(|(bytes, _)| *bytes > NEGLIGIBLE_BYTES).collect();
        for (nth, &(bytes, partition)) in sizes.iter().rev().chain(&sizes).enumerate() {
            let usage = self.nodes[from].usage_with(0);
            let freed = self.nodes[from].usage_with(bytes) - usage;
            let is_needed = if nth < sizes.len() { usage - freed >= goal } else { usage > self.disk_limit };
            let is_allowed =
                |to| self.keeps_racks(partition, from, to) && self.nodes[to].usage_with(bytes) <= goal;
            if is_needed
                && self.replicas[partition].contains(&from)
                && let Some(to) = self.best_target(partition, Some(from), is_allowed)
            {
                self.exchange(partition, from, to, MoveReason::DiskSpace);
            }
        }
    }
}
