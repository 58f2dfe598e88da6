//! The lines of the scenarios that are about share groups.
//!
//! `share-beat a member=a epoch=0 topics=t1` is a heartbeat. `share-task x` waits for work for the share coordinators,
//! and `share-done x failed=t1/0` reports its outcome.

use super::command::{GroupCommand, GroupReply};
use super::consumer_runner::{format_partition, format_partitions, or_tombstone, place, topic_id};
use super::runner::Args;
use crate::group::share::command::*;
use crate::group::share::records::*;
use crate::group::share::states::{ShareGroupStates, ShareGroupTopic};
use common::types::{ErrorCode, Offset, TopicPartition, Uuid};
use std::collections::BTreeMap;

/// `None` if the verb is unknown.
pub fn command(verb: &str, args: &Args<'_>, work: &[ShareStateWork]) -> Option<GroupCommand> {
    Some(match verb {
        "share-beat" => GroupCommand::ShareHeartbeat(heartbeat(args)),
        "describe-share" => GroupCommand::DescribeShareGroup(args.group()),
        "alter-share" => {
            let start_offsets = args.list("offsets").iter().map(|entry| start_offset(entry)).collect();
            GroupCommand::AlterShareOffsets(AlterShareOffsets { group: args.group(), start_offsets })
        }
        "forget-share" => {
            let topics = args.list("topics").iter().map(|topic| topic_id(topic)).collect();
            GroupCommand::DeleteShareOffsets(DeleteShareOffsets { group: args.group(), topics })
        }
        "share-task" => GroupCommand::AwaitShareWork,
        "share-done" => {
            let group = args.group();
            let work = work.iter().find(|work| work.group == group).expect("work for the group").clone();
            let failed = |at: String| (place(&at), ErrorCode::CoordinatorNotAvailable);
            let failed = args.list("failed").into_iter().map(failed).collect();
            GroupCommand::ShareWorkDone(ShareStateOutcome { work, failed })
        }
        _ => return None,
    })
}

fn heartbeat(args: &Args<'_>) -> ShareHeartbeat {
    let topics = args.optional("topics").map(|_| args.list("topics"));
    ShareHeartbeat {
        group: args.group(),
        member: args.text("member", ""),
        epoch: args.number("epoch", 0) as i32,
        rack: None,
        client_id: "c".to_owned(),
        client_host: "/10.0.0.1".to_owned(),
        topics: topics.map(|topics| topics.into_iter().filter(|topic| topic != "-").collect()),
    }
}

/// `t1/0:5`, or `t1/0:-` for none.
fn start_offset(entry: &str) -> (TopicPartition, Option<Offset>) {
    let (at, offset) = entry.split_once(':').unwrap();
    (place(at), offset.parse().ok())
}

pub fn format_change(group: &str, change: &ShareGroupChange) -> String {
    let text = match change {
        ShareGroupChange::Epoch(value) => {
            format!("epoch {}", or_tombstone(value, |value| value.epoch.to_string()))
        }
        ShareGroupChange::TargetEpoch(value) => {
            format!("target epoch {}", or_tombstone(value, i32::to_string))
        }
        ShareGroupChange::Member(id, value) => {
            let topics = |member: &ShareGroupMember| Vec::from_iter(member.topics.iter().cloned()).join("+");
            format!("member {id} {}", or_tombstone(value, |member| format!("topics={}", topics(member))))
        }
        ShareGroupChange::Target(id, value) => {
            format!("target {id} {}", or_tombstone(value, |target| format_partitions(target.iter())))
        }
        ShareGroupChange::Current(id, value) => {
            format!("current {id} {}", or_tombstone(value, format_assignment))
        }
        ShareGroupChange::States(value) => format!("states {}", or_tombstone(value, format_states)),
    };
    format!("log share {group} {text}")
}

fn format_assignment(current: &ShareMemberAssignment) -> String {
    let ShareMemberAssignment { epoch, previous_epoch, assigned } = current;
    format!("epoch={epoch} previous={previous_epoch} {}", format_partitions(assigned.iter()))
}

fn format_states(states: &ShareGroupStates) -> String {
    let topics = |topics: &BTreeMap<Uuid, ShareGroupTopic>| {
        let of_topic =
            |topic: &ShareGroupTopic| format!("{}:{:?}", topic.name, Vec::from_iter(&topic.partitions));
        topics.values().map(of_topic).collect::<Vec<_>>().join(" ")
    };
    let parts = [
        ("initializing", topics(&states.initializing)),
        ("initialized", topics(&states.initialized)),
        ("deleting", states.deleting.values().cloned().collect::<Vec<_>>().join(" ")),
    ];
    let parts = parts.into_iter().filter(|(_, topics)| !topics.is_empty());
    parts.map(|(name, topics)| format!("{name} {topics}")).collect::<Vec<_>>().join(", ")
}

pub fn format_reply(reply: GroupReply) -> String {
    match reply {
        GroupReply::ShareHeartbeat(Ok(accepted)) => {
            let assignment = accepted.assignment.map(|list| format!(" {}", format_partitions(list.iter())));
            let interval = accepted.interval.as_millis();
            format!("epoch={} interval={interval}{}", accepted.epoch, assignment.unwrap_or_default())
        }
        GroupReply::DescribeShareGroup(Ok(found)) => format_described(&found),
        GroupReply::DeleteShareOffsets(Ok(topics)) => {
            let topics = topics.iter().map(|topic| format!("t{}", topic.as_u128()));
            format!("deleted {}", topics.collect::<Vec<_>>().join(" "))
        }
        GroupReply::ShareHeartbeat(Err(error))
        | GroupReply::DescribeShareGroup(Err(error))
        | GroupReply::DeleteShareOffsets(Err(error)) => format!("{error:?}"),
        GroupReply::ShareWork(work) => work.iter().map(format_work).collect::<Vec<_>>().join(", "),
        other => panic!("{other:?} is not for a share group"),
    }
}

fn format_described(found: &ShareGroupDescription) -> String {
    let member = |member: &ShareMemberDescription| {
        format!(" {}@{} {}", member.id, member.epoch, format_partitions(member.assigned.iter()))
    };
    let members: String = found.members.iter().map(member).collect();
    format!("{} epoch={}/{}{members}", found.state, found.target_epoch, found.epoch)
}

fn format_work(work: &ShareStateWork) -> String {
    let start = |(at, start): (&TopicPartition, &Option<Offset>)| {
        let start = start.map(|start| format!(" from {start}")).unwrap_or_default();
        format!(" initialize {}{start}", format_partition(at))
    };
    let initialize: String = work.initialize.iter().map(start).collect();
    let delete: String = work.delete.iter().map(|at| format!(" delete {}", format_partition(at))).collect();
    let expired: String = work.expired.iter().map(|member| format!(" release {member}")).collect();
    format!("{} epoch={}{initialize}{delete}{expired}", work.group, work.state_epoch)
}
