//! Controllers and brokers join and leave a running cluster.

use crate::fixtures::user::{User, drave};
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster, DEFAULT_TIMEOUTS};
use crate::support::process::{poll, wait_until};
use crate::support::quorum::{directory, quorum, until};
use crate::support::tool_server::quick_tool;
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::{
    AddRaftVoterRequest, ApiVersionsRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
    add_raft_voter_request,
};
use uuid::Uuid;

/// Returns the error code of AddRaftVoter.
fn add(cluster: &mut Cluster, ask: i32, node: i32, directory: Uuid) -> i16 {
    let listener = add_raft_voter_request::Listener::default().with_name(text("CONTROLLER"));
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(node)
        .with_voter_directory_id(directory)
        .with_timeout_ms(20_000)
        .with_listeners(vec![listener]);
    Wire::connect(&cluster.node(ask).address()).call(0, &request).error_code
}

fn remove(cluster: &mut Cluster, ask: i32, node: i32, directory: Uuid) -> i16 {
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(None)
        .with_voter_id(node)
        .with_voter_directory_id(directory);
    Wire::connect(&cluster.node(ask).address()).call(0, &request).error_code
}

/// Creates a topic, which needs a majority of the voters.
fn check_majority(cluster: &mut Cluster, ask: i32, topic: &str) {
    let made = poll(|| {
        let address = cluster.node(ask).address();
        // Without a leader the request is refused.
        std::panic::catch_unwind(|| Wire::connect(&address).create_topic(topic, 1)).ok()
    });
    assert!(made.is_some(), "no majority decides");
}

#[test]
fn a_rolling_restart_waits_for_a_dedicated_controller_that_has_just_stopped() {
    let mut cluster = Cluster::of(&[BROKER, CONTROLLER, CONTROLLER, CONTROLLER], &[]);
    let broker = cluster.node(1).address();
    cluster.node(2).await_log("ready on 127.0.0.1:");
    drave(&broker, "ready --in-sync --wait 60s").ok();
    cluster.node(2).kill9();
    drave(&broker, "ready --in-sync").failed();
    cluster.node(2).restart();
    drave(&broker, "ready --in-sync --wait 60s").ok();
}

/// The active controller loses its disks.
#[test]
fn a_wiped_controller_can_be_added_as_a_voter_again() {
    let mut cluster = Cluster::start(3, &DEFAULT_TIMEOUTS);
    let (wiped, lost) = until(&mut cluster, 1, "a leader and three voters", |quorum| {
        let lost = directory(&quorum.voters, quorum.leader)?;
        (quorum.voters.len() == 3).then_some((quorum.leader, lost))
    });
    let witness = wiped % 3 + 1;
    let other = (wiped + 1) % 3 + 1;
    cluster.node(wiped).kill9();
    std::fs::remove_dir_all(cluster.node(wiped).data()).unwrap();
    cluster.node(wiped).restart();
    let new = until(&mut cluster, witness, "the new identity", |quorum| directory(&quorum.observers, wiped));
    assert_ne!(new, lost);
    let reason = format!("controller {wiped} has a new metadata directory");
    wait_until(&reason, || drave(&cluster.bootstrap(), "ready --in-sync").failed().contains(&reason));
    assert_eq!(add(&mut cluster, witness, wiped, new), 0);
    assert_eq!(add(&mut cluster, other, wiped, new), 126, "already a voter");
    assert_eq!(remove(&mut cluster, other, wiped, lost), 0);
    assert_eq!(remove(&mut cluster, witness, wiped, lost), 127, "no longer a voter");
    until(&mut cluster, wiped, "the new directory without the old one", |quorum| {
        let found = (quorum.voters.len(), quorum.observers.len(), directory(&quorum.voters, wiped));
        (found == (3, 0, Some(new))).then_some(())
    });
    cluster.node(other).kill9();
    check_majority(&mut cluster, witness, "decided-by-two");
}

/// With controller.quorum.auto.join.enable, nobody has to give votes.
#[test]
fn a_controller_with_an_empty_disk_gets_its_vote_back_by_itself() {
    let mut cluster = Cluster::start(3, &[("controller.quorum.auto.join.enable", "true")]);
    let lost = until(&mut cluster, 1, "its vote", |quorum| directory(&quorum.voters, 3));
    cluster.wipe(3, 1);
    cluster.node(3).restart();
    until(&mut cluster, 1, "the vote of the new directory alone", |quorum| {
        let is_new = directory(&quorum.voters, 3).is_some_and(|directory| directory != lost);
        (is_new && quorum.voters.len() == 3).then_some(())
    });
    let new = cluster.join(BOTH);
    until(&mut cluster, 1, "the vote of a new controller", |quorum| directory(&quorum.voters, new));
    check_majority(&mut cluster, 1, "decided-by-all");
    User::of(&cluster.bootstrap()).await_success(&format!("node drain {new} --yes"));
    cluster.node(new).terminate();
    let remove = format!("node remove {new}");
    let is_removed = || drave(&cluster.bootstrap(), &remove).status.success();
    wait_until("a stopped controller can be removed", is_removed);
    until(&mut cluster, 1, "three votes", |quorum| (quorum.voters.len() == 3).then_some(()));
}

