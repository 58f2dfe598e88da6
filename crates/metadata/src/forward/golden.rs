//! Commands and their answers, byte for byte: nodes of different releases exchange them during an upgrade.

use super::*;
use crate::change::{
    AclBinding, AclPattern, AclPatternType, AclPermission, AclResourceType, AclRule, DelegationToken, LogEnd,
    Operation, ScramUser, ScramUserRemoved, TopicOrigin,
};
use crate::image::{BrokerEndpoint, ConfigResource, ResourceKind, SupportedFeature};
use crate::principals::ConfigRequester;
use common::quota::{EntityName, QuotaEntity, QuotaKind};
use common::testing::{private_message, private_messages};
use common::types::{BrokerEpoch, BrokerId, LeaderEpoch, PartitionEpoch, TopicPartition, Uuid};
use std::collections::BTreeSet;
use std::fmt::Debug;
use transport::sasl::{ScramCredential, ScramHash};

const INDEX: u64 = 300;
const TOPIC: Uuid = Uuid::from_u128(0xa1);
const DIRECTORY: Uuid = Uuid::from_u128(0xd1);

/// Checks a command and its answer in both directions.
fn pin<C>(name: &str, command: C, answer: C::Answer)
where
    C: Command + PartialEq + Debug,
    C::Answer: PartialEq + Debug,
{
    pin_command(name, &command, &[]);
    pin_answer::<C>(name, answer);
}

/// `added` encodes the fields that the release of the pinned bytes does not know. It ignores them at the end of a
/// command.
fn pin_command<C: Command + PartialEq + Debug>(name: &str, command: &C, added: &[u8]) {
    let pinned = private_message(&format!("command.{name}"));
    assert_eq!(encode_request(command), [&pinned, added].concat(), "{name}");
    assert_eq!(read::<C>(&pinned[3..]).as_ref(), Some(command), "{name}");
    assert!(decode_request(pinned.into()).is_ok(), "{name}");
}

fn pin_answer<C: Command<Answer: PartialEq + Debug>>(name: &str, answer: C::Answer) {
    let pinned = Bytes::from(private_message(&format!("answer.{name}")));
    assert_eq!(encode_response(Ok((INDEX, encoded(&answer).into()))), pinned, "{name}");
    let (index, body) = decode_response(&pinned).expect("an answer");
    assert_eq!((index, decode_answer::<C::Answer>(&body)), (INDEX, Ok(answer)), "{name}");
}

fn refused() -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, "no")
}

fn register(rack: Option<String>, start: PreviousShutdown) -> RegisterBroker {
    RegisterBroker {
        id: BrokerId(300),
        incarnation: Uuid::from_u128(0x1c),
        listeners: vec![BrokerEndpoint {
            name: "CLIENTS".into(),
            host: "one.example".into(),
            port: 9092,
            protocol: 3,
        }],
        rack,
        directories: vec![DIRECTORY, Uuid::from_u128(0xd2)],
        features: vec![SupportedFeature { name: "group.version".into(), min: 0, max: 1 }],
        boot_id: "boot".into(),
        start,
        directory_epochs: vec![],
        copied_directories: vec![],
    }
}

#[test]
fn broker_commands_keep_their_bytes() {
    let unclean = register(Some("a".into()), PreviousShutdown::Unclean(vec![DIRECTORY]));
    pin_command("register_broker", &unclean, &[0, 0]);
    pin_answer::<RegisterBroker>("register_broker", BrokerEpoch(70_000));
    pin_command("register_broker.clean", &register(None, PreviousShutdown::Clean), &[0, 0]);
    pin_answer::<RegisterBroker>("register_broker.clean", BrokerEpoch(5));
    let directory_epochs = vec![(DIRECTORY, BrokerEpoch(70_000))];
    pin_command("register_broker.directory_epochs", &RegisterBroker { directory_epochs, ..unclean }, &[0]);
    let copied =
        RegisterBroker { copied_directories: vec![DIRECTORY], ..register(None, PreviousShutdown::Clean) };
    pin_command("register_broker.copied_directories", &copied, &[]);

    let id = BrokerId(300);
    let epoch = BrokerEpoch(70_000);
    pin("unfence_broker", UnfenceBroker { id, epoch }, ());
    pin("fence_broker", FenceBroker { id, epoch }, ());
    pin("begin_shutdown", BeginShutdown { id, epoch }, ());
    pin("unregister_broker", UnregisterBroker { id }, ());
    pin("directories_failed", DirectoriesFailed { id, epoch, directories: vec![DIRECTORY] }, ());
    let ids = ProducerIds { first: 3_000_000_000, count: 1000 };
    pin("allocate_producer_ids", AllocateProducerIds { broker: id, broker_epoch: epoch }, ids);
}

