//! Transaction markers: written by this broker as the leader of partitions, and sent by it as a coordinator.

use crate::api::authorizer::Resource;
use crate::api::context::{BrokerContext, Context, Envelope};
use crate::api::metadata_wait::catch_up;
use crate::api::reply;
use bytes::Bytes;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, ProducerIdAndEpoch, TopicPartition};
use coordinator::transaction::command::{EndingTransaction, MarkedPartitions};
use coordinator::transaction::record::NamedPartition;
use futures_util::future::{BoxFuture, FutureExt, join_all};
use kafka_protocol::messages::write_txn_markers_response::*;
use kafka_protocol::messages::{ProducerId, WriteTxnMarkersResponse};
use metadata::MetadataImage;
use metadata::change::Operation;
use metadata::controller::OFFSETS_TOPIC;
use replication::partition::replica::TransactionMarker;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use transport::wire::response::Outgoing;
use transport::wire::txn_markers::{self, TxnMarker};

/// How long a marker may wait for its replicas.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a coordinator waits for a response. It includes [`COMMIT_TIMEOUT`].
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Between two attempts to write a marker.
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// Serves WriteTxnMarkers.
pub fn serve(cx: Context, body: Bytes) -> BoxFuture<'static, Outgoing> {
    async move {
        let Some(markers) = txn_markers::decode(&body, cx.version()) else {
            return Outgoing::Close("malformed request body");
        };
        let envelope = Envelope { version: txn_markers::RESPONSE_VERSION, ..cx.envelope() };
        let may_alter = cx.may(&cx.image(), Operation::Alter, Resource::Cluster);
        if !may_alter && let Err(code) = cx.authorize(Operation::ClusterAction, Resource::Cluster) {
            let refused = markers.into_iter().map(|marker| refused(marker, code)).collect();
            return reply::encode(envelope, &WriteTxnMarkersResponse::default().with_markers(refused));
        }
        let results = markers.into_iter().map(|marker| write_all(&cx.node, marker));
        let response = WriteTxnMarkersResponse::default().with_markers(join_all(results).await);
        reply::answered(cx.timer, &response);
        reply::encode(envelope, &response)
    }
    .boxed()
}

fn refused(marker: TxnMarker, code: ErrorCode) -> WritableTxnMarkerResult {
    let partition = |index: i32| {
        let result = WritableTxnMarkerPartitionResult::default();
        result.with_partition_index(index).with_error_code(code.code())
    };
    let topics = marker.topics.into_iter().map(|(topic, partitions)| {
        WritableTxnMarkerTopicResult::default()
            .with_name(crate::api::metadata::topic_name(&topic))
            .with_partitions(partitions.into_iter().map(partition).collect())
    });
    let result = WritableTxnMarkerResult::default().with_producer_id(ProducerId(marker.producer_id));
    result.with_topics(topics.collect())
}

/// Writes a marker to all its partitions.
async fn write_all(node: &BrokerContext, marker: TxnMarker) -> WritableTxnMarkerResult {
    let written = TransactionMarker {
        producer: ProducerIdAndEpoch { id: marker.producer_id, epoch: marker.producer_epoch },
        committed: marker.committed,
        coordinator_epoch: marker.coordinator_epoch,
        bumps_epoch: marker.transaction_version >= 2,
    };
    let topics = marker.topics.iter().map(async |(topic, partitions)| {
        let results = partitions.iter().map(async |partition| {
            let outcome = write(node, written, topic, *partition).await;
            WritableTxnMarkerPartitionResult::default()
                .with_partition_index(*partition)
                .with_error_code(outcome.err().map_or(0, |code| code.code()))
        });
        WritableTxnMarkerTopicResult::default()
            .with_name(crate::api::metadata::topic_name(topic))
            .with_partitions(join_all(results).await)
    });
    WritableTxnMarkerResult::default()
        .with_producer_id(ProducerId(marker.producer_id))
        .with_topics(join_all(topics).await)
}

