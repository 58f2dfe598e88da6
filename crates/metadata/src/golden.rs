//! Pinned bytes: later releases must read the metadata log of earlier ones to the same effect, and exchange messages
//! with them.
//!
//! Each `tests/data/metadata-log-N.txt` has an entry in hex on each line, then a snapshot of the result. The bytes of a
//! new version of a change go to a new file; existing files never change. `private-messages.txt` has the messages
//! between nodes.

mod cordon;
mod failed_links;
mod mirror_memory;
mod tiering;

use super::change::*;
use super::image::*;
use common::quota::{EntityName, QuotaEntity, QuotaKind};
use common::testing::bytes;
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, Uuid};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use transport::sasl::{ScramCredential, ScramHash};

fn file(number: usize) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("../../tests/data/metadata-log-{number}.txt"))
}

/// The expected content of each file, from number 1 on.
fn files() -> impl Iterator<Item = (PathBuf, Vec<(MetadataPosition, MetadataEntry)>)> {
    [changes(), moves(), blanks(), failures(), raised(), access(), quotas_and_tokens(), restores()]
        .into_iter()
        .enumerate()
        .map(|(place, changes)| (file(place + 1), entries(changes)))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn broker(id: i32) -> BrokerRegistration {
    BrokerRegistration {
        id: BrokerId(id),
        incarnation: Uuid::from_u128(0x1c),
        epoch: BrokerEpoch(2),
        listeners: vec![BrokerEndpoint {
            name: "CLIENTS".into(),
            host: "one.example".into(),
            port: 9092,
            protocol: 3,
        }],
        rack: Some("a".into()),
        directories: vec![Uuid::from_u128(0xd1), Uuid::from_u128(0xd2)],
        features: vec![SupportedFeature { name: "group.version".into(), min: 0, max: 1 }],
        fenced: true,
        shutting_down: false,
        boot_id: "boot".into(),
        failed: vec![],
    }
}

fn partition(index: i32) -> PartitionImage {
    PartitionImage {
        index,
        replicas: vec![
            ReplicaPlacement { broker: BrokerId(1), directory: Uuid::from_u128(0xd1) },
            ReplicaPlacement { broker: BrokerId(300), directory: Uuid::nil() },
        ],
        isr: vec![BrokerId(1)],
        elr: vec![BrokerId(300)],
        leader: (index == 0).then_some(BrokerId(1)),
        last_known_leader: (index == 1).then_some(BrokerId(300)),
        recovery: Default::default(),
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(70_000),
        adding: vec![],
        removing: vec![],
        released: vec![],
        blank: vec![],
    }
}

/// Partitions with a replica that is moving, and with one that was moved.
fn moves() -> Vec<Vec<Change>> {
    let topic = Uuid::from_u128(0xa1);
    let created = Change::TopicCreated(TopicCreated { id: topic, name: "orders".into() });
    let moving = PartitionImage { adding: vec![BrokerId(300)], removing: vec![BrokerId(1)], ..partition(0) };
    let old = ReplicaPlacement { broker: BrokerId(7), directory: Uuid::from_u128(0xd7) };
    let moved = PartitionImage { released: vec![old], ..partition(1) };
    let changed = |partition| Change::PartitionChanged(PartitionChanged { topic, partition });
    vec![vec![created, changed(moving)], vec![changed(moved)]]
}

/// A partition with a replica that was never in sync.
fn blanks() -> Vec<Vec<Change>> {
    let topic = Uuid::from_u128(0xa1);
    let created = Change::TopicCreated(TopicCreated { id: topic, name: "orders".into() });
    let partition = PartitionImage { elr: vec![], blank: vec![BrokerId(300)], ..partition(0) };
    vec![vec![created, Change::PartitionChanged(PartitionChanged { topic, partition })]]
}

/// A broker with a failed directory.
fn failures() -> Vec<Vec<Change>> {
    let directories = vec![Uuid::from_u128(0xd1)];
    let failed = vec![Uuid::from_u128(0xd2)];
    vec![vec![Change::BrokerRegistered(BrokerRegistration { directories, failed, ..broker(1) })]]
}

/// The first change that needs a level of `drave.version` above 1.
fn raised() -> Vec<Vec<Change>> {
    vec![vec![Change::DraveVersion(DraveVersion { level: 2 })]]
}

/// ACLs and SCRAM users.
fn access() -> Vec<Vec<Change>> {
    let acl = |resource, kind, name: &str, operation, permission| {
        let pattern = AclPattern { resource, kind, name: name.into() };
        let rule = AclRule { principal: "User:alice".into(), host: "*".into(), operation, permission };
        AclBinding { pattern, rule }
    };
    let types = AclResourceType::ALL
        .iter()
        .map(|resource| acl(*resource, AclPatternType::Literal, "*", Operation::All, AclPermission::Deny));
    let operations = Operation::ALL.iter().map(|operation| {
        acl(AclResourceType::Topic, AclPatternType::Prefixed, "orders", *operation, AclPermission::Allow)
    });
    let acls: Vec<AclBinding> = types.chain(operations).collect();
    let credential = ScramCredential {
        salt: vec![1, 2],
        stored_key: vec![3; 32],
        server_key: vec![4; 32],
        iterations: 4096,
    };
    let user =
        |hash| Change::ScramUserSet(ScramUser { name: "alice".into(), hash, credential: credential.clone() });
    let gone = ScramUserRemoved { name: "alice".into(), hash: ScramHash::Sha256 };
    vec![
        acls.iter().cloned().map(Change::AclAdded).collect(),
        vec![Change::AclRemoved(acls[0].clone()), user(ScramHash::Sha256), user(ScramHash::Sha512)],
        vec![Change::ScramUserRemoved(gone)],
    ]
}

/// Client quotas and delegation tokens.
fn quotas_and_tokens() -> Vec<Vec<Change>> {
    let user = Some(EntityName::Named("alice".into()));
    let any = Some(EntityName::Default);
    let client = |user: &Option<EntityName>, client_id: &Option<EntityName>| QuotaEntity::Client {
        user: user.clone(),
        client_id: client_id.clone(),
    };
    let set = |entity, kind, rate| Change::ClientQuotaSet(ClientQuota { entity, kind, rate });
    let kinds = &QuotaKind::ALL[..4];
    let quotas = kinds.iter().map(|kind| set(client(&user, &any), *kind, 1.5)).chain([
        set(client(&user, &None), QuotaKind::ProducerBytes, 1e7),
        set(QuotaEntity::Ip(EntityName::Default), QuotaKind::Connections, 5.0),
    ]);
    let gone = ClientQuotaRemoved { entity: client(&user, &any), kind: QuotaKind::RequestTime };
    vec![
        quotas.collect(),
        vec![Change::ClientQuotaRemoved(gone)],
        vec![Change::DelegationTokenSet(token("1")), Change::DelegationTokenSet(token("2"))],
        vec![Change::DelegationTokenRemoved(DelegationTokenRemoved { id: "1".into() })],
    ]
}

/// Two topics of one name: the first was deleted and restored, and the second can still be restored.
fn restores() -> Vec<Vec<Change>> {
    let [first, second] = [0xa1, 0xa2].map(Uuid::from_u128);
    let created_and_deleted = |id, key: &str| {
        vec![
            Change::TopicCreated(TopicCreated { id, name: "orders".into() }),
            Change::PartitionChanged(PartitionChanged { topic: id, partition: partition(0) }),
            set(ResourceKind::Topic, "orders", key),
            Change::DeletionBegun(DeletionBegun { id, at: 1_800_000_000_000 }),
        ]
    };
    vec![
        created_and_deleted(first, "retention.ms"),
        created_and_deleted(second, "segment.ms"),
        vec![Change::TopicRestored(TopicRestored { id: first, leader_epochs: vec![LeaderEpoch(6)] })],
    ]
}

fn token(id: &str) -> DelegationToken {
    DelegationToken {
        id: id.into(),
        owner: "User:alice".into(),
        requester: "User:bob".into(),
        renewers: vec!["User:carol".into()],
        issued_at: 1_800_000_000_000,
        expires_at: 1_800_000_000_001,
        max_time: 1_800_000_000_002,
    }
}

fn set(kind: ResourceKind, name: &str, key: &str) -> Change {
    let resource = ConfigResource { kind, name: name.into() };
    let key = key.into();
    Change::ConfigSet(ConfigSet { resource, key, value: "1000".into() })
}

/// Every kind of change, in a valid order.
fn changes() -> Vec<Vec<Change>> {
    let orders = Uuid::from_u128(0xa1);
    let gone = Uuid::from_u128(0xa2);
    let resource = ConfigResource::topic("orders");
    vec![
        vec![
            Change::ClusterFormed(ClusterFormed { cluster_id: "4L6g3nShT-eMCtK--X86sw".into() }),
            Change::ControllerElected(ControllerElected { node: BrokerId(1) }),
            Change::FeatureLevel(FeatureLevel { name: "metadata.version".into(), level: 29 }),
        ],
        vec![Change::BrokerRegistered(broker(1)), Change::BrokerRegistered(broker(300))],
        vec![Change::BrokerFencingChanged(BrokerFencingChanged {
            broker: BrokerId(1),
            fenced: false,
            shutting_down: true,
        })],
        vec![
            Change::TopicCreated(TopicCreated { id: orders, name: "orders".into() }),
            Change::PartitionChanged(PartitionChanged { topic: orders, partition: partition(0) }),
            Change::PartitionChanged(PartitionChanged { topic: orders, partition: partition(1) }),
            Change::TopicCreated(TopicCreated { id: gone, name: "gone".into() }),
        ],
        vec![Change::TopicDeleted(TopicDeleted { id: gone, held_by: vec![BrokerId(1), BrokerId(300)] })],
        vec![Change::DeletionConfirmed(DeletionConfirmed { id: gone, broker: BrokerId(300) })],
        vec![
            set(ResourceKind::Topic, "orders", "retention.ms"),
            set(ResourceKind::Topic, "orders", "segment.ms"),
            set(ResourceKind::Broker, "", "log.retention.ms"),
            set(ResourceKind::Group, "g", "consumer.session.timeout.ms"),
            set(ResourceKind::ClientMetrics, "m", "interval.ms"),
        ],
        vec![Change::ConfigRemoved(ConfigRemoved { resource, key: "segment.ms".into() })],
        vec![Change::ProducerIdsAllocated(ProducerIdsAllocated { next: 3_000_000_000 })],
        vec![Change::BrokerUnregistered(BrokerUnregistered { broker: BrokerId(300) })],
    ]
}

/// Entries with their indexes. There is a gap for an entry of the quorum itself.
fn entries(changes: Vec<Vec<Change>>) -> Vec<(MetadataPosition, MetadataEntry)> {
    let index = |place: usize| if place < 3 { place as u64 + 1 } else { place as u64 + 2 };
    let entry = |(place, changes): (usize, Vec<Change>)| {
        let predecessor = place.checked_sub(1).map_or(0, index);
        (MetadataPosition { index: index(place), term: 7 }, MetadataEntry { term: 7, predecessor, changes })
    };
    changes.into_iter().enumerate().map(entry).collect()
}

fn replay<'a>(entries: impl Iterator<Item = &'a (MetadataPosition, MetadataEntry)>) -> MetadataImage {
    let mut image = MetadataImage::default();
    for (at, entry) in entries {
        assert_eq!(image.apply_entry(*at, entry), Ok(Ok(())));
    }
    image
}

