//! A client that sends requests of any API and version.

use super::process::{hang_limit, poll};
use bytes::{Buf, Bytes, BytesMut};
use common::seam::Clock;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use std::io::{Error, Read, Result, Write};
use std::net::TcpStream;
use std::sync::LazyLock;
use storage::batch::{BatchBuilder, Prepared};
use storage::compress::Compression;
use transport::wire::tagged;
pub use transport::wire::text;

/// Last version that names topics instead of topic ids.
pub const PRODUCE_BY_NAME: i16 = 12;
/// A version with topic ids.
const FETCH_BY_ID: i16 = 16;

/// A client connection.
pub struct Wire {
    pub socket: TcpStream,
    correlation: i32,
    client_id: Option<&'static str>,
}

impl Wire {
    pub fn connect(address: &str) -> Wire {
        Wire::reach(address).unwrap()
    }

    /// Connects and logs in with PLAIN.
    pub fn log_in(address: &str, user: &str, password: &str) -> Wire {
        let mut wire = Wire::connect(address);
        wire.authenticate(user, password).unwrap();
        wire
    }

    /// Logs in with PLAIN, for the first time or again.
    pub fn authenticate(&mut self, user: &str, password: &str) -> Result<()> {
        let chosen = self.try_call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")))?;
        assert_eq!(chosen.error_code, 0, "{:?}", chosen.mechanisms);
        let token = format!("\0{user}\0{password}");
        let answer = self.try_call(2, &SaslAuthenticateRequest::default().with_auth_bytes(token.into()))?;
        match answer.error_code {
            0 => Ok(()),
            _ => Err(Error::other(answer.error_message.unwrap_or_default().to_string())),
        }
    }

    /// Connects with this client id.
    pub fn named(address: &str, client_id: &'static str) -> Wire {
        Wire { client_id: Some(client_id), ..Wire::connect(address) }
    }

    /// Connects without a client id, as nodes do.
    pub fn as_node(address: &str) -> Wire {
        Wire { client_id: None, ..Wire::connect(address) }
    }

