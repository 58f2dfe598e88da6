//! The share groups that read partitions of this broker, for metrics and `drave status`.
//!
//! A task looks up the times of the oldest unacknowledged records, so that no scrape waits for a disk.

use crate::services::Services;
use common::problems::{Problem, shell_word};
use common::seam;
use common::types::{Offset, SharePartitionKey, counted};
use config::MAX_LOOK_AHEAD;
use share::leader::ShareProblem;
use share::{LookAheadUsage, ShareStats, Stall};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep_until;

const INTERVAL: Duration = Duration::from_secs(5);

/// A partition of this broker at one moment, as one share group reads it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharedPartition {
    pub group: String,
    pub topic: Arc<str>,
    pub partition: i32,
    pub stats: ShareStats,
    /// Workers without a session use it.
    pub has_leases: bool,
    /// The time of the oldest unacknowledged record in milliseconds since the epoch. `None` if there is none, or if it
    /// is unknown.
    pub unacknowledged_since: Option<i64>,
}

/// The partitions of this broker that members of share groups read.
pub type SharedPartitions = Arc<Vec<SharedPartition>>;

/// Keeps [`Services::shared_partitions`] up to date.
pub async fn run(services: Arc<Services>) {
    loop {
        if let Some((_, found)) = seam::read_file_data(services.clone(), shared_partitions).await {
            services.shared_partitions.send_replace(found.into());
        }
        sleep_until(services.broker.clock.next_tick(INTERVAL)).await;
    }
}

fn shared_partitions(services: &Arc<Services>) -> Vec<SharedPartition> {
    let read = |(key, stats)| shared_partition(services, key, stats);
    services.share_leader.stats().into_iter().filter_map(read).collect()
}

/// `None` if this broker has lost the partition.
fn shared_partition(
    services: &Services,
    key: SharePartitionKey,
    stats: ShareStats,
) -> Option<SharedPartition> {
    let replica = services.broker.replicas.get(key.partition).ok()?;
    let time = |offset| replica.timestamp_at(offset).ok().flatten();
    Some(SharedPartition {
        has_leases: services.share_leader.has_lease_holders(&key.group, key.partition),
        group: key.group,
        topic: replica.topic().clone(),
        partition: key.partition.partition,
        stats,
        unacknowledged_since: stats.oldest_unacknowledged.and_then(time),
    })
}

pub fn problems(services: &Services) -> Vec<Problem> {
    let image = services.broker.metadata.image();
    let problem = |(SharePartitionKey { group, partition: at }, problem)| {
        let topic = &image.topics.by_id(at.topic)?.name;
        let subject = format!("share group {group} on {topic}-{}", at.partition);
        let letters =
            image.configs.dead_letters(&group).map_or_else(|| topic.clone(), |letters| letters.topic);
        let problem = match problem {
            ShareProblem::UnwrittenDeadLetters(reason) => Problem::new(
                format!("{subject} cannot write its dead letters: {reason}"),
                "the group receives no records from this partition",
                "fix the cause, or change the group's errors.deadletterqueue.topic.name",
            )
            .topic(&letters),
            ShareProblem::UnreadableDeadLetters(reason) => Problem::new(
                format!("{subject} cannot read its dead letters: {reason}"),
                "redriven records are not delivered",
                "start the brokers that host the dead-letter topic, or restore the topic",
            )
            .topic(&letters),
            ShareProblem::DeletedDeadLetters(count) => Problem::new(
                format!(
                    "{subject}: the dead letters of {} were deleted before delivery",
                    counted(count, "redriven record")
                ),
                "these records are lost; the partition leader's server log lists their offsets",
                "raise retention.ms on the dead-letter topic, and only empty that topic while the lag is 0",
            )
            .warning(),
            ShareProblem::MissingState => Problem::new(
                format!("{subject} has no state in __share_group_state"),
                "the group receives no records from this partition",
                format!(
                    "stop its members, and set a new position: `drave group seek {} --topic {topic}:{} --to start`",
                    shell_word(&group),
                    at.partition
                ),
            ),
            ShareProblem::Stalled(stall) => {
                stalled(&subject, stall, services.share_leader.look_ahead(&group, at))
            }
            ShareProblem::ExpiredLocks(count) => expired_locks(&subject, &group, topic, count),
            ShareProblem::SlowMember(member) => slow_member(&subject, &group, topic, &member),
            ShareProblem::UnmatchedFilter(count) => unmatched_filter(&group, topic, count),
            ShareProblem::OpenBreaker => open_breaker(&subject, &group),
            ShareProblem::StuckMember(member) => Problem::new(
                format!("{subject}: member {member} acquires records but acknowledges none"),
                "the member is paused, and its records are delivered to other members",
                format!(
                    "restart the consumer; `kafka-share-groups.sh --describe --members --group {}` shows its \
                     host",
                    shell_word(&group)
                ),
            ),
        };
        Some(problem.group(&group).topic(topic))
    };
    let full = services.share_leader.is_full().then(|| {
        Problem::new(
            format!("node {} has no capacity for another share session", services.broker.id),
            "new share consumers receive no records from this node",
            "raise group.share.max.share.sessions and queued.max.request.bytes",
        )
    });
    services.share_leader.problems().into_iter().filter_map(problem).chain(full).collect()
}

