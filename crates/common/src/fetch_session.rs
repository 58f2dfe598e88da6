//! The fetcher's side of a fetch session (KIP-227): requests contain only partitions whose position has changed.

use crate::types::TopicPartition;
use std::collections::{BTreeMap, BTreeSet};

/// Session epoch of a full request that asks for a session.
const INITIAL_EPOCH: i32 = 0;

/// `T` is the position and the limits of a partition.
#[derive(Debug)]
pub struct ClientFetchSession<T> {
    id: i32,
    epoch: i32,
    /// The leader has no room for a session.
    is_refused: bool,
    /// The leader has offered its follower a stream, until the session ends.
    has_stream_offer: bool,
    targets: BTreeMap<TopicPartition, T>,
    /// Added or moved since the last request.
    changed: BTreeSet<TopicPartition>,
    /// Removed since the last request.
    forgotten: BTreeSet<TopicPartition>,
}

/// The session's part of a request.
#[derive(Debug, PartialEq, Eq)]
pub struct SessionHeader<T> {
    pub id: i32,
    pub epoch: i32,
    pub changed: Vec<(TopicPartition, T)>,
    pub forgotten: Vec<TopicPartition>,
}

impl<T> Default for ClientFetchSession<T> {
    fn default() -> Self {
        let (id, epoch, is_refused, has_stream_offer, targets, changed, forgotten) = Default::default();
        ClientFetchSession { id, epoch, is_refused, has_stream_offer, targets, changed, forgotten }
    }
}

impl<T: Copy + PartialEq> ClientFetchSession<T> {
    /// Adds a partition, or moves its fetch position.
    pub fn add(&mut self, id: TopicPartition, target: T) {
        if self.targets.insert(id, target) != Some(target) {
            self.changed.insert(id);
        }
        if self.forgotten.remove(&id) {
            self.changed.insert(id);
        }
    }

    pub fn remove(&mut self, id: TopicPartition) {
        if self.targets.remove(&id).is_some() {
            self.changed.remove(&id);
            self.forgotten.insert(id);
        }
    }

    pub fn id(&self) -> i32 {
        self.id
    }

    pub fn has_stream_offer(&self) -> bool {
        self.has_stream_offer
    }

    /// The partitions in their order, with the positions of the next request.
    pub fn targets(&self) -> impl Iterator<Item = (&TopicPartition, &T)> {
        self.targets.iter()
    }

    pub fn target(&self, id: &TopicPartition) -> Option<&T> {
        self.targets.get(id)
    }

    pub fn is_empty(&self) -> bool {
        self.targets.is_empty()
    }

    /// Whether the next request asks for a session, and the leader may have room for it.
    pub fn is_new(&self) -> bool {
        self.epoch == INITIAL_EPOCH && !self.is_refused
    }

    /// Returns the changes since the last request.
    pub fn next_header(&mut self) -> SessionHeader<T> {
        let changed = std::mem::take(&mut self.changed);
        let forgotten = std::mem::take(&mut self.forgotten);
        let ClientFetchSession { id, epoch, ref targets, .. } = *self;
        let is_full = epoch == INITIAL_EPOCH;
        let copy = |(id, target): (&TopicPartition, &T)| (*id, *target);
        let changed = if is_full {
            targets.iter().map(copy).collect()
        } else {
            changed.iter().filter_map(|id| targets.get_key_value(id)).map(copy).collect()
        };
        SessionHeader { id, epoch, changed, forgotten: forgotten.into_iter().filter(|_| !is_full).collect() }
    }

    /// Continues with the session id of the response. With id 0 there is no session, and each request is full.
    pub fn response_received(&mut self, id: i32, offers_stream: bool) {
        self.id = id;
        self.has_stream_offer |= offers_stream;
        self.is_refused = id == 0;
        self.epoch = match self.epoch {
            _ if id == 0 => INITIAL_EPOCH,
            i32::MAX => 1,
            epoch => epoch + 1,
        };
    }

    /// Begins a new session after a failed request. The next request names the old one, which ends it.
    pub fn reset(&mut self) {
        self.epoch = INITIAL_EPOCH;
        self.has_stream_offer = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Offset, Uuid};

    fn at(partition: i32) -> TopicPartition {
        TopicPartition { topic: Uuid::from_u128(7), partition }
    }

    /// The next request for exactly these partitions: session id, epoch, changed and forgotten partitions.
    fn next(
        session: &mut ClientFetchSession<Offset>,
        offsets: &[(i32, Offset)],
    ) -> (i32, i32, Vec<i32>, Vec<i32>) {
        let targets: Vec<TopicPartition> = session.targets.keys().copied().collect();
        let is_removed = |id: &TopicPartition| !offsets.iter().any(|(partition, _)| at(*partition) == *id);
        targets.into_iter().filter(is_removed).for_each(|id| session.remove(id));
        offsets.iter().for_each(|(partition, offset)| session.add(at(*partition), *offset));
        let next = session.next_header();
        let changed = next.changed.iter().map(|(at, _)| at.partition).collect();
        (next.id, next.epoch, changed, next.forgotten.iter().map(|at| at.partition).collect())
    }

    #[test]
    fn a_request_contains_only_changes() {
        let mut session = ClientFetchSession::default();
        assert_eq!(next(&mut session, &[(0, 5), (1, 5)]), (0, 0, vec![0, 1], vec![]));
        session.response_received(9, false);
        assert_eq!(next(&mut session, &[(0, 5), (1, 6), (2, 0)]), (9, 1, vec![1, 2], vec![]));
        session.response_received(9, false);
        assert_eq!(next(&mut session, &[(1, 6)]), (9, 2, vec![], vec![0, 2]));
        session.reset();
        assert_eq!(
            next(&mut session, &[(1, 6)]),
            (9, 0, vec![1], vec![]),
            "it names the old session, which ends it"
        );
    }

    #[test]
    fn without_a_session_each_request_is_full() {
        let mut session = ClientFetchSession::default();
        next(&mut session, &[(0, 5)]);
        assert!(session.is_new());
        session.response_received(0, false);
        assert!(!session.is_new(), "the request may wait for records");
        assert_eq!(next(&mut session, &[(0, 5)]), (0, 0, vec![0], vec![]));
    }

    #[test]
    fn a_partition_that_is_removed_and_added_is_a_change() {
        let mut session = ClientFetchSession::default();
        next(&mut session, &[(0, 5)]);
        session.response_received(9, false);
        session.remove(at(0));
        session.add(at(0), 5);
        session.add(at(1), 5);
        session.remove(at(1));
        assert_eq!(next(&mut session, &[(0, 5)]), (9, 1, vec![0], vec![1]));
        session.remove(at(0));
        assert!(session.is_empty());
    }
}
