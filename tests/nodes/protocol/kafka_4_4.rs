//! The request versions and settings of Kafka 4.4, which no released client sends yet.

use crate::fixtures::mirrors::SMALL;
use crate::fixtures::object_store::{ALL_TOPICS, MANUAL_BACKUPS, back_up, settings};
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{coordinated, wait_until};
use crate::support::quorum::{directory, until};
use crate::support::wire::{Wire, text};
use transport::messages::*;
use uuid::Uuid;

const ILLEGAL_GENERATION: i16 = 22;
const INVALID_REQUEST: i16 = 42;
const GROUP_ID_NOT_FOUND: i16 = 69;
const UNKNOWN_TOPIC_ID: i16 = 100;
const STALE_MEMBER_EPOCH: i16 = 113;
const REBOOTSTRAP_REQUIRED: i16 = 129;
const MISSING_CLIENT_TAGS: i8 = 6;

fn node(settings: &[(&str, &str)]) -> (Broker, User) {
    let broker = Broker::start(&[&SMALL[..], settings].concat());
    let user = User::of(&broker.address());
    (broker, user)
}

fn cluster_id(address: &str) -> String {
    Wire::connect(address).call(12, &MetadataRequest::default()).cluster_id.unwrap().to_string()
}

/// The error for a new connection of a client that expects this cluster and node.
fn greet(address: &str, cluster: Option<&str>, node: i32) -> i16 {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"))
        .with_cluster_id(cluster.map(text))
        .with_node_id(node);
    Wire::connect(address).call(5, &request).error_code
}

/// A client of the cluster `old` is turned away, and is accepted after a new bootstrap.
fn check_rebootstrap(address: &str, old: &str) {
    assert_eq!(greet(address, Some(old), 1), REBOOTSTRAP_REQUIRED);
    assert_eq!(greet(address, None, -1), 0);
    assert_eq!(greet(address, Some(&cluster_id(address)), 1), 0);
}

#[test]
fn a_client_names_both_its_cluster_and_its_node_or_neither() {
    let mut cluster = Cluster::start(1, &[]);
    let (address, controller) = (cluster.node(1).address(), cluster.controller(1));
    let id = cluster_id(&address);
    let expected = [(Some(&*id), 1), (Some(&*id), 2), (Some(&*id), -1), (None, 1)];
    let found = expected.map(|(cluster, node)| greet(&address, cluster, node));
    assert_eq!(found, [0, REBOOTSTRAP_REQUIRED, INVALID_REQUEST, INVALID_REQUEST]);
    assert_eq!(greet(&controller, Some("other"), 2), 0);
    cluster.node(1).restart();
    assert_eq!(greet(&address, Some(&id), 1), 0);
}

#[test]
fn a_client_bootstraps_again_after_a_failover_to_a_mirror() {
    let ((mut source, old), (_destination, new)) = (node(&[]), node(&[]));
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..3);
    new.follow(&old);
    new.await_copy(&old, "orders");
    let id = cluster_id(&old.address);
    source.kill9();
    new.await_success("mirror failover m --yes");
    check_rebootstrap(&new.address, &id);
    new.write("orders", 3..4);
}

#[test]
fn a_client_bootstraps_again_after_a_restore_from_a_backup() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let settings = [&settings(&url, "")[..], &[ALL_TOPICS]].concat();
    let (original, user) = node(&settings);
    shell(&user, "drave topic create orders -p 1; seq 3 | drave produce orders");
    back_up(&user);
    let id = cluster_id(&user.address);
    drop(original);
    let (_restored, user) = node(&settings);
    user.await_success("backup restore --yes");
    check_rebootstrap(&user.address, &id);
    assert_eq!(user.drave("consume orders --from start --count 3").ok(), "1\n2\n3\n");
}

#[test]
fn a_transactional_commit_learns_of_unknown_ids_missing_groups_and_stale_epochs() {
    let (broker, user) = node(&[]);
    let (mut wire, mut other) = (Wire::connect(&broker.address()), Wire::connect(&broker.address()));
    let id = wire.create_topic("orders", 1);
    let mut producer = Producer::start(&mut other, "copier");
    let request = producer.offset_commit("orders");
    let group = request.group_id.clone();
    wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![group.0.clone()]));
    let commit = |wire: &mut Wire, version, request: &TxnOffsetCommitRequest| {
        let code = |response: &TxnOffsetCommitResponse| response.topics[0].partitions[0].error_code;
        let response = coordinated(|| wire.call(version, request), code);
        assert!(version < 6 || response.topics[0].topic_id == request.topics[0].topic_id);
        code(&response)
    };
    let as_member =
        |epoch| request.clone().with_member_id(text("m")).with_generation_id_or_member_epoch(epoch);
    assert_eq!([5, 6].map(|v| commit(&mut wire, v, &as_member(1))), [ILLEGAL_GENERATION, GROUP_ID_NOT_FOUND]);
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group.clone())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![TopicName(text("orders"))]))
        .with_topic_partitions(Some(vec![]));
    let epoch = wire.call(1, &join).member_epoch;
    let stale = as_member(epoch + 1);
    assert_eq!([5, 6].map(|v| commit(&mut wire, v, &stale)), [ILLEGAL_GENERATION, STALE_MEMBER_EPOCH]);
    let mut valid = as_member(epoch);
    valid.topics[0].topic_id = Uuid::max();
    assert_eq!(commit(&mut wire, 6, &valid), UNKNOWN_TOPIC_ID);
    valid.topics[0].topic_id = id;
    assert_eq!((commit(&mut wire, 6, &valid), producer.end(5, true)), (0, 0));
    user.await_text(&format!("group show {}", group.as_str()), "orders\t0\t1\t");
    let deleted = wire.call(3, &DeleteGroupsRequest::default().with_groups_names(vec![group]));
    assert_eq!(deleted.results[0].error_message.as_deref(), Some("The group has members: stop them first."));
}

