//! The journal of a log directory: what goes into it, its switches, its end, and its replay.

use super::*;
use storage::dirs::BOOT_FILE;
use storage::disk::{Open, WRITE_BACK_CHUNK};
use storage::journal::{has_journal, kept_journal_files};

const TOPICS: [Uuid; 3] = [TOPIC, OTHER, Uuid::from_u128(99)];
const FIRST_FILE: &str = "/data/drave-journal.0";
const SEGMENT: &str = "/data/orders-0/00000000000000000000.log";

fn topics(epoch: i32) -> Vec<Change> {
    let named = TOPICS.into_iter().zip(["orders", "others", "third"]);
    named.flat_map(|(id, name)| placed(id, name, 1, epoch)).collect()
}

/// Three logs with one record each. The first commit of a log is in place, and the next ones use the journal.
pub(super) fn with_topics(disk: &Arc<FaultDisk>) -> BrokerProcess {
    with_journal_of(disk, JOURNAL_FILE_BYTES)
}

fn with_journal_of(disk: &Arc<FaultDisk>, file_bytes: u64) -> BrokerProcess {
    let mut life = BrokerProcess::unregistered(ME, disk, &TWO_DIRS, file_bytes, || {});
    life.register("", 1);
    life.reconciler.reconcile(image(1, &topics(0)), NOW);
    TOPICS.iter().for_each(|topic| _ = append(&life.replica(*topic), "in place").unwrap());
    life
}

fn restarted(disk: &Arc<FaultDisk>) -> BrokerProcess {
    let mut life = BrokerProcess::begin_in(disk, &TWO_DIRS);
    life.reconciler.reconcile(image(2, &topics(1)), NOW);
    life
}

/// A power failure after which only the journal has the second record of the first topic.
fn with_record_only_in_journal() -> Arc<FaultDisk> {
    let disk = Arc::new(FaultDisk::new(1));
    let life = with_topics(&disk);
    let synced = life.replica(TOPIC).size() as usize;
    append(&life.replica(TOPIC), "journaled").unwrap();
    drop(life);
    disk.crash();
    disk.damage(SEGMENT.as_ref(), |bytes| bytes.truncate(synced));
    disk
}

/// The end of the records that are synced in place, and that of the committed ones.
fn ends(life: &BrokerProcess, topic: Uuid) -> (Offset, Offset) {
    let marked = life.replica(topic).marked();
    (marked.recovery_point, marked.high_watermark)
}

fn is_journal_on(disk: &FaultDisk) -> bool {
    has_journal(disk, "/data".as_ref()).unwrap()
}

#[test]
fn many_partitions_share_one_write_and_one_sync() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = with_topics(&disk);
    append(&life.replica(TOPIC), "creates the file").unwrap();
    life.pace(CommitPace::Held);
    TOPICS.iter().for_each(|topic| _ = append(&life.replica(*topic), "shares").unwrap());
    let before = disk.changes();
    life.commit();
    assert_eq!(disk.changes() - before, 2);
    assert_eq!(TOPICS.map(|topic| ends(&life, topic)), [(1, 3), (1, 2), (1, 2)]);
}

#[test]
fn large_appends_go_in_place_while_much_is_waiting() {
    let life = with_journal_of(&Arc::new(FaultDisk::new(1)), 64 << 20);
    life.pace(CommitPace::Held);
    let commit = |sizes: [usize; 3]| {
        for (topic, size) in TOPICS.into_iter().zip(sizes) {
            append(&life.replica(topic), &"x".repeat(size)).unwrap();
        }
        life.commit();
        TOPICS.map(|topic| ends(&life, topic))
    };
    assert_eq!(commit([40_000, 40_000, 100]), [(1, 2); 3]);
    assert_eq!(commit([900_000, 200_000, 100]), [(3, 3), (3, 3), (1, 3)]);
}

#[test]
fn an_append_that_exceeds_a_record_goes_in_place() {
    let life = with_topics(&Arc::new(FaultDisk::new(1)));
    append(&life.replica(TOPIC), &"x".repeat(5000)).unwrap();
    assert_eq!(ends(&life, TOPIC), (2, 2));
}

