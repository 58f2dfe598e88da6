//! The private call for checks of stored data, the acceptance of lost records, conflicts between logs, and the
//! confirmation of the clock and of restored settings.

use super::audit::private_change;
use super::authorizer::Resource;
use super::context::{Context, Node};
use super::fetch::session::TopicKey;
use super::metadata::topic_name;
use super::private_calls::{CallError, CallResult};
use crate::services::scrub::checks::{
    ABANDONED_AFTER, CheckJob, MAX_CHECKS, check_metadata_log, unrepaired_damage,
};
use bytes::Bytes;
use common::audit::AuditOutcome;
use common::seam;
use common::types::{BrokerId, ErrorCode, LeaderEpoch, TopicPartition, Uuid};
use host::metadata_wait::catch_up;
use host::private_call::Payload;
use metadata::change::Operation;
use metadata::controller::{ConfirmSettings, FailedLog, LogsFailed, LogsMissing, MissingLog};
use metadata::image::PartitionImage;
use replication::partition::replica::Replica;
use serde_json::{Value, json};
use transport::wire::integrity::{
    CheckReport, CheckState, IntegrityRequest, IntegrityResponse, LossConsent, UnrepairedDamage,
};

/// The name of the request in the audit log.
const CALL: &str = "Integrity";
const MAX_LISTED_TRANSACTIONS: usize = 100;

/// A message in the encoding of [`transport::wire::integrity`].
pub struct Binary<T>(T);

impl Payload for Binary<IntegrityRequest> {
    fn to_field(&self) -> Bytes {
        self.0.encode()
    }

    fn from_field(field: Bytes) -> Option<Self> {
        IntegrityRequest::decode(&field).map(Binary)
    }
}

impl Payload for Binary<IntegrityResponse> {
    fn to_field(&self) -> Bytes {
        self.0.encode()
    }

    fn from_field(field: Bytes) -> Option<Self> {
        IntegrityResponse::decode(&field).map(Binary)
    }
}

pub(super) async fn serve(
    cx: &Context<Node>,
    Binary(request): Binary<IntegrityRequest>,
) -> CallResult<Binary<IntegrityResponse>> {
    // A check repairs the files that it finds damaged.
    let check = match &request {
        IntegrityRequest::StartCheck { topic } => {
            let node = format!("Node:{}", cx.node.config.node_id);
            Some(private_change(cx, CALL, node, json!({ "action": "check", "topic": topic })).begin())
        }
        _ => None,
    };
    let response = respond(cx, request).await;
    if let Some(check) = check {
        check.finish(&match &response {
            Err(CallError::Failed(code, _)) => AuditOutcome::failure(code),
            _ => AuditOutcome::Success,
        });
    }
    response
}

async fn respond(cx: &Context<Node>, request: IntegrityRequest) -> CallResult<Binary<IntegrityResponse>> {
    match (cx.at_broker(), request) {
        (Some(cx), request) => serve_as_broker(&cx, request).await.map(Binary),
        (None, IntegrityRequest::StartCheck { topic: None }) => {
            let rows = check_metadata_log(&cx.node.quorum, &cx.node.config).await;
            let report =
                CheckReport { node: cx.node.config.node_id.0, is_done: true, rows, ..Default::default() };
            Ok(Binary(IntegrityResponse::Check(report)))
        }
        (None, _) => Err(ErrorCode::InvalidRequest.into()),
    }
}

