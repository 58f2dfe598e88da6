//! The commands for clusters, against this build and against Apache Kafka.

use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, follow};
use crate::support::broker::{Broker, this_build};
use crate::support::cluster::{BROKER, Cluster};
use crate::support::port::Port;
use crate::support::process::{Running, wait_until};
use crate::support::wire::Wire;
use std::collections::BTreeSet;
use std::process::Command;

/// Runs the samples of docs/use/command-line.md after the README's record, as the page asks.
pub fn follow_the_quick_start(address: &str) {
    User::of(address).run("drave", &["produce", "greetings"], "hello\n").ok();
    follow(include_str!("../../../docs/use/command-line.md"), address);
}

#[test]
fn the_documented_commands_work() {
    follow_the_quick_start(&Broker::start(&[]).address());
}

#[test]
fn the_page_on_records_shows_what_its_commands_print() {
    follow(include_str!("../../../docs/use/records.md"), &Broker::start(&[]).address());
}

#[test]
fn tables_plans_prompts_errors_and_help_fit_the_terminal() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let queue = "mails-to-the-customers-of-the-shop";
    for (line, text) in [
        (format!("drave queue create {queue} --group mailers"), "retries a failing job"),
        (format!("drave queue show {queue}"), queue),
        (format!("drave queue delete {queue}"), "[y/N]"),
        (format!("drave topic show {queue} {queue}.and.a.much.longer.name.of.a.topic"), "exist"),
        ("drave status".into(), "healthy"),
        ("NO_COLOR=1 drave --help".into(), "FIND PROBLEMS"),
        ("NO_COLOR=1 drave topic set".into(), "Usage:"),
    ] {
        let output = user.in_80_columns(&line);
        assert!(output.out.contains(text), "{output}");
    }
}

#[test]
fn exit_codes_tell_the_kind_of_a_failure() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    for (words, code, text) in [
        ("topic create orders", 1, "orders"),
        ("topic create orders --if-missing", 0, ""),
        ("topic create --partitions 0 orders", 2, "0 is not in 1.."),
        ("topic delete orders", 2, "--yes"),
        ("topic show nothing", 3, "drave: topic nothing: does not exist\n"),
        ("consume nothing", 3, "does not exist"),
        ("consume orders --partition 7", 3, "partition 7 does not exist"),
        ("group show nobody", 3, "drave: group nobody: does not exist\n"),
        ("topic list --context none", 3, "drave context list"),
        (
            "ready --bootstrap 127.0.0.1:1",
            4,
            "drave: cannot reach 127.0.0.1:1: nothing is listening on that port\n",
        ),
        ("ready --nodes 2", 1, "1 of 2 nodes are serving clients"),
        ("topic list", 0, ""),
    ] {
        let output = user.drave(words);
        assert_eq!(output.status.code(), Some(code), "{output}");
        assert!(output.err.contains(text), "{output}");
    }
    assert_eq!(user.drave("topic list").out, "orders\t1\t1\n");
    assert_eq!(
        user.drave("topic list -o json").out,
        "{\"topic\":\"orders\",\"partitions\":1,\"replicas\":1}\n"
    );
}

#[test]
fn an_unreachable_address_is_attributed_to_the_broker_that_advertises_it() {
    let unused = Port::reserve();
    let advertised = format!("127.0.0.1:{}", unused.number());
    let broker = Broker::start(&[("advertised.listeners", &format!("PLAINTEXT://{advertised}"))]);
    let output = User::of(&broker.address()).drave("topic create orders");
    let text =
        format!("cannot reach {advertised} (broker 1 advertises it to clients of {})", broker.address());
    assert!(output.status.code() == Some(4) && output.err.contains(&text), "{output}");
}

