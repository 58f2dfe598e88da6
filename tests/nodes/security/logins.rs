//! Clusters whose nodes and clients authenticate.

use crate::fixtures::admin::{HASHES, set_password};
use crate::fixtures::settings::PLAIN;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster};
use crate::support::process::{poll, run, wait_until};
use crate::support::survivors::Survivors;
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, IncrementalAlterConfigsRequest, ListGroupsRequest,
};
use std::path::Path;
use std::process::Command;
use transport::wire::header::PEER_KEYS;

const NODES: [i32; 3] = [1, 2, 3];

/// The text for `tests/clients/security.py`.
pub fn login(protocol: &str, mechanism: &str, username: &str, password: &str, authority: &str) -> String {
    format!(
        r#"{{"protocol": "{protocol}", "mechanism": "{mechanism}", "username": "{username}", "password": "{password}", "ca": "{authority}"}}"#
    )
}

/// Restarts one node after the other. Each restart waits until all replicas are in sync.
fn roll(cluster: &mut Cluster, nodes: &[i32], change: impl Fn(&mut Broker)) {
    for id in nodes {
        cluster.until_whole();
        let node = cluster.node(*id);
        assert!(node.terminate().success(), "node {id} does not stop cleanly");
        change(node);
        node.restart();
    }
    cluster.until_whole();
}

/// A node with the listener SECURE, which uses SASL_SSL with all mechanisms. Returns its address.
pub fn secure_node(certificates: &Certificates, own: &[(&str, &str)]) -> (Cluster, String) {
    let mut cluster = Cluster::prepared(&[BOTH], own);
    let address = cluster.add_listener(1, "SECURE", "SASL_SSL");
    let node = cluster.node(1);
    for (key, value) in certificates.settings(&certificates.create("node")) {
        node.set(key, &value);
    }
    node.set("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512");
    node.set("listener.name.secure.plain.sasl.jaas.config", PLAIN);
    cluster.begin();
    (cluster, address)
}

pub fn remove_user(wire: &mut Wire, user: &str) {
    for (mechanism, _) in HASHES {
        let removed = ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(mechanism);
        let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![removed]);
        assert_eq!(wire.call(0, &request).results[0].error_code, 0);
    }
}

/// The certificate that a listener shows.
pub fn shown_certificate(address: &str) -> String {
    let (host, port) = address.split_once(':').unwrap();
    let program = format!("import ssl; print(ssl.get_server_certificate(('{host}', {port})))");
    run(Command::new("python3").args(["-c", &program]), b"").ok()
}

/// Sets the key store of the listener SECURE of a node, as `kafka-configs.sh` does when an operator has replaced the
/// file.
pub fn set_key_store(address: &str, node: &str, path: &Path) -> AlterConfigsResourceResponse {
    let key = "listener.name.secure.ssl.keystore.location";
    let config = AlterableConfig::default().with_name(text(key));
    let config = config.with_value(Some(text(path.to_str().unwrap())));
    let broker = AlterConfigsResource::default().with_resource_type(4).with_resource_name(text(node));
    let request = IncrementalAlterConfigsRequest::default();
    let request = request.with_resources(vec![broker.with_configs(vec![config])]);
    Wire::connect(address).call(1, &request).responses[0].clone()
}

/// The address is that of the controller, as for `kafka-configs.sh --bootstrap-controller`.
#[test]
#[ignore = "needs python3"]
fn a_node_that_is_only_a_controller_replaces_its_certificate() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::prepared(&[CONTROLLER, BROKER], &[]);
    let address = cluster.add_listener(1, "SECURE", "SSL");
    let path = certificates.create("node");
    let node = cluster.node(1);
    node.set("controller.listener.names", "CONTROLLER,SECURE");
    for (key, value) in certificates.settings(&path) {
        node.set(key, &value);
    }
    cluster.begin();
    let first = shown_certificate(&address);
    certificates.create("node");
    let changed = set_key_store(&cluster.node(1).address(), "1", &path);
    assert_eq!(changed.error_code, 0, "{changed:?}");
    wait_until("the node shows its new certificate", || shown_certificate(&address) != first);
}

/// Java sends a request for `--bootstrap-controller` to the active controller, whichever node it is about.
#[test]
#[ignore = "needs python3"]
fn a_node_replaces_its_certificate_when_another_node_gets_the_request() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::prepared(&[BOTH, BROKER], &[]);
    let address = cluster.add_listener(2, "SECURE", "SSL");
    let path = certificates.create("node");
    for (key, value) in certificates.settings(&path) {
        cluster.node(2).set(key, &value);
    }
    cluster.begin();
    let mut shown = shown_certificate(&address);
    for _ in 0..2 {
        certificates.create("node");
        let changed = set_key_store(&cluster.node(1).address(), "2", &path);
        assert_eq!(changed.error_code, 0, "{changed:?}");
        let is_new = |new: &String| *new != shown;
        let new = poll(|| Some(shown_certificate(&address)).filter(is_new));
        shown = new.expect("the node shows its new certificate");
    }
}

