//! Compares a table's positions with the logs of the leaders.

use super::{BrokerStep, TableServices};
use crate::error::{TableError, TableResult};
use crate::iceberg::{StoredProgress, TablePosition};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, Offset, TopicPartition, Uuid};
use config::TRANSACTIONS_TOPIC;
use futures_util::future::join_all;
use host::LocalBroker;
use host::steps::{BackupStep, Steps};
use metadata::image::TopicImage;
use replication::partition::deletion::DeletionReason;
use replication::partition::replica::Isolation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use transport::wire::tables::GapCause;

const TIMEOUT: Duration = Duration::from_secs(3);
/// For the commit of records that `acks=1` has acknowledged, and for the markers of committed transactions.
const COMMIT_WAIT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub(crate) struct ProbeRequest {
    topic: Uuid,
    /// Each with the epoch in which the broker must lead it.
    partitions: Vec<(i32, LeaderEpoch, TablePosition)>,
    pub(super) awaits_commit: bool,
}

/// A partition as its leader has it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ProbedLog {
    pub leader: BrokerId,
    pub epoch: LeaderEpoch,
    /// The table and the log have the same records below this offset.
    pub common_end: Offset,
    /// The first offset that the table lacks and the log has.
    pub next: TablePosition,
    /// The reason for the offsets in between. `None` if they have never had a record.
    pub gap: Option<GapCause>,
    pub stable_end: Offset,
    pub has_open_transaction: bool,
    /// Below this offset, the log may no longer have all records.
    pub intact_from: Offset,
    /// Retention waits for the table, or the disk will not let it.
    pub is_urgent: bool,
}

/// By partition.
pub(crate) struct TopicProbe(Vec<TableResult<ProbedLog>>);

impl ProbedLog {
    pub fn lag(&self) -> u64 {
        (self.stable_end - self.next.0).max(0) as u64
    }
}

impl TopicProbe {
    pub async fn take(
        tables: &Arc<TableServices>,
        topic: &TopicImage,
        progress: &StoredProgress,
        awaits_commit: bool,
    ) -> Self {
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        for partition in topic.partitions() {
            let probed = (partition.index, partition.leader_epoch, progress.position(partition.index));
            by_leader.entry(partition.leader).or_default().push(probed);
        }
        let ask = async |(leader, partitions): (Option<BrokerId>, Vec<(i32, LeaderEpoch, TablePosition)>)| {
            let indexes = Vec::from_iter(partitions.iter().map(|(index, ..)| *index));
            let step = BrokerStep::Probe(ProbeRequest { topic: topic.id, partitions, awaits_commit });
            let states = match leader {
                Some(leader) => tables.ask::<Vec<TableResult<ProbedLog>>>(leader, step, TIMEOUT).await,
                None => Ok(vec![]),
            };
            let leaderless = |index| Err(TableError::of_partition(index, ErrorCode::LeaderNotAvailable));
            Vec::from_iter(indexes.into_iter().enumerate().map(|(nth, index)| match &states {
                Ok(states) => (index, states.get(nth).cloned().unwrap_or_else(|| leaderless(index))),
                Err(error) => (index, Err(error.clone())),
            }))
        };
        let states = BTreeMap::from_iter(join_all(by_leader.into_iter().map(ask)).await.concat());
        TopicProbe(states.into_values().collect())
    }

    /// Waits until the transactions that have been committed so far have their markers, but not for long.
    pub async fn await_markers(tables: &Arc<TableServices>) {
        let brokers = Vec::from_iter(tables.broker.metadata.image().brokers.alive().map(|broker| broker.id));
        join_all(brokers.into_iter().map(|id| tables.ask::<()>(id, BrokerStep::AwaitMarkers, TIMEOUT))).await;
    }

    /// `None` if the partition is unavailable.
    pub fn log(&self, partition: i32) -> Option<&ProbedLog> {
        self.0.get(partition as usize)?.as_ref().ok()
    }

    /// The available partitions.
    pub fn logs(&self) -> impl Iterator<Item = (i32, &ProbedLog)> {
        (0..).zip(&self.0).filter_map(|(partition, log)| Some((partition, log.as_ref().ok()?)))
    }

    pub fn check_complete(&self) -> TableResult<()> {
        self.0.iter().find_map(|log| log.as_ref().err()).map_or(Ok(()), |error| Err(error.clone()))
    }

    pub fn lag(&self) -> u64 {
        self.logs().map(|(_, log)| log.lag()).sum()
    }
}

pub(super) async fn serve(broker: &LocalBroker, request: ProbeRequest) -> Vec<TableResult<ProbedLog>> {
    let ProbeRequest { topic, partitions, awaits_commit } = request;
    let probe = async |(partition, epoch, position)| {
        let state =
            log_state(broker, TopicPartition { topic, partition }, epoch, position, awaits_commit).await;
        state.map_err(|code| TableError::of_partition(partition, code))
    };
    join_all(partitions.into_iter().map(probe)).await
}

async fn log_state(
    broker: &LocalBroker,
    at: TopicPartition,
    epoch: LeaderEpoch,
    TablePosition(end, last_epoch): TablePosition,
    awaits_commit: bool,
) -> Result<ProbedLog, ErrorCode> {
    let replica = broker.replicas.get(at)?;
    if awaits_commit {
        // Records that do not get committed are no lag.
        let _ = timeout(COMMIT_WAIT, replica.committed_end(epoch)).await;
    }
    let stable_end = replica.latest(Isolation::ReadCommitted)?.offset;
    let (offsets, table) = (replica.published_offsets(), replica.table());
    let compacted_below = if replica.is_compacted() { replica.compacted_below() } else { 0 };
    // A replica that has copied a compacted log knows only the epochs of the remaining batches.
    let common_end = if end <= compacted_below { end } else { table.common_end(end, last_epoch) };
    let next = common_end.max(offsets.log_start);
    let state = ProbedLog {
        leader: broker.id,
        epoch,
        common_end,
        next: TablePosition(next, table.epoch_before(next)),
        gap: match replica.start_reason(offsets.log_start) {
            Some(DeletionReason::MirrorStart) => None,
            Some(DeletionReason::DeleteRecords) => Some(GapCause::Deleted),
            _ => Some(GapCause::Expired),
        },
        stable_end,
        has_open_transaction: stable_end < offsets.high_watermark,
        intact_from: offsets.log_start.max(compacted_below),
        is_urgent: table.retention_delay().is_some() || replica.dir().space().is_tight(),
    };
    replica.check_leader(epoch).map(|()| state)
}

pub(super) async fn await_own_markers(steps: &Steps) {
    let image = steps.broker.metadata.image();
    let partitions =
        image.topics.by_name(TRANSACTIONS_TOPIC).into_iter().flat_map(|topic| topic.partitions());
    let led = partitions.filter(|partition| partition.leader == Some(steps.broker.id));
    let waits = Vec::from_iter(led.map(|it| steps.perform(BackupStep::AwaitMarkers { partition: it.index })));
    // Until then, consumers do not see the transaction either.
    let _ = timeout(COMMIT_WAIT, join_all(waits)).await;
}
