//! Formats answers and changes.

use super::super::*;
use crate::change::*;
use crate::image::{BrokerRegistration, ConfigResource, PartitionImage};
use common::types::{BrokerId, PartitionEpoch, Uuid};

/// Distinguishes the ids of directories from those of topics.
const DIRECTORY: u128 = 0xd << 64;

pub(super) fn directory_id(number: u128) -> Uuid {
    Uuid::from_u128(DIRECTORY | number)
}

fn outcome<T>(outcome: &ItemResult<T>, show: impl Fn(&T) -> String) -> String {
    match outcome {
        Ok(value) => show(value),
        Err(refusal) => format!("{:?}: {}", refusal.code, refusal.message),
    }
}

/// Shortens long names, and shows empty ones as `""`.
fn name(name: &str) -> String {
    match name.len() {
        0 => "\"\"".into(),
        1..=40 => name.into(),
        long => format!("{}…({long})", &name[..5]),
    }
}

pub(super) fn created(answers: &[(String, ItemResult<CreatedTopic>)]) -> String {
    answers
        .iter()
        .map(|(topic, result)| format!("{}: {}\n", name(topic), outcome(result, created_topic)))
        .collect()
}

fn created_topic(topic: &CreatedTopic) -> String {
    format!(
        "#{} with {} partition(s) of {} replica(s)",
        topic.id.as_u128(),
        topic.partitions,
        topic.replication_factor
    )
}

pub(super) fn deleted(answers: &[DeletedTopic]) -> String {
    let line = |topic: &DeletedTopic| {
        let id = topic.id.map_or(String::new(), |id| format!(" #{}", id.as_u128()));
        let known = topic.name.as_deref().unwrap_or("?");
        format!("{known}{id}: {}\n", outcome(&topic.outcome, |()| "deleted".into()))
    };
    answers.iter().map(line).collect()
}

pub(super) fn reassigned(requested: &[Reassignment], answers: &[ItemResult<()>]) -> String {
    let line = |(requested, result): (&Reassignment, &ItemResult<()>)| {
        format!("{}/{}: {}\n", requested.topic, requested.partition, outcome(result, |()| "ok".into()))
    };
    requested.iter().zip(answers).map(line).collect()
}

pub(super) fn named(answers: &[(String, ItemResult<()>)]) -> String {
    answers
        .iter()
        .map(|(topic, result)| format!("{topic}: {}\n", outcome(result, |()| "ok".into())))
        .collect()
}

pub(super) fn configured(answers: &[(ConfigResource, ItemResult<()>)]) -> String {
    let line = |(on, result): &(ConfigResource, ItemResult<()>)| {
        format!("{}: {}\n", resource(on), outcome(result, |()| "ok".into()))
    };
    answers.iter().map(line).collect()
}

pub(super) fn updated(answer: &ItemResult<()>) -> String {
    outcome(answer, |()| "ok".into()) + "\n"
}

pub(super) fn altered(proposed: &[IsrProposal], answers: &[Result<PartitionEpoch, ErrorCode>]) -> String {
    let lines = proposed.iter().zip(answers).map(|(proposal, answer)| {
        let answer = match answer {
            Ok(epoch) => format!("in force as of partition epoch {epoch}"),
            Err(code) => format!("{code:?}"),
        };
        format!("#{}/{}: {answer}\n", proposal.topic.as_u128(), proposal.partition)
    });
    lines.collect()
}

pub(super) fn elected(answers: &[(String, i32, Result<(), ErrorCode>)]) -> String {
    let line = |(topic, index, result): &(String, i32, Result<(), ErrorCode>)| match result {
        Ok(()) => format!("{topic}/{index}: elected\n"),
        Err(code) => format!("{topic}/{index}: {code:?}\n"),
    };
    answers.iter().map(line).collect()
}

fn resource(resource: &ConfigResource) -> String {
    format!("{:?} {}", resource.kind, name(&resource.name)).to_lowercase()
}

