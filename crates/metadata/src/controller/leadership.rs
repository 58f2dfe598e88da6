//! Elects leaders, and maintains the ISR and the eligible leader replicas (ELR, KIP-966).
//!
//! ```text
//!       replica fails, remaining ISR ≥ min ISR          replica fails, remaining ISR < min ISR
//!   out ◄──────────────────────────────────────── ISR ────────────────────────────────────────► ELR
//!                                                  ▲                                             │
//!                                                  └─── elected, as no ISR member can serve ─────┘
//! ```
//! A member of the ELR has every acknowledged record, as nothing is acknowledged while the ISR is below the minimum.
//! The ELR is empty whenever the ISR has at least the minimum size.

use super::draft::Draft;
use super::failed_links::is_reachable_by_isr;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::releases::release;
use super::replicas::{Directories, relocate_lost};
use super::{ElectionWait, Inputs, backup_recovery, log_election};
use crate::change::{Change, PartitionChanged};
use crate::image::{Brokers, PartitionImage, ReplicaPlacement, TopicImage};
use common::types::{BrokerId, Uuid};
use std::sync::Arc;

/// Updates leader and ISR of every partition with a replica on `broker`, after the state of the broker has changed.
pub(super) fn settle_replicas_of(draft: &mut Draft, broker: BrokerId, inputs: &Inputs<'_>) {
    settle_started(draft, broker, &[], &[], inputs);
}

/// The same after a start of the broker. Its `unclean` and `restored` directories may lack acknowledged records.
pub(super) fn settle_started(
    draft: &mut Draft,
    broker: BrokerId,
    unclean: &[Uuid],
    restored: &[Uuid],
    inputs: &Inputs<'_>,
) {
    let image = draft.image();
    let defaults = DefaultIsrPolicy::new(image, inputs.policy);
    let mut directories = Directories::new(image);
    let is_unclean = |replica: &ReplicaPlacement| unclean.contains(&replica.directory);
    let settled = image.topics.hosted_by(broker).filter_map(|(topic, before)| {
        let policy = defaults.for_topic(image, &topic.name);
        let mut requested = PartitionImage::clone(before);
        let is_restored = backup_recovery::mark_restored(&mut requested, broker, restored);
        let unclean = (is_restored || before.replica_on(broker).is_some_and(is_unclean)).then_some(broker);
        let settled = settle_after(before, requested, &policy, &mut directories, unclean);
        settled.map(|after| changed(topic.id, after))
    });
    let settled = settled.collect();
    draft.add(settled);
}

/// Updates leader and ISR of every partition of the topic with the name `only`, or of all topics.
pub(super) fn settle_topics(draft: &mut Draft, inputs: &Inputs<'_>, only: Option<&str>) {
    let image = draft.image();
    let topics: Vec<&Arc<TopicImage>> = match only {
        Some(name) => image.topics.by_name(name).into_iter().collect(),
        None => image.topics.iter().collect(),
    };
    let defaults = DefaultIsrPolicy::new(image, inputs.policy);
    let mut directories = Directories::new(image);
    let mut changes = Vec::new();
    for topic in topics {
        let policy = defaults.for_topic(image, &topic.name);
        let settled = topic
            .partitions()
            .filter_map(|before| settle(before, PartitionImage::clone(before), &policy, &mut directories));
        changes.extend(settled.map(|after| changed(topic.id, after)));
    }
    draft.add(changes);
}

pub(super) fn changed(topic: Uuid, partition: PartitionImage) -> Change {
    Change::PartitionChanged(PartitionChanged { topic, partition })
}

/// Makes the state `requested` of a partition valid, where `before` is its current one: removes failed replicas from
/// the ISR, elects a leader if possible, and moves replicas from lost directories. `None` if the result equals the
/// current state.
pub(super) fn settle(
    before: &PartitionImage,
    requested: PartitionImage,
    policy: &IsrPolicy<'_>,
    directories: &mut Directories,
) -> Option<PartitionImage> {
    settle_after(before, requested, policy, directories, None)
}

