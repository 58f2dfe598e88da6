//! Groups of the consumer protocol (KIP-848), as clients and tools see them. Apache Kafka gives the same responses.

use crate::fixtures::admin::coordinator;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::kafka::tool;
use crate::support::process::coordinated;
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::*;
use std::collections::BTreeMap;
use uuid::Uuid;

const TOPIC: &str = "orders";
/// More than the number of partitions that one member keeps.
const PARTITIONS: i32 = 4;
/// Kafka computes at once, as Drave does, not only every second.
pub const AT_ONCE: (&str, &str) = ("group.consumer.assignment.interval.ms", "0");

/// A heartbeat, and the result: an error code, or the epoch and the number of assigned partitions if the response has
/// them.
///
/// Epoch 0 joins with all required fields. `reports` names the partitions of the last response.
const STORY: &[(&str, &str)] = &[
    ("a 0", "epoch 2, 4 partitions"),
    ("a 2", "epoch 2"),
    ("a 2 reports", "epoch 2"),
    // The second member waits until the first has revoked half of the partitions.
    ("b 0", "epoch 3, 0 partitions"),
    ("b 3", "epoch 3"),
    ("a 2", "epoch 2, 2 partitions"),
    ("a 2", "epoch 2"),
    ("b 3", "epoch 3"),
    ("a 2 reports", "epoch 3"),
    ("b 3", "epoch 3, 2 partitions"),
    ("a 3 reports", "epoch 3"),
    // The previous epoch is valid only with partitions.
    ("a 2", "error 110"),
    ("a 2 reports", "epoch 3"),
    ("a 9", "error 110"),
    ("x 3", "error 25"),
    ("x 3 group=none", "error 69"),
    ("x -1", "error 25"),
    // Malformed requests.
    ("- 0", "error 42"),
    ("x 0 timeout=-1", "error 42"),
    ("x 0 reports-null", "error 42"),
    ("x -2", "error 42"),
    ("x -3", "error 42"),
    ("x 0 instance=", "error 42"),
    ("x 0 assignor=other", "error 112"),
    ("x 0 regex=(?=a)", "error 128"),
    // Static members.
    ("c 0 instance=i group=static", "epoch 2, 4 partitions"),
    ("d 0 instance=i group=static", "error 111"),
    ("d 2 instance=i group=static", "error 82"),
    ("c -2 instance=i group=static", "epoch -2"),
    ("d 0 instance=i group=static", "epoch 2, 4 partitions"),
    ("c 2 instance=i group=static", "error 82"),
    ("d -1 instance=i group=static", "epoch -1"),
    // The others take over the partitions of a member that leaves.
    ("a -1", "epoch -1"),
    ("b 3", "epoch 4, 4 partitions"),
];

struct Story {
    wire: Wire,
    topic: Uuid,
    /// The last assignment of each member.
    assigned: BTreeMap<String, Vec<i32>>,
}

impl Story {
    fn begin(address: &str) -> Story {
        let mut wire = Wire::connect(address);
        let topic = wire.create_topic(TOPIC, PARTITIONS);
        for group in ["g", "static", "none"] {
            wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text(group)]));
        }
        Story { wire, topic, assigned: BTreeMap::new() }
    }

    fn beat(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let value = |key: &str| words.iter().find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
        let member = words[0].trim_matches('-');
        let epoch = words[1].parse().unwrap();
        let owned = match (epoch, words.get(2)) {
            (0, Some(&"reports-null")) => None,
            (0, _) => Some(vec![]),
            (_, Some(&"reports")) => Some(self.assigned.get(member).cloned().unwrap_or_default()),
            _ => None,
        };
        let joins = epoch == 0;
        let timeout = value("timeout").map_or(60_000, |timeout| timeout.parse().unwrap());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(value("group").unwrap_or("g"))))
            .with_member_id(text(member))
            .with_member_epoch(epoch)
            .with_instance_id(value("instance").map(text))
            .with_rebalance_timeout_ms(if joins { timeout } else { -1 })
            .with_subscribed_topic_names(joins.then(|| vec![TopicName(text(TOPIC))]))
            .with_subscribed_topic_regex(value("regex").map(text))
            .with_server_assignor(value("assignor").map(text))
            .with_topic_partitions(owned.map(|partitions| topic_partitions(self.topic, partitions)));
        let answer = coordinated(|| self.wire.call(1, &request), |answer| answer.error_code);
        if answer.error_code != 0 {
            return format!("error {}", answer.error_code);
        }
        let Some(assignment) = answer.assignment else { return format!("epoch {}", answer.member_epoch) };
        let partitions: Vec<i32> =
            assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
        let count = partitions.len();
        self.assigned.insert(member.to_owned(), partitions);
        format!("epoch {}, {count} partitions", answer.member_epoch)
    }

    /// How tools see the group after the story.
    fn described(&mut self) -> Vec<String> {
        let group = || vec![GroupId(text("g"))];
        let describe = ConsumerGroupDescribeRequest::default().with_group_ids(group());
        let found = self.wire.call(1, &describe).groups.remove(0);
        let member = &found.members[0];
        let classic =
            self.wire.call(6, &DescribeGroupsRequest::default().with_groups(group())).groups.remove(0);
        let older =
            self.wire.call(5, &DescribeGroupsRequest::default().with_groups(group())).groups.remove(0);
        let list = ListGroupsRequest::default().with_types_filter(vec![text("consumer")]);
        let listed = coordinated(|| self.wire.call(5, &list), |answer| answer.error_code);
        let mut listed: Vec<String> = listed
            .groups
            .iter()
            .map(|group| {
                format!(
                    "{} {} {} {}",
                    *group.group_id, group.protocol_type, group.group_state, group.group_type
                )
            })
            .collect();
        listed.sort();
        vec![
            format!(
                "{} {}/{} {}",
                found.group_state, found.assignment_epoch, found.group_epoch, found.assignor_name
            ),
            format!(
                "{} {} {:?} {:?} {:?}",
                member.member_id,
                member.member_epoch,
                member.instance_id,
                member.subscribed_topic_regex,
                member.member_type
            ),
            format!(
                "{} {}",
                member.assignment.topic_partitions.len(),
                member.target_assignment == member.assignment
            ),
            format!("{} {}", classic.error_code, classic.group_state),
            format!("{} {}", older.error_code, older.group_state),
            listed.join(", "),
        ]
    }
}

