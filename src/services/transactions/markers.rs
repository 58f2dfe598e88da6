//! Transaction markers: written by this broker as the leader of partitions, and sent by it as a coordinator.

use super::hanging_transactions::abort_older;
use crate::services::Services;
use common::retries::RetryBackoff;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, ProducerIdAndEpoch, TopicPartition, Uuid};
use coordinator::transaction::command::{EndingTransaction, MarkedPartitions};
use coordinator::transaction::record::NamedPartition;
use futures_util::future::join_all;
use host::leader_calls::leader_of_any;
use host::metadata_wait::catch_up;
use metadata::MetadataImage;
use metadata::controller::OFFSETS_TOPIC;
use peer::LeaderRoute;
use replication::partition::replica::{MarkerTag, TransactionMarker};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::timeout;
use transport::wire::txn_markers::{self, MarkerTags, TxnMarker};

/// How long a marker may wait for its replicas.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a coordinator waits for a response. It includes [`COMMIT_TIMEOUT`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Between the first attempts of each step that ends a transaction.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Writes a marker to partitions that this broker leads, and waits until it is committed. Returns the outcomes in the
/// order of the partitions.
pub async fn write_all(services: &Services, marker: &TxnMarker) -> Vec<Result<(), ErrorCode>> {
    let writes = marker.partitions().enumerate().map(|(nth, (topic, partition))| {
        let tags = marker.tags.as_ref().map(|tags| (tags.serial, tags.leaders[nth]));
        let written = TransactionMarker {
            producer: ProducerIdAndEpoch { id: marker.producer_id, epoch: marker.producer_epoch },
            committed: marker.committed,
            coordinator_epoch: LeaderEpoch(marker.coordinator_epoch),
            bumps_epoch: marker.transaction_version >= 2,
            tag: tags.map(|(serial, (_, leader_epoch))| MarkerTag { serial, leader_epoch }),
        };
        write(services, written, topic, tags.map(|(_, (topic_id, _))| topic_id), partition)
    });
    join_all(writes).await
}

async fn write(
    services: &Services,
    marker: TransactionMarker,
    topic: &str,
    topic_id: Option<Uuid>,
    partition: i32,
) -> Result<(), ErrorCode> {
    let image = services.broker.metadata.image();
    let found = image.topics.by_name(topic).filter(|found| topic_id.is_none_or(|id| id == found.id));
    let found = found.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    found.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let at = TopicPartition { topic: found.id, partition };
    // A transaction may have added the partition without writing to it. Its commit must not apply to an older one.
    if marker.committed
        && let Ok(replica) = services.broker.replicas.get(at)
    {
        let epoch = marker.producer.epoch.saturating_sub(marker.bumps_epoch.into());
        abort_older(services, &replica, ProducerIdAndEpoch { epoch, ..marker.producer }).await?;
    }
    append(services, marker, topic, at).await
}

/// In `__consumer_offsets` the group coordinator appends the marker, because the offsets of the transaction take effect
/// with it.
pub async fn append(
    services: &Services,
    marker: TransactionMarker,
    topic: &str,
    at: TopicPartition,
) -> Result<(), ErrorCode> {
    if topic == OFFSETS_TOPIC {
        return services.groups.end_transaction(at.partition, marker).await.map_err(|code| match code {
            ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
            code => code,
        });
    }
    let replica = services.broker.replicas.get(at)?;
    let (end, epoch) = replica.append_marker(marker, None, services.broker.clock.now())?;
    let committed = replica.published().clone().wait_for_commit(end, epoch);
    timeout(COMMIT_TIMEOUT, committed).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
}

/// Sends the markers of all transactions of a `__transaction_state` partition, for as long as this
/// broker coordinates them in `epoch`.
pub(crate) async fn send_markers(services: Arc<Services>, partition: i32, epoch: LeaderEpoch) {
    let mut rounds = JoinSet::new();
    let mut again = false;
    let mut serial = 0;
    // The backoff begins with a failure, not with the wait for the next transaction.
    let mut backoff = None;
    while services.transactions.coordinates(partition, epoch) {
        match services.transactions.ending(partition, again).await {
            Ok(ending) => {
                again = false;
                serial += 1;
                backoff = None;
                if !ending.is_empty() {
                    let writer = MarkerWriter { services: services.clone(), partition, epoch, serial };
                    rounds.spawn(writer.finish(ending));
                }
            }
            Err(code) => {
                // With `CoordinatorNotAvailable`, the log has refused the decision on a transaction, which has not
                // happened then. Otherwise the partition is being loaded. Two rounds must not write the markers of one
                // transaction: the later one could end the next transaction.
                if code != ErrorCode::CoordinatorNotAvailable {
                    rounds.shutdown().await;
                    again = true;
                }
                backoff.get_or_insert_with(|| RetryBackoff::new(RETRY_INTERVAL)).wait().await;
            }
        }
        while rounds.try_join_next().is_some() {}
    }
}

