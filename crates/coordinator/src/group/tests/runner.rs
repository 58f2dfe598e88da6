//! The language of the scenarios: each line is a command with `key=value` arguments, followed by one line for each
//! record and each reply.

use super::command::{GroupCommand, GroupReply};
use super::consumer_runner;
use super::driver::TicketId;
use super::driver::{Driver, Outcome, config};
use super::share_runner;
use super::streams_runner;
use crate::codec::SchemaWrite;
use crate::group::command::*;
use crate::group::consumer::Assignor;
use crate::group::records::{GroupEvent, GroupMetadata};
use crate::group::share::command::ShareStateWork;
use bytes::{BufMut, Bytes, BytesMut};
use common::testing::START;
use common::types::{ErrorCode, LeaderEpoch, ProducerIdAndEpoch, Uuid};
use config::GroupMigration;
use metadata::MetadataImage;
use metadata::change::{Change, TopicCreated};
use metadata::image::TopicsImage;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

pub struct Runner {
    pub driver: Driver,
    callers: BTreeMap<TicketId, String>,
    assigned_ids: u32,
    /// The last work for the share coordinators.
    share_work: Vec<ShareStateWork>,
}

/// The `key=value` arguments of a command.
pub struct Args<'a>(HashMap<&'a str, &'a str>);

impl Default for Runner {
    fn default() -> Self {
        let driver = Driver::new(config());
        Runner { driver, callers: BTreeMap::new(), assigned_ids: 0, share_work: Vec::new() }
    }
}