pub(super) fn change(change: &Change, before: &MetadataImage, after: &MetadataImage) -> String {
    let topic = |id: &Uuid| {
        let found = after.topics.by_id(*id).or(before.topics.by_id(*id));
        found.map_or(format!("#{}", id.as_u128()), |topic| topic.name.clone())
    };
    let text = match change {
        Change::ClusterFormed(formed) => format!("cluster {}", formed.cluster_id),
        Change::ControllerElected(elected) => format!("controller {}", elected.node),
        Change::BrokerRegistered(new) => broker(new),
        Change::BrokerFencingChanged(change) => {
            let state = match (change.fenced, change.shutting_down) {
                (true, _) => "fenced",
                (false, true) => "shutting down",
                (false, false) => "unfenced",
            };
            format!("broker {} {state}", change.broker)
        }
        Change::BrokerUnregistered(gone) => format!("broker {} unregistered", gone.broker),
        Change::DirectoriesCordoned(cordoned) => {
            format!("broker {} cordons {} directories", cordoned.broker, cordoned.directories.len())
        }
        Change::LinksFailed(links) => {
            format!("broker {} cannot reach {}", links.broker, list(&links.unreachable))
        }
        Change::TopicCreated(new) => format!("topic {} #{}", name(&new.name), new.id.as_u128()),
        Change::PartitionChanged(new) => {
            format!("{}/{}", name(&topic(&new.topic)), partition(&new.partition))
        }
        Change::TopicDeleted(gone) => {
            format!("topic {} deleted, held by {}", topic(&gone.id), list(&gone.held_by))
        }
        Change::DeletionConfirmed(gone) => {
            format!("#{} is gone from broker {}", gone.id.as_u128(), gone.broker)
        }
        Change::ConfigSet(set) => format!("{}: {}={}", resource(&set.resource), set.key, name(&set.value)),
        Change::ConfigRemoved(gone) => format!("{}: {} removed", resource(&gone.resource), gone.key),
        Change::ProducerIdsAllocated(ids) => format!("next producer id {}", ids.next),
        Change::FeatureLevel(feature) => format!("feature {} {}", feature.name, feature.level),
        // The level is not shown, so that a new one changes only the scenario of features.
        Change::DraveVersion(_) if before.cluster_id.is_none() => {
            "changes of the initial drave.version".into()
        }
        Change::DraveVersion(raised) => format!("changes of drave.version {}", raised.level),
        Change::AclAdded(new) => acl(new),
        Change::AclActivated(new) => format!("{} activated", acl(new)),
        Change::AclRemoved(gone) => format!("{} removed", acl(gone)),
        Change::ScramUserSet(user) => format!("user {} {:?}", user.name, user.hash),
        Change::ScramUserRemoved(user) => format!("user {} {:?} removed", user.name, user.hash),
        Change::ClientQuotaSet(new) => format!("quota {:?} {:?} {}", new.entity, new.kind, new.rate),
        Change::ClientQuotaRemoved(gone) => format!("quota {:?} {:?} removed", gone.entity, gone.kind),
        Change::DelegationTokenSet(new) => {
            format!("token {} of {} until {}", new.id, new.owner, new.expires_at)
        }
        Change::DelegationTokenRemoved(gone) => format!("token {} removed", gone.id),
        Change::DeletionBegun(begun) => format!("topic {} deleted for now", topic(&begun.id)),
        Change::MirrorSet(_)
        | Change::TopicMirrorSet(_)
        | Change::PartitionMirrorSet(_)
        | Change::MirrorMemorySet(_) => {
            format!("{change:?}")
        }
        Change::BalancerChanged(state) => {
            let moves =
                state.moves.keys().map(|at| format!(", moving {}/{}", topic(&at.topic), at.partition));
            let details: String =
                moves.chain(state.draining.iter().map(|id| format!(", draining {id}"))).collect();
            format!("balancer {}{details}", if state.is_paused { "paused" } else { "running" })
        }
        Change::StoreLeaseChanged(_) => "store lease".into(),
        Change::BackupsChanged(_) => "backups".into(),
        Change::StoreTokenSet(token) => format!("store token of broker {}", token.broker),
        Change::TopicLoadSet(set) => format!("restore {:?}", set.load),
        Change::BackupsPaused(pauses) => format!("backups paused {:?}", pauses.0),
        Change::TableSet(table) => format!("table of {}, dropped {}", table.topic_name, table.is_dropped),
        Change::TableRemoved(_) => "table removed".into(),
        Change::RestoreNoted(restored) => {
            let (hold, brokers) = (restored.holds_deletions, restored.with_logs_in_use.iter().map(|id| id.0));
            format!("restored metadata: holds deletions {hold}, logs in use on {:?}", Vec::from_iter(brokers))
        }
        Change::TopicOriginSet(origin) => format!("restored offsets {:?}", origin.offsets),
        Change::UncleanElection(election) => format!("unclean election at {}", election.index),
        Change::CommitMissed(missed) => format!("missed commit of producer {}", missed.producer_id),
        Change::TopicRestored(restored) => format!("topic {} restored", topic(&restored.id)),
    };
    format!("+ {text}\n")
}

