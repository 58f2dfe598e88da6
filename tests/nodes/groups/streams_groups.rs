//! Streams groups (KIP-1071), as members and administrators see them. Apache Kafka gives the same responses.

use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::process::{coordinated, poll};
use crate::support::sample::{blocks, section};
use crate::support::wire::{Wire, text};
use std::collections::BTreeSet;
use transport::messages::streams_group_heartbeat_request::{
    Endpoint, KeyValue, Subtopology, TopicInfo, Topology,
};
use transport::messages::*;

pub const GROUP: &str = "counter";

/// Requests of the member `a` and of an administrator, each with its result: an error code, or the data.
pub const STORY: &[(&str, &str)] = &[
    ("join", "0/0 0/1 1/0 1/1"),
    ("topics", "counter-counts of 2, counter-words of 2, lines of 2"),
    ("endpoints", "counter-words 0 1, lines 0 1"),
    ("describe", "Stable a"),
    ("list", "counter streams Stable streams"),
    ("change-topology", "error 42"),
    ("delete", "error 68"),
    ("leave", "epoch -1"),
    ("describe", "Empty"),
    ("delete", "error 0"),
    ("describe", "error 69"),
];

/// The member `a`.
pub struct Story {
    wire: Wire,
    /// The epoch of the member.
    pub epoch: i32,
    /// Set for a static member.
    pub instance: Option<&'static str>,
}

impl Story {
    /// `address` is that of the coordinator.
    pub fn at(address: &str) -> Story {
        Story { wire: Wire::connect(address), epoch: 0, instance: None }
    }

    /// Checks the result of each request.
    pub fn tell(&mut self, story: &[(&str, &str)]) {
        for (command, expected) in story {
            let result = match *command {
                "join" => self.join(),
                "topics" => self.topics(),
                "endpoints" => self.endpoints(),
                "describe" => self.describe(),
                "list" => self.list(),
                "change-topology" => error(self.beat(0, Some(topology("others"))).error_code),
                "leave" => format!("epoch {}", self.beat(-1, None).member_epoch),
                "delete" => self.delete(),
                _ => panic!("{command}"),
            };
            assert_eq!(result, *expected, "{command}");
        }
    }

    pub fn beat(&mut self, epoch: i32, topology: Option<Topology>) -> StreamsGroupHeartbeatResponse {
        let joins = epoch == 0;
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_member_id(text("a"))
            .with_instance_id(self.instance.map(text))
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(if joins { 60_000 } else { -1 })
            .with_topology(topology)
            .with_active_tasks(joins.then(Vec::new))
            .with_standby_tasks(joins.then(Vec::new))
            .with_warmup_tasks(joins.then(Vec::new))
            .with_process_id(joins.then(|| text("process")))
            .with_user_endpoint(joins.then(|| Endpoint::default().with_host(text("a.example")).with_port(80)))
            .with_client_tags(joins.then(Vec::new));
        coordinated(|| self.wire.call(0, &request), |response| response.error_code)
    }

    /// Joins, and sends heartbeats until the member has tasks.
    pub fn join(&mut self) -> String {
        let mut topology = Some(topology("lines"));
        let mut epoch = 0;
        let tasks = poll(|| {
            let response = self.beat(epoch, topology.take());
            assert_eq!(response.error_code, 0, "{response:?}");
            epoch = response.member_epoch;
            response.active_tasks.filter(|tasks| !tasks.is_empty())
        });
        self.epoch = epoch;
        let tasks = tasks.expect("an assignment");
        let ids = tasks.iter().flat_map(|tasks| {
            let id = tasks.subtopology_id.as_str();
            tasks.partitions.iter().map(move |partition| format!("{id}/{partition}"))
        });
        joined(ids.collect(), " ")
    }

    fn topics(&mut self) -> String {
        let response = self.wire.call(12, &MetadataRequest::default().with_topics(None));
        let topics = response.topics.iter().filter(|topic| !topic.is_internal);
        let name =
            |topic: &metadata_response::MetadataResponseTopic| topic.name.as_ref().unwrap().to_string();
        joined(topics.map(|topic| format!("{} of {}", name(topic), topic.partitions.len())).collect(), ", ")
    }

    fn endpoints(&mut self) -> String {
        let response = self.beat(self.epoch, None);
        let endpoints = response.partitions_by_user_endpoint.expect("the client does not know them");
        assert_eq!(endpoints[0].user_endpoint.host.as_str(), "a.example");
        let topics = endpoints.iter().flat_map(|endpoint| &endpoint.active_partitions).map(|topic| {
            let partitions: BTreeSet<String> = topic.partitions.iter().map(i32::to_string).collect();
            format!("{} {}", topic.topic.as_str(), joined(partitions, " "))
        });
        joined(topics.collect(), ", ")
    }

    fn describe(&mut self) -> String {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(GROUP))]);
        let mut response =
            coordinated(|| self.wire.call(0, &request), |response| response.groups[0].error_code);
        let group = response.groups.remove(0);
        if group.error_code != 0 {
            return error(group.error_code);
        }
        let members = group.members.iter().map(|member| member.member_id.to_string());
        [group.group_state.to_string()].into_iter().chain(members).collect::<Vec<_>>().join(" ")
    }

    fn list(&mut self) -> String {
        let request = ListGroupsRequest::default().with_types_filter(vec![text("streams")]);
        let response = coordinated(|| self.wire.call(5, &request), |response| response.error_code);
        let groups = response.groups.iter().map(|group| {
            let id = group.group_id.as_str();
            format!("{id} {} {} {}", group.protocol_type, group.group_state, group.group_type)
        });
        joined(groups.collect(), ", ")
    }

    fn delete(&mut self) -> String {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text(GROUP))]);
        let response = coordinated(|| self.wire.call(2, &request), |response| response.results[0].error_code);
        error(response.results[0].error_code)
    }
}

