//! The offsets and the warnings that the broker derives from `drave.queue.groups`.

use super::share_commands::start_member;
use crate::fixtures::share::produce;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::wait_until;

fn start() -> (Broker, User) {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    (broker, user)
}

#[test]
fn jobs_expire_in_an_added_partition_of_a_group_that_has_never_run() {
    let (_broker, user) = start();
    user.drave("topic create jobs -p 1 --config drave.queue.groups=workers,readers").ok();
    user.drave("config set group workers drave.share.ttl.ms=1 --yes").ok();
    user.await_text("group list", "workers");
    user.drave("topic set jobs --partitions 2").ok();
    user.run("drave", &["produce", "jobs", "--partition", "1"], "a\nb\n").ok();
    user.await_text("group show workers -o table", "2 dropped, 2 expired");
    assert!(!user.drave("group list").ok().contains("readers"), "its type is unknown");
    user.await_text("status", "queue jobs lists group readers, which does not exist");
}

#[test]
fn a_second_queue_of_a_running_group_has_a_lag() {
    let (_broker, user) = start();
    user.drave("queue create jobs --group workers").ok();
    produce(&user, "job\n");
    let worker = start_member(&user);
    wait_until("the worker prints the job", || worker.said() == "job\n");
    let created = user.drave("queue create mails --group workers");
    assert!(!created.err.contains("warning"), "{created}");
    user.run("drave", &["produce", "mails"], "a\nb\n").ok();
    user.await_text("group show workers", "mails\t0\t0\t2\t2\t");
}

#[test]
fn a_deleted_group_is_reported_until_it_is_created_again() {
    let (_broker, user) = start();
    user.drave("queue create jobs --group workers").ok();
    produce(&user, "job\n");
    user.drave("group delete workers --yes").ok();
    user.await_text("status", "queue jobs lists group workers, which does not exist");
    assert_eq!(user.drave("group list").ok(), "");
    user.drave("queue create jobs --group workers").ok();
    assert!(user.drave("group show workers").ok().starts_with("jobs\t0\t0\t1\t1\t"));
}

#[test]
fn a_delay_outside_a_schedule_is_reported() {
    let (_broker, user) = start();
    user.drave("queue create jobs --group workers").ok();
    user.run("drave", &["produce", "jobs", "--header", "drave.delay.ms=30m"], "job\n").ok();
    user.await_text("status", "queue jobs has received records with drave.delay.ms");
}