#[test]
#[ignore = "slow"]
fn partitions_move_to_a_new_node_and_away_from_an_old_one() {
    let mut cluster = Cluster::start(2, &[("offsets.topic.num.partitions", "2")]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders --partitions 6").ok();
    let lines: String = (0..100).map(|number| format!("{number}\n")).collect();
    user.run("drave", &["produce", "orders"], &lines).ok();
    let replicas = |user: &User| {
        let nodes = user.drave("node list").ok();
        nodes.lines().map(|line| line.split('\t').nth(3).unwrap().parse().unwrap()).collect::<Vec<u32>>()
    };
    assert_eq!(replicas(&user), [6, 6]);
    assert!(user.drave("partition balance --yes").ok().is_empty(), "nothing has to move");
    let new = cluster.join(BROKER);
    assert_eq!(user.drave("partition balance").status.code(), Some(2), "it needs --yes");
    let balanced = user.drave("partition balance --yes");
    assert!(balanced.err.lines().last().is_some_and(|line| line.starts_with("reassigned ")), "{balanced}");
    assert_eq!(replicas(&user), [4, 4, 4]);
    cluster.node(new).terminate();
    let nodes = || user.drave("node list").ok();
    wait_until("the cluster knows that the node has stopped", || nodes().contains("fenced"));
    assert_eq!(replicas(&user), [4, 4, 4], "a stopped node stays in the list");
    let refused = user.drave("partition balance --yes").failed();
    assert!(refused.contains("node 3 hosts replicas"), "a node that restarts keeps its replicas: {refused}");
    let refused = user.drave("node remove 3").failed();
    assert!(refused.contains("still hosts 4 replicas"), "{refused}");
    let waits = user.drave("ready --in-sync").failed();
    assert!(waits.contains("node 3 is not serving"), "{waits}");
    cluster.node(new).restart();
    user.wait_for("ready --in-sync");
    user.drave(&format!("node drain {new} --yes")).ok();
    assert_eq!(replicas(&user), [6, 6, 0]);
    let refused = user.drave("node remove 3").failed();
    assert!(refused.contains("stop it first"), "{refused}");
    cluster.node(new).terminate();
    user.drave("node remove 3").ok();
    assert_eq!(replicas(&user), [6, 6]);
    assert_eq!(user.drave("node remove 3").status.code(), Some(3));
    assert_eq!(user.drave("consume orders --from start --exit").ok().lines().count(), 100);
    assert_eq!(user.drave("partition balance --without 1 --without 2").status.code(), Some(1));
}

#[test]
fn users_get_rights() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("super.users", "User:ANONYMOUS")]);
    let user = User::of(&broker.address());
    user.run("drave", &["user", "set", "al"], "secret\n").ok();
    assert_eq!(user.drave("user list").ok(), "al\tSCRAM-SHA-256,SCRAM-SHA-512\n");
    let rights = "User:al --operation read,describe --topic shop- --prefix";
    user.drave(&format!("acl add {rights}")).ok();
    let listed = ["read", "describe"]
        .map(|operation| format!("User:al\tallow\t{operation}\ttopic\tshop-\tprefix\t*\n"));
    assert_eq!(user.drave("acl list").ok(), listed.concat());
    user.drave(&format!("acl delete {rights}")).ok();
    assert_eq!(user.drave("acl list").ok(), "");
    assert_eq!(user.drave(&format!("acl delete {rights}")).status.code(), Some(3));
    assert_eq!(user.drave("acl add al --operation read --topic a").status.code(), Some(2));
    user.drave("acl add User:bob --operation create-tokens --user-principal User:carol").ok();
    let tokens = "User:bob\tallow\tcreate-tokens\tuser\tUser:carol\tliteral\t*\n";
    assert_eq!(user.drave("acl list").ok(), tokens);
    user.drave("user delete al").ok();
    user.drave("config set node default log.retention.ms=5000").ok();
    let settings = user.drave("config show node 1").ok();
    assert!(settings.contains("log.retention.ms\t5000\tDYNAMIC_DEFAULT_BROKER_CONFIG\n"), "{settings}");
}

#[test]
fn a_refused_search_for_dead_letters_names_the_permission() {
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("allow.everyone.if.no.acl.found", "true")]);
    let user = User::of(&broker.address());
    user.drave("acl add User:ANONYMOUS --operation read --group workers").ok();
    let refused = user.drave("group dead-letters workers");
    assert_eq!(refused.status.code(), Some(5));
    assert!(refused.failed().contains("DescribeConfigs on the group"));
}

