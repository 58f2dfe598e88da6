//! The journal without logs: its bytes, its damage, and disks that crash or refuse writes.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::fault::{Errno, Fault, FaultDisk, Op, Rng, When};
use storage::disk::{Disk, FileSlice, Open, ReservingDisk, create_dir_durably, replace_file};
use storage::journal::{
    JOURNAL_FILE_BYTES, Journal, JournalDamage, JournalEntry, JournalKey, JournalRecord, has_journal,
    read_journal,
};

pub const BLOCK: usize = 4096;
const MIB: u64 = 1 << 20;
const DIR: &str = "/data";

fn path(nth: usize) -> PathBuf {
    format!("{DIR}/drave-journal.{nth}").into()
}

fn disk(seed: u64) -> FaultDisk {
    let disk = FaultDisk::new(seed);
    create_dir_durably(&disk, DIR.as_ref()).unwrap();
    disk
}

/// Each file holds three records.
fn small_journal(disk: &FaultDisk) -> Journal {
    Journal::new(Arc::new(disk.clone()), DIR.into(), 4 * BLOCK as u64)
}

/// One entry, for position 5 of segment 3.
pub fn record_of(bytes: &[u8]) -> JournalRecord {
    let file = FaultDisk::new(0).open(Path::new("/segment"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(bytes)], 5).unwrap();
    let bytes = FileSlice { file, at: 5, len: bytes.len() };
    let mut record = JournalRecord::default();
    record.add(&JournalEntry { key: JournalKey(0x0102_0304_0506_0708), segment: 3, bytes }).unwrap();
    record
}

/// The record spans several sectors, so that a power failure can tear it.
fn write(journal: &mut Journal, number: u8) -> io::Result<bool> {
    let mut record = record_of(&[number; 3000]);
    journal.switch_for(&record);
    journal.write(&mut record)
}

fn write_all(journal: &mut Journal, numbers: Range<u8>) {
    for number in numbers {
        journal.release().unwrap();
        assert!(write(journal, number).unwrap());
    }
}

fn written(numbers: Range<u8>) -> FaultDisk {
    let disk = disk(0);
    write_all(&mut small_journal(&disk), numbers);
    disk
}

fn read(disk: &dyn Disk) -> (Vec<u8>, Option<JournalDamage>) {
    let mut numbers = vec![];
    let damage = read_journal(disk, DIR.as_ref(), &mut |entry| {
        assert_eq!((entry.position, entry.bytes), (5, &[entry.bytes[0]; 3000][..]));
        numbers.push(entry.bytes[0]);
        Ok(())
    });
    (numbers, damage.unwrap())
}

fn contents(disk: &FaultDisk, nth: usize) -> Vec<u8> {
    let file = disk.open(&path(nth), Open::Read).unwrap();
    FileSlice { len: file.len().unwrap() as usize, file, at: 0 }.read().unwrap()
}

fn fail_once(disk: &FaultDisk, op: Op, errno: Errno) {
    disk.inject(Fault { op, under: DIR.into(), when: When::Nth(1), errno });
}

/// The file with the record of `abc`. Only the seed varies.
fn golden_file(seed: [u8; 4]) -> Vec<u8> {
    let entry: &[u8] = b"\x01\x02\x03\x04\x05\x06\x07\x08\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x05\0\0\0\x03abc";
    let sequence = [0; 8];
    let mut file = [b"DRAVEJ01", &seed[..], &sequence].concat();
    file.extend(crc32c::crc32c(&file).to_be_bytes());
    file.resize(BLOCK, 0);
    let crc = crc32c::crc32c_append(u32::from_be_bytes(seed), &[&sequence, entry].concat());
    file.extend([&seed[..], &sequence, &[0, 0, 0, 31], &crc.to_be_bytes(), entry].concat());
    file.resize(2 * BLOCK, 0);
    file
}

#[test]
fn a_release_has_time_while_it_advances_twice_as_fast_as_the_current_file_fills() {
    let mut journal = Journal::new(Arc::new(disk(0)), DIR.into(), 64 * BLOCK as u64);
    assert!(!journal.has_time_to_release(0.0), "no file takes commits");
    write_all(&mut journal, 0..64);
    assert!(journal.has_left_file() && journal.has_time_to_release(0.0));
    (0..16).for_each(|number| assert!(write(&mut journal, number).unwrap()));
    assert_eq!([0.0, 0.25, 0.5].map(|done| journal.has_time_to_release(done)), [false, false, true]);
    (0..24).for_each(|number| assert!(write(&mut journal, number).unwrap()));
    assert!(!journal.has_time_to_release(0.99));
}

#[test]
fn the_bytes_of_a_journal_do_not_change() {
    let disk = disk(0);
    assert!(small_journal(&disk).write(&mut record_of(b"abc")).unwrap());
    let file = contents(&disk, 0);
    assert_eq!(file, golden_file(file[8..12].try_into().unwrap()));
    replace_file(&disk, &path(0), &golden_file([9, 8, 7, 6])).unwrap();
    let mut entries = vec![];
    let damage = read_journal(&disk, DIR.as_ref(), &mut |entry| {
        entries.push((entry.key.0, entry.segment, entry.position, entry.bytes.to_vec()));
        Ok(())
    });
    assert_eq!((entries, damage.unwrap()), (vec![(0x0102_0304_0506_0708, 3, 5, b"abc".to_vec())], None));
}

