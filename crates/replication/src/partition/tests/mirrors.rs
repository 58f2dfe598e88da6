//! A mirror that fails over and rejoins, and what a mirror reports about its log.

use super::*;
use crate::partition::replica::BatchSelection;
use common::mirror::{MirrorEnd, MirrorState, PartitionMirror, TopicMirror};
use metadata::change::TopicMirrorSet;
use storage::batch::{EndTxn, Outcome, Prepared};

const P: i64 = 7;

/// The only replica of a mirrored partition, and its metadata.
struct Standby {
    disk: Arc<FaultDisk>,
    life: BrokerProcess,
    settings: Vec<Change>,
    epoch: i32,
    stored: PartitionMirror,
    state: MirrorState,
}

impl Standby {
    fn start(settings: Vec<Change>) -> Standby {
        let (disk, state) = (Arc::new(FaultDisk::new(1)), MirrorState::Following);
        let life = BrokerProcess::begin(&disk);
        let mut standby = Standby { disk, life, settings, epoch: 0, stored: Default::default(), state };
        standby.apply();
        standby
    }

    fn apply(&mut self) {
        let link = Some(TopicMirror {
            mirror: "m".into(),
            source_topic: Uuid::nil(),
            state: self.state,
            since: 0,
            settings: Default::default(),
            partitions: [(0, self.stored.clone())].into(),
        });
        let linked = vec![Change::TopicMirrorSet(TopicMirrorSet { topic: TOPIC, link })];
        let changes = [created(TOPIC, self.epoch), self.settings.clone(), linked].concat();
        self.life.reconciler.reconcile(image(self.epoch as u64 + 1, &changes), NOW);
    }

    fn replica(&self) -> Arc<Replica> {
        self.life.replica(TOPIC)
    }

    /// A clean stop writes a producer snapshot. The process then knows no metadata.
    fn restart(mut self, is_clean: bool) -> Standby {
        self.replica().sync().unwrap();
        if is_clean {
            close(&self.life);
        }
        drop(self.life);
        self.disk.crash();
        self.life = BrokerProcess::begin(&self.disk);
        self
    }

    fn copy(&self, mut batch: Prepared) {
        let position = self.replica().mirror_position().unwrap();
        batch.header.base_offset = position.offset;
        self.replica().append_mirrored(position, &[batch], NOW).unwrap();
    }

    fn fail_over(&mut self) -> Offset {
        let end = MirrorEnd { offset: self.replica().published_offsets().log_end, last_marker_at: -1 };
        (self.epoch, self.state) = (self.epoch + 2, MirrorState::FailedOver);
        self.stored.promotion = Some((end, LeaderEpoch(self.epoch)));
        self.apply();
        end.offset
    }

    fn rejoin(&mut self, end: Offset) {
        (self.epoch, self.state) = (self.epoch + 2, MirrorState::Following);
        (self.stored.promotion, self.stored.truncation) = (None, Some((end, LeaderEpoch(self.epoch))));
        self.apply();
    }

    fn last_stable_and_end(&self) -> (Offset, Offset) {
        let offsets = self.replica().published_offsets();
        (offsets.last_stable, offsets.log_end)
    }

    fn aborted(&self) -> Vec<Offset> {
        let (epoch, isolation) = (LeaderEpoch(self.epoch), Isolation::ReadCommitted);
        let is_aborted = |first: &Offset| {
            let wanted = BatchSelection { epoch, first: *first, last: *first, max_bytes: 1, isolation };
            self.replica().read_batches(&wanted).unwrap().batches[0].is_aborted
        };
        (0..self.last_stable_and_end().0).filter(is_aborted).collect()
    }
}

fn data(mut batch: BatchBuilder, timestamp: i64) -> Prepared {
    batch.push(timestamp, None, Some(b"value"), &[]);
    batch.finish().unwrap()
}

fn transactional(base_sequence: i32) -> Prepared {
    let producer = ProducerFields { id: P, epoch: 0, base_sequence };
    data(BatchBuilder::new(Compression::NONE).producer(producer).transactional(), NOW.wall.unix_ms())
}

fn marker(outcome: Outcome) -> Prepared {
    EndTxn { outcome, coordinator_epoch: LeaderEpoch(0) }.batch(P, 0, NOW.wall.unix_ms()).unwrap()
}

/// `restart` tells whether the replica stops cleanly, if it is down during each rejoin.
fn three_drills(segment_bytes: &str, restart: Option<bool>) {
    let mut standby = Standby::start(vec![set("internal.segment.bytes", segment_bytes)]);
    [transactional(0), marker(Outcome::Abort)].into_iter().for_each(|batch| standby.copy(batch));
    for drill in 1..=3 {
        standby.copy(transactional(drill));
        let end = standby.fail_over();
        assert_eq!(standby.aborted(), Vec::from_iter([0].into_iter().chain(2..end)));
        (1..drill).for_each(|_| _ = append(&standby.replica(), "drill").unwrap());
        if let Some(is_clean) = restart {
            standby = standby.restart(is_clean);
        }
        standby.rejoin(end);
        assert_eq!((standby.last_stable_and_end(), standby.aborted()), ((2, end), vec![0]));
        assert_eq!(standby.replica().undecided_transactions()[0].offsets, 2..end);
    }
    standby.copy(marker(Outcome::Commit));
    assert_eq!((standby.last_stable_and_end(), standby.aborted()), ((6, 6), vec![0]));
    standby = standby.restart(false);
    standby.apply();
    assert_eq!((standby.last_stable_and_end(), standby.aborted()), ((6, 6), vec![0]));
}

#[test]
fn a_rejoin_opens_the_transactions_that_the_failover_has_aborted() {
    for segment_bytes in ["100", "250", "100000"] {
        [None, Some(false), Some(true)].into_iter().for_each(|restart| three_drills(segment_bytes, restart));
    }
}

#[test]
fn a_rejoin_without_a_tail_continues_with_a_forgotten_producer() {
    let mut standby = Standby::start(vec![]);
    [transactional(0), marker(Outcome::Commit)].into_iter().for_each(|batch| standby.copy(batch));
    let end = standby.fail_over();
    assert!(standby.replica().producers().is_empty());
    standby = standby.restart(true);
    standby.rejoin(end);
    standby.copy(transactional(1));
    assert_eq!(standby.last_stable_and_end(), (2, 3));
    standby.copy(marker(Outcome::Abort));
    assert_eq!(standby.aborted(), [2]);
}

#[test]
fn retention_keeps_the_records_from_the_first_unexpired_one_on() {
    let retained = |limit, timestamps: [i64; 3]| {
        let standby = Standby::start(vec![set("retention.ms", limit)]);
        timestamps
            .into_iter()
            .for_each(|time| standby.copy(data(BatchBuilder::new(Compression::NONE), time)));
        [105, 110, 111, 131, 105].map(|now| standby.replica().retained_from(Wall::from_unix_ms(now)).unwrap())
    };
    assert_eq!(retained("100", [10, 20, 30]), [0, 0, 1, 3, 0]);
    assert_eq!(retained("-1", [10, 20, 30]), [0; 5]);
    assert_eq!(retained("100", [-1; 3]), [0; 5]);
}
