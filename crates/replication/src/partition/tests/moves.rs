//! Moves between log directories, on a disk that loses power and fails.

use super::*;
use crate::partition::moves::Move;
use storage::disk::fault::Rng;

/// The metadata with the replica in the nth log directory, moved there from the other one if `partition_epoch` is above
/// 0.
fn placed_in(nth: u128, partition_epoch: i32) -> Arc<MetadataImage> {
    let mut changes = placed(TOPIC, "orders", nth, 0);
    if let Some(Change::PartitionChanged(changed)) = changes.last_mut() {
        changed.partition.partition_epoch = PartitionEpoch(partition_epoch);
        let old = image::ReplicaPlacement { broker: BrokerId(ME), directory: Uuid::from_u128(3 - nth) };
        changed.partition.released = if partition_epoch > 0 { vec![old] } else { vec![] };
    }
    image(1 + partition_epoch as u64, &changes)
}

/// A process in which a replica moves, with the guarantees that it gave.
struct MovingReplica {
    disk: Arc<FaultDisk>,
    env: LogEnv,
    life: BrokerProcess,
    replica: Arc<Replica>,
    /// All records below were acknowledged.
    acknowledged: Offset,
    /// All records below were committed.
    durable: Offset,
    /// The records that a consumer has read.
    consumed: Bytes,
}

impl MovingReplica {
    fn begin(seed: u64) -> MovingReplica {
        let disk = Arc::new(FaultDisk::new(seed));
        let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS);
        life.reconciler.reconcile(placed_in(1, 0), NOW);
        let files = Arc::new(FileCache::new(disk.clone(), 100));
        let env = LogEnv { disk: disk.clone(), files };
        let replica = life.replica(TOPIC);
        MovingReplica { disk, env, life, replica, acknowledged: 0, durable: 0, consumed: Bytes::new() }
    }

    /// Produces a few records, and commits or syncs them at random.
    fn serve(&mut self, rng: &mut Rng) {
        (0..rng.below(4)).for_each(|_| _ = append(&self.replica, "a record"));
        if rng.one_in(2) {
            self.life.commit();
        }
        if rng.one_in(4) {
            // Fails after a power cut.
            let _ = self.replica.sync();
        }
        let marks = self.replica.published_offsets();
        if marks.leads {
            self.acknowledged = self.acknowledged.max(marks.acknowledged_end);
            self.durable = self.durable.max(marks.high_watermark);
        }
        if let Some(consumed) = read(&self.replica) {
            self.consumed = consumed;
        }
    }

    fn running_move(&self) -> Option<Arc<Move>> {
        self.life.table.moves().of(&self.replica)
    }

    /// Runs the move up to the published copy. Returns whether the controller may be asked.
    fn prepare(&mut self, rng: &mut Rng) -> bool {
        let target = self.life.dirs.all()[1].clone();
        // Fails after a power cut.
        let _ = self.life.table.moves().ask(&self.replica, &target);
        let Some(replica_move) = self.running_move() else { return false };
        for _ in 0..3 {
            self.serve(rng);
            if replica_move.copy_some(&self.env, 100).is_err() {
                return false;
            }
        }
        self.replica.begin_shadow(&replica_move.copy);
        self.serve(rng);
        if self.replica.complete_copy().ok() != Some(true) {
            return false;
        }
        self.serve(rng);
        replica_move.publish(&self.env, &self.life.table).is_ok()
    }
}

fn read(replica: &Replica) -> Option<Bytes> {
    let wanted = ReadPosition { offset: 0, current_epoch: LeaderEpoch::NONE, last_epoch: LeaderEpoch::NONE };
    let isolation = Isolation::ReadUncommitted;
    let max_bytes = 1 << 20;
    let at_least_one = true;
    let may_follow = false;
    let mut all = Vec::new();
    let mut from = 0;
    while from < replica.published_offsets().high_watermark {
        let wanted = ReadPosition { offset: from, ..wanted };
        let found =
            replica.read(ConsumerRead { wanted, max_bytes, at_least_one, isolation, may_follow }).ok()?;
        let bytes = found.slices.first()?.read().ok()?;
        from = storage::batch::batches(&bytes.clone().into()).last()?.ok()?.header.next_offset();
        all.extend(bytes);
    }
    Some(all.into())
}

/// Ends the process at a random step. The log must be complete in the directory where the metadata places it.
fn crash_during_move(seed: u64) {
    let mut rng = Rng::new(seed);
    let mut moving = MovingReplica::begin(seed);
    moving.life.pace(CommitPace::Held);
    moving.serve(&mut rng);
    let loses_power = rng.one_in(2);
    if loses_power {
        moving.disk.power_off_after(rng.below(90) as u64);
    }
    let is_asked = moving.prepare(&mut rng);
    let mut epoch = 0;
    if is_asked {
        moving.serve(&mut rng);
        let _ = moving.replica.complete_copy();
        moving.serve(&mut rng);
        epoch = i32::from(rng.one_in(2));
        if epoch == 1 && rng.one_in(2) {
            moving.life.reconciler.reconcile(placed_in(2, 1), NOW);
            moving.replica = moving.life.table.get(moving.replica.id()).unwrap_or(moving.replica);
            (0..3).for_each(|_| moving.serve(&mut rng));
        }
    }
    let MovingReplica { disk, life, replica, acknowledged, durable, consumed, env, .. } = moving;
    drop((life, replica, env));
    if loses_power {
        disk.crash();
    }
    let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS);
    life.reconciler.reconcile(placed_in(1 + epoch as u128, epoch), NOW);
    let replica = life.replica(TOPIC);
    let end = replica.published_offsets().log_end;
    let kept = if loses_power { durable } else { acknowledged };
    assert!(end >= kept, "seed {seed}: acknowledged up to {kept}, but the log ends at {end}");
    let found = read(&replica).expect("the log is readable");
    let len = found.len().min(consumed.len());
    assert!(found[..len] == consumed[..len] && len == consumed.len(), "seed {seed}");
    let dirs = life.dirs.all().iter().flat_map(|dir| dir.partitions().unwrap());
    let kinds: Vec<DirKind> = dirs.map(|dir| dir.kind).filter(|kind| *kind != DirKind::Delete).collect();
    assert!(kinds == [DirKind::Current], "seed {seed}: {kinds:?}");
}

