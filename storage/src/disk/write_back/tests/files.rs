//! The accounts and errors of single files.

use super::super::file::CHUNK;
use super::super::*;
use super::MIB;
use super::mock::paced_file;
use crate::disk::{Disk, Open, RealDisk, WriteBackStep};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::sync::mpsc::channel;

const WINDOW: u64 = 2 * MIB;

fn paced_disk() -> Arc<WriteBack> {
    let disk = Arc::<WriteBack>::default();
    disk.admit(&mut WritePace::new(1 << 30), Mono::FIRST);
    disk
}

#[test]
fn an_error_that_write_back_consumed_fails_the_next_sync() {
    for step in [WriteBackStep::Begin, WriteBackStep::Finish] {
        let (disk, (sender, calls)) = (paced_disk(), channel());
        let file = paced_file(&disk, move |call| {
            sender.send(()).unwrap();
            if call == Some((0..WINDOW, step)) { Err(io::Error::other("lost")) } else { Ok(()) }
        });
        file.written(0, 2 * WINDOW);
        assert_eq!([disk.write_round(), disk.write_round()], [WINDOW; 2]);
        assert_eq!(calls.try_iter().count(), 4, "later bytes are still paced");
        assert_eq!(file.sync().unwrap_err().to_string(), "lost");
    }
}

#[test]
fn a_failed_flush_of_the_device_fails_the_next_sync_of_each_open_file() {
    let disk = paced_disk();
    let open = || paced_file(&disk, |_| Ok(()));
    let (one, other) = (open(), open());
    disk.note_failed_flush();
    assert_eq!([&one, &other, &open()].map(|file| file.sync().is_err()), [true, true, false]);
}

#[test]
fn only_a_large_sync_is_written_in_rounds_first() {
    for (windows, rounds) in [(2, 0), (50, 50)] {
        let (disk, (sender, calls)) = (paced_disk(), channel());
        let file = paced_file(&disk, move |call| sender.send(call).map_err(io::Error::other));
        file.written(0, windows * WINDOW);
        file.sync().unwrap();
        let steps = [WriteBackStep::Begin, WriteBackStep::Finish];
        let paced = (0..rounds).flat_map(|n| steps.map(|step| Some((n * WINDOW..(n + 1) * WINDOW, step))));
        assert_eq!(Vec::from_iter(calls.try_iter()), Vec::from_iter(paced.chain([None])));
        assert_eq!(disk.backlog(), 0);
    }
}

#[test]
fn early_write_back_catches_up_and_never_waits_for_a_round() {
    let (disk, (sender, calls)) = (paced_disk(), channel());
    let file = paced_file(&disk, move |call| sender.send(call).map_err(io::Error::other));
    let append = |at, len| {
        file.written(at, len);
        file.write_back_early(at, len);
        (Vec::from_iter(calls.try_iter().flatten()), disk.backlog())
    };
    assert_eq!(append(0, CHUNK - 1), (vec![], 0));
    let round = disk.device.lock();
    assert_eq!(append(CHUNK - 1, CHUNK + 1), (vec![], 2 * CHUNK));
    drop(round);
    assert_eq!(append(2 * CHUNK, CHUNK), (vec![(0..2 * CHUNK, WriteBackStep::Begin)], CHUNK));
    assert_eq!(append(3 * CHUNK, CHUNK), (vec![(2 * CHUNK..4 * CHUNK, WriteBackStep::Begin)], 0));
}

#[test]
fn a_growing_backlog_wakes_the_scheduler() {
    let (disk, (sender, wakes)) = (paced_disk(), channel());
    let waker = Arc::new(super::model::Turn(0, sender)).into();
    assert!(disk.poll_waiting(&Context::from_waker(&waker)).is_pending());
    let file = paced_file(&disk, |_| Ok(()));
    file.written(0, MIB);
    assert_eq!(wakes.try_iter().count(), 0);
    file.written(MIB, 20 * MIB);
    assert_eq!(wakes.try_iter().count(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(64) })]

    #[test]
    fn the_backlog_is_exact(steps in prop::collection::vec((0..8, 0..3usize, 0..3 * MIB), 0..200)) {
        let (disk, (sender, calls)) = (paced_disk(), channel());
        let open = |index: usize| {
            let sender = sender.clone();
            (paced_file(&disk, move |call| sender.send((index, call)).map_err(io::Error::other)), 0..0u64)
        };
        // With the bytes that the device has not received.
        let mut files = [0, 1, 2].map(open);
        for (action, index, bytes) in steps {
            let (file, dirty) = &mut files[index];
            match action {
                0 => files[index] = open(index),
                1 => file.sync().unwrap(),
                2 => prop_assert_eq!(disk.backlog().min(WINDOW), disk.write_round()),
                3 => {
                    let len = dirty.end.saturating_sub(bytes);
                    file.truncated(len);
                    *dirty = dirty.start.min(len)..len;
                }
                _ => {
                    file.written(dirty.end, bytes);
                    dirty.end += bytes;
                }
            }
            for (index, call) in calls.try_iter() {
                let dirty = &mut files[index].1;
                dirty.start = call.map_or(dirty.end, |(bytes, _)| bytes.end);
            }
            let chunks: u64 = files.iter().map(|(_, dirty)| dirty.end / CHUNK - dirty.start / CHUNK).sum();
            prop_assert_eq!(disk.backlog(), chunks * CHUNK);
        }
        drop(files);
        prop_assert_eq!(disk.backlog(), 0);
    }
}

#[test]
fn a_real_file_accepts_write_back_also_of_truncated_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealDisk.open(&dir.path().join("segment"), Open::CreateNew).unwrap();
    file.write_at(&[IoSlice::new(&vec![7; MIB as usize])], 0).unwrap();
    file.write_back(0..MIB, WriteBackStep::Begin).unwrap();
    file.set_len(CHUNK).unwrap();
    file.write_back(0..MIB, WriteBackStep::Finish).unwrap();
    let mut read = vec![0; CHUNK as usize];
    file.read_exact_at(&mut read, 0).unwrap();
    assert!(read.iter().all(|byte| *byte == 7));
    assert_eq!(file.len().unwrap(), CHUNK);
}