fn unmatched_filter(group: &str, topic: &str, count: i64) -> Problem {
    Problem::new(
        format!("the filter of share group {group} has matched none of {count} records on this node"),
        "the group does not receive these records, and a queue topic deletes them",
        format!(
            "compare drave.share.filter (`drave config show group {}`) with the keys and headers in {topic}; \
             names and values are case-sensitive",
            shell_word(group)
        ),
    )
    .warning()
}

fn expired_locks(subject: &str, group: &str, topic: &str, count: i64) -> Problem {
    Problem::new(
        format!("{subject}: record locks have expired in the last hour ({count} in total)"),
        "a job that outlasts its lock is delivered again, and can run twice",
        format!(
            "fix the worker if it hangs; otherwise lower its max.poll.records, or lengthen the lock: `drave queue \
             create {topic} --group {} --lock DURATION`",
            shell_word(group)
        ),
    )
    .warning()
}

fn slow_member(subject: &str, group: &str, topic: &str, member: &str) -> Problem {
    Problem::new(
        format!("{subject}: member {member} has used half of its lock without settling a job"),
        "no other worker receives these jobs until the lock expires",
        format!(
            "restart the worker if it hangs, or if it sleeps while subscribed; if its jobs take this long, lengthen \
             the lock: `drave queue create {topic} --group {} --lock DURATION`",
            shell_word(group)
        ),
    )
    .warning()
}

fn stalled(subject: &str, stall: Stall, usage: Option<LookAheadUsage>) -> Problem {
    let problem = match stall {
        Stall::Window { oldest } => Problem::new(
            format!(
                "{subject} has reached its in-flight limit; the oldest incomplete record is at offset {oldest}"
            ),
            "later records are not delivered until earlier ones are settled",
            "fix the consumers or the records that they retry, or raise share.partition.max.record.locks",
        ),
        Stall::Retries { oldest } => Problem::new(
            format!(
                "{subject} has too many records that await a retry or are hidden; the oldest is at offset {oldest}"
            ),
            "later records are not delivered until some of these are settled",
            "fix the cause of the failures, let the consumers reject these records, or add partitions",
        ),
        Stall::Key { head, behind } => full_look_ahead(subject, (head, behind), usage),
    };
    problem.warning()
}

/// `head` is the record with the most others `behind` it.
fn full_look_ahead(subject: &str, (head, behind): (Offset, usize), usage: Option<LookAheadUsage>) -> Problem {
    let (problem, remedy) = match usage.filter(|usage| 2 * behind < usage.records) {
        Some(LookAheadUsage { records, .. }) => (
            format!("{subject} has filled its look-ahead with {records} unsettled records of many keys"),
            "fix the consumers that hold or retry these records",
        ),
        None => (
            format!(
                "{subject} is blocked by the record at offset {head}, with {} behind it",
                counted(behind, "record")
            ),
            "fix the consumer that holds or retries this record, spread the records over more keys",
        ),
    };
    let last_resort = match usage {
        Some(usage) if usage.lacks_memory => {
            "move other ordered queues off this node, whose memory for look-aheads is used up"
        }
        Some(usage) if usage.lookahead >= MAX_LOOK_AHEAD => "divide the keys among several queues",
        _ => "raise drave.share.order.lookahead",
    };
    let consequence = "the broker looks no further ahead, so later records of other keys are not delivered";
    Problem::new(problem, consequence, format!("{remedy}, or {last_resort}"))
}

fn open_breaker(subject: &str, group: &str) -> Problem {
    Problem::new(
        format!("{subject}: the circuit breaker is open"),
        "until a record succeeds, the group receives one at a time; with a backoff, only retries wait",
        format!(
            "fix the consumers, or disable the circuit breaker: `drave config set group {} \
             drave.share.breaker.ms=0`",
            shell_word(group)
        ),
    )
}
