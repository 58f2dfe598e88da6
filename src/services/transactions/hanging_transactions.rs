//! Ends transactions that are open in a partition, although their coordinator will send no marker (KIP-664).
//!
//! A power failure, an unclean election or an accepted loss can remove the coordinator's record, or the marker. Such a
//! transaction blocks read_committed consumers, and the producer's next commit would include its records. Only the
//! leader of a writable partition ends it, and only after it has heard from the coordinator.

use super::markers;
use super::transaction_calls::TransactionCall;
use super::transaction_client::coordinator_of;
use crate::services::Services;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, ProducerIdAndEpoch, TopicPartition};
use coordinator::transaction::coordinator::TransactionCoordinator;
use coordinator::transaction::record::{NamedPartition, TransactionStatus};
use host::metadata_wait::catch_up;
use metadata::MetadataImage;
use metadata::controller::TRANSACTIONS_TOPIC;
use replication::partition::replica::{Replica, UnmarkedTransaction};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

type Coordinators = BTreeMap<BrokerId, Vec<(i32, LeaderEpoch)>>;

/// A producer as its coordinator knows it.
#[derive(Debug, Serialize, Deserialize)]
pub struct CoordinatedProducer {
    transactional_id: String,
    epoch: i16,
    /// The partitions that will get a marker.
    partitions: BTreeSet<NamedPartition>,
    /// The epoch of the last transaction, if it has committed and was the only one of its epoch (KIP-890).
    committed_epoch: Option<i16>,
}

/// Aborts the transaction of an earlier epoch. The coordinator must have confirmed a transaction of `producer`: it
/// begins none before the previous one has all its markers.
pub(crate) async fn abort_older(
    services: &Services,
    replica: &Replica,
    producer: ProducerIdAndEpoch,
) -> Result<(), ErrorCode> {
    match replica.unmarked_transaction(producer.id).filter(|open| open.producer.epoch < producer.epoch) {
        Some(older) => Box::pin(end(services, replica, older, false)).await,
        None => Ok(()),
    }
}

/// Compares the open transactions with their coordinators periodically, because the loss may be on any broker.
pub async fn run(services: Arc<Services>) {
    loop {
        sleep_until(services.broker.clock.next_tick(CHECK_INTERVAL)).await;
        if let Err(code) = check(&services).await {
            tracing::debug!(%code, "failed to compare the open transactions with their coordinators");
        }
    }
}

async fn check(services: &Services) -> Result<(), ErrorCode> {
    let mut open = vec![];
    for replica in services.broker.replicas.with_possible_problems() {
        let epoch = replica.published_offsets().leader_epoch;
        open.extend(
            replica
                .unmarked_transactions()
                .into_iter()
                .map(|found| (replica.id(), epoch, (replica.clone(), found))),
        );
    }
    if open.is_empty() {
        return Ok(());
    }
    let metadata = &services.broker.metadata;
    let asked = coordinators(&metadata.image())?;
    let producers: BTreeSet<i64> = open.iter().map(|(.., (_, found))| found.producer.id).collect();
    let mut known = BTreeMap::<i64, CoordinatedProducer>::new();
    for (broker, partitions) in asked.clone() {
        let call = TransactionCall::FindProducers { partitions, producers: producers.clone() };
        known.append(&mut services.transaction_calls.send(call, broker, |_| true).await?);
    }
    // A transaction that was open before and after the response cannot have completed in between.
    open.retain(|(.., (replica, found))| {
        let partition = (replica.topic().to_string(), replica.id().partition);
        known.get(&found.producer.id).is_none_or(|known| !known.partitions.contains(&partition))
            && replica.unmarked_transaction(found.producer.id) == Some(*found)
    });
    if open.is_empty() {
        return Ok(());
    }
    catch_up(metadata).await?;
    let confirmed = confirm(&metadata.image(), &asked, open)?;
    let mut outcome = Ok(());
    for (replica, found) in confirmed {
        outcome = outcome.and(resolve(services, &replica, found, known.get(&found.producer.id)).await);
    }
    outcome
}

/// Keeps the suspects that the present leaders and coordinators have found. `image` must be newer than their responses.
fn confirm<T>(
    image: &MetadataImage,
    asked: &Coordinators,
    suspects: Vec<(TopicPartition, LeaderEpoch, T)>,
) -> Result<Vec<T>, ErrorCode> {
    // A deposed coordinator does not know the transactions of its successor.
    if coordinators(image)? != *asked {
        return Err(ErrorCode::NotCoordinator);
    }
    // A deposed leader lacks the markers that its successor has written, and would fence a healthy producer.
    let confirmed = suspects.into_iter().filter_map(|(at, epoch, suspect)| {
        (image.topics.partition(at)?.leader_epoch == epoch).then_some(suspect)
    });
    Ok(confirmed.collect())
}

