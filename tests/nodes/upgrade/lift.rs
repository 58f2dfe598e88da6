//! Clusters below `drave.version` 10: this release raises that level before it serves, unless an older node runs.

use super::feature_levels::{level, replace};
use crate::fixtures::admin::set_password;
use crate::fixtures::releases::{has_users, previous_release, release, releases};
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster, SHORT_SESSION};
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use std::path::{Path, PathBuf};

const NODES: [i32; 3] = [1, 2, 3];
const AUTHORIZER: [(&str, &str); 2] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

#[derive(Clone, Copy)]
enum Stop {
    Clean,
    Kill,
}

#[test]
#[ignore = "needs earlier releases"]
fn three_stopped_nodes_of_each_release_serve_the_same_data_with_this_one() {
    for (released, stop) in releases().iter().zip([Stop::Clean, Stop::Kill].into_iter().cycle()) {
        let has_users = has_users(released);
        let settings: &[_] = if has_users { &AUTHORIZER } else { &[] };
        let mut cluster = Cluster::running(released, &[BOTH; 3], settings);
        let before = fill(&mut cluster, has_users);
        for id in NODES {
            match stop {
                Stop::Clean => _ = cluster.node(id).terminate(),
                Stop::Kill => cluster.node(id).kill9(),
            }
            cluster.node(id).install(this_build());
        }
        cluster.begin();
        assert_eq!(contents(&cluster, has_users), before, "{}", released.display());
        assert_eq!(level(&mut cluster, 1, "drave.version"), 10);
        assert_eq!(level(&mut cluster, 1, "metadata.version"), 30);
    }
}

#[test]
#[ignore = "needs earlier releases"]
fn a_broker_that_never_returns_only_delays_the_lift() {
    let released = release("0.3.0");
    let replicas = [("default.replication.factor", "3"), ("min.insync.replicas", "2")];
    let settings = [&AUTHORIZER[..], &replicas, &[SHORT_SESSION]].concat();
    let mut cluster = Cluster::running(&released, &[BOTH, BOTH, BOTH, BROKER], &settings);
    let before = fill(&mut cluster, true);
    // Frozen nodes cannot fence each other.
    (1..=4).for_each(|id| cluster.node(id).pause());
    (1..=4).for_each(|id| cluster.node(id).kill9());
    NODES.iter().for_each(|id| cluster.node(*id).install(this_build()));
    NODES.iter().for_each(|id| cluster.node(*id).begin());
    wait_until("a node names the missing broker", || {
        cluster.node(1).log().contains("node 4, which may still run")
    });

    NODES.iter().for_each(|id| cluster.node(*id).kill9());
    NODES.iter().for_each(|id| cluster.node(*id).begin());
    NODES.iter().for_each(|id| cluster.node(*id).await_ready());
    wait_until("the missing broker is fenced", || cluster.is_fenced(1, 4));
    // That release has synced nothing, so after its crash only the missing broker may have the last records.
    let user = User::of(&cluster.bootstrap());
    for topic in ["orders", "__consumer_offsets"] {
        user.await_success(&format!("partition elect --unclean --yes --topic {topic}"));
    }
    assert_eq!(contents(&cluster, true), before);

    cluster.node(4).begin();
    assert!(!cluster.node(4).await_end().success());
    cluster.node(4).await_log("drave.version 10, which this release does not support");
    cluster.node(4).install(this_build());
    cluster.node(4).restart();
    cluster.until_whole();
}

#[test]
#[ignore = "needs earlier releases"]
fn a_node_exits_beside_an_older_one_and_its_former_release_starts_again() {
    for released in older_releases() {
        let has_users = has_users(&released);
        let settings: &[_] = if has_users { &AUTHORIZER } else { &[] };
        let mut cluster = Cluster::running(&released, &[BOTH; 3], settings);
        let before = fill(&mut cluster, has_users);
        refuse_to_upgrade(&mut cluster, 3, &released);
        assert_eq!(contents(&cluster, has_users), before, "{}", released.display());
    }
}

/// The only controller leads with this release, and has to find the brokers.
#[test]
#[ignore = "needs earlier releases"]
fn a_dedicated_controller_or_its_broker_exits_beside_an_older_node() {
    for released in older_releases() {
        let mut cluster = Cluster::running(&released, &[BROKER, CONTROLLER], &[]);
        let before = fill(&mut cluster, false);
        refuse_to_upgrade(&mut cluster, 2, &released);
        refuse_to_upgrade(&mut cluster, 1, &released);
        assert_eq!(contents(&cluster, false), before, "{}", released.display());
    }
}

#[test]
#[ignore = "needs earlier releases"]
fn a_new_controller_exits_without_becoming_a_voter_of_an_older_cluster() {
    let mut cluster = Cluster::running(&release("0.7.0"), &[BOTH], &[]);
    cluster.set("controller.quorum.auto.join.enable", "true");
    let added = cluster.add(BOTH);
    cluster.node(added).begin();
    assert!(!cluster.node(added).await_end().success());
    cluster.node(added).await_log("runs a release before 0.8.0");
    User::of(&cluster.node(1).address()).drave("topic create with-a-quorum").ok();
}

