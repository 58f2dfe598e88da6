//! Fuzzes the reader of the journal, with valid CRCs and with changed bytes.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::path::Path;
use storage::disk::fault::FaultDisk;
use storage::disk::replace_file;
use storage::journal::read_journal;

const BLOCK: usize = 4096;
const SEED: u32 = 7;

/// The first sequence number, and each record's distance from the expected one with its entries.
type Contents<'a> = (u64, Vec<(i8, &'a [u8])>);

fn sealed((first_sequence, records): &Contents) -> Vec<u8> {
    let mut file = [b"DRAVEJ01", &SEED.to_be_bytes()[..], &first_sequence.to_be_bytes()].concat();
    file.extend(crc32c::crc32c(&file).to_be_bytes());
    for (nth, (distance, entries)) in (0..16).zip(records) {
        file.resize(file.len().next_multiple_of(BLOCK), 0);
        let sequence = first_sequence.wrapping_add_signed(nth + i64::from(*distance)).to_be_bytes();
        let crc = crc32c::crc32c_append(SEED, &[&sequence, *entries].concat()).to_be_bytes();
        let len = (entries.len() as u32).to_be_bytes();
        file.extend([&SEED.to_be_bytes()[..], &sequence, &len, &crc, entries].concat());
    }
    file
}

fuzz_target!(|files: [(Contents, Vec<(u8, u8, u8)>, u8); 2]| {
    let (disk, dir) = (FaultDisk::new(1), Path::new("/"));
    for (nth, (contents, flips, cut)) in files.iter().enumerate() {
        let mut file = sealed(contents);
        for (block, at, bits) in flips {
            let at = (usize::from(*block) * BLOCK + usize::from(*at)) % file.len();
            file[at] ^= bits;
        }
        file.truncate(file.len().saturating_sub(usize::from(*cut)));
        replace_file(&disk, &dir.join(format!("drave-journal.{nth}")), &file).unwrap();
    }
    let mut bytes = 0;
    let read = read_journal(&disk, dir, &mut |entry| {
        bytes += entry.bytes.len() as u64;
        Ok(())
    });
    read.expect("damage is a finding, not an error");
    assert!(bytes <= disk.used());
});
