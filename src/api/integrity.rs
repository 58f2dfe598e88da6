//! Checks of stored data, the acceptance of lost records, and the confirmation of the clock: DescribeCluster with the
//! field [`tagged::INTEGRITY`].

use super::authorizer::Resource;
use super::context::{Context, Node};
use super::fetch::session::TopicKey;
use super::metadata::topic_name;
use crate::services::scrub::checks::{
    ABANDONED_AFTER, CheckJob, MAX_CHECKS, check_metadata_log, unrepaired_damage,
};
use common::seam;
use common::types::{ErrorCode, LeaderEpoch, Uuid};
use kafka_protocol::messages::DescribeClusterResponse;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use replication::partition::replica::Replica;
use transport::wire::integrity::{
    CheckReport, CheckState, IntegrityRequest, IntegrityResponse, LossConsent, UnrepairedDamage,
};
use transport::wire::tagged;

const MAX_LISTED_TRANSACTIONS: usize = 100;

/// An error code and its message.
struct Refusal(ErrorCode, Option<String>);

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Refusal {
        Refusal(code, None)
    }
}

pub(super) async fn respond(cx: Context<Node>, field: &[u8]) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default();
    match serve(cx, field).await {
        Ok(answer) => response.with_unknown_tagged_field(tagged::INTEGRITY, answer.encode()),
        Err(Refusal(code, message)) => {
            response.with_error_code(code.code()).with_error_message(message.map(StrBytes::from_string))
        }
    }
}

async fn serve(cx: Context<Node>, field: &[u8]) -> Result<IntegrityResponse, Refusal> {
    // A check needs it too: it keeps the disks busy, and rewrites files.
    cx.authorize(Operation::Alter, Resource::Cluster)?;
    let request = IntegrityRequest::decode(field).ok_or(ErrorCode::InvalidRequest)?;
    let Context { node, peer, header, timer } = cx;
    match (node, request) {
        (Node::Broker(node), request) => {
            serve_as_broker(&Context { node, peer, header, timer }, request).await
        }
        (Node::Controller(node), IntegrityRequest::StartCheck { topic: None }) => {
            let rows = check_metadata_log(&node.quorum, &node.config).await;
            let node = node.config.node_id.0;
            Ok(IntegrityResponse::Check(CheckReport { node, is_done: true, rows, ..CheckReport::default() }))
        }
        (Node::Controller(_), _) => Err(ErrorCode::InvalidRequest.into()),
    }
}

async fn serve_as_broker(cx: &Context, request: IntegrityRequest) -> Result<IntegrityResponse, Refusal> {
    match request {
        IntegrityRequest::StartCheck { topic } => start_check(cx, topic).map(IntegrityResponse::Check),
        IntegrityRequest::PollCheck { id } => {
            cx.node.services.scrubber.checks.poll(id).map(IntegrityResponse::Check).ok_or_else(|| {
                let why = format!(
                    "the check has stopped: the node restarted, or was not polled for {ABANDONED_AFTER:?}"
                );
                Refusal(ErrorCode::ResourceNotFound, Some(why))
            })
        }
        IntegrityRequest::Loss { topic, partition, accept } => {
            loss(cx, topic, partition, accept).await.map(IntegrityResponse::Loss)
        }
        IntegrityRequest::ConfirmClock => {
            tracing::warn!(user = ?cx.peer.principal(), "a user confirms the system clock");
            Ok(IntegrityResponse::ClockConfirmed(cx.node.quorum.clock().confirm()))
        }
    }
}

fn start_check(cx: &Context, topic: Option<String>) -> Result<CheckReport, Refusal> {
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
        Refusal(ErrorCode::ThrottlingQuotaExceeded, Some(why))
    })
}

async fn loss(
    cx: &Context,
    topic: Uuid,
    partition: i32,
    accept: Option<LossConsent>,
) -> Result<Option<UnrepairedDamage>, Refusal> {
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
        return Err(Refusal(code, Some(why)));
    }
    let offsets: Vec<String> =
        consent.ranges.iter().map(|range| format!("{}-{}", range.start, range.end - 1)).collect();
    tracing::warn!(
        user = ?cx.peer.principal(),
        address = cx.peer.host(),
        client = ?cx.header.client_id.as_deref().unwrap_or_default(),
        force = consent.force,
        "accepted the loss of offsets {} of partition {}",
        offsets.join(", "),
        replica.partition_name(),
    );
    repairs.accept_loss(replica.id(), consent);
    Ok(Some(damage))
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