fn snapshot(image: &MetadataImage) -> Vec<u8> {
    let mut bytes = Vec::new();
    image.write_snapshot(&mut bytes).expect("memory");
    bytes
}

#[test]
fn the_metadata_log_keeps_its_bytes() {
    for (file, entries) in files() {
        let last = snapshot(&replay(entries.iter()));
        let lines = entries.iter().map(|(_, entry)| entry.encode()).chain([last]);
        let text: String = lines.map(|bytes| hex(&bytes) + "\n").collect();
        if std::env::var_os("WRITE_GOLDEN_LOG").is_some() {
            fs::write(&file, &text).expect("a writable tree");
        }
        assert_eq!(fs::read_to_string(file).expect("the golden log"), text);
    }
}

#[test]
fn the_metadata_log_keeps_its_meaning() {
    for (file, entries) in files() {
        let text = fs::read_to_string(file).expect("the golden log");
        let mut lines: Vec<_> = text.lines().map(bytes).collect();
        let old_snapshot = lines.pop().expect("a snapshot");
        assert_eq!(lines.len(), entries.len());
        let read = lines.iter().map(|line| MetadataEntry::decode(line).expect("an entry"));
        let read: Vec<_> = entries.iter().map(|(at, _)| *at).zip(read).collect();
        assert_eq!(replay(read.iter()), replay(entries.iter()));
        assert_eq!(MetadataImage::read_snapshot(&old_snapshot).expect("a snapshot"), replay(entries.iter()));
    }
}

