//! The ways in which a copy with the same offsets can go wrong.

use super::node;
use crate::fixtures::balancer::fill;
use crate::fixtures::mirrors::{SMALL, delete_before};
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::wait_until;
use crate::support::wire::{Wire, text};
use common::seam::Clock;
use storage::batch::{BatchBuilder, BatchHeader, ProducerFields};
use storage::compress::Compression;
use transport::messages::OffsetFetchRequest;

#[test]
#[ignore = "slow"]
fn neither_leader_epochs_nor_producer_ids_of_the_source_affect_the_destination() {
    let ((mut source, old), (mut destination, new)) = (node(), node());
    let mut batch =
        BatchBuilder::new(Compression::NONE).producer(ProducerFields { id: 7, epoch: 0, base_sequence: 0 });
    batch.push(Clock::wall().unix_ms(), None, Some(b"a"), &[]);
    let batch = batch.finish().unwrap().to_bytes();
    let produce = |user: &User| Wire::connect(&user.address).produce("t", 0, batch.clone()).unwrap();
    let epoch = |user: &User| {
        let mut wire = Wire::connect(&user.address);
        let topics = wire.call(12, &transport::messages::MetadataRequest::default().with_topics(None)).topics;
        let id = topics.iter().find(|topic| !topic.is_internal).unwrap().topic_id;
        BatchHeader::parse(&wire.fetch(id, 0, 0).unwrap()).unwrap().partition_leader_epoch.0
    };
    old.drave("topic create t -p 1").ok();
    source.restart();
    assert_eq!((produce(&old), old.values("t --group g")), (0, "a".into()));
    new.follow(&old);
    new.await_copy(&old, "t");
    new.drave("mirror promote m --yes").ok();
    assert!(epoch(&old) > 0 && epoch(&new) == 0);
    let request = OffsetFetchRequest::default().with_group_id(text("g").into()).with_topics(None);
    let commit = Wire::connect(&new.address).call(7, &request).topics.remove(0).partitions.remove(0);
    assert_eq!((commit.committed_offset, commit.committed_leader_epoch), (1, -1));
    destination.kill9();
    destination.restart();
    assert_eq!([produce(&new), produce(&new)], [1, 1], "only the second batch is a retry");
}

#[test]
#[ignore = "slow"]
fn a_failover_aborts_open_transactions_and_keeps_offsets_within_the_log() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create t -p 1 -c retention.ms=-1").ok();
    let mut wire = Wire::connect(&old.address);
    let mut producer = Producer::start(&mut wire, "x");
    assert_eq!((producer.add(3, "t"), producer.produce(9, "t", 0)), (0, 0));
    old.write("t", 1..2);
    new.follow(&old);
    new.await_copy(&old, "t");
    new.refused("mirror promote m --yes", "a transaction is open");
    new.drave("mirror set m --throttle 1KiB").ok();
    fill(&old, "large", 1, &[3]);
    old.values("large --group ahead");
    new.await_text("group show ahead", "large\t0\t");
    let output = new.drave("mirror failover m --yes");
    assert!(output.status.success() && output.err.contains("from offset 0 on is aborted"), "{output}");
    assert_eq!(new.values("t --committed"), "1");
    new.write("large", 7..8);
    assert!(new.drave("consume large --group ahead --from end --exit").ok().ends_with("7\n"));
}

#[test]
#[ignore = "slow"]
fn a_group_that_has_moved_keeps_its_offsets() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create t -p 1").ok();
    old.write("t", 0..2);
    ["moved", "reset"].iter().for_each(|group| _ = old.values(&format!("t --group {group}")));
    old.write("t", 2..4);
    new.follow(&old);
    ["moved", "reset"].iter().for_each(|group| new.await_text(&format!("group show {group}"), "t\t0\t2\t"));
    assert_eq!(new.values("t --group moved"), "2 3");
    old.drave("group seek reset --to 1 --yes").ok();
    assert!(new.drave("mirror promote m --yes").err.contains("group moved: it is in use at the target"));
    assert_eq!([new.values("t --group moved"), new.values("t --group reset")], ["", "1 2 3"]);
}

