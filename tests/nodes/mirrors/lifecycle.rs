//! Promotion, failover and failback.

use super::node;
use crate::fixtures::balancer::fill;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::cluster::Cluster;
use crate::support::process::Running;

#[test]
fn a_promoted_cluster_continues_where_the_source_has_stopped() {
    let ((_source, old), cluster) = (node(), Cluster::steady(3, &SMALL));
    let new = User::of(&cluster.bootstrap());
    old.drave("topic create orders -p 1 -c retention.ms=1234567890").ok();
    old.write("orders", 0..3);
    old.drave("topic empty orders --yes").ok();
    old.write("orders", 3..6);
    old.values("orders --group readers");
    new.refused(&format!("mirror create m --from-bootstrap {}", old.address), "--yes");
    new.follow(&old);
    new.await_copy(&old, "orders");
    new.await_text("topic show orders -o json", "mirror_source");
    assert!(new.run("drave", &["produce", "orders"], "a\n").failed().contains("read-only mirror"));
    for command in ["topic empty orders --yes", "topic set orders --partitions 5", "mirror delete m"] {
        new.refused(command, "read-only");
    }
    old.drave("topic set orders --partitions 2").ok();
    old.drave("topic set orders segment.ms=987654321").ok();
    old.drave("topic create later -p 1").ok();
    old.write("orders", 6..8);
    old.drave("config set group workers share.auto.offset.reset=earliest").ok();
    old.drave("consume orders --share workers --exit").ok();
    new.drave("mirror promote m --yes").ok();
    assert_eq!(new.drave("topic list").ok(), "later\t1\t3\norders\t2\t3\n");
    ["1234567890", "987654321"].iter().for_each(|value| new.await_text("config show topic orders", value));
    new.write("orders", 8..9);
    assert_eq!(new.values(r"orders --group readers --format %o=%v\n"), "6=6 7=7 8=8");
    assert_eq!(new.drave("consume orders --share workers --exit").ok(), "8\n");
    old.write("orders", 0..2);
    new.await_text("status", "its source contains 2 later records");
    new.drave("mirror delete m").ok();
    new.wait_for("status");
}

#[test]
#[ignore = "slow"]
fn a_promotion_waits_for_producers_members_and_the_throttle() {
    let ((_source, old), (_destination, new)) = (node(), node());
    ["busy", "read", "idle", "skipped"]
        .iter()
        .for_each(|topic| _ = old.drave(&format!("topic create {topic}")).ok());
    new.drave("topic create skipped").ok();
    let create = format!("mirror create m --from-bootstrap {} --yes", old.address);
    new.refused(&create, "skipped: it exists at the target");
    old.refused(&create, "this cluster");
    new.drave(&format!("{create} --exclude-topic skip.*")).ok();
    let start =
        |line: &str| Running::start(&mut old.command("sh", &["-c", line]), &old.home.path().join("log"));
    let producer = start("while echo a | drave produce busy; do :; done");
    let mut member = start("exec drave consume read --group readers");
    old.await_text("group list", "Stable");
    new.refused("mirror promote m --topic busy --yes", "still growing");
    new.refused("mirror promote m --topic read --yes", "readers: it has members");
    new.drave("mirror promote m --topic idle --yes").ok();
    new.write("idle", 0..1);
    drop(producer);
    member.terminate();
    new.drave("mirror set m --throttle 10KiB").ok();
    fill(&old, "large", 1, &[3]);
    new.refused("mirror promote m --yes", "have yet to arrive");
    new.drave("mirror set m --throttle none").ok();
    new.await_copy(&old, "large");
    new.drave("mirror promote m --yes").ok();
}

#[test]
#[ignore = "slow"]
fn a_promotion_waits_for_members_here_that_would_miss_their_final_offsets() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create late -p 1").ok();
    new.drave("topic create early -p 1").ok();
    let mut command = new.command("drave", &["consume", "early", "--group", "app"]);
    let mut member = Running::start(&mut command, &new.home.path().join("log"));
    new.await_text("group list", "Stable");
    old.write("late", 0..2);
    old.values("late --group app");
    new.follow(&old);
    new.await_copy(&old, "late");
    new.refused("mirror promote m", "app: it is in use at the target");
    new.refused("mirror promote m --yes", "stop its members there");
    member.terminate();
    new.drave("mirror promote m --yes").ok();
    assert_eq!(new.values("late --group app"), "");
}

#[test]
fn a_failback_discards_only_the_confirmed_records_also_on_a_stopped_node() {
    let (mut cluster, (_standby, new)) = (Cluster::steady(3, &SMALL), node());
    let old = User::of(&cluster.bootstrap());
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..5);
    new.follow(&old);
    new.await_copy(&old, "orders");
    new.drave("mirror pause m").ok();
    old.write("orders", 5..9);
    ["readers", "replaying"].iter().for_each(|group| _ = old.values(&format!("orders --group {group}")));
    (1..=3).for_each(|id| cluster.node(id).kill9());
    new.refused("mirror promote m --yes", "drave mirror failover");
    assert!(new.drave("mirror failover m --yes").ok().starts_with("orders\t0\t5\t"));
    new.write("orders", 50..52);
    new.values("orders --group replaying --count 2");
    cluster.begin();
    cluster.until_whole();
    cluster.node(3).terminate();
    let create = format!("mirror create back --from-bootstrap {}", new.address);
    old.refused(&format!("{create} --yes"), "--failback");
    old.refused(&format!("{create} --failback"), "Discard 4 records");
    assert_eq!(old.drave(&format!("{create} --failback --yes")).ok(), "orders\t1\t2\t4\n");
    let shown = old.drave("mirror show back");
    assert!(!shown.to_string().contains("another topic with that name"), "{shown}");
    old.await_copy(&new, "orders");
    old.drave("mirror promote back --yes").ok();
    cluster.node(3).restart();
    cluster.until_whole();
    old.drave("partition move orders 0 --to 3,1,2").ok();
    assert_eq!(old.values("orders --group readers"), "50 51");
    assert_eq!(old.values("orders --group replaying"), "2 3 4 50 51");
    old.wait_for("status");
}
