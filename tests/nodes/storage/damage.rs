//! Damaged files are never served, and are repaired from other replicas.

mod files;
mod ledger;
mod random;

use crate::fixtures::releases::{has_queues, releases};
use crate::fixtures::user::User;
use crate::support::broker::this_build;
use crate::support::cluster::{BOTH, Cluster};
use crate::support::process::wait_until;
use kafka_protocol::ResponseError;
use ledger::{Client, Ledger, RECORDS_PER_BATCH};
use std::path::{Path, PathBuf};
use storage::batch::RawBatch;

const TOPIC: &str = "ledger";
const NODES: [i32; 3] = [1, 2, 3];
/// Enough for two sealed segments.
const BATCHES: usize = 300;
/// Base offset of a batch in the second segment.
const DAMAGED: i64 = 173 * RECORDS_PER_BATCH;
const AFTER_DAMAGE: i64 = DAMAGED + RECORDS_PER_BATCH;
const DETECTED: &str = "a segment is damaged";
const REPAIRED: &str = "repaired a segment";

#[test]
fn damage_of_the_only_replica_is_an_error_until_the_loss_is_accepted() {
    let mut cluster = Cluster::start(1, &[("drave.scrub.enable", "false")]);
    let address = cluster.bootstrap();
    let user = User::of(&address);
    let ledger = Ledger::create(&mut cluster, TOPIC, &[1]);
    ledger.append(BATCHES);
    assert!(cluster.node(1).terminate().success());
    files::damage_record(&ledger.dir(cluster.node(1)), DAMAGED);
    cluster.node(1).restart();

    let only_the_damaged_batch_fails = || {
        ledger.append(1);
        ledger.read(0..DAMAGED);
        let fetched = Client::of_leader(&address).fetch(TOPIC, DAMAGED);
        assert_eq!(fetched.err(), Some(ResponseError::KafkaStorageError));
        ledger.read(AFTER_DAMAGE..ledger.end());
    };
    only_the_damaged_batch_fails();
    await_loss_in_status(&user);
    restart_with(&mut cluster, this_build());
    await_loss_in_status(&user);
    only_the_damaged_batch_fails();

    user.drave("partition accept-loss ledger 0 --yes").ok();
    let consumers_go_on = || {
        let mut client = Client::of_leader(&address);
        wait_until("the lost offsets are skipped", || {
            let next = client.fetch(TOPIC, DAMAGED).ok().and_then(|bytes| RawBatch::first(&bytes).ok());
            next.is_some_and(|batch| batch.header.base_offset == AFTER_DAMAGE)
        });
        let kept = (0..DAMAGED).chain(AFTER_DAMAGE..ledger.end());
        let expected: String = kept.map(|offset| format!("{offset},")).collect();
        assert_eq!(user.drave("consume ledger --from start --exit --format %o,").ok(), expected);
        user.drave("check").ok();
        wait_until("the status has no problem", || user.drave("status").status.success());
    };
    consumers_go_on();
    restart_with(&mut cluster, this_build());
    consumers_go_on();
}

#[test]
fn the_scrubber_repairs_a_follower_that_nobody_reads() {
    let mut cluster = Cluster::steady(3, &[("drave.scrub.interval.ms", "1000")]);
    let ledger = Ledger::create(&mut cluster, TOPIC, &NODES);
    ledger.append(BATCHES);
    let follower = leader(&cluster) % 3 + 1;
    let follower = cluster.node(follower);
    ledger.await_stored(follower);
    files::damage_record(&ledger.dir(follower), DAMAGED);

    follower.await_log(REPAIRED);
    ledger.await_stored(follower);
    assert_eq!(follower.log().matches(DETECTED).count(), 1);
}

#[test]
#[ignore = "needs earlier releases"]
fn segments_that_a_release_without_repair_deletes_or_adds_are_no_damage() {
    let released = release_without_repair();
    let mut cluster = Cluster::running(&released, &[BOTH], &[("log.retention.check.interval.ms", "100")]);
    let user = User::of(&cluster.bootstrap());
    let ledger = Ledger::create(&mut cluster, TOPIC, &[1]);
    // Release 0.8.0 writes a segment list, and still allows the downgrade.
    for program in [releases().remove(7), released] {
        restart_with(&mut cluster, &program);
        ledger.append(BATCHES);
    }
    let dir = ledger.dir(cluster.node(1));
    let log_start = || files::base_offset(&files::ending_in(&dir, ".log")[0]);
    user.drave("topic set ledger retention.bytes=3MiB").ok();
    wait_until("retention deletes a segment", || log_start() > 0);

    restart_with(&mut cluster, this_build());
    ledger.read(log_start()..ledger.end());
    user.drave("check").ok();
    assert!(cluster.node(1).terminate().success());
    assert!(!cluster.node(1).log().contains("damaged"));
}

/// The last release that neither verifies nor repairs logs.
fn release_without_repair() -> PathBuf {
    releases().into_iter().find(|released| has_queues(released)).expect("a release with queues")
}

/// Stops node 1 cleanly, and starts it with `program`.
fn restart_with(cluster: &mut Cluster, program: &Path) {
    let node = cluster.node(1);
    assert!(node.terminate().success());
    node.install(program);
    node.restart();
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.until(1, TOPIC, "the topic", |seen| Some(seen.topics.first()?.partitions.first()?.leader_id.0))
}

#[track_caller]
fn await_loss_in_status(user: &User) {
    let expected = [TOPIC.to_owned(), DAMAGED.to_string(), "accept-loss".to_owned()];
    wait_until("the status names the offsets and the remedy", || {
        let shown = user.drave("status");
        !shown.status.success() && expected.iter().all(|text| shown.out.contains(text.as_str()))
    });
}