impl Runner {
    pub fn run(&mut self, line: &str) -> Vec<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let args = Args(words.iter().filter_map(|word| word.split_once('=')).collect());
        let caller = words.get(1).copied().unwrap_or_default();
        match words[0] {
            "config" => self.configure(&args),
            "advance" => return self.advance(caller.parse().unwrap()),
            "refuse" => self.driver.refuse = 1,
            "restart" => self.driver.restart(),
            "clock" => self.driver.step_clock(caller.parse().unwrap()),
            "expiry-lag" => self.driver.set_expiry_lag(caller.parse().unwrap()),
            "group-config" => self.driver.set_group_config(args.group(), caller),
            "topics" => {
                let before = self.driver.image.lock().topics.clone();
                self.driver.set_topics(&words[1..]);
                let grown = self.driver.image.lock().topics.grown_since(&before);
                self.driver.machine.topics_grown(&grown);
            }
            verb => {
                let command =
                    self.command(verb, &args).unwrap_or_else(|| panic!("unknown command: {line:?}"));
                return self.send(caller, command);
            }
        }
        Vec::new()
    }

    fn configure(&mut self, args: &Args<'_>) {
        let mut config = config();
        config.classic.max_size = args.number("max-size", usize::MAX as i64) as usize;
        config.member_memory_max_bytes = args.number("memory-max", i64::MAX) as usize;
        config.consumer.max_size = args.number("max-size", i64::MAX) as usize;
        config.share.max_size = args.number("max-size", i64::MAX) as usize;
        config.streams.max_size = args.number("max-size", i64::MAX) as usize;
        config.streams.standby_replicas = args.number("standbys", 0) as i32;
        if let Some(name) = args.optional("assignor") {
            config.assignors = vec![Assignor::from_name(&name).unwrap()];
        }
        match &*args.text("migration", "bidirectional") {
            "disabled" => config.consumer.migration = GroupMigration::DISABLED,
            "upgrade" => config.consumer.migration.downgrade = false,
            _ => {}
        }
        config.classic.initial_rebalance_delay =
            Duration::from_millis(args.number("initial-delay", 3000) as u64);
        config.streams.initial_rebalance_delay_ms = args.number("initial-delay", 3000) as i32;
        config.offsets.metadata_max_bytes = args.number("metadata-max", 4096) as usize;
        config.offsets.retention.explicit = true;
        config.offsets.retention.time = Duration::from_millis(args.number("retention", 604_800_000) as u64);
        let log = std::mem::take(&mut self.driver.log);
        let image = self.driver.image.lock().clone();
        self.driver = Driver::new(config);
        self.driver.log = log;
        *self.driver.image.lock() = image;
        self.driver.restart();
    }

    fn send(&mut self, caller: &str, command: GroupCommand) -> Vec<String> {
        let (ticket, outcome) = self.driver.command(command);
        self.callers.insert(ticket, caller.to_owned());
        let mut lines = self.format(outcome);
        self.run_due_ticks(&mut lines);
        lines
    }

    /// Runs all ticks that are due now.
    fn run_due_ticks(&mut self, lines: &mut Vec<String>) {
        while self.driver.refuse == 0
            && let Some(outcome) = self.driver.tick()
        {
            lines.extend(self.format(outcome));
        }
    }

    fn advance(&mut self, millis: u64) -> Vec<String> {
        let until = self.driver.now.mono.plus(Duration::from_millis(millis));
        let mut lines = Vec::new();
        while self.driver.now.mono < until {
            self.driver.advance(until);
            let first = lines.len();
            while let Some(outcome) = self.driver.tick() {
                lines.extend(self.format(outcome));
            }
            let at = self.driver.now.mono.since(START.mono).as_millis();
            lines[first..].iter_mut().for_each(|line| line.insert_str(0, &format!("[{at}] ")));
        }
        lines
    }

    fn format(&mut self, outcome: Outcome) -> Vec<String> {
        let mut lines: Vec<String> = outcome.events.iter().map(format_event).collect();
        if outcome.refused {
            lines.push("log refused".to_owned());
        }
        for (ticket, reply) in outcome.replies {
            let caller = self.callers.remove(&ticket).unwrap_or_else(|| "?".to_owned());
            if let Some(GroupReply::ShareWork(work)) = &reply {
                self.share_work.clone_from(work);
            }
            lines.push(format!("{caller}: {}", reply.map_or("failed".to_owned(), format_reply)));
        }
        lines
    }

    fn command(&mut self, verb: &str, args: &Args<'_>) -> Option<GroupCommand> {
        Some(match verb {
            "join" => self.join(args),
            "sync" => GroupCommand::Sync(args.sync()),
            "heartbeat" => GroupCommand::Heartbeat(Heartbeat {
                group: args.group(),
                member: args.text("member", ""),
                instance: args.optional("instance"),
                generation: args.number("gen", -1) as i32,
            }),
            "leave" => GroupCommand::Leave(LeaveGroup { group: args.group(), members: args.leaving() }),
            "commit" => GroupCommand::CommitOffsets(args.commit()),
            "commit-in-transaction" => {
                let producer = ProducerIdAndEpoch { id: 1, epoch: 0 };
                let transaction = TransactionalCommit { producer, guard: None, connected_at: None };
                GroupCommand::CommitInTransaction(args.commit(), transaction)
            }
            "fetch" => GroupCommand::FetchOffsets(FetchOffsets {
                group: args.group(),
                member: args.optional("member").map(|member| (member, args.number("epoch", -1) as i32)),
                topics: args.optional("offsets").map(|list| topics(&list)),
                require_stable: false,
            }),
            "delete-offsets" => GroupCommand::DeleteOffsets(DeleteOffsets {
                group: args.group(),
                topics: topics(&args.text("offsets", "")),
            }),
            "describe" => GroupCommand::Describe(args.group()),
            "list" => {
                GroupCommand::List(ListGroups { states: args.list("states"), types: args.list("types") })
            }
            "describe-consumers" => GroupCommand::DescribeConsumerGroup(args.group()),
            "beat" => GroupCommand::ConsumerHeartbeat(consumer_runner::heartbeat(args)),
            "resolved" => GroupCommand::RegexesResolved(consumer_runner::resolved(args)),
            "summarize" => GroupCommand::Summarize,
            "delete" => GroupCommand::DeleteGroup(args.group()),
            "topics-deleted" => GroupCommand::TopicsDeleted(TopicsDeleted { topics: args.topics_with_ids() }),
            "topics-exist" => GroupCommand::ReconcileTopics(topics_image(args.topics_with_ids())),
            _ => {
                let streams = streams_runner::command(verb, args);
                return streams.or_else(|| share_runner::command(verb, args, &self.share_work));
            }
        })
    }

    fn join(&mut self, args: &Args<'_>) -> GroupCommand {
        let version = args.number("v", 4);
        let client_id = args.text("client", "c");
        let instance = args.optional("instance");
        let member = args.text("member", "");
        let mut new_member = String::new();
        if member.is_empty() {
            self.assigned_ids += 1;
            new_member = format!("{}-{}", instance.as_ref().unwrap_or(&client_id), self.assigned_ids);
        }
        let join = JoinGroup {
            group: args.group(),
            member,
            instance,
            client_id,
            client_host: "/10.0.0.1".to_owned(),
            session_timeout: Duration::from_millis(args.number("session", 10_000) as u64),
            rebalance_timeout: Duration::from_millis(args.number("rebalance", 60_000) as u64),
            protocol_type: args.text("type", "consumer"),
            protocols: args.protocols(),
            needs_member_id: version >= 4,
            can_skip_assignment: version >= 9,
            reason: None,
        };
        GroupCommand::Join(join, new_member)
    }
}

