//! The only controller continues from a copy of its directory.

use crate::fixtures::user::{User, shell};
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::process::{run, wait_until};
use std::process::Command;

const WARNING: &str = "drave node confirm-settings";

/// Runs a script with the directory of the stopped controller as `$1`.
fn while_stopped(cluster: &mut Cluster, script: &str) {
    let controller = cluster.node(1);
    assert!(controller.terminate().success());
    run(Command::new("sh").args(["-ec", script, "sh"]).arg(controller.data()), b"").ok();
    controller.restart();
}

fn start() -> (Cluster, User) {
    let checks = [("log.retention.check.interval.ms", "100"), ("log.initial.task.delay.ms", "0")];
    let mut cluster = Cluster::of(&[CONTROLLER, BROKER], &checks);
    let user = User::of(&cluster.node(2).address());
    (cluster, user)
}

#[test]
fn a_copy_that_lacks_nothing_resumes_at_once() {
    let (mut cluster, user) = start();
    shell(&user, "seq 3 | drave produce orders");
    while_stopped(&mut cluster, r#"cp -a "$1" "$1.old"; rm -r "$1"; cp -a "$1.old" "$1""#);
    cluster.node(1).await_log("the brokers have confirmed that it lacks nothing");
    user.await_success("topic set orders retention.ms=1h");
    assert!(!user.drave("status").out.contains(WARNING));
    assert_eq!(user.values("orders"), "1 2 3");
}

#[test]
fn a_stale_copy_deletes_nothing_until_its_settings_are_confirmed() {
    let (mut cluster, user) = start();
    user.drave("topic create by-time --config retention.ms=1").ok();
    user.drave("topic create by-size --config retention.bytes=0").ok();
    while_stopped(&mut cluster, r#"cp -a "$1" "$1.backup""#);
    user.await_success("topic set by-time retention.ms=-1");
    user.await_success("topic set by-size retention.bytes=-1");
    shell(&user, "seq 3 | drave produce by-time; seq 3 | drave produce by-size");

    cluster.node(2).kill9();
    while_stopped(&mut cluster, r#"rm -r "$1"; cp -a "$1.backup" "$1""#);
    cluster.node(1).await_log("resumed from restored or incomplete metadata");
    cluster.node(2).restart();
    user.await_text("status", WARNING);
    user.wait_for("ready");
    // Several checks of the retention pass during these commands.
    for _ in 0..10 {
        assert_eq!([user.values("by-time"), user.values("by-size")], ["1 2 3"; 2]);
    }
    user.drave("node confirm-settings --yes").ok();
    for topic in ["by-time", "by-size"] {
        let command = format!("consume {topic} --from start --exit");
        wait_until("the old retention applies", || user.drave(&command).out.is_empty());
    }
    assert!(!user.drave("status").out.contains(WARNING));
}
