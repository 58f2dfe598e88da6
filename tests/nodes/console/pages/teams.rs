//! Users with few permissions, under a host name and a path prefix.

use super::{AUTHORIZER, Site};
use crate::console::api::{add_password_listener, with_console};
use crate::console::metrics::commit;
use crate::support::browser::Browser;
use serde_json::json;

#[test]
#[ignore = "slow, needs Chromium"]
fn a_developer_sees_no_errors_and_no_forms_that_they_cannot_use() {
    let browser = Browser::start();
    let (mut cluster, page) = with_console(1, &AUTHORIZER);
    add_password_listener(&mut cluster, 1);
    cluster.node(1).set("drave.console.host.names", "team.localhost");
    cluster.node(1).set("drave.console.path.prefix", "/kafka");
    cluster.begin();
    page.wait();
    let mut site = Site { browser, cluster, user: page.log_in(&json!({ "user": "node", "password": "n" })) };
    site.drave("topic create orders salaries");
    site.drave("acl add User:al --operation read --topic orders");
    site.drave("acl add User:al --operation describe --group readers");
    site.produce(&["visible"]);
    for group in ["readers", "payroll"] {
        commit(&mut site.cluster, group, 0);
    }
    for path in ["/", "/kafka"] {
        site.browser.open(&format!("http://team.localhost:{}{path}", page.port.number()));
        site.browser.wait_for("Log in");
    }
    site.browser.fill("//form", "User", "al");
    site.browser.fill("//form", "Password", "a");
    site.browser.choose("Log in");
    site.await_row("readers", &[("Lag", "1")]);
    assert_eq!(site.browser.script("return location.pathname"), "/kafka/console/");
    for (page, text, absent) in [
        ("", "in 1 group", &["Access", "Disk space", "latency"][..]),
        ("topics", "1–1 of 1", &["Create"]),
        ("topics/orders", "visible", &["Produce\n", "Settings", "Delete"]),
        ("topics/orders/partitions", "In sync", &["Reassign", "Add"]),
        ("topics/orders/consumers", "readers", &[]),
        ("groups/readers", "Offset", &["Reset", "Delete", "Settings"]),
        ("queues", "No share groups", &[]),
        ("nodes", "active", &["Balancing", "Disk", "Largest"]),
        ("balancing", "requires", &["Enable", "Elect"]),
        ("nodes/1", "requires", &["Drain"]),
        ("access", "users and ACLs requires", &["Add", "Set"]),
    ] {
        site.go(page);
        site.browser.wait_for(text);
        site.assert_absent(&[absent, &["salaries", "payroll"]].concat());
        assert_eq!(
            site.browser.script("return document.querySelector('[role=alert]')?.innerText"),
            json!(null)
        );
    }
}
