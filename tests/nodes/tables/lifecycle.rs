//! Creating, querying, turning off and dropping tables.

use super::Warehouse;
use crate::fixtures::http::get;
use crate::fixtures::user::{User, follow};
use crate::support::broker::Broker;
use crate::support::port::Port;
use crate::support::process::wait_until;
use serde_json::json;

#[test]
fn the_guide_shows_what_its_commands_print() {
    follow(include_str!("../../../docs/use/tables.md"), &Warehouse::start(1, &[]).cluster.bootstrap());
}

#[test]
fn a_query_sees_every_acknowledged_record_across_merges_and_restarts() {
    let mut house = Warehouse::start(1, &[]);
    house.sh("drave topic create shop.orders -p 2; seq 100 | drave produce shop.orders; drave table create shop.orders");
    for round in 1..=9 {
        house.sh("echo more | drave produce shop.orders");
        assert_eq!(house.rows("topics.shop.orders"), 100 + round);
    }
    wait_until("the small files are merged", || house.shown("shop.orders")["files"].as_u64() < Some(5));
    assert_eq!(house.request("", "GET", "namespaces/topics%1Fshop/tables/orders").0, 200);
    house.sh(r"printf '\377\n' | drave produce shop.orders; drave topic set shop.orders -p 3");
    assert!(house.cluster.node(1).terminate().success());
    house.cluster.node(1).restart();
    house.sh("echo last | drave produce shop.orders --partition 2");
    assert_eq!(house.rows("topics.shop.orders"), 111);
    let shown = house.shown("shop.orders");
    assert_eq!([&shown["state"], &shown["undecoded"], &shown["lag"]], [&json!("on"), &json!(1), &json!(0)]);
    house.user.await_success("status");
}

#[test]
fn a_table_outlives_its_setting_and_its_topic_until_it_is_dropped() {
    let house = Warehouse::start(1, &[]);
    house.sh("drave topic create t; drave table create t");
    assert_eq!(house.rows("topics.t"), 0);
    house.sh("seq 5 | drave produce t");
    assert_eq!(house.rows("topics.t"), 5);
    house.sh("drave topic set t drave.table.value=none; echo 6 | drave produce t");
    let (status, message) = house.rows_for("", "topics.t").unwrap_err();
    assert!(
        status == 409 && message.contains("lags 1 offset") && message.contains("snapshots.t"),
        "{message}"
    );
    assert_eq!(house.rows("snapshots.t"), 5);
    house.sh("drave table create t");
    assert_eq!(house.rows("topics.t"), 6);

    for command in ["topic empty t -y", "backup erase --topic t --dry-run"] {
        assert!(house.user.drave(command).err.contains("drave table drop t"), "{command}");
    }
    house.sh("drave table drop t -y; echo 7 | drave produce t");
    assert!(house.table_directories().is_empty() && house.sh("drave table list").is_empty());
    assert_eq!(house.rows_for("", "snapshots.t").unwrap_err().0, 404);
    house.sh("drave table create t");
    assert_eq!(house.rows("topics.t"), 1);

    house.sh("seq 2 | drave produce t");
    let warned = house.user.drave("topic delete t -y").err;
    assert!(
        warned.contains("keeps its 1 row until `drave table drop t`, but lacks the last 2 offsets"),
        "{warned}"
    );
    let old = house.shown("t")["table"].as_str().unwrap().to_owned();
    house.sh("drave topic create t -c drave.table.value=bytes");
    assert_eq!([house.rows("topics.t"), house.rows(&format!("snapshots.{old}"))], [0, 1]);
    assert_eq!(house.rows_for("", &format!("topics.{old}")).unwrap_err().0, 404);
    house.sh("drave table drop t -y");
    house.user.refused("table drop t -y", &format!("use its full name: {old}"));
    assert_eq!(house.table_directories().len(), 1);
    house.sh(&format!("drave table drop {old} -y"));
    assert!(house.table_directories().is_empty());
}

