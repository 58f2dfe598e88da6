//! The commands for clusters, against this build and against Apache Kafka.

use crate::support::broker::{Broker, this_build};
use crate::support::cluster::{BROKER, Cluster};
use crate::support::kafka::{LocalKafka, kafka_home, script};
use crate::support::port::Port;
use crate::support::process::{Output, Running, run, wait_until};
use crate::support::wire::Wire;
use crate::transaction_requests::Producer;
use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use storage::testing::skipped;
use tempfile::TempDir;

/// Long enough for a busy machine.
pub const TIMEOUT: Duration = Duration::from_millis(60_000);
const PAGE: &str = include_str!("../../docs/command-line.md");

/// A user with an empty home directory, whose cluster is at `address`.
pub struct User {
    pub home: TempDir,
    pub address: String,
}

impl User {
    pub fn of(address: &str) -> User {
        let home = tempfile::tempdir().unwrap();
        symlink(this_build(), home.path().join("drave")).unwrap();
        let user = User { home, address: address.to_owned() };
        user.drave(&format!("links {}", user.home.path().display())).ok();
        user
    }

    pub fn command(&self, program: &str, args: &[&str]) -> Command {
        let mut command = Command::new(program);
        let path = format!("{}:/usr/bin:/bin", self.home.path().display());
        command.args(args).env_clear().env("PATH", path).env("HOME", self.home.path());
        command.env("DRAVE_BOOTSTRAP", &self.address);
        command
    }

    pub fn run(&self, program: &str, args: &[&str], stdin: &str) -> Output {
        run(&mut self.command(program, args), stdin.as_bytes(), TIMEOUT)
    }

    /// Runs a command line whose output goes to a terminal.
    fn types(&self, line: &str) -> String {
        self.run("script", &["-qec", line, "/dev/null"], "").ok().replace('\r', "")
    }

    /// Runs `drave` with these words.
    pub fn drave(&self, words: &str) -> Output {
        self.run("drave", &words.split(' ').collect::<Vec<_>>(), "")
    }
}

/// The commands of a page with their output.
fn documented(page: &str) -> impl Iterator<Item = (&str, &str)> {
    let blocks = page.split("```console\n").skip(1).map(|text| text.split("```").next().unwrap());
    blocks.flat_map(|block| block.split("$ ").skip(1)).map(|text| text.split_once('\n').unwrap())
}

/// Runs the commands of a page, and compares their output.
pub fn follow(page: &str, address: &str) {
    if !Path::new("/usr/bin/script").is_file() {
        return skipped("script, which stands for a terminal, is not installed");
    }
    let user = User::of(address);
    for (line, expected) in documented(page) {
        assert_eq!(user.types(line), expected, "{line}");
    }
}

#[test]
fn the_documented_commands_work() {
    follow(PAGE, &Broker::start(&[]).address());
}

#[test]
#[ignore = "slow"]
fn the_documented_commands_work_with_kafka() {
    let Some(kafka) = LocalKafka::start() else { return };
    follow(PAGE, &kafka.address());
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
    user.drave("partition balance --yes").ok();
    assert_eq!(replicas(&user), [4, 4, 4]);
    cluster.node(new).terminate();
    let nodes = || user.drave("node list").ok();
    wait_until("the cluster knows that the node has stopped", TIMEOUT, || nodes().contains("fenced"));
    assert_eq!(replicas(&user), [4, 4, 4], "a stopped node stays in the list");
    let refused = user.drave("partition balance --yes").failed();
    assert!(refused.contains("node 3 hosts replicas"), "a node that restarts keeps its replicas: {refused}");
    let refused = user.drave("node remove 3").failed();
    assert!(refused.contains("still hosts 4 replicas"), "{refused}");
    let waits = user.drave("ready --in-sync").failed();
    assert!(waits.contains("node 3 is not serving"), "{waits}");
    cluster.node(new).restart();
    user.drave("ready --in-sync --wait 50s").ok();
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
    user.drave("context use one").ok();
    assert_eq!(user.drave("topic list").ok(), "orders\t1\t1\n");
    let listed = user.drave("context list").ok();
    assert_eq!(listed, format!("one\ttrue\t{}\nother\tfalse\t{}\n", broker.address(), other.address()));
    user.drave("context remove one").ok();
    assert_eq!(user.drave("context list").ok().lines().count(), 1);
}

