//! Private calls: requests that only Drave knows, in a tagged field of DescribeCluster. The server's table of
//! private calls has their handlers and permissions.

use crate::leader_calls;
use bytes::Bytes;
use common::types::{BrokerId, ErrorCode};
use kafka_protocol::messages::DescribeClusterRequest;
use metadata::MetadataImage;
use peer::{LeaderCallError, RemoteLeader};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use std::time::Duration;

/// A call that brokers send to each other, with the types of its request and response.
pub struct PrivateCall<Request, Response> {
    pub tag: i32,
    types: PhantomData<fn(Request) -> Response>,
}

/// The value of a tagged field. Types that implement serde's traits travel as JSON.
pub trait Payload: Sized {
    fn to_field(&self) -> Bytes;
    fn from_field(field: Bytes) -> Option<Self>;
}

/// A response whose type depends on the request, or that is text.
pub struct Encoded(pub Bytes);

/// A line of JSON, followed by record batches.
pub struct WithBatches<T>(pub T, pub Bytes);

impl<T: Serialize + DeserializeOwned> Payload for T {
    fn to_field(&self) -> Bytes {
        to_json(self)
    }

    fn from_field(field: Bytes) -> Option<T> {
        serde_json::from_slice(&field).ok()
    }
}

impl Payload for Encoded {
    fn to_field(&self) -> Bytes {
        self.0.clone()
    }

    fn from_field(field: Bytes) -> Option<Encoded> {
        Some(Encoded(field))
    }
}

impl<T: Payload> Payload for WithBatches<T> {
    fn to_field(&self) -> Bytes {
        [self.0.to_field(), self.1.clone()].join(&b'\n').into()
    }

    fn from_field(field: Bytes) -> Option<Self> {
        let (line, batches) = transport::wire::tagged::split_line(&field)?;
        Some(WithBatches(T::from_field(line)?, batches))
    }
}

pub fn to_json(value: impl Serialize) -> Bytes {
    serde_json::to_vec(&value).unwrap_or_default().into()
}

impl<Request: Payload, Response: Payload> PrivateCall<Request, Response> {
    pub const fn new(tag: i32) -> Self {
        PrivateCall { tag, types: PhantomData }
    }

    /// Makes one attempt. The inner error is the broker's; `UnsupportedVersion` if it runs a release without the call.
    pub async fn send(
        self,
        broker: &RemoteLeader<'_, impl Fn(&MetadataImage) -> Option<BrokerId>>,
        request: &Request,
        timeout: Duration,
    ) -> Result<Result<Response, ErrorCode>, LeaderCallError> {
        let tag = self.tag;
        let request = DescribeClusterRequest::default().with_unknown_tagged_field(tag, request.to_field());
        let mut response = leader_calls::send(broker, &request, 0, timeout).await?;
        let Some(field) = response.unknown_tagged_fields.remove(&tag) else {
            return Ok(Err(
                ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnsupportedVersion)
            ));
        };
        let malformed = || LeaderCallError::Malformed(format!("the response to private call {tag}"));
        Payload::from_field(field).map(Ok).ok_or_else(malformed)
    }
}