impl Args<'_> {
    pub fn optional(&self, key: &str) -> Option<String> {
        self.0.get(key).map(|text| (*text).to_owned())
    }

    pub fn text(&self, key: &str, default: &str) -> String {
        self.optional(key).unwrap_or_else(|| default.to_owned())
    }

    pub fn number(&self, key: &str, default: i64) -> i64 {
        self.0.get(key).map_or(default, |text| text.parse().unwrap())
    }

    pub fn list(&self, key: &str) -> Vec<String> {
        self.optional(key).map(|list| list.split(',').map(str::to_owned).collect()).unwrap_or_default()
    }

    fn topics_with_ids(&self) -> Vec<(String, Uuid)> {
        self.list("names").iter().map(|name| topic_with_id(name)).collect()
    }

    pub fn group(&self) -> String {
        self.text("group", "g")
    }

    /// `range:t1+t2,sticky:t1`: protocols, each with the subscribed topics. `raw` stands for metadata in another
    /// format. `more-protocols=9` adds nine protocols. `owned=t1/0,t1/1` has the partitions that the client reads.
    fn protocols(&self) -> Vec<(String, Bytes)> {
        let more = (0..self.number("more-protocols", 0)).map(|at| (format!("p{at}"), Bytes::new()));
        let list = self.text("protocols", "range:t1");
        let entries = list.split(',').filter(|entry| !entry.is_empty());
        entries
            .map(|entry| {
                let (name, topics) = entry.split_once(':').unwrap_or((entry, ""));
                (name.to_owned(), subscription(topics, self.optional("owned")))
            })
            .chain(more)
            .collect()
    }

    fn sync(&self) -> SyncGroup {
        let assignments = self.list("assign").into_iter().map(|entry| {
            let (member, assigned) = entry.split_once(':').unwrap();
            (member.to_owned(), assignment(assigned))
        });
        SyncGroup {
            group: self.group(),
            member: self.text("member", ""),
            instance: self.optional("instance"),
            generation: self.number("gen", 1) as i32,
            protocol_type: self.optional("type"),
            protocol: self.optional("protocol"),
            assignments: assignments.collect(),
        }
    }

    /// `members=m1,m2@instance,@instance`
    fn leaving(&self) -> Vec<LeavingMember> {
        let leaving = |entry: String| {
            let (member, instance) = entry.split_once('@').map_or((&entry[..], None), |(m, i)| (m, Some(i)));
            LeavingMember { member: member.to_owned(), instance: instance.map(str::to_owned), reason: None }
        };
        self.list("members").into_iter().map(leaving).collect()
    }

    /// `offsets=topic/partition:offset:metadata,…`
    fn commit(&self) -> CommitOffsets {
        CommitOffsets {
            group: self.group(),
            member: self.text("member", ""),
            instance: self.optional("instance"),
            generation: self.number("gen", -1) as i32,
            knows_member_epoch: self.number("v", 8) >= 9,
            retention: self.optional("retention").map(|ms| Duration::from_millis(ms.parse().unwrap())),
            topics: self.list("offsets").iter().map(|entry| self.commit_topic(entry)).collect(),
        }
    }

    fn commit_topic(&self, entry: &str) -> CommitTopic {
        let (at, value) = entry.split_once(':').unwrap();
        let (name, partition) = at.split_once('/').unwrap();
        let (offset, metadata) = value.split_once(':').map_or((value, None), |(o, m)| (o, Some(m)));
        let partition = CommitPartition {
            partition: partition.parse().unwrap(),
            offset: offset.parse().unwrap(),
            leader_epoch: LeaderEpoch(self.number("epoch", -1) as i32),
            metadata: metadata.map(str::to_owned),
        };
        let (name, id) = topic_with_id(name);
        CommitTopic { name, id, partitions: vec![partition] }
    }
}

