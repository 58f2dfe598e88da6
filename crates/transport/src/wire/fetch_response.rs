//! Fetch responses, versions 4 to 18. They are encoded by hand so that records stay in their segment files.

use bytes::{BufMut, BytesMut};
use kafka_protocol::protocol::StrBytes;

use super::codec::put_response_header;
use super::response::{MAX_COPIED_RECORDS, ResponseChunk, ResponseFrame};
use super::varint::put_varint;
use common::types::{Offset, Uuid};

/// The tagged field of a response that offers a stream. Kafka does not use it.
pub(crate) const STREAM_TAG: u32 = 10_000;

/// A Fetch response.
#[derive(Debug, Default)]
pub struct FetchReply {
    pub throttle_time_ms: i32,
    /// Kafka's error code; sent from version 7.
    pub error: i16,
    pub session_id: i32,
    pub topics: Vec<TopicReply>,
    /// The addresses of the leaders in `current_leader` (KIP-951); sent from version 16.
    pub endpoints: Vec<Endpoint>,
    /// The follower may continue with a [`replica_stream`](super::replica_stream).
    pub offers_stream: bool,
}

/// The partitions of one topic.
#[derive(Debug, Default)]
pub struct TopicReply {
    /// Sent up to version 12.
    pub name: StrBytes,
    /// Sent from version 13.
    pub id: Uuid,
    pub partitions: Vec<PartitionReply>,
}

/// The result for one partition. The default is that of an unknown partition, without its error code.
#[derive(Debug)]
pub struct PartitionReply {
    pub index: i32,
    /// Kafka's error code.
    pub error: i16,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// The largest epoch, with its end offset, after which the follower's log diverges (KIP-595); sent from version 12.
    pub diverging_epoch: Option<(i32, Offset)>,
    /// Sent from version 12.
    pub current_leader: Option<(i32, i32)>,
    /// End offset and epoch; sent from version 12.
    pub snapshot_id: Option<(Offset, i32)>,
    /// Producer id and first offset of each aborted transaction; `None` unless the consumer reads committed records
    /// only.
    pub aborted: Option<Vec<(i64, Offset)>>,
    /// -1 if the consumer should read from the leader.
    pub preferred_read_replica: i32,
    pub records: Vec<ResponseChunk>,
}

/// A broker's address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    pub node: i32,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

impl Default for PartitionReply {
    fn default() -> PartitionReply {
        PartitionReply {
            index: 0,
            error: 0,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging_epoch: None,
            current_leader: None,
            snapshot_id: None,
            aborted: None,
            preferred_read_replica: -1,
            records: Vec::new(),
        }
    }
}

impl FetchReply {
    /// The size of all records.
    pub fn record_bytes(&self) -> usize {
        let partitions = self.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.flat_map(|partition| &partition.records).map(ResponseChunk::len).sum()
    }

    /// Encodes the whole response frame for `version` 4 to 18. Fields that the version lacks are omitted.
    pub fn encode(self, correlation_id: i32, version: i16) -> ResponseFrame {
        let partitions: usize = self.topics.iter().map(|t| t.partitions.len()).sum();
        let mut out = Writer::new(version, 64 + 64 * self.topics.len() + 80 * partitions);
        let flexible = out.flexible();
        put_response_header(&mut out.buf, 0, correlation_id, flexible);
        out.buf.put_i32(self.throttle_time_ms);
        if version >= 7 {
            out.buf.put_i16(self.error);
            out.buf.put_i32(self.session_id);
        }
        out.array_len(self.topics.len());
        for topic in self.topics {
            out.topic(topic);
        }
        out.response_tags(&self.endpoints, self.offers_stream);
        ResponseFrame::around_records(out.buf, out.records)
    }
}

/// Encodes a response without its records, and remembers their positions.
struct Writer {
    version: i16,
    buf: BytesMut,
    /// Records, with their positions in `buf`.
    records: Vec<(usize, Vec<ResponseChunk>)>,
}

impl Writer {
    fn new(version: i16, capacity: usize) -> Writer {
        Writer { version, buf: BytesMut::with_capacity(capacity), records: Vec::new() }
    }

    fn flexible(&self) -> bool {
        self.version >= 12
    }

    fn topic(&mut self, topic: TopicReply) {
        if self.version >= 13 {
            self.buf.put_slice(topic.id.as_bytes());
        } else {
            self.string(&topic.name);
        }
        self.array_len(topic.partitions.len());
        for partition in topic.partitions {
            self.partition(partition);
        }
        self.no_tags();
    }

