//! Decisions that share an entry. Each is based on the results of the previous ones.

use super::controller::{Inputs, lift_changes};
use super::controller_env::ControllerEnv;
use super::image::{Inconsistent, MetadataImage};
use super::{Change, MetadataEntry};
use crate::change::{ControllerElected, PartitionChanged, UncleanElection};
use common::types::{BrokerId, TopicPartition, Uuid};
use config::BrokerConfig;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// Bytes of changes after which a batch takes no more commands, so that entries stay far below the quorum's limit.
const FULL_BYTES: usize = 1 << 20;
/// The largest size of all changes in an entry. The rest of the quorum's limit is for the entry's header.
const MAX_BYTES: usize = raft::MAX_COMMAND - FULL_BYTES;

/// The reason why a decision is not part of the batch.
#[derive(Debug, PartialEq, Error)]
pub(super) enum RejectedDecision {
    #[error(transparent)]
    Inconsistent(#[from] Inconsistent),
    #[error("{0} bytes of changes do not fit into an entry")]
    TooLarge(usize),
}

pub(super) struct DecisionBatch {
    scratch: MetadataImage,
    entry: MetadataEntry,
    /// Encoded size of the changes.
    bytes: usize,
    /// See [`Inputs::term_age`].
    pub term_age: Duration,
    /// See [`Inputs::voters`].
    pub voters: usize,
}

impl DecisionBatch {
    /// Starts from an applied image, which must contain all entries of earlier terms.
    pub fn new(image: Arc<MetadataImage>, term: u64) -> DecisionBatch {
        let scratch = MetadataImage::clone(&image);
        let entry = MetadataEntry { term, predecessor: scratch.last_entry, changes: Vec::new() };
        DecisionBatch { scratch, entry, bytes: 0, term_age: Duration::MAX, voters: 1 }
    }

    /// Records that `node` is the active controller from now on.
    pub fn announce(&mut self, node: BrokerId) {
        self.scratch.controller = Some(node);
        self.entry.changes.push(Change::ControllerElected(ControllerElected { node }));
    }

    /// Raises the cluster to the lowest level at which this release decides.
    pub fn lift(&mut self, config: &BrokerConfig) {
        let changes = lift_changes(&self.scratch, config);
        self.scratch.apply_all(&changes).expect("levels and settings of all brokers contradict no image");
        self.entry.changes.extend(changes);
    }

    /// Adds the changes that `decide` returns for the image with all previous changes of this batch. Refuses changes
    /// that do not fit into the entry, and changes that contradict the image, as these would stop every node.
    pub fn decide(
        &mut self,
        env: &mut ControllerEnv,
        decide: impl FnOnce(&MetadataImage, &mut Inputs<'_>) -> Vec<Change>,
    ) -> Result<(), RejectedDecision> {
        let mut inputs = Inputs {
            now: env.clock.now(),
            expiry_time: env.clock.for_expiry(env.clock.now()).wall,
            index: self.entry.predecessor + 1,
            term_age: self.term_age,
            voters: self.voters,
            seed: (env.fresh_id)().as_u64_pair().1,
            fresh_id: &mut *env.fresh_id,
            policy: &env.policy,
        };
        let mut changes = decide(&self.scratch, &mut inputs);
        let topics: BTreeSet<Uuid> =
            changes.iter().filter_map(|change| uncleanly_elected(change, &self.scratch)).collect();
        let election = |topic| Change::UncleanElection(UncleanElection { topic, index: inputs.index });
        // They come first, because the decision may also delete the topic.
        changes.splice(..0, topics.into_iter().map(election));
        let bytes = self.bytes + changes.iter().map(Change::encoded_len).sum::<usize>();
        if bytes > MAX_BYTES {
            return Err(RejectedDecision::TooLarge(bytes));
        }
        let mut next = self.scratch.clone();
        next.apply_all(&changes)?;
        self.scratch = next;
        self.bytes = bytes;
        self.entry.changes.extend(changes);
        Ok(())
    }

    /// The partitions whose new leader is neither in the ISR nor in the ELR of `before`.
    pub fn unclean_elections(&self, before: &MetadataImage) -> usize {
        self.entry.changes.iter().filter_map(|change| uncleanly_elected(change, before)).count()
    }

    /// The index of the image on which the batch is based.
    pub(crate) fn base_index(&self) -> u64 {
        self.scratch.applied.index
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= FULL_BYTES
    }

    /// The entry to commit. `None` if there are no changes.
    pub(crate) fn into_entry(self) -> Option<MetadataEntry> {
        (!self.entry.changes.is_empty()).then_some(self.entry)
    }
}

/// The topic, if the change elects a leader that may lack acknowledged records.
fn uncleanly_elected(change: &Change, before: &MetadataImage) -> Option<Uuid> {
    let Change::PartitionChanged(PartitionChanged { topic, partition: after }) = change else {
        return None;
    };
    let before = before.topics.partition(TopicPartition { topic: *topic, partition: after.index })?;
    let leader = after.leader.filter(|_| after.leader != before.leader)?;
    // The change that completes a reassignment can both add a replica to the ISR and elect it.
    let has_caught_up = before.adding.contains(&leader) && !after.adding.contains(&leader);
    (!before.isr.contains(&leader) && !before.elr.contains(&leader) && !has_caught_up).then_some(*topic)
}

#[cfg(test)]
mod tests {
    use super::super::controller::{
        Command, CreateTopics, NewTopic, Policy, PreviousShutdown, RegisterBroker, UnfenceBroker,
    };
    use super::*;
    use crate::image::MetadataPosition;
    use common::seam::Clock;
    use common::types::BrokerEpoch;

