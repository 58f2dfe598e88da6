//! Transactional offset commits, replayed from the log.

use super::command::{GroupCommand, GroupReply};
use super::driver::{Driver, config};
use crate::group::command::{DeleteOffsets, FetchOffsets, FetchedOffset};
use crate::group::machine::GroupMachine;
use crate::group::records::{GroupEvent, OffsetCommit, OffsetKey};
use crate::machine::{CoordinatorMachine, Replayed};
use common::types::{ErrorCode, LeaderEpoch, Uuid, Wall};

const NO_PRODUCER: i64 = -1;

/// A log that the machine replays entry by entry.
struct Log(Driver);

impl Log {
    fn new() -> Self {
        Log(Driver::new(config()))
    }

    fn commit(&mut self, producer_id: i64, offset: i64) -> &mut Self {
        let key = OffsetKey { group: "g".into(), topic: "t".into(), partition: 0 };
        let value = OffsetCommit {
            observed_epoch: None,
            last_copy: None,
            start: None,
            offset,
            leader_epoch: LeaderEpoch::NONE,
            metadata: String::new(),
            committed_at: Wall::from_unix_ms(0),
            expires_at: None,
            topic_id: Uuid::nil(),
        };
        let record = GroupEvent::Offset { key, value: Some(value) }.encode();
        self.replay(Replayed::Record { producer_id, record })
    }

    fn end(&mut self, producer_id: i64, committed: bool) -> &mut Self {
        self.replay(Replayed::Marker { producer_id, committed })
    }

    fn replay(&mut self, replayed: Replayed) -> &mut Self {
        let event = GroupMachine::decode(replayed).unwrap();
        self.0.machine.apply(&event);
        self
    }

    fn fetch(&mut self, require_stable: bool) -> FetchedOffset {
        let topics = Some(vec![("t".to_owned(), vec![0])]);
        let fetch = FetchOffsets { group: "g".to_owned(), member: None, topics, require_stable };
        let (_, mut outcome) = self.0.command(GroupCommand::FetchOffsets(fetch));
        match outcome.replies.remove(0).1 {
            Some(GroupReply::Fetch(Ok(topics))) => topics[0].partitions[0].clone(),
            other => panic!("{other:?}"),
        }
    }

    fn offset(&mut self) -> i64 {
        self.fetch(false).offset
    }
}

#[test]
fn offsets_become_committed_with_their_transaction() {
    let mut log = Log::new();
    assert_eq!(log.commit(7, 10).offset(), -1);
    assert_eq!(log.fetch(true).error, Some(ErrorCode::UnstableOffsetCommit));
    assert_eq!(log.end(8, true).offset(), -1, "another producer's transaction ended");
    assert_eq!(log.end(7, true).offset(), 10);
    assert_eq!(log.fetch(true).error, None);
    assert_eq!(log.commit(7, 20).end(7, false).offset(), 10, "aborted");
    assert_eq!(log.end(7, true).offset(), 10);
}

#[test]
fn the_later_of_two_offsets_in_the_log_wins() {
    assert_eq!(Log::new().commit(7, 10).commit(NO_PRODUCER, 11).end(7, true).offset(), 11);
    assert_eq!(Log::new().commit(NO_PRODUCER, 11).commit(7, 10).end(7, true).offset(), 10);
    assert_eq!(Log::new().commit(7, 10).commit(8, 20).end(8, true).end(7, true).offset(), 20);
}

#[test]
fn committing_a_transaction_does_not_restore_deleted_offsets() {
    let mut log = Log::new();
    log.commit(7, 10);
    let topics = vec![("t".to_owned(), vec![0])];
    let (_, outcome) =
        log.0.command(GroupCommand::DeleteOffsets(DeleteOffsets { group: "g".to_owned(), topics }));
    assert_eq!(outcome.events.len(), 1, "pending offsets need a tombstone too");
    assert_eq!(log.end(7, true).offset(), -1);
}
