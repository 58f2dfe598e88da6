//! The choice of a backup when the user names none.

use crate::fixtures::object_store::{MANUAL_BACKUPS, settings};
use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;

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
