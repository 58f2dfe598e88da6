//! Rolling upgrades from the previous release and downgrades, while clients produce and consume.

use super::feature_levels::level;
use crate::fixtures::admin::set_password;
use crate::fixtures::releases::{previous_release, release};
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster, DEFAULT_COORDINATORS, DEFAULT_TIMEOUTS};
use crate::support::process::{run, wait_until};
use crate::support::survivors::Survivors;
use crate::support::wire::{Wire, batch};
use std::path::Path;
use std::process::Command;

const NODES: [i32; 3] = [1, 2, 3];
const NO_NEW_TOPICS: (&str, &str) = ("auto.create.topics.enable", "false");
/// Clients connect to the listener CLIENTS. Nodes and operators use the others, without a login.
const ACCESS_CONTROL: [(&str, &str); 4] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
    ("sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN"),
    (
        "listener.name.clients.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_guest="g";"#,
    ),
];
/// The text for `tests/clients/security.py`.
const LOGIN: &str =
    r#"{"protocol": "SASL_PLAINTEXT", "mechanism": "SCRAM-SHA-512", "username": "shop", "password": "s"}"#;
/// The rights that the clients need, and no others.
const RIGHTS: [&str; 3] = [
    "acl add User:shop --operation all --topic survive- --prefix",
    "acl add User:shop --operation read,describe --group follows --prefix",
    "acl add User:shop --operation read,describe --group unused",
];

const FEW_COORDINATORS: [(&str, &str); 2] =
    [("offsets.topic.num.partitions", "3"), ("share.coordinator.state.topic.num.partitions", "3")];
/// The topics and settings for `tests/clients/scheduled_jobs.py`.
const QUEUE: [&str; 4] = [
    "config set group workers share.auto.offset.reset=earliest share.delivery.count.limit=10",
    "config set group workers drave.share.backoff.ms=50 drave.share.priority=jobs:2",
    "topic create jobs --partitions 3 --config drave.queue.groups=workers,audit",
    "topic create later --partitions 3 --config drave.schedule.target=jobs",
];

/// Release 0.3.0 has formed the cluster, at level 5. The first node with this release lifts it.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients, earlier releases"]
fn a_cluster_that_was_never_finalised_loses_no_record_in_upgrades_and_downgrades() {
    let released = previous_release();
    let settings = [&[NO_NEW_TOPICS][..], &DEFAULT_TIMEOUTS, &DEFAULT_COORDINATORS].concat();
    let mut cluster = Cluster::running(&release("0.3.0"), &[BOTH; 3], &settings);
    roll(&mut cluster, &released);
    let clients = Survivors::start(&cluster.bootstrap());
    assert_eq!(level(&mut cluster, 1, "drave.version"), 5);
    clients.endure("lift", || roll_nodes(&mut cluster, &[1], this_build()));
    assert_eq!(level(&mut cluster, 1, "drave.version"), 10);
    for (step, program) in steps(&released) {
        clients.endure(step, || roll(&mut cluster, program));
    }
    clients.end();
}

#[test]
#[ignore = "slow, needs Python clients, previous release"]
fn dedicated_controllers_are_upgraded_before_or_after_their_brokers() {
    let released = previous_release();
    for order in [[1, 2, 3, 4, 5, 6], [4, 5, 6, 1, 2, 3]] {
        let roles = [[CONTROLLER; 3], [BROKER; 3]].concat();
        let mut cluster = Cluster::running(&released, &roles, &[NO_NEW_TOPICS]);
        let bootstrap = cluster.bootstrap();
        let clients = Survivors::of_script("survive.py", vec!["confluent-kafka"], &bootstrap, &[]);
        for (step, program) in steps(&released) {
            order
                .chunks(3)
                .for_each(|nodes| clients.endure(step, || roll_nodes(&mut cluster, nodes, program)));
        }
        clients.endure("finalise", || _ = drave(&bootstrap, "feature upgrade --yes"));
        clients.endure("restart", || roll_nodes(&mut cluster, &order, this_build()));
        clients.end();
        assert!(!(1..=3).any(|id| cluster.node(id).log().contains("fencing a broker")));
    }
}

/// Each release opens what the other has left: this one a journal, which the previous one ignores.
#[test]
#[ignore = "slow, needs Python clients, previous release"]
fn killed_nodes_are_upgraded_and_rolled_back_under_load() {
    let released = previous_release();
    let mut cluster = Cluster::running(&released, &[BOTH; 3], &[NO_NEW_TOPICS]);
    let clients = Survivors::of_script("survive.py", vec!["confluent-kafka"], &cluster.bootstrap(), &[]);
    for (step, program) in steps(&released) {
        for id in NODES {
            clients.endure(step, || {
                cluster.node(id).kill9();
                cluster.node(id).install(program);
                cluster.node(id).restart();
                cluster.until_whole();
            });
        }
    }
    clients.end();
}