#[test]
#[ignore = "needs python3"]
fn a_replaced_certificate_applies_to_new_connections() {
    let certificates = Certificates::new();
    let (mut cluster, address) = secure_node(&certificates, &[]);
    let shown = || shown_certificate(&address);
    let first = shown();
    let path = cluster.node(1).scratch().join("moved.pem");
    certificates.write("node", &path);
    let mut reload = |path: &Path| set_key_store(&cluster.node(1).address(), "1", path);
    assert_eq!(reload(&path).error_code, 0);
    let second = poll(|| Some(shown()).filter(|shown| *shown != first));
    assert!(std::fs::read_to_string(path).unwrap().contains(second.unwrap().trim()));
    let refused = reload(&certificates.create("another"));
    let why = refused.error_message.unwrap_or_default();
    assert!(refused.error_code == 42 && why.contains("CN=another, not CN=node"), "{why}");
}

/// Adds a listener with passwords and without TLS. Returns its address.
fn add_plain_listener(cluster: &mut Cluster) -> String {
    cluster.node(1).set("listener.name.users.sasl.enabled.mechanisms", "PLAIN");
    cluster.node(1).set("listener.name.users.plain.sasl.jaas.config", PLAIN);
    cluster.add_listener(1, "USERS", "SASL_PLAINTEXT")
}

/// Logs in, and sends requests until the broker closes the connection.
fn await_the_end_of_a_login(address: &str) {
    let mut wire = Wire::log_in(address, "al", "a");
    wait_until("the login ends", || wire.try_call(0, &ListGroupsRequest::default()).is_err());
}

#[test]
fn a_login_ends_and_only_the_same_user_can_log_in_again() {
    let mut cluster = Cluster::prepared(&[BOTH], &[("connections.max.reauth.ms", "300")]);
    let address = add_plain_listener(&mut cluster);
    cluster.begin();
    let [mut kept, mut changed] = [(); 2].map(|()| Wire::log_in(&address, "al", "a"));
    kept.authenticate("al", "a").unwrap();
    assert!(changed.authenticate("node", "n").unwrap_err().to_string().contains("Cannot change principals"));
    await_the_end_of_a_login(&address);
}

/// Logins end after two seconds. Clients log in again on the same connections.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn clients_that_log_in_again_lose_and_duplicate_no_record() {
    let certificates = Certificates::new();
    let lifetime = [("connections.max.reauth.ms", "2000")];
    let (mut cluster, address) = secure_node(&certificates, &lifetime);
    assert_eq!(set_password(&mut Wire::connect(&cluster.node(1).address()), "al", "a"), [0, 0]);
    let login = login("SASL_SSL", "SCRAM-SHA-512", "al", "a", &certificates.authority());
    let users = add_plain_listener(&mut cluster);
    cluster.node(1).restart();
    let clients = Survivors::with_login(&address, &login);
    for time in 1..=3 {
        clients.endure(&format!("interval {time}"), || await_the_end_of_a_login(&users));
    }
    clients.end();
}

/// Nodes have certificates, clients have passwords.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn a_cluster_with_mutual_tls_between_nodes_survives_the_loss_of_each_node() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[]);
    let mut bootstrap = vec![];
    for id in NODES {
        bootstrap.push(cluster.add_listener(id, "CLIENTS", "SASL_SSL"));
        cluster.add_listener(id, "NODES", "SSL");
        let node = cluster.node(id);
        let protocols = node.value("listener.security.protocol.map").unwrap_or_default();
        let protocols = protocols.replace("CONTROLLER:PLAINTEXT", "CONTROLLER:SSL");
        node.set("listener.security.protocol.map", &protocols);
        for (key, value) in certificates.settings(&certificates.create(&format!("node{id}"))) {
            node.set(key, &value);
        }
        node.set("inter.broker.listener.name", "NODES");
        node.set("ssl.client.auth", "required");
        node.set("sasl.enabled.mechanisms", "PLAIN");
        node.set("listener.name.clients.plain.sasl.jaas.config", PLAIN);
    }
    cluster.begin();
    let login = login("SASL_SSL", "PLAIN", "al", "a", &certificates.authority());
    let clients = Survivors::with_login(&bootstrap.join(","), &login);
    for id in NODES {
        clients.endure(&format!("node {id}"), || {
            cluster.until_whole();
            cluster.node(id).restart();
            cluster.until_whole();
        });
    }
    clients.end();
}

