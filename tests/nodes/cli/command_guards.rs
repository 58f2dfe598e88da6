//! Commands name mistakes and partial work, and warn before they delete records.

use crate::fixtures::share::{Member, REJECT, produce};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::wire::Wire;

/// A command, its exit status, and a part of its standard error, which is empty if the command has to be silent.
const STEPS: &[(&str, i32, &str)] = &[
    ("topic create orders fresh", 1, "created: topic fresh"),
    ("topic delete nothing fresh --now --yes", 3, "deleted: topic fresh"),
    ("topic set orders retention.ms=2w --partitions 2000000000", 1, "changed: the settings"),
    ("topic set orders retention.ms=2w --partitions 1", 0, "already has 1 partition"),
    ("topic set orders --partitions 0", 1, "partitions cannot be removed"),
    ("topic create orders new --if-missing -p 1 -r 1 -c retention.ms=2w", 0, ""),
    ("topic create orders --if-missing -p 3", 0, "keeps its partition count of 1; to change that, run"),
    ("topic create orders --if-missing -r 3", 0, "`drave topic set orders --replicas 3`"),
    ("topic create orders --if-missing -c retention.ms=1d", 0, "keeps retention.ms=1209600000;"),
    ("topic set orders retention.bytes=10G --reset retention.ms", 0, ""),
    ("topic set orders --reset retenton.ms", 2, "did you mean retention.ms?"),
    ("config set node default --reset log.retenton.ms", 2, "did you mean log.retention.ms?"),
    ("config set node default log.retenton.ms=1d", 0, "has no setting log.retenton.ms"),
    ("config set node default --reset log.retenton.ms --reset leader.replication.throttled.rate", 0, ""),
    ("config set node default num.partitions=3", 1, "drave: node default: "),
    ("topic set other retention.ms=1h30m", 0, ""),
    ("quota set --user User:alice producer_byte_rate=1MB", 0, "without User:"),
    ("consume orders --group readers --exit --format csv", 2, "prints only that text"),
    ("topic waiting orders", 1, "is not a schedule"),
    ("config show node 44", 3, "node 44 does not exist"),
    ("partition move orders 0 --to 1,1", 1, "more than once"),
    ("partition move orders 0 --to 44", 3, "node 44 does not exist"),
    ("group seek readers --topic orders --to start --create consumer --yes", 0, ""),
    ("group seek readers --topic orders --to start --create share --yes", 1, "another type"),
    ("group seek readers --to 2 --yes", 0, ""),
    ("group seek readers --to 0930 --yes", 0, "beyond the end offset 2 of orders-0"),
    ("group seek readers --by 1798375449000 --yes", 0, "beyond the end"),
    ("group seek readers --to 2099-12-01 --yes", 0, "is in the future"),
    ("group describe readers --members", 0, ""),
    ("group seek raeders --to start --yes", 3, "did you mean readers?"),
    ("group seek raeders --topic orders --to start --yes", 0, "creates a consumer group"),
    ("group delete nobody raeders --yes", 3, "deleted: group raeders"),
    ("config set group workers share.auto.offset.reset=earliest", 0, "'workers' does not exist yet"),
    ("config set group workers drave.share.backoff.ms=1h", 0, ""),
    ("config set group workers drave.share.backoff.max.ms=1s", 0, "is capped"),
    ("topic set other drave.queue.groups=wrokers", 0, "did you mean workers?"),
    ("topic set other --reset drave.queue.groups", 0, ""),
    ("group seek workers --topic orders --to start --yes", 0, "creates a share group"),
    ("topic set orders drave.deletion.protection=true", 0, ""),
    ("topic empty orders --yes", 1, "drave.deletion.protection=false"),
    ("topic set orders drave.schedule.target=other", 1, "is protected"),
    ("topic set orders drave.deletion.protection=false", 0, ""),
    ("topic set orders drave.queue.groups=workers", 0, "topic orders will lose up to 2 records"),
    ("config set group workers drave.share.ttl.ms=1h", 0, "that group workers skips"),
    ("config set node 1 log.cleanup.policy=compact", 0, ""),
    ("config set node 1 --reset log.cleanup.policy", 0, ""),
    ("topic set orders --reset drave.queue.groups", 0, "also deletes unprocessed records"),
];

fn start() -> (Broker, User) {
    let broker = Broker::start(&[
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
    ]);
    let user = User::of(&broker.address());
    (broker, user)
}

/// Checks all steps. They leave two records in the topic `orders`.
fn run_steps() -> (Broker, User) {
    let (broker, user) = start();
    user.drave("topic create orders other").ok();
    user.run("drave", &["produce", "orders"], "a\nb\n").ok();
    for (words, code, text) in STEPS {
        let output = user.drave(words);
        assert_eq!(output.status.code(), Some(*code), "{output}");
        let is_silent = output.err.lines().all(|line| line.starts_with("cluster: "));
        assert!(output.err.contains(text) && is_silent == text.is_empty(), "{output}");
    }
    (broker, user)
}

