//! The settings that each consumer, share or streams group can set for itself. `rows` explains a row.

use super::rows::rows;
use crate::key::{Key, flag, int, list, long, text};
use crate::{AutoOffsetReset, MAX_LOOK_AHEAD, STREAMS_ASSIGNOR, ShareFilter, TopicPriorities};
use std::sync::Arc;
use std::time::Duration;

/// Has a constant for each setting of a group.
pub struct GroupSetting;

rows! {
    GroupSetting::CONSUMER_KEYS, Group:
    CONSUMER_ASSIGNMENT_INTERVAL_MS: i32 = int("consumer.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.consumer.assignment.interval.ms");
    /// The heartbeat interval for consumer group members.
    CONSUMER_HEARTBEAT_INTERVAL_MS: i32 = int("consumer.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.consumer.heartbeat.interval.ms");
    /// How long a consumer group member can go without a heartbeat before it is removed.
    CONSUMER_SESSION_TIMEOUT_MS: i32 = int("consumer.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.consumer.session.timeout.ms");
}

rows! {
    GroupSetting::SHARE_KEYS, Group:
    /// The maximum retry backoff, and the longest pause of the circuit breaker. The default is a minute if the group
    /// sets none of drave.share.backoff.ms, drave.share.breaker.ms and drave.share.retry.ms.
    SHARE_BACKOFF_MAX_MS: Duration = int("drave.share.backoff.max.ms").default("3600000").at_least(0);
    /// The retry backoff before a share group redelivers a released record. It doubles with each delivery attempt.
    SHARE_BACKOFF_MS: Duration = int("drave.share.backoff.ms").default("1000").at_least(0);
    /// How long the circuit breaker pauses delivery from a partition in which nearly all records fail; 0 disables it.
    /// The pause doubles until a record succeeds. With a backoff, only retries pause. The default is 0 with
    /// drave.share.retry.ms.
    SHARE_BREAKER_MS: Duration = int("drave.share.breaker.ms").default("1000").at_least(0);
    /// Conditions on the record key and headers. The share group receives matching records and skips all others.
    SHARE_FILTER: Option<Arc<ShareFilter>> = list("drave.share.filter").default("").share_filter();
    /// How long a record stays locked by the consumer that acquired it, regardless of the brokers' limits. A
    /// share.record.lock.duration.ms that is set on the group takes precedence.
    SHARE_LOCK_DURATION_MS: Option<Duration> = int("drave.share.lock.duration.ms").at_least(1_000);
    /// With key, a record is delivered only after all earlier records with the same key in its partition are complete.
    /// It can be changed only while the group has no members.
    SHARE_ORDER: Option<String> = text("drave.share.order").default("none").one_of(&["key", "none"]);
    /// The number of incomplete records per partition among which an ordered share group looks for keys that are not
    /// blocked.
    SHARE_ORDER_LOOKAHEAD: usize =
        int("drave.share.order.lookahead").default("100000").between(100, MAX_LOOK_AHEAD as i64);
    /// The relative delivery weights of a share group's topics, such as urgent:2,normal:1. Unlisted topics share a
    /// weight of 1.
    SHARE_PRIORITY: Option<Arc<TopicPriorities>> = list("drave.share.priority").default("").topic_priorities();
    /// Whether a member acquires at most max.poll.records at a time, even in the middle of a batch. Every member is
    /// then assigned every partition. Enable it for slow jobs.
    SHARE_RECORD_LIMIT_ENABLE: bool = flag("drave.share.record.limit.enable").default("false");
    /// How long a share group retries a failing record. It replaces the brokers' delivery limit with as many attempts
    /// as their backoffs need to fill this time; -1 means no limit. A share.delivery.count.limit that is set on the
    /// group takes precedence.
    SHARE_RETRY_MS: Option<Duration> = long("drave.share.retry.ms").at_least(-1);
    /// The time to live (TTL): the age at which a record expires and is no longer delivered to the share group; -1
    /// means no expiry.
    SHARE_TTL_MS: Option<Duration> = long("drave.share.ttl.ms").default("-1").at_least(-1);
    /// The delay of messages that SQS clients send without DelaySeconds, if the topic has no drave.queue.sqs.delay.ms,
    /// and its name leads to this group.
    SQS_DELAY_MS: Duration = int("drave.sqs.delay.ms").default("0").between(0, 900_000);
    /// The maximum size of a message that an SQS client sends, if the topic has no drave.queue.sqs.max.message.bytes,
    /// and its name leads to this group.
    SQS_MAX_MESSAGE_BYTES: usize =
        int("drave.sqs.max.message.bytes").default("1048576").between(1_024, 1_048_576);
    /// How many times a record can be delivered in a queue with an SQS redrive policy. It takes precedence over the
    /// other limits of attempts, and lets the group name any queue topic as its dead-letter topic.
    SQS_MAX_RECEIVE_COUNT: Option<i32> = int("drave.sqs.max.receive.count").between(1, 1_000);
    /// The last message move task that was cancelled, or has lost its broker. The SQS listener sets it.
    SQS_MOVE_CANCELLED: Option<String> = text("drave.sqs.move.cancelled").default("");
    /// The progress of the queue's recent message move tasks. The SQS listener sets it.
    SQS_MOVE_TASKS: Option<String> = text("drave.sqs.move.tasks").default("");
    /// The tags of an SQS queue, such as team=shop,stage=test. Keys and values are percent-encoded.
    SQS_TAGS: Vec<String> = list("drave.sqs.tags").default("");
    /// How long a message stays hidden if an SQS client receives it without a VisibilityTimeout.
    SQS_VISIBILITY_TIMEOUT_MS: Duration =
        int("drave.sqs.visibility.timeout.ms").default("30000").between(0, 43_200_000);
    /// How long an SQS client waits for messages if it polls without WaitTimeSeconds.
    SQS_WAIT_MS: Duration = int("drave.sqs.wait.ms").default("0").between(0, 20_000);
    /// Whether dead letters include a copy of the original record. If not set, only records from queue topics are
    /// copied.
    DEAD_LETTER_COPY_RECORD_ENABLE: bool = flag("errors.deadletterqueue.copy.record.enable").default("false");
    /// The dead-letter topic (DLQ) for records that the share group gives up on. If not set, those records are
    /// discarded.
    DEAD_LETTER_TOPIC_NAME: Option<String> = text("errors.deadletterqueue.topic.name").default("");
    /// The minimum interval between partition assignments in a share group.
    SHARE_ASSIGNMENT_INTERVAL_MS: i32 = int("share.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.share.assignment.interval.ms");
    /// Where a share group starts consuming a partition for which it has no stored offset.
    SHARE_AUTO_OFFSET_RESET: AutoOffsetReset =
        text("share.auto.offset.reset").default("earliest").offset_reset();
    /// How many times a record can be delivered.
    SHARE_DELIVERY_COUNT_LIMIT: i32 =
        int("share.delivery.count.limit").default("5").at_least(2).broker("group.share.delivery.count.limit");
    /// How often each member of a share group sends a heartbeat.
    SHARE_HEARTBEAT_INTERVAL_MS: i32 = int("share.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.share.heartbeat.interval.ms");
    /// Whether a share group also receives records from open and aborted transactions (read_uncommitted).
    SHARE_ISOLATION_LEVEL: Option<String> = text("share.isolation.level")
        .default("read_committed")
        .one_of(&["read_committed", "read_uncommitted"]);
    /// The maximum number of in-flight records per partition for a share group.
    SHARE_PARTITION_MAX_RECORD_LOCKS: i32 = int("share.partition.max.record.locks")
        .default("2000")
        .at_least(100)
        .broker("group.share.partition.max.record.locks");
    /// How long a record stays locked by the consumer that acquired it.
    SHARE_RECORD_LOCK_DURATION_MS: i32 = int("share.record.lock.duration.ms")
        .default("30000")
        .at_least(1_000)
        .broker("group.share.record.lock.duration.ms");
    /// Whether share consumers can renew their acquisition locks.
    SHARE_RENEW_ACKNOWLEDGE_ENABLE: bool = flag("share.renew.acknowledge.enable").default("true");
    /// How long a share group member can go without a heartbeat before it is removed.
    SHARE_SESSION_TIMEOUT_MS: i32 =
        int("share.session.timeout.ms").default("45000").at_least(1).broker("group.share.session.timeout.ms");
}

