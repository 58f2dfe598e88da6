//! The plans of transitions, and the way back from a drill.

use super::node;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::object_store::settings;
use crate::fixtures::schemas::REGISTRY;
use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::{User, documented, shell};
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::wait_until;
use crate::support::wire::Wire;

/// The commands of the manual's drill, without the program's name.
fn drill() -> Vec<String> {
    let page = include_str!("../../../docs/migrate/switching.md");
    let section = page.split_once("## Rehearse a failover").unwrap().1;
    let section = section.split("\n## ").next().unwrap();
    let commands = documented(section).filter_map(|(line, _)| line.strip_prefix("drave "));
    commands.map(|command| command.replace(" main", " m").replace(" --context standby", "")).collect()
}

#[test]
fn the_drill_of_the_manual_leaves_no_trace_and_can_be_repeated() {
    let ((_source, old), mut cluster) = (node(), Cluster::steady(3, &SMALL));
    let new = User::of(&cluster.bootstrap());
    let [verify, failover, consume, rejoin, verify_again] = &drill()[..] else { panic!("{:?}", drill()) };
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..3);
    old.values("orders --group readers");
    new.follow(&old);
    for round in [3, 7] {
        old.write("orders", round..round + 2);
        new.await_copy(&old, "orders");
        new.await_text("group show readers", "orders\t0\t3\t");
        new.drave(verify).ok();
        assert!(new.drave(failover).err.contains("the source still responds"));
        old.write("orders", round + 2..round + 4);
        new.write("orders", 50..53);
        assert!(new.drave(consume).ok().ends_with("50\n51\n52\n"));
        new.refused("mirror resume m", "drave mirror rejoin m");
        new.refused("mirror rejoin m", "Discard 3 records");
        assert_eq!(new.drave(rejoin).ok(), "orders\t1\t2\t3\n", "only the difference is copied");
        new.await_copy(&old, "orders");
        new.await_text("group show readers", "orders\t0\t3\t");
        new.drave(verify_again).ok();
    }
    cluster.node(1).restart();
    cluster.until_whole();
    new.await_text("mirror promote m --yes", "topics made writable: 1");
    assert_eq!(new.values("orders --group readers"), "3 4 5 6 7 8 9 10");
}

#[test]
#[ignore = "slow"]
fn a_rejoin_refuses_a_source_with_another_history_and_copies_deleted_topics_again() {
    let ((_source, old), (_destination, new)) = (node(), node());
    for topic in ["recreated", "deleted", "protected"] {
        old.drave(&format!("topic create {topic} -p 1")).ok();
        old.write(topic, 0..2);
    }
    new.follow(&old);
    ["recreated", "deleted", "protected"].iter().for_each(|topic| new.await_copy(&old, topic));
    new.drave("mirror failover m --yes").ok();
    ["topic delete recreated --yes", "topic create recreated -p 1"]
        .iter()
        .for_each(|it| _ = old.drave(it).ok());
    new.drave("topic delete deleted --yes").ok();
    new.drave("topic set protected drave.deletion.protection=true").ok();
    new.write("protected", 8..9);
    for reason in ["recreated: the source topic was created again", "drave.deletion.protection=false"] {
        new.refused("mirror rejoin m --yes", reason);
    }
    new.drave("mirror rejoin m --topic deleted --yes").ok();
    new.await_copy(&old, "deleted");
    assert_eq!(["recreated", "protected"].map(|topic| new.values(topic)), ["0 1", "0 1 8"]);
    old.drave(&format!(
        "mirror create back --from-bootstrap {} --topic protected --failback --yes",
        new.address
    ))
    .ok();
    new.refused("mirror rejoin m --topic protected --yes", "the source has failed back");
}

#[test]
fn a_failback_applies_neither_a_shorter_retention_nor_a_deletion_to_a_protected_topic() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create ledger -p 1 -c retention.ms=-1").ok();
    old.write("ledger", 0..2);
    new.follow(&old);
    new.await_copy(&old, "ledger");
    new.drave("mirror failover m --yes").ok();
    old.drave("topic set ledger drave.deletion.protection=true").ok();
    let failback = format!("mirror create back --from-bootstrap {} --failback --yes", new.address);

    new.drave("topic set ledger retention.ms=1d --yes").ok();
    old.refused(&failback, "shorter retention");
    shell(&new, "drave topic set ledger retention.ms=-1; drave topic empty ledger --yes");
    old.refused(&failback, "discarding records");
    assert_eq!(old.values("ledger"), "0 1");
}

#[test]
#[ignore = "slow"]
fn a_failover_lists_the_last_known_differences_also_after_a_restart() {
    let ((mut source, old), (mut destination, new)) = (node(), node());
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..2);
    new.follow(&old);
    new.await_copy(&old, "orders");
    ["topic delete orders --yes", "topic create orders -p 1"].iter().for_each(|it| _ = old.drave(it).ok());
    let verified = new.drave("mirror verify m");
    assert!(!verified.status.success() && verified.out.contains("created again"), "{verified}");
    // The pass that creates this topic compares the clusters before the next one creates the other.
    for witness in ["first", "second"] {
        old.drave(&format!("topic create {witness} -p 1")).ok();
        new.await_text("topic list", witness);
    }
    source.kill9();
    destination.restart();
    let failover = new.drave("mirror failover m --topic orders --yes");
    assert!(failover.status.success() && failover.err.contains("deleted and created again"), "{failover}");
}

