//! Cordons and the additions of Kafka 4.4 that release 0.4.0 cannot honour.

use crate::fixtures::releases::releases;
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster};

/// The index of 0.4.0.
const RELEASE: usize = 3;

#[test]
#[ignore = "needs earlier releases"]
fn a_stored_cordon_and_new_settings_wait_for_the_feature_upgrade() {
    let mut cluster = Cluster::running(&releases().remove(RELEASE), &[BOTH], &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("config set node 1 cordoned.log.dirs=*").ok();
    cluster.node(1).terminate();
    cluster.node(1).install(this_build());
    cluster.node(1).restart();
    user.await_text("status", "cordoned.log.dirs of node 1 has no effect until");
    user.drave("topic create before").ok();
    let changes =
        ["topic set before remote.copy.lag.ms=1", "config set group g streams.assignor.name=sticky"];
    changes.iter().for_each(|change| user.refused(change, "drave.version 7"));
    let args = ["unregister-controller", "--bootstrap-server", &user.address, "--id", "2"];
    assert!(user.run("kafka-cluster", &args, "").err.contains("drave.version 7"));

    user.drave("feature upgrade --yes").ok();
    user.await_text("disk --output table", "(cordoned)");
    user.refused("topic create after", "cordoned");
    changes.iter().for_each(|change| _ = user.drave(change).ok());
}
