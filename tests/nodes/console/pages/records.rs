//! Finding, following, producing and exporting records.

use super::{RECORD, Site};
use crate::fixtures::transaction_requests::Producer;
use crate::support::process::wait_until;

#[test]
#[ignore = "slow, needs Chromium"]
fn records_are_found_followed_and_exact() {
    let mut site = Site::open();
    site.produce(&[RECORD, "second"]);
    site.go("topics");
    site.browser.choose("orders");
    site.browser.wait_for(RECORD);
    let title = format!("orders · {} · Drave", site.cluster.bootstrap());
    assert_eq!(site.browser.script("return document.title"), title, "the record is text");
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
        wait_until(&format!("{label} {value:?}: {found}"), || {
            let text = site.browser.text();
            text.contains(found) && !text.contains(absent)
        });
    }
    site.browser.choose("Follow new records");
    site.produce(&["third"]);
    site.browser.wait_for("third");
    site.browser.click("//td[contains(., 'onerror')]");
    site.browser.wait_for(&format!("{} bytes", RECORD.len() + "key".len()));
    site.browser.wait_for("  \"id\": 9223372036854775807,");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn records_are_written_sent_again_and_exported() {
    let site = Site::open();
    let browser = &site.browser;
    site.go("topics/orders/produce");
    browser.fill("//form", "Value", "a\nb");
    for nth in ["1", "2"] {
        browser.choose("Add a header");
        browser.fill(&format!("//div[@class='fields']/div[{nth}]"), "Header name", nth);
    }
    browser.choose("Show the plan");
    site.confirm("Produced to partition 0 at offset 0");
    browser.choose("Tombstone (null value)");
    browser.choose("Show the plan");
    site.confirm("at offset 1");
    browser.choose("Records");
    browser.wait_for("tombstone");
    browser.click("//button[@aria-label='Partition 0, offset 0']");
    browser.choose("Send again");
    site.confirm("at offset 2");
    browser.choose("Search");
    browser.wait_for("3 found");
    let lines = site.export("orders", 3);
    assert!(lines[1].contains(r#""value":null"#), "{lines:?}");
    let copy = r#""value":"a\nb","headers":[{"key":"1","value":""},{"key":"2","value":""}]}"#;
    assert!(lines[2].ends_with(copy), "{lines:?}");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn large_records_and_escaped_text_are_shown_in_full() {
    let site = Site::open();
    let (browser, long) = (&site.browser, format!("{}the-cause", "x".repeat(70_000)));
    site.user.drave(&format!("produce --header=trace={long} -- -dash"), r#"{"city":"\u4e0a\u6d77"}"#, true);
    site.go("topics/-dash");
    browser.click("//td[contains(., '上海')]");
    browser.choose("Load the whole record");
    browser.wait_for("the-cause");
    assert!(site.export("-dash", 1)[0].contains(&long));
    browser.choose("Send again");
    site.confirm("at offset 1");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_search_is_shared_by_its_url_and_can_be_cancelled() {
    let mut site = Site::open();
    site.produce(&["paid", "refunded & closed"]);
    site.go("topics/orders");
    let Site { browser, cluster, .. } = &mut site;
    browser.fill("//form", "Contains text", "d & c");
    browser.fill("//form", "Key", "key");
    browser.choose("Search");
    browser.wait_for("1 found");
    browser.script("document.body.textContent = ''; location.reload()");
    browser.wait_for("1 found");
    cluster.node(1).pause();
    browser.choose("Search");
    browser.wait_for("Searching…");
    browser.choose("Cancel");
    browser.wait_for("Not searched");
    cluster.node(1).resume();
    browser.fill("//form", "Contains text", "/(/");
    browser.choose("Search");
    browser.wait_for("unclosed group");
    site.assert_absent(&["refunded", "--help"]);
}

#[test]
#[ignore = "slow, needs Chromium"]
fn following_shows_a_burst_or_marks_the_gap() {
    let site = Site::open();
    site.go("topics/orders");
    site.browser.wait_for("0 found");
    site.browser.choose("Follow new records");
    site.drave("topic set orders --partitions 2");
    site.user.drave("produce orders --partition 1", &"a\n".repeat(120), true);
    site.browser.wait_for("120 found");
    site.user.drave("produce orders --partition 0 --batch-records 900", &"b\n".repeat(900), true);
    site.browser.choose("Skipped offsets");
    site.browser.wait_for("partition 0: 500–849");
    site.drave("topic delete orders");
    site.drave("topic create orders");
    site.browser.wait_for("the topic was deleted and recreated");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn aborted_and_undecided_records_are_marked() {
    let mut site = Site::open();
    let mut wire = site.wire();
    for (name, commits) in [("a", Some(true)), ("b", Some(false)), ("c", None)] {
        let mut producer = Producer::start(&mut wire, name);
        assert_eq!((producer.add(3, "orders"), producer.produce(10, "orders", 0)), (0, 0));
        commits.into_iter().for_each(|commits| assert_eq!(producer.end(4, commits), 0));
    }
    wait_until("both markers are written", || wire.end("orders") == Some(5));
    site.go("topics/orders");
    site.browser.wait_for("3 found");
    let marks = "return [...document.querySelectorAll('.record')].map((row) => row.querySelector('.badge')?.innerText)";
    assert_eq!(site.browser.script(marks).to_string(), r#"["undecided","aborted",null]"#);
}