/// A topic without partitions is omitted.
fn topic_partitions(topic: Uuid, partitions: Vec<i32>) -> Vec<TopicPartitions> {
    if partitions.is_empty() {
        vec![]
    } else {
        vec![TopicPartitions::default().with_topic_id(topic).with_partitions(partitions)]
    }
}

pub fn tell(address: &str) {
    let mut story = Story::begin(address);
    for (line, expected) in STORY {
        assert_eq!(story.beat(line), *expected, "{line}");
    }
    let described = [
        "Stable 4/4 uniform",
        "b 4 None Some(\"\") 1",
        "1 true",
        "69 Dead",
        "0 Dead",
        "g consumer Stable consumer, static consumer Empty consumer",
    ];
    assert_eq!(story.described(), described);
    let unnamed = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(""))]);
    assert_eq!(story.wire.call(1, &unnamed).groups[0].error_code, 24, "INVALID_GROUP_ID");
}

#[test]
fn a_group_moves_through_its_epochs() {
    tell(&Broker::start(&[AT_ONCE]).address());
}

#[test]
fn a_missing_group_is_told_from_one_of_another_type() {
    let broker = Broker::start(&[("offsets.topic.num.partitions", "1")]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic(TOPIC, 1);
    User::of(&broker.address()).drave("group seek classic --topic orders --to start --yes").ok();
    let names = ["missing", "classic"].map(|name| GroupId(text(name)));
    let groups = wire.call(1, &ConsumerGroupDescribeRequest::default().with_group_ids(names.into())).groups;
    let errors =
        Vec::from_iter(groups.iter().map(|group| (group.error_code, group.error_message.as_deref())));
    let messages =
        ["Group missing was not found.", "Group classic is not a consumer group, but a classic group."];
    assert_eq!(errors, messages.map(|message| (69, Some(message))), "GROUP_ID_NOT_FOUND");
}

/// The members keep their partitions and epochs, and the next coordinator continues a revocation that has begun.
#[test]
fn members_keep_their_partitions_when_the_coordinator_fails() {
    let mut cluster = Cluster::start(3, &[("offsets.topic.num.partitions", "1")]);
    let dies = coordinator(&mut cluster, "g", 1, 0);
    let mut story = Story::begin(&cluster.node(dies).address());
    for (line, expected) in &STORY[..6] {
        assert_eq!(story.beat(line), *expected, "{line}");
    }
    cluster.node(dies).kill9();
    let now = coordinator(&mut cluster, "g", dies % 3 + 1, dies);
    story.wire = Wire::connect(&cluster.node(now).address());
    for (line, expected) in &STORY[6..11] {
        assert_eq!(story.beat(line), *expected, "{line}");
    }
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn java_consumers_use_the_consumer_protocol() {
    let broker = Broker::start(&[]);
    Wire::connect(&broker.address()).create_topic(TOPIC, PARTITIONS);
    let address = broker.address();
    let sent = ["--bootstrap-server", &address, "--topic", TOPIC];
    tool("kafka-console-producer", &sent, "one\ntwo\nthree\n").ok();
    let consumer = ["--group", "readers", "--from-beginning", "--max-messages", "3"];
    let protocol = ["--command-property", "group.protocol=consumer"];
    let read = tool("kafka-console-consumer", &[&sent[..], &consumer, &protocol].concat(), "").ok();
    let mut read: Vec<&str> = read.lines().collect();
    read.sort_unstable();
    assert_eq!(read, ["one", "three", "two"]);
    let state = ["--bootstrap-server", &address, "--describe", "--group", "readers", "--state"];
    let state = tool("kafka-consumer-groups", &state, "").ok();
    assert!(state.contains("uniform") && state.contains("Empty"), "{state}");
    let offsets = ["--bootstrap-server", &address, "--describe", "--group", "readers"];
    let offsets = tool("kafka-consumer-groups", &offsets, "").ok();
    assert!(offsets.contains("readers"), "{offsets}");
}

#[test]
fn a_refused_member_learns_which_limit_its_group_has_reached() {
    const MEMORY: &str = "drave.group.member.memory.bytes";
    const SIZE: &str = "group.consumer.max.size";
    let broker = Broker::start(&[(MEMORY, "10000"), (SIZE, "1")]);
    let mut wire = Story::begin(&broker.address()).wire;
    let mut join = |group: &str, member: &str, topics: usize| {
        let topics = (0..topics).map(|topic| TopicName(text(format!("t{topic}"))));
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(group)))
            .with_member_id(text(member))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(topics.collect()))
            .with_topic_partitions(Some(vec![]));
        coordinated(|| wire.call(1, &request), |answer| answer.error_code).error_message
    };
    assert!(join("large", "a", 200).unwrap().contains(MEMORY));
    assert_eq!(join("small", "a", 1), None);
    assert!(join("small", "b", 1).unwrap().contains(SIZE));
    let status = User::of(&broker.address()).drave("status").out;
    assert!(status.contains("group large") && status.contains(MEMORY), "{status}");
}
