//! Reads of any replica's log, for the repair of another replica.

use super::VERSION;
use super::broker_connector::BrokerConnector;
use super::message::{decode, encode};
use super::service::{reply, reply_later};
use bytes::Bytes;
use common::seam;
use common::types::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::time::Duration;
use transport::wire::header::REPAIR_READ;
use transport::wire::{Outgoing, RequestFrame};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairRequest {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
}

/// The content of a replica from the first requested offset up to `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairRange {
    pub end: Offset,
    /// Otherwise the offsets are damaged, deleted or not replicated yet.
    pub is_intact: bool,
    /// The leader epoch of the offset before `end`. Logs that agree in it agree in all earlier records.
    pub last_epoch: Option<LeaderEpoch>,
    /// The current leader epoch, if the replica is in the ISR.
    pub in_sync_epoch: Option<LeaderEpoch>,
    pub log: Range<Offset>,
    /// Changes with each step of a compaction. Only compared with that of the previous response.
    pub compacted_end: Offset,
    /// The base offsets of the aborted batches. The list is complete below `decided_end`.
    pub aborted: Vec<Offset>,
    pub decided_end: Offset,
    /// Verified batches. They follow the other fields unchanged.
    #[serde(skip)]
    pub records: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RepairRefusal {
    Offline,
    /// The replica is determining the extent of its own damage.
    Inspecting,
}

pub type RepairResponse = Result<RepairRange, RepairRefusal>;

impl BrokerConnector {
    pub async fn read_for_repair(&self, from: BrokerId, request: &RepairRequest) -> RepairResponse {
        let client = self.client(from).ok_or(RepairRefusal::Offline)?;
        let body = client.call(REPAIR_READ, VERSION, &encode(request), RESPONSE_TIMEOUT).await;
        body.ok().and_then(|body| decode_response(&body)).unwrap_or(Err(RepairRefusal::Offline))
    }
}

/// The fields have a length, so that later releases can add some.
fn encode_response(response: &RepairResponse) -> Bytes {
    let records = response.as_ref().map_or(&[][..], |range| &range.records);
    [&encode(&&encode(response)[..])[..], records].concat().into()
}

fn decode_response(body: &Bytes) -> Option<RepairResponse> {
    let (fields, records) = postcard::take_from_bytes::<&[u8]>(body).ok()?;
    let response: RepairResponse = decode(fields)?;
    Some(response.map(|range| RepairRange { records: body.slice_ref(records), ..range }))
}

/// Serves a request of another broker. `read` may block.
pub fn serve_repair_read(
    frame: &RequestFrame,
    read: Box<dyn FnOnce(RepairRequest) -> RepairResponse + Send>,
) -> Outgoing {
    if frame.header.version != VERSION {
        return Outgoing::Close("unknown private API version");
    }
    let id = frame.header.correlation_id;
    let Some(request) = decode(&frame.body) else { return reply(id, None) };
    reply_later(id, async { seam::blocking(move || encode_response(&read(request))).await.ok() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_follow_the_fields_of_a_response() {
        let response = Ok(RepairRange {
            end: 7,
            is_intact: true,
            last_epoch: Some(LeaderEpoch(2)),
            in_sync_epoch: None,
            log: 1..9,
            compacted_end: 3,
            aborted: vec![5],
            decided_end: 8,
            records: "abc".into(),
        });
        let body = encode_response(&response);
        assert_eq!(body[..], [12, 0, 14, 1, 1, 4, 0, 2, 18, 6, 1, 10, 16, b'a', b'b', b'c']);
        assert_eq!(decode_response(&body), Some(response));
    }
}
