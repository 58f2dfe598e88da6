//! The tab of a topic's table.

use super::{Site, with_console};
use crate::fixtures::schemas::REGISTRY;

#[test]
#[ignore = "slow, needs Chromium"]
fn a_table_is_turned_on_shows_its_statement_and_is_dropped() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let mut site = Site::of(with_console(1, &[("drave.remote.storage.url", &url), REGISTRY]));
    site.produce(&["a", "b"]);
    site.go("topics/orders/table");
    site.browser.wait_for("Apache Iceberg format");
    assert!(site.change("Turn on the table", &[]).contains("has a table"));
    for text in ["2 undecoded", r#"SELECT * FROM drave.topics."orders""#, "kafka_offset long", "Lag"] {
        site.browser.wait_for(text);
    }
    site.browser.choose("Turn off");
    site.confirm("Done");
    site.browser.wait_for("drave.snapshots");
    site.browser.choose("Drop the table");
    site.browser.fill("//dialog", "Type orders to confirm", "orders");
    site.confirm("dropped table orders");
    site.browser.wait_for("Apache Iceberg format");
}
