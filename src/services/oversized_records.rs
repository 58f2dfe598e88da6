//! The warning of `drave status` about records that producers could not send because of their size.

use common::problems::Problem;
use std::collections::BTreeMap;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// How long a rejection remains a warning.
const NOTICE: Duration = Duration::from_secs(10 * 60);
const MAX_TOPICS: usize = 100;

/// The last rejection in each topic, with its reason.
#[derive(Debug, Default)]
pub(crate) struct OversizedRecords(Mutex<BTreeMap<String, (Instant, String)>>);

impl OversizedRecords {
    pub fn note(&self, topic: &str, why: &str) {
        let mut topics = self.0.lock();
        if topics.len() < MAX_TOPICS || topics.contains_key(topic) {
            topics.insert(topic.to_owned(), (Instant::now(), why.to_owned()));
        }
    }

    pub fn problems(&self, exists: impl Fn(&str) -> bool) -> Vec<Problem> {
        let mut topics = self.0.lock();
        topics.retain(|topic, (at, _)| at.elapsed() < NOTICE && exists(topic));
        let problem = |(topic, (_, why)): (&String, &(Instant, String))| {
            let problem = Problem::new(
                format!("topic {topic} has rejected records in the last 10 minutes: {why}"),
                "unless the producer could split the batch, these records were not stored",
                format!(
                    "compress or split the records, or raise the limit: `drave topic set {topic} max.message.bytes=SIZE`"
                ),
            );
            problem.topic(topic).warning()
        };
        topics.iter().map(problem).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn a_rejection_is_a_warning_for_ten_minutes() {
        let oversized = OversizedRecords::default();
        (0..2 * MAX_TOPICS).for_each(|number| oversized.note(&format!("t{number}"), "too large"));
        advance(NOTICE / 2).await;
        oversized.note("t1", "too large");
        assert_eq!(oversized.problems(|_| true).len(), MAX_TOPICS);
        advance(NOTICE / 2).await;
        assert_eq!(Vec::from_iter(oversized.problems(|_| true).into_iter().flat_map(|it| it.topics)), ["t1"]);
    }
}
