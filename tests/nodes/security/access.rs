//! ACLs for address ranges, the registry's login, the log of denials, and the files that protect a node.

use crate::fixtures::object_store::settings;
use crate::fixtures::releases::releases;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::settings::ACLS;
use crate::fixtures::user::{User, shell};
use crate::support::broker::{Broker, this_build};
use crate::support::certificates::Certificates;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::port::Port;
use crate::support::process::wait_until;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::path::PathBuf;

const OPEN: [(&str, &str); 3] =
    [ACLS[0], ("allow.everyone.if.no.acl.found", "true"), ("offsets.topic.num.partitions", "1")];

fn node(settings: &[(&str, &str)]) -> (Broker, User) {
    let broker = Broker::start(settings);
    let user = User::of(&broker.address());
    (broker, user)
}

fn may_configure(user: &User, topic: &str) -> bool {
    let output = user.drave(&format!("topic set {topic} max.message.bytes=100000"));
    assert!(matches!(output.status.code(), Some(0 | 5)), "{output}");
    output.status.success()
}

#[test]
fn a_deny_for_a_range_is_enforced_and_a_useless_acl_is_reported() {
    let (_broker, user) = node(&OPEN);
    shell(&user, "drave topic create t; drave acl add 'User:*' -a all -t t");
    let deny = |host| user.drave(&format!("acl add User:* --deny -a alter-configs -t t --host {host}"));
    assert!(deny("127.0.0.1/33").failed().contains("not a valid CIDR range"));
    assert!(deny("localhost").err.contains("can match no client"));
    user.await_text("status", "can match no client: Deny AlterConfigs on Topic:t");
    deny("127.0.0.0/8").ok();
    assert!(!may_configure(&user, "t"));
}

/// Topics, each with the host of an Allow ACL that matched no client in 0.4.0.
const HOSTS: [(&str, &str); 3] =
    [("range", "127.0.0.0/8"), ("spelling", "::ffff:127.0.0.1"), ("again", "127.0.0.0/8")];

fn allow((topic, host): (&str, &str)) -> String {
    format!("acl add User:* -a alter-configs -t {topic} --host {host}")
}

fn granted(user: &User) -> [bool; 3] {
    HOSTS.map(|(topic, _)| may_configure(user, topic))
}

fn reported_as_inactive(user: &User) -> [bool; 3] {
    let status = user.drave("status").to_string();
    HOSTS.map(|(topic, _)| status.contains(&format!("Allow AlterConfigs on Topic:{topic}")))
}

/// Runs a command of the binary `program`, which must succeed.
fn run_release(user: &User, program: &Path, words: &str) -> String {
    user.run(program.to_str().unwrap(), &Vec::from_iter(words.split(' ')), "").ok()
}

#[test]
#[ignore = "slow, needs earlier releases"]
fn an_automatic_upgrade_grants_nothing_even_through_backups_and_mirrors() {
    check_upgrade_grants_nothing(|_, _| {});
}

#[test]
#[ignore = "slow, needs earlier releases"]
fn a_manual_upgrade_grants_nothing_even_through_backups_and_mirrors() {
    check_upgrade_grants_nothing(|node, user| {
        let release_0_8 = releases().remove(7);
        node.install(&release_0_8);
        node.restart();
        run_release(user, &release_0_8, "feature upgrade --yes");
    });
}

/// `prepare` runs between the node's time on 0.4.0 and its start with this build.
fn check_upgrade_grants_nothing(prepare: fn(&mut Broker, &User)) {
    // 0.4.0 has backups, but no ranges.
    let released = releases().remove(3);
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let settings = [&settings(&url, "")[..], &OPEN, &[("drave.backup.interval.ms", "0")]].concat();
    let mut cluster = Cluster::running(&released, &[BOTH], &settings);
    let user = User::of(&cluster.bootstrap());
    for (topic, host) in HOSTS {
        run_release(&user, &released, &format!("topic create {topic} -p 1"));
        run_release(&user, &released, &format!("acl add User:* -a read,write,describe-configs -t {topic}"));
        run_release(&user, &released, &allow((topic, host)));
    }
    let restored = |program: &Path| {
        run_release(&user, program, "backup create");
        let (_broker, copy) = node(&settings);
        let listed = run_release(&user, program, "backup list");
        let own = listed.lines().map(|line| Vec::from_iter(line.split('\t'))).find(|row| row[2] == "true");
        copy.drave(&format!("backup restore --from={} --yes", own.unwrap()[0])).ok();
        granted(&copy)
    };
    assert_eq!(restored(&released), [false; 3]);

    prepare(cluster.node(1), &user);
    cluster.node(1).install(this_build());
    cluster.node(1).restart();
    assert_eq!(granted(&user), [false; 3]);
    wait_until("the ACLs are reported", || reported_as_inactive(&user) == [true; 3]);
    user.drave(&allow(HOSTS[2])).ok();
    assert_eq!(restored(this_build()), [false, false, true]);

    let (_standby, standby) = node(&ACLS);
    standby.drave(&format!("mirror create m --from-bootstrap {} --acls --yes", user.address)).ok();
    wait_until("the ACLs are copied", || standby.drave("acl list").ok() == user.drave("acl list").ok());
    assert_eq!(reported_as_inactive(&standby), [true, true, false]);
    assert_eq!(granted(&user), [false, false, true]);
}

