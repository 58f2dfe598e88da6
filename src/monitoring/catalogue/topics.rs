//! The traffic of topics. Each broker reports its own part.

use super::{Kind, Metric, counter, gauge, server, zero};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Samples;
use common::metrics::TopicCount;

pub(super) const fn traffic(name: &'static str) -> MetricName {
    server("BrokerTopicMetrics", name)
}

pub(super) const TOPIC: &[&str] = &["topic"];

/// One series for all topics, without a label, and one for each topic that had traffic.
pub(super) fn each(at: &Observation, out: &mut Samples<'_>, count: TopicCount) {
    out.counter(&[], at.traffic(count));
    at.each_topic(count, |topic, counted| out.counter(&[topic], counted));
}

pub(super) const METRICS: &[Metric] = &[
    counter(traffic("MessagesInPerSec"), "Records that this broker appended as the leader.", |at, out| {
        each(at, out, TopicCount::RecordsIn);
    })
    .by(TOPIC),
    counter(
        traffic("BytesInPerSec"),
        "Bytes of records that this broker appended as the leader.",
        |at, out| {
            each(at, out, TopicCount::BytesIn);
        },
    )
    .by(TOPIC),
    counter(traffic("BytesOutPerSec"), "Bytes of records sent to consumers.", |at, out| {
        each(at, out, TopicCount::BytesOut);
    })
    .by(TOPIC),
    counter(traffic("ReplicationBytesInPerSec"), "Bytes of records received from leaders.", |at, out| {
        out.counter(&[], at.traffic(TopicCount::ReplicationBytesIn));
    }),
    counter(traffic("ReplicationBytesOutPerSec"), "Bytes of records sent to followers.", |at, out| {
        out.counter(&[], at.traffic(TopicCount::ReplicationBytesOut));
    }),
    counter(
        traffic("TotalProduceRequestsPerSec"),
        "Produce requests, counted once per partition.",
        |at, out| {
            each(at, out, TopicCount::ProduceRequests);
        },
    )
    .by(TOPIC),
    counter(
        traffic("FailedProduceRequestsPerSec"),
        "Failed Produce requests, counted once per partition.",
        |at, out| {
            each(at, out, TopicCount::FailedProduceRequests);
        },
    )
    .by(TOPIC),
    counter(
        traffic("BytesRejectedPerSec"),
        "Bytes in batches rejected for exceeding max.message.bytes.",
        |at, out| {
            each(at, out, TopicCount::BytesRejected);
        },
    )
    .by(TOPIC),
    counter(
        traffic("NoKeyCompactedTopicRecordsPerSec"),
        "Records rejected because a compacted topic requires a key.",
        |at, out| out.counter(&[], at.traffic(TopicCount::RecordsWithoutKey)),
    ),
    counter(
        traffic("InvalidMagicNumberRecordsPerSec"),
        "Batches rejected for using an old message format.",
        |at, out| {
            out.counter(&[], at.traffic(TopicCount::OldFormatBatches));
        },
    ),
    counter(
        traffic("InvalidMessageCrcRecordsPerSec"),
        "Batches rejected for an invalid length or checksum (CRC).",
        |at, out| out.counter(&[], at.traffic(TopicCount::CorruptBatches)),
    ),
    counter(
        traffic("InvalidOffsetOrSequenceRecordsPerSec"),
        "Batches rejected because the records do not match the batch header.",
        |at, out| out.counter(&[], at.traffic(TopicCount::InvalidBatches)),
    ),
    counter(traffic("TotalFetchRequestsPerSec"), "Fetch requests, counted once per partition.", |at, out| {
        each(at, out, TopicCount::FetchRequests);
    })
    .by(TOPIC),
    counter(
        traffic("FailedFetchRequestsPerSec"),
        "Failed Fetch requests, counted once per partition.",
        |at, out| {
            each(at, out, TopicCount::FailedFetchRequests);
        },
    )
    .by(TOPIC),
    zero(
        traffic("ProduceMessageConversionsPerSec"),
        Kind::Counter,
        "Records converted to another message format on produce.",
        "Drave stores only the current format and rejects others.",
    ),
    zero(
        traffic("FetchMessageConversionsPerSec"),
        Kind::Counter,
        "Records converted to another message format on fetch.",
        "Drave sends only the current format.",
    ),
    gauge(
        MetricName::Plain("kafka_topic_partitions"),
        "The topic's partition count, reported by the leader of partition 0.",
        |at, out| {
            for partition in at.led().filter(|partition| partition.image.index == 0) {
                let partitions =
                    at.image.topics.by_name(&partition.topic).map_or(0, |topic| topic.partition_count());
                out.gauge(&[&partition.topic], partitions);
            }
        },
    )
    .by(TOPIC),
];
