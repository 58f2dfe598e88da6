//! `produce`, `consume`, `topic copy` and `import` lose, repeat and reorder nothing while leaders stop.

use crate::fixtures::user::{User, shell};
use crate::support::broker::Broker;
use crate::support::cluster::Cluster;
use crate::support::process::{Running, wait_until};

const LINES: &str = "seq -w 200000 | sed -E 's/.*(..)$/\\1:&/'";

/// The values in their order, by partition.
fn content(user: &User, topic: &str) -> String {
    shell(
        user,
        &format!("drave consume {topic} --from start --exit -f '%p %v\\n' | sort -s -n -k 1,1 | cksum"),
    )
}

#[test]
#[ignore = "slow"]
fn transfers_outlast_the_death_of_a_leader() {
    let mut source = Broker::start(&[]);
    let owner = User::of(&source.address());
    owner.drave("topic create imported -p 6").ok();
    shell(&owner, &format!("{LINES} | drave produce imported -s : --batch-records 20"));
    let expected = content(&owner, "imported");
    assert!(source.terminate().success());

    let mut cluster = Cluster::start(3, &[("leader.imbalance.check.interval.seconds", "1")]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create produced copied imported -p 6 -c retention.ms=-1").ok();
    for (victim, topic, script) in [
        (1, "produced", format!("{LINES} | drave produce produced -s : --batch-records 20")),
        (2, "copied", "drave topic copy produced copied".into()),
        (3, "imported", format!("drave import {} --yes", source.data().display())),
    ] {
        let mut command = user.command("sh", &["-c", &format!("{script} && echo succeeded")]);
        let mut transfer = Running::start(&mut command, &user.home.path().join(topic));
        user.drave(&format!("consume {topic} --from start -n 1")).ok();
        cluster.node(victim).kill9();
        wait_until("the transfer ends", || transfer.ended());
        assert!(transfer.said().contains("succeeded"), "{}", transfer.said());
        cluster.node(victim).restart();
        cluster.until_whole();
        assert_eq!(content(&user, topic), expected, "{topic}");
    }
}

#[test]
#[ignore = "slow"]
fn a_consumer_reads_the_leaders_in_turn_and_outlasts_a_rolling_restart() {
    let mut cluster = Cluster::start(3, &[]);
    let user = User::of(&cluster.bootstrap());
    user.drave("topic create orders -p 3").ok();
    let produce = |text: &str| {
        shell(&user, &format!("for p in 0 1 2; do echo {text} | drave produce orders -p $p; done"))
    };
    produce("first");
    let order = || user.drave("consume orders --from start --exit -f %p").ok();
    assert_eq!([order(), order(), order()], [order(), order(), order()]);

    let mut command = user.command("drave", &["consume", "orders", "--from", "start"]);
    let consumer = Running::start(&mut command, &user.home.path().join("consumer"));
    for node in 1..=3 {
        wait_until("the consumer has all records", || consumer.said().lines().count() == 3 * node as usize);
        assert!(cluster.node(node).terminate().success());
        cluster.node(node).restart();
        cluster.until_whole();
        produce("later");
    }
    wait_until("the consumer has the last records", || consumer.said().matches("later").count() == 9);
}
