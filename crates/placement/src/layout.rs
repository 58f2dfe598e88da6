//! The assignment while it is being planned, with its sums. Nodes and partitions are indexes here.

use crate::model::*;
use crate::racks::rack_numbers;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// A full disk is relieved to this much below the limit. Optional moves stop at twice that distance, so that they do
/// not fill it again.
pub(crate) const DISK_MARGIN: f64 = 0.05;
/// Nodes that share a file system report nearly the same usage.
const SAME_USAGE: f64 = 0.01;

/// In the order of their goals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    Bytes,
    Traffic,
    Replicas,
    Leaders,
}

/// By [`Measure`].
pub(crate) type LoadVector = [f64; 4];

pub(crate) struct DraftLayout<'a> {
    pub partitions: &'a [PartitionModel],
    pub nodes: Vec<LayoutNode>,
    /// The nodes that may receive replicas.
    pub active: Vec<usize>,
    /// By partition.
    pub replicas: Vec<Vec<usize>>,
    /// By topic and node.
    pub shares: Vec<BTreeMap<usize, TopicShare>>,
    pub disk_limit: f64,
    pub steps: usize,
    /// The most important reason for the steps of each partition, and the number of the first such step.
    reasons: BTreeMap<usize, (MoveReason, usize)>,
}

#[derive(Default)]
pub(crate) struct LayoutNode {
    pub id: i32,
    pub rack: usize,
    pub condition: NodeCondition,
    pub load: LoadVector,
    /// The topic, size and index of each partition that is not pinned.
    pub movable: BTreeSet<(usize, u64, usize)>,
    /// Each follower and the index of the movable partitions that it leads.
    pub led: BTreeSet<(usize, usize)>,
    /// All its directories are cordoned. It can give up replicas and take leaderships.
    pub is_cordoned: bool,
    space: DiskSpace,
    /// The directories that are not cordoned, and the one of them with the most free space.
    open: DiskSpace,
    roomiest: DiskSpace,
    original_bytes: f64,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct TopicShare {
    pub replicas: i32,
    pub leaders: i32,
}

impl LayoutNode {
    fn new(model: &NodeModel, rack: usize) -> LayoutNode {
        let open = || model.directories.iter().filter(|it| !it.is_cordoned).map(|it| it.space);
        let add = |sum: DiskSpace, part: DiskSpace| DiskSpace {
            total: sum.total.saturating_add(part.total),
            free: sum.free.saturating_add(part.free),
        };
        LayoutNode {
            id: model.id,
            rack,
            condition: model.condition,
            is_cordoned: !model.directories.is_empty() && open().next().is_none(),
            space: model.directories.iter().map(|it| it.space).fold(DiskSpace::default(), add),
            open: open().fold(DiskSpace::default(), add),
            roomiest: open().max_by_key(|space| space.free).unwrap_or_default(),
            ..LayoutNode::default()
        }
    }

    pub fn bytes(&self) -> f64 {
        self.load[Measure::Bytes as usize]
    }

    pub(crate) fn usage_with(&self, bytes: u64) -> f64 {
        self.space.usage_with(self.bytes() - self.original_bytes + bytes as f64)
    }

    /// Replicas that leave free their space too late to count.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        !self.is_cordoned
            && self.open.has_room_beside((self.bytes() - self.original_bytes).max(0.0), bytes)
            && self.roomiest.has_room_for(bytes)
    }

    /// The movable partitions of a topic, by size.
    pub fn of_topic(
        &self,
        topic: usize,
        sizes: RangeInclusive<u64>,
    ) -> impl DoubleEndedIterator<Item = usize> {
        self.movable
            .range((topic, *sizes.start(), 0)..=(topic, *sizes.end(), usize::MAX))
            .map(|entry| entry.2)
    }
}