#[test]
fn only_new_streams_clients_get_the_new_settings_and_statuses() {
    use streams_group_heartbeat_request::{KeyValue, Subtopology, Topology};
    let (broker, user) = node(&[]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("lines", 1);
    let set = "config set group app streams.acceptable.recovery.lag=5000000000 streams.assignor.name=sticky";
    user.drave(&format!("{set} streams.rack.aware.assignment.tags=zone,row")).ok();
    user.refused("config set group app streams.task.offset.interval.ms=1", "group.streams.min.task.offset");
    user.refused("config set group app streams.num.warmup.replicas=21", "group.streams.max.warmup.replicas");
    user.refused("config set group app streams.assignor.name=other", "sticky");
    wire.call(4, &FindCoordinatorRequest::default().with_coordinator_keys(vec![text("app")]));
    let lines = Subtopology::default().with_source_topics(vec![TopicName(text("lines"))]);
    let beat =
        StreamsGroupHeartbeatRequest::default().with_group_id(GroupId(text("app"))).with_member_id(text("m"));
    let join = beat
        .clone()
        .with_rebalance_timeout_ms(60_000)
        .with_topology(Some(Topology::default().with_subtopologies(vec![lines])))
        .with_client_tags(Some(vec![KeyValue::default().with_key(text("zone"))]))
        .with_active_tasks(Some(vec![]))
        .with_standby_tasks(Some(vec![]))
        .with_warmup_tasks(Some(vec![]));
    let missing = |response: &StreamsGroupHeartbeatResponse| {
        let status =
            response.status.iter().flatten().find(|status| status.status_code == MISSING_CLIENT_TAGS);
        status.map(|status| status.status_detail.to_string())
    };
    let old = coordinated(|| wire.call(0, &join), |response| response.error_code);
    assert_eq!((old.error_code, missing(&old), old.task_offset_interval_ms), (0, None, 0));
    let new = wire.call(1, &beat.with_member_epoch(old.member_epoch));
    assert_eq!((new.acceptable_recovery_lag, new.task_offset_interval_ms), (5_000_000_000, 60_000));
    assert!(missing(&new).unwrap().contains("tags: row.") && !new.topology_description_required);
    for (is_requested, status) in [(false, 0), (true, 1)] {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![GroupId(text("app"))]);
        let found = wire.call(1, &request.with_include_topology_description(is_requested)).groups.remove(0);
        assert_eq!(
            (found.assignor_name.as_deref(), found.topology_description_status),
            (Some("sticky"), status)
        );
    }
}

#[test]
fn a_copy_lag_delays_uploads_until_a_backup_needs_them() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let (_broker, user) = node(&[&settings(&url, "")[..], &[ALL_TOPICS, MANUAL_BACKUPS]].concat());
    let awaits_upload = |topic: &str| {
        let args = ["--bootstrap-server", &user.address, "--topic", topic, "--time", "latest-tiered"];
        user.run("kafka-get-offsets", &args, "").out != format!("{topic}:0:0\n")
    };
    let fill = |topic: &str, more: &str| {
        user.drave(&format!("topic create {topic} -p 1 --config segment.ms=1{more}")).ok();
        (0..2).for_each(|number| user.write(topic, number..number + 1));
    };
    fill("late", " --config remote.copy.lag.ms=3600000");
    fill("small", " --config remote.copy.lag.ms=3600000 --config remote.copy.lag.bytes=1");
    fill("prompt", "");
    wait_until("the due segments are uploaded", || !awaits_upload("small") && !awaits_upload("prompt"));
    assert!(awaits_upload("late"));
    back_up(&user);
    user.drave("backup restore --topic late --as copy --yes").ok();
    assert_eq!(user.drave("consume copy --from start --exit").ok().lines().count(), 2);
}

#[test]
#[ignore = "slow"]
fn a_controller_is_unregistered_only_once_it_is_a_stopped_observer() {
    let mut cluster = Cluster::start(1, &[]);
    let (user, joined) = (User::of(&cluster.node(1).address()), cluster.join(BOTH));
    until(&mut cluster, 1, "the observer", |quorum| directory(&quorum.observers, joined));
    let unregister = |id: i32| {
        let args = ["unregister-controller", "--bootstrap-server", &user.address, "--id", &id.to_string()];
        let output = user.run("kafka-cluster", &args, "");
        output.out + &output.err
    };
    assert!(unregister(1).contains("is a voter") && unregister(joined).contains("stop it"));
    cluster.node(joined).kill9();
    wait_until("the controller is unregistered", || unregister(joined).contains("no longer registered"));
    assert!(unregister(joined).contains("is not registered"));
    cluster.node(joined).restart();
    until(&mut cluster, 1, "its return", |quorum| directory(&quorum.observers, joined));
}