/// Brokers cannot vote. A removed voter becomes an observer, even if it was offline when it was removed.
#[test]
fn only_controllers_can_become_voters() {
    let mut cluster = Cluster::start(3, &[]);
    let broker = cluster.join(BROKER);
    let identity = until(&mut cluster, 1, "the broker", |quorum| directory(&quorum.observers, broker));
    assert_eq!(add(&mut cluster, 1, broker, identity), 42);
    let (away, identity) = until(&mut cluster, 1, "a follower", |quorum| {
        quorum.voters.iter().find(|(node, _)| *node != quorum.leader).copied()
    });
    let witness = away % 3 + 1;
    cluster.node(away).kill9();
    let gone = poll(|| (remove(&mut cluster, witness, away, identity) == 0).then_some(()));
    assert!(gone.is_some(), "an offline voter must be removable");
    until(&mut cluster, witness, "two voters", |quorum| (quorum.voters.len() == 2).then_some(()));
    cluster.node(away).restart();
    until(&mut cluster, witness, "the removed voter as an observer", |quorum| {
        (directory(&quorum.observers, away) == Some(identity)).then_some(())
    });
    assert_eq!(add(&mut cluster, witness, away, identity), 0);
    check_majority(&mut cluster, away, "decided-by-all");
}

/// Without the moved controller there is no majority.
#[test]
fn a_controller_with_a_new_address_rejoins_the_quorum() {
    let mut cluster = Cluster::start(1, &[]);
    let moved = cluster.join(BOTH);
    let identity = until(&mut cluster, 1, "the observer", |quorum| directory(&quorum.observers, moved));
    assert_eq!(add(&mut cluster, 1, moved, identity), 0);
    let leads = until(&mut cluster, 1, "a leader", |quorum| Some(quorum.leader).filter(|id| *id > 0));
    cluster.node(moved).kill9();
    cluster.move_controller(moved);
    cluster.node(moved).restart();
    check_majority(&mut cluster, 1, "decided-by-both");
    let at = cluster.controller(moved);
    let reported = until(&mut cluster, 3 - leads, "its new address", |quorum| {
        (quorum.endpoints.contains(&at)).then_some(quorum.endpoints.len())
    });
    assert_eq!(reported, 2);
}

/// ApiVersions on the controller listener lists exactly the APIs served there.
#[test]
fn the_controller_listener_lists_the_apis_that_it_serves() {
    let cluster = Cluster::start(1, &[]);
    let mut wire = Wire::connect(&cluster.controller(1));
    let reported = wire.call(0, &ApiVersionsRequest::default()).api_keys;
    let keys: Vec<i16> = reported.iter().map(|api| api.api_key).collect();
    assert_eq!(keys, [17, 18, 29, 30, 31, 32, 33, 36, 44, 55, 57, 60, 64, 80, 81, 94]);
    let refused = wire.call(4, &ApiVersionsRequest::default());
    assert_eq!(refused.error_code, 42, "version 4 needs a client name");
}

/// A node that was the only voter of its own cluster would keep leading it, whatever its configuration says.
#[test]
fn a_node_of_another_cluster_refuses_to_join() {
    let cluster = Cluster::start(1, &[]);
    let mut other = Cluster::start(1, &[]);
    let voters = format!("controller.quorum.voters=1@{}", other.controller(1));
    other.node(1).terminate();
    let meant_for = format!("controller.quorum.bootstrap.servers={}", cluster.controller(1));
    other.node(1).exchange(&voters, meant_for);
    other.node(1).begin();
    assert!(!other.node(1).await_end().success());
    let said = other.node(1).log();
    assert!(said.contains(&format!("node 1 at {} belongs to cluster ", cluster.controller(1))), "{said}");
}

/// Kafka's tools read there which controller they are to add.
#[test]
fn a_separate_metadata_directory_has_its_own_meta_properties() {
    let broker = Broker::start(&[("metadata.log.dir", "meta")]);
    let read = |folder: &str, key: &str| {
        let text = std::fs::read_to_string(broker.scratch().join(folder).join("meta.properties")).unwrap();
        text.lines().find_map(|line| line.strip_prefix(key).map(str::to_owned))
    };
    let cluster = read("meta", "cluster.id=");
    assert!(cluster.is_some() && cluster == read("data", "cluster.id="), "{cluster:?}");
    assert_ne!(read("meta", "directory.id="), read("data", "directory.id="));
}

