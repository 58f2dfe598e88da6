//! Brokers that send heartbeats, but that other brokers cannot reach.
//!
//! A report moves no leader by itself. It tells whom to blame when a leader finds its followers silent: a frozen
//! follower is silent too, but reports nothing. A report lasts until the link works again, so leadership never returns
//! to a broker that has handed it over, and stays where it is once every replica has failed.

use super::isr_policy::IsrPolicy;
use super::leadership::can_serve;
use super::{Command, Decision, Inputs, check_epoch};
use crate::change::{Change, LinksFailed};
use crate::features::has_format_6;
use crate::image::{Brokers, MetadataImage, PartitionImage};
use common::types::{BrokerEpoch, BrokerId, ErrorCode};
use serde::{Deserialize, Serialize};

/// Replaces the list of the brokers that `broker` cannot reach.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportFailedLinks {
    pub broker: BrokerId,
    pub broker_epoch: BrokerEpoch,
    pub unreachable: Vec<BrokerId>,
}

impl Command for ReportFailedLinks {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, _: &mut Inputs<'_>) -> Decision<()> {
        check_epoch(image, self.broker, self.broker_epoch)?;
        if !has_format_6(image) {
            return Err(ErrorCode::UnsupportedVersion);
        }
        if image.brokers.unreachable_from(self.broker) == self.unreachable {
            return Ok((vec![], ()));
        }
        let links = LinksFailed { broker: self.broker, unreachable: self.unreachable.clone() };
        Ok((vec![Change::LinksFailed(links)], ()))
    }
}

/// The follower that takes over instead of leaving the ISR, if the `proposed` one is below the minimum. It cannot reach
/// the leader, and enough replicas may reach it. As a member of the ISR, it has every committed record.
pub(super) fn successor(
    partition: &PartitionImage,
    proposed: &[BrokerId],
    policy: &IsrPolicy<'_>,
) -> Option<BrokerId> {
    let (brokers, min_isr) = (policy.brokers, policy.min_isr(partition.replicas.len()));
    let leader = partition.leader.filter(|_| proposed.len() < min_isr)?;
    let serving = || partition.replica_brokers().filter(|id| can_serve(partition, *id, brokers));
    let can_commit = |next: &BrokerId| serving().filter(|id| reaches(*id, *next, brokers)).count() >= min_isr;
    let leaving = serving().filter(|id| partition.isr.contains(id) && !proposed.contains(id));
    leaving.filter(|id| !reaches(*id, leader, brokers)).find(can_commit)
}

/// Whether the ISR would keep all its members under this leader, as far as they have reported.
pub(super) fn is_reachable_by_isr(partition: &PartitionImage, leader: BrokerId, brokers: &Brokers) -> bool {
    partition.isr.iter().all(|member| reaches(*member, leader, brokers))
}

fn reaches(from: BrokerId, to: BrokerId, brokers: &Brokers) -> bool {
    !brokers.unreachable_from(from).contains(&to)
}