    fn env() -> ControllerEnv {
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 10_000 };
        ControllerEnv { node: BrokerId(1), policy, clock: Clock::start(), fresh_id: Box::new(Uuid::new_v4) }
    }

    fn decide<C: Command>(batch: &mut DecisionBatch, command: C) {
        let decided =
            batch.decide(&mut env(), |image, inputs| command.decide(image, inputs).expect("taken").0);
        assert_eq!(decided, Ok(()));
    }

    fn topic(name: &str, partitions: i32) -> CreateTopics {
        let topic = NewTopic { name: name.into(), partitions, replication_factor: 1, ..NewTopic::default() };
        CreateTopics { topics: vec![topic], validate_only: false, requester: None }
    }

    fn register() -> RegisterBroker {
        RegisterBroker {
            id: BrokerId(1),
            incarnation: Uuid::from_u128(1),
            listeners: Vec::new(),
            rack: None,
            directories: vec![Uuid::from_u128(2)],
            features: Vec::new(),
            boot_id: String::new(),
            start: PreviousShutdown::Clean,
            directory_epochs: vec![],
            copied_directories: vec![],
        }
    }

    fn apply(image: &mut MetadataImage, index: u64, entry: MetadataEntry) -> bool {
        image.apply_entry(MetadataPosition { index, term: entry.term }, &entry).expect("consistent").is_ok()
    }

    #[test]
    fn a_decision_is_based_on_earlier_ones_in_the_batch() {
        let mut batch = DecisionBatch::new(Arc::default(), 3);
        batch.announce(BrokerId(1));
        decide(&mut batch, register());
        decide(&mut batch, UnfenceBroker { id: BrokerId(1), epoch: BrokerEpoch(1) });
        decide(&mut batch, topic("t", 2));
        decide(&mut batch, topic("t", 2));
        let mut image = MetadataImage::default();
        assert!(apply(&mut image, 9, batch.into_entry().expect("changes")));
        assert_eq!(
            (image.controller, image.topics.partition_count(), image.last_entry),
            (Some(BrokerId(1)), 2, 9)
        );
    }

