//! Requests of the Kafka protocol on the routes of [`peer::LeaderClient`].

use bytes::BytesMut;
use common::types::BrokerId;
use coordinator::transaction::record::NamedPartition;
use kafka_protocol::protocol::{Decodable, Request};
use metadata::MetadataImage;
use peer::{LeaderCallError, RemoteLeader};
use std::time::Duration;

pub async fn send<R: Request>(
    leader: &RemoteLeader<'_, impl Fn(&MetadataImage) -> Option<BrokerId>>,
    request: &R,
    version: i16,
    timeout: Duration,
) -> Result<R::Response, LeaderCallError> {
    let mut body = BytesMut::new();
    request.encode(&mut body, version).map_err(malformed)?;
    let mut response = leader.call(R::KEY, version, &body, timeout).await?;
    R::Response::decode(&mut response, version).map_err(malformed)
}

fn malformed(error: impl ToString) -> LeaderCallError {
    LeaderCallError::Malformed(error.to_string())
}

pub fn leader_of(image: &MetadataImage, (topic, partition): &NamedPartition) -> Option<BrokerId> {
    image.topics.by_name(topic)?.partition(*partition)?.leader
}

/// The destination of a request for several partitions: `broker`, as long as it leads at least one of them.
pub fn leader_of_any<'a>(
    image: &MetadataImage,
    broker: BrokerId,
    mut partitions: impl Iterator<Item = &'a NamedPartition>,
) -> Option<BrokerId> {
    partitions.any(|partition| leader_of(image, partition) == Some(broker)).then_some(broker)
}
