//! Broker keys that are the defaults of topic keys.

use crate::key::{Key, double, flag, int, list, long, text};

const RETENTION: &[&str] = &["log.retention.ms", "log.retention.minutes", "log.retention.hours"];
const ROLL: &[&str] = &["log.roll.ms", "log.roll.hours"];
const JITTER: &[&str] = &["log.roll.jitter.ms", "log.roll.jitter.hours"];
const FLUSH: &[&str] = &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"];

pub(super) const KEYS: &[Key] = &[
    flag("drave.write.caching").default("false").cluster_wide().doc(
        "Whether replicas confirm records before they are on disk, as Kafka does. A power failure can then lose \
         acknowledged records.",
    ),
    long("log.cleaner.delete.retention.ms")
        .default("604800000")
        .at_least(0)
        .cluster_wide()
        .doc("How long a compacted topic retains tombstones."),
    long("log.cleaner.max.compaction.lag.ms").default("9223372036854775807").at_least(1).cluster_wide().doc(
        "The record age that triggers log compaction even if min.cleanable.dirty.ratio has not been \
             reached.",
    ),
    double("log.cleaner.min.cleanable.ratio")
        .default("0.5")
        .ratio(1.0)
        .cluster_wide()
        .doc("The fraction of uncompacted (dirty) bytes above which a log is eligible for compaction."),
    long("log.cleaner.min.compaction.lag.ms")
        .default("0")
        .at_least(0)
        .cluster_wide()
        .doc("The minimum age of a record before it can be compacted."),
    list("log.cleanup.policy").default("delete").one_of(&["compact", "delete"]).cluster_wide().doc(
        "Whether old records are deleted, compacted (only the latest record per key is retained), or \
             both.",
    ),
    long("log.flush.interval.messages").default("9223372036854775807").at_least(1).cluster_wide().doc(
        "With write caching, any limit makes each append start a flush to disk (fsync). 1 also makes all \
         acknowledgements wait for it, including those of acks=1.",
    ),
    long("log.flush.interval.ms")
        .cluster_wide()
        .family(FLUSH)
        .doc("With write caching, a limit of up to a minute makes each append start a flush to disk (fsync)."),
    long("log.flush.scheduler.interval.ms")
        .default("9223372036854775807")
        .doc("The flush interval used if log.flush.interval.ms is not set."),
    int("log.index.interval.bytes")
        .default("4096")
        .at_least(0)
        .cluster_wide()
        .doc("The number of log bytes between index entries."),
    int("log.index.size.max.bytes")
        .default("10485760")
        .at_least(4)
        .cluster_wide()
        .doc("The maximum size of an index file. A new segment is rolled when the index is full."),
    text("log.message.timestamp.type")
        .default("CreateTime")
        .one_of(&["CreateTime", "LogAppendTime"])
        .cluster_wide()
        .doc(
            "Whether record timestamps are set by the producer (CreateTime) or by the broker \
             (LogAppendTime).",
        ),
    long("log.message.timestamp.before.max.ms")
        .default("9223372036854775807")
        .at_least(0)
        .cluster_wide()
        .doc("How far in the past a record timestamp can be."),
    long("log.message.timestamp.after.max.ms")
        .default("3600000")
        .at_least(0)
        .cluster_wide()
        .doc("How far in the future a record timestamp can be."),
    long("log.local.retention.bytes")
        .default("-2")
        .at_least(-2)
        .cluster_wide()
        .doc("The local size of a tiered partition above which uploaded segments are removed from disk."),
    long("log.local.retention.ms")
        .default("-2")
        .at_least(-2)
        .cluster_wide()
        .doc("How long the uploaded records of a tiered topic also remain on disk."),
    long("log.remote.copy.lag.bytes")
        .default("-1")
        .at_least(-1)
        .cluster_wide()
        .doc("The size of newer records at which a delayed segment is uploaded; -1 uses local retention."),
    long("log.remote.copy.lag.ms")
        .default("0")
        .at_least(-1)
        .cluster_wide()
        .doc("How long the upload of a closed segment is delayed; -1 uses local retention."),
    long("log.retention.bytes")
        .default("-1")
        .cluster_wide()
        .doc("The partition size above which the oldest segments are deleted; -1 means no limit."),
    long("log.retention.ms")
        .cluster_wide()
        .family(RETENTION)
        .doc("How long records are retained before they are deleted; -1 means no time limit."),
    int("log.retention.minutes")
        .family(RETENTION)
        .doc("The retention time in minutes, used if log.retention.ms is not set."),
    int("log.retention.hours").default("168").family(RETENTION).doc(
        "The retention time in hours, used if neither log.retention.ms nor log.retention.minutes is \
             set.",
    ),
    long("log.roll.ms")
        .at_least(1)
        .cluster_wide()
        .family(ROLL)
        .doc("The age at which the active segment is rolled even if it is not full."),
    int("log.roll.hours")
        .default("168")
        .at_least(1)
        .family(ROLL)
        .doc("The segment roll time in hours, used if log.roll.ms is not set."),
    long("log.roll.jitter.ms")
        .at_least(0)
        .cluster_wide()
        .family(JITTER)
        .doc("Each segment rolls up to this much earlier than log.roll.ms."),
    int("log.roll.jitter.hours")
        .default("0")
        .at_least(0)
        .family(JITTER)
        .doc("The maximum roll jitter in hours, used if log.roll.jitter.ms is not set."),
    int("log.segment.bytes")
        .default("1073741824")
        .at_least(1_048_576)
        .cluster_wide()
        .doc("The size at which the active segment is rolled."),
    long("log.segment.delete.delay.ms")
        .default("60000")
        .at_least(0)
        .cluster_wide()
        .doc("How long the files of a deleted segment remain on disk."),
];
