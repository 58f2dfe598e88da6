//! The lines of the scenarios that are about groups of the consumer protocol.
//!
//! `topics t1:3 t2:1` replaces all topics. `beat a member=a epoch=0 topics=t1` is a heartbeat, a full one if the epoch
//! is 0. Partitions are written as `t1/0`.

use super::driver::Driver;
use super::runner::Args;
use crate::group::command::*;
use crate::group::consumer::JOIN_EPOCH;
use crate::group::consumer::records::*;
use common::types::{LeaderEpoch, PartitionEpoch, TopicPartition, Uuid, Wall};
use metadata::MetadataImage;
use metadata::change::{Change, PartitionChanged, PartitionImage, TopicCreated};
use std::sync::Arc;

impl Driver {
    /// Replaces all topics. The id of topic `t7` is 7.
    pub fn set_topics(&mut self, topics: &[&str]) {
        let mut changes = vec![];
        for topic in topics {
            let (name, count) = topic.split_once(':').unwrap();
            let id = topic_id(name);
            changes.push(Change::TopicCreated(TopicCreated { id, name: name.to_owned() }));
            let partitions = 0..count.parse().unwrap();
            changes.extend(partitions.map(|index| {
                Change::PartitionChanged(PartitionChanged { topic: id, partition: partition(index) })
            }));
        }
        let mut image = MetadataImage::default();
        image.apply_all(&changes).unwrap();
        let mut newest = self.image.lock();
        image.last_entry = newest.last_entry + 1;
        *newest = Arc::new(image);
    }
}

fn partition(index: i32) -> PartitionImage {
    PartitionImage {
        index,
        replicas: vec![],
        isr: vec![],
        elr: vec![],
        leader: None,
        last_known_leader: None,
        recovery: Default::default(),
        leader_epoch: LeaderEpoch(1),
        partition_epoch: PartitionEpoch(1),
        adding: vec![],
        removing: vec![],
        released: vec![],
        blank: vec![],
    }
}

pub fn topic_id(name: &str) -> Uuid {
    Uuid::from_u128(name.trim_start_matches('t').parse().unwrap())
}

pub fn place(text: &str) -> TopicPartition {
    let (topic, partition) = text.split_once('/').unwrap();
    TopicPartition { topic: topic_id(topic), partition: partition.parse().unwrap() }
}

pub fn heartbeat(args: &Args<'_>) -> ConsumerHeartbeat {
    let epoch = args.number("epoch", 0) as i32;
    let joins = epoch == JOIN_EPOCH;
    let regex = args.optional("regex");
    let matches = args.list("matches").into_iter().collect();
    let resolved = ResolvedRegex { topics: matches, version: 1, resolved_at: Wall::from_unix_ms(0) };
    let owned = args.list("owned");
    ConsumerHeartbeat {
        group: args.group(),
        member: args.text("member", ""),
        epoch,
        instance: args.optional("instance"),
        rack: None,
        client_id: "c".to_owned(),
        client_host: "/10.0.0.1".to_owned(),
        rebalance_timeout_ms: joins.then(|| args.number("rebalance", 60_000) as i32),
        topics: (joins || args.optional("topics").is_some())
            .then(|| args.list("topics").into_iter().filter(|topic| topic != "-").collect()),
        resolved: regex.as_ref().filter(|regex| !regex.is_empty()).map(|_| resolved),
        regex,
        assignor: args.optional("assignor"),
        owned: (joins || !owned.is_empty())
            .then(|| owned.iter().filter(|at| *at != "-").map(|at| place(at)).collect()),
    }
}

/// `regex=t.* matches=t1,t2`
pub fn resolved(args: &Args<'_>) -> RegexesResolved {
    let topics = args.list("matches").into_iter().collect();
    let resolved = ResolvedRegex { topics, version: 2, resolved_at: Wall::from_unix_ms(0) };
    RegexesResolved { group: args.group(), regexes: vec![(args.text("regex", ""), resolved)] }
}

pub fn format_change(group: &str, change: &ConsumerGroupChange) -> String {
    let text = match change {
        ConsumerGroupChange::Epoch(value) => {
            format!("epoch {}", or_tombstone(value, |value| value.epoch.to_string()))
        }
        ConsumerGroupChange::TargetEpoch(value) => {
            format!("target epoch {}", or_tombstone(value, i32::to_string))
        }
        ConsumerGroupChange::Member(id, value) => {
            format!("member {id} {}", or_tombstone(value, format_member))
        }
        ConsumerGroupChange::Target(id, value) => {
            format!("target {id} {}", or_tombstone(value, |target| format_partitions(target.iter())))
        }
        ConsumerGroupChange::Current(id, value) => {
            format!("current {id} {}", or_tombstone(value, format_current))
        }
        ConsumerGroupChange::Regex(regex, value) => {
            format!("regex {regex} {}", or_tombstone(value, |value| format!("{:?}", value.topics)))
        }
    };
    format!("log {group} {text}")
}

pub fn or_tombstone<T>(value: &Option<T>, format: impl Fn(&T) -> String) -> String {
    value.as_ref().map_or("tombstone".to_owned(), format)
}

fn format_member(member: &ConsumerMember) -> String {
    let topics: Vec<&str> = member.topics.iter().map(String::as_str).collect();
    let instance = member.instance.iter().map(|instance| format!(" instance={instance}"));
    let regex = Some(&member.regex).filter(|regex| !regex.is_empty()).map(|regex| format!(" regex={regex}"));
    let classic = member.classic.iter().map(|_| " classic".to_owned());
    let more: String = instance.chain(regex).chain(classic).collect();
    format!("topics={}{more}", topics.join("+"))
}

fn format_current(current: &CurrentAssignment) -> String {
    let since = |(at, epoch): (&TopicPartition, &i32)| format!("{}@{epoch}", format_partition(at));
    let list = |partitions: &PartitionEpochs| partitions.iter().map(since).collect::<Vec<_>>().join(" ");
    let revoking = if current.revoking.is_empty() {
        String::new()
    } else {
        format!(" revoking [{}]", list(&current.revoking))
    };
    let CurrentAssignment { epoch, previous_epoch, state, assigned, .. } = current;
    format!("epoch={epoch} previous={previous_epoch} {state:?} [{}]{revoking}", list(assigned))
}

pub fn format_partition(at: &TopicPartition) -> String {
    format!("t{}/{}", at.topic.as_u128(), at.partition)
}

pub fn format_partitions<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> String {
    format!("[{}]", partitions.map(format_partition).collect::<Vec<_>>().join(" "))
}

pub fn format_accepted(accepted: ConsumerHeartbeatAccepted) -> String {
    let assignment = accepted.assignment.map(|list| format!(" {}", format_partitions(list.iter())));
    let stale = accepted.stale_regexes.iter().map(|regex| format!(" stale={regex}"));
    let more: String = assignment.into_iter().chain(stale).collect();
    format!("epoch={}{more}", accepted.epoch)
}

pub fn format_described(found: ConsumerGroupDescription) -> String {
    let members: String = found.members.iter().map(format_described_member).collect();
    format!("{} epoch={}/{} {}{members}", found.state, found.target_epoch, found.epoch, found.assignor)
}

fn format_described_member(member: &ConsumerMemberDescription) -> String {
    let assigned = format_partitions(member.assigned.iter());
    let target = format_partitions(member.target.iter());
    format!(" {}@{} {assigned} target {target}", member.id, member.epoch)
}
