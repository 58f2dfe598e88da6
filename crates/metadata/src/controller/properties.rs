//! Invariants of the image after random commands.

use super::*;
use crate::change::MetadataEntry;
use crate::features;
use crate::image::{ConfigResource, MetadataPosition, PartitionImage, ReplicaPlacement};
use common::types::{BrokerEpoch, BrokerId};
use proptest::prelude::*;
use std::ops::Range;
use std::sync::Arc;

#[derive(Clone, Debug)]
enum Step {
    Register { id: BrokerId, crashed: bool, dirs: Range<u8> },
    Fence { id: BrokerId },
    Unfence { id: BrokerId },
    Leave { id: BrokerId },
    Fail { id: BrokerId, dir: u8 },
    FailLogs { id: BrokerId },
    FailLinks { id: BrokerId, to: Vec<BrokerId> },
    Unregister { id: BrokerId },
    Create { name: u8, partitions: i32, rf: i16 },
    Delete { name: u8 },
    Restore { name: u8 },
    Finish { name: u8 },
    Grow { name: u8, count: i32 },
    Elect { unclean: bool },
    Reassign { name: u8, index: i32, to: Option<Vec<BrokerId>> },
    MinIsr { name: u8, value: u8 },
    Unclean { name: u8, on: bool },
    Confirm { id: BrokerId },
    Alter { id: BrokerId, members: u8 },
}

fn step() -> impl Strategy<Value = Step> {
    let id = (1..5i32).prop_map(BrokerId);
    let name = 0..3u8;
    prop_oneof![
        2 => (id.clone(), any::<bool>(), 0..3u8, 1..4u8)
            .prop_map(|(id, crashed, first, count)| Step::Register { id, crashed, dirs: first..first + count }),
        2 => id.clone().prop_map(|id| Step::Fence { id }),
        4 => id.clone().prop_map(|id| Step::Unfence { id }),
        2 => id.clone().prop_map(|id| Step::Leave { id }),
        1 => (id.clone(), 0..5u8).prop_map(|(id, dir)| Step::Fail { id, dir }),
        1 => id.clone().prop_map(|id| Step::FailLogs { id }),
        2 => (id.clone(), target()).prop_map(|(id, to)| Step::FailLinks { id, to }),
        1 => id.clone().prop_map(|id| Step::Unregister { id }),
        3 => (name.clone(), 1..5i32, 1..4i16).prop_map(|(name, partitions, rf)| Step::Create { name, partitions, rf }),
        2 => name.clone().prop_map(|name| Step::Delete { name }),
        1 => name.clone().prop_map(|name| Step::Restore { name }),
        1 => name.clone().prop_map(|name| Step::Finish { name }),
        1 => (name.clone(), 1..8i32).prop_map(|(name, count)| Step::Grow { name, count }),
        3 => (name.clone(), 1..4u8).prop_map(|(name, value)| Step::MinIsr { name, value }),
        1 => (name, any::<bool>()).prop_map(|(name, on)| Step::Unclean { name, on }),
        1 => any::<bool>().prop_map(|unclean| Step::Elect { unclean }),
        3 => (0..4u8, 0..4i32, prop::option::weighted(0.8, target()))
            .prop_map(|(name, index, to)| Step::Reassign { name, index, to }),
        1 => id.clone().prop_map(|id| Step::Confirm { id }),
        6 => (id, any::<u8>()).prop_map(|(id, members)| Step::Alter { id, members }),
    ]
}

fn target() -> impl Strategy<Value = Vec<BrokerId>> {
    prop::sample::subsequence([1, 2, 3, 4].map(BrokerId).to_vec(), 1..4).prop_shuffle()
}

struct Cluster {
    image: MetadataImage,
    policy: Policy,
    ids_generated: u128,
}

impl Cluster {
    fn submit<C: Command>(&mut self, command: C) {
        let predecessor = self.image.last_entry;
        let mut ids_generated = self.ids_generated;
        let mut fresh_id = || {
            ids_generated += 1;
            Uuid::from_u128(ids_generated)
        };
        let now = Now::default();
        let index = predecessor + 1;
        let seed = predecessor;
        let policy = &self.policy;
        let mut inputs = Inputs {
            term_age: std::time::Duration::MAX,
            voters: 1,
            now,
            expiry_time: now.wall,
            index,
            seed,
            fresh_id: &mut fresh_id,
            policy,
        };
        let decision = command.decide(&self.image, &mut inputs);
        self.ids_generated = ids_generated;
        if let Ok((changes, _)) = decision {
            let entry = MetadataEntry { term: 1, predecessor, changes };
            let read = MetadataEntry::decode(&entry.encode()).expect("what was encoded");
            assert_eq!(self.image.apply_entry(MetadataPosition { index, term: 1 }, &read), Ok(Ok(())));
        }
    }

