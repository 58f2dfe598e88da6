//! The overview, and the lists of topics, groups and queues.

use super::{RECORD, Site};
use crate::console::api::with_console;
use crate::console::metrics::commit;
use crate::fixtures::share::{Member, REJECT, begin_at_start};
use crate::support::process::{coordinated, wait_until};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, GroupId, TopicName};
use serde_json::json;
use transport::wire::text;

#[test]
#[ignore = "slow, needs Chromium"]
fn the_group_that_is_behind_comes_first() {
    let mut site = Site::open();
    site.produce(&["a", "b", "c"]);
    commit(&mut site.cluster, "fast", 3);
    commit(&mut site.cluster, "slow", 1);
    site.await_row("slow", &[("Lag", "2"), ("Oldest unread", "*d")]);
    site.produce(&["d", "e", "f"]);
    site.go("groups");
    site.await_row("slow", &[("Lag", "5"), ("Trend", "*/min"), ("Members", "0")]);
    assert_eq!(site.first_name(), "slow");
    site.browser.choose("Lag");
    assert_eq!(site.first_name(), "fast");
    site.drave("topic set orders --partitions 2");
    site.browser.choose("slow");
    site.browser.wait_for("The lag excludes 1 partition");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn a_topic_lists_its_consumers_and_a_group_its_idle_members() {
    let mut site = Site::open();
    commit(&mut site.cluster, "stopped", 0);
    let members = ["member-a", "member-b", "member-c"];
    for member in members {
        let join = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("new")))
            .with_member_id(text(member))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![TopicName(text("orders"))]))
            .with_topic_partitions(Some(vec![]));
        assert_eq!(coordinated(|| site.wire().call(1, &join), |answer| answer.error_code).error_code, 0);
    }
    site.go("topics/orders/consumers");
    site.await_row("stopped", &[("Lag", "0")]);
    site.await_row("new", &[("Members", "3"), ("Lag", "–")]);
    site.browser.choose("new");
    members.iter().for_each(|member| site.browser.wait_for(member));
}

#[test]
#[ignore = "slow, needs Chromium"]
fn topics_sort_across_pages() {
    let mut site = Site::open();
    let names: String = (0..100).map(|number| format!(" a{number}")).collect();
    site.drave(&format!("topic create --config=cleanup.policy=compact{names}"));
    site.produce(&["a", "b"]);
    commit(&mut site.cluster, "readers", 0);
    site.go("topics");
    site.browser.wait_for("1–100 of 101");
    site.await_row("a7", &[("Kind", "compacted")]);
    site.assert_absent(&["orders", "__consumer_offsets"]);
    site.browser.choose("Size");
    assert_eq!(site.first_name(), "orders");
    site.await_row("orders", &[("Records", "2"), ("Size", "144 B")]);
    site.browser.choose("Show internal topics");
    site.browser.wait_for("__consumer_offsets");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn the_overview_covers_all_nodes_and_names_a_missing_one() {
    let one_replica = [("default.replication.factor", "1"), ("min.insync.replicas", "1")];
    let mut site = Site::of(with_console(3, &one_replica));
    site.drave("partition move orders 0 --to 3");
    site.cluster
        .until(1, "orders", "node 3 leads", |all| (all.topics[0].partitions[0].leader_id == 3).then_some(()));
    site.user.drave("produce orders", "a\nb\n", true);
    site.await_row("orders", &[("Bytes out", "0 B/s")]);
    let chart = "document.querySelector('svg[aria-label=Throughput]')";
    let labels =
        format!("return [...{chart}.querySelectorAll('text')].map((label) => label.textContent).join()");
    wait_until("both axes have labels", || {
        site.browser
            .script(&labels)
            .as_str()
            .is_some_and(|labels| labels.starts_with("0 B/s,") && labels.contains(':'))
    });
    site.browser.click("//*[@aria-label='Throughput']");
    assert_eq!(site.browser.script(&format!("return {chart}.querySelectorAll('.cursor').length")), 1);
    site.cluster.node(3).kill9();
    site.browser.wait_for("Data from node 3 is missing");
    site.browser.wait_for("The charts include only these nodes: 1, 2.");
    site.go("topics");
    site.await_row("orders", &[("State", "no leader"), ("Records", "≥ 0")]);
}

#[test]
#[ignore = "slow, needs Chromium"]
fn queues_show_their_work_and_schedules_their_due_times() {
    const RELEASE: i8 = 2;
    let mut site = Site::open();
    let (topic, address) = (site.wire().create_topic("jobs", 1), site.cluster.node(1).address());
    site.drave("topic create dlq.jobs --config errors.deadletterqueue.group.enable=true");
    site.drave(
        "config set group workers errors.deadletterqueue.topic.name=dlq.jobs drave.share.backoff.ms=0",
    );
    site.drave("topic create later --config drave.schedule.target=orders");
    site.user.drave("produce later --header drave.deliver.at=2099-06-15T12:00:00Z", "call", true);
    site.user.drave("produce jobs --batch-records 1", &format!("{}\n", "x".repeat(900)).repeat(5), true);
    begin_at_start(&address);
    let mut member = Member::connect(&address, "member", topic);
    for outcome in [RELEASE, REJECT] {
        wait_until("the member receives the first record", || member.fetch(1) == [0]);
        member.acknowledge(outcome, &[0]);
    }
    wait_until("the member receives the second record", || member.fetch(1) == [1]);
    site.go("queues");
    site.await_row(
        "workers",
        &[("Waiting", "3"), ("In flight", "1"), ("Redelivered, 1 h", "1"), ("Dead-lettered, 1 h", "1")],
    );
    site.await_row("later", &[("Target", "orders"), ("Pending", "1")]);
    site.browser.wait_for("2099-06-1");
    site.browser.choose("1 record");
    site.await_row("jobs", &[("Offset", "0")]);
    site.assert_on_screen("td.buttons button");
    site.browser.choose("Redrive");
    site.confirm("Done");
    wait_until("the record returns", || member.fetch(1) == [0]);
    site.go("groups/workers");
    site.browser.wait_for("0 accepted, 0 filtered, 1 dead-lettered, 0 dropped, 0 expired, 1 redriven");
    site.go("topics/later");
    site.browser.wait_for("2099-06-1");
}

#[test]
#[ignore = "slow, needs Chromium"]
fn pages_fit_on_a_phone_and_into_the_night() {
    let mut site = Site::open();
    site.produce(&[RECORD]);
    commit(&mut site.cluster, "readers", 0);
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
        ("queues", "No schedules"),
        ("nodes", "Largest topics"),
        ("balancing", "Enable automatic balancing"),
        ("access", "Set a quota"),
    ] {
        site.go(page);
        site.browser.wait_for(text);
        let width = site.browser.script("return document.documentElement.scrollWidth");
        assert_eq!(width, 390, "{page}");
    }
    site.go("topics/orders");
    site.browser.wait_for("onerror");
    site.assert_on_screen("td.record-key");
    site.assert_on_screen("td.record-value");
    let colour = site.browser.script("return getComputedStyle(document.body).backgroundColor");
    assert_eq!(colour, "rgb(21, 24, 28)");
}