#[test]
fn topic_commands_keep_their_bytes() {
    let topic = NewTopic {
        name: "orders".into(),
        partitions: 300,
        replication_factor: 3,
        assignments: vec![(0, vec![BrokerId(1), BrokerId(300)])],
        configs: vec![("retention.ms".into(), Some("1000".into())), ("segment.ms".into(), None)],
    };
    let created = CreatedTopic { id: TOPIC, partitions: 300, replication_factor: 3 };
    pin_command(
        "create_topics",
        &CreateTopics { topics: vec![topic], validate_only: true, requester: None },
        &[0],
    );
    pin_answer::<CreateTopics>(
        "create_topics",
        vec![("orders".into(), Ok(created)), ("refused".into(), Err(refused()))],
    );
    let topics = vec![
        NewPartitions { topic: "a".into(), count: 300, assignments: None },
        NewPartitions {
            topic: "b".into(),
            count: 2,
            assignments: Some(vec![vec![BrokerId(1), BrokerId(300)]]),
        },
    ];
    pin(
        "create_partitions",
        CreatePartitions { topics, validate_only: true },
        vec![("a".into(), Ok(())), ("b".into(), Err(refused()))],
    );
    let topics = vec![TopicRef::Name("a".into()), TopicRef::Id(TOPIC)];
    let is_final = true;
    pin_command("delete_topics", &DeleteTopics { topics: topics.clone(), is_final: false }, &[0]);
    pin("delete_keeping_backups", DeleteKeepingBackups(topics.clone()), vec![]);
    pin_command("delete_topics.final", &DeleteTopics { topics, is_final }, &[]);
    let answers = vec![
        DeletedTopic { name: Some("a".into()), id: None, outcome: Err(refused()) },
        DeletedTopic { name: None, id: Some(TOPIC), outcome: Ok(()) },
    ];
    pin_answer::<DeleteTopics>("delete_topics", answers);
    let confirmed =
        ConfirmDeletions { broker: BrokerId(300), broker_epoch: BrokerEpoch(70_000), topics: vec![TOPIC] };
    pin("confirm_deletions", confirmed, ());
}

#[test]
fn commands_about_deleted_topics_keep_their_bytes() {
    let topics = vec![
        TopicToRestore { name: "orders".into(), id: Some(TOPIC), replaces: true },
        TopicToRestore { name: "a".into(), id: None, replaces: false },
    ];
    let restored = CreatedTopic { id: TOPIC, partitions: 300, replication_factor: 3 };
    let answers = vec![("orders".into(), Ok(restored)), ("refused".into(), Err(refused()))];
    pin("restore_topics", RestoreTopics { topics }, answers);
    pin("finish_deletions", FinishDeletions { topics: vec![TOPIC] }, ());
}

#[test]
fn config_commands_keep_their_bytes() {
    let resource = |kind| ConfigResource { kind, name: "r".into() };
    let change = |kind, key: &str, operation, value: Option<&str>| {
        let change = KeyChange { key: key.into(), operation, value: value.map(Into::into) };
        ResourceChanges { resource: resource(kind), changes: vec![change] }
    };
    let resources = vec![
        change(ResourceKind::Topic, "a", ConfigOperation::Set, Some("1")),
        change(ResourceKind::Broker, "b", ConfigOperation::Delete, None),
        change(ResourceKind::Group, "c", ConfigOperation::Append, Some("2")),
        change(ResourceKind::ClientMetrics, "d", ConfigOperation::Subtract, Some("3")),
    ];
    pin_command("alter_configs", &AlterConfigs { resources, validate_only: true, requester: None }, &[0]);
    pin_answer::<AlterConfigs>(
        "alter_configs",
        vec![(resource(ResourceKind::Topic), Ok(())), (resource(ResourceKind::Group), Err(refused()))],
    );
    let values = vec![("a".into(), Some("1".into())), ("b".into(), None)];
    let resources = vec![ResourceValues { resource: resource(ResourceKind::Broker), values }];
    pin_command("replace_configs", &ReplaceConfigs { resources, validate_only: true, requester: None }, &[0]);
    pin_answer::<ReplaceConfigs>("replace_configs", vec![(resource(ResourceKind::Broker), Ok(()))]);
    let features = vec![("metadata.version".into(), 29)];
    let update =
        FeatureUpdate { name: "metadata.version".into(), level: 30, direction: UpdateDirection::Upgrade };
    let supported = Some(vec![SupportedFeature { name: "group.version".into(), min: 0, max: 1 }]);
    let controllers = vec![
        ControllerFeatures { node: BrokerId(300), supported },
        ControllerFeatures { node: BrokerId(4), supported: None },
    ];
    let update_features = UpdateFeatures { updates: vec![update], validate_only: true, controllers };
    pin("update_features", update_features, Ok(()));
    pin_answer::<UpdateFeatures>("update_features.refused", Err(refused()));
    pin_command("form_cluster", &FormCluster { cluster_id: "one".into(), features, users: vec![] }, &[0]);
    pin_answer::<FormCluster>("form_cluster", "two".into());
}

