//! Log maintenance when the clock steps, a checkpoint fails, or a log directory hangs.

use super::*;
use common::seam::ClockGuard;
use common::testing::until;
use storage::disk::Open;

#[test]
fn retention_ignores_a_clock_step_for_an_hour() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(40)));
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let mut guard = ClockGuard::new(Clock::start());
    let mut maintenance = maintenance_with(&life, guard.clock());
    let replica = life.replica(TOPIC);
    append(&replica, "a").unwrap();
    let steps: [(i64, i64, Offset); 4] = [(0, 0, 0), (10, 30, 0), (60, 30, 0), (75, 30, 1)];
    for (minutes, days_ahead, log_start) in steps {
        let passed = Duration::from_mins(minutes as u64);
        let wall = Wall::from_unix_ms(NOW.wall.unix_ms() + (days_ahead * 24 * 60 + minutes) * 60_000);
        let now = Now { mono: NOW.mono.plus(passed), wall };
        guard.compare(&[], now);
        maintenance.round(now);
        assert_eq!(replica.published_offsets().log_start, log_start, "after {minutes} minutes");
    }
}

#[test]
fn retention_by_size_needs_no_trusted_time() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(40)));
    life.reconciler
        .reconcile(image(1, &[created(TOPIC, 0), vec![set("retention.bytes", "0")]].concat()), NOW);
    append(&life.replica(TOPIC), "a").unwrap();
    maintenance_with(&life, ClockGuard::new(Clock::start()).clock()).round(NOW);
    assert_eq!(life.replica(TOPIC).published_offsets().log_start, 1);
}

#[test]
fn a_failed_checkpoint_is_repeated_and_does_not_hold_back_the_others() {
    let disk = Arc::new(FaultDisk::new(39));
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(1, &created(TOPIC, 0)), NOW);
    let mut maintenance = maintenance_of(&life);
    append(&life.replica(TOPIC), "a").unwrap();
    life.replica(TOPIC).sync().unwrap();
    let has_record = |file| life.dirs.all()[0].read_offsets(file).unwrap().into_values().eq([1]);
    disk.inject(fault(Op::Open, "/data/replication-offset-checkpoint.tmp", Errno::MFILE));
    maintenance.round(NOW);
    assert!(has_record(OffsetFile::RecoveryPoint) && !has_record(OffsetFile::HighWatermark));
    disk.heal();
    maintenance.round(Now { mono: NOW.mono.plus(Duration::from_secs(10)), ..NOW });
    assert!(has_record(OffsetFile::HighWatermark));
}

#[test]
fn an_idle_directory_drops_the_checkpoint_rows_of_a_deleted_topic_even_after_a_failed_write() {
    let disk = Arc::new(FaultDisk::new(38));
    let mut life = half_deleted(&disk);
    let mut maintenance = maintenance_of(&life);
    maintenance.round(NOW);
    life.reconciler.reconcile(image(2, &restored_topics::deleted_for_now()), NOW);
    let is_empty = |file: &OffsetFile| life.dirs.all()[0].read_offsets(*file).unwrap().is_empty();
    disk.inject(fault(Op::Open, "/data/replication-offset-checkpoint.tmp", Errno::MFILE));
    maintenance.round(Now { mono: NOW.mono.plus(Duration::from_mins(1)), ..NOW });
    assert!(is_empty(&OffsetFile::RecoveryPoint) && !is_empty(&OffsetFile::HighWatermark));
    disk.heal();
    maintenance.round(Now { mono: NOW.mono.plus(Duration::from_mins(2)), ..NOW });
    assert!(checkpoint::ALL.iter().all(is_empty));
}

/// Two topics with one record each, in separate directories.
fn two(disk: &Arc<FaultDisk>) -> BrokerProcess {
    let mut life = BrokerProcess::begin_in(disk, &TWO_DIRS);
    life.reconciler.reconcile(image(1, &topic_in_each_dir(0)), NOW);
    for topic in [TOPIC, OTHER] {
        append(&life.replica(topic), "a").unwrap();
    }
    life
}

#[tokio::test]
async fn a_hanging_directory_does_not_delay_maintenance_of_the_others() {
    let disk = Arc::new(FaultDisk::new(41));
    let life = two(&disk);
    let (stop, stopping) = watch::channel(false);
    let hang = disk.hang("/data");
    let running = tokio::spawn(maintenance_of(&life).run(stopping));
    until(|| life.dirs.all()[1].read_offsets(OffsetFile::HighWatermark).unwrap().into_values().eq([1])).await;
    drop(hang);
    stop.send_replace(true);
    running.await.unwrap();
}

#[tokio::test]
async fn a_hanging_directory_does_not_delay_the_shutdown_of_the_others() {
    let disk = Arc::new(FaultDisk::new(42));
    let life = two(&disk);
    let table = life.table.clone();
    let dirs = life.dirs.clone();
    let hang = disk.hang("/data");
    let closing =
        tokio::spawn(async move { log_maintenance::close_all(&table, &dirs, BrokerEpoch(1)).await });
    until(|| life.dirs.all()[1].take_clean_shutdown().unwrap().is_some()).await;
    assert!(!closing.is_finished());
    drop(hang);
    closing.await.unwrap();
    assert!(life.dirs.all()[0].take_clean_shutdown().unwrap().is_some());
}

