//! The cluster and its metadata. The active controller reports the facts about brokers and partitions, all others
//! report 0.

use super::{Kind, Metric, counter, gauge, server, zero};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use common::types::BrokerId;

const fn controller(name: &'static str) -> MetricName {
    MetricName::Bean("controller", "KafkaController", name)
}

/// Why every deletion can end.
const DELETES: &str = "an offline node deletes its replicas when it rejoins.";

fn leader(at: &Observation) -> BrokerId {
    at.image.controller.filter(|_| at.status.leader.is_some()).unwrap_or(BrokerId::NONE)
}

pub(super) const METRICS: &[Metric] = &[
    gauge(controller("ActiveControllerCount"), "1 on the active controller.", |at, out| {
        out.gauge(&[], u8::from(at.is_controller()));
    }),
    gauge(controller("OfflinePartitionsCount"), "Offline partitions, which have no leader.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.offline_partitions));
    }),
    gauge(
        controller("PreferredReplicaImbalanceCount"),
        "Partitions whose leader is not the preferred replica.",
        |at, out| out.gauge(&[], at.decided(|cluster| cluster.imbalanced_partitions)),
    ),
    gauge(controller("GlobalTopicCount"), "Topics in the cluster.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.topics));
    }),
    gauge(controller("GlobalPartitionCount"), "Partitions in the cluster.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.partitions));
    }),
    gauge(controller("ActiveBrokerCount"), "Active (unfenced) brokers.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.active_brokers));
    }),
    gauge(controller("FencedBrokerCount"), "Fenced brokers.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.fenced_brokers));
    }),
    gauge(controller("TopicsToDeleteCount"), "Deleted topics that can still be restored.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.deleted_topics));
    }),
    gauge(
        controller("ReplicasToDeleteCount"),
        "Replicas of deleted topics that can still be restored.",
        |at, out| {
            out.gauge(&[], at.decided(|cluster| cluster.deleted_replicas));
        },
    ),
    zero(
        controller("TopicsIneligibleToDeleteCount"),
        Kind::Gauge,
        "Topics whose deletion is blocked.",
        DELETES,
    ),
    zero(
        controller("ReplicasIneligibleToDeleteCount"),
        Kind::Gauge,
        "Replicas whose deletion is blocked.",
        DELETES,
    ),
    gauge(
        controller("LastAppliedRecordOffset"),
        "The offset of the last metadata log entry applied by this node.",
        |at, out| out.gauge(&[], at.image.applied.index),
    ),
    counter(
        MetricName::Bean("controller", "ControllerStats", "UncleanLeaderElectionsPerSec"),
        "Unclean leader elections by this controller. The new leader may lack acknowledged records.",
        |at, out| out.counter(&[], at.counters.counted(|state| state.unclean_elections)),
    ),
    gauge(MetricName::Plain("kafka_brokers"), "Active (unfenced) brokers.", |at, out| {
        out.gauge(&[], at.decided(|cluster| cluster.active_brokers));
    }),
    gauge(MetricName::Plain("kafka_broker_info"), "1 for each active (unfenced) broker.", |at, out| {
        for broker in at.image.brokers.alive().filter(|_| at.is_controller()) {
            let address = broker.listeners.first().map(|first| format!("{}:{}", first.host, first.port));
            out.gauge(&[&broker.id.to_string(), &address.unwrap_or_default()], 1);
        }
    })
    .by(&["id", "address"]),
    gauge(
        server("KafkaServer", "BrokerState"),
        "The broker state: 2 is recovering, 3 running, 6 shutting down.",
        |at, out| out.gauge(&[], at.state as u8),
    ),
    gauge(
        MetricName::Pair(
            "kafka_server_raftmetrics_current_leader",
            "kafka_server_raft_metrics_current_leader",
        ),
        "The node id of the active controller, or -1.",
        |at, out| out.gauge(&[], leader(at).0),
    ),
    gauge(
        MetricName::Pair("kafka_server_raftmetrics_current_vote", "kafka_server_raft_metrics_current_vote"),
        "The id of the node that this node voted for, or -1. A follower reports its leader.",
        |at, out| out.gauge(&[], leader(at).0),
    ),
    gauge(
        MetricName::Pair("kafka_server_raftmetrics_current_epoch", "kafka_server_raft_metrics_current_epoch"),
        "The current epoch (Raft term) of the metadata quorum.",
        |at, out| out.gauge(&[], at.status.term),
    ),
    gauge(
        MetricName::Pair(
            "kafka_server_raftmetrics_high_watermark",
            "kafka_server_raft_metrics_high_watermark",
        ),
        "The offset of the last metadata log entry applied by this node.",
        |at, out| out.gauge(&[], at.image.applied.index),
    ),
    gauge(
        MetricName::Pair(
            "kafka_server_raftmetrics_log_end_offset",
            "kafka_server_raft_metrics_log_end_offset",
        ),
        "The offset after the last metadata log entry applied by this node.",
        |at, out| out.gauge(&[], at.image.applied.index + 1),
    ),
    gauge(
        MetricName::Pair(
            "kafka_server_raftmetrics_commit_latency_avg",
            "kafka_server_raft_metrics_commit_latency_avg",
        ),
        "This controller's mean metadata commit latency in milliseconds, over the last minute or two.",
        |at, out| {
            let commits = at.counters.measured(|state| Some(&state.metadata_commits));
            out.gauge(&[], commits.recent.mean() * 1e3);
        },
    ),
    gauge(
        MetricName::Pair(
            "kafka_server_raftmetrics_append_records_rate",
            "kafka_server_raft_metrics_append_records_rate",
        ),
        "Entries appended to the metadata log per second, over the last minute or two.",
        |at, out| out.gauge(&[], at.counters.counted(|state| state.metadata_index).per_second),
    ),
];
