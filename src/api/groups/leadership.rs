//! Proof that this broker still coordinates a group, for offsets that it returns without an append.
//!
//! A coordinator that is cut off does not know its successor. Its appends are never committed, but the offsets that it
//! has loaded are outdated, and a consumer that starts there reads records twice. So one of these has to respond after
//! the offsets were read:
//!
//! - the controller, with the newest metadata, or
//! - every replica that may be elected, as a follower. Without a controller, consumers can still start. This takes one
//!   round trip if all of them have replication streams.

use crate::api::context::BrokerContext;
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::{ErrorCode, LeaderEpoch, Mono, TopicPartition};
use futures_util::future::join_all;
use host::metadata_wait::catch_up;
use metadata::controller::OFFSETS_TOPIC;
use replication::partition::replica::Replica;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// Longest wait for the proof. Idle followers fetch every `replica.fetch.wait.max.ms`, and three fetches are necessary.
const PROOF_TIMEOUT: Duration = Duration::from_secs(4);
/// The fetches of a follower that may be under way: one, and another on a connection that it has given up.
const FETCHES_IN_FLIGHT: usize = 2;
/// Time before fetches count. If this process was suspended, it also reads the fetches that have arrived meanwhile:
/// their senders may have been elected since.
const CONTROLLER_TIME: Duration = Duration::from_millis(500);
/// Between two looks at the replica, and before the first retry at the controller.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `read` on the coordinator. NOT_COORDINATOR if another broker may have coordinated the group by then.
pub(super) async fn read_as_coordinator<T>(
    node: &BrokerContext,
    group: &str,
    read: impl Future<Output = Result<T, ErrorCode>>,
) -> Result<T, ErrorCode> {
    let partition = led_partition(node, group);
    let result = read.await?;
    match partition {
        Some((replica, epoch)) if still_leads(node, &replica, epoch).await => Ok(result),
        _ => Err(ErrorCode::NotCoordinator),
    }
}

fn led_partition(node: &BrokerContext, group: &str) -> Option<(Arc<Replica>, LeaderEpoch)> {
    let topic = node.metadata.image().topics.by_name(OFFSETS_TOPIC)?.id;
    let partition = node.services.groups.partition_of(group);
    let replica = node.replicas.get(TopicPartition { topic, partition }).ok()?;
    let epoch = replica.published_offsets().leader_epoch;
    Some((replica, epoch))
}

async fn still_leads(node: &BrokerContext, replica: &Replica, epoch: LeaderEpoch) -> bool {
    let has_proof = tokio::select! {
        biased;
        () = followed(node.clock, || replica.oldest_candidate_fetch()) => true,
        () = resigned(replica, epoch) => false,
        () = acknowledged(node.clock, replica) => true,
        () = reconciled(node) => true,
        () = sleep(PROOF_TIMEOUT) => false,
    };
    has_proof && replica.check_leader(epoch).is_ok()
}

/// Returns once this broker has resigned, for example because it stops. Its clients must not wait for a proof then.
async fn resigned(replica: &Replica, epoch: LeaderEpoch) {
    while replica.check_leader(epoch).is_ok() {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns once every replica that may be elected has acknowledged a frame that was sent after this call.
async fn acknowledged(clock: Clock, replica: &Replica) {
    let Some(streams) = replica.candidate_streams() else { return std::future::pending().await };
    join_all(streams.iter().map(|stream| stream.prove(clock))).await;
}

/// Returns once every replica that may be elected has sent a fetch after this call. The first ones that arrive may have
/// been under way, but a follower sends no more than [`FETCHES_IN_FLIGHT`] before it gets a response. `last_fetch`
/// returns when the other replicas that may be elected had all sent a fetch, and `None` without such replicas.
async fn followed(clock: Clock, last_fetch: impl Fn() -> Option<Mono>) {
    if last_fetch().is_none() {
        return;
    }
    sleep(CONTROLLER_TIME).await;
    for _ in 0..=FETCHES_IN_FLIGHT {
        let since = clock.mono();
        while last_fetch().is_some_and(|fetched| fetched <= since) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns once this broker has the roles that the controller had assigned before this call.
async fn reconciled(node: &BrokerContext) {
    let called = node.clock.mono();
    let clock = node.clock;
    let refresh = || node.leader_proof.refresh_since(called, || clock.mono(), catch_up(&node.metadata));
    // The controller may be replaced meanwhile.
    let backoff = RetryBackoff::new(POLL_INTERVAL);
    while refresh().await.is_err() {
        backoff.wait().await;
    }
    node.replicas.roles_assigned(node.metadata.image().applied.index).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::pin::pin;
    use tokio::time::timeout;

    /// The follower may have sent them before it was elected.
    #[tokio::test(start_paused = true)]
    async fn fetches_that_were_under_way_are_no_proof() {
        let clock = Clock::start();
        let last_fetch = Cell::new(clock.mono());
        let mut proof = pin!(followed(clock, || Some(last_fetch.get())));
        for _ in 0..=FETCHES_IN_FLIGHT {
            assert!(timeout(Duration::from_secs(1), &mut proof).await.is_err());
            last_fetch.set(clock.mono());
        }
        proof.await;
    }
}
