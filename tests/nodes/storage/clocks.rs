//! A node whose system clock is wrong by a month deletes nothing early.

// A static binary loads no library that could shift its clock.
#![cfg(not(target_feature = "crt-static"))]

use crate::fixtures::user::User;
use crate::support::broker::{Broker, this_build};
use crate::support::cluster::Cluster;
use crate::support::process::{run, wait_until};
use crate::support::wire::{Wire, batch_at};
use common::seam::Clock;
use std::fs::File;
use std::process::Command;

/// The size of the file `DAYS` is the shift in days, plus 100.
const SHIFTED_CLOCK: &str = "#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t id, struct timespec *time) {
    struct stat file;
    int result = syscall(SYS_clock_gettime, id, time);
    if (id == CLOCK_REALTIME && !stat(DAYS, &file)) time->tv_sec += (file.st_size - 100) * 86400;
    return result;
}";
const SETTINGS: &[(&str, &str)] = &[("log.retention.check.interval.ms", "100")];

/// Takes effect at once in a node that was started after [`shift_clock`].
fn jump(node: &Broker, days: i64) {
    let file = File::options().append(true).create(true).open(node.scratch().join("days")).unwrap();
    file.set_len((100 + days) as u64).unwrap();
}

/// Takes effect at the next start.
fn shift_clock(node: &mut Broker, days: i64) {
    jump(node, days);
    let file = format!("-DDAYS={:?}", node.scratch().join("days"));
    let library = node.executables().join("clock.so");
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", &file, "-xc", "-", "-o"]).arg(&library);
    run(&mut compile, SHIFTED_CLOCK.as_bytes()).ok();
    node.install_after(&format!("export LD_PRELOAD={library:?}"));
}

/// Waits until retention has deleted a record from 1970, twice, so that a whole check has passed.
fn await_retention(user: &User, node: &Broker) {
    user.drave("topic create old -p 1").ok();
    for _ in 0..2 {
        // A record that arrives older than the retention would be kept.
        user.drave("topic set old retention.ms=-1").ok();
        Wire::connect(&node.address()).produce("old", 0, batch_at(1_000, b"old")).unwrap();
        user.drave("topic set old retention.ms=7d --yes").ok();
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
    user.run("drave", &["produce", "jobs"], "without a TTL\n").ok();
    assert_eq!(user.drave("consume jobs --share workers -n 1").ok().trim(), "without a TTL");
    user.drave("topic restore deleted").ok();
    jump(&broker, 0);
    assert_eq!(user.drave("consume jobs --share workers -n 1").ok().trim(), "kept");
}

/// Records in `later` and `jobs` get the node's time. Those in `events` get the right time.
fn use_during_jump(days: i64) -> (Broker, User) {
    let mut broker = Broker::start(SETTINGS);
    shift_clock(&mut broker, 0);
    broker.restart();
    let user = User::of(&broker.address());
    let stamped = "-p 1 -c message.timestamp.type=LogAppendTime";
    user.drave("topic create events -p 1 -c retention.ms=1h").ok();
    user.drave("topic create reminders -p 1").ok();
    user.drave(&format!("topic create frames {stamped} -c retention.ms=1")).ok();
    user.drave(&format!("topic create later {stamped} -c drave.schedule.target=reminders")).ok();
    user.drave(&format!(
        "topic create jobs {stamped} -c drave.record.ttl.enable=true -c drave.queue.groups=w"
    ))
    .ok();
    let produce = |topic, header, value| user.run("drave", &["produce", topic, "-H", header], value).ok();
    produce("later", "drave.delay.ms=1d", "earlier\n");
    jump(&broker, days);
    produce("events", "a=b", "kept\n");
    produce("frames", "a=b", "deleted\n");
    produce("later", "drave.delay.ms=1d", "tomorrow\n");
    produce("later", "drave.delay.ms=1", "new\n");
    produce("jobs", "drave.ttl.ms=0", "expired\n");
    produce("jobs", "drave.ttl.ms=1d", "fresh\n");

    user.await_text("consume reminders --from start --exit", "new");
    wait_until("retention", || user.drave("consume frames --from start --exit").ok().is_empty());
    assert_eq!(user.drave("consume jobs --share w -n 1").ok().trim(), "fresh");
    assert_eq!(user.drave("consume reminders --from start --exit").ok().trim(), "new");
    assert_eq!(user.drave("consume events --from start --exit").ok().trim(), "kept");
    (broker, user)
}

#[test]
fn topics_jobs_and_schedules_work_during_a_jump_ahead_until_it_is_confirmed() {
    let (broker, user) = use_during_jump(30);
    await_warning(&user, "drave node confirm-clock");
    user.drave("topic create urgent -p 1 -c drave.record.ttl.enable=true -c drave.queue.groups=w").ok();
    broker.await_log("system clock jumped ahead");
    user.run("drave", &["produce", "urgent", "-H", "drave.ttl.ms=1d"], "from a right clock\n").ok();
    assert_eq!(user.drave("consume urgent --share w -n 1").ok().trim(), "from a right clock");
    let lowered = user.drave("topic set events retention.ms=1");
    assert!(lowered.err.contains("drave node confirm-clock"), "{}", lowered.err);
    user.drave("node confirm-clock").ok();
    assert!(!user.drave("status").out.contains("trusted time"));
    user.await_text("consume reminders --from start --exit", "earlier");
}

#[test]
fn topics_jobs_and_schedules_work_during_a_jump_back() {
    let (broker, user) = use_during_jump(-30);
    user.drave("topic create strict -p 1 -c message.timestamp.before.max.ms=3600000").ok();
    let system_time = Clock::wall().unix_ms() - 30 * 86_400_000;
    Wire::connect(&broker.address()).produce("strict", 0, batch_at(system_time, b"valid")).unwrap();
    user.run("drave", &["produce", "strict"], "from a right clock\n").ok();
}

#[test]
fn an_empty_node_with_a_wrong_clock_is_outvoted() {
    let mut cluster = Cluster::prepared(&["broker,controller"; 3], &[]);
    shift_clock(cluster.node(1), 30);
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    await_warning(&user, "node 1 is 720h ahead of the other nodes");
    user.refused("node confirm-clock", "disagrees with most nodes");
}