/// Ends some transactions of one coordinator.
struct MarkerWriter {
    services: Arc<Services>,
    /// The partition of `__transaction_state`, and its leader epoch.
    partition: i32,
    epoch: LeaderEpoch,
    /// Counts the rounds in that epoch. A producer's next transaction ends in a later round.
    serial: u64,
}

impl MarkerWriter {
    /// Sends markers until all partitions have theirs.
    async fn finish(self, mut ending: Vec<EndingTransaction>) {
        let mut images = self.services.broker.metadata.watch();
        let mut backoff = RetryBackoff::new(RETRY_INTERVAL);
        loop {
            images.mark_unchanged();
            let marked = self.send(&ending).await;
            for (transaction, partitions) in ending.iter_mut().zip(&marked) {
                transaction.partitions.retain(|partition| !partitions.contains(partition));
            }
            let has_progressed = |(transaction, partitions): &(&EndingTransaction, BTreeSet<_>)| {
                !partitions.is_empty() || transaction.partitions.is_empty()
            };
            let marked = ending.iter().zip(marked).filter(has_progressed);
            let marked = marked.map(|(EndingTransaction { id, producer, .. }, partitions)| {
                MarkedPartitions { id: id.clone(), producer: *producer, partitions }
            });
            self.report(marked.collect()).await;
            ending.retain(|transaction| !transaction.partitions.is_empty());
            if ending.is_empty() {
                return;
            }
            backoff.wait_unless(images.changed()).await;
        }
    }

    /// Repeats the report until it is in the log, or another broker coordinates the transactions.
    async fn report(&self, marked: Vec<MarkedPartitions>) {
        let coordinates = || self.services.transactions.coordinates(self.partition, self.epoch);
        let backoff = RetryBackoff::new(RETRY_INTERVAL);
        while !marked.is_empty()
            && coordinates()
            && self.services.transactions.marked(self.partition, marked.clone()).await.is_err()
        {
            backoff.wait().await;
        }
    }

    /// Sends the markers once. Returns the partitions of each transaction that have theirs, or do not exist any more.
    async fn send(&self, ending: &[EndingTransaction]) -> Vec<BTreeSet<NamedPartition>> {
        let (by_leader, mut marked) = self.leaders(ending).await;
        let sent = by_leader.into_iter().map(|(leader, partitions)| self.send_to(leader, ending, partitions));
        for (place, partition) in join_all(sent).await.into_iter().flatten() {
            marked[place].insert(partition);
        }
        for (transaction, marked) in ending.iter().zip(&mut marked) {
            if !marked.is_empty() && self.record_missed_commits(transaction).await.is_err() {
                marked.clear();
            }
        }
        marked
    }

    /// Leaves the outcome with the deleted topics of a committed transaction, before the coordinator forgets it.
    async fn record_missed_commits(&self, transaction: &EndingTransaction) -> Result<(), ErrorCode> {
        let metadata = &self.services.broker.metadata;
        for missed in transaction.topics.missed_commits(transaction.producer.id, &metadata.image()) {
            let topic = storage::kafka_uuid::encode(missed.topic);
            if !metadata.submit(missed).await? {
                let id = &transaction.id;
                tracing::error!(
                    id,
                    topic,
                    "a topic was deleted and restored during a commit, so the transaction's records in that \
                     topic may have been aborted"
                );
            }
        }
        Ok(())
    }

    /// The partitions by leader, each with the place of its transaction; and the deleted partitions of each
    /// transaction.
    async fn leaders(
        &self,
        ending: &[EndingTransaction],
    ) -> (HashMap<BrokerId, Vec<(usize, NamedPartition)>>, Vec<BTreeSet<NamedPartition>>) {
        let metadata = &self.services.broker.metadata;
        let is_unknown = |(topic, partition): &NamedPartition| {
            let image = metadata.image();
            image.topics.by_name(topic).is_none_or(|topic| topic.partition(*partition).is_none())
        };
        // This broker may not know a new topic yet.
        let knows_all = !ending.iter().flat_map(|transaction| &transaction.partitions).any(is_unknown);
        let is_current = knows_all || catch_up(metadata).await.is_ok();
        let mut by_leader = HashMap::new();
        let mut deleted = vec![BTreeSet::new(); ending.len()];
        let image = metadata.image();
        for (place, transaction) in ending.iter().enumerate() {
            for partition in &transaction.partitions {
                let found = image.topics.by_name(&partition.0).and_then(|topic| topic.partition(partition.1));
                match found.map(|found| found.leader) {
                    Some(Some(leader)) => {
                        by_leader.entry(leader).or_insert_with(Vec::new).push((place, partition.clone()));
                    }
                    None if is_current => _ = deleted[place].insert(partition.clone()),
                    _ => {}
                }
            }
        }
        (by_leader, deleted)
    }

