//! Links with the names of Kafka's tools behave like those tools.

use crate::fixtures::share::{produce, queue};
use crate::fixtures::user::User;
use crate::groups::streams_groups::{STORY, begin};
use crate::queues::share_commands::{start_member, work};
use crate::support::broker::Broker;
use crate::support::kafka::{LocalKafka, tool_command};
use crate::support::process::{run, wait_until};
use std::collections::BTreeSet;

/// Runs a tool of Kafka and the link to this build with the same options. Returns the results if they differ.
pub fn difference(user: &User, tool: &str, options: &str, stdin: &str) -> Option<String> {
    let connection = format!("--bootstrap-server {}", user.address);
    // The subcommands of these tools have no connection.
    let parts = match tool {
        "kafka-metadata-quorum" | "kafka-features" => [&*connection, options],
        _ => [options, &*connection],
    };
    let args: Vec<&str> =
        parts.iter().flat_map(|part| part.split(' ')).filter(|arg| !arg.is_empty()).collect();
    let kafka = run(tool_command(tool).args(&args), stdin.as_bytes());
    let own = user.run(tool, &args, stdin);
    // Kafka's tools print topics, groups, ACLs and settings in any order. The first ACL has a space before it.
    // They name the exceptions of Java after "due to".
    // Each tool knows the APIs of its own release, so only their keys and the broker's versions are compared.
    let reason = |mut line: &str| {
        if tool == "kafka-broker-api-versions" {
            line = line.trim_start_matches(|c: char| c.is_alphabetic() || c == '\t').trim_end_matches(',');
        }
        let known = line.split(" [usable").next().filter(|line| !line.contains("UNSUPPORTED"));
        known.and_then(|line| line.split(" due to").next()).unwrap_or_default().trim().to_owned()
    };
    let settings = |line: String| match line.split_once("Configs: ") {
        Some((topic, settings)) => format!("{topic}{:?}", settings.split(',').collect::<BTreeSet<_>>()),
        None => line,
    };
    // The tool of Kafka 4.3 has no name for the newest level of `metadata.version`.
    let level = |line: String| line.replace("UNKNOWN 33", "4.4-IV2   ");
    let lines = |out: &str| out.lines().map(reason).map(settings).map(level).collect::<BTreeSet<_>>();
    // Kafka's tools for groups exit with 0 after most errors.
    let is_stricter =
        tool.ends_with("-groups") && kafka.out.contains("Error") && own.status.code() == Some(1);
    let is_same = (own.status.code() == kafka.status.code() || is_stricter)
        && (lines(&own.out) == lines(&kafka.out) || !kafka.status.success());
    (!is_same).then(|| format!("{kafka}\n{own}\n"))
}

#[test]
#[ignore = "slow, needs Kafka tools"]
fn links_with_the_names_of_kafkas_tools_behave_like_them() {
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
        cases.iter().filter_map(|(tool, options, stdin)| difference(&user, tool, options, stdin));
    let absent = User::of("127.0.0.1:1");
    let patience = user.home.path().join("client.properties");
    std::fs::write(&patience, "default.api.timeout.ms=1000\nrequest.timeout.ms=1000\n").unwrap();
    let without_broker = ["kafka-topics --list", "kafka-consumer-groups --list", "kafka-log-dirs --describe"];
    let without_broker = without_broker.iter().filter_map(|line| {
        let (tool, options) = line.split_once(' ').unwrap();
        let options = format!("{options} --command-config {}", patience.display());
        difference(&absent, tool, &options, "")
    });
    let differences: Vec<String> = differences.chain(without_broker).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    // Both producers have chosen the same partition for a key.
    let keys =
        user.run("drave", &["consume", "keys", "--from", "start", "--exit", "-f", "%p %k %v\\n"], "").ok();
    assert_eq!((keys.lines().count(), keys.lines().collect::<BTreeSet<_>>().len()), (6, 3), "{keys}");
}

#[test]
#[ignore = "slow, needs Kafka broker, Kafka tools"]
fn links_with_the_names_of_kafkas_tools_know_share_groups() {
    let kafka = LocalKafka::start();
    let user = queue(&kafka.address());
    produce(&user, "a\nb\nc\n");
    assert_eq!(work(&user, "--count 1"), "a\n");
    let parts = "--formatter-property print.offset=true --formatter-property print.partition=true";
    let released = format!("--topic jobs --group workers --release --max-messages 2 {parts}");
    let groups = [
        "--list",
        "--list --state",
        "--list --state stable",
        "--list --state wrong",
        "--describe --group workers",
        "--describe --group workers --verbose",
        "--describe --group workers --members",
        "--describe --all-groups --state --verbose",
        "--describe --group nobody",
        "--describe --group nobody --state",
        "--describe",
        "--reset-offsets --group workers --topic jobs --to-earliest --dry-run",
        "--reset-offsets --group workers --all-topics --to-latest --dry-run",
        "--reset-offsets --group workers --topic jobs:0 --to-datetime 2020-01-01T00:00:00.000 --execute",
        "--reset-offsets --group workers --topic jobs --to-earliest",
        "--reset-offsets --group workers --to-earliest --execute",
        "--reset-offsets --group workers --topic nothing --to-earliest --execute",
        "--delete-offsets --group nobody --topic jobs",
        "--delete --group nobody",
    ];
    let consumers = [&*released, "--topic jobs --group others --timeout-ms 500"];
    let cases = consumers.map(|options| ("kafka-console-share-consumer", options)).into_iter();
    let cases = cases.chain(groups.map(|options| ("kafka-share-groups", options)));
    let differences: Vec<String> =
        cases.filter_map(|(tool, options)| difference(&user, tool, options, "")).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    let member = start_member(&user);
    wait_until("the member finishes the jobs", || member.said() == "a\nb\nc\n");
    let views = ["--members", "--members --verbose", "--state", "--offsets"];
    let options = views.map(|view| format!("--describe --group workers {view}"));
    let differences: Vec<String> =
        options.iter().filter_map(|options| difference(&user, "kafka-share-groups", options, "")).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
#[ignore = "slow, needs Kafka broker, Kafka tools"]
fn a_link_with_the_name_of_kafkas_tool_behaves_like_it() {
    let kafka = LocalKafka::start();
    let user = User::of(&kafka.address());
    let mut story = begin(&kafka.address());
    story.tell(&STORY[..1]);
    let active = [
        "--list",
        "--list --state",
        "--list --state stable",
        "--list --state wrong",
        "--describe --group counter",
        "--describe --group counter --verbose",
        "--describe --group counter --members",
        "--describe --group counter --members --verbose",
        "--describe --all-groups --state",
        "--describe --group counter --state --verbose",
        "--describe --group nobody",
        "--describe",
        "--delete --group counter",
        "--delete --group nobody",
    ];
    let idle = [
        "--describe --group counter",
        "--describe --group counter --state",
        "--reset-offsets --group counter --input-topic lines --to-earliest --dry-run",
        "--reset-offsets --group counter --all-input-topics --to-latest --dry-run",
        "--reset-offsets --group counter --input-topic nothing --to-earliest --dry-run",
        "--delete-offsets --group counter --input-topic lines:0",
    ];
    let mut differences = vec![];
    for options in active {
        // The member must not miss its session.
        story.beat(story.epoch, None);
        differences.extend(difference(&user, "kafka-streams-groups", options, ""));
    }
    story.tell(&[("leave", "epoch -1")]);
    user.drave("group seek counter --to start --topic lines --yes").ok();
    for options in idle {
        differences.extend(difference(&user, "kafka-streams-groups", options, ""));
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
