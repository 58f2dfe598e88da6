//! Tracks which partitions of a fetch session have changed. Only these are read, so an idle partition costs nothing.
//!
//! ```text
//!   named in the request ─┐
//!   dirty ────────────────┼─► to read ─► read ─┬─ the reader is at its end ► idle ─┐
//!   not idle after a read ┘       ▲            └─ otherwise: stays                 │ dirty
//!                                 └────────────────────────────────────────────────┘
//! ```

use crate::partition::changes::{ChangeNotifier, Interest, PartitionOffsets, Subscription};
use crate::partition::replica::Replica;
use crate::partition::state::LastFetch;
use common::types::{BrokerEpoch, BrokerId, Mono};
use std::collections::BTreeSet;
use std::sync::Arc;

/// One process of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerProcess {
    pub id: BrokerId,
    pub broker_epoch: BrokerEpoch,
}

/// The changes of one session. A partition has the same number as in the session.
#[derive(Debug)]
pub struct SessionChanges {
    /// `None` for a consumer.
    follower: Option<FollowerProcess>,
    notifier: Arc<ChangeNotifier>,
    /// Counts as a follower's fetch of each idle partition.
    last_fetch: Arc<LastFetch>,
    /// By number; `None` until the first read.
    replicas: Vec<Option<SubscribedReplica>>,
    to_read: BTreeSet<usize>,
}

#[derive(Debug)]
struct SubscribedReplica {
    /// `None` for a consumer, whose abandoned session must not keep the files of a deleted topic open.
    replica: Option<Arc<Replica>>,
    _subscription: Subscription,
}

impl SessionChanges {
    /// All partitions are to be read.
    pub fn new(follower: Option<FollowerProcess>, partitions: usize) -> SessionChanges {
        SessionChanges {
            follower,
            notifier: Arc::default(),
            last_fetch: Arc::default(),
            replicas: (0..partitions).map(|_| None).collect(),
            to_read: (0..partitions).collect(),
        }
    }

    /// Removes a partition. The last partition gets its number.
    pub fn remove(&mut self, number: usize) {
        let last = self.replicas.len() - 1;
        let removed = self.replicas.swap_remove(number).and_then(|removed| removed.replica);
        if let Some((replica, follower)) = removed.zip(self.follower) {
            replica.end_idle_time(follower.id, &self.last_fetch);
        }
        self.to_read.remove(&last);
        self.to_read.remove(&number);
        if number < last {
            // Its subscription has the old number.
            self.replicas[number] = None;
            self.to_read.insert(number);
        }
    }

    pub fn follower(&self) -> Option<FollowerProcess> {
        self.follower
    }

    pub fn notifier(&self) -> &Arc<ChangeNotifier> {
        &self.notifier
    }

    /// Records the time of a request of this session.
    pub fn record_fetch(&self, now: Mono) {
        self.last_fetch.note(now);
    }

    /// Adds a partition that a request names. It may be new.
    pub fn add(&mut self, number: usize) {
        self.to_read.insert(number);
        if number >= self.replicas.len() {
            self.replicas.resize_with(number + 1, || None);
        }
    }

    /// The partitions that have changed since the last call. They stay in the set to read.
    pub fn take_changed(&mut self) -> BTreeSet<usize> {
        let mut changed = self.notifier.take_dirty();
        // Numbers of removed partitions.
        changed.split_off(&self.replicas.len());
        self.to_read.extend(&changed);
        changed
    }

    /// The partitions to read.
    pub fn next_to_read(&mut self) -> impl Iterator<Item = usize> {
        self.take_changed();
        self.to_read.iter().copied()
    }

    /// Has all partitions read again.
    pub fn invalidate(&mut self) {
        self.to_read = (0..self.replicas.len()).collect();
    }

    /// Notifies a consumer of the first change after `seen`. Later ones cost nothing, even if it never returns.
    pub fn watch_for_consumer(&mut self, number: usize, replica: &Replica, seen: &PartitionOffsets) {
        let subscription = replica.published().subscribe(seen, Interest::NEXT_COMMIT, &self.notifier, number);
        self.replicas[number] = Some(SubscribedReplica { replica: None, _subscription: subscription });
    }

    /// Skips a watched partition until it changes.
    pub fn set_idle(&mut self, number: usize) {
        self.to_read.remove(&number);
    }

