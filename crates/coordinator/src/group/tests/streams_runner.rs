//! The lines of the scenarios that are about streams groups.
//!
//! `streams-beat a member=a epoch=0 process=p topology=t1+>t8;<t8+!t9` is a heartbeat of a member that joins. `;` is
//! between subtopologies. Each reads topics, writes repartition topics (`>`), reads them (`<`) and has changelogs
//! (`!`). `join` copartitions its inputs. Tasks are written as `0/1`, and those on standby as `~0/1`.
//! `state=0/1@50` reports an offset.

use super::command::{GroupCommand, GroupReply};
use super::consumer_runner::or_tombstone;
use super::runner::Args;
use crate::group::consumer::JOIN_EPOCH;
use crate::group::streams::command::*;
use crate::group::streams::records::*;
use crate::group::streams::reported::TaskOffsets;
use crate::group::streams::tasks::{Task, TaskRole, TaskSet};
use crate::group::streams::topology::*;
use std::collections::BTreeMap;
use std::sync::Arc;

/// `None` if the verb is unknown.
pub fn command(verb: &str, args: &Args<'_>) -> Option<GroupCommand> {
    Some(match verb {
        "streams-beat" => GroupCommand::StreamsHeartbeat(heartbeat(args)),
        "describe-streams" => GroupCommand::DescribeStreamsGroup(args.group()),
        _ => return None,
    })
}

fn heartbeat(args: &Args<'_>) -> StreamsHeartbeat {
    let epoch = args.number("epoch", 0) as i32;
    let joins = epoch == JOIN_EPOCH;
    let owned = args.list("owned");
    let endpoint = args.optional("endpoint").map(|host| UserEndpoint { host, port: 80 });
    StreamsHeartbeat {
        group: args.group(),
        member: args.text("member", ""),
        epoch,
        endpoint_epoch: args.number("endpoints", 0) as i32,
        client_id: "c".to_owned(),
        client_host: "/10.0.0.1".to_owned(),
        rebalance_timeout_ms: joins.then(|| args.number("rebalance", 60_000) as i32),
        topology: joins.then(|| StreamsTopology {
            epoch: args.number("topology-epoch", 0) as i32,
            subtopologies: subtopologies(&args.text("topology", "t1")),
        }),
        owned: (joins || !owned.is_empty())
            .then(|| owned.iter().filter(|task| *task != "-").map(|text| task(text)).collect()),
        process: joins.then(|| args.text("process", "p")),
        instance: args.optional("instance"),
        rack: args.optional("rack"),
        task_offsets: args.optional("state").map(|_| task_offsets(&args.list("state"))),
        endpoint,
        shuts_down: args.optional("shutdown").is_some(),
        ..StreamsHeartbeat::default()
    }
}

fn task_offsets(items: &[String]) -> TaskOffsets {
    let pairs = items.iter().filter_map(|item| item.split_once('@'));
    Arc::new(pairs.map(|(id, offset)| (task(id).id, offset.parse().unwrap())).collect())
}

pub fn subtopologies(text: &str) -> Vec<Subtopology> {
    let subtopology = |(number, topics): (usize, &str)| {
        let mut subtopology = Subtopology { id: number.to_string().into(), ..Subtopology::default() };
        for topic in topics.split('+') {
            let name = topic.trim_start_matches(['>', '<', '!']).to_owned();
            let internal = InternalTopic { name: name.clone(), ..InternalTopic::default() };
            match topic.as_bytes()[0] {
                b'>' => subtopology.repartition_sinks.push(name),
                b'<' => subtopology.repartition_sources.push(internal),
                b'!' => subtopology.changelogs.push(internal),
                b'j' => subtopology.copartition_groups.push(CopartitionGroup {
                    sources: (0..subtopology.sources.len() as i16).collect(),
                    source_regexes: vec![],
                    repartition_sources: (0..subtopology.repartition_sources.len() as i16).collect(),
                }),
                _ => subtopology.sources.push(name),
            }
        }
        subtopology
    };
    text.split(';').enumerate().map(subtopology).collect()
}

fn task(text: &str) -> Task {
    let role = if text.starts_with('~') { TaskRole::Standby } else { TaskRole::Active };
    let (subtopology, partition) = text.trim_start_matches('~').split_once('/').unwrap();
    Task::new(role, &subtopology.into(), partition.parse().unwrap())
}

