//! `drave status`, `drave client` and `drave debug`: the problems of a cluster, its busiest clients, and all that a bug
//! report needs.

use crate::fixtures::share::{Member, REJECT, begin_at_start, produce};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster};
use crate::support::process::{Running, wait_until};
use crate::support::wire::{Wire, batch_of};
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn a_missing_node_is_a_problem_until_it_is_back() {
    let mut cluster = Cluster::start(3, &[]);
    let user = User::of(&cluster.bootstrap());
    Wire::connect(&cluster.node(1).address()).create_topic("orders", 1);
    user.wait_for("status");
    cluster.node(3).kill9();
    for problem in ["node 3 is not serving clients", "under-replicated partitions: orders-0"] {
        wait_until(problem, || user.drave("status").out.contains(problem));
    }
    assert_eq!(user.drave("status -o json").status.code(), Some(1));
    let listed = user.drave("status").out;
    assert!(
        listed.contains("start the node") && !listed.contains("replacement") && !listed.contains("drain"),
        "{listed}"
    );
    let shown = user.in_80_columns("drave status");
    assert!(shown.out.starts_with("unhealthy: 1 problem\n") && shown.status.code() == Some(1), "{shown}");
    assert_eq!(shown.out.matches("node 3").count(), 1, "{shown}");
    cluster.node(3).restart();
    user.wait_for("status");
}

#[test]
fn a_lost_quorum_is_one_problem_that_other_commands_name_too() {
    let mut cluster = Cluster::start(3, &[]);
    let user = User::of(&cluster.node(2).address());
    user.drave("topic create orders --partitions 3").ok();
    user.wait_for("status");
    cluster.node(3).kill9();
    cluster.node(1).kill9();
    let shown = user.drave("status -o table");
    assert!(shown.out.starts_with("unhealthy: 1 problem\n\nthe metadata quorum is unavailable"), "{shown}");
    assert!(
        shown.out.contains("start nodes 1,3, ") && shown.out.contains("if it leads them: orders"),
        "{shown}"
    );
    let listed = user.drave("status").out;
    assert!(
        listed.contains("node 1 is not serving clients") && !listed.contains("new records are stored"),
        "{listed}"
    );
    for command in ["node list", "group list"] {
        let said = user.drave(command).err;
        assert!(said.contains("no quorum, because there is no answer from nodes 1,3"), "{said}");
    }
    let said = cluster.node(2).scratch().join("said");
    let waiting = Running::start(&mut user.command("drave", &["group", "show", "readers"]), &said);
    wait_until("a waiting command names the cause", || {
        waiting.said().contains("still trying, but the controllers")
    });
}

#[test]
fn an_unreachable_address_is_not_taken_for_a_failed_node() {
    let broker = Broker::start(&[("advertised.listeners", "PLAINTEXT://127.0.0.1:1")]);
    let shown = User::of(&broker.address()).drave("status -o table");
    let problem =
        "the advertised address of node 1 cannot be reached from this machine: 127.0.0.1:1 (nothing is";
    assert!(shown.out.starts_with(&format!("unhealthy: 1 problem\n\n{problem}")), "{shown}");
}

#[test]
fn ignored_keys_and_rejected_records_are_warnings() {
    let broker = Broker::start(&[("log.retention.hour", "a-secret"), ("log.message.format.version", "2.8")]);
    broker.await_log(" (new)");
    let user = User::of(&broker.address());
    user.drave("topic create orders --config max.message.bytes=100").ok();
    Wire::connect(&broker.address()).produce("orders", 0, batch_of(&[7; 500])).unwrap_err();
    let shown = user.drave("status -o table").ok();
    for text in [
        "with 2 warnings",
        "the setting log.retention.hour,",
        "can delete it; if you want that value, rename the key to log.retention.hours;",
        "orders has rejected",
    ] {
        assert!(shown.contains(text) && !shown.contains("a-secret"), "{shown}");
    }
}

#[test]
fn groups_are_listed_with_their_lag_for_people_and_on_request() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.run("drave", &["produce", "orders"], "a\nb\nc\n").ok();
    user.drave("group seek readers --topic orders --to 1 --create consumer --yes").ok();
    assert_eq!(user.drave("group list").ok(), "readers\tEmpty\t1\t\n");
    assert_eq!(user.drave("group list --lag").ok(), "readers\tEmpty\t1\t\t0\t2\n");
    assert!(user.drave("group list -o table").ok().contains("MEMBERS  LAG"));
}

#[test]
fn a_table_of_clients_omits_the_connections_between_nodes() {
    let cluster = Cluster::start(2, &[]);
    let user = User::of(&cluster.bootstrap());
    user.run("drave", &["produce", "orders"], "a\n").ok();
    let listed = |format| user.drave(&format!("client list -o {format}")).ok();
    let has_nameless = |text: &str| text.lines().any(|it| it.contains("127.0.0.1") && !it.contains("drave"));
    wait_until("a follower is listed", || has_nameless(&listed("tabs")));
    let shown = listed("table");
    assert!(!has_nameless(&shown) && shown.contains("drave"), "{shown}");
}

