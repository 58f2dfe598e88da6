//! A consumer of committed jobs that commits the offset behind the last job that it has processed. Like Kafka's
//! clients, it detects truncation (KIP-320), and follows `auto.offset.reset` if it has no valid position.

use super::committed_reader::{committed_batches, fetch};
use super::consumer::end_of_epoch;
use super::job_worker::Worker;
use super::wire::{Wire, checked, text};
use super::{RETRY_INTERVAL, committer};
use crate::invariants::jobs::{Conduct, Delivery, TOPICS, jobs_in};
use crate::invariants::shares::ACCEPT;
use common::seam::Clock;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, TopicName};
use std::io;
use tokio::time::sleep;

const LIST_OFFSETS: i16 = 5;
/// Timestamps of ListOffsets.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
/// The replica id of a consumer.
const CONSUMER: BrokerId = BrokerId(-1);
/// The longest time between two fetches, ms.
const MAX_PAUSE: usize = 200;

struct JobConsumer {
    worker: Worker,
    topic: &'static str,
    partition: i32,
}

/// Consumes one partition until the group is stopped.
pub async fn run(worker: Worker, topic: usize, partition: i32) {
    let consumer = JobConsumer { worker, topic: TOPICS[topic], partition };
    while consumer.worker.conduct() != Conduct::Stopped {
        if let Err(error) = consumer.consume().await {
            tracing::debug!(consumer.topic, partition, %error, "consumer reconnects");
            sleep(RETRY_INTERVAL).await;
        }
    }
}

impl JobConsumer {
    async fn consume(&self) -> io::Result<()> {
        let (client, group) = (&self.worker.client, self.worker.rules().name);
        let (mut leader, epoch) = client.leader(self.topic, self.partition).await?;
        let mut coordinator = committer::coordinator(client, group).await?;
        let committed = committer::committed(&mut coordinator, group, self.topic, self.partition).await?;
        let mut position = match committed {
            (..0, _) => self.reset(&mut leader).await?,
            (offset, ..0) => offset,
            (offset, epoch) => {
                offset.min(end_of_epoch(&mut leader, self.topic, self.partition, -1, epoch).await?.1)
            }
        };
        tracing::debug!(self.topic, self.partition, ?committed, position, "consumer starts");
        while self.worker.conduct() != Conduct::Stopped {
            let found = fetch(&mut leader, self.topic, self.partition, position, epoch).await?;
            if found.error_code == ResponseError::OffsetOutOfRange.code() {
                tracing::debug!(self.topic, self.partition, position, "consumer is out of range");
                position = self.reset(&mut leader).await?;
                continue;
            }
            checked(found.error_code)?;
            let first = position;
            for batch in committed_batches(&found, &mut position) {
                let now = Clock::wall().unix_ms();
                let delivery = |(offset, job)| Delivery {
                    job,
                    place: (self.partition, offset),
                    count: 1,
                    requested: now,
                    received: now,
                };
                let jobs = jobs_in(&batch).into_iter().filter(|(offset, _)| *offset >= first);
                let deliveries: Vec<_> = jobs.map(delivery).collect();
                self.process(&mut coordinator, &deliveries, batch.header.partition_leader_epoch.0).await?;
            }
            client.pause(MAX_PAUSE).await;
        }
        Ok(())
    }

    async fn process(&self, coordinator: &mut Wire, deliveries: &[Delivery], epoch: i32) -> io::Result<()> {
        let Worker { ledger, group, .. } = &self.worker;
        let Some(last) = deliveries.last() else { return Ok(()) };
        for delivery in deliveries {
            ledger.lock().delivered(*group, *delivery);
            ledger.lock().processed(*group, delivery.job, ACCEPT);
        }
        let offset = OffsetCommitRequestPartition::default()
            .with_partition_index(self.partition)
            .with_committed_offset(last.place.1 + 1)
            .with_committed_leader_epoch(epoch);
        if let Some(error) =
            committer::commit_partition(coordinator, self.worker.rules().name, self.topic, offset).await?
        {
            return Err(io::Error::other(error));
        }
        deliveries.iter().for_each(|delivery| ledger.lock().confirmed(*group, *delivery, ACCEPT));
        Ok(())
    }

    async fn reset(&self, leader: &mut Wire) -> io::Result<i64> {
        let timestamp = if self.worker.rules().resets_to_earliest { EARLIEST } else { LATEST };
        list_offset(leader, self.topic, self.partition, timestamp).await
    }
}

pub async fn list_offset(leader: &mut Wire, topic: &str, partition: i32, timestamp: i64) -> io::Result<i64> {
    let partition = ListOffsetsPartition::default().with_partition_index(partition).with_timestamp(timestamp);
    let topic =
        ListOffsetsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id(CONSUMER).with_topics(vec![topic]);
    let answer = leader.call(LIST_OFFSETS, &request).await?;
    let found = &answer.topics[0].partitions[0];
    checked(found.error_code).map(|()| found.offset)
}