#[test]
fn the_first_commit_after_a_roll_goes_in_place() {
    let mut life = with_topics(&Arc::new(FaultDisk::new(1)));
    life.reconciler
        .reconcile(image(2, &[topics(0), vec![set("internal.segment.bytes", "170")]].concat()), NOW);
    let after = ["b", "rolls", "d"].map(|value| {
        append(&life.replica(TOPIC), value).unwrap();
        ends(&life, TOPIC)
    });
    assert_eq!(after, [(1, 2), (3, 3), (3, 4)]);
}

/// One log has a record at the beginning of the first file, and the other one fills both files.
#[test]
fn a_file_is_reused_only_after_its_logs_are_synced() {
    let life = with_topics(&Arc::new(FaultDisk::new(1)));
    append(&life.replica(OTHER), "first").unwrap();
    life.pace(CommitPace::Held);
    let replica = life.replica(TOPIC);
    let mut rounds = 0;
    while ends(&life, OTHER) == (1, 2) {
        append(&replica, "fills").unwrap();
        life.commit();
        rounds += 1;
    }
    assert_eq!((rounds, ends(&life, OTHER)), (15, (2, 2)), "the switch has synced it");
}

#[test]
fn commits_go_in_place_while_a_left_file_cannot_be_released() {
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = with_topics(&disk);
    life.reconciler
        .reconcile(image(2, &[topics(0), vec![set("internal.segment.bytes", "170")]].concat()), NOW);
    append(&life.replica(TOPIC), "in the first file").unwrap();
    life.pace(CommitPace::Held);
    append(&life.replica(TOPIC), "rolls").unwrap();
    // The sync of the rolled log needs a descriptor for its directory.
    disk.inject(fault(Op::SyncDir, "/data/orders-0", Errno::MFILE));
    life.pace(CommitPace::Inline);
    (0..40).for_each(|_| _ = append(&life.replica(OTHER), "fills").unwrap());
    assert_eq!((ends(&life, TOPIC), ends(&life, OTHER)), ((1, 2), (41, 41)));
    disk.heal();
    maintenance_of(&life).round(NOW);
    append(&life.replica(OTHER), "in the first file").unwrap();
    assert_eq!((ends(&life, TOPIC), ends(&life, OTHER)), ((3, 3), (41, 42)));
}

#[test]
fn committed_records_survive_a_power_failure_at_any_step() {
    for seed in 0..50 {
        let disk = Arc::new(FaultDisk::new(seed));
        let life = with_topics(&disk);
        disk.power_off_after(3 * seed);
        // The first log is quiet, so only a switch syncs it.
        let order = [TOPIC].into_iter().chain(TOPICS[1..].iter().copied().cycle().take(45));
        order.for_each(|topic| _ = append(&life.replica(topic), "value"));
        let committed = TOPICS.map(|topic| ends(&life, topic).1);
        drop(life);
        disk.crash();
        let life = restarted(&disk);
        for (topic, committed) in TOPICS.into_iter().zip(committed) {
            assert!(ends(&life, topic).1 >= committed, "seed {seed}");
        }
        assert!(!is_journal_on(&disk) && life.table.strays().all().is_empty(), "seed {seed}");
    }
}

#[test]
fn the_files_go_after_ten_minutes() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = with_topics(&disk);
    let mut maintenance = maintenance_of(&life);
    (0..20).for_each(|_| _ = append(&life.replica(TOPIC), "in both files").unwrap());
    for seconds in [0, 599] {
        maintenance.round(NOW.plus(Duration::from_secs(seconds)));
        assert!(is_journal_on(&disk));
    }
    let later = NOW.plus(Duration::from_secs(600));
    life.replica(OTHER).append(LeaderAppend { records: record("late"), acks: Acks::All }, later).unwrap();
    maintenance.round(later);
    assert!(!is_journal_on(&disk));
    assert_eq!(ends(&life, OTHER), (2, 2));
    append(&life.replica(OTHER), "in a new file").unwrap();
    assert_eq!(ends(&life, OTHER), (2, 3));
}

