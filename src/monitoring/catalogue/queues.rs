//! Topics that keep records until some groups have finished them. The leader of a partition reports them.

use super::{Metric, counter, gauge};
use crate::monitoring::names::MetricName;
use crate::monitoring::observation::Observation;
use crate::monitoring::page::Counted;
use crate::services::queues::ObservedQueue;

const QUEUE: &[&str] = &["topic", "partition", "group"];

/// Calls `write` with each partition of a queue that this broker leads, and with its labels.
fn each(at: &Observation, mut write: impl FnMut(&ObservedQueue, &[&str])) {
    for queue in at.queues.iter().filter(|_| at.shows_partitions) {
        write(queue, &[&queue.topic, &queue.partition.to_string(), &queue.slowest]);
    }
}

pub(super) const METRICS: &[Metric] = &[
    gauge(
        MetricName::Plain("drave_queue_unfinished_records"),
        "Records that the slowest group in `drave.queue.groups` has not settled.",
        |at, out| each(at, |queue, labels| out.gauge(labels, queue.unfinished)),
    )
    .by(QUEUE),
    gauge(
        MetricName::Plain("drave_queue_full"),
        "1 while the queue is full and producers are blocked by the slowest group in `drave.queue.groups`.",
        |at, out| each(at, |queue, labels| out.gauge(labels, u8::from(queue.is_full))),
    )
    .by(QUEUE),
    gauge(
        MetricName::Plain("drave_queue_deduplication_ids"),
        "Deduplication ids that the leader of a FIFO queue remembers; see `drave.fifo.max.ids`.",
        |at, out| at.fifo_queues.iter().for_each(|queue| out.gauge(&[&queue.topic], queue.counts.ids)),
    )
    .by(&["topic"]),
    counter(
        MetricName::Plain("drave_queue_dropped_duplicates_total"),
        "Messages that the leader of a FIFO queue has confirmed, but not stored a second time.",
        |at, out| {
            for queue in &at.fifo_queues {
                out.counter(&[&queue.topic], Counted { total: queue.counts.duplicates, per_second: 0.0 });
            }
        },
    )
    .by(&["topic"]),
];