/// All partitions of `__transaction_state` with their leader epochs, by leader. Batches have no transactional id, so
/// any of them may know a producer.
pub(super) fn coordinators(image: &MetadataImage) -> Result<Coordinators, ErrorCode> {
    let topic = image.topics.by_name(TRANSACTIONS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for partition in topic.partitions() {
        let leader = partition.leader.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        by_leader.entry(leader).or_default().push((partition.index, partition.leader_epoch));
    }
    Ok(by_leader)
}

/// Fails unless this broker has loaded each of the `__transaction_state` partitions in the given leader epoch.
pub(crate) async fn find_here(
    coordinator: &TransactionCoordinator,
    partitions: &[(i32, LeaderEpoch)],
    producers: &BTreeSet<i64>,
) -> Result<BTreeMap<i64, CoordinatedProducer>, ErrorCode> {
    let mut found = BTreeMap::new();
    for (partition, leader_epoch) in partitions {
        for (transactional_id, record) in
            coordinator.find_producers(*partition, *leader_epoch, producers).await?
        {
            let ProducerIdAndEpoch { id, epoch } = record.producer;
            let has_committed = record.status == TransactionStatus::CompleteCommit && record.bumps_epoch;
            let (partitions, committed_epoch) = (record.partitions, has_committed.then(|| epoch - 1));
            found.insert(id, CoordinatedProducer { transactional_id, epoch, partitions, committed_epoch });
        }
    }
    Ok(found)
}

async fn resolve(
    services: &Services,
    replica: &Replica,
    hanging: UnmarkedTransaction,
    known: Option<&CoordinatedProducer>,
) -> Result<(), ErrorCode> {
    let ProducerIdAndEpoch { id: producer_id, epoch } = hanging.producer;
    // The producer may still run, and must not commit the rest of the transaction.
    if let Some(known) = known.filter(|known| known.epoch <= epoch) {
        let id = known.transactional_id.clone();
        let broker =
            coordinator_of(&services.broker.metadata.image(), &id).ok_or(ErrorCode::NotCoordinator)?;
        services
            .transaction_calls
            .send::<()>(TransactionCall::Fence { id, producer_id, epoch }, broker, |_| true)
            .await?;
    }
    end(services, replica, hanging, known.is_some_and(|known| known.committed_epoch == Some(epoch))).await
}

async fn end(
    services: &Services,
    replica: &Replica,
    hanging: UnmarkedTransaction,
    committed: bool,
) -> Result<(), ErrorCode> {
    match markers::append(services, hanging.marker(committed), replica.topic(), replica.id()).await {
        // Another marker has ended it meanwhile.
        Err(ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced) => return Ok(()),
        appended => appended?,
    }
    tracing::warn!(
        partition = %replica.partition_name(),
        producer = hanging.producer.id,
        first_offset = hanging.first_offset,
        committed,
        "ended a hanging transaction whose marker or coordinator state was lost; check its other partitions"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::types::{PartitionEpoch, Uuid};
    use metadata::change::{BackupRecovery, Change, PartitionChanged, PartitionImage, TopicCreated};

    const STATE: TopicPartition = TopicPartition { topic: Uuid::from_u128(1), partition: 0 };
    const MOVED: TopicPartition = TopicPartition { topic: Uuid::from_u128(2), partition: 0 };
    const KEPT: TopicPartition = TopicPartition { topic: Uuid::from_u128(3), partition: 0 };

    fn elected(at: TopicPartition, leader: i32, epoch: i32) -> Change {
        let partition = PartitionImage {
            index: at.partition,
            replicas: vec![],
            isr: vec![],
            elr: vec![],
            leader: Some(BrokerId(leader)),
            last_known_leader: None,
            leader_epoch: LeaderEpoch(epoch),
            partition_epoch: PartitionEpoch(epoch),
            adding: vec![],
            removing: vec![],
            released: vec![],
            blank: vec![],
            recovery: BackupRecovery::default(),
        };
        Change::PartitionChanged(PartitionChanged { topic: at.topic, partition })
    }

    /// Broker 1 suspects a transaction in two partitions, and then learns of the changes.
    fn confirmed_after(changes: &[Change]) -> Result<Vec<TopicPartition>, ErrorCode> {
        let mut image = MetadataImage::default();
        for (at, name) in [(STATE, TRANSACTIONS_TOPIC), (MOVED, "moved"), (KEPT, "kept")] {
            let created = Change::TopicCreated(TopicCreated { id: at.topic, name: name.into() });
            image.apply_all(&[created, elected(at, 1, 0)]).unwrap();
        }
        let asked = coordinators(&image).unwrap();
        image.apply_all(changes).unwrap();
        confirm(&image, &asked, [MOVED, KEPT].map(|at| (at, LeaderEpoch(0), at)).into())
    }

    #[test]
    fn a_deposed_leader_fences_no_producer_even_if_it_leads_again() {
        assert_eq!(confirmed_after(&[]), Ok(vec![MOVED, KEPT]));
        assert_eq!(confirmed_after(&[elected(MOVED, 2, 1)]), Ok(vec![KEPT]));
        assert_eq!(confirmed_after(&[elected(MOVED, 2, 1), elected(MOVED, 1, 2)]), Ok(vec![KEPT]));
    }

    #[test]
    fn the_response_of_a_deposed_coordinator_does_not_count() {
        assert_eq!(confirmed_after(&[elected(STATE, 1, 2)]), Err(ErrorCode::NotCoordinator));
    }
}
