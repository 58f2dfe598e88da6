//! Transactions that commit while one of their topics is deleted. The coordinator cannot write their markers there and
//! forgets them, so a restore would take them for interrupted and abort them.

use super::{Command, Decision, Inputs};
use crate::MetadataImage;
use crate::change::{Change, CommitMissed};
use common::types::{LeaderEpoch, Uuid};
use serde::{Deserialize, Serialize};

/// Remembers a commit for the restore of a deleted topic. The answer is false if the topic was restored without it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RecordMissedCommit {
    pub topic: Uuid,
    /// The leader epoch of partition 0 after the last restore before the transaction, or `LeaderEpoch::NONE`.
    pub restored_in: LeaderEpoch,
    pub producer_id: i64,
}

impl Command for RecordMissedCommit {
    type Answer = bool;

    fn decide(&self, image: &MetadataImage, _inputs: &mut Inputs<'_>) -> Decision<bool> {
        let RecordMissedCommit { topic, restored_in, producer_id } = *self;
        let deleted = image.topics.restorable_by_id(topic).map(|deleted| &deleted.topic);
        let Some(found) = deleted.or(image.topics.by_id(topic)) else { return Ok((vec![], true)) };
        let is_known = found.missed_commits.contains(&producer_id);
        let is_in_time = found.restored_in(0).unwrap_or(LeaderEpoch::NONE) <= restored_in;
        let is_new = deleted.is_some() && is_in_time && !is_known;
        let change = is_new.then_some(Change::CommitMissed(CommitMissed { topic, producer_id }));
        Ok((change.into_iter().collect(), is_in_time || is_known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::change::{DeletionBegun, TopicCreated, TopicRestored};

    #[test]
    fn a_missed_commit_survives_snapshots_until_the_next_deletion() {
        let id = Uuid::from_u128(1);
        let deletion = Change::DeletionBegun(DeletionBegun { id, at: 5 });
        let steps = [
            (Change::TopicCreated(TopicCreated { id, name: "t".into() }), vec![]),
            (deletion.clone(), vec![]),
            (Change::CommitMissed(CommitMissed { topic: id, producer_id: 7 }), vec![7]),
            (Change::TopicRestored(TopicRestored { id, leader_epochs: vec![LeaderEpoch(1)] }), vec![7]),
            (deletion, vec![]),
        ];
        let mut image = MetadataImage::default();
        for (change, expected) in steps {
            image.apply_all(&[change]).unwrap();
            let mut snapshot = vec![];
            image.write_snapshot(&mut snapshot).unwrap();
            let topics = MetadataImage::read_snapshot(&snapshot).unwrap().topics;
            let topic = topics.by_id(id).or(topics.restorable_by_id(id).map(|deleted| &deleted.topic));
            assert_eq!(*topic.unwrap().missed_commits, expected);
        }
    }
}
