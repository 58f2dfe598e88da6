//! The addresses at which another node than the intended one has answered, for the log and for `drave status`.

use crate::wire::node_identity::NodeIdentity;
use common::problems::Problem;
use common::types::BrokerId;
use config::HostPort;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// An address is a problem once it has been wrong for this long, and is forgotten this long after the last answer.
const PERIOD: Duration = Duration::from_secs(10);
const REMEDY: &str = "check DNS, advertised.listeners and controller.quorum.voters";

#[derive(Debug, Default)]
pub struct WrongAddresses(Mutex<BTreeMap<String, WrongAnswers>>);

#[derive(Debug)]
struct WrongAnswers {
    summary: String,
    first: Instant,
    last: Instant,
}

impl WrongAddresses {
    pub fn record(&self, address: &HostPort, expected: &NodeIdentity, found: &NodeIdentity) {
        let (mut all, now) = (self.0.lock(), Instant::now());
        all.retain(|_, answers| answers.last.elapsed() < PERIOD);
        let answers = all.entry(address.to_string()).or_insert_with(|| {
            let summary = format!("{found} answered at {address} instead of {expected}");
            tracing::warn!("{summary}; reconnecting. If this persists, {REMEDY}");
            WrongAnswers { summary, first: now, last: now }
        });
        answers.last = now;
    }

    pub fn problems(&self, me: BrokerId) -> Vec<Problem> {
        let all = self.0.lock();
        let recent = all.iter().filter(|(_, answers)| answers.last.elapsed() < PERIOD);
        let problems = recent.map(|(address, answers)| {
            let consequence = format!("node {me} cannot reach the intended node at that address");
            let problem = Problem::new(&answers.summary, consequence, REMEDY).key(address);
            if answers.last - answers.first < PERIOD { problem.warning() } else { problem }
        });
        problems.collect()
    }
}