    #[test]
    fn a_lost_entry_that_is_committed_late_has_no_effect() {
        let mut image = MetadataImage::default();
        let mut batch = DecisionBatch::new(Arc::default(), 1);
        decide(&mut batch, register());
        decide(&mut batch, UnfenceBroker { id: BrokerId(1), epoch: BrokerEpoch(1) });
        assert!(apply(&mut image, 1, batch.into_entry().expect("changes")));
        let [mut lost, mut next] = [(); 2].map(|()| DecisionBatch::new(Arc::new(image.clone()), 1));
        decide(&mut lost, topic("lost", 1));
        decide(&mut next, topic("next", 1));
        assert!(apply(&mut image, 2, next.into_entry().expect("changes")));
        assert!(!apply(&mut image, 3, lost.into_entry().expect("changes")));
        assert!(image.topics.by_name("lost").is_none() && image.topics.by_name("next").is_some());
        assert_eq!((image.last_entry, image.applied.index), (2, 3));
    }

    #[test]
    fn the_election_after_a_machine_crash_is_recorded() {
        let crash = PreviousShutdown::Unclean(register().directories);
        for (start, expected) in [(crash, Some(6)), (PreviousShutdown::Clean, None)] {
            let mut image = MetadataImage::default();
            let mut batch = DecisionBatch::new(Arc::default(), 1);
            decide(&mut batch, register());
            decide(&mut batch, UnfenceBroker { id: BrokerId(1), epoch: BrokerEpoch(1) });
            decide(&mut batch, topic("t", 2));
            assert!(apply(&mut image, 5, batch.into_entry().expect("changes")));
            let mut batch = DecisionBatch::new(Arc::new(image.clone()), 1);
            decide(&mut batch, RegisterBroker { incarnation: Uuid::from_u128(99), start, ..register() });
            decide(&mut batch, UnfenceBroker { id: BrokerId(1), epoch: BrokerEpoch(6) });
            assert!(apply(&mut image, 6, batch.into_entry().expect("changes")));
            assert_eq!(image.topics.by_name("t").unwrap().last_unclean_election(), expected);
            let mut snapshot = vec![];
            image.write_snapshot(&mut snapshot).unwrap();
            assert_eq!(MetadataImage::read_snapshot(&snapshot).unwrap(), image);
        }
    }

    #[test]
    fn a_reassignment_to_another_leader_is_no_unclean_election() {
        let mut batch = DecisionBatch::new(Arc::default(), 1);
        decide(&mut batch, register());
        decide(&mut batch, UnfenceBroker { id: BrokerId(1), epoch: BrokerEpoch(1) });
        decide(&mut batch, topic("t", 1));
        let topic = batch.scratch.topics.by_name("t").unwrap().clone();
        let changed = |leader, adding: &[BrokerId]| {
            let mut partition = topic.partition(0).unwrap().as_ref().clone();
            (partition.leader, partition.adding) = (Some(BrokerId(leader)), adding.to_vec());
            Change::PartitionChanged(PartitionChanged { topic: topic.id, partition })
        };
        batch.scratch.apply_all(&[changed(1, &[BrokerId(2)])]).unwrap();
        assert_eq!(uncleanly_elected(&changed(2, &[]), &batch.scratch), None);
        assert_eq!(uncleanly_elected(&changed(2, &[BrokerId(2)]), &batch.scratch), Some(topic.id));
    }

    #[test]
    fn the_size_of_a_batch_is_bounded() {
        let mut batch = DecisionBatch::new(Arc::default(), 1);
        decide(&mut batch, register());
        decide(&mut batch, UnfenceBroker { id: BrokerId(1), epoch: BrokerEpoch(1) });
        let mut topics = 0;
        while !batch.is_full() {
            decide(&mut batch, topic(&format!("t{topics}"), 1000));
            topics += 1;
        }
        assert!((10..40).contains(&topics), "{topics} topics of 1000 partitions");
    }

    #[test]
    fn a_decision_that_contradicts_the_image_is_refused() {
        let mut batch = DecisionBatch::new(Arc::default(), 1);
        let unregistered = crate::change::BrokerUnregistered { broker: BrokerId(5) };
        let dropped = batch.decide(&mut env(), |_, _| vec![Change::BrokerUnregistered(unregistered)]);
        assert!(matches!(dropped, Err(RejectedDecision::Inconsistent(_))));
        assert_eq!(batch.into_entry(), None);
    }
}
