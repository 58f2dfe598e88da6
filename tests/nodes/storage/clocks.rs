//! A node whose system clock is wrong by a month deletes nothing early.

// A static binary loads no library that could shift its clock.
#![cfg(not(target_feature = "crt-static"))]

use crate::fixtures::user::User;
use crate::support::broker::{Broker, this_build};
use crate::support::cluster::Cluster;
use crate::support::process::{run, wait_until};
use crate::support::wire::{Wire, batch_at};
use std::process::Command;

const SHIFTED_CLOCK: &str = "#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, id, time);
    if (id == CLOCK_REALTIME) time->tv_sec += DAYS * 86400;
    return result;
}";
const SETTINGS: &[(&str, &str)] = &[("log.retention.check.interval.ms", "100")];

/// Takes effect at the next start.
fn shift_clock(node: &mut Broker, days: i32) {
    let (library, program) = (node.scratch().join("clock.so"), node.scratch().join("shifted"));
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", &format!("-DDAYS={days}"), "-xc", "-", "-o"]).arg(&library);
    run(&mut compile, SHIFTED_CLOCK.as_bytes()).ok();
    let script = format!("#!/bin/sh\nLD_PRELOAD={library:?} exec {:?} \"$@\"\n", this_build());
    // Written by another process: a descriptor that a concurrent test inherits would make the file busy.
    let write = ["-c", "cat >\"$0\" && chmod +x \"$0\""];
    run(Command::new("sh").args(write).arg(&program), script.as_bytes()).ok();
    node.install(&program);
}

/// Waits until retention has deleted a record from 1970, twice, so that a whole check has passed.
fn await_retention(user: &User, node: &Broker) {
    user.drave("topic create old -p 1 -c retention.ms=7d").ok();
    for _ in 0..2 {
        Wire::connect(&node.address()).produce("old", 0, batch_at(1_000, b"old")).unwrap();
        wait_until("retention", || user.drave("consume old --from start --exit").ok().is_empty());
    }
}

fn await_warning(user: &User, text: &str) {
    wait_until(text, || user.drave("status").out.contains(text));
}

#[test]
fn a_record_with_the_wrong_time_does_not_confirm_it_after_a_restart() {
    let mut broker = Broker::start(SETTINGS);
    let user = User::of(&broker.address());
    user.drave("topic create fresh -c retention.ms=7d").ok();
    user.drave("topic create stamped -c message.timestamp.type=LogAppendTime").ok();
    user.run("drave", &["produce", "fresh"], "kept\n").ok();
    shift_clock(&mut broker, 30);
    broker.restart();
    user.run("drave", &["produce", "stamped"], "next month\n").ok();
    broker.restart();
    await_warning(&user, "720h ahead of its last trusted time");
    await_retention(&user, &broker);
    assert!(user.drave("consume fresh --from start --exit").ok().contains("kept"));
}

#[test]
fn a_record_that_was_stamped_under_a_slow_clock_keeps_its_retention() {
    let mut broker = Broker::start(SETTINGS);
    let user = User::of(&broker.address());
    shift_clock(&mut broker, -30);
    broker.restart();
    await_warning(&user, "720h behind its last trusted time");
    user.drave("topic create fresh -c retention.ms=7d -c message.timestamp.type=LogAppendTime").ok();
    user.run("drave", &["produce", "fresh"], "kept\n").ok();
    broker.install(this_build());
    broker.restart();
    await_retention(&user, &broker);
    assert!(user.drave("consume fresh --from start --exit").ok().contains("kept"));
}

#[test]
fn a_clock_that_is_ahead_ends_no_ttl_and_purges_no_deleted_topic() {
    let mut broker = Broker::start(SETTINGS);
    let user = User::of(&broker.address());
    user.drave("topic create jobs -p 1 -c drave.record.ttl.enable=true -c drave.queue.groups=workers").ok();
    user.run("drave", &["produce", "jobs", "-H", "drave.ttl.ms=86400000"], "kept\n").ok();
    user.drave("topic create deleted").ok();
    user.drave("topic delete deleted --yes").ok();
    shift_clock(&mut broker, 30);
    broker.restart();
    await_retention(&user, &broker);
    assert!(user.drave("consume jobs --share workers --exit").ok().contains("kept"));
    user.drave("topic restore deleted").ok();
}

#[test]
fn an_empty_node_with_a_wrong_clock_is_outvoted() {
    let mut cluster = Cluster::prepared(&["broker,controller"; 3], &[]);
    shift_clock(cluster.node(1), 30);
    cluster.begin();
    await_warning(&User::of(&cluster.bootstrap()), "node 1 is 720h ahead of the other nodes");
}
