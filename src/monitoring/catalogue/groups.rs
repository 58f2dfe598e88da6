//! Consumer groups. The coordinator of a group reports it.

use super::{Kind, Metric, gauge, zero};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Samples;
use crate::services::lag::group_lag::{GroupLag, PartitionLag};

const fn manager(name: &'static str) -> MetricName {
    MetricName::Bean("coordinator_group", "GroupMetadataManager", name)
}

const PARTITION: &[&str] = &["consumergroup", "topic", "partition"];
const TOPIC: &[&str] = &["consumergroup", "topic"];

fn in_state(at: &Observation, out: &mut Samples<'_>, state: &str) {
    out.gauge(&[], at.groups.iter().filter(|group| group.state == state).count());
}

/// Writes a value for each partition with a committed offset for which it is known.
fn each_partition(at: &Observation, out: &mut Samples<'_>, value: impl Fn(&PartitionLag) -> Option<f64>) {
    for group in at.groups.iter().filter(|_| at.shows_partitions) {
        for lag in &group.partitions {
            let partition = lag.partition.to_string();
            if let Some(value) = value(lag) {
                out.gauge(&[&group.group, &lag.topic, &partition], value);
            }
        }
    }
}

/// Writes the sum over the partitions of each topic. Partitions without the value do not count.
fn each_topic(at: &Observation, out: &mut Samples<'_>, value: impl Fn(&PartitionLag) -> Option<f64>) {
    let is_same = |a: &PartitionLag, b: &PartitionLag| a.topic == b.topic;
    for GroupLag { group, partitions, .. } in at.groups.iter() {
        for partitions in partitions.chunk_by(is_same) {
            let sum: f64 = partitions.iter().filter_map(&value).sum();
            out.gauge(&[group, &partitions[0].topic], sum);
        }
    }
}

pub(super) const METRICS: &[Metric] = &[
    gauge(manager("NumGroups"), "Groups that this broker coordinates.", |at, out| {
        out.gauge(&[], at.groups.len());
    }),
    gauge(
        manager("NumGroupsStable"),
        "Stable groups, whose members have received their assignments.",
        |at, out| {
            in_state(at, out, "Stable");
        },
    ),
    gauge(manager("NumGroupsEmpty"), "Groups without members.", |at, out| in_state(at, out, "Empty")),
    gauge(
        manager("NumGroupsPreparingRebalance"),
        "Rebalancing groups waiting for members to join.",
        |at, out| {
            in_state(at, out, "PreparingRebalance");
        },
    ),
    gauge(
        manager("NumGroupsCompletingRebalance"),
        "Rebalancing groups waiting for an assignment.",
        |at, out| {
            in_state(at, out, "CompletingRebalance");
        },
    ),
    zero(
        manager("NumGroupsDead"),
        Kind::Gauge,
        "Groups that are being deleted.",
        "groups are deleted immediately.",
    ),
    gauge(manager("NumOffsets"), "Committed offsets.", |at, out| {
        out.gauge(&[], at.groups.iter().map(|group| group.partitions.len()).sum::<usize>());
    }),
    gauge(MetricName::Plain("kafka_consumergroup_members"), "Members of a group.", |at, out| {
        at.groups.iter().for_each(|group| out.gauge(&[&group.group], group.members));
    })
    .by(&["consumergroup"]),
    gauge(MetricName::Plain("kafka_consumergroup_current_offset"), "The committed offset.", |at, out| {
        each_partition(at, out, |lag| Some(lag.committed as f64));
    })
    .by(PARTITION),
    gauge(
        MetricName::Plain("kafka_consumergroup_current_offset_sum"),
        "The sum of the committed offsets over a topic's partitions.",
        |at, out| each_topic(at, out, |lag| Some(lag.committed as f64)),
    )
    .by(TOPIC),
    gauge(
        MetricName::Plain("kafka_consumergroup_lag"),
        "Consumer lag: records between the committed offset and the high watermark.",
        |at, out| each_partition(at, out, |lag| lag.records.map(|records| records as f64)),
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("kafka_consumergroup_lag_sum"),
        "Consumer lag summed over a topic's partitions.",
        |at, out| {
            each_topic(at, out, |lag| lag.records.map(|records| records as f64));
        },
    )
    .by(TOPIC),
    gauge(
        MetricName::Plain("drave_consumergroup_lag_seconds"),
        "The age of the first record after the committed offset, or 0 if there is none.",
        |at, out| {
            each_partition(at, out, |lag| match (lag.records?, lag.unread_since) {
                (0, _) => Some(0.0),
                (_, since) => Some((at.now_ms - since?).max(0) as f64 / 1e3),
            });
        },
    )
    .by(PARTITION),
];
