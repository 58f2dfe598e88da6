//! The commands for share groups (KIP-932), against Apache Kafka.

use crate::fixtures::admin::place;
use crate::fixtures::share::{produce, queue};
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::Cluster;
use crate::support::process::{Running, wait_until};
use std::process::Command;

/// The output of a member of the group.
pub fn work(user: &User, words: &str) -> String {
    user.drave(&format!("consume jobs --share workers {words}")).ok()
}

pub fn start_member(user: &User) -> Running {
    let mut command = Command::new(this_build());
    command.args(["consume", "jobs", "--share", "workers", "--bootstrap", &user.address]);
    Running::start(&mut command, &user.home.path().join("member"))
}

pub fn finish_jobs(address: &str) {
    let user = queue(address);
    produce(&user, "a\nb\nc\n");
    assert_eq!(work(&user, "--count 1"), "a\n");
    let shown = user.drave("group show workers").ok();
    assert!(shown.ends_with("\t3\t2\t-\t-\n"), "two of three are left: {shown}");
    assert_eq!(work(&user, "--exit --format %v%c\\n"), "b1\nc1\n", "nobody else has got them");
    assert_eq!(work(&user, "--exit"), "", "the group has finished them");
    assert_eq!(user.drave("group list").ok(), "workers\tEmpty\t1\tshare\n");
    let moved = user.drave("group seek workers --to -1 --yes").ok();
    assert!(moved.ends_with("\t2\n"), "{moved}");
    let mut member = start_member(&user);
    wait_until("the member prints the last job again", || member.said() == "c\n");
    let shown = user.drave("group show workers").ok();
    assert!(shown.ends_with("\tdrave\t127.0.0.1\n"), "{shown}");
    let refused = user.drave("group seek workers --to start --yes").failed();
    assert!(refused.contains("group workers has active members: stop drave first"), "{refused}");
    member.interrupt();
    produce(&user, "d\n");
    assert_eq!(work(&user, "--exit --format %v%c\\n"), "d1\n", "the member has locked nothing else");
    user.drave("group delete workers --yes").ok();
    assert_eq!(user.drave("group list").ok(), "");
}

#[test]
#[ignore = "slow"]
fn priorities_hold_for_topics_with_different_leaders() {
    let mut cluster = Cluster::start(2, &[]);
    let user = User::of(&cluster.bootstrap());
    user.wait_for("ready --nodes 2");
    for (topic, leader) in [("urgent", 1), ("normal", 2)] {
        place(&cluster.node(leader).address(), topic, &[leader], &[]);
        cluster
            .until(3 - leader, topic, "a leader", |found| found.topics.first()?.partitions.first().map(drop));
        user.run("drave", &["produce", topic], &"job\n".repeat(30_000)).ok();
    }
    user.drave("config set group workers share.auto.offset.reset=earliest drave.share.priority=urgent:4")
        .ok();
    let topics = user.drave("consume urgent normal --share workers --count 30000 --format %t\\n").ok();
    // At first, only one of the states may be loaded.
    let urgent = topics.lines().skip(20_000).filter(|topic| *topic == "urgent").count();
    assert!((7_000..=9_000).contains(&urgent), "{urgent} of 10000");
}

#[test]
fn priorities_count_the_records_that_pass_the_filter() {
    let cluster = Cluster::start(1, &[]);
    let user = User::of(&cluster.bootstrap());
    let jobs = ("mail:job\n".to_owned() + &"sms:job\n".repeat(9)).repeat(4_000);
    for topic in ["urgent", "normal"] {
        user.drave(&format!("topic create {topic}")).ok();
        user.run("drave", &["produce", topic, "--separator", ":", "--batch-records", "100"], &jobs).ok();
    }
    let settings =
        "share.auto.offset.reset=earliest drave.share.priority=urgent:9 drave.share.filter=key=mail";
    user.drave(&format!("config set group workers {settings}")).ok();
    let topics = user.drave("consume urgent normal --share workers --count 4000 --format %t\\n").ok();
    let urgent = topics.lines().filter(|topic| *topic == "urgent").count();
    assert!(urgent > 3_000, "{urgent}");
}
