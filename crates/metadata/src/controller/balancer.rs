//! Starts and ends the moves of the automatic balancer.
//!
//! A broker plans them, from an image that may be outdated, and for a moment two brokers may do so. Each move is
//! therefore checked again here.

use super::draft::Draft;
use super::failed_links::is_reachable_by_isr;
use super::isr_policy::DefaultIsrPolicy;
use super::leadership::{changed, settle};
use super::reassignments::begin;
use super::releases::release;
use super::replicas::{Directories, check_brokers};
use super::{Command, Decision, Inputs};
use crate::change::{BalancerMove, ReplicaPlacement};
use crate::image::{MetadataImage, PartitionImage};
use common::types::{BrokerId, ErrorCode, TopicPartition};
use placement::MoveReason;
use placement::report::BalancerRequest;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SteerBalancer(pub BalancerRequest);

/// Also forgets the completed moves, and elects their preferred leaders. Ignores moves that are no longer valid.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct AdvanceBalancer {
    pub cancel: Vec<TopicPartition>,
    pub start: Vec<(TopicPartition, BalancerMove)>,
    pub max_moves: usize,
}

impl Command for SteerBalancer {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        let mut moves = Moves::new(image, inputs);
        let is_unknown = |id| image.brokers.get(id).is_none() && image.topics.hosted_by(id).next().is_none();
        if matches!(self.0, BalancerRequest::Drain(id) if is_unknown(BrokerId(id))) {
            return Err(ErrorCode::BrokerIdNotRegistered);
        }
        if self.0 == BalancerRequest::Cancel {
            image.balancer.moves.keys().for_each(|at| moves.cancel(*at));
        }
        moves.draft.change_balancer(|state| match self.0 {
            BalancerRequest::Pause | BalancerRequest::Cancel => state.is_paused = true,
            BalancerRequest::Resume => state.is_paused = false,
            BalancerRequest::Drain(id) => _ = state.draining.insert(BrokerId(id)),
            BalancerRequest::Undrain(id) => _ = state.draining.remove(&BrokerId(id)),
        });
        Ok((moves.draft.into_changes(), ()))
    }
}

impl Command for AdvanceBalancer {
    type Answer = ();

    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<()> {
        let mut moves = Moves::new(image, inputs);
        self.cancel.iter().for_each(|at| moves.cancel(*at));
        for (at, planned) in &self.start {
            if moves.draft.image().balancer.moves.len() < self.max_moves {
                moves.start(*at, planned);
            }
        }
        // A change of the preferred leader is complete at once.
        moves.finish_completed();
        Ok((moves.draft.into_changes(), ()))
    }
}

struct Moves {
    draft: Draft,
    directories: Directories,
    defaults: DefaultIsrPolicy,
}

impl Moves {
    fn new(image: &MetadataImage, inputs: &Inputs<'_>) -> Moves {
        let defaults = DefaultIsrPolicy::new(image, inputs.policy);
        let mut moves = Moves { draft: Draft::new(image), directories: Directories::new(image), defaults };
        moves.finish_completed();
        moves
    }

    fn finish_completed(&mut self) {
        let image = self.draft.image().clone();
        for (at, running) in &image.balancer.moves {
            match image.topics.partition(*at) {
                Some(partition) if !running.is_complete(partition) => continue,
                Some(partition) if partition.isr.first() == running.to.first() => {
                    let preferred = running.to.first().copied();
                    let preferred =
                        preferred.filter(|id| is_reachable_by_isr(partition, *id, &image.brokers));
                    self.put(
                        *at,
                        PartitionImage { leader: preferred.or(partition.leader), ..(**partition).clone() },
                    );
                }
                _ => {}
            }
            self.draft.change_balancer(|state| _ = state.moves.remove(at));
        }
    }

    fn start(&mut self, at: TopicPartition, planned: &BalancerMove) {
        let image = self.draft.image();
        let Some(before) = image.topics.partition(at).filter(|before| may_start(image, at, before, planned))
        else {
            return;
        };
        let mut after = begin(before, &planned.to, &image.brokers, &mut self.directories);
        for replica in after.replicas.iter_mut().filter(|replica| after.adding.contains(&replica.broker)) {
            *replica = *planned.copies.iter().find(|copy| copy.broker == replica.broker).unwrap_or(replica);
        }
        self.draft.change_balancer(|state| _ = state.moves.insert(at, planned.clone()));
        self.put(at, after);
    }

    /// Restores the original replicas, but prefers a new one that has all records to an original one that does not.
    /// Without a leader, nobody knows which have them, and the move remains.
    fn cancel(&mut self, at: TopicPartition) {
        let image = self.draft.image();
        let (Some(running), Some(topic)) = (image.balancer.moves.get(&at), image.topics.by_id(at.topic))
        else {
            return;
        };
        let Some(before) = topic.partition(at.partition).filter(|before| before.leader.is_some()) else {
            return;
        };
        let mut after = PartitionImage { adding: vec![], removing: vec![], ..(**before).clone() };
        after
            .replicas
            .sort_by_key(|own| running.from.iter().position(|id| *id == own.broker).unwrap_or(usize::MAX));
        let mut ranked = Vec::from_iter(after.replica_brokers());
        ranked.sort_by_key(|id| (!before.isr.contains(id), !before.elr.contains(id)));
        let leaving = ranked.get(running.from.len()..).unwrap_or_default();
        if release(&mut after, leaving, &self.defaults.for_topic(image, &topic.name)).is_ok() {
            self.put(at, after);
            self.draft.change_balancer(|state| _ = state.moves.remove(&at));
        }
    }

    fn put(&mut self, at: TopicPartition, requested: PartitionImage) {
        let image = self.draft.image();
        let Some((topic, before)) = image.topics.by_id(at.topic).zip(image.topics.partition(at)) else {
            return;
        };
        let settled =
            settle(before, requested, &self.defaults.for_topic(image, &topic.name), &mut self.directories);
        self.draft.add(Vec::from_iter(settled.map(|after| changed(at.topic, after))));
    }
}

fn may_start(
    image: &MetadataImage,
    at: TopicPartition,
    partition: &PartitionImage,
    planned: &BalancerMove,
) -> bool {
    let (BalancerMove { from, to, copies, reason }, state) = (planned, &image.balancer);
    let is_usable = |copy: &ReplicaPlacement| {
        let broker = image.brokers.get(copy.broker).filter(|broker| !state.draining.contains(&broker.id));
        broker.is_some_and(|broker| broker.is_active() && broker.directories.contains(&copy.directory))
            && !image.brokers.cordoned_dirs(copy.broker).contains(&copy.directory)
    };
    !state.is_paused
        && !state.moves.contains_key(&at)
        && image
            .topics
            .by_id(at.topic)
            .is_some_and(|topic| !image.configs.is_excluded_from_balancing(&topic.name))
        && !partition.is_reassigning()
        && partition.leader.is_some()
        && partition.replica_brokers().eq(from.iter().copied())
        && (partition.isr.len() == from.len()
            || matches!(reason, MoveReason::LostNode | MoveReason::Drain | MoveReason::DiskSpace))
        && check_brokers(at.partition, to, from.len(), &image.brokers).is_ok()
        && to.iter().all(|id| from.contains(id) || copies.iter().any(|copy| copy.broker == *id))
        && copies.iter().all(is_usable)
}