/// Deleting a large file takes long.
#[tokio::test]
async fn producers_do_not_wait_for_the_deletion_of_old_segments() {
    let disk = Arc::new(FaultDisk::new(43));
    let mut life = BrokerProcess::begin(&disk);
    let small = [set("internal.segment.bytes", "100"), set("file.delete.delay.ms", "0")];
    life.reconciler.reconcile(image(1, &[created(TOPIC, 0), small.into()].concat()), NOW);
    let replica = life.replica(TOPIC);
    (0..4).for_each(|_| _ = append(&replica, "old").unwrap());
    replica.sync().unwrap();
    replica.delete_records(4).unwrap();
    assert!(replica.retain(NOW).unwrap().segments > 0);
    let has = |name: &str| disk.open(format!("/data/orders-0/{name}").as_ref(), Open::Read).is_ok();
    let hang = disk.hang("/data/orders-0/00000000000000000000.index.deleted");
    let maintenance = replica.clone();
    let unlinking = tokio::task::spawn_blocking(move || maintenance.delete_old_files(NOW));
    until(|| !has("00000000000000000000.log.deleted")).await;
    let appending = tokio::task::spawn_blocking(move || append(&replica, "new"));
    let appended = tokio::time::timeout(common::testing::hang_limit(), appending).await;
    drop(hang);
    assert_eq!(appended.expect("the append waits for the deletion").unwrap(), Ok(4));
    unlinking.await.unwrap().unwrap();
    assert!(!has("00000000000000000000.index.deleted"));
}

#[test]
fn a_full_queue_takes_records_again_once_others_are_finished() {
    let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(41)));
    let large = "x".repeat(100_000);
    let limits = [
        ("drave.queue.groups", "workers"),
        ("drave.queue.max.records", "3"),
        ("drave.queue.max.bytes", "100000"),
    ];
    let limits = limits.map(|(key, value)| set(key, value)).into();
    life.reconciler.reconcile(image(1, &[created(TOPIC, 0), limits].concat()), NOW);
    let replica = life.replica(TOPIC);
    let mut maintenance = maintenance_of(&life);
    maintenance.round(NOW);
    let full = Err(ErrorCode::NotEnoughReplicas);
    assert_eq!(["0", "1", "2", "3"].map(|value| append(&replica, value)), [Ok(0), Ok(1), Ok(2), full]);
    replica.delete_records(1).unwrap();
    assert_eq!(append(&replica, "3"), Ok(3));

    replica.delete_records(4).unwrap();
    assert_eq!([&*large, "5"].map(|value| append(&replica, value)), [Ok(4), full]);
    let later = NOW.plus(Duration::from_hours(365 * 24));
    maintenance.round(later);
    assert_eq!(append(&replica, "5"), full, "unfinished records are not deleted, however old they are");
    replica.delete_records(5).unwrap();
    maintenance.round(later);
    assert_eq!(append(&replica, "5"), Ok(5));
}

/// A queue whose producers have each sent one job, and its maintenance after the first periodic run.
fn finished_queue(
    life: &mut BrokerProcess,
    producers: i64,
    max_bytes: &str,
) -> log_maintenance::LogMaintenance {
    let queue = vec![set("drave.queue.groups", "workers"), set("drave.queue.max.bytes", max_bytes)];
    life.reconciler.reconcile(image(1, &[created(TOPIC, 0), queue].concat()), NOW);
    let replica = life.replica(TOPIC);
    for id in 0..producers {
        let producer = ProducerFields { id, epoch: 0, base_sequence: 0 };
        let mut job = BatchBuilder::new(Compression::NONE).producer(producer);
        job.push(NOW.wall.unix_ms(), None, Some(b"job"), &[]);
        replica
            .append(LeaderAppend { records: job.finish().unwrap().to_bytes(), acks: Acks::All }, NOW)
            .unwrap();
        replica.delete_records(id + 1).unwrap();
    }
    let mut maintenance = maintenance_of(life);
    maintenance.round(NOW);
    assert_eq!(replica.size(), 0);
    maintenance
}

#[test]
fn a_quiet_queue_leaves_its_producer_snapshot_to_the_periodic_run() {
    for (producers, max_bytes, is_left) in
        [(200, "-1", true), (2000, "-1", true), (20, "-1", false), (200, "200", false)]
    {
        let mut life = BrokerProcess::begin(&Arc::new(FaultDisk::new(41)));
        let mut maintenance = finished_queue(&mut life, producers, max_bytes);
        let replica = life.replica(TOPIC);
        replica.delete_records(append(&replica, "job").unwrap() + 1).unwrap();
        maintenance.round(NOW.plus(Duration::from_secs(1)));
        assert_eq!(replica.size() > 0, is_left, "{producers} producers, at most {max_bytes} bytes");
        maintenance.round(NOW.plus(Duration::from_mins(5)));
        assert_eq!((replica.size(), replica.producer_count()), (0, producers as usize));
    }
}

/// Appends go to open files, and checkpoints can still be created, so no write fails.
#[test]
fn an_emptied_directory_goes_offline_in_the_next_round() {
    let disk = Arc::new(FaultDisk::new(41));
    let life = two(&disk);
    let [emptied, other] = [0, 1].map(|place| life.dirs.all()[place].clone());
    for name in ["meta.properties", storage::dirs::BOOT_FILE] {
        disk.remove(&emptied.path().join(name)).unwrap();
    }
    maintenance_of(&life).round(NOW);
    assert!(!emptied.is_online() && other.is_online());
}
