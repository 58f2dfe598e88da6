//! Logs and log directories. Every replica reports its own log.

use super::{Kind, Metric, counter, gauge, row};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::{Counted, Samples};
use replication::partition::deletion::DeletionReason;
use std::collections::BTreeMap;
use storage::disk::{MeasuredSpace, WriteBack, WritePriority};

const fn log(name: &'static str) -> MetricName {
    MetricName::Bean("log", "Log", name)
}

const PARTITION: &[&str] = &["topic", "partition"];
const DIRECTORY: &[&str] = &["logDirectory"];

/// Writes a value for each working directory.
fn each_space(at: &Observation, out: &mut Samples<'_>, value: fn(&MeasuredSpace) -> u64) {
    for dir in at.log_dirs.iter().filter(|dir| dir.is_online()) {
        if let Some(space) = dir.space().measured() {
            out.gauge(&[&dir.path().display().to_string()], value(&space));
        }
    }
}

/// Directories on one file system have the same values.
fn each_disk(at: &Observation, out: &mut Samples<'_>, value: fn(&WriteBack) -> Option<u64>) {
    for dir in at.log_dirs.iter().filter(|dir| dir.is_online()) {
        if let Some(value) = value(dir.space().write_back()) {
            out.gauge(&[&dir.path().display().to_string()], value);
        }
    }
}

fn disk_waits(at: &Observation, out: &mut Samples<'_>) {
    for dir in &at.log_dirs {
        let (path, waits) = (dir.path().display().to_string(), dir.space().write_back().report().waits);
        for (priority, total) in WritePriority::ALL.into_iter().zip(waits) {
            let priority = match priority {
                WritePriority::InSyncReplica => "in_sync_replica",
                WritePriority::Producer => "producer",
                WritePriority::Background => "background",
            };
            out.counter(&[path.as_str(), priority], Counted { total, per_second: 0.0 });
        }
    }
}

pub(super) fn by_reason(out: &mut Samples<'_>, counts: BTreeMap<&str, u64>) {
    for (reason, total) in counts {
        out.counter(&[reason], Counted { total, per_second: 0.0 });
    }
}

pub(super) const METRICS: &[Metric] = &[
    gauge(log("Size"), "The size of a log in bytes.", |at, out| {
        at.each_replica(|replica, labels| out.gauge(labels, replica.size));
    })
    .by(PARTITION),
    gauge(log("NumLogSegments"), "The number of segments in a log.", |at, out| {
        at.each_replica(|replica, labels| out.gauge(labels, replica.segments));
    })
    .by(PARTITION),
    gauge(log("LogStartOffset"), "The log start offset.", |at, out| {
        at.each_replica(|replica, labels| out.gauge(labels, replica.offsets.log_start));
    })
    .by(PARTITION),
    gauge(log("LogEndOffset"), "The log end offset, which the next record will be assigned.", |at, out| {
        at.each_replica(|replica, labels| out.gauge(labels, replica.offsets.log_end));
    })
    .by(PARTITION),
    gauge(
        MetricName::Bean("log", "LogManager", "OfflineLogDirectoryCount"),
        "Log directories that have failed.",
        |at, out| out.gauge(&[], at.log_dirs.iter().filter(|dir| !dir.is_online()).count()),
    ),
    gauge(
        MetricName::Bean("log", "LogManager", "LogDirectoryOffline"),
        "1 if a log directory has failed.",
        |at, out| {
            for dir in &at.log_dirs {
                out.gauge(&[&dir.path().display().to_string()], u8::from(!dir.is_online()));
            }
        },
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Bean("log", "LogManager", "CordonedLogDirectoryCount"),
        "Log directories that receive no new replicas.",
        |at, out| out.gauge(&[], at.cordoned_dirs.len()),
    ),
    gauge(
        MetricName::Bean("log", "LogManager", "LogDirectoryCordoned"),
        "1 if a log directory is cordoned.",
        |at, out| {
            for dir in &at.log_dirs {
                out.gauge(
                    &[&dir.path().display().to_string()],
                    u8::from(at.cordoned_dirs.contains(&dir.id())),
                );
            }
        },
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_size_bytes"),
        "The capacity of the log directory's file system.",
        |at, out| each_space(at, out, |space| space.volume.total),
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_free_bytes"),
        "Free space on the log directory's file system.",
        |at, out| each_space(at, out, |space| space.volume.free),
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_min_free_bytes"),
        "The free space threshold below which Produce requests are rejected.",
        |at, out| each_space(at, out, |space| space.min_free),
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_unresponsive_seconds"),
        "How long I/O has been pending in the log directory without any write or fsync completing.",
        |at, out| {
            for dir in &at.log_dirs {
                let time = dir.space().unresponsive().as_secs();
                out.gauge(&[&dir.path().display().to_string()], time);
            }
        },
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_commit_wait_seconds"),
        "How long the last recent append in the log directory took to become durable, or the present ones have waited.",
        |at, out| {
            for (dir, report) in &at.commits {
                let wait = report.last_wait.max(report.current_wait);
                out.gauge(&[&dir.path().display().to_string()], wait.as_secs_f64());
            }
        },
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_backlog_bytes"),
        "Bytes that await write-back to the log directory's disk.",
        |at, out| each_disk(at, out, |disk| Some(disk.backlog())),
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_bandwidth_bytes_per_second"),
        "The write bandwidth of the disk when it was last busy. Absent until then.",
        |at, out| each_disk(at, out, |disk| disk.report().bandwidth),
    )
    .by(DIRECTORY),
    gauge(
        MetricName::Plain("drave_log_directory_saturated"),
        "1 while the disk cannot keep up, and its writers take turns.",
        |at, out| each_disk(at, out, |disk| Some(u64::from(disk.report().is_saturated))),
    )
    .by(DIRECTORY),
    counter(
        MetricName::Plain("drave_log_directory_waits_total"),
        "Waits for a turn at the disk, by priority: `in_sync_replica`, `producer` or `background`.",
        disk_waits,
    )
    .by(&["logDirectory", "priority"]),
    row(
        MetricName::Bean("log", "LogFlushStats", "LogFlushRateAndTimeMs"),
        Kind::Durations,
        "Log flush (fsync) latency.",
        |at, out| out.durations(&[], &at.counters.measured(|state| Some(&state.log_flushes))),
    ),
    counter(
        MetricName::Plain("drave_log_deletions_total"),
        "Deletions from the logs of this broker. Each operation on a replica counts once, whatever its size.",
        |_, out| by_reason(out, DeletionReason::counts()),
    )
    .by(&["reason"]),
];
