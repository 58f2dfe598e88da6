//! Keep-alives in place of heartbeats, on paused time.

use std::time::Duration;

use crate::common::{propose, settings};
use crate::net::Trio;
use raft::{DiskExecutor, QuorumSettings};
use tokio::time::sleep;

const HEARTBEAT: Duration = Duration::from_millis(100);
/// The simulated network delays a message by less than this.
const DELAY: Duration = Duration::from_millis(10);
/// The number of heartbeat intervals that a test watches.
const INTERVALS: usize = 30;

/// Three members with a leader, which is returned too.
async fn start(accepting: &[u64]) -> (Trio, u64) {
    let settings = QuorumSettings {
        heartbeat: HEARTBEAT,
        election_min: HEARTBEAT * 5,
        election_max: HEARTBEAT * 8,
        ..settings(DiskExecutor::Inline)
    };
    let trio = Trio::start(1, 0, settings).await;
    trio.net.accept_keep_alives(accepting);
    let leader = trio.leader(0).await;
    (trio, leader)
}

/// The number of keep-alives in the next [`INTERVALS`]. The `listeners` must hear the leader in each.
async fn count_keep_alives(trio: &Trio, listeners: &[u64]) -> usize {
    let before = trio.net.keep_alives();
    for _ in 0..INTERVALS * 10 {
        sleep(HEARTBEAT / 10).await;
        for id in listeners {
            assert!(trio.up[id].0.silence() <= HEARTBEAT + DELAY * 2, "member {id} misses the leader");
        }
    }
    trio.net.keep_alives() - before
}

#[tokio::test(start_paused = true)]
async fn keep_alives_replace_two_of_three_heartbeats() {
    let (trio, leader) = start(&[1, 2, 3]).await;
    let term = trio.up[&leader].0.status().borrow().term;
    let for_each_follower = count_keep_alives(&trio, &[1, 2, 3]).await / 2;
    assert!(for_each_follower.abs_diff(INTERVALS * 2 / 3) <= 1, "{for_each_follower}");
    propose(&trio.up[&leader].0, "within the lease").await;
    assert_eq!(trio.up[&leader].0.status().borrow().term, term);
}

#[tokio::test(start_paused = true)]
async fn all_members_get_heartbeats_unless_all_accept_keep_alives() {
    let (trio, leader) = start(&[]).await;
    trio.net.accept_keep_alives(&[leader, leader % 3 + 1]);
    assert_eq!(count_keep_alives(&trio, &[1, 2, 3]).await, 0);
}

#[tokio::test(start_paused = true)]
async fn keep_alives_end_once_a_heartbeat_gets_no_response() {
    let (trio, leader) = start(&[1, 2, 3]).await;
    let (silent, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    trio.net.cut(silent, false, true);
    assert!(count_keep_alives(&trio, &[other]).await <= 4);
    assert_eq!(count_keep_alives(&trio, &[other]).await, 0);
}