#[test]
fn the_problems_of_a_dedicated_controller_are_listed() {
    let cluster = Cluster::of(&[CONTROLLER, BROKER], &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("config set node default min.insync.replicas=2").ok();
    user.await_text("status", "node 1 is configured with min.insync.replicas=1");
}

#[test]
fn a_missing_or_different_token_key_is_a_warning() {
    const KEY: &str = "delegation.token.secret.key";
    let mut cluster = Cluster::prepared(&[BOTH, BROKER], &[]);
    cluster.node(1).set(KEY, "first");
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    let mut status = user.wait_for("status");
    for (found, next_key) in [("none", "second"), ("another", "first")] {
        assert!(
            status.contains(&format!("{KEY} has one value on node 1, and {found} on node 2")),
            "{status}"
        );
        cluster.node(2).set(KEY, next_key);
        cluster.node(2).restart();
        status = user.wait_for("status");
    }
    assert!(!status.contains(KEY), "{status}");
}

#[test]
fn an_address_in_another_cluster_is_a_problem() {
    let other = Broker::start(&[]);
    let broker = Broker::start(&[("advertised.listeners", &format!("PLAINTEXT://{}", other.address()))]);
    let user = User::of(&broker.address());
    assert!(user.drave("status").out.contains("belongs to a node of another cluster"));
    assert!(user.drave("ready --in-sync").failed().contains("another cluster"));
}

#[test]
fn delays_are_shown_for_each_cause() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    user.run("drave", &["produce", "orders"], "apples\n").ok();
    let listed = user.drave("status --delays").ok();
    let written = listed.lines().next().unwrap().split('\t').collect::<Vec<_>>();
    assert_eq!((written.len(), written[1], listed.lines().count()), (5, "write records", 5), "{listed}");
    assert!(written[2].parse::<f64>().is_ok(), "{listed}");
}

#[test]
fn a_bundle_has_settings_metrics_and_logs_without_secrets() {
    let broker = Broker::start(&[
        ("delegation.token.secret.key", "a-secret-key"),
        ("drave.http.listeners", "127.0.0.1:0"),
    ]);
    wait_until("the operator sees the console's link", || broker.log().contains("/console/#key="));
    let user = User::of(&broker.address());
    user.drave("topic create orders --config retention.ms=7d").ok();
    let archive = user.home.path().join("bundle.tar.gz").display().to_string();
    user.drave(&format!("debug bundle {archive}")).ok();
    assert!(user.drave(&format!("debug bundle {archive}")).failed().contains("already exists"));
    let texts = user.run("tar", &["-xzOf", &archive], "").ok();
    for text in
        ["retention.ms", "kafka_brokers", " ready on ", "write records", "delegation.token.secret.key"]
    {
        assert!(texts.contains(text), "{text}");
    }
    assert!(!texts.contains("a-secret-key") && !texts.contains("#key="));
}

#[test]
fn the_busiest_client_is_listed_first() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let mut wire = Wire::named(&broker.address(), "busy");
    wire.create_topic("orders", 1);
    let is_done = AtomicBool::new(false);
    let output = std::thread::scope(|threads| {
        threads.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                wire.produce("orders", 0, batch_of(&[7; 10_000])).unwrap();
            }
        });
        let output = user.drave("client list --count 1");
        is_done.store(true, Ordering::Relaxed);
        output
    });
    let listed = output.ok();
    let fields: Vec<&str> = listed.trim_end().split('\t').collect();
    assert_eq!(fields[2..5], ["User:ANONYMOUS", "busy", "-"], "{listed}");
}

/// A broker whose anonymous user may do everything that no ACL denies.
fn with_authorizer() -> (Broker, User) {
    let broker = Broker::start(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    let user = User::of(&broker.address());
    user.drave("acl add User:ANONYMOUS --operation all --topic *").ok();
    (broker, user)
}

/// `verb` is `add` or `delete`.
fn denial(user: &User, verb: &str, operation: &str, topic: &str) {
    user.drave(&format!(
        "acl {verb} User:ANONYMOUS --deny --host 127.0.0.1 --operation {operation} --topic {topic}"
    ))
    .ok();
}

/// Nothing is copied to `target` while the operation on `topic` is denied, and `drave status` says why.
fn assert_copy_waits(user: &User, operation: &str, topic: &str, target: &str) {
    let reason = format!("no {operation} permission on topic {topic}");
    let is_reported = || user.drave("status").out.to_lowercase().contains(&reason);
    let copies = || user.drave(&format!("consume {target} --from start --exit")).ok();
    wait_until("status names the permission", is_reported);
    assert_eq!(copies(), "");
    denial(user, "add", "describe", target);
    assert!(!is_reported(), "the user may not know the target");
    denial(user, "delete", "describe", target);
    denial(user, "delete", operation, topic);
    wait_until("the record is copied", || copies() == "job\n");
    user.wait_for("status");
}

#[test]
fn scheduled_records_wait_for_a_revoked_permission() {
    let (_broker, user) = with_authorizer();
    user.drave("topic create due").ok();
    user.drave("topic create jobs --config drave.schedule.target=due").ok();
    denial(&user, "add", "read", "jobs");
    produce(&user, "job\n");
    assert_copy_waits(&user, "read", "jobs", "due");
}

#[test]
fn dead_letters_wait_for_a_revoked_permission() {
    let (broker, user) = with_authorizer();
    let topic = Wire::connect(&broker.address()).create_topic("jobs", 1);
    user.drave("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true").ok();
    let set = |setting: &str| user.drave(&format!("config set group workers {setting}"));
    let name = "errors.deadletterqueue.topic.name=dlq.jobs";
    let copy = "errors.deadletterqueue.copy.record.enable=true";
    set(&format!("{name} {copy}")).ok();
    denial(&user, "add", "write", "dlq.jobs");
    for setting in [name, copy, "drave.share.ttl.ms=0"] {
        assert!(set(setting).failed().contains("Write permission"), "{setting}");
    }
    set("drave.share.ttl.ms=-1 drave.share.backoff.ms=1").ok();
    produce(&user, "job\n");
    begin_at_start(&broker.address());
    let mut member = Member::connect(&broker.address(), "member", topic);
    wait_until("the member has the record", || member.fetch(1) == [0]);
    member.acknowledge(REJECT, &[0]);
    assert_copy_waits(&user, "write", "dlq.jobs", "dlq.jobs");
}
