//! The choice of a backup when the user names none.

use crate::fixtures::admin::place;
use crate::fixtures::object_store::{MANUAL_BACKUPS, back_up, settings};
use crate::fixtures::settings::ACLS;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::cluster::{BROKER, Cluster};
use crate::support::wire::Wire;

#[test]
fn a_backup_with_only_users_is_chosen_unless_another_has_topics() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let own = [
        ("drave.backup.encryption.key", "0123456789abcdef0123456789abcdef"),
        ("drave.backup.interval.ms", "0"),
    ];
    let start = || {
        let broker = Broker::start(&[&settings(&url, "")[..], &own].concat());
        (User::of(&broker.address()), broker)
    };
    let ((first, _first), (second, _second), (third, _third)) = (start(), start(), start());
    shell(&first, "echo secret | drave user set alice; drave backup create");
    assert!(shell(&second, "drave backup restore -y; drave user list").contains("alice"));
    shell(&second, "drave topic create orders; drave backup create");
    assert!(shell(&third, "drave backup restore -y >&2; drave topic list").contains("orders"));
}

#[test]
fn the_cluster_is_chosen_before_its_backup_and_a_confirmed_plan_is_executed() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let start = || Broker::start(&[&settings(&url, "")[..], &[MANUAL_BACKUPS]].concat());
    let (production, rehearsal) = (start(), start());
    let user = User::of(&production.address());
    shell(&user, "drave topic create orders; seq 3 | drave produce orders; drave backup create");
    let mut restore = user.terminal("drave backup restore --topic orders --as saved");
    restore.await_text("Restore this");
    shell(&user, "drave topic empty orders --yes; echo 4 | drave produce orders; drave backup create");
    restore.finish("y\n").ok();
    assert_eq!(user.values("saved"), "1 2 3");

    User::of(&rehearsal.address()).drave("backup restore --yes").ok();
    shell(&user, "drave topic delete orders --yes; drave backup create");
    user.refused("backup restore --topic orders --yes", "2 clusters have backups");
}

#[test]
fn protected_records_are_not_restored_into_an_open_cluster() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let start =
        |own: &[(&str, &str)]| Broker::start(&[&settings(&url, "")[..], &[MANUAL_BACKUPS], own].concat());
    let original = start(&ACLS);
    shell(&User::of(&original.address()), "echo secret | drave produce salaries; drave backup create");

    let mut restored = start(&[]);
    let (local, user) = (restored.value("listeners").unwrap().to_owned(), User::of(&restored.address()));
    let mut restart_with = |listeners: &str| {
        assert!(restored.terminate().success());
        restored.set("listeners", listeners);
        restored.restart();
    };
    restart_with(&local.replacen("127.0.0.1", "0.0.0.0", 1));
    user.refused("backup restore --yes", "authorizer.class.name");
    assert_eq!(user.drave("topic list").ok(), "");
    restart_with(&local);
    user.drave("backup restore --yes").ok();
}

/// A whole backup with one transaction, and then one with a second transaction and an offline topic. Returns the
/// number of the first one, and a new node.
fn after_a_backup_without_its_instant(url: &str, interval: &str) -> (String, Broker) {
    let own = [&settings(url, "")[..], &[("drave.backup.interval.ms", interval)]].concat();
    let mut cluster = Cluster::steady(1, &own);
    let (address, user) = (cluster.node(1).address(), User::of(&cluster.node(1).address()));
    place(&address, "orders", &[1], &[]);
    let mut wire = Wire::connect(&address);
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!([producer.produce(12, "orders", 0), producer.end(5, true)], [0; 2]);
    // The coordinator stays on node 1.
    place(&address, "offline", &[cluster.join(BROKER)], &[]);
    let whole = back_up(&user);
    assert_eq!([producer.produce(12, "orders", 0), producer.end(5, true)], [0; 2]);
    assert!(cluster.node(2).terminate().success());
    user.refused("backup create", "may split transactions");
    assert!(user.drave("backup list -o json").ok().contains(r#""one_instant":false"#));
    (whole, Broker::start(&own))
}

#[test]
#[ignore = "slow"]
fn a_plain_restore_returns_to_the_last_instant() {
    let store = tempfile::tempdir().unwrap();
    let (_, node) =
        after_a_backup_without_its_instant(&format!("file://{}", store.path().display()), "3600000");
    let user = User::of(&node.address());
    let restore = user.drave("backup restore --yes");
    assert!(restore.status.success() && restore.err.contains("s older"), "{restore}");
    assert_eq!(user.values("orders"), "value");
}

#[test]
#[ignore = "slow"]
fn the_user_chooses_if_the_last_instant_is_old() {
    let store = tempfile::tempdir().unwrap();
    let (whole, node) =
        after_a_backup_without_its_instant(&format!("file://{}", store.path().display()), "0");
    let user = User::of(&node.address());
    user.refused("backup restore --yes", &format!("so choose: --backup {whole} restores it"));
    user.drave(&format!("backup restore --yes --backup {whole}")).ok();
}

#[test]
fn a_queue_returns_with_its_dead_letters_and_its_schedule() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let node = Broker::start(&[&settings(&url, "")[..], &[MANUAL_BACKUPS]].concat());
    let user = User::of(&node.address());
    user.drave("queue create jobs --group workers --attempts 2").ok();
    user.drave("topic create later --config drave.schedule.target=jobs").ok();
    shell(&user, "echo failed | drave produce jobs; drave consume jobs --share workers --exit --exec false");
    shell(
        &user,
        "drave backup create; drave queue delete jobs --yes; drave backup restore --topic jobs --yes",
    );
    shell(&user, "drave group redrive workers; echo delayed | drave produce later -H drave.delay.ms=1");
    assert_eq!(shell(&user, "drave consume jobs --share workers --count 2 | sort"), "delayed\nfailed\n");
}
