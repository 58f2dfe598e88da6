//! ShareFetch and ShareAcknowledge: the members of share groups take records, and acknowledge each of them (KIP-932).

mod acknowledge;
mod fetch;
pub(super) mod leases;

use super::audit::private_change;
use super::authorizer::Resource;
use super::context::Context;
use super::fetch::session::TopicKey;
use super::leaders::CurrentLeaders;
use super::local_topic::LocalTopic;
use super::redirection;
use common::audit::{AuditOutcome, PendingChange};
use common::types::{BrokerId, ErrorCode, LeaderEpoch, TopicPartition, Uuid};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::{MetadataImage, features};
use replication::partition::replica::Replica;
use serde_json::{Value, json};
use share::leader::{ConnectionSessions, MAX_PARTITIONS, SessionMember, ShareSession, WriteOutcome};
use share::{Acknowledgement, OffsetRange, Redrive, RedriveReply};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use transport::messages::GroupId;

/// The length of member ids in characters.
const MEMBER_ID_CHARS: RangeInclusive<usize> = 1..=36;

/// Checks that there are share groups, and that the client may read as a member of this one.
fn authorize_member<'a>(
    cx: &Context,
    group: Option<&'a GroupId>,
    member: Option<&'a StrBytes>,
) -> Result<SessionMember<'a>, ErrorCode> {
    if !features::has_share_groups(&cx.image()) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let group = group.map_or("", |group| group.as_str());
    let member = member.map_or("", |member| member.as_str());
    cx.authorize(Operation::Read, Resource::Group(group))?;
    if group.is_empty() || !MEMBER_ID_CHARS.contains(&member.chars().count()) {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(SessionMember { group, member })
}

fn readable_topic(cx: &Context, image: &MetadataImage, id: Uuid) -> Result<LocalTopic, ErrorCode> {
    Ok(LocalTopic::new(cx, cx.topic(image, &TopicKey::Id(id), Operation::Read)?))
}

fn connection_sessions(cx: &Context) -> Result<&ConnectionSessions, ErrorCode> {
    // A worker sends nothing to the leader while it runs its jobs.
    cx.peer.keep_open_while(|peer| peer.state().is_some_and(ConnectionSessions::has_locks));
    let sessions: &ConnectionSessions = cx.peer.state().ok_or(ErrorCode::UnknownServerError)?;
    sessions.set_client_software(cx.peer.software().unwrap_or_default().0);
    Ok(sessions)
}

fn continue_session(
    cx: &Context,
    member: SessionMember<'_>,
    epoch: i32,
) -> Result<Arc<ShareSession>, ErrorCode> {
    let leader = &cx.node.services.share_leader;
    let session = leader.continue_session(member, epoch)?;
    connection_sessions(cx)?.adopt(leader, &session);
    Ok(session)
}

/// The replica of a partition that this broker leads. An offline replica does not lead: the share consumer of Kafka 4.4
/// keeps its leader after KAFKA_STORAGE_ERROR, whatever the metadata says (KAFKA-20736).
fn led_replica(cx: &Context, topic: &LocalTopic, partition: i32) -> Result<Arc<Replica>, ErrorCode> {
    let led = topic.replica(cx, partition).and_then(|replica| {
        replica.check_leader(LeaderEpoch::NONE)?;
        redirection::check_read(cx, &replica)?;
        Ok(replica)
    });
    led.map_err(
        |code| if code == ErrorCode::KafkaStorageError { ErrorCode::NotLeaderOrFollower } else { code },
    )
}

/// The leader of a partition, for a response with this error. -1: unknown.
fn leader_hint(
    cx: &Context,
    image: &MetadataImage,
    leaders: &mut CurrentLeaders,
    at: TopicPartition,
    code: ErrorCode,
) -> Option<(BrokerId, LeaderEpoch)> {
    let unknown = (BrokerId::NONE, LeaderEpoch::NONE);
    let hint = || leaders.hint(cx, image, &TopicKey::Id(at.topic), at.partition).unwrap_or(unknown);
    (code == ErrorCode::NotLeaderOrFollower).then(hint)
}

/// The acknowledgements of a request, by partition.
#[derive(Default)]
struct PartitionAcknowledgements<'a>(BTreeMap<TopicPartition, Vec<Acknowledgement<'a>>>);

