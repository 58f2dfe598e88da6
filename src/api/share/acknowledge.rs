//! ShareAcknowledge.

use super::{
    AcknowledgeOutcome, PartitionAcknowledgements, StagedAcknowledgements, authorize_member,
    continue_session, leader_hint,
};
use crate::api::context::Context;
use crate::api::leaders::CurrentLeaders;
use crate::api::{Api, ApiReply, Handled};
use crate::services::queues::letters_start;
use crate::services::share_groups::dead_letters::count_span;
use common::types::{
    ErrorCode, GivenUpRange, LetterSpan, Offset, RedriveSource, SharePartitionKey, TopicPartition,
};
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

/// The most cut spans of a partition whose dead letters one request reads. The others report an upper limit.
const MAX_COUNTED_SPANS: usize = 16;

impl Api for ShareAcknowledgeRequest {
    async fn handle(self, cx: Context) -> Handled<ShareAcknowledgeResponse> {
        let member = authorize_member(&cx, self.group_id.as_ref(), self.member_id.as_ref())?;
        let acknowledgements = acknowledgements(&self)?;
        let leader = cx.node.services.share_leader.clone();
        let session = continue_session(&cx, member, self.share_session_epoch)?;
        let staged = StagedAcknowledgements::stage(&cx, &session, acknowledgements, self.is_renew_ack);
        if self.share_session_epoch == FINAL_EPOCH {
            if self.unknown_tagged_fields.contains_key(&tagged::UNSTARTED) {
                session.release_unstarted(0);
            }
            leader.close_session(&session);
        }
        let lock_duration = leader.lock_duration(&session.group);
        let cx = cx.parked();
        Ok(ApiReply::of(async move {
            let mut outcomes = staged.outcomes().await;
            for (at, outcome) in &mut outcomes {
                if let Ok(Some(RedriveReply::Listed { log_start, given_up, .. })) = outcome {
                    let key = SharePartitionKey { group: session.group.clone(), partition: *at };
                    remove_deleted(&cx, key, *log_start, given_up).await;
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

/// Removes the records below `log_start` whose dead letters are known to be deleted too, and counts those that remain
/// in each span.
async fn remove_deleted(
    cx: &Context,
    key: SharePartitionKey,
    log_start: Offset,
    given_up: &mut Vec<GivenUpRange>,
) {
    let (services, mut starts, mut reads) = (&cx.node.services, BTreeMap::new(), 0..MAX_COUNTED_SPANS);
    for range in given_up.iter_mut().filter(|range| range.first < log_start || range.is_span()) {
        let Some(letters) = range.letters() else { continue };
        if let Entry::Vacant(unknown) = starts.entry(letters.at) {
            unknown.insert(letters_start(services, letters.at).await);
        }
        let start = starts[&letters.at];
        if let Some(RedriveSource::Copy { shift, .. }) = range.source {
            range.first = start.saturating_sub(shift).clamp(range.first, log_start);
            continue;
        }
        let mut records = range.span_records(start);
        if records.is_none() && reads.next().is_some() {
            records = count_span(&services.share_state, &key, *range).await;
        }
        let records = records.map_or(letters.records, |records| records as u32);
        range.source = Some(RedriveSource::Span(LetterSpan { records, ..letters }));
    }
    given_up.retain(|range| range.max_records() > 0);
}

/// Adds the fields for the records that can return.
fn with_given_up(data: PartitionData, start: Offset, given_up: Vec<GivenUpRange>) -> PartitionData {
    let (spans, runs): (Vec<_>, Vec<_>) = given_up.into_iter().partition(GivenUpRange::is_span);
    let numbers = [start].into_iter().chain(runs.iter().flat_map(|range| [range.first, range.last]));
    let data = data.with_unknown_tagged_field(tagged::GIVEN_UP, tagged::encode_numbers(numbers));
    if spans.is_empty() {
        return data;
    }
    let numbers = spans.iter().flat_map(|span| [span.first, span.last, span.max_records()]);
    data.with_unknown_tagged_field(tagged::GIVEN_UP_SPANS, tagged::encode_numbers(numbers))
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
                return with_given_up(data, start, given_up);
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