#[test]
fn partition_commands_keep_their_bytes() {
    let broker = BrokerId(300);
    let broker_epoch = BrokerEpoch(70_000);
    let topic = TOPIC;
    let partition = 2;
    let isr = vec![(BrokerId(1), BrokerEpoch(4)), (broker, broker_epoch)];
    let proposal = IsrProposal {
        topic,
        partition,
        leader_epoch: LeaderEpoch(5),
        partition_epoch: PartitionEpoch(80_000),
        isr,
    };
    pin(
        "alter_partition",
        AlterPartition { broker, epoch: broker_epoch, partitions: vec![proposal] },
        vec![Ok(PartitionEpoch(80_001)), Err(ErrorCode::NewLeaderElected)],
    );
    let elected = ("orders".into(), 300, Ok(()));
    pin(
        "elect_leaders",
        ElectLeaders { unclean: true, partitions: Some(vec![("orders".into(), 300)]) },
        vec![elected, ("a".into(), 1, Err(ErrorCode::ElectionNotNeeded))],
    );
    pin("elect_leaders.all", ElectLeaders { unclean: false, partitions: None }, vec![]);
    let partitions = vec![
        Reassignment { topic: "orders".into(), partition, target: Some(vec![BrokerId(1), BrokerId(300)]) },
        Reassignment { topic: "a".into(), partition: 300, target: None },
    ];
    pin(
        "alter_reassignments",
        AlterReassignments { partitions, allow_replication_factor_change: true },
        vec![Ok(()), Err(refused())],
    );
    let replicas = vec![Released { topic, partition, directory: DIRECTORY }];
    pin("confirm_releases", ConfirmReleases { broker, broker_epoch, replicas }, ());
    let logs = vec![FailedLog { topic, partition, leader_epoch: LeaderEpoch(5), waits: true }];
    pin("logs_failed", LogsFailed { broker, broker_epoch, logs }, ());
    let logs = vec![MissingLog {
        topic,
        partition,
        partition_epoch: PartitionEpoch(5),
        complete: vec![(BrokerId(1), BrokerEpoch(7))],
    }];
    pin("logs_missing", LogsMissing { broker, broker_epoch, logs }, ());
    let end = LogEnd { last_epoch: Some(LeaderEpoch(4)), offset: 6 };
    let logs = vec![ReportedLog { topic, partition: 3, leader_epoch: LeaderEpoch(5), end }];
    pin("report_log_ends", ReportLogEnds { broker: BrokerId(1), broker_epoch: BrokerEpoch(2), logs }, ());
    pin(
        "record_missed_commit",
        RecordMissedCommit { topic, restored_in: LeaderEpoch::NONE, producer_id: 7 },
        true,
    );
    let partition_epoch = PartitionEpoch(80_000);
    let directory = DIRECTORY;
    let assign = AssignDirectory { broker, broker_epoch, topic, partition, partition_epoch, directory };
    pin("assign_directory", assign.clone(), Ok(()));
    pin_answer::<AssignDirectory>("assign_directory.refused", Err(ErrorCode::LogDirNotFound));
}

#[test]
fn the_end_of_election_waits_keeps_its_bytes() {
    let partitions = vec![(
        TopicPartition { topic: TOPIC, partition: 3 },
        LeaderEpoch(5),
        crate::controller::ElectionWait::AbsentReplicas,
    )];
    pin(
        "end_election_waits",
        EndElectionWaits { broker: BrokerId(1), broker_epoch: BrokerEpoch(2), partitions },
        (),
    );
}

#[test]
fn commands_for_outdated_metadata_keep_their_bytes() {
    let at = TopicPartition { topic: TOPIC, partition: 3 };
    pin("confirm_settings", ConfirmSettings, ());
    let reported = DistrustMetadata::ReportedByBroker(BrokerId(1));
    pin("distrust_metadata", reported, Some(DistrustMetadata::ContinueAt(at)));
    pin(
        "report_logs",
        ReportLogs { broker: BrokerId(1), unexpected: vec![(at, DIRECTORY)], missing: vec![at] },
        (),
    );
}