impl<'a> PartitionAcknowledgements<'a> {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds batches of first offset, last offset and types, if there are any. A request may name a partition several
    /// times, as librdkafka does with topics. Fails if there are more partitions than a session can have.
    fn add(
        &mut self,
        topic: Uuid,
        partition: i32,
        batches: impl ExactSizeIterator<Item = (i64, i64, &'a [i8])>,
    ) -> Result<(), ErrorCode> {
        if batches.len() == 0 {
            return Ok(());
        }
        let acknowledgement =
            |(first, last, types)| Acknowledgement { offsets: OffsetRange { first, last }, types };
        let known = self.0.entry(TopicPartition { topic, partition }).or_default();
        known.extend(batches.map(acknowledgement));
        if self.0.len() > MAX_PARTITIONS { Err(ErrorCode::InvalidRequest) } else { Ok(()) }
    }
}

/// Only a redrive has a reply.
type AcknowledgeOutcome = Result<Option<RedriveReply>, ErrorCode>;

/// Acknowledgements that have taken effect, but may not be written yet.
struct StagedAcknowledgements {
    writes: Vec<(TopicPartition, Result<Option<WriteOutcome>, ErrorCode>)>,
    redrives: BTreeMap<TopicPartition, PendingChange>,
}

/// Records in the audit log that a redrive begins, unless it only lists records.
fn begin_redrive(cx: &Context, group: &str, replica: &Replica, request: &Redrive) -> Option<PendingChange> {
    let (action, ranges) = match request {
        Redrive::Reopen(ranges) => ("redrive", ranges),
        Redrive::Discard(ranges) => ("discard", ranges),
        Redrive::List(_) => return None,
    };
    let offsets = Value::from_iter(ranges.iter().map(|range| json!([range.first, range.last])));
    let (topic, partition) = (replica.topic().to_string(), replica.id().partition);
    let details = json!({ "action": action, "topic": topic, "partition": partition, "offsets": offsets });
    Some(private_change(cx, "Redrive", Resource::Group(group).to_string(), details).begin())
}

/// The offsets of a request say nothing about its effect: only some of them may have failed records.
fn finish_redrive(mut change: PendingChange, outcome: &AcknowledgeOutcome) {
    let Ok(Some(RedriveReply::Counts(counts))) = outcome else {
        return change.finish(&AuditOutcome::of_result(outcome));
    };
    change.add_detail("records", counts.changed);
    change.finish(&match (counts.changed, counts.deleted) {
        (0, _) => AuditOutcome::failure("no record at these offsets awaits a redrive"),
        (_, 0) => AuditOutcome::Success,
        _ => AuditOutcome::Partial(Some("some of the records no longer exist".into())),
    });
}

impl StagedAcknowledgements {
    fn stage(
        cx: &Context,
        session: &ShareSession,
        acknowledgements: PartitionAcknowledgements<'_>,
        is_renewal: bool,
    ) -> StagedAcknowledgements {
        let image = cx.image();
        // The partitions are sorted, so each topic is looked up and authorized once.
        let mut current = None;
        let mut redrives = BTreeMap::new();
        let mut stage = |at: TopicPartition, acknowledgements: &[Acknowledgement<'_>]| {
            current.take_if(|(id, _)| *id != at.topic);
            let (_, topic) = current.get_or_insert_with(|| (at.topic, readable_topic(cx, &image, at.topic)));
            let replica = led_replica(cx, topic.as_ref().map_err(|code| *code)?, at.partition)?;
            if let Some(request) = Redrive::of(acknowledgements) {
                redrives
                    .extend(begin_redrive(cx, &session.group, &replica, &request).map(|change| (at, change)));
                let led = cx.node.services.share_leader.open_partition(session, replica)?;
                return led.redrive(request).map(Some);
            }
            // The member has no records of a partition that it has not fetched.
            let led = session.led(at).ok_or(ErrorCode::InvalidRecordState)?;
            led.acknowledge(session, acknowledgements, is_renewal)
        };
        let writes = acknowledgements.0.into_iter().map(|(at, all)| (at, stage(at, &all))).collect();
        StagedAcknowledgements { writes, redrives }
    }

    fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Waits until all are written, or have failed.
    async fn outcomes(mut self) -> Vec<(TopicPartition, AcknowledgeOutcome)> {
        let mut outcomes = Vec::with_capacity(self.writes.len());
        for (at, staged) in self.writes {
            let outcome = match staged {
                Ok(Some(written)) => written.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower)),
                Ok(None) => Ok(None),
                Err(code) => Err(code),
            };
            if let Some(change) = self.redrives.remove(&at) {
                finish_redrive(change, &outcome);
            }
            outcomes.push((at, outcome));
        }
        outcomes
    }
}
