//! Decides which nodes are away or lost, and whether so much has failed that moves would do harm.

use common::types::BrokerId;
use metadata::MetadataImage;
use placement::NodeCondition;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// Every broker keeps these times, so that the timeout continues when another one takes over.
#[derive(Default)]
pub(super) struct Absences(BTreeMap<BrokerId, Instant>);

pub(super) struct NodeAvailability {
    /// The nodes that run or host replicas.
    pub conditions: BTreeMap<BrokerId, NodeCondition>,
    pub hold: Option<BalancerHold>,
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum BalancerHold {
    #[error("all nodes of rack {0} are unavailable")]
    Rack(String),
    #[error("{0} of {1} nodes are unavailable")]
    Nodes(usize, usize),
}

impl Absences {
    pub fn update(&mut self, image: &MetadataImage) {
        self.0.retain(|id, _| !image.brokers.is_active(*id));
        for broker in image.brokers.iter().filter(|broker| !broker.is_active()) {
            self.0.entry(broker.id).or_insert_with(Instant::now);
        }
    }

    pub(crate) fn assess(&mut self, image: &MetadataImage, timeout: Option<Duration>) -> NodeAvailability {
        let partitions = image.topics.iter().flat_map(|topic| topic.partitions());
        let mut nodes = BTreeSet::from_iter(image.brokers.alive().map(|broker| broker.id));
        nodes.extend(partitions.flat_map(|partition| partition.replica_brokers()));
        let mut condition = |id: BrokerId| {
            let away = (!image.brokers.is_active(id))
                .then(|| self.0.entry(id).or_insert_with(Instant::now).elapsed());
            match away {
                _ if image.balancer.draining.contains(&id) => NodeCondition::Draining,
                Some(time) if timeout.is_some_and(|limit| time >= limit) => NodeCondition::Lost,
                Some(_) => NodeCondition::Away,
                None => NodeCondition::Active,
            }
        };
        let conditions: BTreeMap<_, _> = nodes.into_iter().map(|id| (id, condition(id))).collect();
        let rack = |id: &BrokerId| image.brokers.get(*id)?.rack.as_deref();
        let hold = outage(&Vec::from_iter(conditions.iter().map(|(id, condition)| (rack(id), *condition))));
        NodeAvailability { conditions, hold }
    }
}

/// A draining node does not count as unavailable: an operator has given it up.
fn outage(nodes: &[(Option<&str>, NodeCondition)]) -> Option<BalancerHold> {
    let (away, present): (Vec<_>, Vec<_>) = nodes
        .iter()
        .copied()
        .partition(|(_, condition)| matches!(condition, NodeCondition::Away | NodeCondition::Lost));
    if 3 * away.len() > nodes.len() {
        return Some(BalancerHold::Nodes(away.len(), nodes.len()));
    }
    let is_gone = |rack: &&str| !present.contains(&(Some(rack), NodeCondition::Active));
    away.iter().filter_map(|(rack, _)| *rack).find(is_gone).map(|rack| BalancerHold::Rack(rack.into()))
}

impl BalancerHold {
    pub const REMEDY: &str = "start these nodes, or give them up with drave node drain";
}

#[cfg(test)]
mod tests {
    use super::*;
    use NodeCondition::*;

    #[test]
    fn a_whole_rack_or_more_than_a_third_of_the_nodes_is_an_outage() {
        let [a, b] = [Some("a"), Some("b")];
        assert_eq!(outage(&[(None, Active), (None, Active), (None, Lost)]), None);
        assert_eq!(
            outage(&[Active, Active, Active, Away, Lost].map(|it| (None, it))),
            Some(BalancerHold::Nodes(2, 5))
        );
        assert_eq!(outage(&[(a, Active), (a, Lost), (b, Active)]), None);
        assert_eq!(outage(&[(a, Active), (a, Active), (b, Lost)]), Some(BalancerHold::Rack("b".into())));
        assert_eq!(outage(&[(a, Active), (a, Active), (b, Draining)]), None);
    }
}
