//! The partitions of this broker. Their leaders report the facts about a partition.

use super::{Metric, counter, gauge, server};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Samples;
use common::metrics::{REQUESTS, RequestKind, TopicCount};
use kafka_protocol::messages::ApiKey;

const fn manager(name: &'static str) -> MetricName {
    server("ReplicaManager", name)
}

const fn partition(name: &'static str) -> MetricName {
    MetricName::Bean("cluster", "Partition", name)
}

const fn purgatory(name: &'static str) -> MetricName {
    server("DelayedOperationPurgatory", name)
}

fn delayed(_: &Observation, out: &mut Samples<'_>) {
    let waiting = |kind| REQUESTS.waiting(kind);
    let fetches = waiting(RequestKind::Api(ApiKey::Fetch as i16)) + waiting(RequestKind::FollowerFetch);
    out.gauge(&["Fetch"], fetches);
    out.gauge(&["Produce"], waiting(RequestKind::Api(ApiKey::Produce as i16)));
}

const PARTITION: &[&str] = &["topic", "partition"];

pub(super) const METRICS: &[Metric] = &[
    gauge(manager("LeaderCount"), "Partitions that this broker leads.", |at, out| {
        out.gauge(&[], at.led().count());
    }),
    gauge(manager("PartitionCount"), "Partitions with a replica on this broker.", |at, out| {
        out.gauge(&[], at.partitions.len() + at.offline_replicas);
    }),
    gauge(
        manager("ProducerIdCount"),
        "Producer ids whose state this broker holds, counted once for each replica.",
        |at, out| {
            out.gauge(&[], at.partitions.iter().map(|partition| partition.producer_ids).sum::<usize>());
        },
    ),
    gauge(manager("OfflineReplicaCount"), "Offline replicas on this broker.", |at, out| {
        out.gauge(&[], at.offline_replicas);
    }),
    gauge(
        manager("UnderReplicatedPartitions"),
        "Under-replicated partitions led by this broker: at least one replica is not in the ISR.",
        |at, out| out.gauge(&[], at.led().filter(|partition| partition.is_under_replicated()).count()),
    ),
    gauge(
        manager("UnderMinIsrPartitionCount"),
        "Partitions led by this broker whose ISR is smaller than min.insync.replicas.",
        |at, out| out.gauge(&[], at.led().filter(|partition| partition.is_under_min_isr()).count()),
    ),
    gauge(
        manager("AtMinIsrPartitionCount"),
        "Partitions led by this broker whose ISR size equals min.insync.replicas.",
        |at, out| out.gauge(&[], at.led().filter(|partition| partition.is_at_min_isr()).count()),
    ),
    gauge(
        manager("ReassigningPartitions"),
        "Partitions led by this broker that are being reassigned.",
        |at, out| {
            out.gauge(&[], at.led().filter(|partition| partition.image.is_reassigning()).count());
        },
    ),
    counter(
        manager("IsrShrinksPerSec"),
        "ISR shrinks: replicas left a partition's in-sync replica set.",
        |at, out| {
            out.counter(&[], at.traffic(TopicCount::IsrShrinks));
        },
    ),
    counter(
        manager("IsrExpandsPerSec"),
        "ISR expansions: replicas joined a partition's in-sync replica set.",
        |at, out| {
            out.counter(&[], at.traffic(TopicCount::IsrExpands));
        },
    ),
    counter(manager("FailedIsrUpdatesPerSec"), "ISR updates rejected by the controller.", |at, out| {
        out.counter(&[], at.traffic(TopicCount::FailedIsrUpdates));
    }),
    gauge(
        server("ReplicaFetcherManager", "MaxLag"),
        "The largest gap, in records, between the high watermark and the log end offset of any partition \
         led by this broker.",
        |at, out| {
            let lag = at.led().map(|partition| partition.offsets.log_end - partition.offsets.high_watermark);
            out.gauge(&["Replica"], lag.max().unwrap_or(0));
        },
    )
    .by(&["clientId"]),
    gauge(
        purgatory("NumDelayedOperations"),
        "Delayed requests waiting for records or for replication.",
        delayed,
    )
    .by(&["delayedOperation"]),
    gauge(
        purgatory("PurgatorySize"),
        "Purgatory size, which equals the number of delayed requests.",
        delayed,
    )
    .by(&["delayedOperation"]),
    gauge(partition("ReplicasCount"), "Assigned replicas.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, partition.image.replicas.len()));
    })
    .by(PARTITION),
    gauge(partition("InSyncReplicasCount"), "In-sync replicas (ISR).", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, partition.image.isr.len()));
    })
    .by(PARTITION),
    gauge(partition("UnderReplicated"), "1 if the partition is under-replicated.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, u8::from(partition.is_under_replicated())));
    })
    .by(PARTITION),
    gauge(partition("UnderMinIsr"), "1 if the ISR is smaller than min.insync.replicas.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, u8::from(partition.is_under_min_isr())));
    })
    .by(PARTITION),
    gauge(partition("AtMinIsr"), "1 if the ISR size equals min.insync.replicas.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, u8::from(partition.is_at_min_isr())));
    })
    .by(PARTITION),
    gauge(MetricName::Plain("kafka_topic_partition_current_offset"), "The high watermark.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, partition.offsets.high_watermark));
    })
    .by(PARTITION),
    gauge(MetricName::Plain("kafka_topic_partition_oldest_offset"), "The log start offset.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, partition.offsets.log_start));
    })
    .by(PARTITION),
    gauge(MetricName::Plain("kafka_topic_partition_leader"), "The leader's node id.", |at, out| {
        at.each_led(|_, labels| out.gauge(labels, at.node.0));
    })
    .by(PARTITION),
    gauge(MetricName::Plain("kafka_topic_partition_replicas"), "Assigned replicas.", |at, out| {
        at.each_led(|partition, labels| out.gauge(labels, partition.image.replicas.len()));
    })
    .by(PARTITION),
    gauge(
        MetricName::Plain("kafka_topic_partition_in_sync_replica"),
        "In-sync replicas (ISR).",
        |at, out| {
            at.each_led(|partition, labels| out.gauge(labels, partition.image.isr.len()));
        },
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("kafka_topic_partition_leader_is_preferred"),
        "1 if the preferred replica is the leader.",
        |at, out| {
            let is_preferred = |replicas: &[_]| replicas.first().is_some_and(|first: &_| at.is_me(first));
            at.each_led(|partition, labels| {
                out.gauge(labels, u8::from(is_preferred(&partition.image.replicas)));
            });
        },
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("kafka_topic_partition_under_replicated_partition"),
        "1 if the partition is under-replicated.",
        |at, out| {
            at.each_led(|partition, labels| out.gauge(labels, u8::from(partition.is_under_replicated())));
        },
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_metrics_partitions_omitted"),
        "Partitions omitted from per-partition metrics because this broker leads more than \
         drave.metrics.max.partitions.",
        |at, out| out.gauge(&[], if at.shows_partitions { 0 } else { at.led().count() }),
    ),
];
