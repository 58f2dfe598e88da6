//! Plans and confirmations.

use super::Site;
use crate::console::metrics::commit;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::browser::ENTER;
use crate::support::process::wait_until;
use serde_json::json;

#[test]
#[ignore = "slow, needs Chromium"]
fn the_keyboard_is_enough_to_create_a_topic() {
    let site = Site::open();
    let browser = &site.browser;
    browser.tab_to("Topics");
    browser.press(ENTER);
    browser.wait_for("Create a topic");
    browser.tab_to("Create a topic");
    browser.press(ENTER);
    browser.press("payments");
    browser.tab_to("Partitions");
    browser.press("3");
    browser.press(ENTER);
    browser.wait_for("drave topic create");
    // The focus is on the button that confirms the plan.
    browser.press(ENTER);
    browser.wait_for("Follow new records");
    assert_eq!(browser.script("return location.hash"), "#/topics/payments");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_queue_is_created_after_its_settings_are_shown() {
    let site = Site::open();
    let browser = &site.browser;
    site.go("queues");
    browser.choose("Create a queue");
    browser.fill("//dialog", "Name", "jobs");
    browser.fill("//dialog", "Share group", &format!("workers{ENTER}"));
    let address = site.cluster.bootstrap();
    browser
        .wait_for(&format!("drave queue create --group=workers --retry-for=6h jobs --bootstrap={address}"));
    browser.wait_for(&format!("Cluster {address}"));
    browser.wait_for("dlq.jobs");
    browser.press(ENTER);
    browser.wait_for("Follow new records");
    assert_eq!(browser.script("return location.hash"), "#/topics/jobs");
    site.drave("topic show dlq.jobs");
    site.user.drave("produce jobs", "job", true);
    site.go("queues");
    browser.wait_for("No workers");
}

#[test]
#[ignore = "needs Chromium"]
fn a_deletion_needs_the_name_of_the_topic_and_a_current_plan() {
    let site = Site::open();
    let browser = &site.browser;
    site.go("topics/orders/change");
    browser.choose("Delete the topic");
    browser.wait_for("drave topic restore");
    browser.press(&format!("{ENTER}order{ENTER}"));
    assert_eq!(browser.script("return document.querySelector('dialog.danger button.danger').disabled"), true);
    site.drave("topic delete orders");
    site.drave("topic create orders");
    browser.press(&format!("s{ENTER}"));
    browser.wait_for("this plan is out of date");
    browser.choose("Cancel");
    browser.choose("Delete the topic");
    browser.fill("//dialog", "Type orders", &format!("orders{ENTER}"));
    browser.wait_for("No topics yet");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn settings_are_filtered_and_edited_in_place() {
    let site = Site::open();
    let browser = &site.browser;
    site.go("topics/orders/settings");
    browser.wait_for("cleanup.policy");
    browser.fill("", "Filter", "delete.retention.ms");
    browser.wait_for("retains tombstones");
    site.assert_absent(&["cleanup.policy", "DEFAULT_CONFIG", "86400000"]);
    browser.choose("Edit");
    browser.press(&format!("3h{ENTER}"));
    site.confirm("Done");
    site.await_row("delete.retention.ms", &[("Value", "3 hours"), ("Default", "7 days")]);
    browser.choose("Reset");
    site.confirm("Done");
    site.await_row("delete.retention.ms", &[("Value", "7 days"), ("Source", "default")]);
    browser.choose("Partitions");
    site.change("Add partitions", &[("New partition count", "4")]);
    site.await_row("3", &[("Leader", "1")]);
}

#[test]
#[ignore = "slow, needs Chromium"]
fn the_lag_of_a_group_is_shown_and_its_offsets_move() {
    let mut site = Site::open();
    site.produce(&["a", "b"]);
    commit(&mut site.cluster, "readers", 0);
    site.go("groups");
    site.browser.choose("readers");
    site.browser.wait_for("Reset offsets");
    site.change("Reset offsets", &[("Reset to", "the latest offset")]);
    let moved = site.user.drave("group show readers", "", false);
    assert_eq!(moved["tables"][0]["rows"], json!([["orders", "0", "2", "2", "0", null, null]]));
}

#[test]
#[ignore = "slow, needs Chromium"]
fn users_get_rights_and_quotas() {
    let site = Site::open();
    site.go("access");
    let shown = site.change("Add a user, or set a password", &[("Name", "al"), ("Password", "hidden-1")]);
    assert!(!shown.contains("hidden-1"), "the command has no password");
    site.change("Add an ACL", &[("User", "User:al"), ("Operations", "read"), ("Name,", "orders")]);
    site.browser.wait_for("User:al");
    site.change("Set a quota", &[("User", "al"), ("Limit", "10MB")]);
    site.browser.wait_for("10000000");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn schemas_are_registered_compared_and_used_for_records() {
    let site = Site::of(super::with_console(1, &[REGISTRY]));
    let (browser, user) = (&site.browser, User::of(&site.cluster.bootstrap()));
    user.register("orders-value", "int");
    site.go("subjects");
    browser.choose("orders-value");
    browser.wait_for("\"int\"");
    site.change("Register a schema", &[("Schema", "\"long\"")]);
    browser.wait_for("\"long\"");
    browser.click("//select[@name='base']/option[@value='1']");
    browser.wait_for("-\"int\"");
    site.user.drave("produce orders --encode", "987654321", true);
    site.go("topics/orders");
    browser.wait_for("987654321");
    browser.wait_for("Avro");
    site.go("topics/orders/produce");
    let is_ticked = "return [...document.querySelectorAll('.check')].some(it => it.control.checked)";
    wait_until("the editor encodes by default", || browser.script(is_ticked) == true);
    shell(&user, "echo 'message Price {}' | drave schema add price - --format protobuf");
    site.go("subjects/price");
    browser.wait_for("message Price");
    site.change("Register a schema", &[("Schema", "message Price { optional int64 cents = 1; }")]);
    browser.wait_for("cents");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn the_editor_chooses_a_message_and_the_list_names_it() {
    let site = Site::of(super::with_console(1, &[REGISTRY]));
    let user = User::of(&site.cluster.bootstrap());
    site.drave("topic create events");
    shell(
        &user,
        "echo 'message Paid {} message Cancelled {}' | drave schema add events-value - --format protobuf",
    );
    site.go("topics/events/produce");
    site.browser.wait_for("Type of the value");
    site.browser.click("//select[@name='message']/option[@value='Cancelled']");
    site.browser.script("document.querySelector('textarea').value = '{}'");
    site.browser.choose("Show the plan");
    site.confirm("at offset 0");
    site.go("topics/events");
    site.browser.wait_for("Cancelled");
    site.browser.choose("0");
    site.browser.wait_for("version 1 of events-value");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn an_avro_key_is_labelled_and_deleted_in_its_partition() {
    let site = Site::of(super::with_console(1, &[REGISTRY]));
    let user = User::of(&site.cluster.bootstrap());
    user.register("customers-key", "int");
    site.drave("topic create customers -p 6 -c cleanup.policy=compact");
    shell(&user, "echo Ann | drave produce customers --key 4 --encode-key -p 5");
    site.go("topics/customers");
    site.browser.wait_for("Avro");
    site.browser.choose("0");
    site.browser.choose("Delete this key");
    site.confirm("partition 5 at offset 1");
    let found = user.drave("consume customers --from start --exit --format %k,").ok();
    assert_eq!(found, "\0\0\0\0\x01\x08,".repeat(2));
}
