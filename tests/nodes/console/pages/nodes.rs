//! The pages of nodes and of balancing.

use super::{Site, with_console};
use crate::fixtures::user::drave;

#[test]
#[ignore = "slow, needs Chromium"]
fn a_node_is_drained_with_only_the_buttons_that_apply() {
    let single = ["default.replication.factor", "offsets.topic.replication.factor", "min.insync.replicas"];
    let site = Site::of(with_console(2, &single.map(|key| (key, "1"))));
    site.drave("topic create events --partitions 4");
    site.go("nodes");
    site.await_row("Node 2", &[("State", "active"), ("Disk", "*free")]);
    site.browser.choose("Balancing");
    site.browser.wait_for("disabled");
    site.assert_absent(&["Pause", "Resume", "Cancel the moves"]);
    site.browser.choose("Enable automatic balancing");
    site.confirm("Done");
    site.browser.choose("Pause");
    site.confirm("Done");
    site.browser.wait_for("Running moves are suspended");
    site.assert_absent(&["Pause", "Enable", "Balance once", "Cancel the moves"]);

    site.go("nodes/2");
    site.browser.wait_for("Drain the node");
    site.assert_absent(&["Undrain"]);
    site.browser.choose("Drain the node");
    site.confirm("Done");
    site.browser.wait_for("Undrain");
    site.go("nodes");
    site.await_row("Node 2", &[("State", "draining")]);
    site.browser.choose("Balancing");
    site.browser.choose("Resume");
    site.confirm("Done");
    site.browser.wait_for("Node 2 is drained");
    site.go("nodes");
    site.await_row("Node 2", &[("State", "drained"), ("Replicas", "0")]);
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_node_is_not_called_active_without_a_quorum() {
    let mut site = Site::of(with_console(2, &[]));
    site.go("nodes");
    let (release, _) = env!("CARGO_PKG_VERSION").rsplit_once('.').unwrap();
    site.await_row("Node 2", &[("State", "active"), ("Version", release)]);
    site.cluster.node(2).kill9();
    site.await_row("Node 2", &[("State", "unknown")]);
    site.assert_absent(&["active controller"]);
    site.go("topics");
    site.await_row("orders", &[("State", "unknown")]);
    assert!(drave(&site.cluster.node(1).address(), "node list").err.contains("no quorum"));
}
