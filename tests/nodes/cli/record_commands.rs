//! `consume`, `produce` and `topic copy` keep records intact, and report work that they leave undone.

use crate::fixtures::transaction_requests::Producer;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::{Output, wait_until};
use crate::support::wire::Wire;

/// Old records whose timestamps are out of order.
const EXPORT: &str = r#"{"topic":"old","partition":1,"offset":0,"timestamp":2000,"key":"","value":{"hex":"00ff"},"headers":[]}
{"topic":"old","partition":1,"offset":1,"timestamp":9000,"key":null,"value":null,"headers":[{"key":"a","value":null},{"key":"a","value":{"hex":"80"}}]}
{"topic":"old","partition":1,"offset":2,"timestamp":1000,"key":{"hex":"fe"},"value":"a\r\n","headers":[]}
{"topic":"old","partition":1,"offset":3,"timestamp":3000,"key":"k","value":"{\"a\":1.0}","headers":[]}
"#;

fn shell(user: &User, script: &str) -> Output {
    user.run("bash", &["-o", "pipefail", "-c", &format!("cd; {script}")], "")
}

#[track_caller]
fn assert_fails(output: Output, text: &str) {
    assert!(!output.status.success() && output.err.contains(text), "{output}");
}

#[test]
fn old_records_survive_imports_and_copies() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let export = |topic: &str| {
        user.drave(&format!("consume {topic} --from earliest --exit -o json")).ok().replace(topic, "old")
    };
    user.drave("topic create old -p 2 -c retention.ms=-1 -c segment.ms=7654321").ok();
    user.run("drave", &["produce", "old"], EXPORT).ok();
    assert_eq!(export("old"), EXPORT);
    user.run("drave", &["produce", "lines", "--input", "lines"], EXPORT).ok();
    assert_eq!(user.drave("consume lines --from start --exit").ok(), EXPORT);

    user.drave("topic copy old new").ok();
    assert_eq!(export("new"), EXPORT);
    assert!(user.drave("config show topic new").ok().contains("7654321"));
    user.run("drave", &["produce", "lines"], EXPORT).ok();
    user.drave("topic create tiny -c retention.bytes=1").ok();
    assert_fails(user.run("drave", &["produce", "tiny"], EXPORT), "topic set tiny retention.bytes=-1");
    for (topic, setting) in [
        ("brief", "retention.bytes=1"),
        ("keyed", "cleanup.policy=compact"),
        ("small", "max.message.bytes=70"),
    ] {
        user.drave(&format!("topic create {topic} -p 2 -c {setting}")).ok();
        let refusal = user.drave(&format!("topic copy old {topic}")).failed();
        user.drave(refusal.split("run drave ").nth(1).unwrap().split(',').next().unwrap()).ok();
        user.drave(&format!("topic copy old {topic}")).ok();
        assert_eq!(export(topic), EXPORT);
    }

    assert_eq!(user.drave("consume old --from @2000 --until @4000 -f %o").ok(), "03");
    let search = user.drave("consume old --from start --exit -f %o --field a=1");
    assert!(search.out == "3" && search.err.contains("2 records"), "{search}");
    assert_fails(user.drave("consume old --from 1700000000000"), "@1700000000000");
    let autumn = "echo '{\"value\":\"a\",\"timestamp\":1761438600000}' | drave produce old --input json; \
        TZ=CET-1CEST,M3.5.0,M10.5.0/3 drave consume old --from '2025-10-26 02:30' --exit";
    assert_eq!(shell(&user, autumn).ok(), "a\n", "a repeated hour means the first one");
}

#[test]
fn partial_work_is_reported() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create queue -c drave.queue.groups=workers -c drave.queue.max.records=2").ok();
    shell(&user, "seq -f %0500g 2000 | drave produce big").ok();
    for (script, text) in [
        ("seq 5 | drave produce queue --batch-records 1 --wait 0s", "records written: 2; continue at line 3"),
        ("(echo a; cat /dev/zero) | drave produce long", "line 2: too long"),
        ("drave consume big --from start --exit | head -1", "output was closed"),
        (
            "mkfifo in; drave produce long <in & exec 3>in; echo b >&3; drave consume long --from 1 -n 1; \
             kill -INT $!; wait $!",
            "records written: 1; continue at line 2",
        ),
        // The pipe stays full.
        (
            "mkfifo out; drave consume big --from start --exit >out & exec 3<out; read <&3; kill $!; wait $!",
            "continue with --from",
        ),
    ] {
        assert_fails(shell(&user, script), text);
    }
    shell(&user, "drave consume big --from start | head -1").ok();
    shell(&user, "drave topic copy big copy 2>&1 | true").ok();
    assert_eq!(user.drave("consume copy --from -1 --exit -f %o").ok(), "1999");
}