#[test]
fn a_clean_stop_deletes_the_journal_for_good() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = with_topics(&disk);
    append(&life.replica(TOPIC), "journaled").unwrap();
    life.pace(CommitPace::Held);
    append(&life.replica(TOPIC), "queued").unwrap();
    close(&life);
    life.commit();
    drop(life);
    disk.crash();
    assert!(!is_journal_on(&disk));
    assert_eq!(ends(&restarted(&disk), TOPIC), (3, 3));
}

#[test]
fn a_failed_write_takes_the_directory_offline_and_keeps_the_journal() {
    for op in [Op::Write, Op::Sync] {
        let disk = Arc::new(FaultDisk::new(1));
        let life = with_topics(&disk);
        append(&life.replica(TOPIC), "journaled").unwrap();
        disk.inject(fault(op, FIRST_FILE, Errno::IO));
        append(&life.replica(OTHER), "fails").unwrap();
        assert_eq!(append(&life.replica(TOPIC), "late"), Err(ErrorCode::KafkaStorageError));
        disk.heal();
        maintenance_of(&life).round(NOW.plus(Duration::from_hours(1)));
        close(&life);
        assert!(!life.dirs.all()[0].is_online() && is_journal_on(&disk), "{op:?}");
        drop(life);
        disk.crash();
        assert_eq!(ends(&restarted(&disk), TOPIC), (2, 2), "{op:?}");
    }
}

#[test]
fn journaled_records_leave_no_backlog_for_later_commits_to_wait_behind() {
    let life = with_journal_of(&Arc::new(FaultDisk::new(1)), 64 << 20);
    let value = "x".repeat(WRITE_BACK_CHUNK as usize / 4);
    for _ in 0..20 {
        append(&life.replica(TOPIC), &value).unwrap();
        assert_eq!(life.dirs.all()[0].space().write_back().backlog(), 0);
    }
    assert_eq!(ends(&life, TOPIC), (1, 21), "no sync in place has done that");
}

#[test]
fn journaled_records_of_a_busy_directory_are_left_to_pacing() {
    let life = with_journal_of(&Arc::new(FaultDisk::new(1)), 64 << 20);
    append(&life.replica(TOPIC), &"x".repeat(WRITE_BACK_CHUNK as usize - 1000)).unwrap();
    life.pace(CommitPace::Held);
    append(&life.replica(TOPIC), &"x".repeat(2000)).unwrap();
    append(&life.replica(OTHER), &"x".repeat(300_000)).unwrap();
    life.commit();
    assert_eq!(ends(&life, TOPIC), (1, 3));
    assert_eq!(life.dirs.all()[0].space().write_back().backlog(), WRITE_BACK_CHUNK);
}

#[test]
fn the_journal_keeps_the_records_of_a_failed_write_back() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = with_journal_of(&disk, 64 << 20);
    let value = "x".repeat(WRITE_BACK_CHUNK as usize / 4);
    disk.inject(fault(Op::WriteBack, SEGMENT, Errno::IO));
    (0..4).for_each(|_| _ = append(&life.replica(TOPIC), &value).unwrap());
    let written = read_all(&life.replica(TOPIC));
    disk.heal();
    maintenance_of(&life).round(NOW.plus(Duration::from_hours(1)));
    close(&life);
    assert!(!life.dirs.all()[0].is_online() && is_journal_on(&disk));
    drop(life);
    disk.crash();
    let life = restarted(&disk);
    assert_eq!((ends(&life, TOPIC), read_all(&life.replica(TOPIC))), ((5, 5), written));
}