/// Number and version in the encoded change.
fn kind(change: &Change) -> (u16, u8) {
    let mut bytes = Vec::new();
    change.encode(&mut bytes);
    (u16::from_be_bytes([bytes[0], bytes[1]]), bytes[2])
}

fn missed_commit() -> Change {
    Change::CommitMissed(CommitMissed { topic: Uuid::from_bytes([9; 16]), producer_id: 7 })
}

#[test]
fn a_missed_commit_keeps_its_bytes() {
    let (pinned, mut written) = ([&[0, 25, 1, 0, 0, 0, 18, 16][..], &[9; 16], &[14]].concat(), vec![]);
    missed_commit().encode(&mut written);
    assert_eq!(written, pinned);
    assert_eq!(Change::decode(&mut &pinned[..]), Ok(missed_commit()));
}

const ELECTION: UncleanElection = UncleanElection { topic: Uuid::from_bytes([9; 16]), index: 7 };

#[test]
fn an_unclean_election_keeps_its_bytes() {
    let pinned = [&[0, 33, 1, 0, 0, 0, 18, 16][..], &[9; 16], &[7]].concat();
    assert_eq!(Change::decode(&mut &pinned[..]), Ok(Change::UncleanElection(ELECTION)));
}

fn activated_acl() -> Change {
    Change::AclActivated(AclBinding {
        pattern: AclPattern {
            resource: AclResourceType::Topic,
            kind: AclPatternType::Literal,
            name: "t".into(),
        },
        rule: AclRule {
            principal: "User:a".into(),
            host: "::/0".into(),
            operation: Operation::All,
            permission: AclPermission::Allow,
        },
    })
}

