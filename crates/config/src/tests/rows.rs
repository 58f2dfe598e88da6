//! The levels and mirror rules in the rows, against the lists by which the previous release decides.

use crate::{GroupSetting, MirrorRule, Overrides, Scope, TopicSetting, keys};
use std::time::Duration;

const LOCAL: &[&str] = &[
    "drave.balancer.",
    "drave.data.loss.",
    "drave.deletion.protection",
    "drave.queue.saved.group",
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

/// The keys without a level of their own.
fn released(scope: Scope) -> impl Iterator<Item = &'static str> {
    keys::of(scope).map(|key| key.name).filter(|name| keys::level(name) == 1)
}

#[test]
fn only_the_keys_of_the_previous_release_need_no_level() {
    let counts = [Scope::Topic, Scope::Group].map(|scope| released(scope).count());
    assert_eq!(counts, [58, 43], "a new key needs `.since(LEVEL)`");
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
