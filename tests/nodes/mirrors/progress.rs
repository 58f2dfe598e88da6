//! The progress of groups.

use super::node;
use crate::fixtures::admin::commit_offsets;
use crate::fixtures::balancer::fill;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::releases::releases;
use crate::fixtures::share::{Member, REJECT};
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;
use crate::support::wire::{Wire, text};
use kafka_protocol::messages::OffsetFetchRequest;

fn await_offset(user: &User, group: &str, topic: &str, offset: i64) {
    user.await_text(&format!("group show {group}"), &format!("{topic}\t0\t{offset}\t"));
}

#[test]
#[ignore = "slow"]
fn an_offset_waits_for_the_records_of_other_topics() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..3);
    new.follow(&old);
    new.await_copy(&old, "orders");
    new.drave("mirror set m --throttle 1KiB").ok();
    fill(&old, "invoices", 1, &[3]);
    old.values("orders --group billing");
    await_offset(&new, "billing", "orders", 0);
    new.await_text("mirror show m -o json", "the offsets of groups wait for these partitions");
    await_offset(&new, "billing", "orders", 0);
    new.drave("mirror set m --throttle none").ok();
    await_offset(&new, "billing", "orders", 3);
    assert_eq!(new.records("invoices"), old.records("invoices"));
}

#[test]
#[ignore = "slow"]
fn resets_and_deletions_follow_after_a_restart_unless_the_group_has_moved() {
    let ((_source, old), (mut destination, new)) = (node(), node());
    old.drave("topic create t -p 1").ok();
    old.write("t", 0..4);
    old.drave("config set group workers share.auto.offset.reset=earliest").ok();
    old.drave("consume t --share workers --exit").ok();
    ["reset", "deleted", "moved"].iter().for_each(|group| _ = old.values(&format!("t --group {group}")));
    new.follow(&old);
    ["reset", "deleted", "moved", "workers"].iter().for_each(|group| await_offset(&new, group, "t", 4));
    new.drave("group seek moved --to 2 --yes").ok();
    new.await_text("mirror show m -o json", "group moved: it is in use at the target");
    destination.kill9();
    for command in ["seek reset --to 1", "seek workers --to 3", "delete deleted", "delete moved"] {
        old.drave(&format!("group {command} --yes")).ok();
    }
    destination.restart();
    await_offset(&new, "reset", "t", 1);
    wait_until("the deletion follows", || !new.drave("group show deleted").out.contains("t\t0\t4"));
    new.drave("mirror promote m --yes").ok();
    assert_eq!(new.values("t --group moved"), "2 3");
    assert_eq!(new.drave("consume t --share workers --exit").ok(), "3\n");
}

#[test]
#[ignore = "slow"]
fn more_groups_than_one_slice_has_follow_and_are_promoted() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create t -p 1").ok();
    old.write("t", 0..4);
    old.values("t --group deleted");
    let (mut wire, groups) =
        (Wire::connect(&old.address), Vec::from_iter((0..300).map(|it| format!("web-{it}"))));
    groups.iter().for_each(|group| commit_offsets(&mut wire, group, ("t", 1), 2));
    new.follow(&old);
    ["deleted", "web-0", "web-1"]
        .into_iter()
        .zip([4, 2, 2])
        .for_each(|(it, offset)| await_offset(&new, it, "t", offset));
    old.drave("group delete deleted --yes").ok();
    groups.iter().for_each(|group| commit_offsets(&mut wire, group, ("t", 1), 3));
    new.drave("mirror promote m --yes").ok();
    let mut wire = Wire::connect(&new.address);
    let mut offset = |group: &str| {
        let request = OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(None);
        wire.call(7, &request).topics.first().map(|topic| topic.partitions[0].committed_offset)
    };
    assert_eq!(offset("deleted"), None);
    groups.iter().for_each(|group| assert_eq!(offset(group), Some(3), "{group}"));
}

