//! The registry in `drave status` and in the metrics.

use super::log::SchemaLogPosition;
use super::{SchemaRegistry, leader};
use common::problems::Problem;
use common::types::{ErrorCode, Mono};
use host::LocalBroker;
use host::configs;
use metadata::MetadataImage;
use replication::partition::replica::Replica;
use schema::registry::{RegistryResponse, RegistryTotals, SCHEMAS_TOPIC};
use std::time::Duration;

const NO_REGISTRATIONS: &str = "new schemas cannot be registered";
const FAILOVER_TIME: Duration = Duration::from_secs(5);
const DEAD_LETTER_WARNING_TIME: Duration = Duration::from_secs(3600);

#[derive(Clone, Copy, Debug, Default)]
pub struct RegistryStatus {
    pub totals: RegistryTotals,
    pub is_leader: bool,
    pub successes: u64,
    pub failures: u64,
    /// The state includes all changes until then.
    pub(super) as_of: Option<Mono>,
    pub(super) read_at: Option<Mono>,
    /// The position of the totals.
    pub(super) position: Option<SchemaLogPosition>,
    /// The start of the last unreadable chunk, which is logged only once.
    pub(super) unreadable: Option<SchemaLogPosition>,
    outage: Option<(ErrorCode, Mono)>,
}

impl RegistryStatus {
    pub(super) fn count(&mut self, response: &RegistryResponse) {
        *if response.is_success() { &mut self.successes } else { &mut self.failures } += 1;
    }

    pub(super) fn note(&mut self, failure: Option<ErrorCode>, now: Mono) {
        self.outage = failure.map(|code| (code, self.outage.map_or(now, |(_, since)| since)));
    }
}

impl SchemaRegistry {
    pub fn status(&self) -> Option<RegistryStatus> {
        let is_leader = leader(&self.broker.metadata.peek()) == Some(self.broker.id);
        self.is_enabled().then(|| RegistryStatus { is_leader, ..*self.status.lock() })
    }

    pub fn problems(&self) -> Vec<Problem> {
        let (image, now, status) =
            (self.broker.metadata.image(), self.broker.clock.mono(), *self.status.lock());
        let mut found = vec![];
        for replica in
            self.validating_replicas().iter().filter(|it| image.topics.by_name(it.topic()).is_some())
        {
            found.extend(invalid_dead_letters(replica, now));
            found.extend(missing_subject(replica));
        }
        if let Some((code, _)) = status.outage.filter(|(_, since)| now.since(*since) >= FAILOVER_TIME) {
            found.push(outage(code));
        }
        if !self.is_enabled() {
            return found;
        }
        if status.totals.is_closed {
            let summary = "the schema registry is in read-only or import mode";
            found.push(
                Problem::new(
                    summary,
                    NO_REGISTRATIONS,
                    "repeat an interrupted import, or run `drave schema set --global --mode readwrite`",
                )
                .warning(),
            );
        }
        if let Some(offset) = status.totals.first_skipped_offset {
            let summary = format!(
                "the schema registry skips unreadable or conflicting records: {}",
                status.totals.skipped
            );
            let remedy = format!(
                "`drave consume {SCHEMAS_TOPIC} --from {offset} -n 1 -o json` shows the first; replace or tombstone its key"
            );
            found.push(
                Problem::new(summary, "schemas in these records are missing", remedy)
                    .topic(SCHEMAS_TOPIC)
                    .warning(),
            );
        }
        found.extend(ignored_contexts(status.totals.in_contexts));
        found.extend(topic_problem(&self.broker, &image));
        found.extend(missing_protection(&image));
        found
    }
}

fn outage(cause: ErrorCode) -> Problem {
    let (summary, remedy) = match cause {
        ErrorCode::ConcurrentTransactions => (
            format!("the schema registry waits for an open transaction in topic {SCHEMAS_TOPIC}"),
            "have its producer commit or abort it, or wait for its timeout",
        ),
        ErrorCode::CorruptMessage | ErrorCode::KafkaStorageError => (
            format!("the schema registry cannot read topic {SCHEMAS_TOPIC}: {cause}"),
            "run `drave check`, and resolve the damage or disk failure",
        ),
        _ => (
            format!("the schema registry cannot read topic {SCHEMAS_TOPIC}: {cause}"),
            "start the nodes that host the topic",
        ),
    };
    Problem::new(summary, "only known schemas are served and accepted", remedy).topic(SCHEMAS_TOPIC)
}

fn ignored_contexts(count: usize) -> Option<Problem> {
    let problem = Problem::new(
        format!("the schema registry ignores the versions and settings in schema contexts: {count}"),
        "only the default context is served, so applications that use another one fail",
        format!(
            "keep another registry for them; if there are none, tombstone the keys that `drave consume {SCHEMAS_TOPIC} \
             --from start --exit -o json` shows with a subject that begins with :."
        ),
    );
    (count > 0).then(|| problem.topic(SCHEMAS_TOPIC).warning())
}

pub(super) fn topic_problem(broker: &LocalBroker, image: &MetadataImage) -> Option<Problem> {
    image.topics.by_name(SCHEMAS_TOPIC)?;
    let settings = configs::of_topic(&configs::effective(&broker.config, image), image, SCHEMAS_TOPIC);
    let (summary, remedy) = (
        format!("retention can delete the schemas in topic {SCHEMAS_TOPIC}"),
        format!("drave topic set {SCHEMAS_TOPIC} cleanup.policy=compact"),
    );
    settings.cleanup.delete.then(|| Problem::new(summary, NO_REGISTRATIONS, remedy).topic(SCHEMAS_TOPIC))
}

fn invalid_dead_letters(replica: &Replica, now: Mono) -> Option<Problem> {
    replica
        .schemas()
        .last_invalid_dead_letter()
        .filter(|time| now.since(*time) < DEAD_LETTER_WARNING_TIME)?;
    let topic = replica.topic();
    let problem = Problem::new(
        format!("dead letters in topic {topic} have failed schema validation within the last hour"),
        "they were stored anyway, and consumers may be unable to deserialize them",
        format!("register their schemas for {topic}, or disable its validation"),
    );
    Some(problem.topic(topic).warning())
}

fn missing_subject(replica: &Replica) -> Option<Problem> {
    let (topic, subject) =
        (replica.topic(), replica.schemas().part_without_schemas()?.subject(replica.topic()));
    let problem = Problem::new(
        format!("topic {topic} validates schemas, but subject {subject} has none"),
        "its producers are rejected",
        format!("drave schema add {subject} FILE"),
    );
    Some(problem.topic(topic).warning())
}

/// A topic that a mirror or another registry has created.
fn missing_protection(image: &MetadataImage) -> Option<Problem> {
    let is_writable =
        image.topics.by_name(SCHEMAS_TOPIC)?.mirror.as_ref().is_none_or(|link| link.state.is_writable());
    let problem = Problem::new(
        format!("topic {SCHEMAS_TOPIC} is not protected against deletion"),
        "without it, records could not be decoded, and schema ids would be reused",
        format!("drave topic set {SCHEMAS_TOPIC} drave.deletion.protection=true"),
    );
    (is_writable && !image.configs.is_protected(SCHEMAS_TOPIC))
        .then(|| problem.topic(SCHEMAS_TOPIC).warning())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_batch_is_not_blamed_on_stopped_nodes() {
        for cause in [ErrorCode::CorruptMessage, ErrorCode::KafkaStorageError] {
            assert!(outage(cause).remedy.contains("drave check"));
        }
        assert!(outage(ErrorCode::NotLeaderOrFollower).remedy.contains("start the nodes"));
    }
}
