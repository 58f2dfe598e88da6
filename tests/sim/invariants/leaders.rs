//! A partition has at most one leader in a leader epoch.

use crate::net::Machine;
use common::types::{LeaderEpoch, TopicPartition};
use replication::partition::table::PartitionTable;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Leaders {
    seen: BTreeMap<(TopicPartition, LeaderEpoch), Machine>,
}

impl Leaders {
    pub fn check(&mut self, node: Machine, table: &PartitionTable) -> Option<String> {
        for replica in table.all() {
            let marks = replica.published_offsets();
            if !marks.leads {
                continue;
            }
            let name = replica.name();
            let epoch = marks.leader_epoch;
            let known = *self.seen.entry((replica.id(), epoch)).or_insert(node);
            if known != node {
                return Some(format!("nodes {known} and {node} both led {name} in leader epoch {epoch}"));
            }
        }
        None
    }
}
