//! Contradictions among the settings of one feature.

use crate::{TieringConfig, TopicConfig, TopicSetting};

/// Values with which a topic would take no records, or not delete them as requested.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LimitConflict {
    #[error("A queue with a limit of 0 would reject all records.")]
    ZeroQueueLimit,
    #[error("A queue limit requires drave.queue.groups.")]
    LimitWithoutQueue,
    #[error("drave.queue.groups contains an empty group name.")]
    EmptyGroupName,
    #[error("A queue requires cleanup.policy=delete.")]
    QueueWithoutDeletion,
    #[error("local.{key} is {local}, which retains more than {key}, which is {total}.")]
    LocalAboveTotal { key: &'static str, local: i64, total: i64 },
    #[error("With remote.log.copy.disable=true, new records stay on disk: set local.{key}=-2.")]
    LocalWithoutUploads { key: &'static str },
}

impl LimitConflict {
    /// The first conflict that a change introduces. A topic may keep the conflicts that it has.
    pub fn find_new(before: &TopicConfig, after: &TopicConfig) -> Option<LimitConflict> {
        let [old, new] = [before, after].map(|topic| [of_queue(topic), of_tiering(topic)].concat());
        new.into_iter().find(|conflict| !old.contains(conflict))
    }
}

fn of_queue(topic: &TopicConfig) -> Vec<LimitConflict> {
    let limits = [topic.queue_max_bytes, topic.queue_max_records];
    let is_queue = !topic.queue_groups.is_empty();
    let conflicts = [
        (LimitConflict::ZeroQueueLimit, limits.contains(&0)),
        (LimitConflict::LimitWithoutQueue, !is_queue && limits.iter().any(|limit| *limit > 0)),
        (LimitConflict::EmptyGroupName, topic.queue_groups.iter().any(String::is_empty)),
        (LimitConflict::QueueWithoutDeletion, is_queue && !topic.cleanup.delete),
    ];
    conflicts.into_iter().filter_map(|(conflict, applies)| applies.then_some(conflict)).collect()
}

fn of_tiering(topic: &TopicConfig) -> Vec<LimitConflict> {
    let mut conflicts = vec![];
    for (key, local, total) in [
        (TopicSetting::RETENTION_MS.name, topic.tiering.local_retention_ms, topic.retention_ms),
        (TopicSetting::RETENTION_BYTES.name, topic.tiering.local_retention_bytes, topic.retention_bytes),
    ] {
        if !topic.tiering.is_enabled || local == TieringConfig::LIKE_TOTAL || local == total {
            continue;
        }
        if topic.cleanup.delete && total >= 0 && !(0..total).contains(&local) {
            conflicts.push(LimitConflict::LocalAboveTotal { key, local, total });
        }
        if topic.tiering.is_copy_disabled {
            conflicts.push(LimitConflict::LocalWithoutUploads { key });
        }
    }
    conflicts
}
