//! `drave queue create`

use super::share_commands::{start_member, work};
use crate::fixtures::share::{Member, REJECT, produce};
use crate::fixtures::user::User;
use crate::support::cluster::Cluster;
use crate::support::process::{Output, wait_until};
use std::collections::BTreeSet;

const CREATE: &str = "queue create jobs --group workers";
const RELEASE: i8 = 2;

pub(super) fn start(overrides: &[(&str, &str)]) -> (Cluster, User) {
    let cluster = Cluster::start(1, overrides);
    let user = User::of(&cluster.bootstrap());
    (cluster, user)
}

/// Runs a command that must succeed and print these texts.
#[track_caller]
pub(super) fn prints(user: &User, command: &str, texts: &[&str]) -> Output {
    let output = user.drave(command);
    let has = |text: &&str| output.out.replace('\t', " ").contains(text) || output.err.contains(text);
    assert!(output.status.success() && texts.iter().all(has), "expected {texts:?}: {output}");
    output
}

/// A member that has not joined the group, so that the test chooses each acknowledgement.
pub(super) fn member(cluster: &Cluster, user: &User) -> Member {
    Member::connect(&user.address, "member", cluster.metadata(1, "jobs").topics[0].topic_id)
}

fn until_queue_is_empty(user: &User, end: usize) {
    user.await_text("topic show jobs -o json", &format!("\"start\":{end}"));
}

#[test]
fn every_job_survives_an_outage_that_outlasts_its_attempts_and_the_retention() {
    let (mut cluster, user) = start(&[
        ("log.retention.ms", "1"),
        ("log.retention.bytes", "1"),
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "0"),
        ("message.max.bytes", "10000"),
    ]);
    prints(&user, &format!("{CREATE} --attempts 2"), &["Created topic jobs.", "Created topic dlq.jobs."]);
    user.drave("config set group workers drave.share.backoff.max.ms=5").ok();
    let largest = format!("{}\n", "x".repeat(9_900));
    let jobs: String = (0..39).map(|job| format!("{job}\n")).collect();
    produce(&user, &largest);
    produce(&user, &jobs);

    let mut failing = member(&cluster, &user);
    let mut attempts = 0;
    while attempts < 2 * 40 {
        let offsets = failing.receive(10);
        failing.acknowledge(RELEASE, &offsets);
        attempts += offsets.len();
    }
    until_queue_is_empty(&user, 40);
    user.drave("topic create ordinary").ok();
    user.run("drave", &["produce", "ordinary"], "newer than every dead letter\n").ok();
    user.await_text("topic show ordinary -o json", "\"start\":1");
    cluster.node(1).restart();

    assert_eq!(user.await_success("group redrive workers"), "jobs\t0\t40\t0\n");
    let done = work(&user, "--count 40");
    assert_eq!(BTreeSet::from_iter(done.lines()), largest.lines().chain(jobs.lines()).collect());
}

#[test]
fn jobs_are_counted_and_expire_before_any_worker_starts() {
    let (_cluster, user) = start(&[]);
    user.drave(CREATE).ok();
    produce(&user, "a\nb\n");
    user.await_text("group show workers", "jobs\t0\t0\t2\t2\t");
    user.drave(&format!("{CREATE} --ttl 1ms")).ok();
    user.await_text("group show workers -o table", "2 dead-lettered, 0 dropped, 2 expired");
    assert_eq!(user.drave("consume dlq.jobs --from start --exit").ok(), "a\nb\n");
}

#[test]
fn a_repetition_does_not_rewind_the_group() {
    let (cluster, user) = start(&[]);
    user.drave(CREATE).ok();
    produce(&user, "a\nb\n");
    let mut first = member(&cluster, &user);
    assert_eq!(first.receive(2), [0, 1]);
    first.accept(&[1]);
    drop(first);
    user.drave(CREATE).ok();
    assert_eq!(work(&user, "--exit"), "a\n");
}

