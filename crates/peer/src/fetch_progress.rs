//! A follower tells its leader that a long response is still arriving. Otherwise it would look like a dead one until
//! it acknowledges the records.
//!
//! The reports have a connection of their own, because a broker reads no request while it sends a large response.

use super::VERSION;
use super::broker_connector::BrokerConnector;
use super::message::{decode, encode};
use super::service::reply;
use bytes::Bytes;
use common::seam;
use common::types::{BrokerEpoch, BrokerId, TopicPartition, Uuid};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use transport::wire::header::FETCH_PROGRESS;
use transport::wire::{Outgoing, RequestFrame};

/// Later reports replace one that takes longer.
const REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The partitions that share the connection on which the response arrives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FetchProgress {
    pub follower: BrokerId,
    pub broker_epoch: BrokerEpoch,
    topics: Vec<(Uuid, Vec<i32>)>,
}

impl FetchProgress {
    pub fn new(
        follower: BrokerId,
        broker_epoch: BrokerEpoch,
        partitions: &[TopicPartition],
    ) -> FetchProgress {
        let topic = |same: &[TopicPartition]| (same[0].topic, same.iter().map(|at| at.partition).collect());
        let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(topic).collect();
        FetchProgress { follower, broker_epoch, topics }
    }

    pub fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        self.topics.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(|partition| TopicPartition { topic: *topic, partition: *partition })
        })
    }

    /// Sends the report in the background.
    pub fn send(&self, brokers: &BrokerConnector, leader: BrokerId) {
        let Some(client) = brokers.client(leader) else {
            return;
        };
        let body = encode(self);
        seam::spawn(async move {
            if let Err(error) = client.call(FETCH_PROGRESS, VERSION, &body, REPORT_TIMEOUT).await {
                tracing::debug!(%error, "a progress report to a leader failed");
            }
        });
    }
}

/// Serves the report of a follower.
pub fn serve_fetch_progress(frame: &RequestFrame, record: impl FnOnce(FetchProgress)) -> Outgoing {
    if frame.header.version != VERSION {
        return Outgoing::Close("unknown private API version");
    }
    reply(frame.header.correlation_id, decode(&frame.body).map(record).map(|()| Bytes::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different releases exchange these bytes.
    #[test]
    fn a_report_names_each_topic_once() {
        let partitions = [0, 3].map(|partition| TopicPartition { topic: Uuid::max(), partition });
        let pinned = [&[4, 14, 1, 16][..], &[0xff; 16], &[2, 0, 6]].concat();
        assert_eq!(encode(&FetchProgress::new(BrokerId(2), BrokerEpoch(7), &partitions)), pinned);
        assert!(decode::<FetchProgress>(&pinned).unwrap().partitions().eq(partitions));
    }
}