    fn run(&mut self, step: Step) {
        let epoch = |id| self.image.brokers.get(id).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        let topic = |name: u8| format!("t{name}");
        match step {
            Step::Register { id, crashed, dirs } => {
                self.submit(registration(&self.image, id, crashed, dirs.collect()))
            }
            Step::Fence { id } => self.submit(FenceBroker { id, epoch: epoch(id) }),
            Step::Unfence { id } => self.submit(UnfenceBroker { id, epoch: epoch(id) }),
            Step::Leave { id } => self.submit(BeginShutdown { id, epoch: epoch(id) }),
            Step::Fail { id, dir } => {
                let directories = vec![directory(id, dir)];
                self.submit(DirectoriesFailed { id, epoch: epoch(id), directories });
            }
            Step::FailLogs { id } => {
                let logs = logs_led(&self.image, id);
                self.submit(LogsFailed { broker: id, broker_epoch: epoch(id), logs });
            }
            Step::FailLinks { id, to } => {
                self.submit(ReportFailedLinks { broker: id, broker_epoch: epoch(id), unreachable: to });
            }
            Step::Unregister { id } => self.submit(UnregisterBroker { id }),
            Step::Create { name, partitions, rf } => {
                let new =
                    NewTopic { name: topic(name), partitions, replication_factor: rf, ..NewTopic::default() };
                self.submit(CreateTopics { topics: vec![new], validate_only: false, requester: None });
            }
            Step::Delete { name } => {
                self.submit(DeleteTopics { topics: vec![TopicRef::Name(topic(name))], is_final: false });
            }
            Step::Restore { name } => self.submit(restore(&self.image, topic(name))),
            Step::Finish { name } => {
                let topics = deleted_topic(&self.image, &topic(name)).into_iter().collect();
                self.submit(FinishDeletions { topics });
            }
            Step::Grow { name, count } => {
                let new = NewPartitions { topic: topic(name), count, assignments: None };
                self.submit(CreatePartitions { topics: vec![new], validate_only: false });
            }
            Step::MinIsr { name, value } => {
                let values = vec![("min.insync.replicas".into(), Some(value.to_string()))];
                let resources = vec![ResourceValues { resource: ConfigResource::topic(topic(name)), values }];
                self.submit(ReplaceConfigs { resources, validate_only: false, requester: None });
            }
            Step::Unclean { name, on } => self.submit(unclean_elections(topic(name), on)),
            Step::Elect { unclean } => self.submit(ElectLeaders { unclean, partitions: None }),
            Step::Reassign { name, index, to } => {
                let reassignment = Reassignment { topic: topic(name), partition: index, target: to };
                let partitions = vec![reassignment];
                self.submit(AlterReassignments { partitions, allow_replication_factor_change: true });
            }
            Step::Confirm { id } => {
                let topics = self.image.topics.deletions_of(id).collect();
                self.submit(ConfirmDeletions { broker: id, broker_epoch: epoch(id), topics });
            }
            Step::Alter { id, members } => {
                let partitions = proposals(&self.image, id, members);
                self.submit(AlterPartition { broker: id, epoch: epoch(id), partitions });
            }
        }
    }
}

fn registration(image: &MetadataImage, id: BrokerId, crashed: bool, dirs: Vec<u8>) -> RegisterBroker {
    let directories: Vec<Uuid> = dirs.into_iter().map(|dir| directory(id, dir)).collect();
    RegisterBroker {
        start: if crashed { PreviousShutdown::Unclean(directories.clone()) } else { PreviousShutdown::Clean },
        directory_epochs: vec![],
        copied_directories: vec![],
        id,
        incarnation: Uuid::from_u128(u128::from(image.last_entry)),
        listeners: Vec::new(),
        rack: (id.0 > 2).then(|| "far".into()),
        directories,
        features: features::supported(),
        boot_id: "boot".into(),
    }
}

fn directory(broker: BrokerId, number: u8) -> Uuid {
    Uuid::from_u128(1000 * broker.0 as u128 + u128::from(number))
}

fn unclean_elections(topic: String, on: bool) -> AlterConfigs {
    let change = KeyChange {
        key: "unclean.leader.election.enable".into(),
        operation: ConfigOperation::Set,
        value: Some(on.to_string()),
    };
    let resource = ConfigResource::topic(topic);
    AlterConfigs {
        resources: vec![ResourceChanges { resource, changes: vec![change] }],
        validate_only: false,
        requester: None,
    }
}

