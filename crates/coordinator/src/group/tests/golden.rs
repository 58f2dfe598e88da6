//! Compatibility with records that Apache Kafka's classes wrote (`tests/data/group/Records.java`).

use crate::group::consumer::records::*;
use crate::group::hash;
use crate::group::records::{GroupEvent, GroupMetadata, MemberMetadata, OffsetCommit, OffsetKey};
use crate::group::share::records::{ShareGroupChange, ShareGroupMember, ShareMemberAssignment};
use crate::group::share::states::{ShareGroupStates, ShareGroupTopic};
use crate::group::streams::records::*;
use crate::group::streams::tasks::{Task, TaskRole};
use crate::group::streams::topology::*;
use crate::group::subscription;
use crate::machine::{CoordinatorRecord, Replayed};
use bytes::Bytes;
use common::types::{LeaderEpoch, TopicPartition, Uuid, Wall};
use proptest::prelude::*;
use std::collections::HashMap;

fn golden() -> HashMap<String, CoordinatorRecord> {
    let text = include_str!("../../../../../tests/data/group/records.txt");
    let record = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let value = (words[2] != "-").then(|| hex(words[2]));
        (words[0].to_owned(), CoordinatorRecord { key: hex(words[1]), value })
    };
    text.lines().map(record).collect()
}

