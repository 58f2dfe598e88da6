//! Log levels that change at run time.

use crate::fixtures::audit::await_event;
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::cluster::{BROKER, CONTROLLER, Cluster};
use crate::support::wire::Wire;
use serde_json::json;

#[test]
fn levels_change_without_a_restart_and_leave_the_audit_log_on() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let level = |logger: &str| {
        let shown = user.drave("config show loggers 1").ok();
        shown
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{logger}\t"))?.split('\t').next().map(String::from))
    };
    assert_eq!(level("root").unwrap(), "INFO");
    assert!(!broker.log().contains("DEBUG"));
    user.drave("config set loggers 1 root=fatal drave_net=debug").ok();
    drop(Wire::connect(&broker.address()));
    broker.await_log("DEBUG drave_net::connection: closing");

    user.refused("config set loggers 1 drave_net=INFO audit=FATAL", "there is no logger audit");
    user.refused("config set loggers 1 root=loud", "must be FATAL, ERROR");
    assert_eq!([level("drave_net").unwrap(), level("drave_peer").unwrap()], ["DEBUG", "FATAL"]);
    let said = shell(
        &user,
        "kafka-configs.sh --bootstrap-server $DRAVE_BOOTSTRAP --broker-logger 1 --alter --delete-config root \
             --add-config drave_net=WARN
         kafka-configs.sh --bootstrap-server $DRAVE_BOOTSTRAP --entity-type broker-loggers --entity-name 1 --describe",
    );
    assert!(
        said.starts_with(
            "Completed updating config for broker-logger 1.\nDynamic configs for broker-logger 1"
        )
    );
    assert!(said.contains("\n  root=INFO sensitive=false synonyms={}\n"), "{said}");
    await_event(
        &broker,
        json!({ "resource": "Loggers:1", "details": { "set": { "audit": "FATAL" } }, "outcome": "failure" }),
    );
    await_event(
        &broker,
        json!({ "resource": "Loggers:1", "details": { "set": { "root": "fatal" } }, "outcome": "success" }),
    );
}

#[test]
fn levels_change_while_no_controller_responds() {
    let mut cluster = Cluster::of(&[CONTROLLER, BROKER], &[]);
    let user = User::of(&cluster.bootstrap());
    cluster.node(1).kill9();
    user.drave("config set loggers 2 drave_peer=TRACE").ok();
    assert!(user.drave("config show loggers 2").ok().contains("drave_peer\tTRACE"));
}

#[test]
fn levels_need_the_permissions_for_the_settings_of_a_node() {
    let broker = Broker::start(&[ACLS[0], ("allow.everyone.if.no.acl.found", "true")]);
    let user = User::of(&broker.address());
    let exit_codes = || {
        ["show loggers 1", "set loggers 1 root=WARN"]
            .map(|words| user.drave(&format!("config {words}")).status.code())
    };
    user.drave("acl add User:* -a alter,cluster-action --on-cluster").ok();
    assert_eq!(exit_codes(), [Some(5), Some(5)]);
    user.drave("acl add User:* -a describe-configs --on-cluster").ok();
    assert_eq!(exit_codes(), [Some(0), Some(5)]);
    user.drave("acl add User:* -a alter-configs --on-cluster").ok();
    assert_eq!(exit_codes(), [Some(0), Some(0)]);
}
