//! Strands a new member of an ISR: it receives nothing more from its leader, which does not learn that it has
//! joined. Then the leader fails, and the new member may be elected. Records that were acknowledged without
//! it would be lost.

use crate::net::Machine;
use crate::world::World;
use common::types::{BrokerId, TopicPartition};
use std::collections::BTreeMap;

/// Waits for a replica to join an ISR.
pub struct Stranding {
    until: u64,
    /// ISR of each partition, as last seen.
    seen: BTreeMap<TopicPartition, Vec<BrokerId>>,
}

/// The replica that joined.
pub struct Stranded {
    pub member: Machine,
    pub leader: Machine,
    /// Machine of the active controller.
    pub controller: Machine,
}

impl Stranding {
    pub fn new(until: u64) -> Stranding {
        Stranding { until, seen: BTreeMap::new() }
    }

    pub fn is_over(&self, now: u64) -> bool {
        now >= self.until
    }

    /// Looks for a replica that joined an ISR whose leader is not on the controller's machine.
    pub fn look(&mut self, world: &World) -> Option<Stranded> {
        let at = world.controller()?;
        let controller = world.places[at].hardware.id;
        let image = world.view(at)?.metadata.image();
        let mut found = None;
        for topic in image.topics.iter() {
            for partition in topic.partitions() {
                let id = TopicPartition { topic: topic.id, partition: partition.index };
                let before = self.seen.insert(id, partition.isr.clone());
                let joined =
                    before.and_then(|before| partition.isr.iter().copied().find(|id| !before.contains(id)));
                found = found.or_else(|| stranded(joined?, partition.leader?, controller));
            }
        }
        found
    }
}

/// `None` if the leader is itself the member that joined, or on the controller's machine.
fn stranded(member: BrokerId, leader: BrokerId, controller: Machine) -> Option<Stranded> {
    let member = member.0 as Machine;
    let leader = leader.0 as Machine;
    (leader != controller && leader != member).then_some(Stranded { member, leader, controller })
}