/// Elects another leader after the log of `failed`, the current one, became unusable. Unless that log `is_whole`, the
/// replica counts as blank until it is in sync again. `None` if no other replica can be elected.
pub(super) fn fail_over(
    before: &PartitionImage,
    failed: BrokerId,
    is_whole: bool,
    policy: &IsrPolicy<'_>,
    directories: &mut Directories,
) -> Option<PartitionImage> {
    let mut requested = PartitionImage::clone(before);
    requested.leader = None;
    requested.isr.retain(|id| *id != failed);
    requested.blank.push(failed);
    // Replicas report their logs only while there is no leader.
    let policy = &IsrPolicy { ended_wait: Some(ElectionWait::Reports), ..*policy };
    let mut after = settle_after(before, requested, policy, directories, Some(failed))
        .filter(|after| after.leader.is_some_and(|leader| leader != failed))?;
    if is_whole {
        after.blank.retain(|id| *id != failed);
        after.recovery.restored.retain(|id| *id != failed);
        if after.isr.len() < policy.required_isr(&after) {
            after.elr.push(failed);
        }
    }
    Some(after)
}

/// Like [`settle`], for a replica on `unclean` that may lack acknowledged records, after an unclean start or a failure
/// of its log.
pub(super) fn settle_after(
    before: &PartitionImage,
    requested: PartitionImage,
    policy: &IsrPolicy<'_>,
    directories: &mut Directories,
    unclean: Option<BrokerId>,
) -> Option<PartitionImage> {
    let mut after = requested;
    after.isr = in_sync(&after, policy.brokers);
    complete_reassignment(&mut after, policy);
    after.elr = eligible(before, &after, policy.brokers, unclean);
    after.leader = after.leader.filter(|id| after.isr.contains(id));
    let mut last_epoch = before.leader_epoch;
    if after.leader.is_none() {
        backup_recovery::prune(&mut after, policy.brokers);
        elect(&mut after, policy);
        let was_eligible = |id| before.isr.contains(&id) || before.elr.contains(&id);
        if before.is_recovering() && after.leader.is_some_and(|id| !was_eligible(id)) {
            last_epoch = backup_recovery::highest_epoch(&after);
        }
    }
    backup_recovery::prune(&mut after, policy.brokers);
    after.blank.retain(|id| !after.isr.contains(id));
    if after.isr.len() >= policy.required_isr(&after) {
        // From now on, records can be acknowledged that members of the ELR do not have.
        after.elr.clear();
    }
    after.last_known_leader = match after.leader {
        Some(_) => None,
        None => before.leader.or(before.last_known_leader),
    };
    relocate_lost(&mut after, policy.brokers, directories);
    backup_recovery::mark_failed_copies(before, &mut after);
    if after == *before {
        return None;
    }
    after.partition_epoch = before.partition_epoch.next();
    let is_new_epoch = after.leader != before.leader || loses_replica(before, &after);
    after.leader_epoch = if is_new_epoch { last_epoch.next() } else { last_epoch };
    Some(after)
}

/// Whether a replica was removed or moved to another directory. This needs a new leader epoch: if the broker gets a
/// replica again, a delayed fetch from the old one must not count for it.
fn loses_replica(before: &PartitionImage, after: &PartitionImage) -> bool {
    before.replicas.iter().any(|replica| !after.replicas.contains(replica))
}

/// The members of the ISR that can serve, in the order of the replicas. If there are none, a leader in controlled
/// shutdown remains until it has stopped.
fn in_sync(partition: &PartitionImage, brokers: &Brokers) -> Vec<BrokerId> {
    let serves = |id: &BrokerId| partition.isr.contains(id) && can_serve(partition, *id, brokers);
    let isr: Vec<BrokerId> = partition.replica_brokers().filter(serves).collect();
    let still_leads = |id: &BrokerId| {
        partition.isr.contains(id) && brokers.is_alive(*id) && has_replica(partition, *id, brokers)
    };
    if isr.is_empty() { partition.leader.filter(still_leads).into_iter().collect() } else { isr }
}