pub(super) fn acl(AclBinding { pattern, rule }: &AclBinding) -> String {
    let on = format!("{:?}:{:?}:{}", pattern.resource, pattern.kind, name(&pattern.name));
    format!("{:?} {} {:?} {on} from {}", rule.permission, rule.principal, rule.operation, rule.host)
}

pub(super) fn items(answers: &[ItemResult<()>]) -> String {
    let item = |answer: &ItemResult<()>| match answer {
        Ok(()) => "ok\n".to_owned(),
        Err(refusal) => format!("{:?}: {}\n", refusal.code, refusal.message),
    };
    answers.iter().map(item).collect()
}

pub(super) fn deleted_acls(answers: &[Vec<AclBinding>]) -> String {
    answers.iter().map(|acls| format!("{} deleted\n", acls.len())).collect()
}

pub(super) fn placed(answer: &Result<(), ErrorCode>) -> String {
    answer.map_or_else(|code| format!("{code:?}\n"), |()| "placed\n".into())
}

fn moves(new: &PartitionImage) -> String {
    let named = |name: &str, brokers: &[BrokerId]| match brokers {
        [] => String::new(),
        _ => format!(", {name} {}", list(brokers)),
    };
    let released: String =
        new.released.iter().map(|r| format!(" {}@{}", r.broker, directory(r.directory))).collect();
    let released = if released.is_empty() { released } else { format!(", released{released}") };
    let moving = named("adding", &new.adding) + &named("removing", &new.removing);
    moving + &released + &named("blank", &new.blank) + &named("restored", &new.recovery.restored)
}

fn broker(new: &BrokerRegistration) -> String {
    let rack = new.rack.as_ref().map_or(String::new(), |rack| format!(" in rack {rack}"));
    let directories: String = new.directories.iter().map(|id| format!(" {}", directory(*id))).collect();
    let failed: String = new.failed.iter().map(|id| format!(" {}", directory(*id))).collect();
    let failed = if failed.is_empty() { failed } else { format!(", failed{failed}") };
    let state = if new.fenced { "fenced" } else { "unfenced" };
    let state = if new.is_revoked() { "awaited" } else { state };
    format!("broker {}{rack} with{directories}{failed}, epoch {}, {state}", new.id, new.epoch)
}

fn directory(id: Uuid) -> String {
    format!("d{}", id.as_u128() & !DIRECTORY)
}

fn list(brokers: &[BrokerId]) -> String {
    match brokers {
        [] => "none".into(),
        _ => brokers.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(" "),
    }
}

fn partition(new: &PartitionImage) -> String {
    let on: String =
        new.replicas.iter().map(|r| format!(" {}@{}", r.broker, directory(r.directory))).collect();
    let leader = new.leader.map_or("none".into(), |id| id.to_string());
    let elr = if new.elr.is_empty() { String::new() } else { format!(", elr {}", list(&new.elr)) };
    let last = new.last_known_leader.map_or(String::new(), |id| format!(", last led by {id}"));
    let epochs = format!("{}.{}", new.leader_epoch, new.partition_epoch);
    let moves = moves(new);
    format!("{} on{on}{moves}, isr {}{elr}, leader {leader}{last}, epoch {epochs}", new.index, list(&new.isr))
}