#[test]
fn contexts_name_clusters() {
    let broker = Broker::start(&[]);
    let other = Broker::start(&[]);
    let mut user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    user.address.clear();
    user.drave(&format!("context add one --bootstrap {}", broker.address())).ok();
    user.drave(&format!("context add other --bootstrap {}", other.address())).ok();
    assert_eq!(user.drave("topic list").ok(), "");
    assert_eq!(user.drave("topic list --context one").ok(), "orders\t1\t1\n");
    let with_file = user.with_properties("client.id=shop", "topic list --context one");
    assert_eq!(with_file.ok(), "orders\t1\t1\n");
    user.drave("context use one").ok();
    assert_eq!(user.drave("topic list").ok(), "orders\t1\t1\n");
    let listed = user.drave("context list").ok();
    assert_eq!(listed, format!("one\ttrue\t{}\nother\tfalse\t{}\n", broker.address(), other.address()));
    user.drave("context remove one").ok();
    assert_eq!(user.drave("context list").ok().lines().count(), 1);
}

#[test]
fn feature_levels_are_raised_after_an_upgrade() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let connection = ["--bootstrap-server", &user.address];
    let kafka = |args: &[&str]| user.run("kafka-features.sh", &[&connection, args].concat(), "");
    let lowered = kafka(&["downgrade", "--feature", "group.version=0"]).ok();
    assert_eq!(lowered, "group.version was downgraded to 0.\n");
    let refused = user.drave("feature upgrade").failed();
    assert!(refused.contains("Raise group.version to 1?"), "{refused}");
    assert!(user.drave("feature list").ok().contains("group.version\t0\t0\t1\n"));
    user.drave("feature upgrade --yes").ok();
    assert!(user.drave("feature list").ok().contains("group.version\t1\t0\t1\n"));
    let release = kafka(&["upgrade", "--release-version", "4.3", "--dry-run"]).ok();
    assert!(release.contains("metadata.version can be upgraded to 30.\n"), "{release}");
    let unknown = kafka(&["upgrade", "--feature", "shop=1"]).failed();
    assert!(unknown.contains("Could not upgrade shop to 1. "), "{unknown}");
}

#[test]
fn options_that_only_kafkas_tools_have_name_another_way() {
    let user = User::of("127.0.0.1:1");
    let options =
        ["--bootstrap-server", "127.0.0.1:1", "--topic", "orders", "--line-reader", "com.example.Own"];
    let refused = user.run("kafka-console-producer.sh", &options, "").failed();
    assert!(refused.contains("--line-reader is not supported: use --reader-property"), "{refused}");
    assert!(user.run("kafka-topics.sh", &["--version"], "").ok().contains(env!("CARGO_PKG_VERSION")));
}

#[test]
fn members_of_a_group_share_the_partitions() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create orders --partitions 2").ok();
    let produce = |partition: &str, lines: &str| {
        user.run("drave", &["produce", "orders", "--partition", partition], lines).ok();
    };
    let all = ["consume", "orders", "--group", "readers", "--from", "start", "--exit"];
    produce("0", "a\nb\n");
    assert_eq!(user.run("drave", &all, "").ok(), "a\nb\n");
    assert_eq!(user.run("drave", &all, "").ok(), "", "the group has read them");
    produce("0", "c\nd\n");
    let one_record = [
        "--bootstrap-server",
        &user.address,
        "--topic",
        "orders",
        "--group",
        "readers",
        "--max-messages",
        "1",
    ];
    assert_eq!(user.run("kafka-console-consumer", &one_record, "").ok(), "c\n");
    assert_eq!(user.run("drave", &all, "").ok(), "d\n", "a record that was not printed is not committed");
    let start = |name: &str| {
        let mut command = Command::new(this_build());
        command.args(["consume", "orders", "--group", "readers", "--bootstrap", &user.address]);
        Running::start(&mut command, &user.home.path().join(name))
    };
    let mut members = ["one", "other"].map(start);
    let describe = ["--bootstrap-server", &user.address, "--describe", "--group", "readers"];
    wait_until("each member has a partition", || {
        let described = user.run("kafka-consumer-groups", &describe, "").out;
        let owners = described.lines().skip(2).filter_map(|line| line.split_whitespace().nth(6));
        owners.filter(|owner| *owner != "-").collect::<BTreeSet<_>>().len() == 2
    });
    let shown = user.drave("group show readers -o table").ok();
    assert!(shown.starts_with("Stable, 2 members\nlag: 0 records\n"), "{shown}");
    assert!(shown.contains(" ago: drave joined\n"), "{shown}");
    produce("0", "e\n");
    produce("1", "f\n");
    wait_until("each member prints its record", || members.iter().all(|member| member.said().len() == 2));
    members.iter_mut().for_each(|member| member.terminate());
    assert_eq!(user.run("drave", &all, "").ok(), "", "members commit when they leave");
}

