//! Transactions, tombstones and schema ids that equal end offsets do not reveal.

use super::node;
use crate::fixtures::balancer::fill;
use crate::fixtures::mirrors::{SMALL, delete_before};
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::wait_until;
use crate::support::wire::Wire;
use storage::batch::BatchHeader;
use transport::messages::MetadataRequest;

const EAGER: &str = "cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0";

fn node_with(setting: (&str, &str)) -> (Broker, User) {
    let broker = Broker::start(&[&SMALL[..], &[setting]].concat());
    let user = User::of(&broker.address());
    (broker, user)
}

/// The first offset of the only topic that has a batch, even one that no consumer sees.
fn first_batch(user: &User) -> i64 {
    let mut wire = Wire::connect(&user.address);
    let topics = wire.call(12, &MetadataRequest::default().with_topics(None)).topics;
    let id = topics.iter().find(|topic| !topic.is_internal).unwrap().topic_id;
    BatchHeader::parse(&wire.fetch(id, 0, 0).unwrap()).unwrap().base_offset
}

#[test]
#[ignore = "slow"]
fn a_later_commit_does_not_reveal_a_record_whose_abort_marker_is_gone() {
    let ((_source, old), (mut destination, new)) = (node_with(("log.cleaner.backoff.ms", "100")), node());
    old.drave("topic create t -p 1").ok();
    let mut wire = Wire::connect(&old.address);
    let mut producer = Producer::start(&mut wire, "x");
    assert_eq!((producer.add(3, "t"), producer.produce(9, "t", 0)), (0, 0));
    new.follow(&old);
    new.await_copy(&old, "t");
    destination.kill9();
    assert_eq!(producer.end(3, false), 0);
    wait_until("the next transaction", || producer.add(3, "t") == 0);
    // Compaction keeps the headers of a producer's last five batches, and with them their markers.
    (1..=5).for_each(|sequence| assert_eq!(producer.produce(9, "t", sequence), 0));
    assert_eq!(producer.end(3, true), 0);
    old.drave(&format!("topic set t {EAGER} delete.retention.ms=1")).ok();
    wait_until("the marker is removed", || {
        old.write("t", 1..2);
        first_batch(&old) >= 2
    });
    destination.restart();
    new.await_text("consume t --from start --exit --committed", "1");
    new.drave("mirror failover m --yes").ok();
    assert!(!new.values("t --committed").contains("value"));
}

#[test]
#[ignore = "slow"]
fn the_first_copy_of_a_compacted_topic_is_complete() {
    let ((_source, old), (_destination, new)) = (node_with(("log.cleaner.backoff.ms", "100")), node());
    old.drave("topic create t -p 1").ok();
    old.drave(&format!("topic set t {EAGER}")).ok();
    [0..3, 3..5, 6..7, 9..10].into_iter().for_each(|numbers| old.write("t", numbers));
    wait_until("compaction", || old.values("t") == "2 4 6 9");
    new.follow(&old);
    new.await_copy(&old, "t");
    new.drave("mirror verify m --deep").ok();
    new.drave("mirror promote m --yes").ok();
}

#[test]
#[ignore = "slow"]
fn a_failback_fences_the_transactions_of_its_topics() {
    let ((_source, old), (_destination, new)) = (node(), node());
    ["t", "other"].iter().for_each(|topic| _ = old.drave(&format!("topic create {topic} -p 1")).ok());
    let mut wires = [(); 2].map(|()| Wire::connect(&old.address));
    let [first, second] = &mut wires;
    let (mut fenced, mut spared) = (Producer::start(first, "x"), Producer::start(second, "y"));
    assert_eq!((fenced.add(3, "t"), fenced.produce(9, "t", 0)), (0, 0));
    assert_eq!((spared.add(3, "other"), spared.produce(9, "other", 0)), (0, 0));
    new.drave(&format!("mirror create m --from-bootstrap {} --topic t --yes", old.address)).ok();
    new.await_copy(&old, "t");
    new.drave("mirror failover m --yes").ok();
    old.drave(&format!("mirror create back --from-bootstrap {} --topic t --failback --yes", new.address))
        .ok();
    assert_eq!((fenced.end(3, true), spared.end(3, true)), (90, 0), "PRODUCER_FENCED");
    new.write("t", 1..2);
    old.await_text("consume t --from start --exit --committed", "1");
    assert_eq!(old.values("t --committed"), "1");
}

#[test]
#[ignore = "slow"]
fn a_deep_verification_reads_the_partitions_of_all_brokers() {
    let ((_source, old), mut cluster) = (node(), Cluster::start(3, &SMALL));
    let new = User::of(&cluster.bootstrap());
    fill(&old, "large", 1, &[6, 1, 0]);
    old.drave("topic create t -p 1").ok();
    let mut wire = Wire::connect(&old.address);
    let mut producer = Producer::start(&mut wire, "x");
    assert_eq!((producer.add(3, "t"), producer.produce(9, "t", 0), producer.end(3, false)), (0, 0, 0));
    old.write("t", 0..2);
    new.follow(&old);
    new.await_copy(&old, "t");
    new.await_text("mirror show m", "large\t0\t");
    delete_before(&old, "large", 1);
    for id in 1..=3 {
        let user = User::of(&cluster.node(id).address());
        assert!(user.drave("mirror verify m --deep").err.contains("no mismatch, including the records"));
    }
}

#[test]
#[ignore = "slow"]
fn schema_ids_are_compared_if_their_topic_is_not_mirrored() {
    let ((_source, old), (_destination, new)) = (node_with(REGISTRY), node_with(REGISTRY));
    let add = |user: &User, subject: &str, schema: &str| {
        user.run("drave", &["schema", "add", subject, "-", "--format", "avro"], schema).ok()
    };
    old.drave("topic create t -p 1").ok();
    [&old, &new].iter().for_each(|user| _ = add(user, "same", r#""int""#));
    new.drave(&format!("mirror create m --from-bootstrap {} --topic t --yes", old.address)).ok();
    new.await_success("mirror verify m");
    add(&old, "price", r#""long""#);
    assert!(new.drave("mirror verify m").out.contains("exist only at the source (2)"));
    add(&new, "age", r#""string""#);
    assert!(
        new.drave("mirror verify m").out.contains("name other schemas at the target than at the source (2)")
    );
}

#[test]
#[ignore = "slow"]
fn a_deep_verification_names_the_offsets_of_other_records() {
    let ((mut source, old), (_destination, new)) = (node(), node());
    old.drave("topic create t -p 1").ok();
    new.follow(&old);
    super::traps::replace_tail(&mut source, &old, &new);
    let output = new.drave("mirror verify m --deep");
    assert!(output.out.contains("records have other values at the target: 2 from offset 2 to 3"), "{output}");
}
