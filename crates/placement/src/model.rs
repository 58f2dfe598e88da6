//! The input and the result of the planner. Rates are in bytes per second.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The default of `drave.balancer.disk.max.percent`.
pub const DEFAULT_DISK_PERCENT: u8 = 80;
/// Not even a required move fills a disk beyond this share.
const MAX_USAGE: f64 = 0.95;
/// A replica of at most this size is practically free to move.
pub(crate) const NEGLIGIBLE_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug)]
pub struct ClusterModel {
    /// A node that hosts replicas but is not listed counts as [`NodeCondition::Away`].
    pub nodes: Vec<NodeModel>,
    pub partitions: Vec<PartitionModel>,
    /// Replicas leave a node whose disks are fuller.
    pub max_disk_percent: u8,
}

#[derive(Clone, Debug, Default)]
pub struct NodeModel {
    pub id: i32,
    pub rack: Option<String>,
    pub condition: NodeCondition,
    /// The usable ones. Without any, the node's space counts as unlimited.
    pub directories: Vec<DirectoryModel>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeCondition {
    #[default]
    Active,
    /// Keeps its replicas, and receives none.
    Away,
    Draining,
    /// Away for so long that its replicas are rebuilt elsewhere.
    Lost,
}

#[derive(Clone, Debug, Default)]
pub struct DirectoryModel {
    /// It receives no replicas.
    pub is_cordoned: bool,
    pub space: DiskSpace,
    /// Indexes of [`ClusterModel::partitions`], each with the size of this replica.
    pub replicas: Vec<(usize, u64)>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct DiskSpace {
    /// 0 if it is unknown.
    pub total: u64,
    /// The bytes until the broker rejects records.
    pub free: u64,
}

#[derive(Clone, Debug, Default)]
pub struct PartitionModel {
    /// Topics are numbered from 0.
    pub topic: usize,
    /// The preferred leader first.
    pub replicas: Vec<i32>,
    /// The replication factor, if it is to change.
    pub new_factor: Option<usize>,
    /// The local size of the largest replica.
    pub bytes: u64,
    pub produce_rate: u64,
    pub consume_rate: u64,
    /// It adds to the load of its nodes, but does not change.
    pub is_pinned: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanScope {
    /// Empties draining and lost nodes, and changes replication factors.
    Required,
    /// Also relieves disks, and balances log directories.
    Urgent,
    All,
}

/// The goals, the most important one first. The metadata log stores their positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MoveReason {
    LostNode,
    Drain,
    ReplicationFactor,
    Racks,
    DiskSpace,
    TopicSpread,
    StoredBytes,
    Traffic,
    ReplicaCount,
    Leaders,
    Directories,
}

#[derive(Clone, Debug, Default)]
pub struct BalancePlan {
    /// At most one for each partition, the most important one first.
    pub moves: Vec<PlannedMove>,
    /// Partitions that need a move, but cannot have one.
    pub unplaced: Vec<(usize, PlacementObstacle)>,
    pub nodes: Vec<NodeForecast>,
    /// The nodes whose disks remain above the limit.
    pub full_nodes: Vec<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub partition: usize,
    pub replicas: Vec<i32>,
    /// For a move within a node: its id, and an index of [`NodeModel::directories`].
    pub directory: Option<(i32, usize)>,
    /// The bytes to copy.
    pub bytes: u64,
    pub reason: MoveReason,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementObstacle {
    Pinned,
    TooFewNodes { factor: usize, nodes: usize },
    NoSpace,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct NodeForecast {
    pub id: i32,
    pub before: NodeTotals,
    pub after: NodeTotals,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct NodeTotals {
    pub bytes: u64,
    /// In and out, including replication.
    pub traffic: u64,
    pub replicas: u64,
    pub leaders: u64,
}

impl NodeCondition {
    pub fn is_leaving(self) -> bool {
        matches!(self, NodeCondition::Draining | NodeCondition::Lost)
    }
}

impl PartitionModel {
    /// Adds the statistics of one replica. Former leaders still report a part of the recent traffic.
    pub fn add_replica(&mut self, bytes: u64, [produced, consumed]: [u64; 2]) {
        self.bytes = self.bytes.max(bytes);
        self.produce_rate = self.produce_rate.saturating_add(produced);
        self.consume_rate = self.consume_rate.saturating_add(consumed);
    }
}

impl DiskSpace {
    /// The used share after adding so many bytes.
    pub(crate) fn usage_with(self, added: f64) -> f64 {
        if self.total == 0 { 0.0 } else { 1.0 - (self.free as f64 - added) / self.total as f64 }
    }

    pub fn has_room_for(self, bytes: u64) -> bool {
        self.has_room_beside(0.0, bytes)
    }

    pub(crate) fn has_room_beside(self, added: f64, bytes: u64) -> bool {
        self.usage_with(added + bytes as f64) < if bytes <= NEGLIGIBLE_BYTES { 1.0 } else { MAX_USAGE }
    }
}

impl fmt::Display for MoveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MoveReason::LostNode => "lost node",
            MoveReason::Drain => "drain",
            MoveReason::ReplicationFactor => "replication factor",
            MoveReason::Racks => "rack awareness",
            MoveReason::DiskSpace => "disk space",
            MoveReason::TopicSpread => "topic spread",
            MoveReason::StoredBytes => "stored bytes",
            MoveReason::Traffic => "traffic",
            MoveReason::ReplicaCount => "replica count",
            MoveReason::Leaders => "leader count",
            MoveReason::Directories => "log directories",
        })
    }
}

/// Continues a sentence that begins with the name of the partition.
impl fmt::Display for PlacementObstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PlacementObstacle::Pinned => f.write_str("is excluded by drave.balancer.exclude"),
            PlacementObstacle::TooFewNodes { factor, nodes } => {
                let noun = if *nodes == 1 { "node" } else { "nodes" };
                write!(f, "has replication factor {factor}, but only {nodes} {noun} would remain")
            }
            PlacementObstacle::NoSpace => f.write_str("does not fit on the disk of any other node"),
        }
    }
}
