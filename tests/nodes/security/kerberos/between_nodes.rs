//! Clusters whose only listeners require Kerberos.

use super::with_properties;
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::User;
use crate::support::cluster::{BOTH, BROKER, CONTROLLER, Cluster};
use crate::support::kdc::{Kdc, SERVICE};
use crate::support::process::{Output, run, wait_until};

/// Nodes replace their connections this often.
const SHORT_LOGINS: (&str, &str) = ("connections.max.reauth.ms", "3000");

struct Realm {
    cluster: Cluster,
    kdc: Kdc,
    /// The super user `admin`, whose tickets are in the cache.
    user: User,
    written: usize,
}

impl Realm {
    /// `lifetime` is that of the nodes' tickets.
    fn start(roles: &[&str], lifetime: &str, own: &[(&str, &str)]) -> Realm {
        let kdc = Kdc::start(&["admin", "alice"]);
        run(kdc.command("kinit").args(["-kt", &kdc.keytab("admin"), "admin"]), b"").ok();
        run(kdc.command("kvno").args(["-S", "kafka", "127.0.0.1"]), b"").ok();
        kdc.administer(&format!("modprinc -maxlife {lifetime} {SERVICE}"));
        let (mut cluster, jaas) = (Cluster::prepared(roles, own), kdc.jaas(SERVICE));
        for id in (1..).take(roles.len()) {
            cluster.node(id).set_variables(&kdc.variables());
            for (key, value) in [
                ("listener.security.protocol.map", "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT"),
                ("inter.broker.listener.name", "PLAINTEXT"),
                ("listener.name.plaintext.gssapi.sasl.jaas.config", &jaas),
                ("listener.name.controller.gssapi.sasl.jaas.config", &jaas),
                ("sasl.kerberos.service.name", "kafka"),
                ACLS[0],
                ("super.users", "User:kafka;User:admin"),
            ] {
                cluster.node(id).set(key, value);
            }
        }
        cluster.begin();
        let realm = Realm { user: User::of(&cluster.bootstrap()), cluster, kdc, written: 0 };
        realm.drave("topic create t -p 2", "").ok();
        realm
    }

    fn drave(&self, words: &str, input: &str) -> Output {
        let file = self.kdc.file("admin.properties");
        std::fs::write(&file, "security.protocol=SASL_PLAINTEXT\nsasl.kerberos.service.name=kafka").unwrap();
        let mut command = self.user.command("drave", &Vec::from_iter(words.split(' ')));
        run(command.arg("--command-config").arg(file).envs(self.kdc.variables()), input.as_bytes())
    }

    /// Writes a record, which all brokers must replicate.
    fn write(&mut self) {
        self.drave(&format!("produce t --partition {}", self.written % 2), "record\n").ok();
        self.written += 1;
    }

    fn check_records(&self) {
        assert_eq!(self.drave("consume t --from start --exit", "").ok().lines().count(), self.written);
    }

    fn await_status(&self, is_reported: bool) {
        wait_until("the status follows the KDC", || {
            self.drave("status", "").out.contains("cannot obtain a Kerberos ticket") == is_reported
        });
    }

    fn restart(&mut self, id: i32) {
        assert!(self.cluster.node(id).terminate().success());
        self.cluster.node(id).restart();
    }
}

#[test]
#[ignore = "needs Kerberos"]
fn nodes_and_commands_log_in_with_kerberos() {
    let mut realm = Realm::start(&[CONTROLLER, BROKER], "1h", &[]);
    realm.write();
    realm.check_records();
    let alice = realm.kdc.client("SASL_PLAINTEXT", "alice");
    let list = || with_properties(&realm.kdc, &realm.user, &alice, "topic list").ok();
    assert!(!list().contains("t\t"));
    realm.drave("acl add User:alice -a read -t t", "").ok();
    wait_until("the ACL applies to the principal's user", || list().contains("t\t"));
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn a_cluster_outlives_its_tickets() {
    let mut realm = Realm::start(&[BOTH, BROKER], "6s", &[SHORT_LOGINS]);
    // Each node renews its tickets after 3 seconds at the earliest.
    let renewed = realm.kdc.logins(SERVICE) + 8;
    wait_until("the first tickets have expired", || {
        realm.write();
        realm.kdc.logins(SERVICE) >= renewed
    });
    realm.restart(2);
    realm.write();
    realm.check_records();
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn connections_outlast_the_kdc_and_the_tickets() {
    let mut realm = Realm::start(&[BOTH, BROKER], "6s", &[]);
    (0..2).for_each(|_| realm.write());
    realm.kdc.freeze();
    // The library gives up long after the tickets have expired.
    wait_until("a renewal fails", || {
        realm.write();
        realm.cluster.node(2).log().contains("cannot obtain a Kerberos ticket")
    });
    realm.await_status(true);
    realm.kdc.restart(&[]);
    realm.await_status(false);
    realm.check_records();
}

#[test]
#[ignore = "slow, needs Kerberos"]
fn nodes_log_in_again_without_the_kdc_and_after_a_key_rotation() {
    let mut realm = Realm::start(&[BOTH, BROKER], "1h", &[SHORT_LOGINS]);
    (0..2).for_each(|_| realm.write());
    realm.kdc.freeze();
    realm.cluster.node(1).set("connections.max.reauth.ms", "0");
    // Node 2 needs new connections to node 1, which has lost its own tickets.
    realm.restart(1);
    wait_until("node 2 reaches the controller", || realm.drave("topic create other", "").status.success());

    realm.kdc.restart(&[]);
    let keytab = realm.kdc.keytab(SERVICE);
    realm.kdc.administer(&format!("ktadd -k {keytab} {SERVICE}\nktremove -k {keytab} {SERVICE} old"));
    run(realm.kdc.command("kinit").args(["-kt", &realm.kdc.keytab("admin"), "admin"]), b"").ok();
    // Node 2 still has a ticket for the removed key.
    realm.restart(1);
    let refusal =
        serde_json::json!({"event": "login", "details": {"mechanism": "GSSAPI"}, "outcome": "failure"});
    crate::fixtures::audit::await_event(realm.cluster.node(1), refusal);
    wait_until("node 2 has a new ticket", || realm.drave("topic create third", "").status.success());
    (0..2).for_each(|_| realm.write());
    realm.check_records();
}
