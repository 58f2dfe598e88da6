//! The records of streams groups, byte for byte as Kafka writes them.
//!
//! | key | about | value |
//! |---|---|---|
//! | 17 | group | its epoch, a hash of its topics, and the settings of its last assignment |
//! | 19 | member | its process |
//! | 20 | group | the epoch of the target assignment |
//! | 21 | member | its target assignment |
//! | 22 | member | its current assignment |
//! | 23 | group | its topology |

use super::tasks::{Task, TaskRole, TaskSet};
use super::topology::StreamsTopology;
use crate::codec::{SchemaReader, SchemaWrite};
use crate::group::consumer::records::{CurrentAssignment, ReconciliationState};
use crate::group::fields::{
    EMPTY_SINCE, decoded, empty_since_tag, encode_epoch, group_record, named_record, numbers_with_epochs,
    put_epochs_tag, put_numbers, tag_reader, value,
};
use crate::group::records::RemovedState;
use crate::machine::CoordinatorRecord;
use bytes::{BufMut, Bytes, BytesMut};
use common::types::Wall;
use std::collections::BTreeMap;
use std::sync::Arc;

const EPOCH_KEY: i16 = 17;
const MEMBER_KEY: i16 = 19;
const TARGET_EPOCH_KEY: i16 = 20;
const TARGET_KEY: i16 = 21;
const CURRENT_KEY: i16 = 22;
const TOPOLOGY_KEY: i16 = 23;

/// The name of the only setting in the record of the group's epoch.
const STANDBY_REPLICAS: &str = "num.standby.replicas";

/// A change of a group. A change without a value is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsGroupChange {
    Epoch(Option<StreamsGroupEpoch>),
    Member(String, Option<StreamsMember>),
    TargetEpoch(Option<i32>),
    Target(String, Option<TaskSet>),
    Current(String, Option<CurrentTasks>),
    Topology(Option<StreamsTopology>),
}

/// The tasks of a member, and how far it is on the way to its target assignment.
pub type CurrentTasks = CurrentAssignment<Task>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StreamsGroupEpoch {
    /// Rises with each change of the members, their processes, the topics or the settings.
    pub epoch: i32,
    /// See `TopologyPlan`.
    pub topics_hash: i64,
    /// The epoch of the topology, if all its topics exist.
    pub validated_topology: Option<i32>,
    /// The number of standby tasks for each task with state.
    pub standby_replicas: Option<i32>,
    /// When the last member left, if that started this epoch. Offset retention counts from then.
    pub empty_since: Option<Wall>,
}

/// A member: a thread of a process that runs the application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamsMember {
    /// Set for static members (KIP-345).
    pub instance: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    /// In the format of DescribeGroups: `/127.0.0.1`.
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub topology_epoch: i32,
    /// The members of a process share its state directory.
    pub process: String,
    /// Where the application answers queries of its state.
    pub endpoint: Option<UserEndpoint>,
    pub tags: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UserEndpoint {
    pub host: String,
    pub port: u16,
}

impl StreamsGroupChange {
    /// `None` unless the change is a tombstone.
    pub(in crate::group) fn removed(&self) -> Option<RemovedState<'_>> {
        match self {
            Self::Epoch(None) => Some(RemovedState::Group),
            Self::Member(id, None) => Some(RemovedState::Member(id)),
            Self::TargetEpoch(None)
            | Self::Target(_, None)
            | Self::Current(_, None)
            | Self::Topology(None) => Some(RemovedState::Part),
            _ => None,
        }
    }

    pub fn encode(&self, group: &str) -> CoordinatorRecord {
        match self {
            Self::Epoch(value) => {
                group_record(EPOCH_KEY, group, value.as_ref().map(StreamsGroupEpoch::encode))
            }
            Self::Member(id, value) => {
                named_record(MEMBER_KEY, group, id, value.as_ref().map(StreamsMember::encode))
            }
            Self::TargetEpoch(value) => group_record(TARGET_EPOCH_KEY, group, value.map(encode_epoch)),
            Self::Target(id, value) => named_record(TARGET_KEY, group, id, value.as_ref().map(encode_target)),
            Self::Current(id, value) => {
                named_record(CURRENT_KEY, group, id, value.as_ref().map(encode_current))
            }
            Self::Topology(value) => {
                group_record(TOPOLOGY_KEY, group, value.as_ref().map(StreamsTopology::encode))
            }
        }
    }

    /// Reads a record whose key begins with `kind`. `None` if it is not of a streams group, or malformed.
    pub fn decode(kind: i16, key: &mut SchemaReader, value: Option<Bytes>) -> Option<(String, Self)> {
        let group = key.string()?;
        let change = match kind {
            EPOCH_KEY => Self::Epoch(decoded(value, StreamsGroupEpoch::decode)?),
            MEMBER_KEY => Self::Member(key.string()?, decoded(value, StreamsMember::decode)?),
            TARGET_EPOCH_KEY => Self::TargetEpoch(decoded(value, SchemaReader::i32)?),
            TARGET_KEY => Self::Target(key.string()?, decoded(value, decode_target)?),
            CURRENT_KEY => Self::Current(key.string()?, decoded(value, decode_current)?),
            TOPOLOGY_KEY => Self::Topology(decoded(value, StreamsTopology::decode)?),
            _ => return None,
        };
        Some((group, change))
    }
}

