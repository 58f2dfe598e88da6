//! Persistent counts of record outcomes per share partition, for metrics and `drave status`. This broker's share
//! coordinator stores them, so they outlast restarts and the last member, unlike a partition leader's statistics.

use crate::services::Services;
use chrono::{DateTime, SecondsFormat};
use common::problems::{Problem, abridged, shell_word};
use common::types::{ShareOutcomes, SharePartitionKey, Wall, counted};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);
/// The time for which `drave status` warns of a dropped record.
const DROP_NOTICE: Duration = Duration::from_hours(24);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountedPartition {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub outcomes: ShareOutcomes,
}

/// In the order of group, topic and partition.
pub type CountedPartitions = Arc<Vec<CountedPartition>>;

/// Keeps [`Services::share_outcomes`] up to date.
pub async fn run(services: Arc<Services>) {
    loop {
        // While a shard is loading, the last known counts stand.
        if let Ok(stored) = services.share_coordinator.all_outcomes().await {
            let image = services.broker.metadata.image();
            let named =
                stored.into_iter().filter_map(|(SharePartitionKey { group, partition: at }, outcomes)| {
                    let topic = image.topics.by_id(at.topic)?.name.clone();
                    Some(CountedPartition { group, topic, partition: at.partition, outcomes })
                });
            let mut named: Vec<_> = named.collect();
            named.sort_by(|a, b| (&a.group, &a.topic, a.partition).cmp(&(&b.group, &b.topic, b.partition)));
            services.share_outcomes.send_replace(named.into());
        }
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
    }
}

pub fn problems(services: &Services) -> Vec<Problem> {
    let counted = services.share_outcomes.borrow().clone();
    recent_drops(&counted, services.broker.clock.now().wall)
}

/// One warning for each group and topic.
fn recent_drops(counted: &[CountedPartition], now: Wall) -> Vec<Problem> {
    let earliest = now.minus(DROP_NOTICE).unix_ms();
    let is_recent = |it: &&CountedPartition| it.outcomes.dropped > 0 && it.outcomes.dropped_at > earliest;
    let recent: Vec<_> = counted.iter().filter(is_recent).collect();
    recent.chunk_by(|a, b| (&a.group, &a.topic) == (&b.group, &b.topic)).filter_map(drop_warning).collect()
}

fn drop_warning(partitions: &[&CountedPartition]) -> Option<Problem> {
    let CountedPartition { group, topic, .. } = partitions.first()?;
    let outcomes = || partitions.iter().map(|it| it.outcomes);
    let time = |ms| Some(DateTime::from_timestamp_millis(ms)?.to_rfc3339_opts(SecondsFormat::Secs, true));
    let since = time(outcomes().map(|it| it.since).min()?)?;
    let last = time(outcomes().map(|it| it.dropped_at).max()?)?;
    let dropped: i64 = outcomes().map(|it| it.dropped).sum();
    let names = abridged(&Vec::from_iter(partitions.iter().map(|it| format!("{topic}-{}", it.partition))));
    let problem = Problem::new(
        format!(
            "share group {group} has dropped {} of {names} since {since}, most recently at {last}",
            counted(dropped, "record")
        ),
        "records that fail or expire are not processed, and a queue topic deletes them",
        format!(
            "keep such records in a dead-letter topic: `drave config set group {} \
             errors.deadletterqueue.topic.name=TOPIC`; this warning ends 24 hours after the last drop",
            shell_word(group)
        ),
    );
    Some(problem.group(group).topic(topic).warning())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropped_records_are_reported_by_topic_for_a_day() {
        let counted = [(0, 3, 1_000), (1, 0, 0), (2, 4, 9_000)].map(|(partition, dropped, dropped_at)| {
            let outcomes = ShareOutcomes { dropped, dropped_at, ..ShareOutcomes::default() };
            CountedPartition { group: "g".into(), topic: "t".into(), partition, outcomes }
        });
        let said =
            |now| Vec::from_iter(recent_drops(&counted, now).into_iter().map(|problem| problem.summary));
        let now = Wall::from_unix_ms(9_000);
        let expected = "share group g has dropped 7 records of t-0, t-2 since 1970-01-01T00:00:00Z, most recently at \
                        1970-01-01T00:00:09Z";
        assert_eq!(said(now), [expected]);
        assert!(said(now.plus(DROP_NOTICE)).is_empty());
    }
}