fn hex(text: &str) -> Bytes {
    let byte = |at| u8::from_str_radix(&text[at..at + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

fn decode(record: &CoordinatorRecord) -> Option<GroupEvent> {
    GroupEvent::decode(Replayed::Record { producer_id: -1, record: record.clone() })
}

fn offset(version: i16) -> GroupEvent {
    let value = OffsetCommit {
        observed_epoch: None,
        last_copy: None,
        start: None,
        offset: 1_234_567_890_123,
        leader_epoch: if version >= 3 { LeaderEpoch(5) } else { LeaderEpoch::NONE },
        metadata: "mëta".to_owned(),
        committed_at: Wall::from_unix_ms(1_700_000_000_000),
        expires_at: (version == 1).then_some(Wall::from_unix_ms(1_700_000_086_400)),
        topic_id: Uuid::nil(),
    };
    let key = OffsetKey { group: "grüppe".into(), topic: "topic-1".into(), partition: 7 };
    GroupEvent::Offset { key, value: Some(value) }
}

fn group(version: i16) -> GroupEvent {
    let member = MemberMetadata {
        member: "m-1".to_owned(),
        instance: (version >= 3).then(|| "i".to_owned()),
        client_id: "c".to_owned(),
        client_host: "/10.0.0.1".to_owned(),
        rebalance_timeout_ms: if version >= 1 { 60_000 } else { 10_000 },
        session_timeout_ms: 10_000,
        subscription: Bytes::from_static(&[0, 1, 2]),
        assignment: Bytes::from_static(&[3]),
    };
    let other = MemberMetadata {
        member: "m-2".to_owned(),
        instance: None,
        client_id: String::new(),
        client_host: "/::1".to_owned(),
        rebalance_timeout_ms: if version >= 1 { 1 } else { 2 },
        session_timeout_ms: 2,
        subscription: Bytes::new(),
        assignment: Bytes::new(),
    };
    let value = GroupMetadata {
        protocol_type: "consumer".to_owned(),
        generation: 3,
        protocol: Some("range".to_owned()),
        leader: Some("m-1".to_owned()),
        since: (version >= 2).then_some(Wall::from_unix_ms(1_700_000_000_123)),
        members: vec![member, other],
    };
    GroupEvent::Group { group: "grüppe".to_owned(), value: Some(value) }
}

#[test]
fn records_of_all_kafka_versions_are_readable() {
    let golden = golden();
    for version in 0..=4 {
        assert_eq!(decode(&golden[&format!("offset-v{version}")]), Some(offset(version)));
        assert_eq!(decode(&golden[&format!("group-v{version}")]), Some(group(version)));
    }
    assert!(matches!(decode(&golden["offset-key-v0"]), Some(GroupEvent::Offset { value: Some(_), .. })));
}

#[test]
fn encoded_records_are_identical_to_kafkas() {
    let golden = golden();
    for name in [
        "offset-v1",
        "offset-v4",
        "group-v3",
        "offset-topic-id",
        "offset-tombstone",
        "group-empty",
        "group-tombstone",
    ] {
        let event = decode(&golden[name]).unwrap();
        assert_eq!(event.encode(), golden[name], "{name}: {event:?}");
    }
}

/// The topic whose id has the bytes 0 to 15.
fn at(partition: i32) -> TopicPartition {
    TopicPartition { topic: Uuid::from_bytes(std::array::from_fn(|at| at as u8)), partition }
}

#[test]
fn records_of_the_consumer_protocol_are_identical_to_kafkas() {
    let golden = golden();
    let epoch = |topics_hash| {
        ConsumerGroupChange::Epoch(Some(GroupEpoch { epoch: 4, topics_hash, empty_since: None }))
    };
    let member = ConsumerMember {
        instance: Some("i".into()),
        rack: Some("r".into()),
        client_id: "c".into(),
        client_host: "/10.0.0.1".into(),
        topics: ["a".into(), "b".into()].into(),
        regex: "t.*".into(),
        rebalance_timeout_ms: 60_000,
        assignor: Some("range".into()),
        classic: None,
    };
    let protocols = vec![("range".into(), Bytes::from_static(&[0, 1]))];
    let classic = ConsumerMember {
        rebalance_timeout_ms: 1,
        classic: Some(ClassicProtocols { session_timeout_ms: 10_000, protocols }),
        ..ConsumerMember::default()
    };
    let regex = ResolvedRegex {
        topics: ["t1".into(), "t2".into()].into(),
        version: 7,
        resolved_at: Wall::from_unix_ms(8),
    };
    let m = || "m".to_owned();
    let expected = [
        ("consumer-group", epoch(0)),
        ("consumer-group-hash", epoch(-5)),
        ("consumer-member", ConsumerGroupChange::Member(m(), Some(member))),
        ("consumer-member-classic", ConsumerGroupChange::Member(m(), Some(classic))),
        ("consumer-member-tombstone", ConsumerGroupChange::Member(m(), None)),
        ("consumer-target-epoch", ConsumerGroupChange::TargetEpoch(Some(4))),
        ("consumer-target", ConsumerGroupChange::Target(m(), Some([at(1), at(2)].into()))),
        ("consumer-current", ConsumerGroupChange::Current(m(), Some(current_assignment([2, 3, 2])))),
        ("consumer-regex", ConsumerGroupChange::Regex("t.*".into(), Some(regex))),
    ];
    for (name, change) in expected {
        let event = GroupEvent::Consumer { group: "g".into(), change };
        assert_eq!(decode(&golden[name]), Some(event.clone()), "{name}");
        assert_eq!(event.encode(), golden[name], "{name}");
    }
    // Without epochs of the partitions, that of the member applies.
    let older = ConsumerGroupChange::Current(m(), Some(current_assignment([4; 3])));
    let older = GroupEvent::Consumer { group: "g".into(), change: older };
    assert_eq!(decode(&golden["consumer-current-old"]), Some(older));
}

#[test]
fn records_of_share_groups_are_identical_to_kafkas() {
    let golden = golden();
    let member = ShareGroupMember {
        rack: Some("r".into()),
        client_id: "c".into(),
        client_host: "/10.0.0.1".into(),
        topics: ["a".into(), "b".into()].into(),
    };
    let assigned: PartitionSet = [at(1), at(2)].into();
    let current = ShareMemberAssignment { epoch: 4, previous_epoch: 3, assigned: assigned.clone() };
    let topic = |partitions: &[i32]| {
        let partitions = partitions.iter().copied().collect();
        [(at(0).topic, ShareGroupTopic { name: "a".into(), partitions })].into()
    };
    let states = ShareGroupStates {
        initializing: topic(&[3]),
        initialized: topic(&[1, 2]),
        deleting: [(Uuid::from_u128(1), "b".into())].into(),
    };
    let m = || "m".to_owned();
    let expected = [
        ("share-member", ShareGroupChange::Member(m(), Some(member))),
        ("share-member-tombstone", ShareGroupChange::Member(m(), None)),
        (
            "share-group",
            ShareGroupChange::Epoch(Some(GroupEpoch { epoch: 4, topics_hash: -5, empty_since: None })),
        ),
        ("share-target-epoch", ShareGroupChange::TargetEpoch(Some(4))),
        ("share-target", ShareGroupChange::Target(m(), Some(assigned))),
        ("share-current", ShareGroupChange::Current(m(), Some(current))),
        ("share-states", ShareGroupChange::States(Some(states))),
    ];
    for (name, change) in expected {
        let event = GroupEvent::Share { group: "g".into(), change };
        assert_eq!(decode(&golden[name]), Some(event.clone()), "{name}");
        assert_eq!(event.encode(), golden[name], "{name}");
    }
}

#[test]
fn records_of_streams_groups_are_identical_to_kafkas() {
    let golden = golden();
    let new = StreamsGroupEpoch { epoch: 4, topics_hash: -5, ..StreamsGroupEpoch::default() };
    let epoch = StreamsGroupEpoch { validated_topology: Some(3), standby_replicas: Some(1), ..new };
    let plain = StreamsMember {
        rack: Some("r".into()),
        client_id: "c".into(),
        client_host: "/10.0.0.1".into(),
        rebalance_timeout_ms: 60_000,
        topology_epoch: 3,
        process: "p".into(),
        ..StreamsMember::default()
    };
    let member = StreamsMember {
        endpoint: Some(UserEndpoint { host: "h".into(), port: 65_535 }),
        tags: [("zone".into(), "z1".into())].into(),
        ..plain.clone()
    };
    let task = |role, subtopology: &str, partition| Task::new(role, &subtopology.into(), partition);
    let active = |subtopology, partition| task(TaskRole::Active, subtopology, partition);
    let standby = task(TaskRole::Standby, "0", 3);
    let target = [active("0", 1), active("0", 2), active("1", 0), standby.clone()].into();
    let current = CurrentTasks {
        epoch: 4,
        previous_epoch: 3,
        state: ReconciliationState::Revoking,
        // Only active tasks have an epoch of their own.
        assigned: [(active("0", 1), 2), (active("0", 2), 3), (standby, 4)].into(),
        revoking: [(active("0", 4), 2)].into(),
    };
    let m = || "m".to_owned();
    let expected = [
        ("streams-group-new", StreamsGroupChange::Epoch(Some(new))),
        ("streams-group", StreamsGroupChange::Epoch(Some(epoch))),
        ("streams-member-plain", StreamsGroupChange::Member(m(), Some(plain))),
        ("streams-member", StreamsGroupChange::Member(m(), Some(member))),
        ("streams-target-epoch", StreamsGroupChange::TargetEpoch(Some(4))),
        ("streams-target", StreamsGroupChange::Target(m(), Some(target))),
        ("streams-current", StreamsGroupChange::Current(m(), Some(current))),
        ("streams-topology", StreamsGroupChange::Topology(Some(topology()))),
    ];
    for (name, change) in expected {
        let event = GroupEvent::Streams { group: "g".into(), change };
        assert_eq!(decode(&golden[name]), Some(event.clone()), "{name}");
        assert_eq!(event.encode(), golden[name], "{name}");
    }
}

fn topology() -> StreamsTopology {
    let topic = |name: &str, partitions, configs| InternalTopic {
        name: name.into(),
        partitions,
        replication_factor: -1,
        configs,
    };
    let subtopology = Subtopology {
        id: "0".into(),
        sources: vec!["a".into(), "b".into()],
        source_regexes: vec![],
        changelogs: vec![topic("c", 0, vec![("cleanup.policy".into(), "compact".into())])],
        repartition_sinks: vec!["r".into()],
        repartition_sources: vec![topic("r", 7, vec![])],
        copartition_groups: vec![CopartitionGroup {
            sources: vec![0, 1],
            source_regexes: vec![],
            repartition_sources: vec![0],
        }],
    };
    StreamsTopology { epoch: 3, subtopologies: vec![subtopology] }
}

fn current_assignment(partition_epochs: [i32; 3]) -> CurrentAssignment {
    let [first, second, revoked] = partition_epochs;
    CurrentAssignment {
        epoch: 4,
        previous_epoch: 3,
        state: ReconciliationState::Revoking,
        assigned: [(at(1), first), (at(2), second)].into(),
        revoking: [(at(3), revoked)].into(),
    }
}

#[test]
fn groups_map_to_the_same_partition_as_in_kafka() {
    assert_eq!(hash::partition_of("", 50), 0);
    assert_eq!(hash::partition_of("console-consumer-12345", 50), 6);
    assert_eq!(hash::partition_of("polygenelubricants", 50), 0, "its hash is i32::MIN");
    assert_eq!(hash::partition_of("grüppe", 50), 12);
    assert_eq!(hash::partition_of("🦀", 50), 2, "two UTF-16 units");
}

#[test]
fn subscribed_topics_are_parsed_and_malformed_metadata_is_refused() {
    let found = subscription::topics(&Bytes::from_static(b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff"));
    assert_eq!(found, Some(vec!["a".to_owned(), "bc".to_owned()]));
    assert_eq!(subscription::topics(&Bytes::from_static(b"\0\0\x7f\xff\xff\xff")), None);
    assert_eq!(subscription::topics(&Bytes::new()), None);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(key in prop::collection::vec(any::<u8>(), 0..40), value in prop::collection::vec(any::<u8>(), 0..80)) {
        let record = |key: Vec<u8>| CoordinatorRecord { key: key.into(), value: Some(value.clone().into()) };
        decode(&record(key.clone()));
        let group_key = b"\0\x02\0\x01g".to_vec();
        decode(&record(group_key));
        decode(&record(b"\0\x01\0\x01g\0\x01t\0\0\0\0".to_vec()));
        for kind in 3..=23 {
            let version_0 = [&[0, 0], &value[..]].concat();
            let key = [0, kind, 0, 1, b'g', 0, 1, b'm'];
            decode(&CoordinatorRecord { key: key.to_vec().into(), value: Some(version_0.into()) });
        }
    }

    #[test]
    fn decoding_corrupt_records_does_not_panic(at in any::<prop::sample::Index>(), byte in any::<u8>(), cut in any::<prop::sample::Index>()) {
        for record in golden().values() {
            let Some(value) = &record.value else { continue };
            let mut value = value.to_vec();
            let position = at.index(value.len());
            value[position] = byte;
            decode(&CoordinatorRecord { value: Some(value.clone().into()), ..record.clone() });
            value.truncate(cut.index(value.len()));
            decode(&CoordinatorRecord { value: Some(value.into()), ..record.clone() });
        }
    }
}
