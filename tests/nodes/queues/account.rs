//! Every record of a queue has an outcome that can be seen, and likely mistakes are reported.

use crate::fixtures::http::get;
use crate::fixtures::share::{Member, REJECT};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::wait_until;
use crate::support::wire::Wire;

const TAKES_LETTERS: &str = "--config errors.deadletterqueue.group.enable=true";

fn produce(user: &User, words: &[&str], lines: &str) {
    user.run("drave", &[&["produce"], words].concat(), lines).ok();
}

fn wait_for_account(user: &User, group: &str, counts: &str) {
    wait_until(counts, || user.drave(&format!("group show {group} -o table")).ok().contains(counts));
}

fn wait_for_metric(http: &Port, name: &str, value: usize) {
    let line =
        format!("drave_sharegroup_{name}{{sharegroup=\"workers\",topic=\"jobs\",partition=\"0\"}} {value}\n");
    wait_until(&line, || get(http.number(), "/metrics").is_some_and(|(_, page)| page.contains(&line)));
}

fn wait_for_warning(user: &User, warning: &str) {
    wait_until(warning, || {
        let status = user.drave("status");
        status.status.success() && (status.out + &status.err).contains(warning)
    });
}

#[test]
fn records_that_expire_without_a_worker_stay_in_the_account_after_a_restart() {
    let http = Port::reserve();
    let mut broker = Broker::start(&[("drave.http.listeners", &*format!("127.0.0.1:{}", http.number()))]);
    let user = User::of(&broker.address());
    user.drave("topic create jobs --config drave.queue.groups=workers").ok();
    user.drave("config set group workers drave.share.filter=header.type=mail --yes").ok();
    produce(&user, &["jobs"], "a\nb\n");
    produce(&user, &["jobs", "--header", "type=mail"], "c\n");
    assert_eq!(user.drave("consume jobs --share workers --exit").ok(), "c\n");
    user.drave("config set group workers drave.share.ttl.ms=0 --yes").ok();
    produce(&user, &["jobs", "--header", "type=mail"], "d\ne\nf\n");
    let account = "1 accepted, 2 filtered, 0 dead-lettered, 3 dropped, 3 expired";
    wait_for_account(&user, "workers", account);
    wait_until("the drops are logged", || broker.log().contains("share group workers has dropped"));

    broker.restart();
    wait_for_warning(&user, "share group workers has dropped 3 records of jobs-0");
    wait_for_account(&user, "workers", account);
    let labels = r#"sharegroup="workers",topic="jobs",partition="0",outcome="dropped""#;
    let (_, metrics) = get(http.number(), "/metrics").unwrap();
    assert!(metrics.contains(&format!("drave_sharegroup_completed_total{{{labels}}} 3\n")), "{metrics}");
    wait_for_metric(&http, "expired_total", 3);
}

#[test]
fn metrics_show_blocked_records_available_keys_and_redrives() {
    let http = Port::reserve();
    let broker = Broker::start(&[("drave.http.listeners", &*format!("127.0.0.1:{}", http.number()))]);
    let user = User::of(&broker.address());
    let topic = Wire::connect(&user.address).create_topic("jobs", 1);
    user.drave("queue create jobs --group workers --order key --yes").ok();
    produce(&user, &["jobs", "--separator", ":"], "a:0\na:1\na:2\na:3\nb:4\nc:5\n");
    let mut member = Member::connect(&user.address, "member", topic);
    assert_eq!(member.receive(1), [0]);
    wait_for_metric(&http, "blocked_records", 3);
    wait_for_metric(&http, "available_keys", 2);
    member.acknowledge(REJECT, &[0]);
    wait_for_account(&user, "workers", "1 dead-lettered");
    user.drave("group redrive workers").ok();
    wait_for_metric(&http, "redriven_total", 1);
}

#[test]
fn dead_letters_of_an_unlisted_group_have_copies_and_cause_no_further_ones() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create jobs --config drave.queue.groups=others").ok();
    user.drave(&format!("topic create dlq.jobs {TAKES_LETTERS}")).ok();
    let settings =
        "errors.deadletterqueue.topic.name=dlq.jobs share.auto.offset.reset=earliest drave.share.ttl.ms=0";
    user.drave(&format!("config set group workers {settings} --yes")).ok();
    produce(&user, &["jobs"], "job\n");
    wait_until("the job and its dead letter expire", || {
        assert_eq!(user.drave("consume jobs dlq.jobs --share workers --exit").ok(), "");
        broker.log().contains("records of its own dead-letter topic")
    });
    wait_for_account(&user, "workers", "2 dead-lettered");
    assert_eq!(user.drave("consume dlq.jobs --from start --exit").ok(), "job\n");
    let redriven = user.drave("group redrive workers");
    assert!(redriven.err.contains("expire again instead of being delivered"), "{}", redriven.err);
}

#[test]
fn a_limit_counts_bytes_from_the_first_incomplete_batch() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create jobs --config drave.queue.groups=workers --config drave.queue.max.bytes=100000")
        .ok();
    produce(&user, &["jobs"], &format!("{}\n", "x".repeat(90_000)));
    produce(&user, &["jobs"], &format!("{}\n", "y".repeat(20_000)));
    wait_until("the queue is full", || user.drave("status").out.contains("queue jobs-0 is full"));
    assert!(user.drave("consume jobs --share workers --count 1").ok().starts_with('x'));
    wait_until("the queue has room", || user.run("drave", &["produce", "jobs"], "z\n").status.success());
}

#[test]
fn a_misspelt_topic_filter_or_delay_is_reported() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create jobs --config drave.queue.groups=workers").ok();
    let set = user.drave("config set group others drave.share.priority=jobs:2,jbos:1");
    assert!(
        set.err.contains("topic 'jbos' does not exist") && !set.err.contains("topic 'jobs'"),
        "{}",
        set.err
    );

    user.drave("topic create later --config drave.schedule.target=jobs").ok();
    produce(&user, &["later", "--header", "x-delay=5000"], &"job\n".repeat(100));
    wait_for_warning(&user, "has received records with the header x-delay, which has no effect");

    user.drave("config set group workers drave.share.filter=header.X-Delay=5000 --yes").ok();
    let mut member = super::share_commands::start_member(&user);
    wait_for_warning(&user, "the filter of share group workers has matched none of 100 records");
    member.interrupt();
}
