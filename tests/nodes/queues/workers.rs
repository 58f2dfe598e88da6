//! A live worker keeps its jobs, one that is gone does not, and a failed disk leaves none without jobs.

use super::share_commands::{start_member, work};
use crate::fixtures::share::{GROUP, Member, TOPIC, produce};
use crate::fixtures::user::User;
use crate::support::cluster::Cluster;
use crate::support::process::{poll, wait_until};
use crate::support::wire::{Wire, text};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{GroupId, ShareGroupHeartbeatRequest, TopicName};

fn start(overrides: &[(&str, &str)]) -> (Cluster, User, Member) {
    let cluster = Cluster::start(1, overrides);
    let user = User::of(&cluster.bootstrap());
    user.drave("queue create jobs --group workers").ok();
    produce(&user, "job\n");
    let member = Member::connect(&user.address, "member", cluster.metadata(1, TOPIC).topics[0].topic_id);
    (cluster, user, member)
}

#[test]
fn an_idle_connection_stays_open_while_it_holds_a_job() {
    let (mut cluster, user, _) = start(&[]);
    let topic = cluster.metadata(1, TOPIC).topics[0].topic_id;
    // A stall can exceed the short timeout. So it does not apply to commands, and the member reconnects until it
    // has the job.
    let mut restart_with_timeout = |millis| {
        assert!(cluster.node(1).terminate().success());
        cluster.node(1).set("connections.max.idle.ms", millis);
        cluster.node(1).restart();
    };
    restart_with_timeout("1000");
    let holder = poll(|| {
        let mut member = Member::connect(&user.address, "member", topic);
        let jobs = poll(|| Some(member.try_fetch(1)).filter(|jobs| !jobs.as_ref().is_ok_and(Vec::is_empty)));
        Some((jobs.expect("a job").ok()?, member))
    });
    let (jobs, mut member) = holder.expect("a connection that stays open");
    assert_eq!(jobs, [0]);
    for _ in 0..2 {
        assert!(Wire::connect(&user.address).receive().is_err(), "the broker closes another idle connection");
    }
    member.accept(&[0]);
    restart_with_timeout("600000");
    assert_eq!(work(&user, "--exit"), "");
}

#[test]
fn the_jobs_of_a_member_without_heartbeats_go_to_another_one() {
    let (_cluster, user, mut member) = start(&[
        ("group.share.min.session.timeout.ms", "1000"),
        ("group.share.session.timeout.ms", "2000"),
        ("group.share.min.heartbeat.interval.ms", "100"),
        ("group.share.heartbeat.interval.ms", "200"),
    ]);
    assert_eq!(member.receive(1), [0]);
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_member_id(text("member"))
        .with_subscribed_topic_names(Some(vec![TopicName(text(TOPIC))]));
    assert_eq!(Wire::connect(&user.address).call(1, &join).error_code, 0);
    let other = start_member(&user);
    wait_until("the other member prints the job", || other.said() == "job\n");
}

#[test]
fn a_broker_whose_disk_has_failed_sends_workers_to_the_next_leader() {
    let folder = tempfile::tempdir().unwrap();
    let dirs = ["first", "second"].map(|name| folder.path().join(name));
    let cluster = Cluster::start(1, &[("log.dirs", &format!("{},{}", dirs[0].display(), dirs[1].display()))]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create filler").ok();
    let topic = Wire::connect(&user.address).create_topic(TOPIC, 1);
    produce(&user, "job\n");
    assert!(dirs[1].join("jobs-0").exists(), "the partition is in the directory without the metadata log");
    // The removal fails if the broker creates a file meanwhile.
    wait_until("the directory is removed", || std::fs::remove_dir_all(&dirs[1]).is_ok());
    wait_until("the directory is offline", || !user.drave("status").status.success());
    let response = Member::connect(&user.address, "member", topic).request(1);
    assert_eq!(response.responses[0].partitions[0].error_code, ResponseError::NotLeaderOrFollower.code());
}
