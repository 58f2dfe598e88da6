//! An application of Kafka Streams during a rolling upgrade.

use crate::ecosystem::streams_applications::{
    STREAMS, check_counts, committed_counts, count_words, write_words,
};
use crate::fixtures::releases::previous_release;
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;

#[test]
#[ignore = "slow, needs previous release, Kafka applications"]
fn an_application_with_a_streams_group_counts_exactly_through_an_upgrade() {
    const PART: usize = 2_000;
    let settings = [("default.replication.factor", "3"), ("group.streams.num.standby.replicas", "1")];
    let mut cluster = Cluster::running(&previous_release(), &[BOTH; 3], &settings);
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