    /// Records a follower's read of a partition. `seen` are the offsets under which it was read. After an `is_empty`
    /// read the partition is idle, if the follower is in sync.
    pub fn record_follower_read(
        &mut self,
        number: usize,
        replica: &Arc<Replica>,
        seen: &PartitionOffsets,
        interest: Interest,
        is_empty: bool,
    ) {
        let Some((known, follower)) = self.replicas.get_mut(number).zip(self.follower) else { return };
        // A failed log is opened again as another replica.
        if !known
            .as_ref()
            .and_then(|known| known.replica.as_ref())
            .is_some_and(|known| Arc::ptr_eq(known, replica))
        {
            let subscription = replica.published().subscribe(seen, interest, &self.notifier, number);
            *known = Some(SubscribedReplica { replica: Some(replica.clone()), _subscription: subscription });
        }
        if is_empty && replica.set_follower_idle(follower.id, &self.last_fetch) {
            self.set_idle(number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::replica::{FollowerRead, ReadPosition};
    use crate::partition::state::LagLimits;
    use crate::partition::tests::trio::DecidedPartition;
    use crate::partition::tests::{BrokerProcess, NOW, TOPIC, append, first_read};
    use common::types::LeaderEpoch;
    use common::types::PartitionEpoch;
    use common::types::{ErrorCode, Offset};
    use std::time::Duration;
    use storage::disk::fault::FaultDisk;

    const FOLLOWER: FollowerProcess = FollowerProcess { id: BrokerId(2), broker_epoch: BrokerEpoch(2) };
    const INTEREST: Interest = Interest { appended: true, committed: false, other: true, once: false };

    /// Broker 1 leads, broker 2 follows.
    struct Scene {
        life: BrokerProcess,
        replica: Arc<Replica>,
        changes: SessionChanges,
    }

    impl Scene {
        fn new(isr: &[BrokerId]) -> Scene {
            let mut life = BrokerProcess::of(1, &Arc::new(FaultDisk::new(1)), &["/data"], || {});
            life.reconciler.reconcile(truth(isr, 0).image(0), NOW);
            let replica = life.replica(TOPIC);
            Scene { life, replica, changes: SessionChanges::new(Some(FOLLOWER), 1) }
        }

        fn all_to_read(&mut self) -> Vec<usize> {
            self.changes.next_to_read().collect()
        }

        /// Reads the partition as the session does for a fetch from `offset`. Returns the bytes read.
        fn read(&mut self, offset: Offset, now: Mono) -> usize {
            self.changes.record_fetch(now);
            self.changes.take_changed();
            let wanted = ReadPosition { offset, ..first_read().wanted };
            let read = FollowerRead { wanted, max_bytes: 1000, ..first_read() };
            let found = self.replica.read_as_follower(read, now).found.unwrap();
            let bytes = found.slices.iter().map(|slice| slice.len).sum();
            self.changes.record_follower_read(0, &self.replica, &found.seen, INTEREST, bytes == 0);
            bytes
        }
    }

    fn truth(isr: &[BrokerId], partition_epoch: i32) -> DecidedPartition {
        DecidedPartition {
            leader: Some(BrokerId(1)),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(partition_epoch),
            isr: isr.to_vec(),
            elr: vec![],
            brokers: DecidedPartition::unfenced([1, 2, 3]),
            caches_writes: false,
        }
    }

    #[test]
    fn a_caught_up_follower_is_idle_until_the_next_append() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        assert_eq!(scene.all_to_read(), [0]);
        scene.read(0, NOW.mono);
        assert!(scene.all_to_read().is_empty());
        append(&scene.replica, "a").unwrap();
        assert_eq!(Vec::from_iter(scene.changes.take_changed()), [0]);
        assert!(scene.read(0, NOW.mono) > 0);
        assert_eq!(scene.all_to_read(), [0], "it has not acknowledged the records");
        scene.read(1, NOW.mono);
        assert_eq!(scene.all_to_read(), [0], "it does not know the new high watermark");
        scene.read(1, NOW.mono);
        assert!(scene.all_to_read().is_empty());
    }

    #[test]
    fn a_consumer_is_notified_once_for_each_read() {
        let mut scene = Scene::new(&[BrokerId(1)]);
        scene.changes = SessionChanges::new(None, 1);
        let references = Arc::strong_count(&scene.replica);
        scene.changes.watch_for_consumer(0, &scene.replica, &scene.replica.published_offsets());
        scene.changes.set_idle(0);
        assert_eq!((scene.all_to_read(), Arc::strong_count(&scene.replica)), (vec![], references));
        scene.life.reconciler.reconcile(
            DecidedPartition {
                leader: Some(BrokerId(2)),
                leader_epoch: LeaderEpoch(1),
                ..truth(&[BrokerId(2)], 1)
            }
            .image(1),
            NOW,
        );
        assert_eq!(scene.all_to_read(), [0]);
        assert_eq!(
            Arc::strong_count(scene.changes.notifier()),
            1,
            "the partition has dropped the subscriber"
        );
    }

    #[test]
    fn a_follower_outside_the_isr_is_never_idle() {
        let mut scene = Scene::new(&[BrokerId(1)]);
        scene.read(0, NOW.mono);
        assert_eq!(scene.all_to_read(), [0]);
        scene.life.reconciler.reconcile(truth(&[BrokerId(1), BrokerId(2)], 1).image(1), NOW);
        scene.read(0, NOW.mono);
        assert!(scene.all_to_read().is_empty());
        scene.life.reconciler.reconcile(truth(&[BrokerId(1)], 2).image(2), NOW);
        assert_eq!(scene.all_to_read(), [0], "its next fetch proposes it for the ISR again");
    }

    #[test]
    fn each_fetch_of_the_session_keeps_an_idle_follower_in_sync() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        let lag = Duration::from_millis(100);
        let at = |ms| NOW.mono.plus(Duration::from_millis(ms));
        scene.read(0, at(0));
        scene.changes.record_fetch(at(1000));
        append(&scene.replica, "a").unwrap();
        assert_eq!(scene.replica.isr_tick(at(1100), LagLimits::both(lag)), None);
        scene.changes.record_fetch(at(1100));
        let shrinks = scene.replica.isr_tick(at(1101), LagLimits::both(lag)).map(|change| change.isr);
        assert_eq!(
            shrinks,
            Some(vec![(BrokerId(1), BrokerEpoch(1))]),
            "it has not fetched the appended record"
        );
    }

    #[test]
    fn commit_times_count_only_in_the_limits_for_a_disk() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        let lag = Duration::from_millis(100);
        scene.read(0, NOW.mono);
        append(&scene.replica, "a").unwrap();
        scene.life.commit();
        // The follower is late by less than any commit takes.
        let (late, limits) = (NOW.mono.plus(lag), LagLimits::both(lag - Duration::from_nanos(1)));
        assert_eq!(scene.replica.isr_tick(late, scene.replica.limits_for_disk(late, limits)), None);
        assert!(scene.replica.isr_tick(late, limits).is_some());
    }

