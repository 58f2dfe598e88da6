//! Keys of consumer, share and streams groups.

use crate::key::{Key, flag, int, list, long, text};
use crate::{MAX_LOOK_AHEAD, STREAMS_ASSIGNOR};

pub(super) const KEYS: &[Key] = &[
    int("consumer.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.consumer.assignment.interval.ms"),
    int("consumer.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.consumer.heartbeat.interval.ms")
        .doc("The heartbeat interval for consumer group members."),
    int("consumer.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.consumer.session.timeout.ms")
        .doc("How long a consumer group member can go without a heartbeat before it is removed."),
    int("drave.share.backoff.max.ms")
        .default("3600000")
        .at_least(0)
        .doc("The maximum retry backoff when drave.share.backoff.ms is set."),
    int("drave.share.backoff.ms").default("0").at_least(0).doc(
        "The retry backoff before a share group redelivers a released record. It doubles with each delivery \
         attempt.",
    ),
    int("drave.share.breaker.ms").default("0").at_least(0).doc(
        "How long the circuit breaker pauses delivery from a partition in which nearly all records fail; 0 \
         disables it. The pause doubles until a record succeeds. With a backoff, only retries pause.",
    ),
    list("drave.share.filter").default("").share_filter().doc(
        "Conditions on the record key and headers. The share group receives matching records and skips all \
         others.",
    ),
    int("drave.share.lock.duration.ms").at_least(1_000).doc(
        "How long a record stays locked by the consumer that acquired it, regardless of the brokers' limits. \
         A share.record.lock.duration.ms that is set on the group takes precedence.",
    ),
    text("drave.share.order").default("none").one_of(&["key", "none"]).doc(
        "With key, a record is delivered only after all earlier records with the same key in its partition \
         are complete. It can be changed only while the group has no members.",
    ),
    int("drave.share.order.lookahead").default("100000").between(100, MAX_LOOK_AHEAD as i64).doc(
        "The number of incomplete records per partition among which an ordered share group looks for keys \
         that are not blocked.",
    ),
    list("drave.share.priority").default("").topic_priorities().doc(
        "The relative delivery weights of a share group's topics, such as urgent:2,normal:1. Unlisted \
         topics share a weight of 1.",
    ),
    flag("drave.share.record.limit.enable").default("false").doc(
        "Whether a member acquires at most max.poll.records at a time, even in the middle of a batch. Every \
         member is then assigned every partition. Enable it for slow jobs.",
    ),
    long("drave.share.retry.ms").at_least(-1).doc(
        "How long a share group retries a failing record. It replaces the brokers' delivery limit with as many \
         attempts as their backoffs need to fill this time; -1 means no limit. A share.delivery.count.limit \
         that is set on the group takes precedence.",
    ),
    long("drave.share.ttl.ms").default("-1").at_least(-1).doc(
        "The time to live (TTL): the age at which a record expires and is no longer delivered to the \
             share group; -1 means no expiry.",
    ),
    int("drave.sqs.delay.ms")
        .default("0")
        .between(0, 900_000)
        .doc("The delay of messages that SQS clients send without DelaySeconds."),
    int("drave.sqs.max.message.bytes")
        .default("1048576")
        .between(1_024, 1_048_576)
        .doc("The maximum size of a message that an SQS client sends, including its attributes."),
    int("drave.sqs.max.receive.count").between(1, 1_000).doc(
        "How many times a record can be delivered in a queue with an SQS redrive policy. It takes precedence over \
         the other limits of attempts, and lets the group name any queue topic as its dead-letter topic.",
    ),
    text("drave.sqs.move.cancelled")
        .default("")
        .doc("The last message move task that was cancelled, or has lost its broker. The SQS listener sets it."),
    text("drave.sqs.move.tasks")
        .default("")
        .doc("The progress of the queue's recent message move tasks. The SQS listener sets it."),
    list("drave.sqs.tags")
        .default("")
        .doc("The tags of an SQS queue, such as team=shop,stage=test. Keys and values are percent-encoded."),
    int("drave.sqs.visibility.timeout.ms")
        .default("30000")
        .between(0, 43_200_000)
        .doc("How long a message stays hidden if an SQS client receives it without a VisibilityTimeout."),
    int("drave.sqs.wait.ms")
        .default("0")
        .between(0, 20_000)
        .doc("How long an SQS client waits for messages if it polls without WaitTimeSeconds."),
    flag("errors.deadletterqueue.copy.record.enable").default("false").doc(
        "Whether dead letters include a copy of the original record. If not set, only records from \
             queue topics are copied.",
    ),
    text("errors.deadletterqueue.topic.name").default("").doc(
        "The dead-letter topic (DLQ) for records that the share group gives up on. If not set, those \
             records are discarded.",
    ),
    int("share.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.share.assignment.interval.ms")
        .doc("The minimum interval between partition assignments in a share group."),
    text("share.auto.offset.reset")
        .default("latest")
        .offset_reset()
        .doc("Where a share group starts consuming a partition for which it has no stored offset."),
    int("share.delivery.count.limit")
        .default("5")
        .at_least(2)
        .broker("group.share.delivery.count.limit")
        .doc("How many times a record can be delivered."),
    int("share.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.share.heartbeat.interval.ms")
        .doc("How often each member of a share group sends a heartbeat."),
    text("share.isolation.level")
        .default("read_uncommitted")
        .one_of(&["read_committed", "read_uncommitted"])
        .doc(
            "Whether a share group also receives records from open and aborted transactions \
             (read_uncommitted).",
        ),
    int("share.partition.max.record.locks")
        .default("2000")
        .at_least(100)
        .broker("group.share.partition.max.record.locks")
        .doc("The maximum number of in-flight records per partition for a share group."),
    int("share.record.lock.duration.ms")
        .default("30000")
        .at_least(1_000)
        .broker("group.share.record.lock.duration.ms")
        .doc("How long a record stays locked by the consumer that acquired it."),
    flag("share.renew.acknowledge.enable")
        .default("true")
        .doc("Whether share consumers can renew their acquisition locks."),
    int("share.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.share.session.timeout.ms")
        .doc("How long a share group member can go without a heartbeat before it is removed."),
    long("streams.acceptable.recovery.lag")
        .default("10000")
        .at_least(0)
        .broker("group.streams.acceptable.recovery.lag")
        .doc("The changelog lag, in offsets, up to which a member considers a task caught up."),
    int("streams.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.streams.assignment.interval.ms")
        .doc("The minimum interval between task assignments in a streams group."),
    text("streams.assignor.name").one_of(&[STREAMS_ASSIGNOR]).doc("The task assignor of a streams group."),
    int("streams.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.streams.heartbeat.interval.ms")
        .doc("The heartbeat interval for streams group members."),
    int("streams.initial.rebalance.delay.ms")
        .default("3000")
        .at_least(0)
        .broker("group.streams.initial.rebalance.delay.ms")
        .doc("How long an empty streams group waits for more members to join before its first assignment."),
    int("streams.num.standby.replicas")
        .default("0")
        .at_least(0)
        .broker("group.streams.num.standby.replicas")
        .doc("How many standby copies each stateful task gets."),
    int("streams.num.warmup.replicas")
        .default("2")
        .at_least(0)
        .broker("group.streams.num.warmup.replicas")
        .internal(),
    list("streams.rack.aware.assignment.tags")
        .default("")
        .broker("group.streams.rack.aware.assignment.tags")
        .doc(
            "The client tags that a member is warned about if it lacks them. The assignor does not use them.",
        ),
    int("streams.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.streams.session.timeout.ms")
        .doc("How long a streams group member can go without a heartbeat before it is removed."),
    int("streams.task.offset.interval.ms")
        .default("60000")
        .at_least(1)
        .broker("group.streams.task.offset.interval.ms")
        .doc("How often a streams group member reports the changelog offsets of its tasks."),
];
