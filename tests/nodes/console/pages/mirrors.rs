//! The pages of mirrors.

use super::Site;
use crate::fixtures::user::User;
use crate::support::broker::Broker;

/// The mirror `m` has copied three records of `payments`, and the browser shows the list of mirrors.
fn mirrored() -> (Site, Broker, User) {
    let (site, source) = (Site::open(), Broker::start(&[]));
    let (old, new) = (User::of(&source.address()), User::of(&site.cluster.bootstrap()));
    old.drave("topic create payments -p 1").ok();
    old.write("payments", 0..3);
    new.follow(&old);
    new.await_copy(&old, "payments");
    site.go("mirrors");
    site.await_row("m", &[("State", "following"), ("Lag", "0")]);
    (site, source, old)
}

impl Site {
    fn plan(&self, title: &str) {
        self.browser.choose(title);
        self.browser.choose("Show the plan");
        self.browser.wait_for("I have checked this plan");
    }
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_mirror_is_verified_promoted_and_deleted() {
    let (site, _source, _) = mirrored();
    site.browser.choose("m");
    site.await_row("payments", &[("Copied end", "3")]);
    site.browser.wait_for("slowest partition 0 s");
    site.assert_absent(&["Resume", "Rejoin", "Delete the mirror"]);
    site.browser.choose("Verify");
    site.browser.wait_for("has no mismatch");
    site.browser.choose("Close");
    site.change("Promote", &[]);
    site.await_row("payments", &[("State", "promoted")]);
    site.assert_absent(&["Pause", "Throttle", "Fail over"]);
    site.browser.choose("Delete the mirror");
    site.browser.click("//form[@class='plan']//input");
    site.browser.click("//form[@class='plan']//button[contains(@class, 'primary')]");
    site.browser.wait_for("No mirrors");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_stopped_mirror_stands_out_and_its_failover_plan_has_the_age_of_the_copy() {
    let (site, mut source, _) = mirrored();
    source.kill9();
    site.go("topics");
    site.await_row("payments", &[("Kind", "read-only mirror"), ("State", "mirror stopped")]);
    site.go("topics/payments/partitions");
    site.browser.wait_for("topic payments is read-only: it belongs to mirror m");
    site.assert_absent(&["Produce\n", "Add partitions"]);
    site.go("mirrors");
    site.await_row("m", &[("State", "stopped")]);
    site.browser.choose("m");
    site.browser.wait_for("1 partition stopped");
    site.plan("Fail over");
    site.browser.wait_for("any number of records from the last");
    assert!(site.confirm("Done").contains("drave mirror rejoin m"));
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_drill_is_confirmed_while_the_source_grows_but_discards_only_the_planned_records() {
    let (site, _source, old) = mirrored();
    let new = User::of(&site.cluster.bootstrap());
    site.browser.choose("m");
    site.await_row("payments", &[("State", "following")]);
    site.plan("Fail over");
    old.write("payments", 3..5);
    site.confirm("Done");
    site.await_row("payments", &[("State", "failed over")]);
    site.plan("Rejoin");
    new.write("payments", 50..51);
    site.confirm("it lacks 1 record to discard in payments");
    site.browser.choose("Show the plan");
    site.browser.wait_for("Discard 1 record");
    old.write("payments", 5..7);
    site.confirm("Done");
    site.await_row("payments", &[("State", "following"), ("Copied end", "7")]);
}