#[test]
fn a_failed_replay_takes_the_directory_offline_and_keeps_the_journal() {
    for (op, path) in [(Op::Open, FIRST_FILE), (Op::Write, SEGMENT), (Op::Sync, SEGMENT)] {
        let disk = with_record_only_in_journal();
        disk.inject(fault(op, path, Errno::IO));
        let life = restarted(&disk);
        disk.heal();
        close(&life);
        assert!(!life.dirs.all()[0].is_online() && is_journal_on(&disk), "{op:?}");
        drop(life);
        disk.crash();
        assert_eq!(ends(&restarted(&disk), TOPIC), (2, 2), "{op:?}");
    }
}

#[test]
fn commits_go_in_place_while_the_journal_has_no_space() {
    let disk = Arc::new(FaultDisk::new(1));
    let life = with_topics(&disk);
    append(&life.replica(TOPIC), "journaled").unwrap();
    disk.inject(fault(Op::Write, FIRST_FILE, Errno::NOSPC));
    append(&life.replica(OTHER), "in place").unwrap();
    assert_eq!(ends(&life, OTHER), (2, 2));
    disk.heal();
    life.disk.refill();
    append(&life.replica(OTHER), "journaled").unwrap();
    assert_eq!(ends(&life, OTHER), (2, 3));
    drop(life);
    disk.crash();
    let life = restarted(&disk);
    assert_eq!((ends(&life, TOPIC), ends(&life, OTHER)), ((2, 2), (3, 3)));
}

#[test]
fn the_journal_leaves_the_last_free_space_to_the_logs() {
    let disk = Arc::new(FaultDisk::new(1));
    disk.set_capacity(1 << 30);
    let life = with_topics(&disk);
    life.pace(CommitPace::Held);
    append(&life.replica(TOPIC), "in place").unwrap();
    life.disk.measure(Some(1 << 30));
    life.commit();
    assert!(!is_journal_on(&disk));
    assert_eq!(ends(&life, TOPIC), (2, 2));
}

#[test]
fn the_replay_works_on_a_full_disk() {
    let disk = with_record_only_in_journal();
    let reserving = ReservingDisk::new(disk.clone(), vec!["/data".into()]);
    reserving.refill();
    drop(reserving);
    disk.set_capacity(disk.used());
    assert_eq!(ends(&restarted(&disk), TOPIC), (2, 2));
}

#[test]
fn a_journal_from_before_the_run_of_an_earlier_release_is_set_aside() {
    let disk = with_record_only_in_journal();
    replace_file(&*disk, &PathBuf::from("/data").join(BOOT_FILE), b"boot 2").unwrap();
    let life = restarted(&disk);
    assert_eq!(ends(&life, TOPIC), (1, 1));
    let kept = kept_journal_files(&*disk, "/data".as_ref()).unwrap();
    assert!(!is_journal_on(&disk) && kept.len() == 1);
    assert_eq!(Vec::from_iter(life.table.strays().all()), kept);
}

#[test]
fn the_replay_reaches_a_directory_that_becomes_stray() {
    let disk = with_record_only_in_journal();
    let synced = disk.open(SEGMENT.as_ref(), Open::Read).unwrap().len().unwrap();
    let mut life = BrokerProcess::begin(&disk);
    life.reconciler.reconcile(image(2, &[]), NOW);
    disk.crash();
    assert_eq!(stray_bytes(&life, &disk), synced + record("journaled").len() as u64);
}

/// A switch does not sync a log that has left the table.
#[test]
fn an_open_log_is_synced_when_it_becomes_stray() {
    let disk = Arc::new(FaultDisk::new(1));
    let mut life = with_topics(&disk);
    append(&life.replica(TOPIC), "journaled").unwrap();
    let size = life.replica(TOPIC).size();
    life.reconciler.reconcile(image(2, &[]), NOW);
    close(&life);
    disk.crash();
    assert_eq!(stray_bytes(&life, &disk), size);
}

fn stray_bytes(life: &BrokerProcess, disk: &FaultDisk) -> u64 {
    let name = life.names().into_iter().find(|name| name.starts_with("orders") && name.ends_with("-stray"));
    let path = SEGMENT.replace("orders-0", &name.expect("a stray directory"));
    disk.open(path.as_ref(), Open::Read).unwrap().len().unwrap()
}
