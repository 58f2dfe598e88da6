//! Proof that all voters follow the metadata log at this moment.

use super::StatusRow;
use super::quorum::{missing_voter, newest_fetch};
use client::{ClientError, ClusterClient, DescribedQuorum, QuorumMember};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Several heartbeats of the metadata quorum.
const RESPONSE_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A voter that does not respond to the active controller from now on, or lacks its committed records. A voter that has
/// just stopped counts as silent only after seconds, in which a rolling restart would stop the next one.
pub(crate) async fn unconfirmed_voter(cluster: &mut ClusterClient) -> Result<Option<StatusRow>, ClientError> {
    let before = match cluster.quorum().await {
        // A cluster with ZooKeeper.
        Err(ClientError::Unsupported { .. }) => return Ok(None),
        quorum => quorum?,
    };
    let deadline = Instant::now() + RESPONSE_TIME;
    loop {
        let problem = first_unconfirmed(&before, &cluster.quorum().await?);
        if problem.is_none() || Instant::now() >= deadline {
            return Ok(problem);
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn first_unconfirmed(before: &DescribedQuorum, now: &DescribedQuorum) -> Option<StatusRow> {
    let begun = newest_fetch(before);
    let problem = |voter: &QuorumMember| {
        let (node, missing) = (voter.node, missing_voter(voter.node, ""));
        if voter.last_fetch < begun {
            return Some(missing);
        }
        let problem = format!("controller {node} has not caught up with the metadata log");
        (voter.log_end < before.high_watermark).then_some(StatusRow { problem, ..missing })
    };
    now.voters.iter().filter(|voter| voter.node != now.leader).find_map(problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each voter has its last fetch and its log end. The first one leads.
    fn quorum(voters: [(i64, i64); 2]) -> DescribedQuorum {
        let voters = (1..).zip(voters).map(|(node, (last_fetch, log_end))| QuorumMember {
            node,
            directory: Default::default(),
            log_end,
            last_fetch,
            last_caught_up: -1,
            endpoints: vec![],
        });
        DescribedQuorum {
            leader: 1,
            epoch: 1,
            high_watermark: 7,
            voters: voters.collect(),
            observers: vec![],
        }
    }

    #[test]
    fn a_voter_must_respond_after_the_check_has_begun_and_have_the_committed_records() {
        let before = quorum([(5_000, 7), (4_900, 7)]);
        for (follower, expected) in [
            ((4_900, 7), Some("controller 2 is not responding")),
            ((5_100, 6), Some("controller 2 has not caught up with the metadata log")),
            ((5_100, 7), None),
        ] {
            let found = first_unconfirmed(&before, &quorum([(5_200, 9), follower]));
            assert_eq!(found.map(|row| row.problem).as_deref(), expected);
        }
        let without_times = quorum([(-1, 7); 2]);
        assert_eq!(first_unconfirmed(&without_times, &without_times), None);
    }
}
