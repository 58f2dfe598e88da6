//! The choice of a backup when the user names none.

use crate::fixtures::object_store::settings;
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