/// Completes a reassignment once all added replicas are in sync, and the ISR has the minimum size without the removed
/// ones.
fn complete_reassignment(partition: &mut PartitionImage, policy: &IsrPolicy<'_>) {
    let stays = |id: &BrokerId| !partition.removing.contains(id);
    let target = partition.replica_brokers().filter(stays).count();
    let in_sync = partition.isr.iter().filter(|id| stays(id)).count();
    let added = partition.adding.iter().all(|id| partition.isr.contains(id));
    if !partition.is_reassigning() || !added || in_sync < policy.min_isr(target) {
        return;
    }
    // Nobody has asked for this move, so it must not cost an under-replicated partition an in-sync replica.
    if policy.is_moved_by_balancer(partition.index) && in_sync < target.min(partition.isr.len()) {
        return;
    }
    let removed = partition.removing.clone();
    if release(partition, &removed, policy).is_ok() {
        partition.adding.clear();
    }
}

pub(super) fn can_serve(partition: &PartitionImage, broker: BrokerId, brokers: &Brokers) -> bool {
    brokers.is_active(broker) && has_replica(partition, broker, brokers)
}

fn has_replica(partition: &PartitionImage, broker: BrokerId, brokers: &Brokers) -> bool {
    partition.replica_on(broker).is_some_and(|replica| has_directory(replica, brokers))
}

/// Whether the broker has registered the replica's directory. The directories of an unregistered broker are unknown,
/// and count as present.
fn has_directory(replica: &ReplicaPlacement, brokers: &Brokers) -> bool {
    brokers.get(replica.broker).is_none_or(|broker| broker.can_use(replica.directory))
}

/// The new ELR, in the order of the replicas: former members of ISR and ELR that still have every acknowledged record,
/// without the new ISR.
fn eligible(
    before: &PartitionImage,
    after: &PartitionImage,
    brokers: &Brokers,
    unclean: Option<BrokerId>,
) -> Vec<BrokerId> {
    let had_all = |id: &BrokerId| before.isr.contains(id) || before.elr.contains(id);
    let has_all = |id: &BrokerId| Some(*id) != unclean && has_replica(after, *id, brokers);
    let is_out = |id: &BrokerId| !after.isr.contains(id);
    after.replica_brokers().filter(|id| had_all(id) && has_all(id) && is_out(id)).collect()
}

/// Elects a leader from the ISR, a reachable one if possible, else from the ELR, else, if both are empty, by comparing
/// the logs. If the policy allows it, the last resort is any replica that has been in sync since it was placed. Another
/// one may be empty, and the others would truncate their logs to match it.
fn elect(partition: &mut PartitionImage, policy: &IsrPolicy<'_>) {
    let serves = |id: &BrokerId| can_serve(partition, *id, policy.brokers);
    let first_of = |set: &[BrokerId]| partition.replica_brokers().find(|id| set.contains(id) && serves(id));
    let is_reachable = |id: &BrokerId| serves(id) && is_reachable_by_isr(partition, *id, policy.brokers);
    let reachable = partition.isr.iter().copied().find(is_reachable);
    let clean = reachable.or_else(|| first_of(&partition.isr)).or_else(|| first_of(&partition.elr));
    let clean = clean.or_else(|| log_election::winner(partition, policy));
    let unclean =
        || backup_recovery::most_recent(partition, policy).or_else(|| unclean_leader(partition, policy));
    let Some(leader) = clean.or_else(unclean) else { return };
    partition.leader = Some(leader);
    if !partition.isr.contains(&leader) {
        partition.isr = vec![leader];
        partition.elr.retain(|id| *id != leader);
    }
    if clean.is_none() {
        // The log of the new leader may differ from those of the ELR.
        partition.elr.clear();
    }
}

fn unclean_leader(partition: &PartitionImage, policy: &IsrPolicy<'_>) -> Option<BrokerId> {
    if !policy.unclean_election {
        return None;
    }
    let serves = |id: &BrokerId| can_serve(partition, *id, policy.brokers);
    let is_blank = |id: &BrokerId| partition.blank.contains(id);
    let mut serving: Vec<BrokerId> = partition.replica_brokers().filter(serves).collect();
    serving.retain(|id| policy.blank_election || !partition.recovery.restored.contains(id));
    if !policy.blank_election || !serving.iter().all(is_blank) {
        serving.retain(|id| !is_blank(id));
    }
    let best = log_election::best_of(partition, &serving)?;
    if log_election::awaits_reports(partition, best, policy) {
        return None;
    }
    Some(best)
}