#[test]
fn a_repetition_changes_only_what_its_options_specify() {
    let (_cluster, user) = start(&[]);
    let options = "--ttl 1h --max-records 500 --max-bytes 1GiB --attempts 3 --order key";
    let set = [
        "topic jobs drave.queue.max.records 500 set",
        "topic jobs drave.queue.max.bytes 1073741824 set",
        "group workers drave.share.ttl.ms 3600000 set",
        "group workers drave.share.order key set",
        "group workers drave.share.record.limit.enable true set",
    ];
    let first = prints(&user, &format!("{CREATE} {options}"), &set);
    assert!(!first.err.contains("warning"), "{first}");
    let second = user.drave(CREATE);
    assert_eq!(second.out, first.out.replace("\tset\n", "\tkept\n"));
    assert!(
        second.err.starts_with("Group workers retries a failing job for 3s (3 attempts;"),
        "{}",
        second.err
    );

    user.drave("config set group workers drave.share.backoff.ms=5m --reset drave.share.backoff.max.ms").ok();
    user.drave("topic set dlq.jobs retention.ms=1d max.message.bytes=1000").ok();
    let expected = [
        "drave.share.backoff.ms 300000 kept",
        "share.delivery.count.limit 7 changed",
        "topic dlq.jobs retention.ms 86400000 kept",
        "failed jobs are lost once retention deletes their dead letters",
        "too large for topic dlq.jobs",
        "topic jobs keeps its 1 partition:",
    ];
    prints(&user, &format!("{CREATE} --attempts 7 --partitions 2"), &expected);
    let settings = prints(&user, "config show group workers", &["backoff.ms 300000", "count.limit 7"]);
    assert!(!settings.out.contains("backoff.max.ms"), "{settings}");
}

#[test]
fn a_person_sees_only_the_settings_that_change_an_existing_queue() {
    let (_cluster, user) = start(&[]);
    let shown = |options: &str| user.drave(&format!("{CREATE} -o table{options}")).ok();
    assert_eq!([shown(""), shown("")], ["", ""]);
    let changed = shown(" --ttl 1h");
    assert!(changed.lines().count() == 2 && changed.contains("drave.share.ttl.ms"), "{changed}");
}

#[test]
fn only_a_new_group_gets_a_long_lock_and_reads_committed() {
    let (_cluster, user) = start(&[]);
    let new = [
        "drave.share.lock.duration.ms 1800000 set",
        "share.isolation.level read_committed set",
        "consumer 30m",
    ];
    prints(&user, CREATE, &new);
    user.drave("config set group workers --reset drave.share.lock.duration.ms --reset share.isolation.level")
        .ok();
    let repeated = prints(&user, CREATE, &["for 15s (5 attempts", "consumer 30s"]);
    assert!(!repeated.out.contains("lock") && !repeated.out.contains("isolation"), "{repeated}");

    user.drave("config set group workers share.record.lock.duration.ms=20s").ok();
    let longer =
        ["drave.share.lock.duration.ms 7200000 set", "record.lock.duration.ms - removed", "consumer 2h"];
    prints(&user, &format!("{CREATE} --lock 2h"), &longer);
}

#[test]
fn an_ordered_queue_warns_until_its_retries_are_chosen() {
    let (_cluster, user) = start(&[]);
    prints(&user, &format!("{CREATE} --order key"), &["an outage of more than 15s breaks the order"]);
    prints(&user, &format!("{CREATE} --attempts 3"), &["for 3s (3 attempts"]);
    let hours = ["drave.share.breaker.ms 0 changed", "count.limit - removed", "for 6h (366 attempts"];
    prints(&user, &format!("{CREATE} --retry-for 6h"), &hours);
    let repeated = prints(&user, CREATE, &["drave.share.breaker.ms 0 kept", "for 6h"]);
    assert!(!repeated.err.contains("warning"), "{repeated}");
    prints(&user, &format!("{CREATE} --attempts 5"), &["retry.ms - removed", "for 15s"]);
}