/// Kafka's own tools add and remove voters, through brokers and through controllers.
#[test]
#[ignore = "slow, needs Kafka tools"]
fn kafkas_tools_add_and_remove_voters() {
    let mut cluster = Cluster::start(3, &[]);
    let node = cluster.join(BOTH);
    let properties = cluster.properties(node);
    let servers = cluster.bootstrap();
    let controllers = (1..=3).map(|id| cluster.controller(id)).collect::<Vec<_>>().join(",");
    let by_brokers = ["--bootstrap-server", &servers];
    let by_controllers = ["--bootstrap-controller", &controllers];
    let tool = |via: &[&str], rest: &[&str]| quick_tool("kafka-metadata-quorum", &[via, rest].concat(), "");
    for via in [by_brokers, by_controllers] {
        let config = [via.as_slice(), &["--command-config", &properties]].concat();
        let added = tool(&config, &["add-controller"]).ok();
        assert!(added.contains(&format!("Added controller {node}")), "{added}");
        let said = tool(&config, &["add-controller"]).failed();
        assert!(said.contains("DuplicateVoterException"), "{said}");
        let described = tool(&via, &["describe", "--replication"]).ok();
        assert_eq!(described.matches("Follower").count(), 3, "{described}");
        let directory = directory(&quorum(&mut cluster, 1).unwrap().voters, node).unwrap();
        let directory = storage::kafka_uuid::encode(directory);
        let gone = ["remove-controller", "-i", &node.to_string(), "-d", &directory];
        let removed = tool(&via, &gone).ok();
        assert!(removed.contains("Removed KRaft controller") || removed.contains(&directory), "{removed}");
        let said = tool(&via, &gone).failed();
        assert!(said.contains("VoterNotFoundException"), "{said}");
        let status = tool(&via, &["describe", "--status"]).ok();
        assert!(status.contains("CONTROLLER://127.0.0.1:"), "{status}");
    }
    let listed =
        quick_tool("kafka-cluster", &["list-endpoints", "--bootstrap-controller", &controllers], "").ok();
    assert_eq!(listed.matches("controller").count(), 4, "{listed}");
}

#[test]
fn an_unregistered_broker_exits_with_an_error() {
    let mut cluster = Cluster::start(1, &[]);
    let broker = cluster.join(BROKER);
    let request = UnregisterBrokerRequest::default().with_broker_id(broker.into());
    assert_eq!(Wire::connect(&cluster.node(1).address()).call(0, &request).error_code, 0);
    assert!(!cluster.node(broker).await_end().success());
    let log = cluster.node(broker).log();
    let last = log.lines().last().unwrap_or_default();
    assert!(last.starts_with(&format!("drave: broker {broker} was unregistered")), "{last}");
    cluster.node(broker).restart();
    cluster.until(1, "orders", "the broker registered again", |metadata| {
        (metadata.brokers.len() == 2).then_some(())
    });
}

/// A broker is added, gets a partition, gives it back and is removed.
#[test]
#[ignore = "slow, needs Kafka tools"]
fn a_broker_is_added_and_removed() {
    let mut cluster = Cluster::start(1, &[]);
    Wire::connect(&cluster.node(1).address()).create_topic("orders", 1);
    let broker = cluster.join(BROKER);
    let servers = cluster.bootstrap();
    for (replicas, leader) in [(format!("[{broker}]"), broker), ("[1]".to_owned(), 1)] {
        let plan = cluster.node(1).scratch().join("plan.json");
        let partition = format!(r#"{{"topic": "orders", "partition": 0, "replicas": {replicas}}}"#);
        std::fs::write(&plan, format!(r#"{{"version": 1, "partitions": [{partition}]}}"#)).unwrap();
        let file = plan.display().to_string();
        let args = ["--bootstrap-server", &servers, "--reassignment-json-file", &file, "--execute"];
        quick_tool("kafka-reassign-partitions", &args, "").ok();
        cluster.until(1, "orders", "the moved partition", |metadata| {
            (metadata.topics.first()?.partitions.first()?.leader_id.0 == leader).then_some(())
        });
    }
    assert!(cluster.node(broker).terminate().success());
    let controllers = cluster.controller(1);
    let id = broker.to_string();
    let args = ["unregister", "--bootstrap-controller", &controllers, "--id", &id];
    let said = quick_tool("kafka-cluster", &args, "").ok();
    assert!(said.contains(&format!("Broker {id} is no longer registered")), "{said}");
    let left = cluster.metadata(1, "orders");
    assert_eq!(left.brokers.len(), 1);
}