    #[test]
    fn a_session_that_forgets_a_partition_late_does_not_disturb_its_next_session() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        let at = |ms| NOW.mono.plus(Duration::from_millis(ms));
        scene.read(0, at(0));
        let mut previous = std::mem::replace(&mut scene.changes, SessionChanges::new(Some(FOLLOWER), 1));
        scene.read(0, at(1));
        previous.remove(0);
        scene.changes.record_fetch(at(1000));
        append(&scene.replica, "a").unwrap();
        assert_eq!(scene.replica.isr_tick(at(1100), LagLimits::both(Duration::from_millis(100))), None);
    }

    #[test]
    fn a_delayed_fetch_of_an_earlier_process_changes_nothing() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        let lag = Duration::from_millis(100);
        let at = |ms| NOW.mono.plus(Duration::from_millis(ms));
        scene.read(0, at(0));
        let late = FollowerRead { broker_epoch: BrokerEpoch(FOLLOWER.broker_epoch.0 - 1), ..first_read() };
        let refused = scene.replica.read_as_follower(late, at(1)).found.map(|_| ());
        assert_eq!(refused, Err(ErrorCode::NotLeaderOrFollower));
        scene.changes.record_fetch(at(1000));
        append(&scene.replica, "a").unwrap();
        assert_eq!(scene.replica.isr_tick(at(1100), LagLimits::both(lag)), None);
    }

    #[test]
    fn a_rejected_fetch_makes_the_session_read_again() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        scene.read(0, NOW.mono);
        let beyond = ReadPosition { offset: 7, ..first_read().wanted };
        let late = FollowerRead { wanted: beyond, ..first_read() };
        let refused = scene.replica.read_as_follower(late, NOW.mono).found.map(|_| ());
        assert_eq!(refused, Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(scene.all_to_read(), [0]);
        scene.read(0, NOW.mono);
        assert!(scene.all_to_read().is_empty());
    }

    #[test]
    fn a_session_does_not_count_as_a_fetch_of_a_removed_partition() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        let lag = Duration::from_millis(100);
        let at = |ms| NOW.mono.plus(Duration::from_millis(ms));
        scene.read(0, at(0));
        scene.changes.remove(0);
        scene.changes.record_fetch(at(1000));
        append(&scene.replica, "a").unwrap();
        assert!(scene.all_to_read().is_empty());
        assert!(scene.replica.isr_tick(at(1000), LagLimits::both(lag)).is_some());
    }

    #[test]
    fn the_last_partition_gets_the_number_of_a_removed_one() {
        let mut scene = Scene::new(&[BrokerId(1), BrokerId(2)]);
        scene.changes.add(2);
        scene.changes.add(1);
        scene.read(0, NOW.mono);
        assert_eq!(scene.all_to_read(), [1, 2]);
        scene.changes.remove(1);
        assert_eq!(scene.all_to_read(), [1]);
        scene.changes.remove(0);
        assert_eq!(scene.all_to_read(), [0]);
        scene.read(0, NOW.mono);
        assert!(scene.all_to_read().is_empty());
        append(&scene.replica, "a").unwrap();
        assert_eq!(scene.all_to_read(), [0]);
    }
}