#[test]
#[ignore = "slow"]
fn a_promotion_waits_for_redriven_jobs() {
    let ((_source, old), (_destination, new)) = (node(), node());
    for command in [
        "topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true",
        "config set group workers errors.deadletterqueue.topic.name=dlq.jobs drave.share.ttl.ms=1",
        "topic create jobs -p 1 -c drave.queue.groups=workers",
    ] {
        old.drave(command).ok();
    }
    old.write("jobs", 0..3);
    wait_until("the jobs expire", || old.drave("consume jobs --share workers --exit").ok().is_empty());
    wait_until("the queue deletes its jobs", || old.values("jobs").is_empty());
    old.drave("config set group workers --reset drave.share.ttl.ms").ok();
    new.follow(&old);
    old.drave("group redrive workers").ok();
    new.refused("mirror promote m --yes", "workers: 3 redriven records wait at the source");
    assert_eq!(old.drave("consume jobs --share workers --exit").ok(), "0\n1\n2\n");
    new.drave("mirror promote m --yes").ok();
}

#[test]
#[ignore = "slow"]
fn failed_jobs_can_be_redriven_after_a_switch() {
    for (copies, switch) in [(true, "promote"), (false, "promote"), (true, "failover"), (false, "failover")] {
        redrive_after(&node().0, copies, switch);
    }
}

#[test]
#[ignore = "slow, needs earlier releases"]
fn a_source_of_an_earlier_release_is_mirrored_like_kafka() {
    // From 0.3.0 on, the releases have share groups.
    for released in &releases()[2..] {
        let source = Cluster::running(released, &[BOTH], &SMALL);
        let old = User::of(&source.bootstrap());
        old.drave("topic create t -p 1 -c retention.ms=987654321").ok();
        old.drave("config set group workers share.auto.offset.reset=earliest").ok();
        old.write("t", 0..2);
        old.values("t --group readers");
        old.drave("consume t --share workers --count 2").ok();
        old.write("t", 2..4);
        let (_destination, new) = node();
        new.follow(&old);
        await_offset(&new, "readers", "t", 2);
        new.await_text("config show topic t", "retention.ms\t987654321");
        new.await_success("mirror verify m --deep");
        new.await_success("mirror promote m --yes");
        assert_eq!(new.values("t --group readers"), "2 3", "{}", released.display());
        // The start offset that such a source reports can trail the finished records.
        let jobs = new.drave("consume t --share workers --exit").ok();
        assert!(jobs.ends_with("2\n3\n"), "{}: {jobs}", released.display());
    }
}

fn redrive_after(source: &Broker, copies: bool, switch: &str) {
    let (old, (_destination, new)) = (User::of(&source.address()), node());
    old.drave(&format!("config set group workers errors.deadletterqueue.copy.record.enable={copies}")).ok();
    let topic = Wire::connect(&old.address).create_topic("jobs", 1);
    old.drave("queue create jobs --group workers --yes").ok();
    old.write("jobs", 0..4);
    let mut member = Member::connect(&old.address, "member", topic);
    assert_eq!(member.receive(3), [0, 1, 2]);
    member.acknowledge(REJECT, &[0, 1, 2]);
    old.drave("consume jobs --share workers --count 1").ok();
    old.await_text("group show workers -o table", "3 dead-lettered");
    old.drave("group discard workers --record jobs:0:2 --yes").ok();
    new.follow(&old);
    await_offset(&new, "workers", "jobs", 4);
    wait_until("the failures follow", || {
        let verified = new.drave("mirror verify m -o json");
        verified.status.success()
            && !verified.out.contains("only at the source")
            && !verified.out.contains("lag\":true")
    });
    new.drave(&format!("mirror {switch} m --yes")).ok();
    new.await_text("status", "workers has 2 dead letters that await a redrive");
    assert!(new.drave("group redrive workers").ok().starts_with("jobs\t0\t2\t"), "{switch}, {copies}");
    assert_eq!(new.drave("consume jobs --share workers --exit").ok(), "0\n1\n");
}

#[test]
#[ignore = "slow"]
fn a_rejoin_discards_the_progress_of_a_drill() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create t -p 1").ok();
    old.write("t", 0..2);
    old.values("t --group readers");
    old.write("t", 2..4);
    new.follow(&old);
    await_offset(&new, "readers", "t", 2);
    new.values("t --group analytics");
    new.drave("mirror failover m --yes").ok();
    assert_eq!([new.values("t --group readers"), new.values("t --group drill")], ["2 3", "0 1 2 3"]);
    new.drave("mirror rejoin m --yes").ok();
    await_offset(&new, "readers", "t", 2);
    wait_until("the drill's group is removed", || !new.drave("group show drill").out.contains("t\t0\t4"));
    await_offset(&new, "analytics", "t", 4);
}