#[test]
#[ignore = "slow"]
fn deleted_records_follow_unless_the_source_has_overtaken_the_mirror() {
    let ((_source, old), cluster) = (node(), Cluster::start(3, &SMALL));
    let new = User::of(&cluster.bootstrap());
    old.drave("topic create t -p 1").ok();
    old.write("t", 0..5);
    delete_before(&old, "t", 2);
    new.follow(&old);
    new.await_copy(&old, "t");
    delete_before(&old, "t", 3);
    new.await_copy(&old, "t");
    for (end, start, expected) in [(9, 9, "3 4"), (14, 12, "3 4 12 13")] {
        new.drave("mirror pause m").ok();
        wait_until("all nodes know", || new.drave("status").out.contains("paused"));
        old.write("t", if end == 9 { 5..9 } else { 9..12 });
        old.write("t", start as usize..end);
        delete_before(&old, "t", start);
        new.drave("mirror resume m").ok();
        new.await_text("mirror show m", &format!("\t{end}\t{end}\t0\t"));
        new.await_text("status", &format!("from offset 5 to {}", start - 1));
        assert_eq!(new.values("t"), expected);
    }
    new.refused("mirror promote m --yes", "up to offset 11, which are still at the target");
    new.drave("mirror failover m --yes").ok();
    new.drave("check").ok();
}

#[test]
#[ignore = "slow"]
fn a_mirror_that_lags_behind_compaction_says_so() {
    let (source, (_destination, new)) = (Broker::start(&[("log.cleaner.backoff.ms", "100")]), node());
    let old = User::of(&source.address());
    old.drave("topic create t -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0 -c delete.retention.ms=1").ok();
    old.write("t", 0..3);
    new.follow(&old);
    new.await_copy(&old, "t");
    new.drave("mirror pause m").ok();
    [3..9, 9..15, 15..16].into_iter().for_each(|numbers| old.write("t", numbers));
    wait_until("compaction", || old.values("t") == "12 13 14 15");
    new.drave("mirror resume m").ok();
    new.await_text("status", "may lack tombstones");
    new.await_text(r"consume t --from 3 --exit --format %o=%v,", "12=12,13=13,14=14,15=15,");
}

/// Replaces the records of `t` from offset 2 on by others, in a later leader epoch.
pub fn replace_tail(source: &mut Broker, old: &User, new: &User) {
    let (data, copy) = (source.data(), source.scratch().join("copy"));
    old.write("t", 0..2);
    source.terminate();
    old.run("cp", &["-a", data.to_str().unwrap(), copy.to_str().unwrap()], "").ok();
    source.restart();
    old.write("t", 2..4);
    new.await_copy(old, "t");
    new.drave("mirror pause m").ok();
    source.terminate();
    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(copy, data)).unwrap();
    source.restart();
    source.restart();
    [20..22, 22..24].into_iter().for_each(|numbers| old.write("t", numbers));
    new.drave("mirror resume m").ok();
    new.await_text("status", "the source was truncated below offset 4");
    assert_eq!(new.values("t"), "0 1 2 3");
}

#[test]
#[ignore = "slow"]
fn another_history_at_the_source_stops_only_its_partition() {
    let ((mut source, old), (mut destination, new)) = (node(), node());
    for topic in ["recreated", "deleted", "other"] {
        old.drave(&format!("topic create {topic} -p 1")).ok();
        old.write(topic, 0..2);
    }
    old.drave("topic create t -p 1").ok();
    new.follow(&old);
    ["recreated", "deleted"].iter().for_each(|topic| new.await_copy(&old, topic));
    replace_tail(&mut source, &old, &new);
    destination.terminate();
    ["topic empty t --yes", "topic delete recreated deleted --yes", "topic create recreated -p 1"]
        .iter()
        .for_each(|it| _ = old.drave(it).ok());
    ["t", "recreated", "other"].iter().for_each(|topic| old.write(topic, 30..35));
    destination.restart();
    new.await_copy(&old, "other");
    for reason in ["was truncated", "created again", "no longer contains it"] {
        new.await_text("status", reason);
    }
    new.refused("mirror promote m --yes", "was truncated");
    assert_eq!(["t", "recreated", "deleted"].map(|topic| new.values(topic)), ["0 1 2 3", "0 1", "0 1"]);
    new.drave("topic delete t --yes").ok();
    new.await_copy(&old, "t");
}