#[test]
fn an_activated_acl_keeps_its_bytes() {
    let pinned = [&[0, 32, 1, 0, 0, 0, 18][..], b"\0\0\x01t\x06User:a\x04::/0\0\x01"].concat();
    assert_eq!(Change::decode(&mut &pinned[..]), Ok(activated_acl()));
}

fn noted_restore() -> Change {
    Change::RestoreNoted(RestoredMetadata { holds_deletions: true, with_logs_in_use: vec![BrokerId(2)] })
}

#[test]
fn a_noted_restore_keeps_its_bytes() {
    assert_eq!(Change::decode(&mut &[0, 41, 1, 0, 0, 0, 3, 1, 1, 4][..]), Ok(noted_restore()));
}

fn tables() -> [Change; 2] {
    let [id, topic] = [7, 8].map(|byte| Uuid::from_bytes([byte; 16]));
    let (topic_name, first_offsets) = ("t".into(), vec![1..2, 3..4]);
    let table = TableDefinition { id, topic, topic_name, first_offsets, is_dropped: true, is_written: true };
    [Change::TableSet(table), Change::TableRemoved(TableRemoved { id })]
}

#[test]
fn tables_keep_their_bytes() {
    let set = [&[0, 42, 1, 0, 0, 0, 43, 16][..], &[7; 16], &[16], &[8; 16], &[1, b't', 2, 2, 4, 6, 8, 1, 1]]
        .concat();
    let removed = [&[0, 43, 1, 0, 0, 0, 17, 16][..], &[7; 16]].concat();
    assert_eq!([set, removed].map(|pinned| Change::decode(&mut &pinned[..])), tables().map(Ok));
}

fn balancer() -> Change {
    let (id, [one, two]) = (Uuid::from_bytes([8; 16]), [1, 2].map(BrokerId));
    let (copies, reason) =
        (vec![ReplicaPlacement { broker: two, directory: id }], placement::MoveReason::Directories);
    let running = BalancerMove { from: vec![one], to: vec![two], copies, reason };
    let moves = [(common::types::TopicPartition { topic: id, partition: 3 }, running)].into();
    Change::BalancerChanged(BalancerState { is_paused: true, draining: [one].into(), moves })
}

#[test]
fn the_state_of_the_balancer_keeps_its_bytes() {
    let pinned =
        [&[0, 28, 1, 0, 0, 0, 46, 1, 1, 2, 1, 16][..], &[8; 16], &[6, 1, 2, 1, 4, 1, 4, 16], &[8; 16], &[10]];
    assert_eq!(Change::decode(&mut &pinned.concat()[..]), Ok(balancer()));
}

fn mirrors() -> [Change; 3] {
    use common::mirror::*;
    let (topic, settings) = (Uuid::from_bytes([8; 16]), config::Overrides::from([("k".into(), "v".into())]));
    let patterns = |include: &str| NamePatterns { include: vec![include.into()], exclude: vec![] };
    let definition = MirrorDefinition {
        source: MirrorSource(settings.clone()),
        source_cluster: "c".into(),
        options: MirrorOptions {
            topics: patterns("t"),
            groups: patterns("g"),
            copies_acls: true,
            throttle: Some(5),
            replicas: Some(3),
        },
        owner: crate::principals::ConfigRequester { principal: "p".into(), host: "h".into() },
        is_paused: true,
        has_ended: false,
        promoted_topics: ["t".into()].into(),
        copied_acls: [].into(),
    };
    let link = TopicMirror {
        mirror: "m".into(),
        source_topic: topic,
        state: MirrorState::FailedOver,
        since: 1,
        settings,
        partitions: [].into(),
    };
    let state = PartitionMirror {
        source_epoch: Some(LeaderEpoch(1)),
        diverged_at: Some(2),
        lost: Some(3..4),
        may_lack_tombstones: true,
        lost_at: 5,
        truncation: Some((6, LeaderEpoch(7))),
        promotion: Some((MirrorEnd { offset: 8, last_marker_at: 9 }, LeaderEpoch(10))),
    };
    [
        Change::MirrorSet(MirrorSet { name: "m".into(), definition: Some(Box::new(definition)) }),
        Change::TopicMirrorSet(TopicMirrorSet { topic, link: Some(link) }),
        Change::PartitionMirrorSet(PartitionMirrorSet {
            at: common::types::TopicPartition { topic, partition: 3 },
            state,
        }),
    ]
}