#[test]
fn the_registry_checks_logins_beside_a_plaintext_listener_and_logs_denials() {
    let (mut cluster, port) = (Cluster::prepared(&[BOTH], &ACLS), Port::reserve());
    let registry = format!("127.0.0.1:{}", port.number());
    cluster.add_listener(1, "USERS", "SASL_PLAINTEXT");
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let users = format!(r#"{module} username="node" password="n" user_node="n" user_al="right";"#);
    for (key, value) in [
        ("inter.broker.listener.name", "USERS"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("listener.name.users.plain.sasl.jaas.config", &users),
        ("super.users", "User:ANONYMOUS;User:node"),
        (REGISTRY.0, &registry),
    ] {
        cluster.node(1).set(key, value);
    }
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    user.register("t-value", "int");
    let schema = |login: &str, words: &str| {
        user.with_properties(login, &format!("schema {words} --registry http://{registry}"))
    };
    assert!(schema("", "list").ok().contains("t-value"));
    assert!(schema("basic.auth.user.info=al:wrong", "list").failed().contains("incorrect user name"));
    assert_eq!(schema("basic.auth.user.info=al:right", "list").ok(), "");
    schema("basic.auth.user.info=al:right", "delete t-value --yes").failed();
    cluster.node(1).await_log("permission on topic t");
    assert_eq!(cluster.node(1).log().matches("authorizer: User:al is denied").count(), 1);
    user.await_text("status", "admits User:ANONYMOUS");
}

#[test]
fn a_name_adds_no_line_to_the_log() {
    let (broker, user) = node(&[ACLS[0]]);
    user.run("drave", &["group", "show", "a\r\nb\u{2028}c"], "").failed();
    broker.await_log(r"Group:LITERAL:a\r\nb\u{2028}c from");
}

#[test]
fn other_users_cannot_enter_the_directories_of_a_node() {
    let mut broker = Broker::start(&[]);
    let mode = |path: &PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let dirs = [broker.data(), broker.data().join("drave-metadata")];
    assert_eq!(dirs.each_ref().map(|dir| mode(dir) & 0o007), [0, 0]);
    assert_eq!(mode(&dirs[1].join("00000000000000000001.wal")) & 0o007, 0);
    dirs.iter().for_each(|dir| fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap());
    broker.restart();
    assert_eq!(dirs.each_ref().map(mode), [0o750, 0o750]);
}

#[test]
fn the_log_names_the_port_that_replaces_port_0() {
    let mut broker = Broker::prepare(Port::reserve(), vec!["listeners=PLAINTEXT://127.0.0.1:0".into()]);
    broker.begin();
    broker.await_log("ready on ");
    let log = broker.log();
    let address = log.split_once("ready on ").unwrap().1.split(' ').next().unwrap();
    User::of(address).drave("ready").ok();
}

#[test]
#[ignore = "slow"]
fn running_nodes_accept_a_certificate_of_a_ca_that_was_added_to_their_trust_store() {
    let (old, new) = (Certificates::new(), Certificates::new());
    let [old_ca, new_ca] = [&old, &new].map(|it| fs::read_to_string(it.authority()).unwrap());
    let (key, mut cluster) =
        (old.create("node"), Cluster::prepared(&[BOTH; 2], &[("ssl.client.auth", "required")]));
    for id in [1, 2] {
        cluster.add_listener(id, "NODES", "SSL");
        cluster.node(id).set("inter.broker.listener.name", "NODES");
        old.settings(&key).iter().for_each(|(key, value)| cluster.node(id).set(key, value));
    }
    cluster.begin();
    let user = User::of(&cluster.bootstrap());
    fs::write(old.authority(), &new_ca).unwrap();
    user.await_text("status", "node 1 cannot apply a changed trust store");
    fs::write(old.authority(), old_ca + &new_ca).unwrap();
    new.write("node", &key);
    cluster.node(1).await_log("reloaded the changed trust store");
    cluster.node(2).restart();
    user.wait_for("ready --nodes 2");
    shell(&user, "drave topic create t -p 2 --config min.insync.replicas=2");
    // Each node leads one partition, and fetches the other.
    shell(&user, "for p in 0 1; do echo x | drave produce t --partition $p; done");
    assert!(!user.drave("status").to_string().contains("trust store"));
}