#[test]
fn a_group_keeps_its_dead_letter_topic_and_a_queue_keeps_its_groups() {
    let (cluster, user) = start(&[]);
    user.drave(CREATE).ok();
    produce(&user, "job\n");
    let mut failing = member(&cluster, &user);
    assert_eq!(failing.receive(1), [0]);
    failing.acknowledge(REJECT, &[0]);
    until_queue_is_empty(&user, 1);

    let second = ["topic.name dlq.jobs kept", "apply to every topic that it consumes"];
    prints(&user, "queue create mails --group workers --attempts 3", &second);
    let added = ["drave.queue.groups workers,audit changed", "queue remove-group jobs audit\n"];
    let second_group = prints(&user, "queue create jobs --group audit", &added);
    assert!(second_group.err.contains("dlq.jobs also keeps the dead letters of workers"), "{second_group}");
    user.await_text("status", "share group workers has 1 dead letter that awaits a redrive, from jobs-0");
    user.refused("topic empty dlq.jobs", "dead letters of group workers (1 not yet redriven)");
    assert_eq!(user.drave("topic list").ok(), "dlq.jobs\t1\t1\njobs\t1\t1\nmails\t1\t1\n");
    assert_eq!(user.drave("group redrive workers").ok(), "jobs\t0\t1\t0\n");
    user.refused("queue create dlq.jobs --group triage", "can no longer be redriven");
}

#[test]
fn a_refused_command_changes_nothing() {
    let (_cluster, user) = start(&[]);
    user.drave("topic create events").ok();
    user.drave("topic create dlq.table --config cleanup.policy=compact").ok();
    user.drave("group seek readers --topic events --to start --create consumer --yes").ok();
    for (words, why) in [
        ("jobs --group workers --attempts 99", "share.delivery.count.limit"),
        ("jobs --group workers --replicas 2", "topic jobs"),
        ("jobs --group workers --dead-letter-topic failed", "dlq."),
        ("jobs --group workers --dead-letter-topic jobs", "its own dead-letter topic"),
        ("jobs --group workers --dead-letter-topic dlq.table", "compact"),
        ("jobs --group workers --ttl 0s", "expire immediately"),
        ("jobs --group workers --retry-for 1h --attempts 3", "cannot be used with"),
        ("jobs --group workers --lock 0s", "at least 1s"),
        ("jobs --group a,b", "one group"),
        ("jobs --group readers", "is a consumer group"),
        ("events --group workers", "even if other groups have not consumed them"),
    ] {
        user.refused(&format!("queue create {words}"), why);
    }
    assert_eq!(user.drave("topic list").ok(), "dlq.table\t1\t1\nevents\t1\t1\n");
    assert_eq!(user.drave("config show group workers").ok(), "");
    assert_eq!(user.drave("config show topic events").ok().matches("DYNAMIC_TOPIC").count(), 0);
    prints(
        &user,
        "queue create events --group workers --yes",
        &["topic events drave.queue.groups workers set"],
    );
}

#[test]
fn a_partial_queue_is_completed_while_its_workers_run() {
    let (_cluster, user) = start(&[]);
    user.drave("topic create dlq.jobs").ok();
    user.drave("topic create jobs --config drave.queue.groups=workers").ok();
    produce(&user, "job\n");
    let worker = start_member(&user);
    wait_until("the worker prints the job", || worker.said() == "job\n");
    user.refused(&format!("{CREATE} --order key"), "while the group has members");
    prints(&user, CREATE, &["group.enable true set", "retention.ms -1 set", "groups workers kept"]);
}

#[test]
fn the_name_of_a_fifo_queue_is_refused_for_a_standard_one() {
    let cluster = Cluster::start(1, &[]);
    let user = User::of(&cluster.bootstrap());
    user.refused("queue create wide.fifo --group wide --partitions 2", "has one partition");
    user.drave("topic create wide.fifo").ok();
    user.refused("queue create wide.fifo --group wide --yes", "cannot become the FIFO queue");
}

#[test]
fn concurrent_commands_all_succeed() {
    let cluster = Cluster::steady(3, &[]);
    let user = User::of(&cluster.bootstrap());
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| user.drave(CREATE).ok());
        }
    });
    user.await_text("topic list", "dlq.jobs\t1\t3\njobs\t1\t3\n");
}
