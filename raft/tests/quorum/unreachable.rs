//! A leader that is heard but cannot be reached, on paused time.

use std::time::Duration;

use crate::net::{Trio, broker_settings};
use raft::DiskExecutor;
use tokio::time::{sleep, timeout};

const DETECTION: Duration = Duration::from_secs(7);

#[tokio::test(start_paused = true)]
async fn a_leader_is_replaced_only_if_a_majority_cannot_reach_it() {
    let trio = Trio::start(1, 0, broker_settings(DiskExecutor::Inline)).await;
    let leader = trio.leader(0).await;
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let voter = &trio.up[&first].0;
    sleep(DETECTION).await;
    let term = voter.status().borrow().term;

    trio.net.block(first, leader);
    sleep(DETECTION).await;
    assert!(voter.misses_leader() && !voter.majority_misses_leader().await);
    trio.net.heal();
    sleep(DETECTION).await;
    assert!(!voter.misses_leader());

    trio.net.block(first, leader);
    trio.net.block(second, leader);
    sleep(DETECTION).await;
    assert!(voter.misses_leader() && voter.majority_misses_leader().await);
    voter.replace_leader(term).await;
    assert_eq!(timeout(DETECTION, trio.leader(leader)).await, Ok(first));
    assert!(!trio.up[&second].0.misses_leader());

    // The former leader hears nobody, and must not disturb its successor.
    sleep(DETECTION * 5).await;
    assert_eq!(voter.status().borrow().term, term + 1);
    assert!(!trio.up[&leader].0.status().borrow().is_leader());
}