    pub fn reach(address: &str) -> Result<Wire> {
        let socket = TcpStream::connect(address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(hang_limit()))?;
        Ok(Wire { socket, correlation: 0, client_id: Some("test") })
    }

    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> Result<()> {
        self.correlation += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation)
            .with_client_id(self.client_id.map(text));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, R::header_version(version)).unwrap();
        request.encode(&mut frame, version).unwrap_or_else(|error| panic!("{} v{version}: {error}", R::KEY));
        self.frame(&frame)
    }

    pub fn frame(&mut self, bytes: &[u8]) -> Result<()> {
        self.socket.write_all(&[&(bytes.len() as u32).to_be_bytes(), bytes].concat())
    }

    pub fn receive(&mut self) -> Result<Bytes> {
        let mut len = [0; 4];
        self.socket.read_exact(&mut len)?;
        let mut frame = vec![0; u32::from_be_bytes(len) as usize];
        self.socket.read_exact(&mut frame)?;
        Ok(Bytes::from(frame))
    }

    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.try_call(version, request).expect("the connection stays open")
    }

    pub fn try_call<R: Request>(&mut self, version: i16, request: &R) -> Result<R::Response> {
        self.send(version, request)?;
        let mut frame = self.receive()?;
        let header = ResponseHeader::decode(&mut frame, R::Response::header_version(version)).unwrap();
        assert_eq!(header.correlation_id, self.correlation);
        let response = R::Response::decode(&mut frame, version)
            .unwrap_or_else(|error| panic!("the answer to API {} v{version}: {error}", R::KEY));
        assert!(!frame.has_remaining(), "API {} v{version} left {} bytes", R::KEY, frame.remaining());
        Ok(response)
    }

    /// Creates a topic; returns its id.
    pub fn create_topic(&mut self, name: &str, partitions: i32) -> uuid::Uuid {
        let wanted = CreatableTopic::default()
            .with_name(TopicName(text(name)))
            .with_num_partitions(partitions)
            .with_replication_factor(-1);
        self.create(wanted)
    }

    /// Returns the id of the new topic. Repeats the request if the controller changes meanwhile, as clients do.
    pub fn create(&mut self, topic: CreatableTopic) -> uuid::Uuid {
        let name = MetadataRequestTopic::default().with_name(Some(topic.name.clone()));
        let find =
            MetadataRequest::default().with_topics(Some(vec![name])).with_allow_auto_topic_creation(false);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        let mut may_exist = false;
        let id = poll(|| {
            let result = self.call(7, &request).topics.remove(0);
            match ResponseError::try_from_code(result.error_code) {
                None => Some(result.topic_id),
                Some(ResponseError::RequestTimedOut | ResponseError::NotController) => {
                    may_exist = true;
                    None
                }
                Some(ResponseError::TopicAlreadyExists) if may_exist => {
                    Some(self.call(12, &find).topics[0].topic_id).filter(|id| !id.is_nil())
                }
                Some(_) => panic!("{result:?}"),
            }
        });
        id.expect("a controller creates the topic")
    }

    /// Produces with acks=all; returns the acknowledged offset.
    pub fn produce(&mut self, topic: &str, partition: i32, records: Bytes) -> Result<i64> {
        let answer = self.try_call(PRODUCE_BY_NAME, &producing(topic, partition, records))?;
        let answer = &answer.responses[0].partition_responses[0];
        match answer.error_code {
            0 => Ok(answer.base_offset),
            code => Err(Error::other(format!("error code {code}"))),
        }
    }

    /// The high watermark of the first partition. `None` if this broker does not lead it.
    pub fn end(&mut self, topic: &str) -> Option<i64> {
        let partition = ListOffsetsPartition::default().with_timestamp(-1).with_current_leader_epoch(-1);
        let topic =
            ListOffsetsTopic::default().with_name(TopicName(text(topic))).with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let answer = self.try_call(6, &request).ok()?;
        let partition = &answer.topics[0].partitions[0];
        (partition.error_code == 0).then_some(partition.offset)
    }

    /// The node's metrics in the text format of Prometheus.
    pub fn metrics(&mut self) -> String {
        let request = DescribeClusterRequest::default()
            .with_unknown_tagged_field(tagged::REPORT, tagged::METRICS.into());
        String::from_utf8_lossy(&self.call(0, &request).unknown_tagged_fields[&tagged::REPORT]).into()
    }

    /// Fetches records from `offset` on, as a consumer.
    pub fn fetch(&mut self, topic: uuid::Uuid, partition: i32, offset: i64) -> Result<Bytes> {
        let partition = FetchPartition::default()
            .with_partition(partition)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(i32::MAX);
        let topic = FetchTopic::default().with_topic_id(topic).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_max_bytes(i32::MAX).with_topics(vec![topic]);
        let answer = self.try_call(FETCH_BY_ID, &request)?;
        let answer = &answer.responses[0].partitions[0];
        match answer.error_code {
            0 => Ok(answer.records.clone().unwrap_or_default()),
            code => Err(Error::other(format!("error code {code}"))),
        }
    }
}

/// A Produce request with acks=all that names its topic.
pub fn producing(topic: &str, partition: i32, records: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(partition).with_records(Some(records));
    let data = TopicProduceData::default().with_name(TopicName(text(topic))).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![data])
}

/// The timestamp of the tests' records, in milliseconds since the epoch: an hour before the first call. The default
/// retention keeps such records, and the lag of a group that has not read them is noticeable.
pub fn timestamp() -> i64 {
    static TIMESTAMP: LazyLock<i64> = LazyLock::new(|| Clock::wall().unix_ms() - 3_600_000);
    *TIMESTAMP
}

/// A batch with one record.
pub fn batch() -> Bytes {
    batch_of(b"value")
}

pub fn batch_of(value: &[u8]) -> Bytes {
    batch_at(timestamp(), value)
}

/// `timestamp` is in milliseconds since the epoch.
pub fn batch_at(timestamp: i64, value: &[u8]) -> Bytes {
    let mut batch = BatchBuilder::new(Compression::NONE);
    batch.push(timestamp, Some(b"key"), Some(value), &[]);
    bytes_of(&batch.finish().unwrap())
}

pub fn bytes_of(batch: &Prepared) -> Bytes {
    let head = batch.head();
    batch.parts(&head).iter().flat_map(|part| part.to_vec()).collect::<Vec<u8>>().into()
}