/// `t1#7`: the name of a topic and, where it matters, its id.
fn topic_with_id(topic: &str) -> (String, Uuid) {
    let (name, id) = topic.split_once('#').unwrap_or((topic, "0"));
    (name.to_owned(), Uuid::from_u128(id.parse().unwrap()))
}

fn topics_image(topics: Vec<(String, Uuid)>) -> TopicsImage {
    let created = topics.into_iter().map(|(name, id)| Change::TopicCreated(TopicCreated { id, name }));
    let mut image = MetadataImage::default();
    image.apply_all(&created.collect::<Vec<_>>()).unwrap();
    image.topics
}

/// `t1/0,t2/1`
fn topics(list: &str) -> Vec<(String, Vec<i32>)> {
    let entries = list.split(',').filter(|entry| !entry.is_empty());
    entries
        .map(|entry| {
            let (name, partition) = entry.split_once('/').unwrap();
            (name.to_owned(), vec![partition.parse().unwrap()])
        })
        .collect()
}

fn subscription(names: &str, owned: Option<String>) -> Bytes {
    if names == "raw" {
        return Bytes::from_static(b"raw");
    }
    let names: Vec<&str> = names.split('+').filter(|name| !name.is_empty()).collect();
    let mut out = BytesMut::new();
    out.put_i16(owned.is_some().into());
    out.put_i32(names.len() as i32);
    names.iter().for_each(|name| out.string(name));
    out.put_i32(-1);
    if let Some(owned) = owned {
        // An assignment has the same list between its version and its user data.
        let encoded = assignment(&owned);
        out.put_slice(&encoded[2..encoded.len() - 4]);
    }
    out.freeze()
}

/// `t1/0+t1/1` is encoded as by a consumer. Any other text stands for itself.
fn assignment(text: &str) -> Bytes {
    if text.contains('/') {
        crate::group::subscription::assignment(0, topics(&text.replace('+', ",")))
    } else {
        Bytes::copy_from_slice(text.as_bytes())
    }
}

fn format_event(event: &GroupEvent) -> String {
    match event {
        GroupEvent::Group { group, value: None } => format!("log group {group} tombstone"),
        GroupEvent::Group { group, value: Some(value) } => {
            format!("log group {group} {}", format_group(value))
        }
        GroupEvent::Offset { key, value } => {
            let value = value.as_ref().map_or("tombstone".to_owned(), |value| value.offset.to_string());
            format!("log offset {} {}/{} {value}", key.group, key.topic, key.partition)
        }
        GroupEvent::PendingOffset { key, value, .. } => {
            format!("log pending offset {} {}/{} {}", key.group, key.topic, key.partition, value.offset)
        }
        GroupEvent::Consumer { group, change } => consumer_runner::format_change(group, change),
        GroupEvent::Share { group, change } => share_runner::format_change(group, change),
        GroupEvent::Streams { group, change } => streams_runner::format_change(group, change),
        other => format!("log {other:?}"),
    }
}

fn format_group(value: &GroupMetadata) -> String {
    let members = value.members.iter().map(|member| format!("{}={:?}", member.member, member.assignment));
    let members: Vec<String> = members.collect();
    format!(
        "gen={} type={} protocol={} leader={} [{}]",
        value.generation,
        value.protocol_type,
        value.protocol.as_deref().unwrap_or("-"),
        value.leader.as_deref().unwrap_or("-"),
        members.join(" ")
    )
}

fn format_error(error: &ErrorCode) -> String {
    format!("{error:?}")
}

