//! A batch above the fetch limit of its partition arrives long before the backlogs of the other partitions end.

use crate::fixtures::user::User;
use crate::support::broker::Broker;
use crate::support::process::wait_until;
use crate::support::wire::{Wire, batch_of};

const BACKLOG: usize = 40;

/// Partition 1 of `files` has one batch above `limit`. Its neighbours have `BACKLOG` batches, two per fetch.
fn source(limit: usize) -> (Broker, User) {
    let broker = Broker::start(&[("message.max.bytes", "5000000")]);
    let mut wire = Wire::connect(&broker.address());
    wire.create_topic("files", 3);
    wire.produce("files", 1, batch_of(&vec![0; limit + 1])).unwrap();
    let small = batch_of(&vec![0; limit * 2 / 5]);
    for partition in [0, 2].repeat(BACKLOG) {
        wire.produce("files", partition, small.clone()).unwrap();
    }
    let user = User::of(&broker.address());
    (broker, user)
}

#[test]
fn the_consume_command_reads_a_large_batch_between_busy_partitions() {
    let (_broker, user) = source(1 << 20);
    let partitions = user.drave("consume files --from start --count 10 --format %p").ok().to_owned();
    assert!(partitions.contains('1'), "{partitions}");
}

/// The throttle limits each fetch to 16 KiB, and each partition to half of that.
#[test]
fn a_mirror_copies_a_large_batch_between_busy_partitions() {
    let ((_source, from), standby) = (source(8 << 10), Broker::start(&[]));
    let user = User::of(&standby.address());
    user.drave(&format!("mirror create m --from-bootstrap {} --throttle 16KiB --yes", from.address)).ok();
    let copied = || user.drave("consume files --from start --exit --format %p").out;
    wait_until("the large batch is copied", || copied().contains('1'));
    assert!(copied().matches('0').count() < BACKLOG);
}
