//! Plans reassignments for the commands, and shows the plans.

use super::balancer;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, bytes, node_list};
use crate::terminal::screen::Screen;
use client::{ClientError, ClusterClient, DescribedLogDir, NamedPartition, PartitionMove};
use common::types::counted;
use placement::*;
use std::collections::{BTreeMap, BTreeSet};

/// A page cannot scroll through more, and a prompt should not hide the totals.
const LISTED_MOVES: usize = 20;

/// A cluster as the planner sees it, with the names behind its numbers.
pub(crate) struct ClusterSurvey {
    pub model: ClusterModel,
    /// Sorted.
    pub places: Vec<NamedPartition>,
    pub has_balancer: bool,
    /// The usable log directories of each node.
    paths: BTreeMap<i32, Vec<String>>,
}

/// The new log directory of replicas, by node.
pub(crate) type DirectoryMoves = BTreeMap<i32, BTreeMap<NamedPartition, String>>;

impl ClusterSurvey {
    /// Without sizes. `racks` lists the nodes that may host replicas, and all others are drained.
    pub fn new(
        partitions: BTreeMap<NamedPartition, Vec<i32>>,
        racks: &BTreeMap<i32, Option<String>>,
    ) -> ClusterSurvey {
        let node = |id: &i32| NodeModel {
            id: *id,
            rack: racks.get(id).cloned().flatten(),
            condition: if racks.contains_key(id) { NodeCondition::Active } else { NodeCondition::Draining },
            directories: vec![],
        };
        let nodes = BTreeSet::from_iter(partitions.values().flatten().chain(racks.keys()))
            .into_iter()
            .map(node)
            .collect();
        let (places, replicas): (Vec<_>, Vec<_>) = partitions.into_iter().unzip();
        let topics =
            places.chunk_by(|a, b| a.0 == b.0).zip(0..).flat_map(|(same, topic)| vec![topic; same.len()]);
        let models = topics.zip(replicas).map(|(topic, replicas)| PartitionModel {
            topic,
            replicas,
            ..Default::default()
        });
        let model =
            ClusterModel { nodes, partitions: models.collect(), max_disk_percent: DEFAULT_DISK_PERCENT };
        ClusterSurvey { model, places, has_balancer: false, paths: BTreeMap::new() }
    }

    /// With sizes and traffic, and with the exclusions and draining nodes that the balancer knows.
    pub async fn read(
        cluster: &mut ClusterClient,
        partitions: BTreeMap<NamedPartition, Vec<i32>>,
        without: &[i32],
    ) -> Result<ClusterSurvey, ClientError> {
        let report = balancer::report_if_any(cluster).await?;
        let staying = cluster
            .brokers
            .values()
            .filter(|it| !without.contains(&it.id) && !report.draining.contains(&it.id));
        let mut survey =
            ClusterSurvey::new(partitions, &staying.map(|broker| (broker.id, broker.rack.clone())).collect());
        survey.has_balancer = report.phase != report::BalancerPhase::Disabled;
        survey.model.max_disk_percent = report.max_disk_percent;
        let excluded = BTreeSet::from_iter(report.excluded_topics);
        for (model, (topic, _)) in survey.model.partitions.iter_mut().zip(&survey.places) {
            model.is_pinned = excluded.contains(topic);
        }
        for (nth, node) in survey.model.nodes.clone().into_iter().enumerate() {
            if cluster.brokers.contains_key(&node.id) {
                match cluster.log_dirs(node.id).await {
                    Err(error) if error.is_outage() => {}
                    dirs => dirs?
                        .into_iter()
                        .filter(|dir| dir.error.is_none())
                        .for_each(|dir| survey.add(nth, dir)),
                }
            }
        }
        Ok(survey)
    }

    fn add(&mut self, node: usize, dir: DescribedLogDir) {
        let space = dir.volume.map_or_else(DiskSpace::default, |volume| DiskSpace {
            total: volume.total,
            free: volume.free.saturating_sub(dir.min_free.unwrap_or(0)),
        });
        let replicas = dir.replicas.iter().filter(|replica| !replica.is_future).filter_map(|replica| {
            let (index, size) = (self.places.binary_search(&replica.place).ok()?, replica.size.max(0) as u64);
            self.model.partitions[index].add_replica(size, replica.rates);
            Some((index, size))
        });
        self.model.nodes[node].directories.push(DirectoryModel {
            is_cordoned: dir.is_cordoned,
            space,
            replicas: replicas.collect(),
        });
        self.paths.entry(self.model.nodes[node].id).or_default().push(dir.path);
    }

    /// Fails if a necessary move is impossible.
    pub fn plan(&self, scope: PlanScope) -> Result<BalancePlan, CommandError> {
        let plan = self.model.plan(scope);
        let Some((partition, obstacle)) = plan.unplaced.first() else { return Ok(plan) };
        let (topic, index) = &self.places[*partition];
        Err(CommandError::Refused(format!("{topic}-{index} {obstacle}")))
    }

    pub fn moves(&self, plan: &BalancePlan) -> (Vec<PartitionMove>, DirectoryMoves) {
        let (mut between, mut within) = (vec![], DirectoryMoves::new());
        for planned in &plan.moves {
            let place = self.places[planned.partition].clone();
            match planned.directory {
                Some((node, nth)) => {
                    _ = within.entry(node).or_default().insert(place, self.paths[&node][nth].clone())
                }
                None => between.push(PartitionMove { place, replicas: planned.replicas.clone() }),
            }
        }
        (between, within)
    }

    /// Lists the largest moves, or all of them.
    pub fn show(&self, screen: &mut Screen, plan: &BalancePlan, lists_all: bool) -> Result<(), CommandError> {
        screen.show(forecast_table(&plan.nodes))?;
        let mut moves = Vec::from_iter(&plan.moves);
        moves.sort_by_key(|planned| std::cmp::Reverse(planned.bytes));
        let (listed, rest) =
            moves.split_at(if lists_all { moves.len() } else { moves.len().min(LISTED_MOVES) });
        for PlannedMove { partition, replicas, directory, bytes: size, reason } in listed {
            let (topic, index) = &self.places[*partition];
            let change = match directory {
                Some((node, nth)) => format!("to {} on node {node}", self.paths[node][*nth]),
                None => format!(
                    "from {} to {}",
                    node_list(&self.model.partitions[*partition].replicas),
                    node_list(replicas)
                ),
            };
            screen.tell(format!("{topic}-{index} {change}, {}: {reason}", bytes(*size)))?;
        }
        if !rest.is_empty() {
            screen.tell(format!("and {} more", rest.len()))?;
        }
        let to_copy = moves.iter().map(|planned| planned.bytes).sum();
        Ok(screen.tell(format!(
            "{} to reassign, {} to copy",
            counted(moves.len(), "partition"),
            bytes(to_copy)
        ))?)
    }
}

pub(crate) fn forecast_table(nodes: &[NodeForecast]) -> Table {
    let mut table = Table::new(&[
        "node",
        "replicas",
        "after",
        "preferred_leaders",
        "after_that",
        "stored_bytes",
        "stored_after_bytes",
        "traffic_per_s_bytes",
        "traffic_after_bytes",
    ]);
    for NodeForecast { id, before, after } in nodes {
        table.push([
            (*id).into(),
            before.replicas.into(),
            after.replicas.into(),
            before.leaders.into(),
            after.leaders.into(),
            before.bytes.into(),
            after.bytes.into(),
            before.traffic.into(),
            after.traffic.into(),
        ]);
    }
    table
}