    fn partition(&mut self, mut partition: PartitionReply) {
        self.buf.put_i32(partition.index);
        self.buf.put_i16(partition.error);
        self.buf.put_i64(partition.high_watermark);
        self.buf.put_i64(partition.last_stable_offset);
        if self.version >= 5 {
            self.buf.put_i64(partition.log_start_offset);
        }
        self.aborted(partition.aborted.as_deref());
        if self.version >= 11 {
            self.buf.put_i32(partition.preferred_read_replica);
        }
        self.records(std::mem::take(&mut partition.records));
        if self.flexible() {
            self.partition_tags(&partition);
        }
    }

    fn aborted(&mut self, aborted: Option<&[(i64, Offset)]>) {
        let Some(aborted) = aborted else {
            return self.null_array();
        };
        self.array_len(aborted.len());
        for (producer_id, first_offset) in aborted {
            self.buf.put_i64(*producer_id);
            self.buf.put_i64(*first_offset);
            self.no_tags();
        }
    }

    fn records(&mut self, records: Vec<ResponseChunk>) {
        let len: usize = records.iter().map(ResponseChunk::len).sum();
        if self.flexible() {
            put_varint(&mut self.buf, len as u32 + 1);
        } else {
            self.buf.put_i32(len as i32);
        }
        match &records[..] {
            [ResponseChunk::Bytes(bytes)] if self.buf.len() + len <= MAX_COPIED_RECORDS => {
                self.buf.put_slice(bytes)
            }
            _ if len > 0 => self.records.push((self.buf.len(), records)),
            _ => {}
        }
    }

    /// Writes the number of tagged fields, then the tag, size and value of each. Kafka's values end with an empty
    /// tag section.
    fn partition_tags(&mut self, partition: &PartitionReply) {
        let PartitionReply {
            diverging_epoch: diverging, current_leader: leader, snapshot_id: snapshot, ..
        } = *partition;
        let buf = &mut self.buf;
        let set = [diverging.is_some(), leader.is_some(), snapshot.is_some()];
        buf.put_u8(set.into_iter().map(u8::from).sum());
        if let Some((epoch, end)) = diverging {
            buf.put_slice(&[0, 13]);
            buf.put_i32(epoch);
            buf.put_i64(end);
            buf.put_u8(0);
        }
        if let Some((id, epoch)) = leader {
            buf.put_slice(&[1, 9]);
            buf.put_i32(id);
            buf.put_i32(epoch);
            buf.put_u8(0);
        }
        if let Some((end, epoch)) = snapshot {
            buf.put_slice(&[2, 13]);
            buf.put_i64(end);
            buf.put_i32(epoch);
            buf.put_u8(0);
        }
    }

    fn response_tags(&mut self, endpoints: &[Endpoint], offers_stream: bool) {
        if !self.flexible() {
            return;
        }
        let has_endpoints = self.version >= 16 && !endpoints.is_empty();
        self.buf.put_u8(u8::from(has_endpoints) + u8::from(offers_stream));
        if has_endpoints {
            self.endpoints(endpoints);
        }
        if offers_stream {
            put_varint(&mut self.buf, STREAM_TAG);
            let no_value = 0;
            self.buf.put_u8(no_value);
        }
    }

    fn endpoints(&mut self, endpoints: &[Endpoint]) {
        let mut field = Writer::new(self.version, 64 * endpoints.len());
        field.array_len(endpoints.len());
        for endpoint in endpoints {
            field.endpoint(endpoint);
        }
        let tag = 0;
        self.buf.put_u8(tag);
        put_varint(&mut self.buf, field.buf.len() as u32);
        self.buf.put_slice(&field.buf);
    }

    fn endpoint(&mut self, endpoint: &Endpoint) {
        self.buf.put_i32(endpoint.node);
        self.string(&endpoint.host);
        self.buf.put_i32(endpoint.port);
        match &endpoint.rack {
            Some(rack) => self.string(rack),
            None => self.buf.put_u8(0),
        }
        self.no_tags();
    }

    fn string(&mut self, text: &str) {
        if self.flexible() {
            put_varint(&mut self.buf, text.len() as u32 + 1);
        } else {
            self.buf.put_i16(text.len() as i16);
        }
        self.buf.put_slice(text.as_bytes());
    }

    fn array_len(&mut self, len: usize) {
        if self.flexible() {
            put_varint(&mut self.buf, len as u32 + 1);
        } else {
            self.buf.put_i32(len as i32);
        }
    }

    fn null_array(&mut self) {
        if self.flexible() {
            self.buf.put_u8(0);
        } else {
            self.buf.put_i32(-1);
        }
    }

    fn no_tags(&mut self) {
        if self.flexible() {
            self.buf.put_u8(0);
        }
    }
}