#[test]
fn mistakes_and_losses_are_named() {
    run_steps();
}

#[test]
fn a_loss_needs_a_confirmation_at_a_terminal() {
    let (_broker, user) = run_steps();
    let settings = user.drave("config show topic orders").ok();
    for line in [
        "drave topic set orders drave.schedule.target=other",
        "drave topic set orders retention.bytes=1",
        "drave config set node default log.retention.ms=1",
        "drave topic restore orders --replace",
    ] {
        let said = user.terminal(line).finish("n\n").failed();
        assert!(said.contains("2 records") && said.contains("[y/N]"), "{said}");
    }
    assert_eq!(user.drave("config show topic orders").ok(), settings);
}

#[test]
fn a_default_of_the_nodes_names_each_topic_with_its_own_loss() {
    let (_broker, user) = start();
    user.drave("topic create one three empty").ok();
    user.drave("topic create kept --config retention.ms=-1").ok();
    for (topic, lines) in [("one", "a\n"), ("three", "a\nb\nc\n"), ("kept", "a\n")] {
        user.run("drave", &["produce", topic], lines).ok();
    }
    let said = user.terminal("drave config set node default log.retention.ms=1").finish("n\n").failed();
    assert!(said.contains("topic one will lose up to 1 record:"), "{said}");
    assert!(said.contains("topic three will lose up to 3 records:"), "{said}");
    assert_eq!(said.matches("will lose").count(), 2, "{said}");
}

#[test]
fn a_reset_that_fails_for_one_group_lists_those_that_it_has_changed() {
    let (_broker, user) = start();
    user.drave("topic create orders").ok();
    user.run("drave", &["produce", "orders"], "a\nb\n").ok();
    for (group, kind) in [("a", "consumer"), ("b", "share"), ("c", "consumer")] {
        user.drave(&format!("group seek {group} --topic orders --to start --create {kind} --yes")).ok();
    }
    let words = "--reset-offsets --group a --group b --group c --topic orders --to-latest --execute --export";
    let args = [&["--bootstrap-server", &user.address], &Vec::from_iter(words.split(' '))[..]].concat();
    let output = user.run("kafka-consumer-groups", &args, "");
    assert!(!output.status.success(), "{output}");
    assert!(output.out.contains("a,orders,0,2") && output.out.contains("c,orders,0,2"), "{output}");
}

#[test]
fn plans_name_the_dependents_of_a_queue_and_a_redrive_the_forgotten_dead_letters() {
    let (broker, user) = start();
    let topic = Wire::connect(&broker.address()).create_topic("jobs", 1);
    let create = || user.drave("queue create jobs --group workers --yes").ok();
    create();
    user.drave("topic create later --config drave.schedule.target=jobs").ok();
    user.run("drave", &["produce", "later", "-H", "drave.delay.ms=1h"], "reminder\n").ok();
    produce(&user, "bad\n");
    let mut member = Member::connect(&broker.address(), "member", topic);
    assert_eq!(member.receive(1), [0]);
    member.acknowledge(REJECT, &[0]);
    drop(member);
    produce(&user, "good\n");
    for (command, text) in [
        ("queue list", "jobs\tworkers\t0\t1\tdlq.jobs"),
        ("topic delete jobs", "schedules that deliver to jobs: later"),
        ("topic empty jobs", "groups with unread records in jobs: workers"),
        ("topic empty later", "1 pending delivery of later"),
        ("topic empty dlq.jobs", "(1 not yet redriven)"),
        ("group delete workers", "1 dead letter of group workers"),
    ] {
        user.await_text(command, text);
    }
    assert!(user.drave("consume jobs --share wrokers --exit").err.contains("did you mean workers?"));
    user.drave("group delete workers --yes").ok();
    create();
    user.refused("group redrive workers --all", "1 dead letter was not redriven");
}

#[test]
fn a_plan_names_the_unread_records_of_a_new_group_until_the_topic_is_emptied() {
    let (_broker, user) = start();
    user.drave("topic create jobs").ok();
    produce(&user, "job\n");
    user.drave("group seek readers --topic jobs --to start --create consumer --yes").ok();
    let plan = user.drave("topic delete jobs").failed();
    assert!(plan.contains("groups with unread records in jobs: readers"), "{plan}");
    user.drave("topic empty jobs --yes").ok();
    let plan = user.drave("topic delete jobs").failed();
    assert!(plan.contains("0 records") && !plan.contains("unread"), "{plan}");
}
