//! The commands for share groups (KIP-932), against Apache Kafka.

use crate::command_line::{TIMEOUT, User, difference};
use crate::metrics::place;
use crate::support::broker::this_build;
use crate::support::cluster::Cluster;
use crate::support::kafka::{LocalKafka, kafka_home};
use crate::support::process::{Running, wait_until};
use std::process::Command;

/// A cluster with a topic whose records are the jobs of the share group `workers`.
pub fn queue(address: &str) -> User {
    let user = User::of(address);
    user.drave("topic create jobs").ok();
    user.drave("config set group workers share.auto.offset.reset=earliest").ok();
    user
}

pub fn produce(user: &User, lines: &str) {
    user.run("drave", &["produce", "jobs"], lines).ok();
}

/// The output of a member of the group.
fn work(user: &User, words: &str) -> String {
    user.drave(&format!("consume jobs --share workers {words}")).ok()
}

fn start_member(user: &User) -> Running {
    let mut command = Command::new(this_build());
    command.args(["consume", "jobs", "--share", "workers", "--bootstrap", &user.address]);
    Running::start(&mut command, &user.home.path().join("member"))
}

fn finish_jobs(address: &str) {
    let user = queue(address);
    produce(&user, "a\nb\nc\n");
    assert_eq!(work(&user, "--count 1"), "a\n");
    let shown = user.drave("group show workers").ok();
    assert!(shown.ends_with("\t3\t2\t-\t-\n"), "two of three are left: {shown}");
    assert_eq!(work(&user, "--exit --format %v%c\\n"), "b1\nc1\n", "nobody else has got them");
    assert_eq!(work(&user, "--exit"), "", "the group has finished them");
    assert_eq!(user.drave("group list").ok(), "workers\tEmpty\t1\tshare\n");
    let moved = user.drave("group seek workers --to -1 --yes").ok();
    assert!(moved.ends_with("\t2\n"), "{moved}");
    let mut member = start_member(&user);
    wait_until("the member prints the last job again", TIMEOUT, || member.said() == "c\n");
    let shown = user.drave("group show workers").ok();
    assert!(shown.ends_with("\tdrave\t127.0.0.1\n"), "{shown}");
    let refused = user.drave("group seek workers --to start --yes").failed();
    assert!(refused.contains("group workers has active members: stop drave first"), "{refused}");
    member.interrupt(TIMEOUT);
    produce(&user, "d\n");
    assert_eq!(work(&user, "--exit --format %v%c\\n"), "d1\n", "the member has locked nothing else");
    user.drave("group delete workers --yes").ok();
    assert_eq!(user.drave("group list").ok(), "");
}

#[test]
#[ignore = "slow"]
fn a_share_group_finishes_the_jobs_of_kafka() {
    let Some(kafka) = LocalKafka::start() else { return };
    finish_jobs(&kafka.address());
}

#[test]
#[ignore = "slow"]
fn links_with_the_names_of_kafkas_tools_know_share_groups() {
    let (Some(home), Some(kafka)) = (kafka_home(), LocalKafka::start()) else { return };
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
        cases.filter_map(|(tool, options)| difference(&user, &home, tool, options, "")).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    let member = start_member(&user);
    wait_until("the member finishes the jobs", TIMEOUT, || member.said() == "a\nb\nc\n");
    let views = ["--members", "--members --verbose", "--state", "--offsets"];
    let options = views.map(|view| format!("--describe --group workers {view}"));
    let differences: Vec<String> = options
        .iter()
        .filter_map(|options| difference(&user, &home, "kafka-share-groups", options, ""))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn priorities_hold_for_topics_with_different_leaders() {
    let mut cluster = Cluster::start(2, &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("ready --nodes 2 --wait 60s").ok();
    for (topic, leader) in [("urgent", 1), ("normal", 2)] {
        place(&cluster.node(leader).address(), topic, &[leader], &[]);
        cluster
            .until(3 - leader, topic, "a leader", |found| found.topics.first()?.partitions.first().map(drop));
        user.run("drave", &["produce", topic], &"job\n".repeat(30_000)).ok();
    }
    user.drave("config set group workers share.auto.offset.reset=earliest drave.share.priority=urgent:4")
        .ok();
    let topics = user.drave("consume urgent normal --share workers --count 30000 --format %t\\n").ok();
    // At first, only one of the states may be loaded.
    let urgent = topics.lines().skip(20_000).filter(|topic| *topic == "urgent").count();
    assert!((7_000..=9_000).contains(&urgent), "{urgent} of 10000");
}