/// Writes a marker to a partition that this broker leads, and waits until it is committed. In `__consumer_offsets` the
/// group coordinator writes it, because the offsets of the transaction take effect with it.
async fn write(
    node: &BrokerContext,
    marker: TransactionMarker,
    topic: &str,
    partition: i32,
) -> Result<(), ErrorCode> {
    let image = node.metadata.image();
    let found = image.topics.by_name(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    found.partition(partition).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if topic == OFFSETS_TOPIC {
        return node.groups.end_transaction(partition, marker).await.map_err(|code| match code {
            ErrorCode::NotCoordinator => ErrorCode::NotLeaderOrFollower,
            code => code,
        });
    }
    let replica = node.replicas.get(TopicPartition { topic: found.id, partition })?;
    let (end, epoch) = replica.append_marker(marker, None, node.clock.now())?;
    let committed = replica.published().clone().wait_for_commit(end, epoch);
    timeout(COMMIT_TIMEOUT, committed).await.unwrap_or(Err(ErrorCode::RequestTimedOut))
}

/// Starts the task that sends the markers of all transactions of a `__transaction_state` partition, for as long as this
/// broker coordinates them in `epoch`.
pub fn spawn_writer(node: Arc<BrokerContext>, partition: i32, epoch: LeaderEpoch) {
    tokio::spawn(async move {
        let mut rounds = JoinSet::new();
        let mut again = false;
        while node.transactions.coordinates(partition, epoch) {
            match node.transactions.ending(partition, again).await {
                Ok(ending) => {
                    again = false;
                    let writer = MarkerWriter { node: node.clone(), partition, epoch };
                    rounds.spawn(writer.finish(ending));
                }
                // The log refused the decision on a transaction, which has not happened then.
                Err(ErrorCode::CoordinatorNotAvailable) => sleep(RETRY_INTERVAL).await,
                Err(_) => {
                    // The partition is being loaded. Two rounds must not write the markers of one transaction: the
                    // later one could end the next transaction.
                    rounds.shutdown().await;
                    again = true;
                    sleep(RETRY_INTERVAL).await;
                }
            }
            while rounds.try_join_next().is_some() {}
        }
    });
}

/// Ends some transactions of one coordinator.
struct MarkerWriter {
    node: Arc<BrokerContext>,
    /// The partition of `__transaction_state`, and its leader epoch.
    partition: i32,
    epoch: LeaderEpoch,
}

impl MarkerWriter {
    /// Sends markers until all partitions have theirs.
    async fn finish(self, mut ending: Vec<EndingTransaction>) {
        loop {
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
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Repeats the report until it is in the log, or another broker coordinates the transactions.
    async fn report(&self, marked: Vec<MarkedPartitions>) {
        let coordinates = || self.node.transactions.coordinates(self.partition, self.epoch);
        while !marked.is_empty()
            && coordinates()
            && self.node.transactions.marked(self.partition, marked.clone()).await.is_err()
        {
            sleep(RETRY_INTERVAL).await;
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
        let metadata = &self.node.metadata;
        for missed in transaction.topics.missed_commits(transaction.producer.id, &metadata.image()) {
            let topic = storage::kafka_uuid::encode(missed.topic);
            if !metadata.submit(missed).await? {
                let id = &transaction.id;
                tracing::error!(
                    id,
                    topic,
                    "a topic was deleted and restored during a commit, and may have aborted its records"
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
        let metadata = &self.node.metadata;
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
        mut partitions: Vec<(usize, NamedPartition)>,
    ) -> Vec<(usize, NamedPartition)> {
        if leader == self.node.id {
            let write = async |(place, partition): (usize, NamedPartition)| {
                let marker = ending[place].marker(self.epoch);
                let outcome = write(&self.node, marker, &partition.0, partition.1).await;
                has_ended(outcome.err()).then_some((place, partition))
            };
            return join_all(partitions.into_iter().map(write)).await.into_iter().flatten().collect();
        }
        let Some(client) = self.node.brokers.client(leader) else { return vec![] };
        // The others follow in the next attempt.
        partitions.truncate(txn_markers::MAX_PARTITIONS);
        let body = txn_markers::encode(&self.markers(ending, &partitions));
        let response = tokio::select! {
            response = client.call(txn_markers::KEY, txn_markers::VERSIONS.1, &body, RESPONSE_TIMEOUT) => response.ok(),
            () = self.replaced(leader, &partitions) => None,
        };
        let codes = response.and_then(txn_markers::decode_response).unwrap_or_default();
        let codes: HashMap<_, _> =
            codes.into_iter().map(|(id, topic, partition, code)| ((id, (topic, partition)), code)).collect();
        let is_marked = |(place, partition): &(usize, NamedPartition)| {
            let code = codes.get(&(ending[*place].producer.id, partition.clone()));
            code.is_some_and(|code| has_ended(ErrorCode::from_code(*code)))
        };
        partitions.into_iter().filter(is_marked).collect()
    }

    /// Waits until the broker leads none of the partitions any more. A frozen broker does not respond, but has
    /// successors soon.
    async fn replaced(&self, leader: BrokerId, partitions: &[(usize, NamedPartition)]) {
        let is_led = |image: &MetadataImage, (topic, partition): &NamedPartition| {
            let found = image.topics.by_name(topic).and_then(|topic| topic.partition(*partition));
            found.is_some_and(|found| found.leader == Some(leader))
        };
        let mut images = self.node.metadata.watch();
        let leads = |image: &MetadataImage| partitions.iter().any(|(_, partition)| is_led(image, partition));
        // Without further images, the node stops.
        let _ = images.wait_for(|image| !leads(image)).await;
    }

    fn markers(
        &self,
        ending: &[EndingTransaction],
        partitions: &[(usize, NamedPartition)],
    ) -> Vec<TxnMarker> {
        let mut topics: BTreeMap<usize, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
        for (place, (topic, partition)) in partitions {
            topics.entry(*place).or_default().entry(topic).or_default().push(*partition);
        }
        let markers = topics.into_iter().map(|(place, topics)| {
            let marker = ending[place].marker(self.epoch);
            TxnMarker {
                producer_id: marker.producer.id,
                producer_epoch: marker.producer.epoch,
                committed: marker.committed,
                topics: topics
                    .into_iter()
                    .map(|(topic, partitions)| (topic.to_owned(), partitions))
                    .collect(),
                coordinator_epoch: marker.coordinator_epoch,
                transaction_version: if marker.bumps_epoch { 2 } else { 0 },
            }
        });
        markers.collect()
    }
}

/// Whether the transaction has ended in the partition. With INVALID_PRODUCER_EPOCH, a marker with a later epoch has
/// ended it.
fn has_ended(error: Option<ErrorCode>) -> bool {
    matches!(error, None | Some(ErrorCode::InvalidProducerEpoch))
}