#[test]
fn a_cordon_keeps_its_bytes() {
    let cordon = CordonDirectories { id: BrokerId(1), epoch: BrokerEpoch(2), directories: vec![DIRECTORY] };
    pin("cordon_directories", cordon, ());
}

#[test]
fn the_report_of_failed_links_keeps_its_bytes() {
    let report = ReportFailedLinks {
        broker: BrokerId(1),
        broker_epoch: BrokerEpoch(2),
        unreachable: vec![BrokerId(3)],
    };
    pin("report_failed_links", report, ());
}

#[test]
fn the_report_of_lost_tails_keeps_its_bytes() {
    let partitions = vec![TopicPartition { topic: TOPIC, partition: 3 }];
    let report = ReportLostTails { broker: BrokerId(1), broker_epoch: BrokerEpoch(2), partitions };
    pin("report_lost_tails", report, ());
}

#[test]
fn the_report_of_crashed_logs_keeps_its_bytes() {
    let partitions = vec![TopicPartition { topic: TOPIC, partition: 3 }];
    let report = ReportCrashedLogs { broker: BrokerId(1), broker_epoch: BrokerEpoch(2), partitions };
    pin("report_crashed_logs", report, ());
}

#[test]
fn commands_for_queues_keep_their_bytes() {
    let owner =
        crate::queue_records::PartOwner { queue: "q".into(), group: Some("g".into()), is_adopted: false };
    let create = CreateTopics { topics: vec![], validate_only: false, requester: None };
    pin("create_queue_parts", CreateQueueParts { create, owners: vec![("d".into(), owner.clone())] }, vec![]);
    let restore =
        QueueRecordEdit::RestoreGroup { name: "g".into(), values: [("k".into(), "v".into())].into() };
    let edits = [
        ("add_owner", QueueRecordEdit::AddOwner(owner)),
        ("save_queue", QueueRecordEdit::Save("{}".into())),
        ("restore_group", restore),
    ];
    for (name, edit) in edits {
        pin(name, EditQueueRecord { topic: TOPIC, edit }, Ok(()));
    }
}

#[test]
fn commands_for_the_object_store_keep_their_bytes() {
    let event = common::store_lease::LeaseEvent::Admitted { by: TOPIC };
    pin("record_lease_event", RecordLeaseEvent(event), ());
    pin("record_backup_event", RecordBackupEvent(common::backup_catalog::BackupEvent::Stored(5)), ());
    pin("renew_store_token", RenewStoreToken { broker: BrokerId(1), stored: Some(TOPIC) }, None);
    let origin = TopicOrigin { topic: TOPIC, source: DIRECTORY, offsets: vec![1..2, 3..4], backup_time: 7 };
    let (topic, leader_epoch) = (NewTopic::default(), LeaderEpoch(5));
    let create = CreateFromBackup { topic, requester: None, origin, leader_epoch, validate_only: true };
    pin("create_from_backup", create.clone(), Ok(()));
    pin("load_topic.begin", LoadTopic::Begin(Box::new(create)), Ok(()));
    pin("load_topic.finish", LoadTopic::Finish { topic: TOPIC, has_losses: true }, Ok(()));
    pin("pause_backups", PauseBackups(1..2), ());
    pin("edit_table.create", EditTable::Create { topic: TOPIC, first_offsets: vec![1..2, 3..4] }, ());
    pin("edit_table.drop", EditTable::Drop(TOPIC), ());
    pin("edit_table.remove", EditTable::Remove(TOPIC), ());
    pin("edit_table.mark_written", EditTable::MarkWritten(TOPIC), ());
}

#[test]
fn commands_for_the_balancer_keep_their_bytes() {
    pin("steer_balancer", SteerBalancer(::placement::report::BalancerRequest::Undrain(3)), ());
    let cancel = vec![TopicPartition { topic: TOPIC, partition: 3 }];
    pin("advance_balancer", AdvanceBalancer { cancel, start: vec![], max_moves: 4 }, ());
}

#[test]
fn commands_for_mirrors_keep_their_bytes() {
    let (at, event) =
        (TopicPartition { topic: TOPIC, partition: 3 }, common::mirror::MirrorEvent::MissedTombstones);
    let edits = vec![
        MirrorEdit::Record { at, leader_epoch: LeaderEpoch(2), event },
        MirrorEdit::FailBack { topic: TOPIC, ends: vec![7] },
    ];
    pin("edit_mirror", EditMirror { name: "m".into(), edits }, vec![Ok(())]);
}