async fn serve_as_broker(cx: &Context, request: IntegrityRequest) -> CallResult<IntegrityResponse> {
    match request {
        IntegrityRequest::StartCheck { topic } => start_check(cx, topic).map(IntegrityResponse::Check),
        IntegrityRequest::PollCheck { id } => {
            cx.node.services.scrubber.checks.poll(id).map(IntegrityResponse::Check).ok_or_else(|| {
                let why = format!(
                    "the check has stopped: the node restarted, or was not polled for {ABANDONED_AFTER:?}"
                );
                CallError::Failed(ErrorCode::ResourceNotFound, Some(why))
            })
        }
        IntegrityRequest::Loss { topic, partition, accept } => {
            loss(cx, topic, partition, accept).await.map(IntegrityResponse::Loss)
        }
        IntegrityRequest::ResolveConflict { topic, partition } => {
            resolve_conflict(cx, topic, partition).await.map(IntegrityResponse::ConflictResolved)
        }
        IntegrityRequest::ConfirmClock => {
            let is_confirmed = cx.node.quorum.clock().confirm();
            let outcome =
                if is_confirmed { AuditOutcome::Success } else { AuditOutcome::failure("outvoted") };
            let node = format!("Node:{}", cx.node.id);
            private_change(cx, CALL, node, json!({ "action": "confirm-clock" })).record(&outcome);
            Ok(IntegrityResponse::ClockConfirmed(is_confirmed))
        }
        IntegrityRequest::ConfirmSettings => {
            confirm_settings(cx).await.map(IntegrityResponse::SettingsConfirmed)
        }
    }
}

async fn confirm_settings(cx: &Context) -> CallResult<bool> {
    catch_up(&cx.node.metadata).await?;
    // Release 0.8.0 knows no such command, and its clusters have no hold.
    if !cx.image().restored.holds_deletions {
        return Ok(false);
    }
    let details = json!({ "action": "confirm-settings" });
    let event = private_change(cx, CALL, Resource::Cluster.to_string(), details).begin();
    let outcome = cx.node.metadata.submit(ConfirmSettings).await;
    event.finish(&AuditOutcome::of_result(&outcome));
    Ok(outcome.map(|()| true)?)
}

fn start_check(cx: &Context, topic: Option<String>) -> CallResult<CheckReport> {
    let (node, image) = (&cx.node, cx.image());
    let topic = match topic {
        Some(name) => Some(cx.topic(&image, &TopicKey::Name(topic_name(&name)), Operation::Describe)?.id),
        None => None,
    };
    let job = CheckJob {
        broker: node.services.broker.clone(),
        dirs: node.dirs.clone(),
        quorum: node.quorum.clone(),
        topic,
    };
    node.services.scrubber.checks.start(job).ok_or_else(|| {
        let why = format!(
            "{MAX_CHECKS} checks are running already; interrupted ones stop after {ABANDONED_AFTER:?}"
        );
        CallError::Failed(ErrorCode::ThrottlingQuotaExceeded, Some(why))
    })
}

async fn loss(
    cx: &Context,
    topic: Uuid,
    partition: i32,
    accept: Option<LossConsent>,
) -> CallResult<Option<UnrepairedDamage>> {
    let image = cx.image();
    let topic = cx.topic(&image, &TopicKey::Id(topic), Operation::Describe)?;
    let replica = cx.replica(topic, partition)?;
    replica.check_leader(LeaderEpoch::NONE)?;
    let repairs = cx.node.replicas.repairs();
    let Some(mut damage) = unrepaired_damage(&replica, &repairs.damaged()) else { return Ok(None) };
    let Some(consent) = accept else {
        if matches!(damage.state, CheckState::Lost | CheckState::Waiting) {
            damage.detail += &seam::run_blocking(move || transactions_in_doubt(&replica)).await;
        }
        return Ok(Some(damage));
    };
    if let Some(why) = damage.objection(&consent) {
        // The client retries until the running attempt has ended.
        let is_running = damage.state == CheckState::Repairing;
        let code = if is_running { ErrorCode::LeaderNotAvailable } else { ErrorCode::InvalidRequest };
        return Err(CallError::Failed(code, Some(why)));
    }
    let offsets = Value::from_iter(consent.ranges.iter().map(|range| json!([range.start, range.end - 1])));
    let details = json!({ "action": "accept-loss", "partition": partition, "offsets": offsets, "force": consent.force });
    let change = private_change(cx, CALL, Resource::Topic(&topic.name).to_string(), details).begin();
    repairs.accept_loss(replica.id(), consent);
    change.finish(&AuditOutcome::Success);
    Ok(Some(damage))
}