#[test]
fn a_table_whose_files_are_missing_stops_until_they_are_back() {
    let mut house = Warehouse::start(1, &[]);
    house.sh("drave topic create t; seq 3 | drave produce t; drave table create t");
    assert_eq!(house.rows("topics.t"), 3);
    let [present, away] = ["tables", "away"].map(|name| house.store.path().join(name));
    std::fs::rename(&present, &away).unwrap();
    house.sh("seq 2 | drave produce t");
    assert!(house.rows_for("", "topics.t").unwrap_err().1.contains("lacks its files"));
    assert!(house.cluster.node(1).terminate().success());
    house.cluster.node(1).restart();
    house.user.await_text("table list -o json", "lacks its files");
    std::fs::remove_dir_all(&present).unwrap();
    std::fs::rename(&away, &present).unwrap();
    wait_until("the table continues", || house.rows_for("", "topics.t") == Ok(5));
}

#[test]
fn a_backfill_reads_the_records_that_are_only_in_tiered_storage() {
    let mut house = Warehouse::start(1, &[("remote.log.manager.task.interval.ms", "200")]);
    house.sh(
        "drave topic create t -c remote.storage.enable=true -c local.retention.ms=1 -c segment.bytes=1048576
         seq -f %01000g 12000 | drave produce t",
    );
    let first_segment = house.cluster.node(1).data().join("t-0/00000000000000000000.log");
    wait_until("the first records leave the disk", || !first_segment.exists());
    house.sh("drave table create t");
    wait_until("the table has all records", || house.rows_for("", "topics.t") == Ok(12_000));
}

#[test]
fn a_table_needs_a_store_and_an_ordinary_topic() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create t").ok();
    user.refused("table create t", "requires an object store");
    user.refused("table create absent", "absent");
    user.refused("table show t", "there is no table t");
    let house = Warehouse::start(1, &[]);
    house.sh("drave queue create jobs --group g; drave topic create kept -c drave.deletion.protection=true; drave table create kept");
    house.user.refused("table create jobs", "A queue cannot have a table");
    house.user.refused("table drop kept -y", "protected");
    assert_eq!(house.request("", "DELETE", "namespaces/topics/tables/kept").0, 403);
}

#[test]
fn a_disposable_cluster_has_tables_without_any_setting() {
    let script = "drave topic create t; seq 3 | drave produce t; drave table create t; drave table sql t; drave status";
    let said = User::of("").run("drave", &["dev", "--", "sh", "-ec", script], "").ok();
    assert!(said.contains("/iceberg'") && said.contains(r#"drave.topics."t""#), "{said}");
    assert!(!said.contains("warning"), "{said}");
}

#[test]
#[ignore = "slow"]
fn metrics_show_the_size_of_a_table_and_an_outage_of_its_store() {
    let port = Port::reserve();
    let house = Warehouse::start(1, &[("drave.http.listeners", &format!("127.0.0.1:{}", port.number()))]);
    let until = |name: &str, is_expected: fn(u64) -> bool| {
        let prefix = format!("drave_table_{name}{{topic=\"t\"}} ");
        wait_until(&prefix, || {
            let (_, page) = get(port.number(), "/metrics").unwrap_or_default();
            page.lines().filter_map(|line| line.strip_prefix(&prefix)?.parse().ok()).any(is_expected)
        });
    };
    house.sh("drave topic create t -c drave.table.commit.ms=1000; drave table create t --value schema; seq 3 | drave produce t");
    until("rows", |rows| rows == 3);
    until("undecoded_rows", |rows| rows == 3);
    until("files", |files| files > 0);
    until("bytes", |bytes| bytes > 0);
    until("stopped", |is_stopped| is_stopped == 0);

    let broken = house.break_store();
    house.sh("seq 2 | drave produce t");
    until("lag_offsets", |lag| lag == 2);
    until("lag_seconds", |seconds| seconds > 0);
    until("stopped", |is_stopped| is_stopped == 1);
    drop(broken);
    until("rows", |rows| rows == 5);
    for name in ["lag_offsets", "lag_seconds", "stopped"] {
        until(name, |value| value == 0);
    }
}
