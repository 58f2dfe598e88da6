//! Brokers that send heartbeats, but from which other brokers cannot fetch.
//!
//! A report tells whom to blame when followers are silent: a frozen follower is silent too, but reports nothing. A
//! leader hands over when it proposes an ISR without the followers that it needs, or when the reports show that its
//! next write would lead to one. A report lasts until the link works again, so leadership never returns to a broker
//! that has handed it over, and stays where it is once every replica has failed.

use super::draft::Draft;
use super::isr_policy::{DefaultIsrPolicy, IsrPolicy};
use super::leadership::{can_serve, changed, settle};
use super::replicas::Directories;
use super::{Command, Decision, Inputs, check_epoch};
use crate::change::{Change, LinksFailed};
use crate::image::{Brokers, MetadataImage, PartitionImage};
use common::types::{BrokerEpoch, BrokerId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The longest time until a broker repeats a report.
const REPORT_TIME: Duration = Duration::from_millis(5500);

/// Replaces the list of the brokers from which `broker` cannot fetch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportFailedLinks {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub unreachable: Vec<BrokerId>,
}

impl Command for ReportFailedLinks {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        if image.brokers.unreachable_from(self.broker) == self.unreachable {
            return Ok((vec![], ()));
        }
        let links = LinksFailed { broker: self.broker, unreachable: self.unreachable.clone() };
        let mut draft = Draft::new(image);
        draft.add(vec![Change::LinksFailed(links)]);
        for leader in &self.unreachable {
            draft.add(handovers(draft.image(), *leader, inputs));
        }
        Ok((draft.into_changes(), ()))
    }
}

/// Includes idle partitions: a transaction there awaits a marker that cannot arrive, so no write may ever follow.
fn handovers(image: &MetadataImage, leader: BrokerId, inputs: &Inputs<'_>) -> Vec<Change> {
    let (defaults, mut directories) = (DefaultIsrPolicy::new(image, inputs.policy), Directories::new(image));
    let led = image.topics.hosted_by(leader).filter(|(_, partition)| partition.leader == Some(leader));
    let changes = led.filter_map(|(topic, before)| {
        let policy = defaults.for_topic(image, &topic.name);
        let staying = before.isr.iter().copied().filter(|id| reaches(*id, leader, &image.brokers));
        let next = successor(before, &Vec::from_iter(staying), &policy)?;
        let requested = PartitionImage { leader: Some(next), ..PartitionImage::clone(before) };
        Some(changed(topic.id, settle(before, requested, &policy, &mut directories)?))
    });
    changes.collect()
}

/// The follower that takes over instead of leaving the ISR, if the `proposed` one is below the minimum, or the leader
/// serves none of several followers. It cannot reach the leader, and enough replicas may reach it. As a member of the
/// ISR, it has every committed record.
pub(super) fn successor(
    partition: &PartitionImage,
    proposed: &[BrokerId],
    policy: &IsrPolicy<'_>,
) -> Option<BrokerId> {
    let (brokers, leader) = (policy.brokers, partition.leader?);
    let serving = || partition.replica_brokers().filter(|id| can_serve(partition, *id, brokers));
    let followers = || serving().filter(|id| *id != leader);
    let mut needed = policy.required_isr(partition);
    // A single follower may be the broken one itself.
    if followers().count() > 1 && followers().all(|id| !reaches(id, leader, brokers)) {
        needed = needed.max(2);
    }
    if proposed.len() >= needed {
        return None;
    }
    let is_reached = |next: &BrokerId| serving().filter(|id| reaches(*id, *next, brokers)).count() >= needed;
    let leaving = followers().filter(|id| partition.isr.contains(id) && !proposed.contains(id));
    leaving.filter(|id| !reaches(*id, leader, brokers)).find(is_reached)
}

/// Whether the `proposed` ISR has to wait, because followers that could take over may have found no controller for
/// their reports. Outside the ISR, they could no longer be elected without losing records of `acks=1`.
pub(super) fn awaits_reports(
    partition: &PartitionImage,
    proposed: &[BrokerId],
    policy: &IsrPolicy<'_>,
    term_age: Duration,
) -> bool {
    let serving = partition.replica_brokers().filter(|id| can_serve(partition, *id, policy.brokers));
    let loses_several = proposed.len() == 1 && serving.count() > 2;
    let is_shrinking = proposed.len() < partition.isr.len();
    term_age < REPORT_TIME
        && is_shrinking
        && (proposed.len() < policy.required_isr(partition) || loses_several)
}

/// Whether the ISR would keep all its members under this leader, as far as they have reported.
pub(super) fn is_reachable_by_isr(partition: &PartitionImage, leader: BrokerId, brokers: &Brokers) -> bool {
    partition.isr.iter().all(|member| reaches(*member, leader, brokers))
}

fn reaches(from: BrokerId, to: BrokerId, brokers: &Brokers) -> bool {
    !brokers.unreachable_from(from).contains(&to)
}
