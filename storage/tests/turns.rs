//! Concurrent access to a log with a controlled scheduler. The test decides which thread runs at each lock, each
//! published view and each disk call: `cargo test -p drave-storage --features shuttle --test turns`.
#![cfg(feature = "shuttle")]

use bytes::Bytes;
use shuttle::scheduler::{PctScheduler, RandomScheduler, Scheduler};
use shuttle::sync::Mutex;
use shuttle::{Config, Runner, thread};
use std::io::ErrorKind;
use std::sync::Arc;
use storage::batch::{BatchBuilder, Prepared, batches, records};
use storage::compress::Compression;
use storage::disk::Disk;
use storage::disk::fault::FaultDisk;
use storage::epochs::LeaderEpoch;
use storage::files::FileCache;
use storage::log::{Append, LogCheckpoint, LogConfig, LogEnv, LogReader, LogWriter, Offset, ReadError};
use storage::producers::AppendOrigin;
use storage::time::{Mono, Now, Wall};

const NOW: Now = Now { mono: Mono::MIN, wall: Wall::from_unix_ms(0) };
const READS: usize = 3;

/// A change of the log by its writer.
#[derive(Clone, Copy, Debug)]
enum Step {
    Append,
    /// Truncates this many records. Later appends have a new epoch.
    Truncate(Offset),
    RaiseStart,
    Retain,
}
use Step::*;

/// Changes before the other threads start, and changes while they run.
const SCENARIOS: &[(&[Step], &[Step])] = &[
    (&[], &[Append, Append, Append]),
    (&[Append, Append], &[Truncate(1), Append]),
    (&[Append, Append], &[Truncate(2), Append, Append]),
    (&[Append, Append, Append], &[Truncate(2), Append, Truncate(1), Append]),
    (&[Append, Append, Append, Append], &[RaiseStart, Retain, Append]),
    (&[Append, Append, RaiseStart], &[Truncate(2), Append, Append]),
];

fn open(disk: &FaultDisk, start: LogCheckpoint) -> LogWriter {
    // Two batches fill a segment.
    let config = LogConfig {
        segment_bytes: 180,
        index_interval_bytes: 0,
        retention_ms: None,
        retention_bytes: Some(0),
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    };
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let files = Arc::new(FileCache::new(disk.clone(), 1));
    LogWriter::open(LogEnv { disk, files }, "/t-0".into(), config, start, NOW).expect("a log")
}

/// A batch with one record, whose value is the number of the previous record.
fn batch(number: u64, previous: u64) -> Prepared {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.push(0, Some(&number.to_be_bytes()), Some(&previous.to_be_bytes()), &[]);
    builder.finish().expect("a batch")
}

/// The writer of the log, with the numbers of its records.
struct Writer {
    log: Arc<Mutex<LogWriter>>,
    numbers: Vec<u64>,
    last_number: u64,
    epoch: LeaderEpoch,
}

impl Writer {
    fn apply(&mut self, step: Step) {
        let mut log = self.log.lock().unwrap();
        match step {
            Append => {
                self.last_number += 1;
                let mut batch = batch(self.last_number, self.numbers.last().copied().unwrap_or(0));
                let done = log.append(&mut batch, AppendOrigin::Client, self.epoch, NOW).expect("no fault");
                assert!(matches!(done, Append::Done(_)));
                self.numbers.push(self.last_number);
            }
            Truncate(count) => {
                let to = (log.log_end_offset() - count).max(log.log_start_offset());
                let end = log.truncate_to(to, NOW).expect("no fault");
                self.numbers.truncate(end as usize);
                self.epoch = self.epoch.next();
            }
            RaiseStart => {
                let end = log.log_end_offset();
                log.advance_log_start(end - 1).expect("within");
            }
            Retain => {
                let end = log.log_end_offset();
                log.retain(NOW, end).expect("no fault");
                log.take_old_files(NOW).unlink().expect("no fault");
            }
        }
    }
}

