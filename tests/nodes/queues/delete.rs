//! `drave queue show` and `drave queue delete`

use super::create::{member, prints, start};
use crate::fixtures::share::{REJECT, produce};
use crate::fixtures::user::User;

#[track_caller]
fn refuses(user: &User, queue: &str, reason: &str) {
    let output = user.drave(&format!("queue delete {queue} --yes"));
    assert!(!output.status.success() && output.err.contains(reason), "expected {reason:?}: {output}");
}

#[test]
fn a_queue_is_shown_and_deleted_with_its_group_its_delayed_jobs_and_its_dead_letters() {
    let (cluster, user) = start(&[]);
    user.drave("queue create jobs --group workers --ttl 4d").ok();
    user.drave("topic create later --config drave.schedule.target=jobs").ok();
    user.run("drave", &["produce", "later", "-H", "drave.delay.ms=1h"], "reminder\n").ok();
    produce(&user, "bad\n");
    let mut worker = member(&cluster, &user);
    assert_eq!(worker.receive(1), [0]);
    worker.acknowledge(REJECT, &[0]);
    drop(worker);
    produce(&user, "good\n");
    for row in [
        "topic\tjobs\t1\t1 partition",
        "group\tworkers\t1\t0 workers, 5 attempts in 15s, TTL 4d",
        "schedule\tlater\t1\t",
        "dead letters\tdlq.jobs\t1\t1 not yet redriven",
    ] {
        user.await_text("queue show jobs", row);
    }
    refuses(&user, "later", "not a queue");
    user.drave("group redrive workers").ok();
    user.await_text("group list", "workers.redrive");

    let plan = user.drave("queue delete jobs");
    assert!(!plan.status.success() && plan.out.contains("dlq.jobs\t1\tdelete"), "{plan}");
    assert!(plan.out.contains("group\tworkers.redrive\t"), "{plan}");
    user.drave("queue delete jobs --yes").ok();
    assert_eq!([user.drave("topic list").ok(), user.drave("group list").ok()], ["", ""]);
    prints(&user, "queue create jobs --group workers", &["drave.share.backoff.ms 1000 set"]);
}

#[test]
fn a_deletion_spares_everything_that_has_another_use() {
    let (_cluster, user) = start(&[]);
    for queue in ["jobs --group workers", "mails --group workers", "failed --group failed"] {
        user.drave(&format!("queue create {queue}")).ok();
    }
    let kept =
        ["workers 0 keep queue mails lists it too", "dlq.jobs 0 keep group workers still writes to it"];
    prints(&user, "queue delete jobs --yes", &kept);

    let policy = "errors.deadletterqueue.topic.name=failed drave.sqs.max.receive.count=1";
    user.drave(&format!("config set group workers {policy}")).ok();
    refuses(&user, "failed", "the RedrivePolicy of queue mails names it");
    assert!(user.drave("queue create mails --group workers --attempts 3").err.contains("RedrivePolicy"));
    assert!(!user.drave("config set group workers --reset drave.sqs.max.receive.count").status.success());
    user.drave("group seek auditors --topic mails --to start --yes").ok();
    refuses(&user, "mails", "group auditors also reads mails");
    user.drave("group delete auditors --yes").ok();
    prints(&user, "queue delete mails --yes", &["failed 0 keep it is a queue of its own"]);

    user.drave("group seek tickets --topic dlq.failed --to start --yes").ok();
    prints(&user, "queue delete failed --yes", &["dlq.failed 0 keep group tickets reads it"]);
    assert_eq!(user.drave("topic list").ok(), "dlq.failed\t1\t1\ndlq.jobs\t1\t1\n");
}

#[test]
fn a_job_whose_dead_letter_is_deleted_awaits_no_redrive() {
    let (cluster, user) = start(&[]);
    user.drave("queue create jobs --group workers").ok();
    produce(&user, "bad\n");
    let mut worker = member(&cluster, &user);
    assert_eq!(worker.receive(1), [0]);
    worker.acknowledge(REJECT, &[0]);
    user.await_text("queue show jobs", "1 not yet redriven");
    user.drave("topic empty dlq.jobs --yes").ok();
    user.await_text("queue show jobs", "0 not yet redriven");
}
