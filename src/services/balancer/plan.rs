//! Translates between the cluster and the planner.

use super::load::ClusterLoad;
use common::problems::{Problem, id_list};
use common::types::{BrokerId, TopicPartition, Uuid, counted};
use metadata::MetadataImage;
use metadata::change::BalancerMove;
use metadata::image::{PartitionImage, ReplicaPlacement};
use placement::*;
use std::collections::{BTreeMap, VecDeque};

/// The most partitions that a problem lists.
const MAX_NAMES: usize = 10;

#[derive(Default)]
pub(super) struct MoveQueue {
    /// Each with the bytes to copy.
    pub moves: VecDeque<(TopicPartition, BalancerMove, u64)>,
    pub nodes: Vec<NodeForecast>,
    /// Its causes are no passing fluctuations.
    pub is_urgent: bool,
    /// The reason why the plan leaves out some goals or partitions.
    pub limitation: Option<String>,
    pub obstacles: Vec<Problem>,
}

struct Survey<'a> {
    image: &'a MetadataImage,
    model: ClusterModel,
    /// By index in the model.
    partitions: Vec<(TopicPartition, &'a str, &'a PartitionImage)>,
}

/// Can take a second in a large cluster.
pub(super) fn plan(
    image: &MetadataImage,
    conditions: &BTreeMap<BrokerId, NodeCondition>,
    load: &ClusterLoad,
    max_disk_percent: u8,
) -> MoveQueue {
    let model = ClusterModel { nodes: vec![], partitions: vec![], max_disk_percent };
    let mut survey = Survey { image, model, partitions: vec![] };
    survey.add_partitions();
    survey.add_nodes(conditions, load);
    survey.anticipate_reassignments(load);
    survey.anticipate_directory_moves(load);
    let limitation = survey.limitation();
    let plan = survey.model.plan(if limitation.is_some() { PlanScope::Urgent } else { PlanScope::All });
    let is_new = |NodeForecast { before, after, .. }: &NodeForecast| 2 * before.replicas < after.replicas;
    let obstacles = [survey.stranded(conditions), survey.unplaced(&plan), survey.full_disks(&plan)];
    let mut reserved = BTreeMap::new();
    MoveQueue {
        moves: plan.moves.iter().map(|planned| survey.translate(planned, load, &mut reserved)).collect(),
        is_urgent: plan.moves.iter().any(|planned| planned.reason <= MoveReason::TopicSpread)
            || plan.nodes.iter().any(is_new),
        limitation,
        obstacles: obstacles.into_iter().flatten().collect(),
        nodes: plan.nodes,
    }
}