fn format_reply(reply: GroupReply) -> String {
    match reply {
        GroupReply::Join(Ok(joined)) => format_joined(&joined),
        GroupReply::Join(Err(refused)) => {
            format!("{} {}", format_error(&refused.error), refused.member).trim_end().to_owned()
        }
        GroupReply::Sync(Ok(synced)) => format!("assigned {:?}", synced.assignment),
        GroupReply::Sync(Err(error)) => format_error(&error),
        GroupReply::Heartbeat(outcome) => {
            outcome.map_or_else(|error| format_error(&error), |()| "ok".to_owned())
        }
        GroupReply::DeleteGroup(outcome) => {
            outcome.map_or_else(|error| format_error(&error), |()| "ok".to_owned())
        }
        GroupReply::Leave(outcome) => {
            outcome.map_or_else(|error| format_error(&error), |left| format_left(&left))
        }
        GroupReply::Topics(outcome) => {
            outcome.map_or_else(|error| format_error(&error), |topics| format_topics(&topics))
        }
        GroupReply::Fetch(outcome) => {
            outcome.map_or_else(|error| format_error(&error), |topics| format_fetched(&topics))
        }
        GroupReply::Describe(outcome) => {
            outcome.map_or_else(|error| format_error(&error), |found| format_described(&found))
        }
        GroupReply::List(groups) => format_listed(groups),
        GroupReply::Summaries(groups) => format_summaries(groups),
        GroupReply::ConsumerHeartbeat(outcome) => {
            outcome.map_or_else(|error| format_error(&error), consumer_runner::format_accepted)
        }
        GroupReply::DescribeConsumerGroup(outcome) => {
            outcome.map_or_else(|error| format_error(&error), consumer_runner::format_described)
        }
        GroupReply::Done => "done".to_owned(),
        other => streams_runner::format_reply(&other).unwrap_or_else(|| share_runner::format_reply(other)),
    }
}

fn format_summaries(mut groups: Vec<GroupSummary>) -> String {
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let format_offset =
        |offset: &SummarizedOffset| format!(" {}/{}={}", offset.topic, offset.partition, offset.offset);
    let format_summary = |summary: GroupSummary| {
        let offsets: String = summary.offsets.iter().map(format_offset).collect();
        format!("{} {} members={}{offsets}", summary.group, summary.state, summary.members)
    };
    groups.into_iter().map(format_summary).collect::<Vec<_>>().join(", ")
}

fn format_joined(joined: &JoinedGroup) -> String {
    let members: Vec<&str> = joined.members.iter().map(|member| member.member.as_str()).collect();
    format!(
        "joined {} gen={} protocol={} leader={} [{}]{}",
        joined.member,
        joined.generation,
        joined.protocol.as_deref().unwrap_or("-"),
        joined.leader,
        members.join(" "),
        if joined.skip_assignment { " skip" } else { "" }
    )
}

fn error_or_ok(error: &Option<ErrorCode>) -> String {
    error.as_ref().map_or("ok".to_owned(), format_error)
}

fn format_left(left: &[LeaveResult]) -> String {
    let format_member = |left: &LeaveResult| {
        let instance = left.instance.as_ref().map(|instance| format!("@{instance}")).unwrap_or_default();
        format!("{}{instance} {}", left.member, error_or_ok(&left.error))
    };
    left.iter().map(format_member).collect::<Vec<_>>().join(", ")
}

fn format_topics(topics: &[TopicResult]) -> String {
    let partition =
        |name: &str, (at, error): &(i32, Option<ErrorCode>)| format!("{name}/{at} {}", error_or_ok(error));
    let format_topic = |topic: &TopicResult| {
        topic.partitions.iter().map(|outcome| partition(&topic.name, outcome)).collect::<Vec<_>>().join(", ")
    };
    topics.iter().map(format_topic).collect::<Vec<_>>().join(", ")
}

fn format_fetched(topics: &[FetchedTopic]) -> String {
    let mut lines = Vec::new();
    for topic in topics {
        for found in &topic.partitions {
            let error = found.error.as_ref().map(|error| format!(" {error:?}")).unwrap_or_default();
            lines.push(format!(
                "{}/{} {} epoch={} {:?}{error}",
                topic.name, found.partition, found.offset, found.leader_epoch, found.metadata
            ));
        }
    }
    if lines.is_empty() { "nothing".to_owned() } else { lines.join(", ") }
}

fn format_described(found: &GroupDescription) -> String {
    let format_member = |member: &MemberDescription| {
        let instance = member.instance.as_ref().map(|instance| format!("@{instance}")).unwrap_or_default();
        format!("{}{instance} metadata={}B {:?}", member.member, member.metadata.len(), member.assignment)
    };
    let members: Vec<String> = found.members.iter().map(format_member).collect();
    format!(
        "{} type={:?} protocol={:?} [{}]",
        found.state,
        found.protocol_type,
        found.protocol,
        members.join(" ")
    )
}

fn format_listed(mut groups: Vec<ListedGroup>) -> String {
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let format_listed_group = |group: &ListedGroup| {
        format!("{} {} {:?} {}", group.group, group.state, group.protocol_type, group.kind)
    };
    groups.iter().map(format_listed_group).collect::<Vec<_>>().join(", ")
}
