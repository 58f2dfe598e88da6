//! The connection to the source outlives a broker, and its credentials end with it.

use super::node;
use super::old_source::start_proxy;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::process::wait_until;
use std::fs;
use std::net::TcpListener;

const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const PASSWORDS: [&str; 2] = ["first-password", "second-password"];

/// How often the files of the node's metadata directory contain `text`.
fn occurrences(node: &Broker, text: &str) -> usize {
    let files = fs::read_dir(node.data().join("drave-metadata")).unwrap();
    let contents = files.filter_map(|file| fs::read(file.unwrap().path()).ok());
    contents.map(|bytes| String::from_utf8_lossy(&bytes).matches(text).count()).sum()
}

/// The options with which `user` names the source at `address`, and logs in with the `nth` password.
fn source_options(user: &User, address: &str, nth: usize) -> String {
    let file = user.home.path().join("source");
    let login = format!(r#"sasl.jaas.config={MODULE} username="user{nth}" password="{}";"#, PASSWORDS[nth]);
    fs::write(&file, format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n{login}")).unwrap();
    format!("--from-bootstrap {address} --from-config {}", file.display())
}

/// A cluster, and the address of its listener that accepts the [`PASSWORDS`].
fn source_with_logins() -> (Cluster, String) {
    let mut source = Cluster::prepared(&[BOTH], &[SMALL[0], ("sasl.enabled.mechanisms", "PLAIN")]);
    let address = source.add_listener(1, "OUTSIDE", "SASL_PLAINTEXT");
    let users = format!(r#"{MODULE} user_user0="{}" user_user1="{}";"#, PASSWORDS[0], PASSWORDS[1]);
    source.node(1).set("listener.name.outside.plain.sasl.jaas.config", &users);
    source.begin();
    (source, address)
}

#[test]
#[ignore = "slow"]
fn a_mirror_logs_in_with_the_versions_of_kafka_2_1() {
    let ((source, address), (_destination, new)) = (source_with_logins(), node());
    let (old, listener) = (User::of(&source.bootstrap()), TcpListener::bind("127.0.0.1:0").unwrap());
    let options = source_options(&new, &listener.local_addr().unwrap().to_string(), 0);
    start_proxy(listener, address);
    old.drave("topic create t -p 1").ok();
    old.write("t", 0..2);
    new.drave(&format!("mirror create m {options} --yes")).ok();
    new.await_copy(&old, "t");
}

#[test]
#[ignore = "slow"]
fn a_replaced_or_deleted_password_leaves_the_disks_of_all_nodes() {
    let (_source, address) = source_with_logins();
    let mut cluster = Cluster::of(&[BOTH, BOTH, BOTH, BROKER], &[SMALL[0]]);
    let user = User::of(&cluster.node(1).address());
    let await_counts = |cluster: &mut Cluster, nodes: &[i32], counts: [usize; 2]| {
        wait_until(&format!("nodes {nodes:?} have the passwords {counts:?} times"), || {
            nodes.iter().all(|id| PASSWORDS.map(|it| occurrences(cluster.node(*id), it)) == counts)
        });
    };
    user.drave(&format!("mirror create m {} --yes", source_options(&user, &address, 0))).ok();
    for command in ["mirror pause m", "mirror resume m"] {
        user.drave(command).ok();
    }
    await_counts(&mut cluster, &[1, 2, 3, 4], [1, 0]);
    user.drave(&format!("mirror set m {}", source_options(&user, &address, 1))).ok();
    await_counts(&mut cluster, &[1, 2, 3, 4], [0, 1]);
    assert!(cluster.node(3).terminate().success());
    user.drave("mirror delete m").ok();
    await_counts(&mut cluster, &[1, 2, 4], [0, 0]);
    assert_eq!(occurrences(cluster.node(3), PASSWORDS[1]), 1);
    cluster.node(3).restart();
    await_counts(&mut cluster, &[3], [0, 0]);
}

#[test]
#[ignore = "slow"]
fn a_mirror_follows_while_its_bootstrap_address_hangs_or_leads_to_another_cluster() {
    let factor = ("offsets.topic.replication.factor", "1");
    let mut source = Cluster::steady(2, &[SMALL[0], factor, ("min.insync.replicas", "1")]);
    let (old, (mut destination, new)) = (User::of(&source.node(1).address()), node());
    let bootstrap = source.node(2).address();
    new.drave(&format!("mirror create m --from-bootstrap {bootstrap} --yes")).ok();
    assert!(source.node(2).terminate().success());
    let mut follows_after_restart = |topic: &str| {
        destination.restart();
        old.drave(&format!("topic create {topic} -p 1 -r 1")).ok();
        old.write(topic, 0..2);
        new.await_copy(&old, topic);
    };
    let mut stranger = Broker::start(&[]);
    stranger.kill9();
    stranger.set("listeners", &format!("PLAINTEXT://{bootstrap}"));
    stranger.begin();
    User::of(&bootstrap).wait_for("ready");
    follows_after_restart("first");
    stranger.pause();
    follows_after_restart("second");
}