/// The clients log in as a user with few rights. The groups of two of them use the consumer protocol. After each
/// step, all nodes know the users and ACLs that were added by nodes of either release.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients, previous release"]
fn rolling_upgrades_and_downgrades_keep_users_acls_and_groups() {
    let released = previous_release();
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[&[NO_NEW_TOPICS], &ACCESS_CONTROL[..]].concat());
    let listeners = NODES.map(|id| cluster.add_listener(id, "CLIENTS", "SASL_PLAINTEXT"));
    NODES.iter().for_each(|id| cluster.node(*id).install(&released));
    cluster.begin();
    add_user(&mut cluster, "shop");
    RIGHTS.iter().for_each(|words| _ = drave(&cluster.bootstrap(), words));
    let clients = Survivors::with_environment(
        &listeners.join(","),
        &[("DRAVE_LOGIN", LOGIN), ("DRAVE_CONSUMER_PROTOCOL", "confluent-kafka java")],
    );
    for (step, program) in steps(&released) {
        clients.endure(step, || roll(&mut cluster, program));
        add_user(&mut cluster, step);
        check_access(&mut cluster, &listeners);
    }
    clients.end();
}

/// Jobs pass through a schedule topic and a queue all the time, also while the new level is finalised and afterwards.
#[test]
#[ignore = "needs Python clients, previous release"]
fn rolling_upgrades_and_downgrades_keep_schedules_queues_and_share_groups() {
    let released = previous_release();
    let mut cluster =
        Cluster::running(&released, &[BOTH; 3], &[&[NO_NEW_TOPICS], &FEW_COORDINATORS[..]].concat());
    let bootstrap = cluster.bootstrap();
    QUEUE.iter().for_each(|words| _ = drave(&bootstrap, words));
    let clients = Survivors::of_script("scheduled_jobs.py", vec!["jobs"], &bootstrap, &[]);
    for (step, program) in steps(&released) {
        clients.endure(step, || roll(&mut cluster, program));
    }
    wait_until("the controller names the new level", || {
        NODES.iter().any(|id| cluster.node(*id).log().contains("upgrade --feature drave.version=11"))
    });
    clients.endure("finalise", || _ = drave(&bootstrap, "feature upgrade --yes"));
    assert!(drave(&bootstrap, "feature list").contains("drave.version\t11\t"));
    clients.endure("restart", || roll(&mut cluster, this_build()));
    clients.end();
    wait_until("the queue deletes the finished jobs", || {
        // Takes the jobs whose last acknowledgement has failed.
        drave(&bootstrap, "consume jobs --share workers --exit");
        drave(&bootstrap, "consume jobs --from start --exit").is_empty()
    });

    assert!(cluster.node(1).terminate().success());
    cluster.node(1).install(&released);
    cluster.node(1).begin();
    assert!(!cluster.node(1).await_end().success(), "the previous release runs at the new level");
}

/// The names and binaries of the rounds.
fn steps(released: &Path) -> [(&'static str, &Path); 3] {
    [("upgrade", this_build()), ("downgrade", released), ("second-upgrade", this_build())]
}

/// Restarts one node after the other with `program`. Each restart waits until all replicas are in sync.
fn roll(cluster: &mut Cluster, program: &Path) {
    roll_nodes(cluster, &NODES, program);
}

fn roll_nodes(cluster: &mut Cluster, nodes: &[i32], program: &Path) {
    for &id in nodes {
        cluster.until_whole();
        assert!(cluster.node(id).terminate().success(), "node {id} does not stop cleanly");
        cluster.node(id).install(program);
        cluster.node(id).restart();
    }
    cluster.until_whole();
}

/// Adds a user with a right.
fn add_user(cluster: &mut Cluster, name: &str) {
    let mut wire = Wire::connect(&cluster.node(1).address());
    assert_eq!(set_password(&mut wire, name, "s"), [0, 0]);
    drave(&cluster.bootstrap(), &format!("acl add User:{name} --operation read --topic {name}"));
}

/// All nodes list the same users and ACLs, and refuse a user without rights.
fn check_access(cluster: &mut Cluster, listeners: &[String; 3]) {
    let mut listed = |id| {
        let address = cluster.node(id).address();
        ["user list", "acl list"].map(|words| drave(&address, words))
    };
    wait_until("all nodes list the same users and ACLs", || {
        let first = listed(1);
        first == listed(2) && first == listed(3)
    });
    for address in listeners {
        let refused = Wire::log_in(address, "guest", "g").produce("survive-guest", 0, batch());
        assert_eq!(refused.unwrap_err().to_string(), "error code 29", "{address}");
    }
}

/// Runs a command of this build.
fn drave(bootstrap: &str, words: &str) -> String {
    let mut command = Command::new(this_build());
    run(command.args(words.split(' ')).env("DRAVE_BOOTSTRAP", bootstrap), b"").ok()
}
