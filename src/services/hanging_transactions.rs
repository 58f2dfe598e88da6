//! Ends transactions that are open in a partition, although their coordinator will send no marker (KIP-664).
//!
//! A power failure, an unclean election or an accepted loss can remove the coordinator's record, or the marker. Such a
//! transaction blocks read_committed consumers, and the producer's next commit would include its records. Only the
//! leader of a writable partition ends it, and only after it has heard from the coordinator.

use super::metadata_wait::catch_up;
use super::transaction_calls::TransactionCall;
use super::transaction_client::coordinator_of;
use super::{Services, markers};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, ProducerIdAndEpoch};
use coordinator::transaction::record::{NamedPartition, TransactionStatus};
use metadata::MetadataImage;
use metadata::controller::TRANSACTIONS_TOPIC;
use replication::partition::replica::{Replica, UnmarkedTransaction};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// A producer as its coordinator knows it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CoordinatedProducer {
    transactional_id: String,
    epoch: i16,
    /// The partitions that will get a marker.
    partitions: BTreeSet<NamedPartition>,
    /// The epoch of the last transaction, if it has committed and was the only one of its epoch (KIP-890).
    committed_epoch: Option<i16>,
}

/// Aborts the transaction of an earlier epoch. The coordinator must have confirmed a transaction of `producer`: it
/// begins none before the previous one has all its markers.
pub async fn abort_older(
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
    for replica in services.broker.replicas.all() {
        let epoch = replica.published_offsets().leader_epoch;
        open.extend(replica.unmarked_transactions().into_iter().map(|found| (replica.clone(), epoch, found)));
    }
    if open.is_empty() {
        return Ok(());
    }
    let metadata = &services.broker.metadata;
    let asked = coordinators(&metadata.image())?;
    let producers: BTreeSet<i64> = open.iter().map(|(.., found)| found.producer.id).collect();
    let mut known = BTreeMap::<i64, CoordinatedProducer>::new();
    for (broker, partitions) in asked.clone() {
        let call = TransactionCall::FindProducers { partitions, producers: producers.clone() };
        known.append(&mut call.send(services, broker, |_| true).await?);
    }
    // A transaction that was open before and after the response cannot have completed in between.
    open.retain(|(replica, _, found)| {
        let partition = (replica.topic().to_string(), replica.id().partition);
        known.get(&found.producer.id).is_none_or(|known| !known.partitions.contains(&partition))
            && replica.unmarked_transaction(found.producer.id) == Some(*found)
    });
    if open.is_empty() {
        return Ok(());
    }
    // A deposed coordinator does not know the transactions of its successor.
    catch_up(metadata).await?;
    if coordinators(&metadata.image())? != asked {
        return Err(ErrorCode::NotCoordinator);
    }
    // A deposed leader lacks the markers that its successor has written, and would fence a healthy producer.
    open.retain(|(replica, epoch, _)| {
        metadata.image().topics.partition(replica.id()).is_some_and(|current| current.leader_epoch == *epoch)
    });
    let mut outcome = Ok(());
    for (replica, _, found) in open {
        outcome = outcome.and(resolve(services, &replica, found, known.get(&found.producer.id)).await);
    }
    outcome
}

/// All partitions of `__transaction_state` with their leader epochs, by leader. Batches have no transactional id, so
/// any of them may know a producer.
fn coordinators(image: &MetadataImage) -> Result<BTreeMap<BrokerId, Vec<(i32, LeaderEpoch)>>, ErrorCode> {
    let topic = image.topics.by_name(TRANSACTIONS_TOPIC).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for partition in topic.partitions() {
        let leader = partition.leader.ok_or(ErrorCode::CoordinatorNotAvailable)?;
        by_leader.entry(leader).or_default().push((partition.index, partition.leader_epoch));
    }
    Ok(by_leader)
}

/// Fails unless this broker has loaded each of the `__transaction_state` partitions in the given leader epoch.
pub(super) async fn find_here(
    services: &Services,
    partitions: &[(i32, LeaderEpoch)],
    producers: &BTreeSet<i64>,
) -> Result<BTreeMap<i64, CoordinatedProducer>, ErrorCode> {
    let mut found = BTreeMap::new();
    for (partition, leader_epoch) in partitions {
        for (transactional_id, record) in
            services.transactions.find_producers(*partition, *leader_epoch, producers).await?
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
        TransactionCall::Fence { id, producer_id, epoch }.send::<()>(services, broker, |_| true).await?;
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