#[test]
fn a_crash_at_any_step_leaves_one_complete_log() {
    (0..150).for_each(crash_during_move);
}

#[test]
fn clients_do_not_notice_the_switch_to_the_new_directory() {
    let mut rng = Rng::new(1);
    let mut moving = MovingReplica::begin(1);
    (0..5).for_each(|_| _ = append(&moving.replica, "before").unwrap());
    assert!(moving.prepare(&mut rng));
    let before = read(&moving.replica).unwrap();
    let marks = moving.replica.published_offsets();
    while moving.life.roles.try_recv().is_ok() {}
    let confirmed = moving.life.reconciler.reconcile(placed_in(2, 1), NOW);
    let replica = moving.life.replica(TOPIC);
    assert!(
        Arc::ptr_eq(&replica, &moving.replica) && moving.life.roles.try_recv().is_err(),
        "same replica and role"
    );
    assert_eq!(replica.dir().id(), Uuid::from_u128(2));
    assert_eq!(read(&replica).unwrap(), before);
    assert_eq!(append(&replica, "after"), Ok(marks.log_end));
    assert_eq!(
        replica.published_offsets().high_watermark,
        marks.log_end + 1,
        "appends no longer wait for a copy"
    );
    let old = Released { topic: TOPIC, partition: 0, directory: Uuid::from_u128(1) };
    assert_eq!(confirmed.replicas, [old]);
}

#[test]
fn commits_resume_in_the_new_directory_after_one_has_failed_in_the_old() {
    let mut moving = MovingReplica::begin(1);
    moving.life.pace(CommitPace::Held);
    append(&moving.replica, "before").unwrap();
    moving.disk.set_max_open(0);
    moving.life.pace(CommitPace::Inline);
    moving.disk.heal();
    moving.life.table.moves().ask(&moving.replica, &moving.life.dirs.all()[1]).unwrap();
    let replica_move = moving.running_move().unwrap();
    replica_move.copy_some(&moving.env, 1000).unwrap();
    moving.replica.begin_shadow(&replica_move.copy);
    assert!(moving.replica.complete_copy().unwrap());
    replica_move.publish(&moving.env, &moving.life.table).unwrap();
    moving.life.reconciler.reconcile(placed_in(2, 1), NOW);
    let offset = append(&moving.replica, "after").unwrap();
    assert_eq!(moving.replica.published_offsets().high_watermark, offset + 1);
}

#[test]
fn a_shadowed_log_acknowledges_only_records_in_its_copy() {
    let moving = MovingReplica::begin(2);
    let target = moving.life.dirs.all()[1].clone();
    append(&moving.replica, "before").unwrap();
    moving.life.table.moves().ask(&moving.replica, &target).unwrap();
    moving.life.table.moves().ask(&moving.replica, &target).unwrap();
    assert_eq!(target.partitions().unwrap().len(), 1, "a repeated request creates no second marker");
    let replica_move = moving.running_move().unwrap();
    while replica_move.copy_some(&moving.env, 100).unwrap().left > 0 {}
    moving.replica.begin_shadow(&replica_move.copy);
    append(&moving.replica, "a").unwrap();
    assert_eq!(moving.replica.published_offsets().high_watermark, 1);
    assert!(moving.replica.complete_copy().unwrap());
    assert_eq!(moving.replica.published_offsets().high_watermark, 2);
    append(&moving.replica, "b").unwrap();
    assert_eq!(moving.replica.published_offsets().high_watermark, 2);
    replica_move.drop_copy(&moving.env, &moving.life.table).unwrap();
    assert_eq!(moving.replica.published_offsets().high_watermark, 3);
    replica_move.remove_markers();
    assert!(target.partitions().unwrap().is_empty());
}

/// The process was killed before the first copied byte, or during the copy.
#[test]
fn an_interrupted_move_restarts() {
    for has_begun in [false, true] {
        let moving = MovingReplica::begin(3);
        let target = moving.life.dirs.all()[1].clone();
        append(&moving.replica, "before").unwrap();
        moving.life.table.moves().ask(&moving.replica, &target).unwrap();
        if has_begun {
            moving.running_move().unwrap().copy_some(&moving.env, 100).unwrap();
        }
        let disk = moving.disk.clone();
        drop((moving, target));
        let mut life = BrokerProcess::begin_in(&disk, &TWO_DIRS);
        life.reconciler.reconcile(placed_in(1, 0), NOW);
        let futures = life.table.moves().futures();
        assert_eq!(futures.iter().map(|future| future.dir).collect::<Vec<_>>(), [Uuid::from_u128(2)]);
    }
}
