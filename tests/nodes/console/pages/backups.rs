//! The page of backups.

use super::{Site, with_console};
use crate::fixtures::object_store::{cluster_dir, settings};

#[test]
#[ignore = "slow, needs Chromium"]
fn a_backup_shows_its_coverage_and_fails_its_verification_without_its_records() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let own = [&settings(&url, "")[..], &[("drave.backup.interval.ms", "0")]].concat();
    let mut site = Site::of(with_console(1, &own));
    site.drave("topic set orders remote.storage.enable=true");
    site.drave("topic create cache --config drave.backup.enable=false");
    site.produce(&["a"]);
    site.go("backups");
    site.browser.wait_for("No complete backup");
    site.browser.choose("Back up now");
    site.confirm("Done");
    site.browser.wait_for("1 of 2 topics");
    site.browser.wait_for("backups lack the records of cache");
    site.await_row("", &[("State", "lacks records"), ("Uncovered topics", "cache")]);
    site.browser.choose("Verify");
    site.confirm("no faults found");
    site.go("");
    site.browser.wait_for("1 topic not covered");
    site.go("topics");
    site.await_row("orders", &[("Kind", "tiered")]);
    site.go("backups");

    std::fs::remove_dir_all(cluster_dir(store.path()).join("topics")).unwrap();
    site.browser.choose("Verify");
    assert!(site.confirm("cannot be restored completely").contains("orders"));
}