/// Has this follower elected if it keeps committed records that its leader contradicts. Returns the new leader.
async fn resolve_conflict(cx: &Context, topic: Uuid, partition: i32) -> CallResult<Option<i32>> {
    let image = cx.image();
    let topic = cx.topic(&image, &TopicKey::Id(topic), Operation::Describe)?;
    let replica = cx.replica(topic, partition)?;
    let (epoch, me) = (replica.published_offsets().leader_epoch, cx.node.id);
    // Only an eligible replica proves that the leader lacks committed records.
    let is_eligible =
        |it: &PartitionImage| it.leader_epoch == epoch && (it.isr.contains(&me) || it.elr.contains(&me));
    let Some(offset) =
        replica.conflict().filter(|_| topic.partition(partition).is_some_and(|it| is_eligible(it)))
    else {
        return Ok(None);
    };
    let details = json!({ "action": "resolve-conflict", "partition": partition, "offset": offset });
    let change = private_change(cx, CALL, Resource::Topic(&topic.name).to_string(), details).begin();
    let elected = take_over(cx, replica.id(), epoch).await;
    change.finish(&elected.map_or_else(AuditOutcome::failure, |_| AuditOutcome::Success));
    Ok(Some(elected?.0))
}

/// Reports the log of the leader in `leader_epoch` as failed. The replicas that the controller would prefer to this one
/// become blank first: the command has found them in no conflict, so they may have truncated their logs.
async fn take_over(
    cx: &Context,
    at: TopicPartition,
    leader_epoch: LeaderEpoch,
) -> Result<BrokerId, ErrorCode> {
    let (metadata, TopicPartition { topic, partition }) = (&cx.node.metadata, at);
    let current = || metadata.image().topics.partition(at).cloned().ok_or(ErrorCode::UnknownTopicOrPartition);
    let (image, before) = (metadata.image(), current()?);
    let leader =
        before.leader.filter(|_| before.leader_epoch == leader_epoch).and_then(|id| image.brokers.get(id));
    let leader = leader.ok_or(ErrorCode::FencedLeaderEpoch)?;
    let preferred = before.isr.iter().chain(&before.elr).take_while(|id| **id != cx.node.id);
    let running = preferred.filter_map(|id| image.brokers.get(*id)).filter(|broker| broker.is_active());
    for other in running.filter(|broker| broker.id != leader.id) {
        let now = current()?;
        if now.leader_epoch == leader_epoch {
            let log = MissingLog { topic, partition, partition_epoch: now.partition_epoch, complete: vec![] };
            metadata
                .submit(LogsMissing { broker: other.id, broker_epoch: other.epoch, logs: vec![log] })
                .await?;
        }
    }
    let logs = vec![FailedLog { topic, partition, leader_epoch, waits: false }];
    metadata.submit(LogsFailed { broker: leader.id, broker_epoch: leader.epoch, logs }).await?;
    current()?.leader.filter(|next| *next != leader.id).ok_or(ErrorCode::EligibleLeadersNotAvailable)
}

/// The part of the prompt that lists the intact records that an accepted loss can abort. Blocks.
fn transactions_in_doubt(replica: &Replica) -> String {
    let found = match replica.transactions_in_doubt() {
        Ok(found) if found.is_empty() => return String::new(),
        Ok(found) => found,
        Err(error) => return format!("; transactions may be aborted, and cannot be listed: {error}"),
    };
    let listed = found.iter().take(MAX_LISTED_TRANSACTIONS);
    let mut listed: Vec<_> = listed
        .map(|(id, offsets)| format!("producer {id} at offsets {}-{}", offsets.start, offsets.end - 1))
        .collect();
    if found.len() > listed.len() {
        listed.push(format!("and {} more", found.len() - listed.len()));
    }
    format!(
        "; these intact records can be aborted, because the outcome of their transactions is unknown: {}",
        listed.join(", ")
    )
}