fn restore(image: &MetadataImage, name: String) -> RestoreTopics {
    let id = deleted_topic(image, &name);
    RestoreTopics { topics: vec![TopicToRestore { name, id, replaces: true }] }
}

/// A deleted topic with this name that can be restored.
fn deleted_topic(image: &MetadataImage, name: &str) -> Option<Uuid> {
    image.topics.restorable().find(|deleted| deleted.topic.name == name).map(|deleted| deleted.topic.id)
}

/// Every log of `leader`. Those with an even leader epoch have a temporary failure.
fn logs_led(image: &MetadataImage, leader: BrokerId) -> Vec<FailedLog> {
    let led = partitions(image).filter(|(_, partition)| partition.leader == Some(leader));
    let log = |(topic, led): (Uuid, &Arc<PartitionImage>)| {
        let partition = led.index;
        let leader_epoch = led.leader_epoch;
        FailedLog { topic, partition, leader_epoch, waits: leader_epoch.0 % 2 == 0 }
    };
    led.map(log).collect()
}

/// Possible proposals of `leader`. The bits of `members` choose the brokers in the ISR.
fn proposals(image: &MetadataImage, leader: BrokerId, members: u8) -> Vec<IsrProposal> {
    let led = partitions(image).filter(|(_, partition)| partition.leader == Some(leader));
    let proposals = led.map(|(topic, partition)| {
        let found =
            |id: &BrokerId| *id == leader || (members & (1 << id.0) > 0 && image.brokers.is_active(*id));
        let epoch = |id| image.brokers.get(id).map_or(BrokerEpoch::NONE, |broker| broker.epoch);
        IsrProposal {
            topic,
            partition: partition.index,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            isr: partition.replica_brokers().filter(found).map(|id| (id, epoch(id))).collect(),
        }
    });
    proposals.collect()
}

fn partitions(image: &MetadataImage) -> impl Iterator<Item = (Uuid, &Arc<PartitionImage>)> {
    image.topics.iter().flat_map(|topic| topic.partitions().map(|partition| (topic.id, partition)))
}

/// The ELR is empty while the ISR has the minimum size.
fn check_eligible(image: &MetadataImage, policy: &Policy) {
    let defaults = isr_policy::DefaultIsrPolicy::new(image, policy);
    for topic in image.topics.iter() {
        let isr_policy = defaults.for_topic(image, &topic.name);
        for partition in topic.partitions() {
            let enough = partition.isr.len() >= isr_policy.required_isr(partition);
            assert!(!enough || partition.elr.is_empty(), "{partition:?}");
        }
    }
}

/// Every leader is unfenced and in the ISR. A partition without leader has no replica that could be elected.
fn check_partitions(image: &MetadataImage) {
    for (_, partition) in partitions(image) {
        let on = |id: &BrokerId| partition.replica_on(*id).is_some();
        assert!(partition.isr.iter().all(on) && partition.elr.iter().all(on), "{partition:?}");
        assert!(partition.isr.iter().all(|id| !partition.elr.contains(id)), "{partition:?}");
        let is_last_member = |id: &BrokerId| {
            image.brokers.is_alive(*id) && partition.leader == Some(*id) && partition.isr == [*id]
        };
        let serves = |id: &BrokerId| image.brokers.is_active(*id) || is_last_member(id);
        assert!(partition.isr.iter().all(serves), "{partition:?}");
        assert!(partition.leader.is_none_or(|id| partition.isr.contains(&id)), "{partition:?}");
        assert_eq!(partition.leader.is_none(), partition.isr.is_empty(), "{partition:?}");
        assert_eq!(partition.leader.is_none(), partition.last_known_leader.is_some(), "{partition:?}");
        if partition.leader.is_none() {
            assert!(!partition.elr.iter().any(|id| image.brokers.is_active(*id)), "{partition:?}");
        }
    }
}

/// Whether the broker is registered, but not the directory of its replica. A nil directory does not count.
fn is_away(image: &MetadataImage, replica: &ReplicaPlacement) -> bool {
    let known = image.brokers.get(replica.broker).filter(|_| !replica.directory.is_nil());
    known.is_some_and(|broker| !broker.directories.contains(&replica.directory))
}

/// Whether the broker started without the directory of its replica, but with others.
fn is_lost(image: &MetadataImage, replica: &ReplicaPlacement) -> bool {
    image.brokers.get(replica.broker).is_some_and(|broker| broker.has_lost(replica.directory))
}

/// Whether the replica on `broker` may be the only one with every acknowledged record.
fn is_needed(partition: &PartitionImage, broker: BrokerId) -> bool {
    let mut held = partition.isr.iter().chain(&partition.elr);
    partition.last_known_leader == Some(broker) || held.next().is_none()
}

