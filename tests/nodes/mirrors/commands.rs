//! The output, prompts and exit statuses of `drave mirror`.

use super::node;
use crate::fixtures::user::shell;
use serde_json::Value;

#[test]
fn verify_fails_for_a_mismatch_and_for_the_lag_of_only_a_paused_mirror() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..3);
    new.follow(&old);
    new.await_copy(&old, "orders");
    new.drave("mirror pause m").ok();
    old.write("orders", 3..5);
    new.refused("mirror verify m", "2 records have not arrived");
    shell(&new, "drave mirror set m --throttle 1KiB --yes; drave mirror resume m");
    // The copy would take an hour. Large batches would arrive sooner, because a throttle waits at most 10 s after each.
    shell(&old, "head -c 3000000 /dev/urandom | base64 -w 4000 | drave produce orders --batch-records 1");
    let behind = new.drave("mirror verify m --deep");
    assert!(behind.status.success() && behind.err.contains("including the records"), "{behind}");
    assert!(behind.out.lines().any(|row| row.starts_with("lag\t") && row.contains("orders")), "{behind}");
    new.drave("topic set orders max.message.bytes=5000").ok();
    let differing = new.drave("mirror verify m -o json");
    let worst: Value = serde_json::from_str(differing.out.lines().next().unwrap()).unwrap();
    assert_eq!([&worst["status"], &worst["kind"]], ["mismatch", "topic setting"]);
    assert_eq!(differing.status.code(), Some(1), "{differing}");
}

#[test]
fn the_transitions_of_a_drill_print_only_their_released_rows() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..3);
    new.drave(&format!("mirror create m --from-bootstrap {} -y", old.address)).ok();
    new.await_copy(&old, "orders");
    new.drave("topic set orders max.message.bytes=5000").ok();
    let failover = new.drave("mirror failover m -y");
    for text in ["max.message.bytes", "drave mirror rejoin m", "--failback"] {
        assert!(failover.err.contains(text), "{text}: {failover}");
    }
    let rows = failover.ok();
    assert!(rows.starts_with("orders\t0\t3\t") && rows.split(['\t', '\n']).count() == 6, "{rows}");
    new.write("orders", 50..52);
    new.refused("mirror rejoin m", "Discard 2 records");
    assert_eq!(new.drave("mirror rejoin m -y").ok(), "orders\t1\t0\t2\n");
}

#[test]
fn the_second_failback_of_a_round_trip_does_not_list_the_pause_of_a_schedule() {
    let ((_old, old), (_new, new)) = (node(), node());
    old.drave("topic create due").ok();
    old.drave("topic create later -c drave.schedule.target=due").ok();
    new.follow(&old);
    new.drave("mirror failover m --yes").ok();
    old.drave(&format!("mirror create back --from-bootstrap {} --failback --yes", new.address)).ok();
    new.drave("topic set later drave.schedule.paused=true").ok();
    old.await_success("mirror promote back --yes");
    old.drave("topic set later drave.schedule.paused=false").ok();
    let plan = new.drave(&format!("mirror create m --from-bootstrap {} --failback --yes", old.address));
    assert!(plan.status.success() && !plan.to_string().contains("drave.schedule.paused"), "{plan}");
}

#[test]
fn a_confirmed_promotion_does_not_repeat_the_table_of_its_plan() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create orders -p 1").ok();
    old.write("orders", 0..3);
    new.follow(&old);
    new.await_copy(&old, "orders");
    let said = new.terminal("drave mirror promote m").finish("y\n").ok();
    assert!(said.matches("KNOWN MISSING").count() == 1 && said.contains("made writable: 1"), "{said}");
}

#[test]
fn a_new_selection_is_planned_and_confirmed_only_on_a_terminal() {
    let ((_source, old), (_destination, new)) = (node(), node());
    old.drave("topic create orders cards logs").ok();
    new.drave(&format!("mirror create m --from-bootstrap {} --exclude-topic cards -y", old.address)).ok();
    let declined = new.terminal("drave mirror set m --exclude-topic logs").finish("n\n");
    assert!(declined.out.contains("cards") && declined.out.contains("nothing was changed"), "{declined}");
    new.drave("mirror set m --add --exclude-topic logs --exclude-topic cards --topic orders").ok();
    assert!(new.drave("mirror show m -o table").ok().contains("topics: all except cards logs;"));
    let replaced = new.drave("mirror set m --exclude-topic logs");
    assert!(replaced.status.success() && replaced.err.contains("cards"), "{replaced}");
}