#[test]
fn a_torn_last_record_is_no_damage() {
    let tears: [fn(&mut Vec<u8>); 4] = [
        |file| file[2 * BLOCK + 1024..].fill(0),
        |file| file[2 * BLOCK..][..512].fill(0),
        |file| file.truncate(2 * BLOCK + 512),
        |file| file.truncate(2 * BLOCK + 1),
    ];
    for tear in tears {
        let disk = written(0..5);
        disk.damage(&path(1), tear);
        assert_eq!(read(&disk), (vec![0, 1, 2, 3], None));
    }
}

#[test]
fn any_other_invalid_record_is_damage_and_the_rest_is_read() {
    for lost in 0..4 {
        let disk = written(0..5);
        disk.damage(&path(lost / 3), |file| file[(1 + lost % 3) * BLOCK + 100] ^= 1);
        let rest = (0..5).filter(|number| *number != lost as u8).collect();
        assert_eq!(read(&disk), (rest, Some(JournalDamage::Record(lost as u64))));
    }
}

#[test]
fn an_invalid_header_is_damage() {
    for at in 0..24 {
        let disk = written(0..5);
        disk.damage(&path(0), |file| file[at] ^= 1);
        assert_eq!(read(&disk), (vec![3, 4], Some(JournalDamage::Header)));
    }
    let disk = written(0..5);
    disk.damage(&path(1), Vec::clear);
    assert_eq!(read(&disk), (vec![0, 1, 2], Some(JournalDamage::Header)));
}

#[test]
fn a_gap_between_the_files_is_damage() {
    let disk = written(0..10);
    replace_file(&disk, &path(0), &contents(&written(0..3), 0)).unwrap();
    assert_eq!(read(&disk), (vec![0, 1, 2, 9], Some(JournalDamage::Record(3))));
}

#[test]
fn a_recycled_file_revives_no_record() {
    assert_eq!(read(&written(0..7)), (vec![3, 4, 5, 6], None));
}

#[test]
fn a_power_failure_during_the_recycling_is_no_damage() {
    for seed in 0..80 {
        let disk = disk(seed);
        let mut journal = small_journal(&disk);
        write_all(&mut journal, 0..6);
        disk.power_off_after(seed % 4);
        let _ = write(&mut journal, 6);
        disk.crash();
        assert_eq!(read(&disk).1, None, "seed {seed}");
    }
}

#[test]
fn a_file_is_recycled_only_after_its_release() {
    let disk = disk(0);
    let mut journal = small_journal(&disk);
    assert!((0..6).all(|number| write(&mut journal, number).unwrap()));
    assert!(!write(&mut journal, 6).unwrap());
    assert_eq!(read(&disk), (vec![0, 1, 2, 3, 4, 5], None));
    journal.release().unwrap();
    assert!(write(&mut journal, 7).unwrap());
}

#[test]
fn an_expired_or_closed_journal_has_no_files() {
    let disk = disk(0);
    let mut journal = small_journal(&disk);
    write_all(&mut journal, 0..5);
    journal.expire().unwrap();
    assert_eq!(read(&disk), (vec![3, 4], None));
    journal.release().unwrap();
    assert_eq!((journal.has_files(), disk.used()), (false, 0));
    write_all(&mut journal, 5..10);
    journal.close().unwrap();
    assert!(!write(&mut journal, 10).unwrap());
    disk.crash();
    assert!(!has_journal(&disk, DIR.as_ref()).unwrap());
}

/// Writes, releases and expires at random until the power fails. Returns the records that are still needed.
fn use_at_random(disk: &FaultDisk, rng: &mut Rng) -> Vec<u8> {
    let (mut journal, mut current, mut left) = (small_journal(disk), vec![], vec![]);
    for number in 0..40 {
        let had_left_file = journal.has_left_file();
        let result = match rng.below(6) {
            0 if !had_left_file => journal.expire().map(|()| false),
            0..=2 => {
                left.clear();
                journal.release().map(|()| false)
            }
            _ => write(&mut journal, number),
        };
        if !had_left_file && journal.has_left_file() {
            left = std::mem::take(&mut current);
        }
        match result {
            Ok(true) => current.push(number),
            Err(error) if !storage::disk::out_of_descriptors(&error) => break,
            _ => {}
        }
    }
    [left, current].concat()
}

#[test]
fn crashes_and_refused_calls_lose_no_record_and_raise_no_alarm() {
    for seed in 0..400 {
        let (disk, mut rng) = (disk(seed), Rng::new(seed));
        for op in [Op::Open, Op::SyncDir].into_iter().filter(|_| seed % 2 == 0) {
            disk.inject(Fault { op, under: DIR.into(), when: When::OneIn(4), errno: Errno::MFILE });
        }
        disk.power_off_after(rng.below(100) as u64);
        let needed = use_at_random(&disk, &mut rng);
        disk.heal();
        disk.crash();
        let (found, damage) = read(&disk);
        assert_eq!(damage, None, "seed {seed}");
        assert!(needed.iter().all(|number| found.contains(number)), "seed {seed}: {needed:?}, {found:?}");
    }
}