impl<'a> DraftLayout<'a> {
    pub fn new(cluster: &'a ClusterModel) -> DraftLayout<'a> {
        let racks = Vec::from_iter(cluster.nodes.iter().map(|node| (node.id, node.rack.as_deref())));
        let nodes = cluster.nodes.iter().zip(rack_numbers(&racks));
        let mut nodes: Vec<_> = nodes.map(|(node, rack)| LayoutNode::new(node, rack)).collect();
        let mut indexes: BTreeMap<i32, usize> = nodes.iter().map(|node| node.id).zip(0..).collect();
        let mut index_of = |&id: &i32| {
            *indexes.entry(id).or_insert_with(|| {
                let rack = nodes.len();
                nodes.push(LayoutNode { id, rack, condition: NodeCondition::Away, ..LayoutNode::default() });
                rack
            })
        };
        let partitions = &cluster.partitions[..];
        let replicas =
            partitions.iter().map(|model| model.replicas.iter().map(&mut index_of).collect()).collect();
        let topics = partitions.iter().map(|model| model.topic + 1).max().unwrap_or(0);
        let mut layout = DraftLayout {
            partitions,
            active: (0..nodes.len()).filter(|node| nodes[*node].condition == NodeCondition::Active).collect(),
            nodes,
            replicas,
            shares: vec![BTreeMap::new(); topics],
            disk_limit: f64::from(cluster.max_disk_percent) / 100.0,
            steps: 0,
            reasons: BTreeMap::new(),
        };
        (0..partitions.len()).for_each(|partition| layout.account(partition, 1));
        layout.nodes.iter_mut().for_each(|node| node.original_bytes = node.bytes());
        layout
    }

    /// Adds a partition to the sums, or subtracts it.
    fn account(&mut self, partition: usize, sign: i32) {
        let PartitionModel { topic, bytes, is_pinned, .. } = self.partitions[partition];
        for (slot, &index) in self.replicas[partition].iter().enumerate() {
            let (load, node) = (self.load_on(partition, index), &mut self.nodes[index]);
            node.load.iter_mut().zip(load).for_each(|(sum, part)| *sum += f64::from(sign) * part);
            if !is_pinned {
                toggle(&mut node.movable, (topic, bytes, partition), sign);
                if slot > 0 {
                    toggle(&mut self.nodes[self.replicas[partition][0]].led, (index, partition), sign);
                }
            }
            let share = self.shares[topic].entry(index).or_default();
            share.replicas += sign;
            share.leaders += sign * i32::from(slot == 0);
        }
    }

    pub fn change(&mut self, partition: usize, reason: MoveReason, edit: impl FnOnce(&mut Vec<usize>)) {
        self.account(partition, -1);
        edit(&mut self.replicas[partition]);
        self.account(partition, 1);
        self.steps += 1;
        let known = self.reasons.entry(partition).or_insert((reason, self.steps));
        *known = (reason, self.steps).min(*known);
    }

    /// Exchanges the roles of two nodes in a partition. That moves a replica, or the leadership if both host one.
    pub fn exchange(&mut self, partition: usize, from: usize, to: usize, reason: MoveReason) {
        self.change(partition, reason, |replicas| {
            for node in replicas.iter_mut().filter(|node| [from, to].contains(node)) {
                *node = from + to - *node;
            }
        });
    }

    pub(crate) fn load_on(&self, partition: usize, node: usize) -> LoadVector {
        let (model, replicas) = (&self.partitions[partition], &self.replicas[partition]);
        let (bytes, produced) = (model.bytes as f64, model.produce_rate as f64);
        match replicas.iter().position(|host| *host == node) {
            Some(0) => [bytes, produced * replicas.len() as f64 + model.consume_rate as f64, 1.0, 1.0],
            Some(_) => [bytes, produced, 1.0, 0.0],
            None => [0.0; 4],
        }
    }

    pub fn means(&self) -> LoadVector {
        let sum =
            |measure: usize| self.active.iter().map(|node| self.nodes[*node].load[measure]).sum::<f64>();
        std::array::from_fn(|measure| sum(measure) / self.active.len().max(1) as f64)
    }

    pub fn share(&self, partition: usize, node: usize) -> TopicShare {
        self.shares[self.partitions[partition].topic].get(&node).copied().unwrap_or_default()
    }

    /// The staying replicas of the partition in the rack of `node`, apart from the one on `except`.
    pub(crate) fn rack_mates(&self, partition: usize, node: usize, except: Option<usize>) -> usize {
        let others = self.replicas[partition].iter().filter(|other| Some(**other) != except);
        let others = others.map(|other| &self.nodes[*other]).filter(|other| !other.condition.is_leaving());
        others.filter(|other| other.rack == self.nodes[node].rack).count()
    }

    pub(crate) fn keeps_racks(&self, partition: usize, from: usize, to: usize) -> bool {
        self.rack_mates(partition, to, Some(from)) <= self.rack_mates(partition, from, Some(from))
    }

    /// Whether racks and disks allow an optional move.
    pub(crate) fn may_move(&self, partition: usize, from: usize, to: usize) -> bool {
        let (bytes, target) = (self.partitions[partition].bytes, &self.nodes[to]);
        let limit = || (self.disk_limit - 2.0 * DISK_MARGIN).max(self.nodes[from].usage_with(0) + SAME_USAGE);
        !self.replicas[partition].contains(&to)
            && self.keeps_racks(partition, from, to)
            && target.usage_with(bytes) <= limit()
            && target.has_room_for(bytes)
    }

    pub fn totals(&self) -> Vec<NodeTotals> {
        let loads = self.nodes.iter().map(|node| node.load.map(|sum| sum as u64));
        loads
            .map(|[bytes, traffic, replicas, leaders]| NodeTotals { bytes, traffic, replicas, leaders })
            .collect()
    }

    pub fn full_nodes(&self) -> Vec<i32> {
        let active = self.active.iter().map(|node| &self.nodes[*node]);
        active.filter(|node| node.usage_with(0) > self.disk_limit).map(|node| node.id).collect()
    }

    pub fn moves(&self) -> Vec<PlannedMove> {
        let mut changed = Vec::from_iter(&self.reasons);
        changed.sort_by_key(|(_, order)| *order);
        let planned = changed.into_iter().filter_map(|(&partition, &(reason, _))| {
            let model = &self.partitions[partition];
            let replicas = Vec::from_iter(self.replicas[partition].iter().map(|node| self.nodes[*node].id));
            let added = replicas.iter().filter(|id| !model.replicas.contains(id)).count() as u64;
            let differs = added > 0
                || (replicas.len(), replicas.first()) != (model.replicas.len(), model.replicas.first());
            let bytes = model.bytes.saturating_mul(added);
            differs.then_some(PlannedMove { partition, replicas, directory: None, bytes, reason })
        });
        planned.collect()
    }
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, item: T, sign: i32) {
    if sign > 0 {
        set.insert(item)
    } else {
        set.remove(&item)
    };
}
