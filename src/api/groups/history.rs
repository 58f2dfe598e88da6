//! The history of a group, in tagged fields of OffsetFetch.

use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::services::lag::group_lag::GroupLag;
use bytes::Bytes;
use common::types::{NamedPartition, Offset, Wall};
use coordinator::group::history::{GroupHistory, Rebalance};
use metadata::change::Operation;
use std::collections::BTreeMap;
use std::time::Duration;
use transport::messages::OffsetFetchResponse;
use transport::wire::tagged;

/// The past of a group, as far as its coordinator knows it.
pub(super) struct ReportedHistory {
    history: GroupHistory,
    /// See [`tagged::PROGRESS`].
    progress: Bytes,
    /// The committed offsets at which consumers are stuck, each with the time for which it has stood.
    stuck: BTreeMap<NamedPartition, (Offset, Duration)>,
}

/// `None` if this broker does not coordinate the group.
pub(super) async fn read_history(cx: &Context, group: &str) -> Option<ReportedHistory> {
    let history = cx.node.services.groups.query(group, |machine| machine.history(group)).await.ok()?;
    let image = cx.image();
    let is_visible = |topic: &str| cx.may(&image, Operation::Describe, Resource::Topic(topic));
    let lags = cx.node.services.group_lags.borrow().clone();
    let stuck = GroupLag::find(&lags, group).into_iter().flat_map(GroupLag::stuck);
    Some(ReportedHistory {
        stuck: stuck.map(|(place, it)| (place.clone(), (it.offset, it.lasted))).collect(),
        history,
        progress: cx.node.services.activity.lock().lags.progress(group, is_visible),
    })
}

/// Adds the history of the partitions that the response has.
pub(super) fn with_history(
    mut response: OffsetFetchResponse,
    history: Option<ReportedHistory>,
    now: Wall,
) -> OffsetFetchResponse {
    let Some(ReportedHistory { history, progress, stuck }) = history else { return response };
    let GroupHistory { rebalances, commits } = history;
    let age_ms = |at| now.since(at).as_millis() as i64;
    for topic in &mut response.topics {
        for partition in topic.partitions.iter_mut().filter(|partition| partition.committed_offset >= 0) {
            let place = (topic.name.to_string(), partition.partition_index);
            if let Some((_, lasted)) =
                stuck.get(&place).filter(|(offset, _)| *offset == partition.committed_offset)
            {
                let numbers = tagged::encode_numbers([lasted.as_millis() as i64]);
                partition.unknown_tagged_fields.insert(tagged::STUCK_MS, numbers);
            }
            if let Some(earlier) = commits.get(&place) {
                let numbers = tagged::encode_numbers([earlier.offset, age_ms(earlier.at)]);
                partition.unknown_tagged_fields.insert(tagged::EARLIER_COMMIT, numbers);
            }
        }
    }
    let line = |Rebalance { at, reason }: &Rebalance| {
        format!("{}\t{}\n", age_ms(*at), reason.replace(char::is_control, " "))
    };
    let lines: String = rebalances.iter().map(line).collect();
    response
        .with_unknown_tagged_field(tagged::REBALANCES, lines.into())
        .with_unknown_tagged_field(tagged::PROGRESS, progress)
}