#[test]
fn a_full_disk_refuses_a_record_and_the_next_one_takes_its_place() {
    for (before, free) in [(0, 0), (0, BLOCK + 100), (1, 0), (1, 100), (1, 3500), (3, 100)] {
        let disk = disk(0);
        let mut journal = small_journal(&disk);
        write_all(&mut journal, 0..before);
        disk.set_capacity(disk.used() + free as u64);
        assert!(!write(&mut journal, 99).unwrap());
        disk.heal();
        assert!(write(&mut journal, before).unwrap());
        disk.crash();
        assert_eq!(read(&disk), ((0..=before).collect(), None));
    }
}

#[test]
fn without_a_descriptor_no_file_is_begun() {
    let disk = disk(0);
    let mut journal = small_journal(&disk);
    disk.set_max_open(0);
    assert!(!write(&mut journal, 0).unwrap());
    disk.heal();
    write_all(&mut journal, 1..2);
    assert_eq!(read(&disk), (vec![1], None));
}

#[test]
fn a_file_whose_removal_has_failed_halfway_takes_no_record() {
    let disk = disk(0);
    let mut journal = small_journal(&disk);
    write_all(&mut journal, 0..5);
    fail_once(&disk, Op::SyncDir, Errno::MFILE);
    assert!(journal.expire().is_err());
    write_all(&mut journal, 5..7);
    assert_eq!(read(&disk), (vec![3, 4, 5, 6], None));
}

#[test]
fn a_file_whose_creation_has_failed_halfway_does_not_look_like_a_gap() {
    let disk = disk(0);
    let mut journal = small_journal(&disk);
    write_all(&mut journal, 0..3);
    fail_once(&disk, Op::SyncDir, Errno::MFILE);
    assert!(!write(&mut journal, 99).unwrap());
    write_all(&mut journal, 3..4);
    journal.expire().unwrap();
    write_all(&mut journal, 4..5);
    assert_eq!(read(&disk), (vec![4], None));
}

#[test]
fn a_failed_sync_is_an_error_whatever_its_cause() {
    for errno in [Errno::IO, Errno::NOSPC, Errno::NOMEM] {
        let disk = disk(0);
        let mut journal = small_journal(&disk);
        write_all(&mut journal, 0..1);
        fail_once(&disk, Op::Sync, errno);
        assert!(write(&mut journal, 1).is_err(), "{errno}");
    }
}

/// Its files grow by 1 MiB.
fn journal_beside_reserve(disk: &FaultDisk) -> (Arc<ReservingDisk>, Journal) {
    let reserving = Arc::new(ReservingDisk::new(Arc::new(disk.clone()), [DIR.into()]));
    reserving.refill();
    (reserving.clone(), Journal::new(reserving, DIR.into(), JOURNAL_FILE_BYTES))
}

#[test]
fn the_journal_grows_only_into_the_space_that_clients_may_use() {
    let disk = disk(0);
    let (reserving, mut journal) = journal_beside_reserve(&disk);
    let leave_to_clients = |bytes| {
        disk.set_capacity(disk.used() + 10 * MIB + bytes);
        reserving.measure(Some(10 * MIB));
    };
    leave_to_clients(MIB / 2);
    assert!(!write(&mut journal, 0).unwrap());
    assert_eq!(disk.used(), MIB, "only the reserve");
    leave_to_clients(3 * MIB / 2);
    assert_eq!((0..300).filter(|_| write(&mut journal, 1).unwrap()).count(), 255);
    assert_eq!(disk.used(), 2 * MIB);
}

#[test]
fn the_journal_leaves_the_reserve_if_the_disk_fills_up_between_two_measurements() {
    let disk = disk(0);
    let (reserving, mut journal) = journal_beside_reserve(&disk);
    disk.set_capacity(disk.used() + MIB / 8);
    assert!((0..10).all(|number| !write(&mut journal, number).unwrap()));
    assert!(!reserving.space(DIR.as_ref()).is_reserve_low());
}

#[test]
fn a_changed_file_yields_no_wrong_entry_and_loses_only_its_last_records_unnoticed() {
    for seed in 0..150 {
        let (disk, mut rng) = (written(0..6), Rng::new(seed));
        for _ in 0..=rng.below(3) {
            let (kind, block, other) = (rng.below(4), rng.below(4) * BLOCK, rng.below(4) * BLOCK);
            let at = block + rng.below(64);
            disk.damage(&path(rng.below(2)), |file| match kind {
                _ if file.len() < 4 * BLOCK => {}
                0 => file[at] ^= 1 << rng.below(8),
                1 => file[at..block + BLOCK].fill(0),
                2 => file.copy_within(other..other + BLOCK, block),
                _ => file.truncate(at),
            });
        }
        let (found, damage) = read(&disk);
        assert!(damage.is_some() || found == Vec::from_iter(0..found.len() as u8), "seed {seed}: {found:?}");
    }
}
