//! People who sign in at an identity provider, on another site than the console.

use crate::console::api::with_console;
use crate::fixtures::audit::await_event;
use crate::fixtures::provider::Provider;
use crate::security::single_sign_on::{add_provider, onboard};
use crate::support::browser::Browser;
use crate::support::process::wait_until;
use serde_json::json;

fn sign_in(browser: &Browser, user: &str, button: &str) {
    browser.choose("Log in with single sign-on");
    browser.fill("//form", "User", user);
    browser.choose(button);
}

#[test]
#[ignore = "slow, needs Chromium, Python clients"]
fn a_session_has_the_groups_of_its_token_and_lasts_while_the_provider_agrees() {
    let (browser, mut provider) = (Browser::start(), Provider::start(false));
    let (mut cluster, page) = with_console(3, &[]);
    add_provider(&mut cluster, 3, &provider);
    cluster.node(1).set("drave.console.host.names", "tools.localhost");
    cluster.node(1).set("drave.console.path.prefix", "/kafka");
    cluster.node(1).set("drave.console.oauth.client.id", "console");
    cluster.node(1).set("drave.console.oauth.client.secret", "console-secret");
    cluster.begin();
    page.wait();
    let admin = onboard(&mut cluster, 3);
    admin.drave("topic create shop.orders hr.pay --partitions 3").ok();
    for partition in ["0", "1", "2"] {
        admin
            .run(
                "drave",
                &["produce", "shop.orders", "--partition", partition],
                &format!("order-{partition}"),
            )
            .ok();
    }
    let console = format!("http://tools.localhost:{}/kafka/console/", page.port.number());
    browser.open(&format!("{console}callback?code=stolen&state=forged"));
    browser.wait_for("this browser has not begun this login");
    sign_in(&browser, "ann", "Cancel");
    browser.wait_for("access_denied");
    provider.set("/lifetime", json!(8));
    browser.open(&format!("{console}#/topics/shop.orders"));
    sign_in(&browser, "ann", "Sign in");
    // Two of the partitions are read from other nodes.
    (0..3).for_each(|partition| browser.wait_for(&format!("order-{partition}")));
    let groups =
        json!({"request": "Console", "principal": "User:ann", "details": {"groups": ["shop", "staff"]}});
    await_event(cluster.node(1), groups);
    let readable =
        browser.script("return [location.href, document.cookie, sessionStorage.length, localStorage.length]");
    assert_eq!(readable, json!([format!("{console}#/topics/shop.orders"), "", 0, 0]));
    browser.choose("Topics");
    wait_until("the session is renewed twice", || provider.issued("ann").len() > 2);
    browser.wait_for("shop.orders");
    assert!(!browser.text().contains("hr.pay"));
    provider.set("/groups/ann", json!(["hr"]));
    browser.wait_for("hr.pay");
    assert!(!browser.text().contains("shop.orders"));
    provider.disable("ann");
    browser.wait_for("Your session was not renewed: the identity provider refused the login");
    provider.set("/lifetime", json!(600));
    sign_in(&browser, "bob", "Sign in");
    browser.wait_for("hr.pay");
    provider.set("/is_down", json!(true));
    browser.choose("Groups");
    browser.choose("Topics");
    browser.wait_for("hr.pay");
    provider.set("/is_down", json!(false));
    browser.choose("Log out");
    wait_until("the refresh token is revoked", || provider.log().contains("revoked bob"));
    provider.set("/is_down", json!(true));
    browser.choose("Log in with single sign-on");
    browser.wait_for("is unavailable: status 503");
    let log = cluster.node(1).log();
    assert!(provider.issued("ann").concat().iter().all(|token| !log.contains(token)));
}
