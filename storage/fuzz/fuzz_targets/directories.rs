//! Fuzzes the check of a partition directory: the segment list with a valid CRC, the epoch checkpoint, the offset
//! index, and the search for intact batches after damage.
#![no_main]

use libfuzzer_sys::fuzz_target;
use std::path::Path;
use std::sync::Arc;
use storage::batch::BatchBuilder;
use storage::compress::Compression;
use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, replace_file};
use storage::epochs::LeaderEpoch;
use storage::log::{LogCheckpoint, check_partition_dir};

fn batch(offset: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.push(1, None, Some(b"value"), &[]);
    let mut batch = builder.finish().unwrap();
    batch.assign(offset, LeaderEpoch(0));
    batch.to_bytes().into()
}

fuzz_target!(|input: (&str, &str, &[u8], &[u8])| {
    let (rows, epochs, index, flipped_bits) = input;
    let mut log: Vec<u8> = (0..4).flat_map(batch).collect();
    log.iter_mut().zip(flipped_bits).for_each(|(byte, bits)| *byte ^= bits);
    let list = format!("{}\n{rows}", crc32c::crc32c(rows.as_bytes()));
    let (disk, dir) = (Arc::new(FaultDisk::new(1)), Path::new("/topic-0"));
    disk.create_dir(dir).unwrap();
    for (name, bytes) in [
        ("09223372036854775807.segments.deleted", list.as_bytes()),
        ("leader-epoch-checkpoint", epochs.as_bytes()),
        ("00000000000000000000.index", index),
        ("00000000000000000000.log", &log),
        ("00000000000000000004.log", &batch(4)),
    ] {
        replace_file(&*disk, &dir.join(name), bytes).unwrap();
    }
    let start = LogCheckpoint { recovery_point: 5, log_start_offset: 0, clean: true, written_end: None };
    check_partition_dir(disk, dir, start, &mut |_| {}).expect("damage is a finding, not an error");
});
