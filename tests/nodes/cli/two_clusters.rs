//! A command names the cluster that it acts on, and the sources of its address that it overrides.

use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::port::Port;

/// Both output streams of a command line in a shell whose variable names the context `prod`.
fn in_production(user: &User, line: &str) -> String {
    user.run("sh", &["-c", &format!("export DRAVE_CONTEXT=prod; {line} 2>&1")], "").out
}

#[test]
fn plans_name_the_cluster_and_warnings_name_overridden_sources() {
    let (prod, staging, user) = (Broker::start(&[]), Broker::start(&[]), User::of(""));
    for (name, broker) in [("prod", &prod), ("staging", &staging)] {
        shell(&user, &format!("drave context add {name} -b {}; drave topic create orders", broker.address()));
    }
    let named = |broker: &Broker, origin| format!("cluster: {} (context {origin})", broker.address());
    for (line, expected) in [
        ("drave context use staging", "commands in this shell use DRAVE_CONTEXT=prod"),
        ("drave context list", "commands in this shell use DRAVE_CONTEXT=prod"),
        ("DRAVE_BOOTSTRAP=127.0.0.1:1 drave topic list", "DRAVE_BOOTSTRAP is ignored"),
        ("drave topic list --command-config ~/.config/drave/contexts/staging*", "context prod is ignored"),
        ("drave --context staging topc list", "try drave topic"),
        ("drave topic empty orders", &named(&prod, "prod, from DRAVE_CONTEXT")),
        ("drave --context staging topic empty orders", &named(&staging, "staging")),
        ("DRAVE_CONTEXT= drave topic delete orders", &named(&staging, "staging, the current one")),
    ] {
        let said = in_production(&user, line);
        assert!(said.contains(expected), "{line}: {said}");
    }
}

#[test]
fn the_registry_of_a_context_applies_only_to_its_cluster() {
    let (port, user) = (Port::reserve(), User::of(""));
    let registry = format!("127.0.0.1:{}", port.number());
    let (prod, staging) = (Broker::start(&[(REGISTRY.0, &registry)]), Broker::start(&[REGISTRY]));
    for broker in [&prod, &staging] {
        User::of(&broker.address()).register("orders-value", "int");
    }
    let properties = format!("schema.registry.url=http://{registry}");
    user.with_properties(&properties, &format!("context add prod -b {}", prod.address())).ok();
    let delete = "drave schema delete orders-value --permanent";

    let said = in_production(&user, &format!("{delete} --yes -b {}", staging.address()));
    assert!(said.contains("but not its schema registry"), "{said}");
    assert_eq!(User::of(&staging.address()).drave("schema list").ok(), "");
    assert!(user.drave("schema list").ok().contains("orders-value"));

    let said = in_production(&user, &format!("{delete} --context prod -b {}", staging.address()));
    assert!(said.contains("its schema registry still applies"), "{said}");

    let said = in_production(&user, &format!("{delete} -b localhost:{}", prod.port()));
    assert!(said.contains(&format!("schema registry: http://{registry}")), "{said}");

    let said =
        in_production(&user, &format!("echo {properties} | drave schema list --command-config /dev/stdin"));
    assert!(
        said.contains("--command-config replaces context prod") && said.contains("orders-value"),
        "{said}"
    );
}
