//! The assignor `range`.

use super::{PartitionCounts, Subscriber};
use crate::group::consumer::records::PartitionSet;
use common::types::TopicPartition;

/// Static members come first, in the order of their instance ids, so that they keep their ranges when they restart.
pub(super) fn assign(subscribers: &[Subscriber<'_>], counts: &PartitionCounts) -> Vec<PartitionSet> {
    let mut order: Vec<usize> = (0..subscribers.len()).collect();
    order.sort_by_key(|at| {
        let Subscriber { id, instance, .. } = subscribers[*at];
        (instance.is_none(), instance, id)
    });
    let mut targets = vec![PartitionSet::new(); subscribers.len()];
    for (&topic, &count) in counts {
        let of_topic: Vec<usize> =
            order.iter().copied().filter(|at| subscribers[*at].topics.contains(&topic)).collect();
        let mut first = 0;
        for (place, &at) in of_topic.iter().enumerate() {
            let each = count / of_topic.len() as i32;
            let remainder = count as usize % of_topic.len();
            let next = first + each + i32::from(place < remainder);
            targets[at].extend((first..next).map(|partition| TopicPartition { topic, partition }));
            first = next;
        }
    }
    targets
}