#[test]
fn aborted_and_open_transactions_are_read_only_on_request() {
    let broker = Broker::start(&[("transaction.state.log.replication.factor", "1")]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    let mut wire = Wire::connect(&broker.address());
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!((producer.produce(12, "orders", 0), producer.end(5, false)), (0, 0));
    user.run("drave", &["produce", "orders"], "plain\n").ok();
    let read = |words: &str| user.drave(&format!("consume orders --from start --exit{words}")).ok();
    assert_eq!(read(" --uncommitted"), "value\nplain\n");
    // The coordinator writes the marker after its response.
    wait_until("the marker of the aborted transaction", || {
        let found = read("");
        assert!(["", "plain\n"].contains(&&*found), "{found}");
        !found.is_empty()
    });
    assert_eq!(producer.produce(12, "orders", 0), 0);
    assert_eq!(read(" --committed"), "plain\n", "does not wait for the end of a transaction");
}

/// The users can log in as soon as the cluster exists.
#[test]
fn a_formatted_directory_has_its_cluster_id_and_users() {
    let user = User::of("");
    let path = |name: &str| user.home.path().join(name).display().to_string();
    let port = Port::reserve();
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required";
    let server = format!(
        "listeners=SASL_PLAINTEXT://127.0.0.1:{0}\nsecurity.inter.broker.protocol=SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=SCRAM-SHA-256\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-256\n\
         sasl.mechanism.controller.protocol=SCRAM-SHA-256\n\
         listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config={module} username=\"al\" password=\"secret\";\n\
         log.dirs={1}\n",
        port.number(),
        path("data")
    );
    std::fs::write(path("server.properties"), server).unwrap();
    let client = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={module} username=\"al\" password=\"secret\";\n"
    );
    std::fs::write(path("client.properties"), client).unwrap();
    let id = user.run("kafka-storage", &["random-uuid"], "").ok().trim().to_owned();
    assert_eq!(id.len(), 22, "{id}");
    let config = path("server.properties");
    let format = |rest: &[&str]| {
        user.run("kafka-storage", &[&["format", "-t", &id, "-c", &config], rest].concat(), "")
    };
    let made = format(&["--standalone", "--add-scram", "SCRAM-SHA-256=[name=al,password=secret]"]).ok();
    assert!(made.contains("Formatting metadata directory"), "{made}");
    assert!(format(&[]).failed().contains("already formatted"));
    format(&["--ignore-formatted"]).ok();
    let other = ["format", "-t", "other", "-c", &config, "--ignore-formatted"];
    assert!(user.run("kafka-storage", &other, "").failed().contains("Expected other"));
    assert!(user.run("kafka-storage", &["info", "-c", &config], "").ok().contains(&id));
    let mut command = Command::new(this_build());
    let mut broker = Running::start(command.arg(&config), &user.home.path().join("log"));
    let connection =
        format!("--bootstrap 127.0.0.1:{} --command-config {}", port.number(), path("client.properties"));
    user.wait_for(&format!("ready {connection}"));
    assert_eq!(user.drave(&format!("user list {connection}")).ok(), "al\tSCRAM-SHA-256\n");
    broker.terminate();
}

#[test]
fn a_shell_completes_commands_and_names() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    user.drave("topic create prices").ok();
    assert_eq!(complete(&user, "", "to"), "topic");
    // A shell waits only briefly for the cluster, and may show no names on a busy machine.
    wait_until("the name of a topic", || complete(&user, "topic show", "or") == "orders");
    wait_until("the names of all topics", || {
        complete(&user, "topic show", "").starts_with("orders prices --")
    });
    assert_eq!(
        complete(&user, "topic show --bootstrap 127.0.0.1:1", "or"),
        "",
        "another cluster, which is down"
    );
    assert!(user.drave("--help").ok().contains("server.properties"));
}

/// The completions that bash offers for the word `last` after these words.
fn complete(user: &User, words: &str, last: &str) -> String {
    let line = format!(
        "source <(drave completion bash); COMP_WORDS=(drave {words} '{last}'); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1)); \
         COMP_TYPE=9; _clap_complete_drave drave '{last}' ''; printf '%s ' \"${{COMPREPLY[@]}}\""
    );
    user.run("bash", &["-c", &line], "").ok().trim().to_owned()
}
