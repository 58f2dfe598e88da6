//! The pages of the console in a browser: each task that people have every day.

use super::console::{Visitor, with_console};
use crate::support::browser::{Browser, ENTER};
use crate::support::cluster::Cluster;
use crate::support::process::wait_until;
use crate::support::wire::{Wire, batch_of};
use serde_json::json;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_millis(60_000);
/// Text that would run a script if it became a part of the page, and a number that browsers round.
const RECORD: &str = r#"{"id":9223372036854775807,"name":"<img src=x onerror=document.title='run'>"}"#;

/// A node with the topic `orders`, and a browser that has opened the link in its log.
struct Site {
    browser: Browser,
    cluster: Cluster,
    page: Visitor,
}

impl Site {
    /// `None` if the browser is not installed.
    fn open() -> Option<Site> {
        let browser = Browser::start()?;
        let rights = [
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:ANONYMOUS"),
        ];
        let (mut cluster, page) = with_console(1, &rights);
        cluster.begin();
        let mut site = Site { browser, cluster, page };
        site.wire().create_topic("orders", 1);
        site.browser.open(&site.page.link(site.cluster.node(1)));
        site.browser.wait_for("topics with");
        Some(site)
    }

    fn wire(&mut self) -> Wire {
        Wire::connect(&self.cluster.node(1).address())
    }

    fn produce(&mut self, values: &[&str]) {
        let mut wire = self.wire();
        for value in values {
            wire.produce("orders", 0, batch_of(value.as_bytes())).unwrap();
        }
    }

    fn go(&self, page: &str) {
        self.browser.script(&format!("location.hash = '#/{page}'"));
    }

    /// Fills in the form of a change, confirms its plan, and waits until it is done.
    #[track_caller]
    fn change(&self, title: &str, fields: &[(&str, &str)]) {
        let form = format!("//details[summary[normalize-space()='{title}']]");
        self.browser.choose(title);
        for (label, value) in fields {
            self.browser.fill(&form, label, value);
        }
        self.browser.click(&format!("{form}//button[normalize-space()='Show the plan']"));
        self.confirm(title);
    }

    #[track_caller]
    fn confirm(&self, title: &str) {
        self.browser.click(&format!("//section[@class='plan']/button[normalize-space()='{title}']"));
    }
}

#[test]
fn records_are_found_followed_and_exact() {
    let Some(mut site) = Site::open() else { return };
    site.produce(&[RECORD, "second"]);
    site.go("topics");
    site.browser.choose("orders");
    site.browser.wait_for(RECORD);
    assert_eq!(site.browser.script("return document.title"), "orders · Drave", "the record is text");
    for (label, value, found, absent) in [
        ("Contains text", "ONERROR", "1 found", "second"),
        ("Contains text", "/^sec/", "1 found", RECORD),
        ("Contains text", "", "2 found", "absent"),
        ("JSON field", "id=9223372036854775807", "1 found", "second"),
        ("JSON field", "", "2 found", "absent"),
        ("Order", "From an offset", "2 found", "absent"),
        ("Offset", "1", "1 found", RECORD),
        ("Order", "Newest first", "2 found", "absent"),
    ] {
        site.browser.fill("//form", label, value);
        site.browser.choose("Search");
        wait_until(&format!("{label} {value:?}: {found}"), TIMEOUT, || {
            let text = site.browser.text();
            text.contains(found) && !text.contains(absent)
        });
    }
    site.browser.choose("Follow new records");
    site.produce(&["third"]);
    site.browser.wait_for("third");
    site.browser.click("//button[@aria-label='Partition 0, offset 0']");
    site.browser.wait_for("  \"id\": 9223372036854775807,");
}

