//! Each client library with each feature that depends on the client.

use crate::fixtures::admin::set_password;
use crate::protocol::clients::passes;
use crate::security::logins::{login, remove_user, secure_node};
use crate::security::tokens::{CLAIMS, Issuer, node};
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::python::run_client;
use crate::support::tool_server::quick_tool;
use crate::support::wire::Wire;
use serde_json::json;

#[test]
#[ignore = "slow, needs Python clients, kcat"]
fn every_client_handles_large_records_and_many_partitions() {
    passes("sizes.py");
}

#[test]
#[ignore = "slow, needs Python clients"]
fn group_members_join_and_leave() {
    passes("groups.py");
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients, kcat"]
fn every_client_logs_in_with_every_mechanism() {
    let certificates = Certificates::new();
    let (mut cluster, address) = secure_node(&certificates, &[]);
    let mut admin = Wire::connect(&cluster.node(1).address());
    admin.create_topic("logins", 1);
    assert_eq!(set_password(&mut admin, "al", "a"), [0, 0]);
    let login = login("SASL_SSL", "PLAIN", "al", "a", &certificates.authority());
    run_client("logins.py", &address, &[&login]);
    remove_user(&mut admin, "al");
    run_client("logins.py", &address, &[&login, "revoked"]);
}

#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn every_client_logs_in_with_a_signed_token() {
    let folder = tempfile::tempdir().unwrap();
    let issuer = Issuer::new("1");
    let path = folder.path().join("keys.json");
    issuer.publish(&path);
    let url = format!("file://{}", path.display());
    let keys = ("sasl.oauthbearer.jwks.endpoint.url", &*url);
    let (mut cluster, address) = node(&[keys, CLAIMS[0], CLAIMS[1]]);
    Wire::connect(&cluster.node(1).address()).create_topic("logins", 1);
    let right = issuer.token("drave");
    let wrong = issuer.token("another");
    let login = json!({"protocol": "SASL_PLAINTEXT", "token": right, "wrong": wrong}).to_string();
    run_client("logins.py", &address, &[&login]);
}

/// 10 MB/s, set by Kafka's tool, for half a minute. On a busy machine, clients may be slower than the quota;
/// `quota::clients` checks with simulated time that they reach it.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn any_number_of_clients_keeps_a_quota() {
    let broker = Broker::start(&[("log.retention.bytes", "-1")]);
    let address = broker.address();
    Wire::connect(&address).create_topic("quotas", 1);
    let rates = "producer_byte_rate=10000000,consumer_byte_rate=10000000";
    let common = ["--bootstrap-server", &address, "--entity-type", "users", "--entity-default"];
    quick_tool("kafka-configs", &[&common[..], &["--alter", "--add-config", rates]].concat(), "").ok();
    let listed = quick_tool("kafka-configs", &[&common[..], &["--describe"]].concat(), "").ok();
    assert!(listed.contains("producer_byte_rate=1.0E7"), "{listed}");
    for run in ["produce 1 30 16000", "produce 100 30 1000000", "consume 1 30", "consume 100 30"] {
        let args: Vec<&str> = run.split(' ').collect();
        let out = run_client("quotas.py", &address, &args);
        let bytes: f64 = out.lines().next().unwrap().parse().unwrap();
        let share = bytes / 300e6;
        assert!((0.1..=1.05).contains(&share), "{run}: {share} of the quota");
    }
}
