//! Changes of the metadata and of partition roles, for the coordinators of this broker, the share groups that read its
//! partitions, and the deliveries of scheduled records.

use crate::services::Services;
use crate::services::share_groups::share_work;
use crate::services::transactions::markers;
use coordinator::group::command::TopicsDeleted;
use coordinator::replica_log::ReplicaLog;
use metadata::MetadataImage;
use metadata::controller::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use metadata::features::has_share_groups;
use metadata::image::{ConfigResource, ResourceKind};
use replication::partition::reconcile::{Role, RoleChange};
use std::sync::Arc;

/// This broker became or stopped being the leader of a partition. The leader of a partition of `__consumer_offsets`
/// coordinates its groups, that of a partition of `__transaction_state` its transactional ids, and that of a partition
/// of `__share_group_state` its share partitions.
pub fn role_changed(services: &Arc<Services>, change: &RoleChange) {
    // The partition of a group, transactional id or share partition depends on their number.
    set_partition_counts(services, &services.broker.metadata.image());
    services.share_leader.role_changed(change.id);
    services.mirrors.roles_changed();
    services.tiering.replicas_changed(Some(change.id.topic));
    services.scheduler.role_changed(change.id, &services.broker.metadata.image());
    let led_in = matches!(change.role, Role::Leads(_)).then_some(change.epoch);
    services.coordinator_tasks.role_changed(change.id, led_in);
    let spawn = |task| services.coordinator_tasks.spawn(change.id, change.epoch, task);
    let partition = change.id.partition;
    match (&*change.topic, &change.role) {
        (OFFSETS_TOPIC, Role::Leads(replica)) => {
            services.groups.elected(partition, change.epoch, Arc::new(ReplicaLog(replica.clone())));
            spawn(Box::pin(share_work::run(services.clone(), partition, change.epoch)));
        }
        (OFFSETS_TOPIC, Role::Follows { .. } | Role::Gone) => {
            services.groups.resigned(partition, change.epoch)
        }
        (TRANSACTIONS_TOPIC, Role::Leads(replica)) => {
            services.transactions.elected(partition, change.epoch, Arc::new(ReplicaLog(replica.clone())));
            spawn(Box::pin(markers::send_markers(services.clone(), partition, change.epoch)));
        }
        (TRANSACTIONS_TOPIC, Role::Follows { .. } | Role::Gone) => {
            services.transactions.resigned(partition, change.epoch);
        }
        (SHARE_STATE_TOPIC, Role::Leads(replica)) => {
            services.share_coordinator.elected(
                partition,
                change.epoch,
                Arc::new(ReplicaLog(replica.clone())),
            );
        }
        (SHARE_STATE_TOPIC, Role::Follows { .. } | Role::Gone) => {
            services.share_coordinator.resigned(partition, change.epoch);
        }
        _ => {}
    }
}

/// Applies a new image: the number of the coordinators' partitions, the growth of topics, the removal of offsets whose
/// topics were deleted for good, and the settings of share groups and schedule topics.
pub(crate) fn topics_changed(services: &Services, older: &MetadataImage, newer: &MetadataImage) {
    set_partition_counts(services, newer);
    if !has_share_groups(newer) {
        services.share_leader.metadata_changed(newer);
    }
    for resource in newer.configs.changed_since(&older.configs) {
        settings_changed(services, resource, newer);
    }
    let grown = newer.topics.grown_since(&older.topics);
    if !grown.is_empty() {
        services.groups.topics_grown(grown);
    }
    // A topic that can be restored keeps its offsets.
    let topics = newer.topics.lost_since(&older.topics);
    if !topics.is_empty() {
        services.tiering.topics_deleted(topics.iter().map(|(_, id)| *id));
        services.groups.topics_deleted(TopicsDeleted { topics });
    }
}

fn settings_changed(services: &Services, resource: &ConfigResource, image: &MetadataImage) {
    match resource.kind {
        ResourceKind::Topic => {
            let Some(topic) = image.topics.by_name(&resource.name) else { return };
            services.scheduler.topic_settings_changed(topic, image);
            services.tiering.replicas_changed(Some(topic.id));
        }
        ResourceKind::Broker => {
            services.scheduler.settings_changed(image);
            services.tiering.replicas_changed(None);
        }
        ResourceKind::Group => services.share_leader.group_settings_changed(&resource.name, image),
        ResourceKind::ClientMetrics => {}
    }
}

fn set_partition_counts(services: &Services, image: &MetadataImage) {
    if let Some(topic) = image.topics.by_name(OFFSETS_TOPIC) {
        services.groups.set_partitions(topic.partition_count());
    }
    if let Some(topic) = image.topics.by_name(TRANSACTIONS_TOPIC) {
        services.transactions.set_partitions(topic.partition_count());
    }
    if let Some(topic) = image.topics.by_name(SHARE_STATE_TOPIC) {
        services.share_coordinator.set_partitions(topic.partition_count());
    }
}
