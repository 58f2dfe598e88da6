//! An exactly-once Streams application moves from three nodes of Apache Kafka with SASL and ACLs to three of Drave.

use super::streams_applications::{
    SETTINGS, STREAMS, check_counts, committed_counts, count_words_with, write_words,
};
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::local_cluster::LocalCluster;
use crate::support::process::{Running, wait_until};
use std::path::PathBuf;

const NODES: [i32; 3] = [1, 2, 3];
/// The number of records that are written at a time.
const PART: usize = 2_000;
/// The exit code of `drave` without a permission.
const DENIED: i32 = 5;
const SCRAM: (&str, &str) = ("sasl.enabled.mechanisms", "SCRAM-SHA-512");
/// A busy machine can stall a JVM for longer than the default timeouts.
const PATIENT: [(&str, &str); 2] =
    [("broker.session.timeout.ms", "30000"), ("controller.quorum.fetch.timeout.ms", "10000")];
/// Everybody may read the counts, except `banned`.
const CLIENTS: [&str; 3] = ["counter", "reader", "banned"];
const PERMISSIONS: [&str; 9] = [
    // The manual requires these of a mirror's user.
    "User:mirror -a read,describe-configs -t *",
    "User:mirror -a describe,describe-configs -g *",
    "User:mirror -a describe --on-cluster",
    "User:counter -a read -t words -g count-words",
    "User:counter -a write -t counts",
    "User:counter -a all -t count-words- --prefix",
    "User:counter -a write --transactional-id count-words- --prefix",
    "User:* -a read -t counts",
    "User:banned -a read -t counts --deny",
];

/// A cluster, as its administrator and its clients see it.
struct Site {
    /// Uses a listener without a login, as a super user.
    admin: User,
    /// The listeners with SASL.
    clients: String,
}

impl Site {
    fn add_user(&self, name: &str) {
        self.admin.run("drave", &["user", "set", name], &format!("secret-of-{name}\n")).ok();
    }

    /// Writes the client properties of a user.
    fn login(&self, name: &str) -> PathBuf {
        let file = self.admin.home.path().join(format!("{name}.properties"));
        let module = "org.apache.kafka.common.security.scram.ScramLoginModule required";
        let jaas = format!(r#"sasl.jaas.config={module} username="{name}" password="secret-of-{name}";"#);
        std::fs::write(
            &file,
            format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism={}\n{jaas}", SCRAM.1),
        )
        .unwrap();
        file
    }

    /// Each site has a state directory of its own, which is empty at first.
    fn start_application(&self) -> Running {
        let login = format!("-Dclient={}", self.login("counter").display());
        let state = self.admin.home.path().join("state");
        count_words_with(&["-Drepartition=true", "-Dclose=true", &login], &self.clients, STREAMS, &state)
    }

    fn counted(&self) -> usize {
        committed_counts(&self.admin).values().map(Vec::len).sum()
    }

    fn check_access(&self) {
        let read = |name, topic| {
            let login = format!("-b {} --command-config {}", self.clients, self.login(name).display());
            self.admin.drave(&format!("consume {topic} --from start --count 1 {login}"))
        };
        assert_eq!(read("reader", "counts").ok(), "1\n");
        for denied in [read("reader", "words"), read("banned", "counts")] {
            // A failed login has the same exit code, but names no topic.
            let is_about_topic = denied.err.to_lowercase().contains("topic");
            assert!(denied.status.code() == Some(DENIED) && is_about_topic, "{denied}");
        }
    }
}

fn start_kafka() -> (LocalCluster, Site) {
    let module = "org.apache.kafka.common.security.scram.ScramLoginModule required;";
    let server = [SCRAM, ("listener.name.clients.scram-sha-512.sasl.jaas.config", module)];
    let pairs = [&ACLS[..], &SMALL, &PATIENT, &server].concat();
    let lines = Vec::from_iter(pairs.iter().map(|(key, value)| format!("{key}={value}")));
    let kafka =
        LocalCluster::with_sasl(None, &Vec::from_iter(lines.iter().map(String::as_str).chain(SETTINGS)));
    let clients = NODES.map(|node| kafka.sasl_address(node)).join(",");
    let site = Site { admin: User::of(&kafka.bootstrap()), clients };
    CLIENTS.iter().chain(&["mirror"]).for_each(|name| site.add_user(name));
    PERMISSIONS.iter().for_each(|words| _ = site.admin.drave(&format!("acl add {words}")).ok());
    site.admin.drave("topic create words -p 3").ok();
    site.admin.drave("topic create counts -p 1").ok();
    (kafka, site)
}

/// Gets the users, which are not mirrored, but no ACLs.
fn start_drave() -> (Cluster, Site) {
    let mut cluster = Cluster::prepared(&[BOTH; 3], &[&ACLS[..], &SMALL, &[SCRAM]].concat());
    let clients = NODES.map(|id| cluster.add_listener(id, "CLIENTS", "SASL_PLAINTEXT")).join(",");
    cluster.begin();
    let site = Site { admin: User::of(&cluster.bootstrap()), clients };
    CLIENTS.iter().for_each(|name| site.add_user(name));
    (cluster, site)
}

#[test]
#[ignore = "slow, needs Kafka cluster, Kafka applications, Kafka tools"]
fn an_exactly_once_application_moves_with_its_permissions_and_counts_exactly() {
    let ((mut kafka, old), (mut cluster, new)) = (start_kafka(), start_drave());
    write_words(&old.admin, 0..PART);
    let (first, login) = (kafka.sasl_address(1), old.login("mirror"));
    let source = format!("--from-bootstrap {first} --from-config {}", login.display());
    new.admin.drave(&format!("mirror create m {source} --acls --yes")).ok();
    let mut application = old.start_application();
    wait_until("the first counts arrive", || new.counted() >= PART);
    old.check_access();
    new.admin.refused("mirror promote m --yes", "count-words");

    write_words(&old.admin, PART..2 * PART);
    wait_until("the application is in the second part", || old.counted() > PART);
    application.terminate();
    old.admin.await_text("group list", "Empty");
    // The mirror outlives the only broker that its definition names, and all connections to the others.
    kafka.stop(1);
    NODES.iter().for_each(|id| cluster.node(*id).kill9());
    cluster.begin();
    write_words(&old.admin, 2 * PART..3 * PART);
    new.admin.await_copy(&old.admin, "words");
    new.admin.await_success("mirror verify m --deep");
    new.admin.await_success("mirror promote m --yes");
    assert_eq!(committed_counts(&new.admin), committed_counts(&old.admin));
    drop(kafka);

    let _application = new.start_application();
    write_words(&new.admin, 3 * PART..4 * PART);
    wait_until("all words are counted", || new.counted() >= 4 * PART);
    check_counts(&committed_counts(&new.admin), 4 * PART);
    new.check_access();
}