#[test]
#[ignore = "slow"]
fn a_failback_includes_the_schemas_of_its_topics() {
    let registry = [&SMALL[..], &[REGISTRY]].concat();
    let [source, destination] = [(); 2].map(|()| Broker::start(&registry));
    let [old, new] = [&source, &destination].map(|broker| User::of(&broker.address()));
    let add = |user: &User, subject: &str, schema: &str| {
        let file = user.home.path().join("schema.avsc");
        std::fs::write(&file, schema).unwrap();
        user.run("drave", &["schema", "add", subject, file.to_str().unwrap()], "").ok()
    };
    old.drave("topic create orders -p 1").ok();
    add(&old, "orders-value", r#""string""#);
    new.drave(&format!("mirror create m --from-bootstrap {} --topic orders --yes", old.address)).ok();
    new.await_text("schema list", "orders-value");
    new.drave("mirror failover m --yes").ok();
    add(&new, "orders-key", r#""long""#);
    old.drave(&format!(
        "mirror create back --from-bootstrap {} --topic orders --failback --yes",
        new.address
    ))
    .ok();
    old.await_text("schema list", "orders-key");
}

#[test]
#[ignore = "slow"]
fn a_topic_that_the_source_creates_after_the_promotion_is_a_problem() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create orders -p 1").ok();
    new.follow(&old);
    new.drave("mirror promote m --yes").ok();
    old.drave("topic create refunds -p 1").ok();
    new.await_text("status", "topic refunds exists only at its source");
    assert!(!new.drave("mirror verify m").status.success());
    new.drave("mirror delete m").ok();
    wait_until("the problem ends", || new.drave("status").status.success());
}

#[test]
#[ignore = "slow"]
fn a_failback_counts_a_transaction_that_committed_only_in_the_old_cluster() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create t -p 1 -c retention.ms=-1").ok();
    old.write("t", 0..2);
    let mut wire = Wire::connect(&old.address);
    let mut producer = Producer::start(&mut wire, "x");
    assert_eq!((producer.add(3, "t"), producer.produce(9, "t", 0)), (0, 0));
    new.follow(&old);
    new.await_copy(&old, "t");
    new.drave("mirror failover m --yes").ok();
    old.write("t", 3..4);
    let failback = format!("mirror create back --from-bootstrap {} --failback", new.address);
    old.await_text(&failback, "offsets 2 to 2 contain transactions that the failover aborted");
}

#[test]
fn a_drill_discards_only_its_own_records_of_a_compacted_or_tiered_topic() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let standby = Broker::start(&[&SMALL[..], &settings(&url, "")].concat());
    let ((_source, old), new) = (node(), User::of(&standby.address()));
    shell(
        &old,
        "drave topic create compacted -p 1 -c cleanup.policy=compact; drave topic create tiered __own -p 1",
    );
    let topics = ["compacted", "tiered"];
    topics.iter().for_each(|topic| old.write(topic, 0..50));
    new.follow(&old);
    topics.iter().for_each(|topic| new.await_copy(&old, topic));
    shell(&new, "drave topic set tiered remote.storage.enable=true; drave mirror failover m --yes");
    topics.iter().for_each(|topic| new.write(topic, 0..1));
    let plan = shell(&new, "drave backup create; drave mirror rejoin m --yes 2>&1");
    assert!(!plan.contains("copied again"), "{plan}");
    topics.iter().for_each(|topic| old.write(topic, 50..52));
    topics.iter().for_each(|topic| new.await_copy(&old, topic));
    new.drave("backup create").ok();
    for topic in topics {
        new.drave(&format!("backup restore --topic {topic} --as {topic}.copy --yes")).ok();
        assert_eq!(new.records(&format!("{topic}.copy")), old.records(topic));
    }

    assert!(new.await_success("mirror verify m").contains("__own"));
    new.drave("mirror pause m").ok();
    wait_until("a backlog fails the verification", || {
        old.write("tiered", 0..2);
        let verified = new.drave("mirror verify m");
        !verified.status.success() && verified.err.contains("records have not arrived")
    });
}

#[test]
fn a_standby_registers_no_schema_before_those_of_its_source_arrive() {
    let standby = Broker::start(&[&SMALL[..], &[REGISTRY]].concat());
    let ((_source, old), new) = (node(), User::of(&standby.address()));
    new.follow(&old);
    let refused = new.run("sh", &["-c", r#"echo '"string"' | drave schema add early - --format avro"#], "");
    assert!(refused.failed().contains("exclude _schemas"));
    new.drave("mirror set m --exclude-topic _schemas --yes").ok();
    new.register("own", "string");
}