impl StreamsGroupEpoch {
    fn encode(&self) -> Bytes {
        let mut out = value(64);
        out.put_i32(self.epoch);
        out.put_i64(self.topics_hash);
        let validated =
            self.validated_topology.map(|epoch| (0, Bytes::copy_from_slice(&epoch.to_be_bytes())));
        let settings = self.standby_replicas.map(|count| {
            let mut settings = BytesMut::new();
            put_pairs(&mut settings, [(STANDBY_REPLICAS, &*count.to_string())]);
            (1, settings.freeze())
        });
        let tags: Vec<(u32, Bytes)> =
            validated.into_iter().chain(settings).chain(self.empty_since.map(empty_since_tag)).collect();
        out.numbered_tags(&tags);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        let mut epoch = StreamsGroupEpoch {
            epoch: value.i32()?,
            topics_hash: value.i64()?,
            ..StreamsGroupEpoch::default()
        };
        value.tags(|tag, bytes| {
            let mut bytes = tag_reader(bytes);
            match tag {
                0 => epoch.validated_topology = bytes.i32().filter(|epoch| *epoch >= 0),
                1 => {
                    let settings = pairs(&mut bytes).unwrap_or_default();
                    let found = settings.iter().find(|(name, _)| name == STANDBY_REPLICAS);
                    epoch.standby_replicas = found.and_then(|(_, count)| count.parse().ok());
                }
                EMPTY_SINCE => epoch.empty_since = bytes.i64().map(Wall::from_unix_ms),
                _ => {}
            }
        })?;
        Some(epoch)
    }
}

/// The mark of a structure that may be null. -1 stands for null.
const PRESENT: i8 = 1;

