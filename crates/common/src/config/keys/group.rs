//! Keys of consumer, share and streams groups.

use crate::config::key::{Key, flag, int, list, long, text};

pub(super) const KEYS: &[Key] = &[
    int("consumer.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.consumer.assignment.interval.ms"),
    int("consumer.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.consumer.heartbeat.interval.ms")
        .doc("The time between two heartbeats of a member."),
    int("consumer.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.consumer.session.timeout.ms")
        .doc("The time without heartbeats after which a member is removed."),
    int("drave.share.backoff.max.ms")
        .default("3600000")
        .at_least(0)
        .doc("The longest time that drave.share.backoff.ms grows to."),
    int("drave.share.backoff.ms").default("0").at_least(0).doc(
        "The time after which a share group delivers a released record again; it doubles with each delivery.",
    ),
    int("drave.share.breaker.ms").default("0").at_least(0).doc(
        "The pause of a share group in a partition where nearly all records fail; it doubles until one succeeds.",
    ),
    list("drave.share.filter").default("").share_filter().doc(
        "The conditions under which a share group gets a record, by its key and headers; it skips all others.",
    ),
    list("drave.share.priority").default("").topic_priorities().doc(
        "The turns of topics in a share group, such as urgent:2,normal:1; all other topics together have one.",
    ),
    long("drave.share.ttl.ms")
        .default("-1")
        .at_least(-1)
        .doc("The age at which a share group gives up a record without another delivery; -1 means never."),
    flag("errors.deadletterqueue.copy.record.enable")
        .default("false")
        .doc("Whether the dead letters of a share group contain their record; if not set, those of queues do."),
    text("errors.deadletterqueue.topic.name")
        .default("")
        .doc("The topic for records that a share group gives up; if not set, they are dropped."),
    int("share.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.share.assignment.interval.ms")
        .doc("The shortest time between two assignments of partitions in a share group."),
    text("share.auto.offset.reset")
        .default("latest")
        .offset_reset()
        .doc("The first record that a share group without progress reads from a partition."),
    int("share.delivery.count.limit")
        .default("5")
        .at_least(2)
        .broker("group.share.delivery.count.limit")
        .doc("The number of deliveries after which a record is not delivered again."),
    int("share.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.share.heartbeat.interval.ms")
        .doc("The time between two heartbeats of a member of a share group."),
    text("share.isolation.level")
        .default("read_uncommitted")
        .one_of(&["read_committed", "read_uncommitted"])
        .doc("Whether a share group also receives records of transactions that are open or were aborted."),
    int("share.partition.max.record.locks")
        .default("2000")
        .at_least(100)
        .broker("group.share.partition.max.record.locks")
        .doc("The largest number of records in a partition that a share group can have in flight."),
    int("share.record.lock.duration.ms")
        .default("30000")
        .at_least(1_000)
        .broker("group.share.record.lock.duration.ms")
        .doc("The time for which a record is locked for the consumer that received it."),
    flag("share.renew.acknowledge.enable")
        .default("true")
        .doc("Whether the consumers of a share group can renew the locks of their records."),
    int("share.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.share.session.timeout.ms")
        .doc("The time without heartbeats after which a member of a share group is removed."),
    int("streams.assignment.interval.ms")
        .default("1000")
        .at_least(0)
        .broker("group.streams.assignment.interval.ms")
        .doc("The shortest time between two assignments of tasks in a streams group."),
    int("streams.heartbeat.interval.ms")
        .default("5000")
        .at_least(1)
        .broker("group.streams.heartbeat.interval.ms")
        .doc("The time between two heartbeats of a member of a streams group."),
    int("streams.initial.rebalance.delay.ms")
        .default("3000")
        .at_least(0)
        .broker("group.streams.initial.rebalance.delay.ms")
        .doc("The time for which the first assignment of an empty streams group waits for more members."),
    int("streams.num.standby.replicas")
        .default("0")
        .at_least(0)
        .broker("group.streams.num.standby.replicas")
        .doc("The number of standby tasks for each task of a streams group with state."),
    int("streams.session.timeout.ms")
        .default("45000")
        .at_least(1)
        .broker("group.streams.session.timeout.ms")
        .doc("The time without heartbeats after which a member of a streams group is removed."),
];