#[test]
fn records_that_vanish_during_a_transfer_are_reported() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    let recreate = "drave topic delete big --yes; drave topic create big";
    for (change, text) in [(recreate, "recreated"), ("drave topic empty big --yes", "were deleted")] {
        shell(&user, "seq -f %0500g 5000 | drave produce big").ok();
        let export = format!("drave consume big --from start --exit | (read; {change}; wc -l)");
        assert_fails(shell(&user, &export), text);
    }
    assert_fails(user.drave("consume big --from 5 --exit"), "below the log start offset");
    user.drave("consume big --from 0 --exit").ok();
    let input = format!("echo a; (drave consume big --from start -n 1; {recreate}) >&2");
    assert_fails(shell(&user, &format!("({input}) | drave produce big")), "recreated");
}

#[test]
fn a_running_consumer_reads_added_partitions_from_their_start() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    for (topic, group) in [("alone", ""), ("grouped", "--group readers")] {
        shell(&user, &format!("echo old | drave produce {topic}")).ok();
        let grow =
            format!("drave topic set {topic} --partitions 2; seq 2 | drave produce {topic} --partition 1");
        let script = format!("drave consume {topic} {group} --from -1 -n 3 | (read; ({grow}) >&2; cat)");
        assert_eq!(shell(&user, &script).ok().trim(), "1\n2");
    }
}

#[test]
fn a_group_reads_a_partition_that_was_added_while_it_was_stopped_and_warns_before_it_skips_an_older_one() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    shell(&user, "echo old | drave produce t; drave consume t --group g --from start --exit").ok();
    shell(&user, "drave topic set t --partitions 2; seq 2 | drave produce t --partition 1").ok();
    assert_eq!(shell(&user, "drave consume t --group g --from end --exit").ok(), "1\n2\n");
    user.drave("group seek later --topic t:0 --to end --create consumer --yes").ok();
    let output = shell(&user, "drave consume t --group later --from end --exit 2>&1").ok();
    assert!(output.contains("no committed offset for t-1: starting at its end, offset 2"), "{output}");
}

#[test]
fn selections_that_omit_records_are_explained() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    user.drave("topic create jobs -c drave.queue.groups=a,b").ok();
    shell(&user, "seq 9 | drave produce jobs; seq 9 | drave produce keyless").ok();
    for range in ["--from 1h --until 2h", "--from 4 --until 2", "--from -2 --until -4"] {
        assert_fails(user.drave(&format!("topic copy jobs unborn {range}")), "later than --until");
    }
    assert_fails(user.drave("topic copy jobs unborn --partition 7"), "does not exist");
    assert!(!user.drave("topic list").ok().contains("unborn"));
    for (command, warning) in [
        ("topic copy jobs first --group a --grep 7", "delete them uncopied"),
        ("topic copy jobs second --group a", "skipping up to 9 records"),
        ("consume jobs --from start --exit --field a>=5", "field 'a>' equal to '5'"),
    ] {
        let output = user.drave(command);
        assert!(output.status.success() && output.err.contains(warning), "{output}");
    }
    user.drave("topic set keyless cleanup.policy=compact --yes").ok();
    assert_fails(user.drave("topic copy keyless keyed"), "topic set keyed cleanup.policy=delete");
}

#[test]
fn a_copy_resumes_after_its_last_acknowledged_record() {
    let broker = Broker::start(&[]);
    let user = User::of(&broker.address());
    // Each record needs its own batch, and the third has no key.
    user.drave("topic create keyed -c cleanup.policy=compact -c max.message.bytes=400").ok();
    shell(&user, "seq -f %0150g 2 | drave produce mixed -k a; seq -f %0150g 1 | drave produce mixed").ok();
    assert_fails(user.drave("topic copy mixed keyed --force"), "records copied: 2; continue with --from 2");
}

#[test]
#[ignore = "slow"]
fn transactions_neither_hide_records_nor_count_as_records() {
    let broker = Broker::start(&[("transaction.state.log.replication.factor", "1")]);
    let user = User::of(&broker.address());
    shell(&user, "seq 2 | drave produce orders").ok();
    let mut wire = Wire::connect(&broker.address());
    let mut producer = Producer::start(&mut wire, "shop");
    assert_eq!(producer.produce(12, "orders", 0), 0);
    shell(&user, "echo 3 | drave produce orders").ok();
    let refusal = user.drave("topic copy orders copy").failed();
    assert!(refusal.contains("open transaction") && refusal.contains("--from 2"), "{refusal}");
    assert_eq!(producer.end(5, false), 0);
    wait_until("the transaction has ended", || {
        user.drave("topic copy orders copy --from 2").status.success()
    });
    assert_eq!(user.drave("consume copy --from start --exit").ok(), "1\n2\n3\n");
    assert_eq!(user.drave("consume orders --from -2 --exit --uncommitted").ok(), "value\n3\n");
    assert_eq!(user.drave("consume orders --from -2 --exit").ok(), "2\n3\n");
    assert!(user.drave("produce copy --again orders:0:2").err.contains("aborted or undecided"));

    // Offset 4 is the marker.
    shell(&user, "seq 4 6 | drave produce orders").ok();
    user.drave("group seek readers --topic orders --to 4 --yes").ok();
    assert!(user.drave("group seek readers --by 1 --yes").ok().ends_with("\t6\n"));
    assert!(user.drave("group seek readers --by=-2 --yes").ok().ends_with("\t3\n"));
    assert_fails(user.drave("group seek readers --to 20261025 --yes"), "far beyond");
}
