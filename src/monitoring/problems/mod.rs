//! The checks in the problem registry of a node, by kind. A new state that stops work gets a row here.

mod access;
mod clock;
mod cluster;
mod damage;
mod disk_bandwidth;
mod durability;
mod elections;
mod node;
mod per_image;
mod replicas;
mod stalls;
mod tiering;

use crate::api::problems::for_brokers;
use crate::api::{BrokerContext, ControllerContext, Node};
use crate::services::lag::{abandoned_groups, slow_groups};
use crate::services::share_groups::{share_outcomes, share_stats};
use crate::services::{balancer, failed_links};
use common::problems::{self, Problem};
use metadata::MetadataImage;
use per_image::PerImage;
use stalls::Stalls;
use std::sync::Arc;

type Check<Context> = (&'static str, fn(&Context) -> Vec<Problem>);

/// These visit every partition, so they run only after a change of the metadata.
const IMAGE_CHECKS: &[Check<MetadataImage>] = &[
    ("election", elections::waiting),
    ("replication_factor", durability::single_copies),
    ("restore", cluster::waiting_restores),
    ("restore", cluster::awaited_brokers),
    ("restore", cluster::missing_logs),
    ("restore", cluster::unconfirmed_settings),
];

const NODE_CHECKS: &[Check<ControllerContext>] = &[
    ("address", cluster::duplicate_addresses),
    ("address", |node| node.quorum.address_problems(node.config.node_id)),
    ("certificate", access::rejected_trust_store),
    ("certificate", access::rejected_key_store),
    ("certificate", node::certificates),
    (common::problems::CLOCK, clock::untrusted),
    ("connections", node::connection_limit),
    ("damage", |node| node.quorum.file_problems()),
    ("feature", cluster::low_levels),
    ("jwks", node::token_keys),
    ("kerberos", access::missing_tickets),
    ("permission", access::refused_nodes),
    // The alert NoActiveController takes an error of this kind for the loss of the majority.
    ("quorum", cluster::no_controller),
    ("setting", cluster::ignored_voters),
    ("setting", node::contradictory_settings),
    ("setting", |node| Vec::from_iter(durability::ignored_minimum(&node.config, &node.metadata.image()))),
    ("setting", access::mistaken_secrets),
    ("setting", node::ignored_settings),
    ("setting", node::mistaken_paths),
    ("setting", node::rejected_listener_settings),
];

const BROKER_CHECKS: &[Check<BrokerContext>] = &[
    (problems::DISK, node::disks),
    ("abandoned_groups", |node| abandoned_groups::problems(&node.services)),
    ("address", |node| failed_links::problems(&node.services)),
    ("disk_bandwidth", disk_bandwidth::saturated_disks),
    ("balancer", |node| balancer::problems(&node.services)),
    ("coordinator", node::failed_coordinators),
    ("coordinator", |node| node.services.groups.problems()),
    ("damage", damage::damaged_replicas),
    ("damage", damage::recent_repair),
    ("mirror", |node| mirror::problems(&node.services.mirrors)),
    ("damage", |node| node.services.scrubber.problems()),
    ("upgrade_check", |node| node.services.scrubber.upgrade_checks()),
    ("aborted_records", damage::added_aborts),
    ("data_loss", replicas::data_loss),
    ("truncation", elections::truncated_records),
    ("lag", |node| slow_groups::problems(&node.services)),
    ("log", elections::conflicts),
    ("log", replicas::kept_journals),
    ("log", replicas::log_faults),
    ("log", replicas::offline_replicas),
    ("log", replicas::stray_directories),
    ("queue", |node| node.services.queues.problems()),
    ("reassignment", replicas::blocked_reassignments),
    ("record_size", |node| {
        node.services.oversized.problems(|topic| node.metadata.image().topics.by_name(topic).is_some())
    }),
    ("replication_factor", replicas::too_few_replicas),
    ("replication_factor", durability::internal_topics),
    ("schedule", |node| node.services.scheduler.problems()),
    ("setting", |node| node.setting_problems()),
    ("schema_registry", |node| node.services.schemas.problems()),
    ("access", access::anonymous_registry),
    ("access", access::inactive_acls),
    ("access", access::unenforced_acls),
    ("access", access::unmatchable_acls),
    ("share_group", |node| {
        [share_stats::problems(&node.services), share_outcomes::problems(&node.services)].concat()
    }),
    ("table", |node| table::problems(&node.services.tables)),
    ("tiered_storage", tiering::store),
    ("tiered_storage", tiering::topics),
    ("backup", tiering::backups),
    ("backup", tiering::damaged_backups),
    ("backup", tiering::backup_policy),
    ("backup", tiering::interrupted_restores),
];

pub(super) fn register(node: &Node) {
    let registry = &node.problems;
    for &(kind, check) in NODE_CHECKS {
        let node = node.clone();
        registry.register(kind, Box::new(move || check(&node)));
    }
    for &(kind, check) in IMAGE_CHECKS {
        let (node, mut found) = (node.clone(), PerImage::<Problem>::default());
        registry.register(kind, Box::new(move || found.get(&node.metadata.image(), check).to_vec()));
    }
    let (metadata, mut found) = (node.metadata.clone(), PerImage::<Problem>::default());
    let availability = move || {
        let is_active_controller = metadata.status().borrow().is_leader();
        if is_active_controller {
            found.get(&metadata.image(), cluster::availability).to_vec()
        } else {
            vec![]
        }
    };
    registry.register(problems::AVAILABILITY, Box::new(availability));
    let Node::Broker(broker) = node else {
        // The registry's checks hold the node, and thereby this function.
        let registry = Arc::downgrade(registry);
        let check = move || for_brokers(registry.upgrade().map_or(vec![], |registry| registry.check()));
        return node.quorum.offer_problems(Box::new(check));
    };
    for &(kind, check) in BROKER_CHECKS {
        let broker = broker.clone();
        registry.register(kind, Box::new(move || check(&broker)));
    }
    for &(kind, check) in stalls::CHECKS {
        let (broker, mut stalls) = (broker.clone(), Stalls::default());
        registry.register(kind, Box::new(move || check(&broker, &mut stalls)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_check_for_an_active_controller_has_the_kind_that_its_alert_reads() {
        let kinds = NODE_CHECKS.iter().map(|it| it.0).chain(BROKER_CHECKS.iter().map(|it| it.0));
        assert_eq!(kinds.filter(|kind| *kind == "quorum").count(), 1);
    }
}
