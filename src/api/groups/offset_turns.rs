//! OffsetFetch for very many groups, as monitoring tools send it. An offset takes 20 bytes in the response, but ten
//! times as much until it is encoded.

use super::offsets::fetch_all;
use crate::api::authorizer::Authorized;
use crate::api::context::Context;
use crate::api::response_fields::ResponseFields;
use bytes::Bytes;
use coordinator::group::command::{FetchOffsets, FetchOffsetsReply};
use kafka_protocol::protocol::Encodable;
use storage::varint::put_unsigned;
use transport::messages::OffsetFetchResponse;
use transport::wire::{Outgoing, ResponseChunk, ResponseFrame};

pub(super) const GROUPS_PER_TURN: usize = 200;
const NO_TAGGED_FIELDS: &[u8] = &[0];

/// Reads and encodes a few groups at a time. `respond` converts the replies of a turn, and may add groups to it.
pub(super) async fn respond_in_turns(
    cx: &Context,
    _right: Authorized,
    fetches: Vec<FetchOffsets>,
    mut respond: impl FnMut(Vec<(FetchOffsets, FetchOffsetsReply)>) -> OffsetFetchResponse,
) -> Outgoing {
    let (mut count, mut encoded) = (0, vec![]);
    for turn in fetches.chunks(GROUPS_PER_TURN) {
        let response = respond(fetch_all(cx.node.clone(), turn.to_vec()).await);
        response.error_codes(|code| cx.timer.count_error(code));
        let Some(groups) = encode_groups(&response, cx.version()) else {
            return Outgoing::Close("failed to encode the response");
        };
        count += response.groups.len();
        encoded.push(groups);
    }
    cx.timer.answered();
    frame(cx.envelope().correlation_id, count, encoded)
        .map_or(Outgoing::Close("the response is too large"), Outgoing::Now)
}

/// The part of a response between [`head`] and its tagged fields.
fn encode_groups(response: &OffsetFetchResponse, version: i16) -> Option<Bytes> {
    let mut body = Vec::with_capacity(response.compute_size(version).ok()?);
    response.encode(&mut body, version).ok()?;
    let groups = head(response.groups.len()).len()..body.len() - NO_TAGGED_FIELDS.len();
    Some(Bytes::from(body).slice(groups))
}

/// The throttle time, and the length of the array of groups.
fn head(count: usize) -> Vec<u8> {
    let mut head = 0i32.to_be_bytes().to_vec();
    put_unsigned(count as u64 + 1, |byte| head.push(byte));
    head
}

fn frame(correlation_id: i32, count: usize, groups: Vec<Bytes>) -> Option<ResponseFrame> {
    let head = [&correlation_id.to_be_bytes(), NO_TAGGED_FIELDS, &head(count)].concat();
    let parts = [vec![Bytes::from(head)], groups, vec![Bytes::from_static(NO_TAGGED_FIELDS)]].concat();
    let len = i32::try_from(parts.iter().map(Bytes::len).sum::<usize>()).ok()?;
    let prefix = Bytes::copy_from_slice(&len.to_be_bytes());
    Some(ResponseFrame([prefix].into_iter().chain(parts).map(ResponseChunk::Bytes).collect()))
}
