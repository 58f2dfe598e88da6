//! ShareAcknowledge.

use super::{
    AcknowledgeOutcome, PartitionAcknowledgements, StagedAcknowledgements, authorize_member,
    continue_session, leader_hint,
};
use crate::api::context::Context;
use crate::api::leaders::CurrentLeaders;
use crate::api::{Api, ApiReply, Handled};
use crate::services::queues::letters_start;
use common::types::{ErrorCode, GivenUpRange, Offset, RedriveSource, TopicPartition};
use coordinator::group::consumer::records::by_topic;
use share::RedriveReply;
use share::leader::FINAL_EPOCH;
use std::collections::btree_map::{BTreeMap, Entry};
use std::time::Duration;
use transport::messages::share_acknowledge_request::AcknowledgementBatch;
use transport::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use transport::messages::{BrokerId, ShareAcknowledgeRequest, ShareAcknowledgeResponse};
use transport::wire::fetch_response::Endpoint;
use transport::wire::tagged;

impl Api for ShareAcknowledgeRequest {
    async fn handle(self, cx: Context) -> Handled<ShareAcknowledgeResponse> {
        let member = authorize_member(&cx, self.group_id.as_ref(), self.member_id.as_ref())?;
        let acknowledgements = acknowledgements(&self)?;
        let leader = cx.node.services.share_leader.clone();
        let session = continue_session(&cx, member, self.share_session_epoch)?;
        let staged = StagedAcknowledgements::stage(&cx, &session, acknowledgements, self.is_renew_ack);
        if self.share_session_epoch == FINAL_EPOCH {
            leader.close_session(&session);
        }
        let lock_duration = leader.lock_duration(&session.group);
        let cx = cx.parked();
        Ok(ApiReply::of(async move {
            let mut outcomes = staged.outcomes().await;
            for (_, outcome) in &mut outcomes {
                if let Ok(Some(RedriveReply::Listed { log_start, given_up, .. })) = outcome {
                    remove_deleted(&cx, *log_start, given_up).await;
                }
            }
            response(&cx, outcomes, lock_duration)
        })
        .await)
    }

    fn refuse(code: ErrorCode) -> ShareAcknowledgeResponse {
        ShareAcknowledgeResponse::default().with_error_code(code.code())
    }
}

/// Removes the records below `log_start` whose dead letters are known to be deleted too.
async fn remove_deleted(cx: &Context, log_start: Offset, given_up: &mut Vec<GivenUpRange>) {
    let mut starts = BTreeMap::new();
    for range in given_up.iter_mut().filter(|range| range.first < log_start) {
        let Some(RedriveSource::Copy { at, shift, .. }) = range.source else { continue };
        if let Entry::Vacant(unknown) = starts.entry(at) {
            unknown.insert(letters_start(&cx.node.services, at).await);
        }
        range.first = starts[&at].saturating_sub(shift).clamp(range.first, log_start);
    }
    given_up.retain(|range| range.first <= range.last);
}

fn acknowledgements(request: &ShareAcknowledgeRequest) -> Result<PartitionAcknowledgements<'_>, ErrorCode> {
    let mut all = PartitionAcknowledgements::default();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches = partition.acknowledgement_batches.iter().map(fields);
            all.add(topic.topic_id, partition.partition_index, batches)?;
        }
    }
    Ok(all)
}

fn fields(batch: &AcknowledgementBatch) -> (i64, i64, &[i8]) {
    (batch.first_offset, batch.last_offset, &batch.acknowledge_types)
}

fn response(
    cx: &Context,
    outcomes: Vec<(TopicPartition, AcknowledgeOutcome)>,
    lock_duration: Duration,
) -> ShareAcknowledgeResponse {
    let image = cx.image();
    let mut leaders = CurrentLeaders::default();
    let mut partition = |at: TopicPartition, outcome: AcknowledgeOutcome| {
        let data = PartitionData::default().with_partition_index(at.partition);
        let code = match outcome {
            Ok(None) => return data,
            Ok(Some(RedriveReply::Listed { start, given_up, .. })) => {
                let numbers =
                    [start].into_iter().chain(given_up.iter().flat_map(|range| [range.first, range.last]));
                return data.with_unknown_tagged_field(tagged::GIVEN_UP, tagged::encode_numbers(numbers));
            }
            Ok(Some(RedriveReply::Counts(counts))) => {
                let counts = tagged::encode_numbers([counts.changed, counts.deleted, counts.skipped]);
                return data.with_unknown_tagged_field(tagged::REDRIVEN, counts);
            }
            Err(code) => code,
        };
        let hint = leader_hint(cx, &image, &mut leaders, at, code);
        let leader = hint.map_or_else(LeaderIdAndEpoch::default, |(id, epoch)| {
            LeaderIdAndEpoch::default().with_leader_id(id.0).with_leader_epoch(epoch.0)
        });
        data.with_error_code(code.code()).with_current_leader(leader)
    };
    let topics = by_topic(outcomes.into_iter().map(|(at, outcome)| (at, partition(at, outcome))));
    let topic = |(id, partitions): (_, Vec<(i32, PartitionData)>)| {
        let partitions = partitions.into_iter().map(|(_, partition)| partition).collect();
        ShareAcknowledgeTopicResponse::default().with_topic_id(id).with_partitions(partitions)
    };
    ShareAcknowledgeResponse::default()
        .with_acquisition_lock_timeout_ms(lock_duration.as_millis() as i32)
        .with_responses(topics.into_iter().map(topic).collect())
        .with_node_endpoints(leaders.endpoints.into_iter().map(endpoint).collect())
}

fn endpoint(Endpoint { node, host, port, rack }: Endpoint) -> NodeEndpoint {
    NodeEndpoint::default().with_node_id(BrokerId(node)).with_host(host).with_port(port).with_rack(rack)
}