fn error(code: i16) -> String {
    format!("error {code}")
}

fn joined(parts: BTreeSet<String>, separator: &str) -> String {
    parts.into_iter().collect::<Vec<_>>().join(separator)
}

/// Splits the lines of a topic into words, and counts these.
pub fn topology(source: &str) -> Topology {
    let name = |name: &str| TopicName(text(name));
    let compacted = KeyValue::default().with_key(text("cleanup.policy")).with_value(text("compact"));
    let counts = TopicInfo::default().with_name(name("counter-counts")).with_topic_configs(vec![compacted]);
    let splits = Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(vec![name(source)])
        .with_repartition_sink_topics(vec![name("counter-words")]);
    let counter = Subtopology::default()
        .with_subtopology_id(text("1"))
        .with_repartition_source_topics(vec![TopicInfo::default().with_name(name("counter-words"))])
        .with_state_changelog_topics(vec![counts]);
    Topology::default().with_subtopologies(vec![splits, counter])
}

pub fn begin(address: &str) -> Story {
    let mut story = Story::at(address);
    story.wire.create_topic("lines", 2);
    story.wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text(GROUP)]));
    story
}

#[test]
fn an_application_gets_its_topics_and_tasks() {
    let broker = Broker::start(&[]);
    begin(&broker.address()).tell(STORY);
}

/// The member may use the topics, but nobody may create them.
#[test]
fn internal_topics_need_the_rights_of_the_user() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let mut story = begin(&broker.address());
    // Topics to describe, and the cluster to alter. A resource with an ACL is closed for everything else.
    let rights = [(2, "counter-words", 8), (2, "counter-counts", 8), (4, "kafka-cluster", 7)];
    let acls = rights.map(|(kind, name, operation)| {
        create_acls_request::AclCreation::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_resource_pattern_type(3)
            .with_principal(text("User:*"))
            .with_host(text("*"))
            .with_operation(operation)
            .with_permission_type(3)
    });
    let created = story.wire.call(3, &CreateAclsRequest::default().with_creations(acls.to_vec()));
    assert!(created.results.iter().all(|result| result.error_code == 0), "{created:?}");
    let response = story.beat(0, Some(topology("lines")));
    let missing = response.status.iter().flatten().find(|status| status.status_code == 3);
    let detail = &missing.expect("a status").status_detail;
    assert!(detail.contains("counter-words: ") && detail.contains("counter-counts: "), "{detail}");
    assert_eq!(story.topics(), "lines of 2");
}

#[test]
fn a_group_survives_a_crash_of_the_broker() {
    let mut broker = Broker::start(&[]);
    let mut story = begin(&broker.address());
    story.tell(&STORY[..1]);
    broker.kill9();
    broker.restart();
    story.wire = Wire::connect(&broker.address());
    // The member is still there, with its epoch and its tasks.
    let unchanged = story.beat(story.epoch, None);
    assert_eq!((unchanged.error_code, unchanged.member_epoch), (0, story.epoch));
    assert_eq!(unchanged.active_tasks, None);
    story.tell(&STORY[3..]);
}

#[test]
fn a_request_for_another_type_of_group_says_which_type_it_is() {
    let broker = Broker::start(&[]);
    let mut story = begin(&broker.address());
    story.tell(&STORY[..1]);
    let groups = || vec![GroupId(text(GROUP)), GroupId(text("other"))];
    let classic = story.wire.call(6, &DescribeGroupsRequest::default().with_groups(groups())).groups;
    let messages =
        Vec::from_iter(classic.iter().map(|group| (group.error_code, group.error_message.as_deref())));
    let expected =
        ["Group counter is not a classic group, but a streams group.", "Group other was not found."];
    assert_eq!(messages, expected.map(|message| (69, Some(message))));
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("b"))
        .with_subscribed_topic_names(Some(vec![TopicName(text("lines"))]));
    let refused = story.wire.call(1, &join).error_message;
    assert_eq!(refused.as_deref(), Some("Group counter is not a share group, but a streams group."));
}

#[test]
fn the_commands_show_an_application() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let mut story = begin(&broker.address());
    story.tell(&STORY[..1]);
    assert_eq!(user.drave("group list").ok(), "counter\tStable\t1\tstreams\n");
    let shown = user.drave("group show counter").ok();
    let topics: BTreeSet<&str> = shown.lines().filter_map(|line| line.split('\t').next()).collect();
    assert_eq!((topics, shown.lines().count()), (["counter-words", "lines"].into(), 4), "{shown}");
    let refused = user.drave("group seek counter --to start --topic lines --yes").failed();
    assert!(refused.contains("group counter has active members"), "{refused}");
    story.tell(&[("leave", "epoch -1")]);
    user.drave("group seek counter --to start --topic lines --yes").ok();
    let script = blocks(section(include_str!("../../../docs/use/groups.md"), "Streams groups"), "sh")[0];
    let deleted = shell(&user, &script.replace("localhost:9092", &broker.address()));
    let topics = "These internal topics were deleted: counter-counts, counter-words\n";
    assert!(deleted.ends_with(topics), "{deleted}");
    assert_eq!(user.drave("group list").ok(), "");
}
