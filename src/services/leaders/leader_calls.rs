//! Requests of the Kafka protocol on the routes of [`peer::LeaderClient`].

use bytes::{Bytes, BytesMut};
use common::types::{BrokerId, ErrorCode};
use coordinator::transaction::record::NamedPartition;
use kafka_protocol::messages::DescribeClusterRequest;
use kafka_protocol::protocol::{Decodable, Request};
use metadata::MetadataImage;
use peer::{LeaderCallError, RemoteLeader};
use serde::Serialize;
use serde::de::DeserializeOwned;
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

/// Sends a private request as a field of DescribeCluster, and returns the same field of the response.
pub async fn exchange_field(
    leader: &RemoteLeader<'_, impl Fn(&MetadataImage) -> Option<BrokerId>>,
    tag: i32,
    field: Bytes,
    timeout: Duration,
) -> Result<Result<Bytes, ErrorCode>, LeaderCallError> {
    let request = DescribeClusterRequest::default().with_unknown_tagged_field(tag, field);
    let mut response = send(leader, &request, 0, timeout).await?;
    let code = ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnsupportedVersion);
    Ok(response.unknown_tagged_fields.remove(&tag).ok_or(code))
}

pub fn to_json(value: impl Serialize) -> Bytes {
    serde_json::to_vec(&value).unwrap_or_default().into()
}

pub fn from_json<T: DeserializeOwned>(field: &[u8]) -> Result<T, ErrorCode> {
    serde_json::from_slice(field).map_err(|_| ErrorCode::InvalidRequest)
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
