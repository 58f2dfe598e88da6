//! The logins and ACLs of the catalog, and the principal of a table.

use super::Warehouse;
use crate::fixtures::settings::ACLS;
use crate::support::cluster::Cluster;
use crate::support::process::{Output, wait_until};

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const GRANTS: &str = "drave acl add User:ann -a all -t t; drave acl add User:bob -a describe -t t";

pub(super) struct Secured {
    pub house: Warehouse,
    listener: String,
}

impl Secured {
    /// Ann may do anything with topic `t`, and Bob may describe it.
    pub fn start(own: &[(&str, &str)]) -> Secured {
        let mut listener = String::new();
        let house = Warehouse::start_with(1, &[&ACLS, own].concat(), |cluster: &mut Cluster| {
            listener = cluster.add_listener(1, "USERS", "SASL_PLAINTEXT");
            cluster.node(1).set("sasl.enabled.mechanisms", "PLAIN");
            cluster.node(1).set(
                "listener.name.users.plain.sasl.jaas.config",
                &format!("{MODULE} user_ann=ann user_bob=bob;"),
            );
        });
        house.sh(GRANTS);
        Secured { house, listener }
    }

    pub fn run_as(&self, user: &str, words: &str) -> Output {
        let login = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={MODULE} username={user} password={user};"
        );
        self.house.user.with_properties(&login, &format!("{words} -b {}", self.listener))
    }
}

#[test]
fn the_catalog_and_the_commands_follow_the_acls_of_the_topic() {
    let secured = Secured::start(&[]);
    let house = &secured.house;
    house.sh("drave topic create t other; seq 3 | drave produce t; drave table create other");
    house.sh("drave acl add User:bob -a alter-configs -t t");
    assert!(secured.run_as("bob", "table create t").failed().contains("Read permission"));
    secured.run_as("ann", "table create t").ok();
    let status = |login, table| house.rows_for(login, table).map_err(|(status, _)| status);
    assert_eq!(status("ann:ann", "topics.t"), Ok(3));
    for (login, table, expected) in [
        ("", "topics.t", 401),
        ("ann:wrong", "topics.t", 401),
        ("bob:bob", "topics.t", 403),
        ("bob:bob", "snapshots.t", 403),
        ("ann:ann", "topics.other", 403),
        ("ann:ann", "topics.absent", 403),
    ] {
        assert_eq!(status(login, table), Err(expected), "{login} {table}");
    }
    let listed = house.request("bob:bob", "GET", "namespaces/topics/tables").1;
    assert_eq!(listed["identifiers"], serde_json::json!([{"namespace": ["topics"], "name": "t"}]));
    assert_eq!(secured.run_as("bob", "table list").ok().lines().count(), 1);
    assert!(!secured.run_as("bob", "table show t").err.contains("Columns"));
    assert!(secured.run_as("bob", "table drop t -y").failed().contains("Delete permission"));

    let warned = house.user.drave("acl delete User:ann -a all -t t").err;
    assert!(warned.contains("table t stops"), "{warned}");
    house.sh("drave acl add User:ann -a all -t t; drave topic delete t -y");
    let old = house.shown("t")["table"].as_str().unwrap().to_owned();
    house.sh(&format!("drave topic create t; drave acl add User:ann -a all -t {old}"));
    let table = format!("snapshots.{old}");
    assert_eq!(status("ann:ann", &table), Err(403));
    secured.run_as("ann", &format!("table drop {old} -y")).failed();
    house.sh("drave acl add User:ann -a alter --on-cluster");
    assert_eq!(status("ann:ann", &table), Ok(3));
    secured.run_as("ann", &format!("table drop {old} -y")).ok();
}

#[test]
fn a_table_does_not_reveal_a_schema_that_its_user_may_not_read() {
    let secured = Secured::start(&[]);
    let house = &secured.house;
    assert_eq!(
        [house.user.register("t-value", "long"), house.user.register("secret-value", "boolean")],
        [1, 2]
    );
    house.sh(r"drave topic create t; printf '\0\0\0\0\1\2\n\0\0\0\0\2\1\n' | drave produce t");
    secured.run_as("ann", "table create t").ok();
    wait_until("the table has both rows", || house.rows_for("ann:ann", "topics.t") == Ok(2));
    let columns = house.user.drave("table show t").err;
    assert!(columns.contains("value long") && !columns.contains("boolean"), "{columns}");
    assert_eq!(house.shown("t")["undecoded"], 1);
}
