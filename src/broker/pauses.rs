//! Tells `drave status` that this process keeps standing still. Its timeout grows with its pauses, so it keeps its
//! partitions.

use crate::api::BrokerContext;
use common::problems::Problem;
use common::types::BrokerId;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// How long a pause counts.
const MEMORY: Duration = Duration::from_secs(60);
/// Fewer pauses, or less time in them, are no pattern.
const MIN_PAUSES: usize = 3;
const MIN_TOTAL: Duration = Duration::from_secs(3);

/// The ends and lengths of the recent pauses, oldest first.
#[derive(Debug, Default)]
pub struct Pauses(Mutex<VecDeque<(Instant, Duration)>>);

impl Pauses {
    /// Registers the check for the problem.
    pub fn of(node: &BrokerContext) -> Arc<Pauses> {
        let (id, pauses) = (node.id, Arc::<Pauses>::default());
        let noted = pauses.clone();
        node.problems.register("pauses", Box::new(move || Vec::from_iter(noted.problem(id))));
        pauses
    }

    /// A pause has just ended.
    pub fn note(&self, length: Duration) {
        let mut pauses = self.0.lock();
        pauses.retain(|(end, _)| end.elapsed() < MEMORY);
        pauses.push_back((Instant::now(), length));
    }

    /// An error while the process mostly stands still, and otherwise a warning.
    fn problem(&self, node: BrokerId) -> Option<Problem> {
        let mut pauses = self.0.lock();
        pauses.retain(|(end, _)| end.elapsed() < MEMORY);
        let total: Duration = pauses.iter().map(|(_, length)| *length).sum();
        if pauses.len() < MIN_PAUSES || total < MIN_TOTAL {
            return None;
        }
        let (first_end, first_length) = pauses[0];
        let period = first_end.elapsed() + first_length;
        let problem = Problem::new(
            format!(
                "node {node} keeps pausing: it stood still {} times, for {} of the last {} s",
                pauses.len(),
                total.as_secs(),
                period.as_secs()
            ),
            "its clients wait during each pause, and so do writes with acks=all to its replicas",
            "check its machine for a CPU limit, swapping or an overloaded host; stop it to move its partitions",
        );
        Some(if total * 2 > period { problem } else { problem.warning() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::problems::Severity::{self, Error, Warning};
    use tokio::time::advance;

    /// The problem after `count` pauses of `length`, one in each `period`, and a time without any. Times are in ms.
    async fn after(count: u32, length: u64, period: u64, quiet: u64) -> Option<Severity> {
        let pauses = Pauses::default();
        for _ in 0..count {
            advance(Duration::from_millis(period)).await;
            pauses.note(Duration::from_millis(length));
        }
        advance(Duration::from_millis(quiet)).await;
        pauses.problem(BrokerId(1)).map(|problem| problem.severity)
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_mostly_stands_still_is_a_problem_until_it_runs_again() {
        assert_eq!(after(3, 2500, 3000, 0).await, Some(Error));
        assert_eq!(after(3, 2500, 3000, 10_000).await, Some(Warning));
        assert_eq!(after(3, 2500, 3000, 60_000).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn short_pauses_are_a_warning_only_if_they_are_frequent() {
        assert_eq!(after(20, 300, 1500, 0).await, Some(Warning));
        assert_eq!(after(20, 300, 10_000, 0).await, None);
        assert_eq!(after(2, 20_000, 21_000, 0).await, None);
    }
}