/// Runs a tool of Kafka and the link to this build with the same options. Returns the results if they differ.
pub fn difference(user: &User, home: &Path, tool: &str, options: &str, stdin: &str) -> Option<String> {
    let connection = format!("--bootstrap-server {}", user.address);
    // The subcommands of these tools have no connection.
    let parts = match tool {
        "kafka-metadata-quorum" | "kafka-features" => [&*connection, options],
        _ => [options, &*connection],
    };
    let args: Vec<&str> =
        parts.iter().flat_map(|part| part.split(' ')).filter(|arg| !arg.is_empty()).collect();
    let kafka = run(script(home, tool).args(&args), stdin.as_bytes(), TIMEOUT * 3);
    let own = user.run(tool, &args, stdin);
    // Kafka's tools print topics, groups, ACLs and settings in any order. The first ACL has a space before it.
    // They name the exceptions of Java after "due to".
    // Each tool knows the APIs of its own release.
    let reason = |line: &str| {
        let known = line.split(" [usable").next().filter(|line| !line.contains("UNSUPPORTED"));
        known.and_then(|line| line.split(" due to").next()).unwrap_or_default().trim().to_owned()
    };
    let settings = |line: String| match line.split_once("Configs: ") {
        Some((topic, settings)) => format!("{topic}{:?}", settings.split(',').collect::<BTreeSet<_>>()),
        None => line,
    };
    let lines = |out: &str| out.lines().map(reason).map(settings).collect::<BTreeSet<_>>();
    // Kafka's tools for groups exit with 0 after most errors.
    let is_stricter =
        tool.ends_with("-groups") && kafka.out.contains("Error") && own.status.code() == Some(1);
    let is_same = (own.status.code() == kafka.status.code() || is_stricter)
        && (lines(&own.out) == lines(&kafka.out) || !kafka.status.success());
    (!is_same).then(|| format!("{kafka}\n{own}\n"))
}

