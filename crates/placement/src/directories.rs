//! Balances the log directories of each node: their records are to take the same share of the space available to them.

use crate::even::MAX_TRANSFER;
use crate::layout::Measure;
use crate::model::*;
use std::collections::{BTreeMap, BTreeSet};

struct Directory {
    is_cordoned: bool,
    space: DiskSpace,
    stored: f64,
    added: f64,
    /// Sizes and partitions.
    movable: BTreeSet<(u64, usize)>,
}

/// Leaves out the nodes that gain or lose replicas by the `others`, because their sizes are about to change.
pub(crate) fn plan(cluster: &ClusterModel, others: &[PlannedMove]) -> Vec<PlannedMove> {
    let mut changing = BTreeSet::<i32>::new();
    for planned in others.iter().filter(|planned| planned.bytes > NEGLIGIBLE_BYTES) {
        let [old, new] =
            [&cluster.partitions[planned.partition].replicas, &planned.replicas].map(BTreeSet::from_iter);
        changing.extend(&old ^ &new);
    }
    let (taken, mut moves) =
        (BTreeSet::from_iter(others.iter().map(|other| other.partition)), BTreeMap::new());
    let is_due = |node: &&NodeModel| node.directories.len() > 1 && node.condition == NodeCondition::Active;
    for node in cluster.nodes.iter().filter(is_due).filter(|node| !changing.contains(&node.id)) {
        let is_movable =
            |at: usize| !cluster.partitions[at].is_pinned && !taken.contains(&at) && !moves.contains_key(&at);
        let mut directories =
            Vec::from_iter(node.directories.iter().map(|model| Directory::new(model, is_movable)));
        while let Some((from, to, (bytes, partition))) = next_move(&directories) {
            directories[from].movable.remove(&(bytes, partition));
            directories[from].added -= bytes as f64;
            directories[to].added += bytes as f64;
            let (replicas, directory) = (cluster.partitions[partition].replicas.clone(), Some((node.id, to)));
            moves.insert(
                partition,
                PlannedMove { partition, replicas, directory, bytes, reason: MoveReason::Directories },
            );
        }
    }
    moves.into_values().collect()
}

impl NodeModel {
    /// Replaces a replica and its partial copy by the result of its move to the directory `to`.
    pub fn assume_moved(&mut self, partition: usize, to: usize) {
        let mut whole = 0;
        for DirectoryModel { space, replicas, .. } in &mut self.directories {
            for (_, bytes) in replicas.extract_if(.., |(at, _)| *at == partition) {
                (whole, space.free) = (whole.max(bytes), space.free.saturating_add(bytes));
            }
        }
        let DirectoryModel { space, replicas, .. } = &mut self.directories[to];
        space.free = space.free.saturating_sub(whole);
        replicas.push((partition, whole));
    }
}

impl Directory {
    fn new(model: &DirectoryModel, is_movable: impl Fn(usize) -> bool) -> Directory {
        let movable =
            model.replicas.iter().filter(|(at, bytes)| *bytes > NEGLIGIBLE_BYTES && is_movable(*at));
        Directory {
            is_cordoned: model.is_cordoned,
            space: model.space,
            stored: model.replicas.iter().map(|(_, bytes)| *bytes as f64).sum(),
            added: 0.0,
            movable: movable.map(|&(partition, bytes)| (bytes, partition)).collect(),
        }
    }

    fn capacity(&self) -> f64 {
        (self.stored + self.space.free as f64).max(1.0)
    }

    fn fill(&self) -> f64 {
        (self.stored + self.added) / self.capacity()
    }
}

fn next_move(directories: &[Directory]) -> Option<(usize, usize, (u64, usize))> {
    let mut order: Vec<_> =
        directories.iter().enumerate().filter(|(_, known)| known.space.total > 0).collect();
    order.sort_by(|(_, a), (_, b)| a.fill().total_cmp(&b.fill()));
    let mut pairs = order.iter().rev().flat_map(|fuller| order.iter().map(move |emptier| (fuller, emptier)));
    pairs.find_map(|(&(from, source), &(to, target))| {
        let ideal = (source.fill() - target.fill()) / (1.0 / source.capacity() + 1.0 / target.capacity());
        if target.is_cordoned || ideal <= Measure::Bytes.tolerance(source.stored + source.added - ideal) {
            return None;
        }
        let sizes = source.movable.range(..((2.0 * MAX_TRANSFER * ideal) as u64, 0));
        let fitting = sizes.filter(|(bytes, _)| target.space.has_room_beside(target.added, *bytes));
        Some((from, to, *fitting.min_by_key(|(bytes, _)| bytes.abs_diff(ideal as u64))?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_running_move_is_not_planned_again_with_another_replica() {
        const GB: u64 = 1 << 30;
        let directory = |replicas| DirectoryModel {
            space: DiskSpace { total: 100 * GB, free: 90 * GB },
            replicas,
            is_cordoned: false,
        };
        let directories = vec![directory(vec![(0, GB), (1, GB)]), directory(vec![(0, GB / 100)])];
        let partition = |is_pinned| PartitionModel { replicas: vec![1], is_pinned, ..Default::default() };
        let mut cluster = ClusterModel {
            nodes: vec![NodeModel { id: 1, rack: None, condition: NodeCondition::Active, directories }],
            partitions: vec![partition(true), partition(false)],
            max_disk_percent: DEFAULT_DISK_PERCENT,
        };
        assert_eq!(plan(&cluster, &[]).len(), 1);
        cluster.nodes[0].assume_moved(0, 1);
        assert!(plan(&cluster, &[]).is_empty());
    }
}
