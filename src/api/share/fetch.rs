//! ShareFetch.

use super::{
    AcknowledgeOutcome, PartitionAcknowledgements, StagedAcknowledgements, authorize_member,
    connection_sessions, continue_session, leader_hint, led_replica, readable_topic,
};
use crate::api::context::Context;
use crate::api::fetch::{pause, respond_later};
use crate::api::leaders::CurrentLeaders;
use crate::api::reply;
use crate::api::response_fields::ResponseFields;
use crate::api::{Api, ApiReply, Handled};
use common::quota::QuotaBucket;
use common::types::{ErrorCode, TopicPartition, millis};
use coordinator::group::consumer::records::by_topic;
use replication::partition::replica::Replica;
use share::AcquireMode;
use share::leader::{
    DeliveredBatches, DeliveredRecords, FINAL_EPOCH, FetchResult, FetchRoom, INITIAL_EPOCH, SessionMember,
    ShareFetch, ShareSession,
};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use transport::messages::share_fetch_request::AcknowledgementBatch;
use transport::messages::share_fetch_response::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchableTopicResponse,
};
use transport::messages::{BrokerId, ShareFetchRequest, ShareFetchResponse};
use transport::wire::codec::encode_around_records;
use transport::wire::fetch_response::Endpoint;
use transport::wire::{RecordChunks, ResponseChunk, ResponseFrame};

impl Api for ShareFetchRequest {
    async fn handle(self, cx: Context) -> Handled<ShareFetchResponse> {
        let member = authorize_member(&cx, self.group_id.as_ref(), self.member_id.as_ref())?;
        let mode = acquire_mode(&self)?;
        let acknowledgements = acknowledgements(&self)?;
        let max_wait = millis(self.max_wait_ms);
        let session = match session(&cx, &self, member, !acknowledgements.is_empty()) {
            Err(code @ ErrorCode::ShareSessionLimitReached) => {
                // After an immediate response, the client would repeat the request without a pause.
                let refused = async move {
                    sleep(max_wait).await;
                    Self::refuse(code)
                };
                return Ok(ApiReply::Later(Box::pin(refused)));
            }
            session => session?,
        };
        let staged = StagedAcknowledgements::stage(&cx, &session, acknowledgements, self.is_renew_ack);
        let quota = cx.limits().and_then(|limits| limits.consumed_bytes.clone());
        let room = room(&cx, &self, mode, quota.as_ref());
        let mut fetch = if self.share_session_epoch == FINAL_EPOCH {
            cx.node.services.share_leader.close_session(&session);
            let turn = session.without_turn();
            ShareFetch::new(session, &turn, vec![], vec![], room)
        } else {
            fetch(&cx, session, room)
        };
        cx.node.services.share_leader.prioritize(&mut fetch).await;
        fetch.read().await;
        let max_wait = if self.min_bytes > 0 { max_wait } else { Duration::ZERO };
        let is_complete = staged.is_empty() && (fetch.is_complete() || max_wait.is_zero());
        let (timer, partitions) = (cx.timer, fetch.partitions());
        let is_first = self.share_session_epoch == INITIAL_EPOCH;
        let response = ShareFetchInProgress { cx: cx.parked(), fetch, staged, quota, is_first };
        if is_complete {
            let response = response.finish(Duration::ZERO).await;
            timer.answered();
            return Ok(ApiReply::Encoded(reply::now(response)));
        }
        let response = respond_later(timer, partitions, max_wait, |max_wait| response.finish(max_wait));
        Ok(ApiReply::Encoded(response.await))
    }

    fn refuse(code: ErrorCode) -> ShareFetchResponse {
        ShareFetchResponse::default().with_error_code(code.code())
    }
}

/// Checks the fields that depend on each other. A request that renews locks takes no records (KIP-1222).
fn acquire_mode(request: &ShareFetchRequest) -> Result<AcquireMode, ErrorCode> {
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(ErrorCode::InvalidRequest);
    }
    AcquireMode::from_code(request.share_acquire_mode).ok_or(ErrorCode::InvalidRequest)
}

