//! Tells `drave status` that this broker has more requests than it can serve.

use super::metadata_runtime::MetadataRuntime;
use crate::api::BrokerContext;
use crate::api::problems::for_brokers;
use common::problems::{self, Problem, ProblemEvidence};
use common::types::BrokerId;
use net::{Overload, RequestLoad};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// From this delay on, requests between nodes time out, and followers leave the ISR.
const STOPS_WORK: Duration = Duration::from_secs(1);
/// How long an overload remains a warning.
const NOTICE: Duration = Duration::from_secs(10 * 60);

/// The controller listener offers the problem too, because its thread responds when those for clients do not.
pub fn watch(node: &BrokerContext, load: Arc<RequestLoad>, metadata: &MetadataRuntime) {
    let (id, probed, requests) = (node.id, load.clone(), Handle::current());
    metadata.spawn(async move { probed.watch(requests).await });
    let check = move || Vec::from_iter(load.last_overload().and_then(|last| problem(id, last)));
    node.problems.register(problems::OVERLOAD, Box::new(check.clone()));
    node.quorum.offer_problems(Box::new(move || {
        let mut found = check();
        found.iter_mut().for_each(|problem| problem.kind = problems::OVERLOAD);
        for_brokers(found)
    }));
}

fn problem(node: BrokerId, last: Overload) -> Option<Problem> {
    let remedy = "find the busiest clients with `drave client list`, and slow them down or set quotas; or give the \
                  node more processors";
    let summary = format!("node {node} is overloaded");
    if !last.goes_on() {
        let past = Problem::new(format!("node {node} was overloaded"), "its requests were delayed", remedy);
        (last.at.elapsed() < NOTICE).then(|| past.warning())
    } else if last.delay < STOPS_WORK {
        Some(Problem::new(summary, "its requests wait for a thread", remedy).warning())
    } else {
        let consequence =
            "its requests have waited for a second or more, so that clients and other nodes can time out";
        Some(
            Problem::new(summary, consequence, remedy)
                .observing(ProblemEvidence::Overloaded { node: node.0 }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::problems::Severity;
    use tokio::time::{Instant, advance};

    #[tokio::test(start_paused = true)]
    async fn an_overload_is_a_problem_only_while_it_stops_work() {
        let at = Instant::now();
        let severity = |delay| problem(BrokerId(1), Overload { at, delay }).map(|problem| problem.severity);
        assert_eq!(
            [STOPS_WORK / 2, STOPS_WORK].map(|it| severity(it) == Some(Severity::Warning)),
            [true, false]
        );
        advance(NOTICE / 2).await;
        assert_eq!(severity(STOPS_WORK), Some(Severity::Warning));
        advance(NOTICE).await;
        assert_eq!(severity(STOPS_WORK), None);
    }
}