#[test]
#[ignore = "slow"]
fn schedules_queues_and_dead_letters_wait_for_the_promotion() {
    let ((_source, old), (_destination, new)) = (node(), node());
    for command in [
        "topic create due -p 1",
        "topic create later -p 1 -c drave.schedule.target=due",
        "topic create jobs -p 1 -c drave.queue.groups=workers",
        "topic create dlq.jobs -p 1 -c errors.deadletterqueue.group.enable=true",
        "config set group workers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.jobs",
    ] {
        old.drave(command).ok();
    }
    let schedule =
        |value| old.run("drave", &["produce", "later", "--header", "drave.delay.ms=1"], value).ok();
    new.follow(&old);
    schedule("a\n");
    old.await_text("consume due --from start --exit", "a");
    new.refused("mirror promote m --topic due --yes", "still delivers");
    old.drave("topic set later drave.schedule.paused=true").ok();
    old.write("jobs", 0..2);
    old.drave("consume jobs --share workers --exit").ok();
    old.write("jobs", 2..4);
    schedule("b\n");
    new.await_text("config show topic later", "drave.schedule.paused\ttrue");
    new.drave("topic set later drave.schedule.paused=false").ok();
    new.drave("mirror promote m --topic due --topic dlq.jobs --yes").ok();
    new.await_text("config show group workers", "dlq.jobs");
    assert_eq!([new.values("due"), new.values("dlq.jobs")], ["a", ""]);
    new.drave("mirror promote m --yes").ok();
    new.await_text("consume due --from start --exit", "b");
    assert_eq!(new.values("due"), "a b");
    assert_eq!(new.drave("consume jobs --share workers --exit").ok(), "2\n3\n");
    wait_until("the queue deletes its jobs", || new.values("jobs").is_empty());
}

#[test]
#[ignore = "slow"]
fn records_that_only_one_cluster_has_removed_are_copied_again() {
    let prompt = [("log.cleaner.backoff.ms", "100"), ("log.retention.check.interval.ms", "100")];
    let ((_source, old), destination) = (node(), Broker::start(&prompt));
    let new = User::of(&destination.address());
    old.drave("topic create emptied -p 1").ok();
    old.drave("topic create compacted -p 1 -c cleanup.policy=compact").ok();
    ["emptied", "compacted"].iter().for_each(|topic| old.write(topic, 0..2));
    new.follow(&old);
    new.drave("topic set emptied retention.ms=1").ok();
    new.await_text("mirror promote m", "has deleted records that the source keeps");
    new.drave("topic delete emptied --yes").ok();
    new.await_copy(&old, "emptied");
    new.drave("mirror promote m --yes").ok();
    old.drave("topic empty emptied --yes").ok();
    new.drave("topic set compacted segment.ms=1 min.cleanable.dirty.ratio=0 delete.retention.ms=1").ok();
    new.run("drave", &["produce", "compacted", "--key", "k0", "--null", "-"], "-\n").ok();
    let has_key = |user: &User| user.values("compacted --format %k").contains("k0");
    wait_until("the tombstone is removed", || {
        new.write("compacted", 1..2);
        !has_key(&new)
    });
    let fail_back =
        |from: &User| format!("mirror create back --from-bootstrap {} --failback --yes", from.address);
    new.refused(&fail_back(&old), "other direction");
    old.drave(&fail_back(&new)).ok();
    old.await_text("mirror promote back --yes", "topics made writable: 2");
    assert_eq!((old.values("emptied"), has_key(&old)), ("0 1".into(), false));
}

#[test]
fn a_check_without_findings_prints_no_table() {
    let (_source, old) = node();
    let shown = old.drave(&format!("mirror check --from-bootstrap {} --output table", old.address)).ok();
    assert_ne!(shown.lines().count(), 1, "{shown}");
}
