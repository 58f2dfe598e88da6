//! Runs the commands of docs/operate/troubleshooting.md, and of the pages that it leads to, as they are written.

use super::guides::{Step, steps};
use crate::fixtures::user::{User, documented};
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::sample::section;
use crate::support::wire::{Wire, batch_of};
use std::collections::BTreeSet;

const PAGE: &str = include_str!("../../../docs/operate/troubleshooting.md");
const FURTHER_PAGES: [&str; 3] = [
    include_str!("../../../docs/use/find-and-copy.md"),
    include_str!("../../../docs/operate/deleted-topics.md"),
    include_str!("../../../docs/operate/repair.md"),
];

/// Commands that make sense only during their incident, or that the page shows failing.
const NEED_AN_INCIDENT: &[&str] = &[
    "drave partition accept-loss",
    "drave partition resolve-conflict",
    "drave queue list",
    "drave topic delete orders",
    "drave topic waiting",
    "sudo ",
];

/// Commands that a cluster of Apache Kafka cannot serve.
const ONLY_DRAVE: &[&str] = &[
    "drave check",
    "drave client list",
    "drave status --delays",
    "drave topic restore",
    "drave topic set orders drave.deletion.protection",
];

pub fn follow_the_page(address: &str, is_kafka: bool) {
    let user = User::of(address);
    for topic in ["orders", "old-orders"] {
        user.drave(&format!("topic create {topic}")).ok();
        user.run("drave", &["produce", topic], "apples\npears\n").ok();
    }
    user.drave("group seek readers --topic orders --to start --yes").ok();
    let mut seen = BTreeSet::new();
    for Step { command: line, .. } in [PAGE].into_iter().chain(FURTHER_PAGES).flat_map(steps) {
        if NEED_AN_INCIDENT.iter().any(|command| line.starts_with(command)) || !seen.insert(line.clone()) {
            continue;
        }
        let output = user.run("sh", &["-c", &line], "");
        let is_refused = is_kafka && ONLY_DRAVE.iter().any(|command| line.starts_with(command));
        if is_refused {
            output.failed()
        } else {
            output.ok()
        };
    }
}

/// The commands of a section with their output.
fn samples(heading: &str) -> Vec<(&'static str, &'static str)> {
    documented(section(PAGE, heading)).collect()
}

/// Waits until `drave status` prints a sample, apart from line breaks and the size of a batch.
#[track_caller]
fn await_status(user: &User, (line, sample): (&str, &str)) {
    assert_eq!(line, "drave status");
    let words = |text: &str| {
        let kept = text.split_whitespace().filter(|word| !word.starts_with("2000"));
        Vec::from_iter(kept).join(" ")
    };
    let shown = || words(&user.drave("status -o table").out);
    if poll(|| (shown() == words(sample)).then_some(())).is_none() {
        assert_eq!(shown(), words(sample));
    }
}

#[test]
fn the_commands_of_the_page_work() {
    follow_the_page(&Broker::start(&[]).address(), false);
}

#[test]
fn a_lost_quorum_looks_and_ends_as_on_the_page() {
    let mut cluster = Cluster::start(3, &[]);
    let user = User::of(&cluster.node(2).address());
    user.await_success("topic create orders --partitions 3 --if-missing");
    user.wait_for("status");
    cluster.node(3).kill9();
    cluster.node(1).kill9();
    await_status(&user, samples("The quorum is lost")[0]);
    cluster.node(1).restart();
    user.await_success("topic set orders retention.ms=8d");
}

#[test]
fn a_record_that_is_too_large_looks_and_passes_as_on_the_page() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create orders").ok();
    let batch = batch_of(&vec![7; 2_000_000]);
    let is_accepted = || Wire::connect(&broker.address()).produce("orders", 0, batch.clone()).is_ok();
    assert!(!is_accepted());
    let shown = samples("A record is too large");
    await_status(&user, shown[0]);
    let (raise, sample) = shown[1];
    assert_eq!(user.types(raise), sample);
    wait_until("the broker accepts the batch", is_accepted);
}
