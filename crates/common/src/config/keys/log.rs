//! Broker keys with the prefix `log.` that are the defaults of topic keys.

use crate::config::key::{Key, double, int, list, long, text};

const RETENTION: &[&str] = &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];

pub(super) const KEYS: &[Key] = &[
    long("log.cleaner.delete.retention.ms")
        .default("86400000")
        .at_least(0)
        .cluster_wide()
        .doc("The time for which a compacted topic keeps tombstones."),
    long("log.cleaner.max.compaction.lag.ms")
        .default("9223372036854775807")
        .at_least(1)
        .cluster_wide()
        .doc("The age of a record at which its log is compacted even if min.cleanable.dirty.ratio is not reached."),
    double("log.cleaner.min.cleanable.ratio")
        .default("0.5")
        .ratio(1.0)
        .cluster_wide()
        .doc("The share of uncompacted bytes that a log must exceed to be compacted."),
    long("log.cleaner.min.compaction.lag.ms")
        .default("0")
        .at_least(0)
        .cluster_wide()
        .doc("The age that a record must reach to be compacted."),
    list("log.cleanup.policy")
        .default("delete")
        .one_of(&["compact", "delete"])
        .cluster_wide()
        .doc("Whether old records are deleted, compacted (only the last record of each key stays), or both."),
    long("log.flush.interval.messages")
        .default("9223372036854775807")
        .at_least(1)
        .cluster_wide()
        .doc("The number of records after which a partition is synced to disk; 1 means before each acknowledgement."),
    long("log.flush.interval.ms")
        .cluster_wide()
        .family(FLUSH)
        .doc("The longest time before a record is synced to disk."),
    long("log.flush.scheduler.interval.ms")
        .default("9223372036854775807")
        .doc("The value of log.flush.interval.ms if that is not set."),
    int("log.index.interval.bytes")
        .default("4096")
        .at_least(0)
        .cluster_wide()
        .doc("The bytes of a log between two index entries."),
    int("log.index.size.max.bytes")
        .default("10485760")
        .at_least(4)
        .cluster_wide()
        .doc("The largest index file; a full one starts a new segment."),
    text("log.message.timestamp.type")
        .default("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"])
        .cluster_wide()
        .doc("Whether the timestamp of a record is set by the producer (CreateTime) or at the append (LogAppendTime)."),
    long("log.message.timestamp.before.max.ms")
        .default("9223372036854775807")
        .at_least(0)
        .cluster_wide()
        .doc("How far the timestamp of a record may lie in the past."),
    long("log.message.timestamp.after.max.ms")
        .default("3600000")
        .at_least(0)
        .cluster_wide()
        .doc("How far the timestamp of a record may lie in the future."),
    long("log.retention.bytes")
        .default("-1")
        .cluster_wide()
        .doc("The size above which a partition deletes its oldest segments; -1 means no limit."),
    long("log.retention.ms")
        .cluster_wide()
        .family(RETENTION)
        .doc("The age at which records are deleted; -1 means never."),
    int("log.retention.minutes").family(RETENTION).doc("The value of log.retention.ms in minutes, if that is not set."),
    int("log.retention.hours")
        .default("168")
        .family(RETENTION)
        .doc("The value of log.retention.ms in hours, if neither that nor log.retention.minutes is set."),
    long("log.roll.ms")
        .at_least(1)
        .cluster_wide()
        .family(ROLL)
        .doc("The age at which a new segment is started even if the old one is not full."),
    int("log.roll.hours")
        .default("168")
        .at_least(1)
        .family(ROLL)
        .doc("The value of log.roll.ms in hours, if that is not set."),
    long("log.roll.jitter.ms")
        .at_least(0)
        .cluster_wide()
        .family(JITTER)
        .doc("The largest random time that is subtracted from log.roll.ms."),
    int("log.roll.jitter.hours")
        .default("0")
        .at_least(0)
        .family(JITTER)
        .doc("The value of log.roll.jitter.ms in hours, if that is not set."),
    int("log.segment.bytes")
        .default("1073741824")
        .at_least(1_048_576)
        .cluster_wide()
        .doc("The size at which a new segment is started."),
    long("log.segment.delete.delay.ms")
        .default("60000")
        .at_least(0)
        .cluster_wide()
        .doc("The time for which the files of a deleted segment stay on disk."),
];
