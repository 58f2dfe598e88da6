//! Consumer groups. The coordinator of a group reports it.

use super::{Kind, Metric, gauge, zero};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Samples;
use crate::services::lag::group_lag::{GroupLag, LagInTopic, PartitionLag};

const fn manager(name: &'static str) -> MetricName {
    MetricName::Bean("coordinator_group", "GroupMetadataManager", name)
}

const PARTITION: &[&str] = &["consumergroup", "topic", "partition"];
const TOPIC: &[&str] = &["consumergroup", "topic"];

fn in_state(at: &Observation, out: &mut Samples<'_>, state: &str) {
    out.gauge(&[], at.group_counts.states.get(state).unwrap_or(&0));
}

fn shown_partitions<'a>(at: &Observation, group: &'a GroupLag) -> &'a [PartitionLag] {
    if at.shows_partitions { &group.partitions } else { &[] }
}

/// Writes a value for each partition with a committed offset for which it is known.
fn each_partition(at: &Observation, out: &mut Samples<'_>, value: impl Fn(&PartitionLag) -> Option<f64>) {
    for group in out.part_of(&at.groups) {
        for lag in shown_partitions(at, group) {
            if let Some(value) = value(lag) {
                out.gauge(&[&group.group, &lag.topic, &lag.partition.to_string()], value);
            }
        }
    }
}

fn each_topic(at: &Observation, out: &mut Samples<'_>, sum: impl Fn(&LagInTopic) -> i64) {
    for GroupLag { group, topics, .. } in out.part_of(&at.groups) {
        topics.iter().for_each(|lag| out.gauge(&[group, &lag.topic], sum(lag)));
    }
}

/// Alerts depend on this metric, so a group without series for its partitions has one for each topic.
fn lag_seconds(at: &Observation, out: &mut Samples<'_>) {
    let age = |has_lag: bool, since: Option<i64>| {
        if has_lag { Some((at.now_ms - since?).max(0) as f64 / 1e3) } else { Some(0.0) }
    };
    each_partition(at, out, |lag| age(lag.records? > 0, lag.unread_since));
    for group in out.part_of(&at.groups).iter().filter(|group| shown_partitions(at, group).is_empty()) {
        for lag in group.topics.iter().filter(|lag| lag.known > 0) {
            if let Some(seconds) = age(lag.records > 0, lag.unread_since) {
                out.gauge(&[&group.group, &lag.topic], seconds);
            }
        }
    }
}

pub(super) const METRICS: &[Metric] = &[
    gauge(manager("NumGroups"), "Groups that this broker coordinates.", |at, out| {
        out.gauge(&[], at.group_counts.groups);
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
        out.gauge(&[], at.group_counts.offsets);
    }),
    gauge(MetricName::Plain("kafka_consumergroup_members"), "Members of a group.", |at, out| {
        out.part_of(&at.groups).iter().for_each(|group| out.gauge(&[&group.group], group.members));
    })
    .by(&["consumergroup"]),
    gauge(MetricName::Plain("kafka_consumergroup_current_offset"), "The committed offset.", |at, out| {
        each_partition(at, out, |lag| Some(lag.committed as f64));
    })
    .by(PARTITION),
    gauge(
        MetricName::Plain("kafka_consumergroup_current_offset_sum"),
        "The sum of the committed offsets over a topic's partitions.",
        |at, out| each_topic(at, out, |lag| lag.committed),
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
        |at, out| each_topic(at, out, |lag| lag.records),
    )
    .by(TOPIC),
    gauge(
        MetricName::Plain("drave_consumergroup_lag_seconds"),
        "The age of the first record after the committed offset, or 0 if there is none. A group without per-partition \
         metrics reports the highest age in each topic, without the `partition` label.",
        lag_seconds,
    )
    .by(PARTITION),
    gauge(
        MetricName::Plain("drave_metrics_groups_omitted"),
        "Unused groups that have no metrics of their own because of drave.metrics.max.partitions.",
        |at, out| out.gauge(&[], at.group_counts.omitted),
    ),
];
