//! The records of `__consumer_offsets` as JSON.

use bytes::Bytes;
use coordinator::group::records::{GroupEvent, GroupMetadata, OffsetCommit, OffsetKey};
use coordinator::machine::{CoordinatorRecord, Replayed};
use serde_json::{Value, json};
use std::fmt::Debug;

/// Returns the key and the value, or `None` for an unknown type.
pub fn decode_group_record(key: &[u8], value: Option<&[u8]>) -> Option<[String; 2]> {
    let record =
        CoordinatorRecord { key: Bytes::copy_from_slice(key), value: value.map(Bytes::copy_from_slice) };
    let change_of = |kind: &str, group: String, change: &dyn Debug| {
        [json!({"type": kind, "group": group}), json!({"change": format!("{change:?}")})]
    };
    let parts = match GroupEvent::decode(Replayed::Record { producer_id: -1, record })? {
        GroupEvent::Offset { key: OffsetKey { group, topic, partition }, value } => [
            json!({"type": "offset", "group": *group, "topic": *topic, "partition": partition}),
            value.map(commit).into(),
        ],
        GroupEvent::Group { group, value } => {
            [json!({"type": "classic", "group": group}), value.map(classic).into()]
        }
        GroupEvent::Consumer { group, change } => change_of("consumer", group, &change),
        GroupEvent::Share { group, change } => change_of("share", group, &change),
        GroupEvent::Streams { group, change } => change_of("streams", group, &change),
        GroupEvent::PendingOffset { .. } | GroupEvent::TransactionEnded { .. } => return None,
    };
    Some(parts.map(|part| part.to_string()))
}

fn commit(OffsetCommit { offset, leader_epoch, metadata, committed_at, .. }: OffsetCommit) -> Value {
    json!({"offset": offset, "leaderEpoch": leader_epoch.0, "metadata": metadata, "commitTimestamp": committed_at.unix_ms()})
}

fn classic(
    GroupMetadata { protocol_type, generation, protocol, leader, members, .. }: GroupMetadata,
) -> Value {
    let members = Vec::from_iter(members.iter().map(|it| {
        json!({"memberId": it.member, "groupInstanceId": it.instance, "clientId": it.client_id, "clientHost": it.client_host})
    }));
    json!({"protocolType": protocol_type, "generation": generation, "protocol": protocol, "leader": leader, "members": members})
}
