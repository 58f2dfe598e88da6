//! Open connections whose password is deleted or replaced.

use super::logins::remove_user;
use crate::fixtures::admin::set_password;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, text};
use config::Secret;
use config::security::{Mechanism, NodeLogin};
use kafka_protocol::messages::{MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use transport::sasl::ClientExchange;

const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

fn is_open(wire: &mut Wire) -> bool {
    wire.try_call(1, &MetadataRequest::default()).is_ok()
}

fn log_in(address: &str, user: &str, password: &str) -> Wire {
    let attempt = || {
        let mut wire = Wire::named(address, "application");
        wire.call(1, &SaslHandshakeRequest::default().with_mechanism(text("SCRAM-SHA-512")));
        let (user, password) = (user.to_owned(), Secret::new(password));
        let exchange = ClientExchange::new(NodeLogin { mechanism: Mechanism::ScramSha512, user, password });
        let (mut login, mut answer) = (exchange.begin(), vec![]);
        while let Some(token) = login.next(&answer).ok()? {
            let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
            answer = wire.try_call(2, &request).ok().filter(|it| it.error_code == 0)?.auth_bytes.to_vec();
        }
        Some(wire)
    };
    poll(attempt).expect("a login")
}

#[test]
fn a_deleted_or_replaced_password_closes_the_connections_of_its_clients_but_not_of_nodes() {
    let mut cluster = Cluster::of(&[BOTH, BOTH], &[("sasl.enabled.mechanisms", "SCRAM-SHA-512")]);
    let mut admin = Wire::connect(&cluster.node(1).address());
    for user in ["ann", "bob", "eve", "node"] {
        set_password(&mut admin, user, "first");
    }
    admin.create_topic("orders", 2);
    let addresses = [1, 2].map(|id| cluster.add_listener(id, "USERS", "SASL_PLAINTEXT"));
    cluster.set("inter.broker.listener.name", "USERS");
    cluster.set("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512");
    let login = format!("{SCRAM} username=\"node\" password=\"first\";");
    cluster.set("listener.name.users.scram-sha-512.sasl.jaas.config", &login);
    [1, 2].into_iter().for_each(|id| cluster.node(id).kill9());
    cluster.begin();
    let user = User::of(&cluster.node(1).address());
    user.await_success("ready --in-sync");
    assert!(user.run("drave", &["produce", "orders", "--partition", "0"], "before\n").status.success());

    let [mut ann, mut bob, mut eve, mut posing] =
        ["ann", "bob", "eve", "node"].map(|user| log_in(&addresses[1], user, "first"));
    let mut admin = Wire::connect(&cluster.node(1).address());
    remove_user(&mut admin, "eve");
    wait_until("the deleted user is disconnected", || !is_open(&mut eve));
    assert!(is_open(&mut bob));
    set_password(&mut admin, "bob", "second");
    set_password(&mut admin, "node", "second");
    wait_until("the old passwords are disconnected", || !is_open(&mut bob) && !is_open(&mut posing));
    assert!(is_open(&mut ann) && is_open(&mut log_in(&addresses[1], "bob", "second")));

    assert!(user.run("drave", &["produce", "orders", "--partition", "0"], "after\n").status.success());
    user.drave("ready --in-sync").ok();
}
