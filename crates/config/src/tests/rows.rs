//! The levels and mirror rules in the rows, against the lists by which release 0.7.0 decides.

use crate::{GroupSetting, MirrorRule, Overrides, Scope, TopicSetting, keys};
use std::time::Duration;

/// The first match counts.
const LEVELS: &[(&str, i16)] = &[
    ("errors.deadletterqueue.", 4),
    ("remote.copy.lag.", 7),
    ("streams.acceptable.recovery.lag", 7),
    ("streams.assignor.name", 7),
    ("streams.num.warmup.replicas", 7),
    ("streams.rack.aware.assignment.tags", 7),
    ("streams.task.offset.interval.ms", 7),
    ("confluent.", 6),
    ("drave.backup.all.", 8),
    ("drave.backup.enable", 8),
    ("drave.balancer.", 6),
    ("drave.data.loss.", 6),
    ("drave.fifo.", 9),
    ("drave.schedule.max.", 6),
    ("drave.schedule.paused", 6),
    ("drave.share.lock.", 8),
    ("drave.share.retry.", 8),
    ("drave.sqs.max.", 9),
    ("drave.sqs.move.", 9),
    ("drave.sqs.tags", 9),
    ("drave.sqs.", 8),
    ("drave.share.order", 7),
    ("drave.share.record.limit.", 7),
    ("drave.", 5),
];
/// The highest level of 0.7.0.
const LAST_LEVEL: i16 = 9;
const LOCAL: &[&str] = &[
    "drave.balancer.",
    "drave.data.loss.",
    "drave.deletion.protection",
    "follower.replication.throttled.",
    "leader.replication.throttled.",
    "local.retention.",
    "min.insync.replicas",
    "remote.",
    "unclean.leader.election.enable",
];
const ESSENTIAL: &[&str] = &[
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];
const UNKNOWN: &[&str] = &[
    "",
    "other",
    "confluent.placement.constraints",
    "drave.other",
    "drave.balancer.other",
    "drave.fifo.other",
    "drave.share.other",
    "drave.sqs.other",
    "errors.deadletterqueue.other",
    "flush.bytes",
    "local.retention.other",
    "min.other",
    "redpanda.remote.read",
    "remote.copy.lag.other",
    "remote.log.msk.disable.policy",
    "retention.local.target.ms",
    "streams.other",
];

fn released(scope: Scope) -> impl Iterator<Item = &'static str> {
    keys::of(scope).map(|key| key.name).filter(|name| keys::level(name) <= LAST_LEVEL)
}

#[test]
fn keys_keep_their_levels() {
    for name in released(Scope::Topic).chain(released(Scope::Group)).chain(UNKNOWN.iter().copied()) {
        let listed = LEVELS.iter().find(|(start, _)| name.starts_with(start));
        assert_eq!(keys::level(name), listed.map_or(1, |(_, level)| *level), "{name}");
    }
    // None has left the comparison by a higher level.
    assert_eq!([Scope::Topic, Scope::Group].map(|scope| released(scope).count()), [56, 43]);
}

#[test]
fn keys_keep_their_mirror_rules() {
    for name in released(Scope::Topic).chain(UNKNOWN.iter().copied()) {
        let listed = match name {
            _ if LOCAL.iter().any(|start| name.starts_with(start)) => Some(MirrorRule::Local),
            _ if ESSENTIAL.contains(&name) => Some(MirrorRule::Essential),
            _ => (!UNKNOWN.contains(&name)).then_some(MirrorRule::Copied),
        };
        assert_eq!(keys::mirror_rule(name), listed, "{name}");
    }
    assert!(ESSENTIAL.iter().all(|name| keys::ESSENTIAL.contains(name)));
}

#[test]
fn a_typed_key_reads_its_own_value_or_its_default() {
    let pairs =
        [("drave.sqs.delay.ms", " 5000 "), ("drave.fifo.enable", "TRUE"), ("drave.share.ttl.ms", "soon")];
    let own = Overrides::from(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
    assert_eq!(GroupSetting::SQS_DELAY_MS.own(&own), Some(Duration::from_secs(5)));
    assert!(TopicSetting::FIFO_ENABLE.is_on(&own) && !TopicSetting::FIFO_ENABLE.is_on(None));
    let size = GroupSetting::SQS_MAX_MESSAGE_BYTES;
    assert_eq!((size.own(&own), size.of(&own)), (None, 1 << 20));
    assert_eq!([GroupSetting::SHARE_TTL_MS, GroupSetting::SHARE_RETRY_MS].map(|key| key.of(&own)), [None; 2]);
}