/// Opens or continues the session, with the partitions that the request adds and removes.
fn session(
    cx: &Context,
    request: &ShareFetchRequest,
    member: SessionMember<'_>,
    has_acknowledgements: bool,
) -> Result<Arc<ShareSession>, ErrorCode> {
    let leader = &cx.node.services.share_leader;
    let session = if request.share_session_epoch == INITIAL_EPOCH {
        if has_acknowledgements {
            return Err(ErrorCode::InvalidRequest);
        }
        leader.open_session(member, cx.peer.id, connection_sessions(cx)?)?
    } else {
        continue_session(cx, member, request.share_session_epoch)?
    };
    if request.share_session_epoch != FINAL_EPOCH {
        let at = |topic, partition| TopicPartition { topic, partition };
        let added = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |partition| at(topic.topic_id, partition.partition_index))
        });
        let forgotten = request
            .forgotten_topics_data
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(move |partition| at(topic.topic_id, *partition)));
        // The client takes the session for lost after an error, so it must not keep its memory.
        session.update(added, forgotten).inspect_err(|_| leader.end_session(&session))?;
    }
    Ok(session)
}

fn acknowledgements(request: &ShareFetchRequest) -> Result<PartitionAcknowledgements<'_>, ErrorCode> {
    let mut all = PartitionAcknowledgements::default();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let batches = &partition.acknowledgement_batches;
            all.add(topic.topic_id, partition.partition_index, batches.iter().map(fields))?;
        }
    }
    Ok(all)
}

fn fields(batch: &AcknowledgementBatch) -> (i64, i64, &[i8]) {
    (batch.first_offset, batch.last_offset, &batch.acknowledge_types)
}

fn room(
    cx: &Context,
    request: &ShareFetchRequest,
    mode: AcquireMode,
    quota: Option<&Arc<QuotaBucket>>,
) -> FetchRoom {
    let bytes = request.max_bytes.clamp(0, cx.node.config.fetch.max_bytes) as usize;
    let bytes = match quota {
        Some(quota) if quota.is_exhausted() => 0,
        Some(quota) => bytes.min(quota.max_fetch_bytes()),
        None => bytes,
    };
    // A response never has more than max_bytes.
    let min_bytes = if request.max_wait_ms > 0 { (request.min_bytes.max(0) as usize).min(bytes) } else { 0 };
    FetchRoom { records: request.max_records, bytes, min_bytes, mode, joins_others: false }
}

/// A fetch of the partitions of a session.
fn fetch(cx: &Context, session: Arc<ShareSession>, room: FetchRoom) -> ShareFetch {
    let image = cx.image();
    let has_room = room.records > 0 && room.bytes > 0;
    let turn = if has_room {
        session.next_turn(image.applied.index, cx.peer.login_id())
    } else {
        session.without_turn()
    };
    let open = |replica: Arc<Replica>| {
        has_room.then(|| cx.node.services.share_leader.open_partition(&session, replica)).transpose()
    };
    let (mut partitions, mut failed) = (vec![], vec![]);
    for of_topic in turn.partitions.chunk_by(|a, b| a.topic == b.topic) {
        let topic = readable_topic(cx, &image, of_topic[0].topic);
        for at in of_topic {
            let topic = topic.as_ref().map_err(|code| *code);
            match topic.and_then(|topic| led_replica(cx, topic, at.partition)).and_then(open) {
                Ok(led) => partitions.extend(led),
                Err(code) => failed.push((*at, code)),
            }
        }
    }
    if !failed.is_empty() {
        session.limit_unknown(|at| image.topics.partition(at).is_some());
    }
    ShareFetch::new(session, &turn, partitions, failed, room)
}

/// A ShareFetch whose response may have to wait for records, and for the write of acknowledgements.
struct ShareFetchInProgress {
    cx: Context,
    fetch: ShareFetch,
    staged: StagedAcknowledgements,
    /// `consumer_byte_rate` of the client.
    quota: Option<Arc<QuotaBucket>>,
    /// The first response of a session also lists the partitions without records.
    is_first: bool,
}

