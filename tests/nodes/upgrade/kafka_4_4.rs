//! Cordons and the additions of Kafka 4.4 that earlier releases cannot honour.

use crate::ecosystem::streams_applications::{
    STREAMS, check_counts, committed_counts, count_words, write_words,
};
use crate::fixtures::releases::releases;
use crate::fixtures::user::User;
use crate::groups::streams_groups;
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;

/// The index of 0.4.0.
const RELEASE: usize = 3;
/// The index of 0.7.0.
const WITHOUT_STATIC_MEMBERS: usize = 6;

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

#[test]
#[ignore = "needs earlier releases"]
fn static_members_of_streams_groups_wait_for_the_feature_upgrade() {
    let mut cluster = Cluster::running(&releases().remove(WITHOUT_STATIC_MEMBERS), &[BOTH], &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create before").ok();
    cluster.node(1).terminate();
    cluster.node(1).install(this_build());
    cluster.node(1).restart();
    let mut story = streams_groups::begin(&user.address);
    story.instance = Some("pod-1");
    let refused = story.beat(0, Some(streams_groups::topology("lines")));
    assert!(refused.error_message.is_some_and(|why| why.contains("drave.version 10")));

    let upgrade = ["--bootstrap-server", &user.address, "upgrade", "--release-version", "4.3"];
    user.run("kafka-features", &upgrade, "").ok();
    user.await_text("feature list", "drave.version\t10\t");
    assert!(user.drave("feature list").ok().contains("metadata.version\t30\t"));
    assert_eq!(story.join(), "0/0 0/1 1/0 1/1");
}

#[test]
#[ignore = "slow, needs earlier releases, Kafka applications"]
fn an_application_with_a_streams_group_counts_exactly_through_an_upgrade() {
    const PART: usize = 2_000;
    let settings = [("default.replication.factor", "3"), ("group.streams.num.standby.replicas", "1")];
    let mut cluster = Cluster::running(&releases().remove(WITHOUT_STATIC_MEMBERS), &[BOTH; 3], &settings);
    let (user, states) = (User::of(&cluster.bootstrap()), tempfile::tempdir().unwrap());
    user.drave("topic create words --partitions 4").ok();
    user.drave("topic create counts --partitions 1").ok();
    let _instances =
        ["first", "second"].map(|name| count_words(&user.address, STREAMS, &states.path().join(name)));
    for step in 0..5 {
        write_words(&user, step * PART..(step + 1) * PART);
        match step as i32 {
            0 => {}
            4 => _ = user.drave("feature upgrade --yes").ok(),
            node => {
                cluster.node(node).terminate();
                cluster.node(node).install(this_build());
                cluster.node(node).restart();
                user.await_success("ready --nodes 3");
            }
        }
        let counted = || committed_counts(&user).values().map(Vec::len).sum::<usize>();
        wait_until("all records are counted", || counted() >= (step + 1) * PART);
    }
    check_counts(&committed_counts(&user), 5 * PART);
}