impl Survey<'_> {
    /// A partition that is being reassigned counts as if it had arrived.
    fn add_partitions(&mut self) {
        for (number, topic) in self.image.topics.iter().enumerate() {
            let is_excluded = self.image.configs.is_excluded_from_balancing(&topic.name);
            for partition in topic.partitions() {
                let at = TopicPartition { topic: topic.id, partition: partition.index };
                let replicas = partition.replica_brokers().filter(|id| !partition.removing.contains(id));
                self.model.partitions.push(PartitionModel {
                    topic: number,
                    replicas: replicas.map(|id| id.0).collect(),
                    is_pinned: is_excluded
                        || partition.leader.is_none()
                        || partition.is_reassigning()
                        || self.image.balancer.moves.contains_key(&at),
                    ..PartitionModel::default()
                });
                self.partitions.push((at, &topic.name, partition));
            }
        }
    }

    fn add_nodes(&mut self, conditions: &BTreeMap<BrokerId, NodeCondition>, load: &ClusterLoad) {
        let indexes: BTreeMap<_, usize> = self.partitions.iter().map(|(at, ..)| *at).zip(0..).collect();
        let is_leaving =
            |id: &i32| conditions.get(&BrokerId(*id)).is_some_and(|condition| condition.is_leaving());
        for (&id, &condition) in conditions {
            let mut directories = vec![];
            for directory in load.directories(id) {
                let mut replicas = vec![];
                for replica in &directory.replicas {
                    let Some(&index) = indexes.get(&replica.at) else { continue };
                    let model = &mut self.model.partitions[index];
                    model.add_replica(replica.bytes, replica.rates);
                    // With too few replicas, a further one raises the effective minimum, which stops producers.
                    let is_delicate = replica.is_unsettled || model.replicas.len() < replica.min_insync;
                    model.is_pinned |= is_delicate && !model.replicas.iter().any(is_leaving);
                    replicas.push((index, replica.bytes));
                }
                let is_cordoned = self.image.brokers.cordoned_dirs(id).contains(&directory.id);
                directories.push(DirectoryModel { is_cordoned, space: directory.space, replicas });
            }
            let is_silent = condition == NodeCondition::Active && directories.is_empty();
            let condition = if is_silent { NodeCondition::Away } else { condition };
            let rack = self.image.brokers.get(id).and_then(|broker| broker.rack.clone());
            self.model.nodes.push(NodeModel { id: id.0, rack, condition, directories });
        }
    }

    /// Adjusts the free space to the end of the running reassignments.
    fn anticipate_reassignments(&mut self, load: &ClusterLoad) {
        let all = self.partitions.iter().zip(&self.model.partitions);
        for ((at, _, partition), model) in all.filter(|((.., partition), _)| partition.is_reassigning()) {
            for &place in &partition.replicas {
                let node = self.model.nodes.iter_mut().find(|node| node.id == place.broker.0);
                let nth = load.directories(place.broker).iter().position(|known| known.id == place.directory);
                let Some((node, nth)) = node.zip(nth) else { continue };
                let present = load.replica(*at, place).map_or(0, |replica| replica.bytes);
                let eventual = if partition.removing.contains(&place.broker) { 0 } else { model.bytes };
                let free = &mut node.directories[nth].space.free;
                *free = free.saturating_add(present).saturating_sub(eventual);
            }
        }
    }

    /// Otherwise each plan would relieve the same log directory again.
    fn anticipate_directory_moves(&mut self, load: &ClusterLoad) {
        for (index, (at, ..)) in self.partitions.iter().enumerate() {
            let Some(to) = self.image.balancer.moves.get(at).and_then(BalancerMove::within_broker) else {
                continue;
            };
            let node = self.model.nodes.iter_mut().find(|node| node.id == to.broker.0);
            let nth = load.directories(to.broker).iter().position(|known| known.id == to.directory);
            if let Some((node, nth)) = node.zip(nth) {
                node.assume_moved(index, nth);
            }
        }
    }

    fn limitation(&self) -> Option<String> {
        if let Some(node) = self.model.nodes.iter().find(|node| node.condition == NodeCondition::Away) {
            return Some(format!("node {} is unavailable", node.id));
        }
        if let Some((at, topic, _)) =
            self.partitions.iter().find(|(.., partition)| partition.leader.is_none())
        {
            return Some(format!("{topic}-{} is offline", at.partition));
        }
        let mut others =
            self.partitions.iter().filter(|(at, ..)| !self.image.balancer.moves.contains_key(at));
        others.find_map(|(at, topic, partition)| {
            let state =
                if partition.is_reassigning() { "being reassigned manually" } else { "under-replicated" };
            let is_unsettled = partition.is_reassigning() || partition.isr.len() < partition.replicas.len();
            is_unsettled.then(|| format!("{topic}-{} is {state}", at.partition))
        })
    }

    /// A new replica goes to the log directory with the most free space, beside the bytes `reserved` for earlier moves.
    fn translate(
        &self,
        planned: &PlannedMove,
        load: &ClusterLoad,
        reserved: &mut BTreeMap<Uuid, u64>,
    ) -> (TopicPartition, BalancerMove, u64) {
        let model = &self.model.partitions[planned.partition];
        let [from, to] =
            [&model.replicas, &planned.replicas].map(|ids| Vec::from_iter(ids.iter().copied().map(BrokerId)));
        let added = to.iter().filter(|id| !from.contains(id)).filter_map(|&broker| {
            let taken = |id| i128::from(reserved.get(&id).copied().unwrap_or(0));
            let cordoned = self.image.brokers.cordoned_dirs(broker);
            let open = load.directories(broker).iter().filter(|it| !cordoned.contains(&it.id));
            let roomiest = open.max_by_key(|it| i128::from(it.space.free) - taken(it.id))?;
            *reserved.entry(roomiest.id).or_default() += model.bytes.max(1);
            Some(ReplicaPlacement { broker, directory: roomiest.id })
        });
        let local = planned.directory.map(|(id, nth)| ReplicaPlacement {
            broker: BrokerId(id),
            directory: load.directories(BrokerId(id))[nth].id,
        });
        let copies = added.chain(local).collect();
        (
            self.partitions[planned.partition].0,
            BalancerMove { from, to, copies, reason: planned.reason },
            planned.bytes,
        )
    }

    /// The partitions of lost and draining nodes that have no leader to copy from.
    fn stranded(&self, conditions: &BTreeMap<BrokerId, NodeCondition>) -> Option<Problem> {
        let is_leaving = |id| conditions.get(&id).is_some_and(|condition| condition.is_leaving());
        let stranded = Vec::from_iter(self.partitions.iter().filter(|(.., partition)| {
            partition.leader.is_none() && partition.replica_brokers().any(is_leaving)
        }));
        let (_, topic, _) = **stranded.first()?;
        // A problem belongs to one topic, because a user may lack the right to see the others.
        let named = stranded.iter().filter(|(_, name, _)| *name == topic).take(MAX_NAMES);
        let names = Vec::from_iter(named.map(|(at, ..)| format!("{topic}-{}", at.partition)));
        let others = match stranded.len() - names.len() {
            0 => String::new(),
            count => format!(" and {}", counted(count, "other")),
        };
        let problem = Problem::new(
            format!("offline partitions cannot be moved: {}{others}", names.join(", ")),
            "their replicas stay on a lost or draining node",
            "bring them back online (see `drave status`), or delete their topics",
        );
        Some(problem.topic(topic))
    }

    fn unplaced(&self, plan: &BalancePlan) -> Option<Problem> {
        let is_excluded =
            |index: usize| self.image.configs.is_excluded_from_balancing(self.partitions[index].1);
        let mut lasting = plan
            .unplaced
            .iter()
            .filter(|(index, why)| *why != PlacementObstacle::Pinned || is_excluded(*index));
        let (index, obstacle) = lasting.next()?;
        let ((at, topic, _), count) = (self.partitions[*index], lasting.count() + 1);
        let remedy = match obstacle {
            PlacementObstacle::Pinned => {
                format!("use drave partition move, or `drave topic set {topic} drave.balancer.exclude=false`")
            }
            PlacementObstacle::TooFewNodes { .. } => {
                "start or add a node, undo a drain with drave node undrain, or reset cordoned.log.dirs".into()
            }
            PlacementObstacle::NoSpace => "add a node, or free disk space".into(),
        };
        let summary = format!(
            "{partition_count} cannot leave a lost or draining node: {topic}-{} {obstacle}",
            at.partition,
            partition_count = counted(count, "partition")
        );
        Some(Problem::new(summary, "the balancer cannot replace these replicas", remedy).topic(topic))
    }

    fn full_disks(&self, plan: &BalancePlan) -> Option<Problem> {
        let (nodes, limit) =
            (Vec::from_iter(plan.full_nodes.iter().copied().map(BrokerId)), self.model.max_disk_percent);
        let problem = Problem::new(
            format!(
                "the balancer cannot bring the disks of these nodes below {limit} %: {}",
                id_list(&nodes)
            ),
            "the disks can fill up",
            "add a node or a disk, or reduce retention",
        );
        (!nodes.is_empty()).then(|| problem.warning())
    }
}