/// A replica without its directory is neither in ISR nor ELR. It moves to another directory as soon as other replicas
/// have every record, but only if its broker started without the old one: a directory that failed later is kept until
/// the next start.
fn check_directories(before: &MetadataImage, after: &MetadataImage) {
    for (topic, new) in partitions(after) {
        let old = before.topics.by_id(topic).and_then(|topic| topic.partition(new.index));
        for replica in &new.replicas {
            let id = replica.broker;
            let claims = || new.isr.contains(&id) || new.elr.contains(&id);
            assert!(!is_away(after, replica) || !claims(), "{new:?}");
            assert!(!is_lost(after, replica) || claims() || is_needed(new, id), "{new:?}");
            let from = old.and_then(|old| old.replica_on(id)).filter(|from| *from != replica);
            if let Some(from) = from {
                assert!(is_lost(after, from) && !is_away(after, replica), "{old:?} {new:?}");
                assert!(new.blank.contains(&id) && !claims() && !is_needed(new, id), "{old:?} {new:?}");
            }
        }
    }
}

/// Added and removed brokers have replicas, and released ones do not.
fn check_moves(image: &MetadataImage) {
    for (_, partition) in partitions(image) {
        let on = |id: &BrokerId| partition.replica_on(*id).is_some();
        assert!(partition.adding.iter().chain(&partition.removing).all(on), "{partition:?}");
        assert!(!partition.adding.iter().any(|id| partition.removing.contains(id)), "{partition:?}");
        assert!(!partition.released.iter().any(|old| on(&old.broker)), "{partition:?}");
        let holds = |id: &BrokerId| partition.isr.contains(id) || partition.elr.contains(id);
        assert!(partition.blank.iter().all(|id| on(id) && !holds(id)), "{partition:?}");
    }
}

/// Every change raises the epochs.
fn check_epochs(before: &MetadataImage, after: &MetadataImage) {
    for (topic, new) in partitions(after) {
        let Some(old) = before.topics.by_id(topic).and_then(|topic| topic.partition(new.index)) else {
            continue;
        };
        assert_eq!(new.partition_epoch.0, old.partition_epoch.0 + i32::from(new != old), "{old:?} {new:?}");
        let loses_replica = old.replicas.iter().any(|replica| !new.replicas.contains(replica));
        let is_new_epoch = new.leader != old.leader || loses_replica;
        assert_eq!(new.leader_epoch.0, old.leader_epoch.0 + i32::from(is_new_epoch), "{old:?} {new:?}");
    }
}

/// The delta contains exactly the topics that differ.
fn check_delta(before: &MetadataImage, after: &MetadataImage) {
    let delta = after.topics.delta_since(&before.topics);
    let mut changed: Vec<_> = delta.changed.iter().map(|topic| topic.id).collect();
    changed.sort();
    let mut differing: Vec<_> = after
        .topics
        .iter()
        .filter(|topic| before.topics.by_id(topic.id) != Some(topic))
        .map(|topic| topic.id)
        .collect();
    differing.sort();
    assert_eq!(changed, differing);
    let gone: Vec<_> = before.topics.iter().filter(|topic| after.topics.by_id(topic.id).is_none()).collect();
    assert_eq!(delta.gone.len(), gone.len());
    assert!(gone.iter().all(|topic| delta.gone.contains(&topic.id)));
}

fn check_snapshot(image: &MetadataImage) {
    let mut bytes = Vec::new();
    image.write_snapshot(&mut bytes).expect("memory");
    assert_eq!(&MetadataImage::read_snapshot(&bytes).expect("what was written"), image);
    assert_eq!(image.topics.partition_count(), partitions(image).count());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, failure_persistence: None, ..ProptestConfig::default() })]
    #[test]
    fn invariants_hold_after_any_commands(steps in prop::collection::vec(step(), 1..100)) {
        let policy = Policy { config: BrokerConfig::default(), max_partitions_per_request: 100 };
        let mut cluster = Cluster { image: scenarios::World::default().image, policy, ids_generated: 0 };
        let brokers = (1..4).map(BrokerId);
        let joining = brokers.flat_map(|id| [Step::Register { id, crashed: false, dirs: 0..1 }, Step::Unfence { id }]);
        for step in joining.chain(steps) {
            let before = cluster.image.clone();
            cluster.run(step);
            check_partitions(&cluster.image);
            check_eligible(&cluster.image, &cluster.policy);
            check_moves(&cluster.image);
            check_directories(&before, &cluster.image);
            check_epochs(&before, &cluster.image);
            check_delta(&before, &cluster.image);
        }
        check_snapshot(&cluster.image);
    }
}