#[test]
#[ignore = "slow"]
fn links_with_the_names_of_kafkas_tools_behave_like_them() {
    let Some(home) = kafka_home() else { return };
    let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = Broker::start(&[authorizer, ("super.users", "User:ANONYMOUS")]);
    let user = User::of(&broker.address());
    let offsets = user.home.path().join("offsets.json");
    std::fs::write(&offsets, r#"{"partitions":[{"topic":"orders","partition":1,"offset":1}],"version":1}"#)
        .unwrap();
    let [moves, wrong_moves, topics, csv] = [
        ("moves", r#"{"partitions":[{"topic":"orders","partition":1,"replicas":[1]}],"version":1}"#),
        ("wrong-moves", r#"{"partitions":[{"topic":"orders","partition":1,"replicas":[7]}],"version":1}"#),
        ("topics", r#"{"topics":[{"topic":"orders"}],"version":1}"#),
        ("offsets.csv", "orders,1,2\n"),
    ]
    .map(|(name, text)| {
        let path = user.home.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    });
    user.drave("topic create orders --partitions 2 --config retention.ms=100000000").ok();
    user.drave("topic create shop.prices").ok();
    user.run("drave", &["produce", "orders", "--separator", ":"], "k1:apples\nk2:pears\nk3:plums\n").ok();
    user.drave("group seek readers --topic orders --to start --yes").ok();
    let with_keys = "--reader-property parse.key=true --reader-property key.separator=:";
    let parts = "--formatter-property print.key=true --formatter-property print.partition=true";
    let cases = [
        ("kafka-topics", "--list", ""),
        ("kafka-topics", "--list --topic shop.*", ""),
        ("kafka-topics", "--describe", ""),
        ("kafka-topics", "--describe --topic nothing", ""),
        ("kafka-topics", "--describe --topics-with-overrides", ""),
        ("kafka-topics", "--describe --under-replicated-partitions", ""),
        ("kafka-topics", "--delete --topic nothing", ""),
        ("kafka-topics", "--create --topic orders", ""),
        ("kafka-topics", "--create --topic orders --if-not-exists", ""),
        ("kafka-topics", "--alter --topic orders --partitions 1", ""),
        ("kafka-topics", "--wrong", ""),
        ("kafka-topics", "", ""),
        ("kafka-console-consumer", &format!("--topic orders --from-beginning --max-messages 3 {parts}"), ""),
        ("kafka-console-consumer", "--topic orders --partition 1 --offset 1 --max-messages 1", ""),
        ("kafka-console-consumer", "--topic new --timeout-ms 500", ""),
        ("kafka-console-consumer", "--from-beginning", ""),
        ("kafka-console-producer", &format!("--topic keys {with_keys}"), "a:1\nb:2\nc:3\n"),
        (
            "kafka-console-producer",
            "--topic absent --timeout 1000 --reader-property null.marker=- --reader-property parse.headers=true",
            "a:1,b:-\tapples\n-\t-\n",
        ),
        (
            "kafka-console-consumer",
            "--topic absent --max-messages 2 --formatter-property print.headers=true --formatter-property \
             null.literal=nothing --command-property auto.offset.reset=earliest",
            "",
        ),
        ("kafka-consumer-groups", "--list", ""),
        ("kafka-consumer-groups", "--list --state", ""),
        ("kafka-consumer-groups", "--describe --group readers", ""),
        ("kafka-consumer-groups", "--describe --group readers --state", ""),
        ("kafka-consumer-groups", "--describe --group nobody", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --topic orders --to-latest --dry-run", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --all-topics --to-offset 1 --execute", ""),
        (
            "kafka-consumer-groups",
            "--reset-offsets --group readers --topic orders:0 --to-offset 0 --execute",
            "",
        ),
        ("kafka-consumer-groups", "--reset-offsets --group readers --topic orders:0,1 --to-earliest", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --all-topics --shift-by -1 --dry-run", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --all-topics --to-current --export", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --topic orders:x --to-current", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --to-current", ""),
        ("kafka-consumer-groups", "--reset-offsets --group readers --topic orders --by-duration P1D", ""),
        (
            "kafka-consumer-groups",
            "--reset-offsets --group readers --topic orders --to-datetime 2020-01-01T00:00:00.000",
            "",
        ),
        ("kafka-consumer-groups", &format!("--reset-offsets --group readers --from-file {csv}"), ""),
        (
            "kafka-consumer-groups",
            "--reset-offsets --group readers --group others --topic orders --to-latest --execute --export",
            "",
        ),
        ("kafka-consumer-groups", "--list --state stable,empty", ""),
        ("kafka-consumer-groups", "--list --state --type", ""),
        ("kafka-consumer-groups", "--list --type classic", ""),
        ("kafka-consumer-groups", "--list --state wrong", ""),
        ("kafka-consumer-groups", "--describe --group readers --offsets --verbose", ""),
        ("kafka-consumer-groups", "--describe --group readers --members", ""),
        ("kafka-consumer-groups", "--describe --group readers --members --verbose", ""),
        ("kafka-consumer-groups", "--describe --all-groups --state --verbose", ""),
        ("kafka-consumer-groups", "--delete-offsets --group others --topic orders:0", ""),
        ("kafka-consumer-groups", "--delete --group nobody", ""),
        ("kafka-consumer-groups", "--describe", ""),
        ("kafka-configs", "--describe --entity-type topics --entity-name orders", ""),
        ("kafka-configs", "--describe --entity-type topics --entity-name nothing", ""),
        ("kafka-configs", "--describe --entity-type brokers --entity-name 1", ""),
        (
            "kafka-configs",
            "--alter --entity-type topics --entity-name orders --add-config cleanup.policy=[compact,delete]",
            "",
        ),
        ("kafka-configs", "--alter --entity-type topics --entity-name orders --add-config wrong=1", ""),
        (
            "kafka-configs",
            "--alter --entity-type users --entity-name al --add-config SCRAM-SHA-256=[password=a]",
            "",
        ),
        (
            "kafka-configs",
            "--alter --entity-type users --entity-name al --add-config producer_byte_rate=1000",
            "",
        ),
        ("kafka-configs", "--alter --user al --client-defaults --add-config request_percentage=12.5", ""),
        ("kafka-configs", "--alter --ip 10.0.0.1 --add-config connection_creation_rate=5", ""),
        ("kafka-configs", "--alter --ip 10.0.0.1 --add-config connection_creation_rate=0", ""),
        ("kafka-configs", "--alter --ip 10.0.0.1 --delete-config connection_creation_rate", ""),
        ("kafka-configs", "--describe --entity-type users --entity-name al", ""),
        ("kafka-configs", "--describe --entity-type users --entity-type clients", ""),
        ("kafka-configs", "--describe --entity-type clients --entity-default", ""),
        ("kafka-configs", "--describe --entity-type ips", ""),
        ("kafka-topics", "--describe --under-min-isr-partitions", ""),
        ("kafka-topics", "--describe --at-min-isr-partitions", ""),
        ("kafka-features", "describe", ""),
        ("kafka-features", "version-mapping --release-version 4.0-IV1", ""),
        ("kafka-features", "feature-dependencies --feature eligible.leader.replicas.version=1", ""),
        ("kafka-features", "upgrade --feature group.version=1", ""),
        ("kafka-features", "downgrade --feature transaction.version=1 --dry-run", ""),
        ("kafka-features", "disable --feature group.version --dry-run", ""),
        ("kafka-cluster", "cluster-id", ""),
        ("kafka-get-offsets", "--topic orders", ""),
        ("kafka-get-offsets", "--topic orders --time earliest", ""),
        ("kafka-get-offsets", "--topic nothing", ""),
        ("kafka-get-offsets", "--topic orders --time 9999999999999", ""),
        ("kafka-get-offsets", "--topic orders --time max-timestamp", ""),
        ("kafka-get-offsets", "--topic-partitions ord.*:1-2,shop.prices", ""),
        ("kafka-cluster", "list-endpoints", ""),
        ("kafka-get-offsets", "--wrong", ""),
        ("kafka-acls", "--add --allow-principal User:al --operation Read --topic orders --group readers", ""),
        (
            "kafka-acls",
            "--add --deny-principal User:eve --operation Write --topic o --resource-pattern-type prefixed",
            "",
        ),
        ("kafka-acls", "--add --allow-principal User:bo --consumer --topic shop --group shop", ""),
        (
            "kafka-acls",
            "--add --allow-principal User:bo --operation CreateTokens --user-principal User:al",
            "",
        ),
        ("kafka-acls", "--add --allow-principal User:bo --operation Describe --delegation-token t", ""),
        ("kafka-acls", "--list", ""),
        ("kafka-acls", "--list --topic orders", ""),
        ("kafka-acls", "--list --principal User:al", ""),
        ("kafka-acls", "--list --topic orders --resource-pattern-type match", ""),
        ("kafka-acls", "--add --allow-principal User:cy --producer --idempotent --topic shop", ""),
        ("kafka-acls", "--remove --force --allow-principal User:al --operation Read --topic orders", ""),
        ("kafka-acls", "--add --topic orders", ""),
        ("kafka-delete-records", &format!("--offset-json-file {}", offsets.display()), ""),
        ("kafka-delete-records", "--offset-json-file /nothing", ""),
        ("kafka-leader-election", "--election-type preferred --topic orders --partition 0", ""),
        ("kafka-leader-election", "--election-type PREFERRED --all-topic-partitions", ""),
        ("kafka-leader-election", "--election-type preferred --topic nothing --partition 0", ""),
        ("kafka-leader-election", "--election-type preferred", ""),
        ("kafka-log-dirs", "--describe --topic-list shop.prices", ""),
        ("kafka-log-dirs", "--describe --broker-list 7", ""),
        ("kafka-broker-api-versions", "", ""),
        ("kafka-metadata-quorum", "describe --status", ""),
        ("kafka-metadata-quorum", "describe", ""),
        ("kafka-metadata-quorum", "remove-controller -i 7 -d AAAAAAAAAAAAAAAAAAAABw", ""),
        ("kafka-reassign-partitions", "--list", ""),
        (
            "kafka-reassign-partitions",
            &format!("--generate --topics-to-move-json-file {topics} --broker-list 1"),
            "",
        ),
        ("kafka-reassign-partitions", &format!("--execute --reassignment-json-file {moves}"), ""),
        (
            "kafka-reassign-partitions",
            &format!("--execute --reassignment-json-file {moves} --throttle 100000"),
            "",
        ),
        ("kafka-reassign-partitions", &format!("--verify --reassignment-json-file {moves}"), ""),
        ("kafka-reassign-partitions", &format!("--cancel --reassignment-json-file {moves}"), ""),
        ("kafka-reassign-partitions", &format!("--execute --reassignment-json-file {wrong_moves}"), ""),
        ("kafka-reassign-partitions", "--execute", ""),
    ];
    let differences =
        cases.iter().filter_map(|(tool, options, stdin)| difference(&user, &home, tool, options, stdin));
    let absent = User::of("127.0.0.1:1");
    let patience = user.home.path().join("client.properties");
    std::fs::write(&patience, "default.api.timeout.ms=1000\nrequest.timeout.ms=1000\n").unwrap();
    let without_broker = ["kafka-topics --list", "kafka-consumer-groups --list", "kafka-log-dirs --describe"];
    let without_broker = without_broker.iter().filter_map(|line| {
        let (tool, options) = line.split_once(' ').unwrap();
        let options = format!("{options} --command-config {}", patience.display());
        difference(&absent, &home, tool, &options, "")
    });
    let differences: Vec<String> = differences.chain(without_broker).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    // Both producers have chosen the same partition for a key.
    let keys =
        user.run("drave", &["consume", "keys", "--from", "start", "--exit", "-f", "%p %k %v\\n"], "").ok();
    assert_eq!((keys.lines().count(), keys.lines().collect::<BTreeSet<_>>().len()), (6, 3), "{keys}");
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
    wait_until("each member has a partition", TIMEOUT, || {
        let described = user.run("kafka-consumer-groups", &describe, "").out;
        let owners = described.lines().skip(2).filter_map(|line| line.split_whitespace().nth(6));
        owners.filter(|owner| *owner != "-").collect::<BTreeSet<_>>().len() == 2
    });
    let shown = user.drave("group show readers -o table").ok();
    assert!(shown.starts_with("Stable, 2 members\nlag: 0 records\n"), "{shown}");
    assert!(shown.contains(" ago: drave joined\n"), "{shown}");
    produce("0", "e\n");
    produce("1", "f\n");
    wait_until("each member prints its record", TIMEOUT, || {
        members.iter().all(|member| member.said().len() == 2)
    });
    members.iter_mut().for_each(|member| member.terminate(TIMEOUT));
    assert_eq!(user.run("drave", &all, "").ok(), "", "members commit when they leave");
}

#[test]
fn only_committed_transactions_are_read_on_request() {
    let broker = Broker::start(&[("transaction.state.log.replication.factor", "1")]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    let mut wire = Wire::connect(&broker.address());
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!((producer.produce(12, "orders", 0), producer.end(5, false)), (0, 0));
    user.run("drave", &["produce", "orders"], "plain\n").ok();
    let read = |words: &str| user.drave(&format!("consume orders --from start --exit{words}")).ok();
    assert_eq!(read(""), "value\nplain\n");
    // The coordinator writes the marker after its response.
    wait_until("the marker of the aborted transaction", TIMEOUT, || {
        let found = read(" --committed");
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
    user.drave(&format!("ready --wait 30s {connection}")).ok();
    assert_eq!(user.drave(&format!("user list {connection}")).ok(), "al\tSCRAM-SHA-256\n");
    broker.terminate(TIMEOUT);
}

#[test]
fn a_shell_completes_commands_and_names() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    user.drave("topic create prices").ok();
    assert_eq!(complete(&user, "", "to"), "topic");
    // A shell waits only briefly for the cluster, and may show no names on a busy machine.
    wait_until("the name of a topic", TIMEOUT, || complete(&user, "topic show", "or") == "orders");
    wait_until("the names of all topics", TIMEOUT, || {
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
