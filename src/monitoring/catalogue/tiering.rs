//! Tiered storage. Sizes are reported by the leaders of the partitions.

use super::logs::by_reason;
use super::topics::{TOPIC, each, traffic};
use super::{Kind, Metric, counter, gauge, row};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Samples;
use common::metrics::TopicCount;
use replication::partition::replica::TierUsage;
use tiered::{ObjectDeletion, StoreRetry};
use transport::wire::backup::BackupOverview;

fn usage(at: &Observation, out: &mut Samples<'_>, value: fn(&TierUsage) -> u64) {
    out.gauge(&[], at.tiered_topics.values().map(value).sum::<u64>());
    at.tiered_topics.iter().for_each(|(topic, usage)| out.gauge(&[topic], value(usage)));
}

fn backups(at: &Observation, out: &mut Samples<'_>, value: fn(&BackupOverview) -> Option<i64>) {
    if let Some(value) = at.backups.as_ref().and_then(value) {
        out.gauge(&[], value);
    }
}

pub(super) const METRICS: &[Metric] = &[
    counter(traffic("RemoteCopyRequestsPerSec"), "Segment uploads.", |at, out| {
        each(at, out, TopicCount::RemoteCopyRequests);
    })
    .by(TOPIC),
    counter(traffic("RemoteCopyErrorsPerSec"), "Failed segment uploads.", |at, out| {
        each(at, out, TopicCount::RemoteCopyErrors);
    })
    .by(TOPIC),
    counter(traffic("RemoteCopyBytesPerSec"), "Bytes of records uploaded.", |at, out| {
        each(at, out, TopicCount::RemoteCopyBytes);
    })
    .by(TOPIC),
    counter(
        traffic("RemoteFetchRequestsPerSec"),
        "Downloads of blocks and indexes for clients.",
        |at, out| {
            each(at, out, TopicCount::RemoteFetchRequests);
        },
    )
    .by(TOPIC),
    counter(traffic("RemoteFetchErrorsPerSec"), "Downloads that failed after their retries.", |at, out| {
        each(at, out, TopicCount::RemoteFetchErrors);
    })
    .by(TOPIC),
    counter(traffic("RemoteFetchBytesPerSec"), "Bytes downloaded for clients.", |at, out| {
        each(at, out, TopicCount::RemoteFetchBytes);
    })
    .by(TOPIC),
    counter(traffic("RemoteDeleteRequestsPerSec"), "Deletions of remote segments.", |at, out| {
        each(at, out, TopicCount::RemoteDeleteRequests);
    })
    .by(TOPIC),
    counter(traffic("RemoteDeleteErrorsPerSec"), "Failed deletions of remote segments.", |at, out| {
        each(at, out, TopicCount::RemoteDeleteErrors);
    })
    .by(TOPIC),
    gauge(traffic("RemoteCopyLagBytes"), "Bytes of closed segments that await their upload.", |at, out| {
        usage(at, out, |usage| usage.lag_bytes);
    })
    .by(TOPIC),
    gauge(traffic("RemoteCopyLagSegments"), "Closed segments that await their upload.", |at, out| {
        usage(at, out, |usage| usage.lag_segments);
    })
    .by(TOPIC),
    gauge(traffic("RemoteLogSizeBytes"), "Bytes of records in the object store.", |at, out| {
        usage(at, out, |usage| usage.remote_bytes);
    })
    .by(TOPIC),
    gauge(
        MetricName::Plain("drave_object_store_writable"),
        "1 while this broker holds the lease on the object store, and 0 while it may only read.",
        |at, out| {
            if let Some(store) = &at.object_store {
                out.gauge(&[], u8::from(store.check_writable().is_ok()));
            }
        },
    ),
    gauge(
        MetricName::Plain("drave_backup_last_complete_timestamp_seconds"),
        "The start of the last complete backup. Reported by the broker that takes the backups.",
        |at, out| backups(at, out, |all| Some(all.last_complete? / 1000)),
    ),
    gauge(
        MetricName::Plain("drave_backup_uncovered_topics"),
        "Topics whose records the backups lack. `drave status` names them.",
        |at, out| backups(at, out, |all| Some(all.uncovered_topics.len() as i64)),
    ),
    gauge(
        MetricName::Plain("drave_backup_last_verified_timestamp_seconds"),
        "The last verification that has found all objects of a backup.",
        |at, out| backups(at, out, |all| Some(all.verified_at? / 1000)),
    ),
    gauge(
        MetricName::Plain("drave_backup_only_bytes"),
        "Bytes of records that only backups hold, as of the last complete one.",
        |at, out| backups(at, out, |all| Some(all.backup_only_bytes? as i64)),
    ),
    counter(
        MetricName::Plain("drave_object_deletions_total"),
        "Objects that this broker has deleted from the object store.",
        |_, out| by_reason(out, ObjectDeletion::counts()),
    )
    .by(&["reason"]),
    counter(
        MetricName::Plain("drave_object_store_retries_total"),
        "Repeated requests to the object store.",
        |_, out| by_reason(out, StoreRetry::counts()),
    )
    .by(&["reason"]),
    gauge(
        MetricName::Plain("drave_object_store_request_limit"),
        "Requests that may run at once. Below 64 while the object store throttles.",
        |at, out| {
            if let Some(store) = &at.object_store {
                out.gauge(&[], store.request_limit());
            }
        },
    ),
    row(
        MetricName::Plain("drave_object_store_rate_limited_seconds_total"),
        Kind::Counter,
        "Time during which uploads (copy) or downloads (fetch) have waited for their rate limit.",
        |at, out| {
            if let Some(store) = &at.object_store {
                out.gauge(&["copy"], store.copy_limit.waited().as_secs_f64());
                out.gauge(&["fetch"], store.fetch_limit.waited().as_secs_f64());
            }
        },
    )
    .by(&["direction"]),
];