/// Checks that a read returns consecutive records of one state of the log, with the epochs of its view.
fn check_read(log: &Mutex<LogWriter>, reader: &LogReader, from: Offset) {
    let read = match reader.read(from, Offset::MAX, 1 << 20, true) {
        Ok(read) => read,
        Err(ReadError::OutOfRange { .. }) => return,
        Err(error) => panic!("{error}"),
    };
    let view = &read.view;
    assert!(view.synced_end_offset <= view.log_end_offset && view.log_start_offset <= view.log_end_offset);
    let Some(slice) = read.slice else { return };
    let bytes = match slice.read() {
        Ok(bytes) => Bytes::from(bytes),
        Err(error) => {
            assert_eq!(error.kind(), ErrorKind::UnexpectedEof);
            // The writer may be truncating the file and has not published the view yet.
            drop(log.lock().unwrap());
            assert!(!Arc::ptr_eq(view, &reader.view()), "the newest view covers unwritten bytes");
            return;
        }
    };
    let mut before: Option<u64> = None;
    for batch in batches(&bytes) {
        let batch = batch.expect("whole batches");
        batch.check_crc().expect("valid batches");
        let header = batch.header;
        assert!(header.next_offset() <= view.log_end_offset, "batch is above the end of its view");
        assert_eq!(view.epochs.epoch_at(header.base_offset), Some(header.partition_leader_epoch));
        for record in &records(&batch, 1 << 10).expect("a whole batch") {
            let record = record.expect("a whole record");
            let number = |bytes: Option<&[u8]>| u64::from_be_bytes(bytes.unwrap().try_into().unwrap());
            assert!(
                before.is_none_or(|known| known == number(record.value)),
                "records belong to different states of the log"
            );
            before = Some(number(record.key));
        }
    }
    assert!(before.is_some(), "a slice without records");
}

/// Syncs while the writer continues.
fn sync(log: &Mutex<LogWriter>) {
    let unsynced = log.lock().unwrap().unsynced().expect("no fault");
    if let Some(unsynced) = unsynced {
        let done = unsynced.sync().expect("no fault");
        log.lock().unwrap().synced(done);
    }
}

/// Checks that all data below the recovery point survives a power failure.
fn check_durable(disk: &FaultDisk, log: Arc<Mutex<LogWriter>>) {
    let (recovery_point, log_start_offset) = {
        let log = log.lock().unwrap();
        (log.synced_end_offset(), log.log_start_offset())
    };
    drop(log);
    disk.crash();
    let found =
        open(disk, LogCheckpoint { recovery_point, log_start_offset, clean: false, written_end: None });
    assert!(found.log_end_offset() >= recovery_point, "the power failure destroyed synced data");
    assert_eq!(found.view().damaged_ranges(), [], "the power failure destroyed synced data");
}

/// Starts the threads that run beside the writer.
type SpawnThreads = fn(&Arc<Mutex<LogWriter>>) -> Vec<thread::JoinHandle<()>>;

fn a_reader(log: &Arc<Mutex<LogWriter>>) -> Vec<thread::JoinHandle<()>> {
    let reader = log.lock().unwrap().reader();
    let log = log.clone();
    vec![thread::spawn(move || (0..READS).for_each(|nth| check_read(&log, &reader, nth as Offset)))]
}

fn a_sync(log: &Arc<Mutex<LogWriter>>) -> Vec<thread::JoinHandle<()>> {
    let log = log.clone();
    vec![thread::spawn(move || (0..2).for_each(|_| sync(&log)))]
}

fn run(setup: &[Step], changes: &[Step], threads: SpawnThreads) {
    let disk = FaultDisk::new(1);
    let log = Arc::new(Mutex::new(open(&disk, LogCheckpoint::default())));
    let mut writer = Writer { log, numbers: vec![], last_number: 0, epoch: LeaderEpoch(0) };
    setup.iter().for_each(|step| writer.apply(*step));
    let threads = threads(&writer.log);
    changes.iter().for_each(|step| writer.apply(*step));
    threads.into_iter().for_each(|other| other.join().expect("no panic"));
    check_durable(&disk, writer.log);
}

/// Half of the schedules are random, the others have few preemptions.
fn run_all(threads: SpawnThreads) {
    for &(setup, changes) in SCENARIOS {
        let any = Box::new(RandomScheduler::new_from_seed(1, schedules()));
        let few = Box::new(PctScheduler::new_from_seed(1, 2, schedules()));
        let schedulers: [Box<dyn Scheduler + Send>; 2] = [any, few];
        for scheduler in schedulers {
            Runner::new(scheduler, Config::new()).run(move || run(setup, changes, threads));
        }
    }
}

/// Number of schedules for each scenario.
fn schedules() -> usize {
    std::env::var("DRAVE_TURNS").map_or(1_000, |text| text.parse().expect("a number"))
}

#[test]
fn concurrent_reads_return_consistent_records() {
    run_all(a_reader);
}

#[test]
fn the_recovery_point_covers_only_durable_data() {
    run_all(a_sync);
}