    /// Sends markers to one broker. Returns the partitions that have theirs.
    async fn send_to(
        &self,
        leader: BrokerId,
        ending: &[EndingTransaction],
        partitions: Vec<(usize, NamedPartition)>,
    ) -> Vec<(usize, NamedPartition)> {
        let leader_of = |image: &MetadataImage| {
            leader_of_any(image, leader, partitions.iter().map(|(_, partition)| partition))
        };
        let Some(route) = self.services.leaders.route(leader_of) else { return vec![] };
        // The others follow in the next attempt.
        let markers = self.markers(ending, &partitions[..partitions.len().min(txn_markers::MAX_PARTITIONS)]);
        let codes = match route {
            LeaderRoute::Local => join_all(markers.iter().map(|it| self.write_locally(it))).await.concat(),
            LeaderRoute::Remote(remote) => {
                let (version, body) = (txn_markers::VERSIONS.1, txn_markers::encode(&markers));
                let response = remote.call(txn_markers::KEY, version, &body, RESPONSE_TIMEOUT).await;
                response.ok().and_then(txn_markers::decode_response).unwrap_or_default()
            }
        };
        let codes: HashMap<_, _> =
            codes.into_iter().map(|(id, topic, partition, code)| ((id, (topic, partition)), code)).collect();
        let is_marked = |(place, partition): &&(usize, NamedPartition)| {
            let code = codes.get(&(ending[*place].producer.id, partition.clone()));
            code.is_some_and(|code| has_ended(ErrorCode::from_code(*code)))
        };
        partitions.iter().filter(is_marked).cloned().collect()
    }

    /// Returns the same as [`txn_markers::decode_response`].
    async fn write_locally(&self, marker: &TxnMarker) -> Vec<(i64, String, i32, i16)> {
        let codes = write_all(&self.services, marker).await.into_iter();
        let codes = codes.map(|outcome| outcome.err().map_or(0, ErrorCode::code));
        let row = |((topic, partition), code): ((&str, _), _)| {
            (marker.producer_id, topic.to_owned(), partition, code)
        };
        marker.partitions().zip(codes).map(row).collect()
    }

    /// Leaves out the partitions that were deleted meanwhile.
    fn markers(
        &self,
        ending: &[EndingTransaction],
        partitions: &[(usize, NamedPartition)],
    ) -> Vec<TxnMarker> {
        let image = self.services.broker.metadata.image();
        let mut markers = BTreeMap::new();
        for (place, (name, index)) in partitions {
            let Some(topic) = image.topics.by_name(name) else { continue };
            let Some(partition) = topic.partition(*index) else { continue };
            let marker = markers.entry(*place).or_insert_with(|| self.without_partitions(&ending[*place]));
            match marker.topics.last_mut() {
                Some((last, indexes)) if last == name => indexes.push(*index),
                _ => marker.topics.push((name.clone(), vec![*index])),
            }
            marker.tags.iter_mut().for_each(|tags| tags.leaders.push((topic.id, partition.leader_epoch)));
        }
        markers.into_values().collect()
    }

    fn without_partitions(&self, transaction: &EndingTransaction) -> TxnMarker {
        let marker = transaction.marker(self.epoch);
        TxnMarker {
            producer_id: marker.producer.id,
            producer_epoch: marker.producer.epoch,
            committed: marker.committed,
            topics: vec![],
            coordinator_epoch: marker.coordinator_epoch.0,
            transaction_version: if marker.bumps_epoch { 2 } else { 0 },
            tags: Some(MarkerTags { serial: self.serial, leaders: vec![] }),
        }
    }
}

/// Whether the transaction has ended in the partition. With INVALID_PRODUCER_EPOCH, another marker has ended it.
fn has_ended(error: Option<ErrorCode>) -> bool {
    matches!(error, None | Some(ErrorCode::InvalidProducerEpoch))
}
