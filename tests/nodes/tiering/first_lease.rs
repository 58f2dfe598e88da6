//! Release 0.4.0 has tokens instead of the lease. They decide which copy of an upgraded cluster gets the first one.

use crate::fixtures::object_store::{MANUAL_BACKUPS, await_problem, back_up, cluster_dir, settings};
use crate::fixtures::releases::release;
use crate::fixtures::user::{User, shell};
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, BROKER, Cluster};
use crate::support::process::wait_until;
use std::fs;
use std::path::Path;

const OTHER_CLUSTER: &str = "a copy of this cluster, or a later state of it";

fn start_release_0_4(store: &Path, roles: &[&str]) -> Cluster {
    let url = format!("file://{}", store.display());
    let cluster =
        Cluster::running(&release("0.4.0"), roles, &[&settings(&url, "")[..], &[MANUAL_BACKUPS]].concat());
    back_up_with_release_0_4(&User::of(&cluster.bootstrap()));
    cluster
}

pub(super) fn back_up_with_release_0_4(user: &User) {
    user.run(release("0.4.0").to_str().unwrap(), &["backup", "create"], "").ok();
}

fn token(store: &Path, broker: i32) -> Vec<u8> {
    fs::read(cluster_dir(store).join(format!("nodes/{broker}"))).unwrap()
}

#[test]
#[ignore = "slow, needs earlier releases"]
fn an_outdated_copy_does_not_get_the_first_lease() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = start_release_0_4(store.path(), &[BOTH]);
    let user = User::of(&cluster.bootstrap());
    let node = cluster.node(1);
    let data = node.data().display().to_string();
    node.terminate();
    shell(&user, &format!("cp -a {data} ~/copy"));
    // Each start renews the token.
    node.restart();
    back_up_with_release_0_4(&user);
    node.kill9();

    shell(&user, &format!("mv {data} ~/original; mv ~/copy {data}"));
    node.install(this_build());
    node.restart();
    await_problem(&user, OTHER_CLUSTER);
    assert!(!cluster_dir(store.path()).join("owner").exists());
    node.kill9();

    shell(&user, &format!("rm -r {data}; mv ~/original {data}"));
    node.restart();
    back_up(&user);
    assert!(cluster_dir(store.path()).join("owner").exists());
}

#[test]
#[ignore = "slow, needs earlier releases"]
fn a_broker_that_starts_after_the_first_lease_revokes_its_token() {
    let store = tempfile::tempdir().unwrap();
    let mut cluster = start_release_0_4(store.path(), &[BOTH, BROKER]);
    for id in [2, 1] {
        cluster.node(id).terminate();
        cluster.node(id).install(this_build());
    }
    let known_to_copies = token(store.path(), 2);

    cluster.node(1).restart();
    back_up(&User::of(&cluster.node(1).address()));
    cluster.node(2).restart();
    wait_until("the token is revoked", || token(store.path(), 2) != known_to_copies);
}