rows! {
    GroupSetting::STREAMS_KEYS, Group:
    /// The changelog lag, in offsets, up to which a member considers a task caught up.
    STREAMS_ACCEPTABLE_RECOVERY_LAG: i64 = long("streams.acceptable.recovery.lag")
        .default("10000")
        .at_least(0)
        .broker("group.streams.acceptable.recovery.lag");
    /// The minimum interval between task assignments in a streams group.
    STREAMS_ASSIGNMENT_INTERVAL_MS: i32 = int("streams.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.streams.assignment.interval.ms");
    /// The task assignor of a streams group.
    STREAMS_ASSIGNOR_NAME: Option<String> = text("streams.assignor.name").one_of(&[STREAMS_ASSIGNOR]);
    /// The heartbeat interval for streams group members.
    STREAMS_HEARTBEAT_INTERVAL_MS: i32 = int("streams.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.streams.heartbeat.interval.ms");
    /// How long an empty streams group waits for more members to join before its first assignment.
    STREAMS_INITIAL_REBALANCE_DELAY_MS: i32 = int("streams.initial.rebalance.delay.ms")
        .default("3000")
        .at_least(0)
        .broker("group.streams.initial.rebalance.delay.ms");
    /// How many standby copies each stateful task gets.
    STREAMS_NUM_STANDBY_REPLICAS: i32 = int("streams.num.standby.replicas")
        .default("0")
        .at_least(0)
        .broker("group.streams.num.standby.replicas");
    STREAMS_NUM_WARMUP_REPLICAS: i32 = int("streams.num.warmup.replicas")
        .default("2")
        .at_least(0)
        .broker("group.streams.num.warmup.replicas")
        .internal();
    /// The client tags that a member is warned about if it lacks them. The assignor does not use them.
    STREAMS_RACK_AWARE_ASSIGNMENT_TAGS: Vec<String> = list("streams.rack.aware.assignment.tags")
        .default("")
        .broker("group.streams.rack.aware.assignment.tags");
    /// How long a streams group member can go without a heartbeat before it is removed.
    STREAMS_SESSION_TIMEOUT_MS: i32 = int("streams.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.streams.session.timeout.ms");
    /// How often a streams group member reports the changelog offsets of its tasks.
    STREAMS_TASK_OFFSET_INTERVAL_MS: i32 = int("streams.task.offset.interval.ms")
        .default("60000")
        .at_least(1)
        .broker("group.streams.task.offset.interval.ms");
}