#[test]
fn records_are_written_sent_again_and_exported() {
    let Some(site) = Site::open() else { return };
    site.go("topics/orders/change");
    site.change("Produce records", &[("Records", "a\nb"), ("Key", "k")]);
    site.browser.wait_for("Done");
    site.go("topics/orders");
    site.browser.wait_for("2 found");
    site.browser.click("//button[@aria-label='Partition 0, offset 0']");
    site.browser.choose("Send again");
    site.confirm("Send the copy");
    site.browser.wait_for("Done");
    site.browser.choose("Search");
    site.browser.wait_for("3 found");
    site.browser.choose("Export");
    let file = site.browser.download("orders.jsonl");
    let lines = || std::fs::read_to_string(&file).unwrap_or_default();
    wait_until("the records are in a file", TIMEOUT, || lines().lines().count() == 3);
    assert!(
        lines().contains(r#""offset":2,"#) && lines().contains(r#""key":"k","value":"a""#),
        "{}",
        lines()
    );
}

#[test]
fn the_keyboard_is_enough_to_create_a_topic() {
    let Some(site) = Site::open() else { return };
    let browser = &site.browser;
    browser.tab_to("Topics");
    browser.press(ENTER);
    browser.wait_for("Create a topic");
    browser.tab_to("Create a topic");
    browser.press(ENTER);
    browser.tab_to("Name");
    browser.press("payments");
    browser.tab_to("Partitions");
    browser.press("3");
    browser.press(ENTER);
    browser.wait_for("Cancel");
    // The focus is on the button that confirms the plan.
    browser.press(ENTER);
    browser.wait_for("Follow new records");
    assert_eq!(browser.script("return location.hash"), "#/topics/payments");
}

#[test]
fn a_topic_is_changed_and_deleted() {
    let Some(site) = Site::open() else { return };
    site.go("topics/orders/settings");
    site.change("Change a setting", &[("Setting", "retention.ms"), ("Value", "3h")]);
    site.browser.wait_for("10800000");
    site.go("topics/orders/change");
    site.change("Add partitions", &[("New partition count", "4")]);
    site.browser.wait_for("Done");
    site.browser.choose("Delete the topic");
    site.browser.wait_for("drave topic delete orders");
    site.confirm("Delete the topic");
    site.browser.wait_for("Create a topic");
    wait_until("the list is without the topic", TIMEOUT, || !site.browser.text().contains("orders"));
}

#[test]
fn the_lag_of_a_group_is_shown_and_its_offsets_move() {
    let Some(mut site) = Site::open() else { return };
    site.produce(&["a", "b"]);
    super::metrics::commit(&mut site.cluster, "readers", 0);
    site.go("groups");
    site.browser.choose("readers");
    site.browser.wait_for("Reset offsets");
    site.change("Reset offsets", &[("Reset to", "the latest offset")]);
    site.browser.wait_for("Done");
    let user = site.page.with_link(site.cluster.node(1));
    let moved = user.drave("group show readers", "", false);
    assert_eq!(moved["tables"][0]["rows"], json!([["orders", "0", "2", "2", "0", null, null]]));
}

#[test]
fn users_get_rights_and_quotas() {
    let Some(site) = Site::open() else { return };
    site.go("access");
    site.change("Add a user, or set a password", &[("Name", "al"), ("Password", "hidden-1")]);
    site.browser.wait_for("Done");
    assert!(!site.browser.text().contains("hidden-1"), "the command has no password");
    site.change("Add an ACL", &[("User", "User:al"), ("Operations", "read"), ("Name,", "orders")]);
    site.browser.wait_for("User:al");
    site.change("Set a quota", &[("User", "al"), ("Limit", "10MB")]);
    site.browser.wait_for("10000000");
}

#[test]
fn pages_fit_on_a_phone_and_into_the_night() {
    let Some(mut site) = Site::open() else { return };
    site.produce(&[RECORD]);
    super::metrics::commit(&mut site.cluster, "readers", 0);
    let screen = json!({ "width": 390, "height": 800, "deviceScaleFactor": 2, "mobile": true });
    site.browser.emulate("setDeviceMetricsOverride", &screen);
    let night = json!({ "features": [{ "name": "prefers-color-scheme", "value": "dark" }] });
    site.browser.emulate("setEmulatedMedia", &night);
    for (page, text) in [
        ("", "No problems"),
        ("topics", "orders"),
        ("topics/orders", "onerror"),
        ("topics/orders/partitions", "Reassign a partition"),
        ("topics/orders/settings", "retention.ms"),
        ("groups", "readers"),
        ("groups/readers", "Reset offsets"),
        ("nodes", "Largest topics"),
        ("access", "Set a quota"),
    ] {
        site.go(page);
        site.browser.wait_for(text);
        let width = site.browser.script("return document.documentElement.scrollWidth");
        assert_eq!(width, 390, "{page}");
    }
    let colour = site.browser.script("return getComputedStyle(document.body).backgroundColor");
    assert_eq!(colour, "rgb(21, 24, 28)");
}
