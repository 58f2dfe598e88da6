//! A broker for tests. It has the id 1 and leads the only partition of the topic `t`.

use super::{ClusterClient, HostAnswer, HostBroker};
use bytes::Bytes;
use kafka_protocol::messages::{ApiKey, BrokerId, RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};
use std::future::{pending, ready};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use transport::dialer::Dialed;
use transport::messages::api_versions_response::ApiVersion;
use transport::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use transport::messages::{ApiVersionsResponse, MetadataResponse};
use transport::wire::text;

/// The highest version of each API.
const VERSIONS: [(ApiKey, i16); 3] =
    [(ApiKey::Metadata, 9), (ApiKey::ListOffsets, 6), (ApiKey::DescribeLogDirs, 4)];

/// The response to a request other than ApiVersions and Metadata. `None` if the broker hangs.
pub type Script = fn(&ScriptedRequest) -> Option<Bytes>;

pub struct ScriptedRequest {
    /// The number of requests that the script has received before.
    pub number: usize,
    header: RequestHeader,
}

#[derive(Debug)]
struct ScriptedBroker {
    apis: Vec<(ApiKey, i16)>,
    script: Script,
    received: AtomicUsize,
}

pub async fn client_of(script: Script) -> ClusterClient {
    client_with_apis(&[], script).await
}

/// The broker also serves these APIs, up to these versions.
pub async fn client_with_apis(more: &[(ApiKey, i16)], script: Script) -> ClusterClient {
    let broker = ScriptedBroker { apis: [&VERSIONS, more].concat(), script, received: AtomicUsize::new(0) };
    ClusterClient::within(Arc::new(broker)).await.unwrap()
}

impl ScriptedRequest {
    pub fn respond<R: Encodable + HeaderVersion>(&self, response: &R) -> Option<Bytes> {
        let version = self.header.request_api_version;
        let mut frame = Vec::new();
        let header = ResponseHeader::default().with_correlation_id(self.header.correlation_id);
        header.encode(&mut frame, R::header_version(version)).unwrap();
        response.encode(&mut frame, version).unwrap();
        Some(frame.into())
    }
}

impl HostBroker for ScriptedBroker {
    fn id(&self) -> i32 {
        1
    }

    fn serve(&self, mut frame: Bytes) -> HostAnswer<'_, Bytes> {
        let api = ApiKey::try_from(i16::from_be_bytes([frame[0], frame[1]])).unwrap();
        let version = i16::from_be_bytes([frame[2], frame[3]]);
        let header = RequestHeader::decode(&mut frame, api.request_header_version(version)).unwrap();
        let request = ScriptedRequest { number: self.received.load(Ordering::Relaxed), header };
        let response = match api {
            ApiKey::ApiVersions => request.respond(&api_versions(&self.apis)),
            ApiKey::Metadata => request.respond(&metadata()),
            _ => {
                self.received.fetch_add(1, Ordering::Relaxed);
                (self.script)(&request)
            }
        };
        match response {
            Some(response) => Box::pin(ready(Ok(response))),
            None => Box::pin(pending()),
        }
    }

    fn dial(&self, _: i32) -> HostAnswer<'_, Dialed> {
        Box::pin(ready(Err(io::ErrorKind::NotConnected.into())))
    }
}

fn api_versions(apis: &[(ApiKey, i16)]) -> ApiVersionsResponse {
    let range = |(api, max)| ApiVersion::default().with_api_key(api as i16).with_max_version(max);
    ApiVersionsResponse::default().with_api_keys(apis.iter().copied().map(range).collect())
}

fn metadata() -> MetadataResponse {
    let partition = MetadataResponsePartition::default().with_leader_id(BrokerId(1));
    let topic = MetadataResponseTopic::default()
        .with_name(Some(TopicName(text("t"))))
        .with_partitions(vec![partition]);
    MetadataResponse::default().with_topics(vec![topic])
}