/// The three rounds in which a cluster moves its nodes and clients from PLAINTEXT to SASL_SSL. Node 4 is only a broker.
#[test]
#[ignore = "slow, needs Kafka tools, Python clients"]
fn a_running_cluster_moves_to_sasl_ssl() {
    let certificates = Certificates::new();
    let nodes = [1, 2, 3, 4];
    let mut cluster = Cluster::of(&[BOTH, BOTH, BOTH, BROKER], &[("auto.create.topics.enable", "false")]);
    let clients = Survivors::start(&cluster.bootstrap());
    let mut bootstrap = vec![];
    let mut voters = vec![];
    for id in nodes {
        bootstrap.push(cluster.add_listener(id, "SECURE", "SASL_SSL"));
        if id != 4 {
            voters.push(format!("{id}@{}", cluster.add_listener(id, "QUORUM", "SASL_SSL")));
        }
        let node = cluster.node(id);
        let protocols = node.value("listener.security.protocol.map").unwrap_or_default().to_owned();
        if id == 4 {
            node.set("listener.security.protocol.map", &(protocols + ",QUORUM:SASL_SSL"));
        }
        for (key, value) in certificates.settings(&certificates.create(&format!("node{id}"))) {
            node.set(key, &value);
        }
        node.set("controller.listener.names", "CONTROLLER,QUORUM");
        node.set("inter.broker.listener.name", "PLAINTEXT");
        node.set("sasl.enabled.mechanisms", "PLAIN");
        node.set("sasl.mechanism.inter.broker.protocol", "PLAIN");
        node.set("sasl.mechanism.controller.protocol", "PLAIN");
        node.set("listener.name.secure.plain.sasl.jaas.config", PLAIN);
        node.set("listener.name.quorum.plain.sasl.jaas.config", PLAIN);
    }
    clients.endure("new listeners", || roll(&mut cluster, &nodes, |_| {}));
    clients.end();
    let login = login("SASL_SSL", "PLAIN", "al", "a", &certificates.authority());
    let clients = Survivors::with_login(&bootstrap.join(","), &login);
    clients.endure("nodes use the new listeners", || {
        roll(&mut cluster, &nodes, |node| {
            node.set("controller.listener.names", "QUORUM,CONTROLLER");
            node.set("inter.broker.listener.name", "SECURE");
            node.set("controller.quorum.voters", &voters.join(","));
        });
    });
    clients.endure("without the old controller listener", || {
        roll(&mut cluster, &nodes, |node| {
            let listeners = node.value("listeners").unwrap_or_default().split(',');
            let kept: Vec<_> = listeners.filter(|listener| !listener.starts_with("CONTROLLER:")).collect();
            let kept = kept.join(",");
            node.set("listeners", &kept);
            node.set("controller.listener.names", "QUORUM");
        });
    });
    clients.end();
}

/// A controller and a broker that only nodes may use, and the listener that clients and nodes share.
#[test]
fn clients_cannot_send_the_requests_of_nodes() {
    let mut cluster = Cluster::prepared(&[CONTROLLER, BROKER], &[]);
    for id in [1, 2] {
        let node = cluster.node(id);
        node.set("listener.security.protocol.map", "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT");
        node.set("inter.broker.listener.name", "PLAINTEXT");
        for (key, value) in [
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("listener.name.plaintext.plain.sasl.jaas.config", PLAIN),
            ("listener.name.controller.plain.sasl.jaas.config", PLAIN),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:node"),
        ] {
            node.set(key, value);
        }
    }
    cluster.begin();
    Wire::log_in(&cluster.node(2).address(), "node", "n").create_topic("shared", 1);
    for id in [1, 2] {
        let node = cluster.node(id);
        for key in PEER_KEYS.take(10) {
            let mut wire = Wire::log_in(&node.address(), "al", "a");
            let version = [0, 0];
            let correlation_id = [0, 0, 0, 1];
            let no_client_id = [0xff, 0xff];
            let header = [&key.to_be_bytes()[..], &version, &correlation_id, &no_client_id, &[0]].concat();
            wire.frame(&header).unwrap();
            // A controller says why.
            let is_refusal = |response: &[u8]| id == 1 && response[5..].starts_with(&[0xff; 6]);
            assert!(wire.receive().ok().is_none_or(|it| is_refusal(&it)), "node {id} serves API {key}");
        }
        node.await_log("User:al is denied ClusterAction on Cluster");
    }
    cluster
        .node(2)
        .await_log("is private, and this connection is for clients only; a node must be in super.users");
}

#[test]
fn a_command_without_tls_learns_that_the_listener_expects_it() {
    let certificates = Certificates::new();
    let (_cluster, address) = secure_node(&certificates, &[]);
    let said = User::of(&address).drave("topic list").failed();
    assert!(said.contains("it expects TLS"), "{said}");
}