#[test]
#[ignore = "needs earlier releases"]
fn a_node_without_a_majority_names_the_missing_nodes_and_changes_nothing() {
    let released = release("0.5.0");
    let mut cluster = Cluster::running(&released, &[BOTH; 3], &[]);
    let before = fill(&mut cluster, false);
    NODES.iter().for_each(|id| _ = cluster.node(*id).terminate());
    cluster.node(1).install(this_build());
    cluster.node(1).begin();
    cluster.node(1).await_log("node 2 does not respond; node 3 does not respond");
    cluster.node(1).terminate();
    cluster.node(1).install(&released);
    cluster.begin();
    assert_eq!(contents(&cluster, false), before);
}

#[test]
#[ignore = "needs earlier releases"]
fn under_a_controller_of_the_previous_release_an_older_registration_has_to_go() {
    let mut cluster = Cluster::running(&release("0.7.0"), &[BOTH, BROKER, BROKER], &[]);
    assert!(cluster.node(3).terminate().success());
    for id in [1, 2] {
        replace(&mut cluster, id, &previous_release());
    }
    cluster.node(3).install(this_build());
    cluster.node(3).begin();
    assert!(!cluster.node(3).await_end().success());
    cluster.node(3).await_log("Start this node with 0.8.0 first");

    assert!(cluster.node(2).terminate().success());
    cluster.node(2).install(this_build());
    cluster.node(2).begin();
    cluster.node(2).await_log("`drave node remove 3`");
    assert_eq!(level(&mut cluster, 1, "drave.version"), 9);
    User::of(&cluster.node(1).address()).drave("node remove 3").ok();
    cluster.node(2).await_ready();
    assert_eq!(level(&mut cluster, 2, "drave.version"), 10);
}

#[test]
#[ignore = "needs earlier releases"]
fn the_lift_leaves_the_features_that_operators_may_lower() {
    const FEATURES: [&str; 4] = ["transaction.version", "group.version", "share.version", "streams.version"];
    let mut cluster = Cluster::running(&release("0.1.0"), &[BOTH], &[]);
    replace(&mut cluster, 1, this_build());
    assert_eq!(FEATURES.map(|name| level(&mut cluster, 1, name)), [0; 4]);
    replace(&mut cluster, 1, &previous_release());
    replace(&mut cluster, 1, this_build());
    let user = User::of(&cluster.bootstrap());
    user.drave("feature upgrade --yes").ok();
    assert_eq!(FEATURES.map(|name| level(&mut cluster, 1, name)), [2, 1, 1, 1]);
}

#[test]
#[ignore = "needs earlier releases"]
fn a_cordon_that_an_earlier_release_only_stored_takes_effect() {
    let mut cluster = Cluster::running(&release("0.4.0"), &[BOTH], &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("config set node 1 cordoned.log.dirs=*").ok();
    replace(&mut cluster, 1, this_build());
    user.await_text("disk --output table", "(cordoned)");
    user.refused("topic create after", "cordoned");
}

/// The releases before 0.8.0.
fn older_releases() -> Vec<PathBuf> {
    let mut releases = releases();
    releases.pop();
    releases
}

/// Starts one node with this build, which must exit, and then with its former release.
fn refuse_to_upgrade(cluster: &mut Cluster, id: i32, released: &Path) {
    assert!(cluster.node(id).terminate().success());
    cluster.node(id).install(this_build());
    cluster.node(id).begin();
    assert!(!cluster.node(id).await_end().success(), "{}", released.display());
    let log = cluster.node(id).log();
    assert!(log.contains("runs a release before 0.8.0") && log.contains("stop all nodes"), "{log}");
    cluster.node(id).install(released);
    cluster.node(id).restart();
}

/// Stores records and offsets, and perhaps a user and an ACL. Returns the [`contents`].
fn fill(cluster: &mut Cluster, with_users: bool) -> Vec<String> {
    let user = User::of(&cluster.bootstrap());
    user.await_success("topic create orders --partitions 3");
    cluster.until_whole();
    let lines: String = (0..300).map(|number| format!("order {number}\n")).collect();
    for partition in ["0", "1", "2"] {
        user.run("drave", &["produce", "orders", "--partition", partition], &lines).ok();
    }
    user.await_success("group seek billing --to 7 --topic orders --yes");
    if with_users {
        assert_eq!(set_password(&mut Wire::connect(&cluster.node(1).address()), "shop", "s"), [0, 0]);
        user.drave("acl add User:shop --operation read --topic orders").ok();
        user.await_text("user list", "shop");
        user.await_text("acl list", "shop");
    }
    let stored = contents(cluster, with_users);
    assert_eq!(stored[0], lines);
    stored
}

fn contents(cluster: &Cluster, with_users: bool) -> Vec<String> {
    let user = User::of(&cluster.bootstrap());
    let read = |partition| format!("consume orders --partition {partition} --from 0 --count 300");
    let mut found = Vec::from([0, 1, 2].map(|partition| user.await_success(&read(partition))));
    let offsets = user.await_success("group show billing");
    // The columns after topic, partition and offset can lag after a start.
    let offsets = offsets.lines().filter(|line| line.starts_with("orders\t"));
    let offsets: Vec<String> =
        offsets.map(|line| line.split('\t').take(3).collect::<Vec<_>>().join(" ")).collect();
    assert_eq!(offsets, ["orders 0 7", "orders 1 7", "orders 2 7"]);
    if with_users {
        found.extend(["user list", "acl list"].map(|words| user.await_success(words)));
    }
    found
}