impl StreamsMember {
    fn encode(&self) -> Bytes {
        let mut out = value(128);
        out.compact_nullable_string(self.instance.as_deref());
        out.compact_nullable_string(self.rack.as_deref());
        out.compact_string(&self.client_id);
        out.compact_string(&self.client_host);
        out.put_i32(self.rebalance_timeout_ms);
        out.put_i32(self.topology_epoch);
        out.compact_string(&self.process);
        match &self.endpoint {
            Some(endpoint) => {
                out.put_i8(PRESENT);
                out.compact_string(&endpoint.host);
                out.put_u16(endpoint.port);
                out.tags(&[]);
            }
            None => out.put_i8(-1),
        }
        put_pairs(&mut out, self.tags.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        out.tags(&[]);
        out.freeze()
    }

    fn decode(value: &mut SchemaReader) -> Option<Self> {
        Some(StreamsMember {
            instance: value.nullable_string()?,
            rack: value.nullable_string()?,
            client_id: value.string()?,
            client_host: value.string()?,
            rebalance_timeout_ms: value.i32()?,
            topology_epoch: value.i32()?,
            process: value.string()?,
            endpoint: if value.i8()? == PRESENT {
                let endpoint = UserEndpoint { host: value.string()?, port: value.i16()? as u16 };
                value.tags(|_, _| {})?;
                Some(endpoint)
            } else {
                None
            },
            tags: pairs(value)?.into_iter().collect(),
        })
    }
}

fn encode_target(target: &TaskSet) -> Bytes {
    let mut out = value(16 + 4 * target.len());
    for role in TaskRole::ALL {
        put_tasks(&mut out, role, target.iter().map(|task| (task, None)));
    }
    out.tags(&[]);
    out.freeze()
}

fn decode_target(value: &mut SchemaReader) -> Option<TaskSet> {
    let mut target = TaskSet::new();
    for role in TaskRole::ALL {
        target.extend(tasks(value, role, 0)?.into_keys());
    }
    Some(target)
}

fn encode_current(current: &CurrentTasks) -> Bytes {
    let mut out = value(32 + 8 * (current.assigned.len() + current.revoking.len()));
    out.put_i32(current.epoch);
    out.put_i32(current.previous_epoch);
    out.put_i8(match current.state {
        ReconciliationState::Stable => 1,
        ReconciliationState::Revoking => 2,
        ReconciliationState::Waiting => 3,
        ReconciliationState::Unknown => 127,
    });
    for tasks in [&current.assigned, &current.revoking] {
        for role in TaskRole::ALL {
            put_tasks(&mut out, role, tasks.iter().map(|(task, epoch)| (task, Some(*epoch))));
        }
    }
    out.tags(&[]);
    out.freeze()
}

fn decode_current(value: &mut SchemaReader) -> Option<CurrentTasks> {
    let mut current = CurrentTasks {
        epoch: value.i32()?,
        previous_epoch: value.i32()?,
        state: match value.i8()? {
            1 => ReconciliationState::Stable,
            2 => ReconciliationState::Revoking,
            3 => ReconciliationState::Waiting,
            _ => ReconciliationState::Unknown,
        },
        ..CurrentTasks::default()
    };
    for found in [&mut current.assigned, &mut current.revoking] {
        for role in TaskRole::ALL {
            found.extend(tasks(value, role, current.epoch)?);
        }
    }
    Some(current)
}

/// Writes the tasks that have this role. Only active tasks have the epochs in which the member got them: they decide
/// which late commits are valid (KIP-1251).
fn put_tasks<'a>(out: &mut BytesMut, role: TaskRole, tasks: impl Iterator<Item = (&'a Task, Option<i32>)>) {
    let mut subtopologies: BTreeMap<&str, Vec<(i32, Option<i32>)>> = BTreeMap::new();
    for (task, epoch) in tasks.filter(|(task, _)| task.role == role) {
        let epoch = epoch.filter(|_| role == TaskRole::Active);
        subtopologies.entry(&task.id.subtopology).or_default().push((task.id.partition, epoch));
    }
    out.compact_array(subtopologies.len());
    for (subtopology, tasks) in subtopologies {
        out.compact_string(subtopology);
        put_numbers(out, tasks.iter().map(|(partition, _)| *partition));
        let epochs: Vec<i32> = tasks.iter().filter_map(|(_, epoch)| *epoch).collect();
        if epochs.is_empty() {
            out.tags(&[]);
        } else {
            put_epochs_tag(out, epochs.into_iter());
        }
    }
}

/// Reads tasks with their epochs. `epoch` applies to those without one.
fn tasks(value: &mut SchemaReader, role: TaskRole, epoch: i32) -> Option<BTreeMap<Task, i32>> {
    let mut all = BTreeMap::new();
    for _ in 0..value.array()? {
        let subtopology: Arc<str> = value.string()?.into();
        for (partition, since) in numbers_with_epochs(value, epoch)? {
            all.insert(Task::new(role, &subtopology, partition), since);
        }
    }
    Some(all)
}

/// Writes an array of keys with their values.
pub(super) fn put_pairs<'a>(
    out: &mut BytesMut,
    pairs: impl IntoIterator<Item = (&'a str, &'a str), IntoIter: ExactSizeIterator>,
) {
    let pairs = pairs.into_iter();
    out.compact_array(pairs.len());
    for (key, value) in pairs {
        out.compact_string(key);
        out.compact_string(value);
        out.tags(&[]);
    }
}

pub(super) fn pairs(value: &mut SchemaReader) -> Option<Vec<(String, String)>> {
    (0..value.array()?).map(|_| pair(value)).collect()
}

fn pair(value: &mut SchemaReader) -> Option<(String, String)> {
    let pair = (value.string()?, value.string()?);
    value.tags(|_, _| {})?;
    Some(pair)
}
