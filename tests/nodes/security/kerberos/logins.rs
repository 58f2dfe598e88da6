//! One table of logins, with the same outcomes for Drave and Kafka. Each user sees only the topic with its name.

use super::{JavaStores, Site};
use crate::support::broker::this_build;
use crate::support::kafka::tool_command;
use crate::support::kdc::{Kdc, SERVICE};
use crate::support::process::{run, run_long, wait_until};
use crate::support::python::python;
use std::path::Path;
use std::process::Command;

const EXPECTED: &str = "\
Java, SASL_SSL: alice
Java, re-authentication: works
kcat: alice
kcat, SASL_SSL: BOB_ROOT
kafka-python: carol
kafka-python, SASL_SSL: alice
mutual authentication: alice
no mutual authentication: alice
bare tokens: alice
another authorization id: alice
a rule: BOB_ROOT
the default rule with an instance: carol
a rule that leaves the realm: refused
three components: refused
a security layer: refused
no token: refused
a ticket for another service: refused
an expired ticket: refused
a replayed token: refused
re-authentication: alice
re-authentication as another user: refused
no re-authentication: refused
a new key: alice
the previous key: alice
a removed key: refused
";

/// The rows of Java's client.
fn java_logins(kdc: &Kdc, site: &Site, stores: &JavaStores) -> String {
    let file = kdc.file("alice.properties");
    std::fs::write(&file, kdc.client("SASL_SSL", "alice") + &stores.properties).unwrap();
    let tool = |name, words: &str| {
        let mut command = tool_command(name);
        command.env("JDK_JAVA_OPTIONS", kdc.java_option()).args(words.split(' '));
        run(command.args(["--bootstrap-server", &site.secure, "--command-config"]).arg(&file), b"").ok()
    };
    let topics = tool("kafka-topics", "--list");
    // The tool's pace includes its start, so on a slow machine a short run can end within the first session.
    let is_renewed = [60, 200, 500].iter().any(|count| {
        let words =
            format!("--topic alice --num-records {count} --record-size 1 --throughput 10 --print-metrics");
        let metrics = tool("kafka-producer-perf-test", &words);
        let metric = |name: &str| {
            let line = metrics.lines().find(|line| line.starts_with(&format!("producer-metrics:{name}:")));
            line.and_then(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).expect(&metrics)
        };
        assert!(metric("failed-reauthentication-total") + metric("record-error-total") == 0.0, "{metrics}");
        metric("successful-reauthentication-total") > 0.0
    });
    format!(
        "Java, SASL_SSL: {topics}Java, re-authentication: {}\n",
        if is_renewed { "works" } else { "none" }
    )
}

fn check_logins(program: Option<&'static Path>) -> Site {
    let mut kdc = Kdc::start(&["alice", "bob/admin", "carol/host", "bad", "a/b/c", "other/localhost"]);
    // A KDC whose clock is two hours behind issues a ticket that has long expired.
    kdc.administer("modprinc -maxlife 1h alice");
    kdc.restart(&["-T", "-7200"]);
    let mut kinit = kdc.command("kinit");
    run(
        kinit.args(["-kt", &kdc.keytab("alice"), "-S", SERVICE, "-c"]).arg(kdc.file("expired")).arg("alice"),
        b"",
    )
    .ok();
    kdc.restart(&[]);
    let stores = JavaStores::new(&kdc);
    let site = Site::start(program, &kdc, &stores);
    for user in ["alice", "BOB_ROOT", "carol"] {
        site.admin.drave(&format!("topic create {user}")).ok();
        site.admin.drave(&format!("acl add User:{user} -a write -t {user}")).ok();
    }
    site.admin.await_text("acl list", "carol");

    // The module gssapi is compiled for Debian's Python; kafka-python runs on any.
    let find = "import kafka, os; print(os.path.dirname(kafka.__path__[0]), end='')";
    let packages = run(Command::new(python()).args(["-c", find]), b"").ok();
    let mut script = kdc.command("/usr/bin/python3");
    script.env("PYTHONPATH", packages).current_dir(kdc.file(""));
    script.args(["-B", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/kerberos_logins.py")]);
    script.args([&site.plain, &site.secure, &stores.certificates.authority()]);
    script.arg(stores.certificates.create("client"));
    let outcomes = java_logins(&kdc, &site, &stores) + &run_long(&mut script, b"").ok();
    assert!(outcomes == EXPECTED, "{outcomes}");
    site
}

#[test]
#[ignore = "slow, needs Kerberos, Kafka tools, Python clients, kcat, keytool, openssl"]
fn drave_has_these_outcomes() {
    let site = check_logins(Some(this_build()));
    for reason in [r#"yields no user name for \"bad@DRAVE.TEST\""#, "Ticket expired", "has been used before"]
    {
        wait_until(reason, || site.node.log(1).contains(reason));
    }
}

#[test]
#[ignore = "slow, needs Kerberos, Kafka broker, Kafka tools, Python clients, kcat, keytool, openssl"]
fn kafka_has_these_outcomes() {
    check_logins(None);
}