#[test]
fn mirrors_keep_their_bytes() {
    let id = &[&[16][..], &[8; 16]].concat()[..];
    let bodies = [
        b"\x01m\x01\x01\x01k\x01v\x01c\x01\x01t\0\x01\x01g\0\x01\x01\x05\x01\x06\x01p\x01h\x01\0\x01\x01t\0"
            .to_vec(),
        [id, b"\x01\x01m", id, b"\x04\x02\x01\x01k\x01v\0"].concat(),
        [id, &[6, 1, 2, 1, 4, 1, 6, 8, 1, 10, 1, 12, 14, 1, 16, 18, 20]].concat(),
    ];
    for ((kind, body), change) in (29..).zip(bodies).zip(mirrors()) {
        let pinned = [&[0, kind, 1, 0, 0, 0, body.len() as u8], &body[..]].concat();
        assert_eq!(Change::decode(&mut &pinned[..]), Ok(change));
    }
}

fn recovering_partition() -> Change {
    let report = LogEndReport {
        broker: BrokerId(2),
        broker_epoch: BrokerEpoch(3),
        end: LogEnd { last_epoch: Some(LeaderEpoch(4)), offset: 5 },
    };
    let empty: PartitionImage = postcard::from_bytes(&[0; 14]).unwrap();
    let partition = PartitionImage {
        recovery: BackupRecovery { restored: vec![BrokerId(1)], reports: vec![report] },
        ..empty
    };
    Change::PartitionChanged(PartitionChanged { topic: Uuid::from_bytes([9; 16]), partition })
}

#[test]
fn a_recovering_partition_keeps_its_bytes() {
    let pinned = [&[0, 7, 4, 0, 0, 0, 37, 16][..], &[9; 16], &[0; 12], &[1, 2, 1, 4, 6, 1, 8, 10]].concat();
    let mut written = vec![];
    recovering_partition().encode(&mut written);
    assert_eq!(written, pinned);
    assert_eq!(Change::decode(&mut &pinned[..]), Ok(recovering_partition()));
}

#[test]
fn the_newest_version_of_every_change_is_pinned() {
    let mut kinds = BTreeMap::new();
    let all = [changes(), moves(), blanks(), failures(), raised(), access(), quotas_and_tokens(), restores()];
    for change in all
        .concat()
        .iter()
        .flatten()
        .chain([&missed_commit(), &Change::UncleanElection(ELECTION), &recovering_partition(), &balancer()])
        .chain(&tiering::object_store())
        .chain(&mirrors())
        .chain(&mirror_memory::changes())
        .chain([&activated_acl(), &cordon::change(), &tiering::store_lease(), &tiering::backups()])
        .chain([&failed_links::change(), &noted_restore()])
        .chain(&tiering::loads_and_pauses())
        .chain(&tables())
    {
        let (kind, version) = kind(change);
        let newest: &mut u8 = kinds.entry(kind).or_default();
        *newest = version.max(*newest);
    }
    assert_eq!(kinds, Change::KINDS.iter().copied().collect());
}

/// A node of 0.8.0 stops at any other kind or version. An addition to the table needs a level of `drave.version` above
/// 10, and is written only where that is finalised.
#[test]
fn every_change_is_known_to_the_previous_release_or_needs_level_11() {
    let newest_version = |kind| match kind {
        3 => 2,
        7 => 4,
        _ => 1,
    };
    let known = Vec::from_iter((1..=40).map(|kind| (kind, newest_version(kind))));
    let of_level_11 = Vec::from_iter([noted_restore()].iter().chain(&tables()).map(kind));
    assert_eq!(
        Change::KINDS,
        [known, of_level_11].concat(),
        "a newer encoding needs a level of drave.version of its own"
    );
}
