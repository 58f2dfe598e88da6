//! Batches that are written together, compared with the same batches appended one by one.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use proptest::prelude::*;
use storage::batch::{BatchBuilder, Prepared, ProducerFields};
use storage::compress::Compression;
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};
use storage::disk::{Disk, Open, create_dir_durably};
use storage::epochs::LeaderEpoch;
use storage::log::{Append, AppendError, LogConfig, LogWriter};
use storage::producers::AppendOrigin;

use super::fixture::*;

const DIR: &str = "/logs/t-0";

/// A batch, relative to the last one of its producer.
#[derive(Clone, Copy, Debug)]
enum Kind {
    NoProducer,
    Next,
    /// Repeats the sequence numbers of an earlier batch with as many records.
    Repeated {
        back: i32,
    },
    Gap,
    NewEpoch,
    OldEpoch,
    TooLarge,
}

#[derive(Clone, Copy, Debug)]
struct Sent {
    kind: Kind,
    producer: i64,
    records: usize,
    timestamp: i64,
}

fn sent() -> impl Strategy<Value = Sent> {
    let kind = prop_oneof![
        2 => Just(Kind::NoProducer),
        8 => Just(Kind::Next),
        4 => (1..8).prop_map(|back| Kind::Repeated { back }),
        1 => Just(Kind::Gap),
        1 => Just(Kind::NewEpoch),
        1 => Just(Kind::OldEpoch),
        1 => Just(Kind::TooLarge),
    ];
    (kind, 0i64..2, 1usize..3, 0i64..30).prop_map(|(kind, producer, records, timestamp)| Sent {
        kind,
        producer,
        records,
        timestamp,
    })
}

fn disk() -> FaultDisk {
    let disk = FaultDisk::new(0);
    create_dir_durably(&disk, "/logs".as_ref()).unwrap();
    disk
}

/// Small segments, which also end by time.
fn open(disk: &FaultDisk) -> LogWriter {
    let small =
        LogConfig { segment_bytes: 900, segment_ms: 20, index_interval_bytes: 100, ..LogConfig::default() };
    LogWriter::open(env_on(Arc::new(disk.clone())), DIR.into(), small, CLEAN, at(0)).unwrap()
}

/// The batch that `sent` stands for if it follows the batches of `log`.
fn prepare(log: &LogWriter, sent: Sent) -> Prepared {
    let state = log.producers().get(sent.producer);
    let (epoch, last) = state.map_or((1, -1), |state| (state.epoch, state.last_sequence()));
    let (epoch, base_sequence) = match sent.kind {
        Kind::Repeated { back } => (epoch, (last + 1 - back * sent.records as i32).max(0)),
        Kind::Gap => (epoch, last + 2),
        Kind::NewEpoch => (epoch + 1, 0),
        Kind::OldEpoch => (epoch - 1, last + 1),
        Kind::NoProducer | Kind::Next | Kind::TooLarge => (epoch, last + 1),
    };
    let mut batch = BatchBuilder::new(Compression::NONE);
    if !matches!(sent.kind, Kind::NoProducer) {
        batch = batch.producer(ProducerFields { id: sent.producer, epoch, base_sequence });
    }
    let bytes = if matches!(sent.kind, Kind::TooLarge) { 1_000 } else { 50 };
    for nth in 0..sent.records {
        batch.push(sent.timestamp, None, Some(&vec![nth as u8; bytes]), &[]);
    }
    batch.finish().unwrap()
}

/// Appends `batches` in groups, which end where the log requires it.
fn append_together(log: &mut LogWriter, mut batches: Vec<Prepared>) -> Vec<String> {
    let mut outcomes = vec![];
    while outcomes.len() < batches.len() {
        let appended = log.append_group(&mut batches[outcomes.len()..], LeaderEpoch(3), at(0)).unwrap();
        assert!(!appended.is_empty());
        outcomes.extend(appended.iter().map(text));
    }
    outcomes
}

fn text(outcome: &Result<Append, AppendError>) -> String {
    format!("{outcome:?}")
}

/// Closes the log and returns all its files, among them the producer snapshot.
fn files(mut log: LogWriter, disk: &FaultDisk) -> BTreeMap<String, Vec<u8>> {
    log.close().unwrap();
    let files = disk.list(DIR.as_ref()).unwrap().into_iter().map(|entry| {
        let file = disk.open(&Path::new(DIR).join(&entry.name), Open::Read).unwrap();
        let mut bytes = vec![0; file.len().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        (entry.name, bytes)
    });
    files.collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn grouped_batches_have_the_outcomes_and_files_of_single_ones(
        groups in prop::collection::vec(prop::collection::vec(sent(), 1..9), 1..8)
    ) {
        let one_by_one = disk();
        let together = disk();
        let mut single = open(&one_by_one);
        let mut grouped = open(&together);
        for group in groups {
            let mut batches = vec![];
            let mut expected = vec![];
            for sent in group {
                let batch = prepare(&single, sent);
                let outcome = single.append(&mut batch.clone(), AppendOrigin::Client, LeaderEpoch(3), at(0));
                expected.push(text(&outcome));
                batches.push(batch);
            }
            prop_assert_eq!(append_together(&mut grouped, batches), expected);
        }
        prop_assert_eq!(files(grouped, &together), files(single, &one_by_one));
    }
}

#[test]
fn a_duplicate_within_a_group_has_the_offsets_of_the_original() {
    let mut log = open(&disk());
    append(&mut log, batch(1, 10, 0), 3);
    let mut group = [from_producer(7, 0, false), from_producer(7, 1, false), from_producer(7, 0, false)];
    let outcomes = log.append_group(&mut group, LeaderEpoch(3), at(0)).unwrap();
    let [Ok(Append::Done(first)), Ok(Append::Done(_)), Ok(Append::Duplicate(again))] = outcomes[..] else {
        panic!("{outcomes:?}")
    };
    assert_eq!((again.base_offset, again.last_offset), (first.base_offset, first.last_offset));
    assert_eq!(log.log_end_offset(), 3);
}

#[test]
fn a_failed_write_leaves_no_trace_of_the_group() {
    let disk = disk();
    let mut log = open(&disk);
    append(&mut log, from_producer(7, 0, false), 3);
    let state = |log: &LogWriter| {
        let end = log.log_end_offset();
        let size = log.view().size();
        format!("{end} {size} {:?} {:?}", log.producers(), log.epochs())
    };
    let before = state(&log);
    // A duplicate of a written batch, new batches, a duplicate of one of them, and a refused batch.
    let group = [0, 1, 2, 1, 9].map(|sequence| from_producer(7, sequence, false));
    disk.inject(Fault { op: Op::Write, under: DIR.into(), when: When::Nth(1), errno: Errno::NOSPC });
    let failed = log.append_group(&mut group.clone(), LeaderEpoch(4), at(0));
    assert!(matches!(failed, Err(AppendError::Log(_))), "{failed:?}");
    assert_eq!(state(&log), before);
    let outcomes = log.append_group(&mut group.clone(), LeaderEpoch(4), at(0)).unwrap();
    let expected = ["Duplicate", "Done", "Done", "Duplicate", "Producer"];
    assert!(
        outcomes.iter().zip(expected).all(|(outcome, kind)| text(outcome).contains(kind)),
        "{outcomes:?}"
    );
    assert_eq!(read_all(&log, 0, 300), [(0, 0), (1, 1), (2, 2)]);
}