fn format_task(task: &Task) -> String {
    let role = if task.role == TaskRole::Active { "" } else { "~" };
    format!("{role}{}/{}", task.id.subtopology, task.id.partition)
}

fn format_tasks<'a>(tasks: impl IntoIterator<Item = &'a Task>) -> String {
    format!("[{}]", tasks.into_iter().map(format_task).collect::<Vec<_>>().join(" "))
}

pub fn format_change(group: &str, change: &StreamsGroupChange) -> String {
    let text = match change {
        StreamsGroupChange::Epoch(value) => format!("epoch {}", or_tombstone(value, format_epoch)),
        StreamsGroupChange::TargetEpoch(value) => {
            format!("target epoch {}", or_tombstone(value, i32::to_string))
        }
        StreamsGroupChange::Member(id, value) => {
            format!("member {id} {}", or_tombstone(value, |member| format!("process={}", member.process)))
        }
        StreamsGroupChange::Target(id, value) => {
            format!("target {id} {}", or_tombstone(value, |target| format_tasks(target)))
        }
        StreamsGroupChange::Current(id, value) => {
            format!("current {id} {}", or_tombstone(value, format_current))
        }
        StreamsGroupChange::Topology(value) => {
            let count = |topology: &StreamsTopology| topology.subtopologies.len().to_string();
            format!("topology {}", or_tombstone(value, count))
        }
    };
    format!("log streams {group} {text}")
}

fn format_epoch(value: &StreamsGroupEpoch) -> String {
    let ready = if value.validated_topology.is_some() { " ready" } else { "" };
    format!("{}{ready}", value.epoch)
}

fn format_current(current: &CurrentTasks) -> String {
    let CurrentTasks { epoch, previous_epoch, state, assigned, revoking } = current;
    let revoking = if revoking.is_empty() {
        String::new()
    } else {
        format!(" revoking {}", format_tasks(revoking.keys()))
    };
    format!("epoch={epoch} previous={previous_epoch} {state:?} {}{revoking}", format_tasks(assigned.keys()))
}

/// `None` if the reply is not for a streams group.
pub fn format_reply(reply: &GroupReply) -> Option<String> {
    Some(match reply {
        GroupReply::StreamsHeartbeat(Ok(accepted)) => format_accepted(accepted),
        GroupReply::DescribeStreamsGroup(Ok(found)) => {
            let member = |member: &StreamsMemberDescription| {
                let (assigned, target) = (format_tasks(&member.assigned), format_tasks(&member.target));
                let offsets = member.reported.offsets.iter();
                let state = offsets
                    .map(|(id, offset)| format!(" state {}/{}@{offset}", id.subtopology, id.partition));
                let state: String = state.collect();
                format!(" {}@{} {assigned} target {target}{state}", member.id, member.epoch)
            };
            let members: String = found.members.iter().map(member).collect();
            format!("{} epoch={}/{}{members}", found.state, found.target_epoch, found.epoch)
        }
        GroupReply::StreamsHeartbeat(Err(error)) | GroupReply::DescribeStreamsGroup(Err(error)) => {
            format!("{error:?}")
        }
        _ => return None,
    })
}

fn format_accepted(accepted: &StreamsHeartbeatAccepted) -> String {
    let tasks = accepted.tasks.as_ref().map(|tasks: &TaskSet| format!(" {}", format_tasks(tasks)));
    let statuses = accepted.statuses.iter().map(|status| format!(" {:?}: {}", status.code, status.detail));
    let create = |topic: &InternalTopic| format!(" create {}:{}", topic.name, topic.partitions);
    let partitions = |topics: &BTreeMap<String, Vec<i32>>| format!("{topics:?}");
    let endpoints = accepted.endpoints.iter().flatten().map(|found| {
        let (active, standby) = (partitions(&found.active), partitions(&found.standby));
        let (epoch, host) = (accepted.endpoint_epoch, &found.endpoint.host);
        format!(" endpoints={epoch}: {host} {active} standby {standby}")
    });
    let more = statuses.chain(accepted.missing_topics.iter().map(create)).chain(endpoints);
    let more: String = tasks.into_iter().chain(more).collect();
    format!("epoch={} interval={}{more}", accepted.epoch, accepted.interval.as_millis())
}