impl ShareFetchInProgress {
    async fn finish(mut self, max_wait: Duration) -> ResponseFrame {
        if !self.fetch.is_complete() && !max_wait.is_zero() {
            self.fetch.wait(Instant::now() + max_wait).await;
        }
        let outcomes = self.staged.outcomes().await;
        let cx = &self.cx;
        let lock_duration = cx.node.services.share_leader.lock_duration(self.fetch.group());
        let listed = if self.is_first { self.fetch.session_partitions() } else { vec![] };
        let results = self.fetch.into_results();
        let delivered = results.iter().filter_map(|(_, result)| result.as_ref().ok());
        let bytes = delivered.map(|records| records.batches.size()).sum();
        let response = response(cx, listed, outcomes, results)
            .with_acquisition_lock_timeout_ms(lock_duration.as_millis() as i32)
            .with_throttle_time_ms(pause(cx, self.quota.as_ref(), bytes));
        response.error_codes(|code| cx.timer.count_error(code));
        let envelope = cx.envelope();
        reply::checked(encode_around_records(envelope.correlation_id, envelope.version, &response))
    }
}

fn response(
    cx: &Context,
    listed: Vec<TopicPartition>,
    acknowledged: Vec<(TopicPartition, AcknowledgeOutcome)>,
    fetched: Vec<(TopicPartition, FetchResult)>,
) -> ShareFetchResponse {
    let image = cx.image();
    let mut leaders = CurrentLeaders::default();
    let mut hint = |at, code| {
        let hint = leader_hint(cx, &image, &mut leaders, at, code);
        hint.map_or_else(LeaderIdAndEpoch::default, |(id, epoch)| {
            LeaderIdAndEpoch::default().with_leader_id(id.0).with_leader_epoch(epoch.0)
        })
    };
    let mut partitions = BTreeMap::<TopicPartition, PartitionData>::new();
    partitions.extend(listed.into_iter().map(|at| (at, PartitionData::default())));
    for (at, outcome) in acknowledged {
        let partition = partitions.entry(at).or_default();
        if let Err(code) = outcome {
            partition.acknowledge_error_code = code.code();
            partition.current_leader = hint(at, code);
        }
    }
    for (at, result) in fetched {
        let partition = partitions.entry(at).or_default();
        match result {
            Ok(records) => add_records(partition, records),
            Err(code) => {
                partition.error_code = code.code();
                partition.current_leader = hint(at, code);
            }
        }
    }
    let topic = |(id, partitions): (_, Vec<(i32, PartitionData)>)| {
        let partitions =
            partitions.into_iter().map(|(index, partition)| partition.with_partition_index(index));
        ShareFetchableTopicResponse::default().with_topic_id(id).with_partitions(partitions.collect())
    };
    ShareFetchResponse::default()
        .with_responses(by_topic(partitions).into_iter().map(topic).collect())
        .with_node_endpoints(leaders.endpoints.into_iter().map(endpoint).collect())
}

fn add_records(partition: &mut PartitionData, records: DeliveredRecords) {
    partition.records = RecordChunks(vec![match records.batches {
        DeliveredBatches::Log(slice) => slice.into(),
        DeliveredBatches::Copies(bytes) => ResponseChunk::Bytes(bytes),
    }]);
    let acquired = records.acquired.iter().map(|range| {
        AcquiredRecords::default()
            .with_first_offset(range.offsets.first)
            .with_last_offset(range.offsets.last)
            .with_delivery_count(range.delivery_count)
    });
    partition.acquired_records = acquired.collect();
}

fn endpoint(Endpoint { node, host, port, rack }: Endpoint) -> NodeEndpoint {
    NodeEndpoint::default().with_node_id(BrokerId(node)).with_host(host).with_port(port).with_rack(rack)
}