#[test]
#[ignore = "slow"]
fn a_stopped_voter_is_removed_and_unregistered_with_one_command() {
    let mut cluster = Cluster::start(3, &[]);
    let user = User::of(&cluster.node(1).address());
    let id = until(&mut cluster, 1, "the voters", |quorum| directory(&quorum.voters, 3));
    cluster.node(3).terminate();
    let id = storage::kafka_uuid::encode(id);
    let remove =
        ["--bootstrap-server", &user.address, "remove-controller", "-i", "3", "-d", &id, "--unregister"];
    let tried = user.run("kafka-metadata-quorum", &[&remove[..], &["--dry-run"]].concat(), "").ok();
    assert!(tried.ends_with("DRY RUN of unregistering KRaft controller 3\n"), "{tried}");
    let removed = user.run("kafka-metadata-quorum", &remove, "").ok();
    assert!(removed.ends_with("Unregistered KRaft controller 3\n"), "{removed}");
    let unregister = ["unregister-controller", "--bootstrap-server", &user.address, "--id", "3"];
    assert!(user.run("kafka-cluster", &unregister, "").failed().contains("is not registered"));
}

#[test]
fn a_new_cluster_has_the_levels_of_kafka_4_3_until_they_are_raised() {
    let (_broker, user) = node(&[("unstable.feature.versions.enable", "true")]);
    assert_eq!(user.drave("feature upgrade").ok(), "", "there is nothing to confirm");
    for (release, metadata, share) in [("4.3", 30, 1), ("4.4", 33, 2)] {
        let upgrade = ["--bootstrap-server", &user.address, "upgrade", "--release-version", release];
        user.run("kafka-features", &upgrade, "").ok();
        user.await_text(
            "feature list",
            &format!("metadata.version\t{metadata}\t7\t33\nshare.version\t{share}\t0\t2\n"),
        );
        assert!(!user.drave("status").ok().contains("feature levels"));
    }
}

#[test]
fn the_cluster_tool_lists_the_api_versions() {
    let (_broker, user) = node(&[]);
    let earlier = user.run("kafka-broker-api-versions", &["--bootstrap-server", &user.address], "").ok();
    assert!(earlier.contains("Produce(0)"));
    assert_eq!(user.run("kafka-cluster", &["api-versions", "-b", &user.address], "").ok(), earlier);
}

#[test]
fn a_share_group_is_reset_to_the_offsets_in_a_file() {
    let (_broker, user) = node(&[]);
    user.drave("topic create jobs -p 2").ok();
    user.run("drave", &["produce", "jobs", "--partition", "1"], "a\nb\nc\n").ok();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "jobs,1,2\n").unwrap();
    let tool = |args: &[&str]| {
        user.run(
            "kafka-share-groups",
            &[&["--bootstrap-server", &user.address, "--group", "workers"], args].concat(),
            "",
        )
    };
    tool(&["--reset-offsets", "--to-earliest", "--execute"]).failed();
    tool(&["--reset-offsets", "--from-file", file.path().to_str().unwrap(), "--execute"]).ok();
    let described = tool(&["--describe"]).ok();
    assert!(
        described.lines().any(|row| row.split_whitespace().eq(["workers", "jobs", "1", "2", "1"])),
        "{described}"
    );
}

#[test]
fn the_features_that_are_always_enabled_are_listed_and_accept_their_level() {
    let (_broker, user) = node(&[]);
    for name in ["eligible.leader.replicas.version", "kraft.version"] {
        user.drave(&format!("feature upgrade {name}=1 --yes")).ok();
        user.refused(&format!("feature upgrade {name}=0 --yes"), "always enabled");
        assert!(user.drave("feature list").ok().contains(&format!("{name}\t1\t1\t1\n")));
    }
}

#[test]
fn a_key_without_effect_is_stored_with_a_warning() {
    let (broker, user) = node(&[]);
    user.drave("topic create orders -p 1").ok();
    for (owner, key, value) in [
        ("node default", "num.io.threads", "9"),
        ("topic orders", "preallocate", "true"),
        ("group app", "streams.num.warmup.replicas", "1"),
    ] {
        let warning = format!("settings that have no effect in Drave: {key}");
        let said = user.drave(&format!("config set {owner} {key}={value}")).err;
        assert!(said.contains(&warning), "{said}");
        broker.await_log(&warning);
        user.await_text(&format!("config show {owner}"), key);
    }
}

#[test]
fn a_new_topic_with_a_key_without_effect_is_logged() {
    let (broker, user) = node(&[]);
    let warning = "settings that have no effect in Drave: preallocate";
    let said = user.drave("topic create orders -p 1 --config preallocate=true").err;
    assert!(said.contains(warning), "{said}");
    broker.await_log(warning);
}