#[test]
fn access_commands_keep_their_bytes() {
    let pattern = AclPattern {
        resource: AclResourceType::Group,
        kind: AclPatternType::Prefixed,
        name: "orders".into(),
    };
    let principal = "User:alice".to_owned();
    let host = "*".to_owned();
    let operation = Operation::Describe;
    let permission = AclPermission::Deny;
    let rule = AclRule { principal: principal.clone(), host: host.clone(), operation, permission };
    let acl = AclBinding { pattern, rule };
    pin_command("create_acls", &CreateAcls { acls: vec![acl.clone()], is_new: false }, &[0]);
    pin_answer::<CreateAcls>("create_acls", vec![Ok(()), Err(refused())]);
    let patterns =
        [AclPatternFilter::Any, AclPatternFilter::Match, AclPatternFilter::Only(AclPatternType::Literal)];
    let filters = patterns.map(|pattern| AclFilter {
        resource: Some(AclResourceType::Group),
        pattern,
        name: Some("orders".into()),
        principal: Some(principal.clone()),
        host: Some(host.clone()),
        operation: Some(operation),
        permission: Some(permission),
    });
    pin("delete_acls", DeleteAcls { filters: filters.to_vec() }, vec![vec![acl], vec![]]);
    let credential =
        ScramCredential { salt: vec![1], stored_key: vec![2; 2], server_key: vec![3; 3], iterations: 4096 };
    let user = ScramUser { name: "alice".into(), hash: ScramHash::Sha512, credential };
    let gone = ScramUserRemoved { name: "bob".into(), hash: ScramHash::Sha256 };
    let changes = vec![ScramUserChange::Set(user.clone()), ScramUserChange::Remove(gone)];
    pin("alter_scram_users", AlterScramUsers { changes }, vec![Ok(()), Err(refused())]);
    let entity = QuotaEntity::Client { user: Some(EntityName::Default), client_id: None };
    let change = |kind, rate| QuotaChange { entity: entity.clone(), kind, rate };
    let changes = vec![change(QuotaKind::RequestTime, Some(1.5)), change(QuotaKind::ProducerBytes, None)];
    pin("alter_client_quotas", AlterClientQuotas { changes }, ());
    let forming = FormCluster { cluster_id: "one".into(), features: vec![], users: vec![user] };
    pin_command("form_cluster.users", &forming, &[]);
}

#[test]
fn token_commands_keep_their_bytes() {
    let owner = "User:alice".to_owned();
    let requester = "User:bob".to_owned();
    let renewers = vec!["User:carol".to_owned()];
    let issued_at = 300;
    let expires_at = 1_000;
    let max_time = 70_000;
    let token = DelegationToken {
        id: "one".into(),
        owner: owner.clone(),
        requester: requester.clone(),
        renewers: renewers.clone(),
        issued_at,
        expires_at,
        max_time,
    };
    let lifetime_ms = 700;
    let max_lifetime_ms = 69_700;
    let create = CreateDelegationToken { owner, requester, renewers, lifetime_ms, max_lifetime_ms };
    pin("create_delegation_token", create, token);
    pin("set_token_expiry", SetTokenExpiry { id: "one".into(), lifetime_ms: Some(700) }, 1_000);
}

#[test]
fn the_requester_follows_the_other_fields() {
    let requester = Some(ConfigRequester { principal: "User:a".into(), host: "::1".into() }.into());
    let command = AlterConfigs { resources: vec![], validate_only: false, requester };
    let without_groups = b"\0\0\x01\x06User:a\x03::1";
    assert_eq!(encoded(&command), [&without_groups[..], &[0]].concat());
    assert_eq!(read(without_groups), Some(command));
}

#[test]
fn a_refusal_keeps_its_bytes() {
    let pinned = Bytes::from(private_message("answer.refused"));
    assert_eq!(encode_response(Err(ErrorCode::NotController)), pinned);
    assert_eq!(decode_response(&pinned), Err(ErrorCode::NotController));
}

/// The numbers of commands that no node sends any more.
const RETIRED: &[u16] = &[17];

#[test]
fn every_command_has_pinned_bytes() {
    let commands = private_messages().filter(|(name, _)| name.starts_with("command."));
    let kinds: BTreeSet<u16> = commands.map(|(_, bytes)| u16::from_be_bytes([bytes[0], bytes[1]])).collect();
    assert_eq!(kinds, KINDS.iter().chain(RETIRED).copied().collect());
    assert!(RETIRED.iter().all(|kind| !KINDS.contains(kind)), "a number is never used again");
}
