//! A log directory after a power failure, for the commands that read those of stopped nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use crate::batch::BatchBuilder;
use crate::checkpoint::write_topic_id;
use crate::compress::Compression;
use crate::dirs::BOOT_FILE;
use crate::disk::RealDisk;
use crate::epochs::LeaderEpoch;
use crate::files::FileCache;
use crate::journal::{Journal, JournalRecord};
use crate::log::{LogCheckpoint, LogConfig, LogEnv, LogWriter};
use crate::producers::AppendOrigin;
use crate::segment::names::{LOG, file_name};
use crate::time::Now;

const BLOCK: usize = 4096;

/// Its partition `orders-0` has the offset 0 in its segment, and the offsets 1 to 3 only in the journal.
#[derive(Debug)]
pub struct CrashedDir(PathBuf);

impl CrashedDir {
    pub fn create(dir: &Path) -> CrashedDir {
        let (disk, path, now) = (Arc::new(RealDisk), dir.join("orders-0"), Now::default());
        let env = LogEnv { files: Arc::new(FileCache::new(disk.clone(), 4)), disk: disk.clone() };
        let start = LogCheckpoint::default();
        let mut log =
            LogWriter::open(env, path.clone(), LogConfig::default(), start, now).expect("a new log");
        write_topic_id(&RealDisk, &path, Uuid::from_u128(1)).expect("the directory is writable");
        fs::write(dir.join(BOOT_FILE), "mount:1 1 1\n").expect("the directory is writable");
        append(&mut log);
        log.join_journal();
        log.close().expect("the log is synced");
        let segment = path.join(file_name(0, LOG));
        let synced = fs::read(&segment).expect("the segment exists");
        let mut journal = Journal::new(disk, dir.to_owned(), 4 * BLOCK as u64);
        for _ in 1..=3 {
            append(&mut log);
            let (commit, mut record) = (log.begin_commit().expect("new bytes"), JournalRecord::default());
            record.add(&commit.entry).expect("the segment is readable");
            assert!(journal.write(&mut record).expect("the directory is writable"));
            log.end_commit(&commit);
        }
        fs::write(segment, synced).expect("the directory is writable");
        CrashedDir(dir.to_owned())
    }

    /// Changes the entry of offset 2.
    pub fn damage_journal(&self) {
        let path = self.0.join("drave-journal.0");
        let mut bytes = fs::read(&path).expect("the journal exists");
        bytes[2 * BLOCK + 50] ^= 1;
        fs::write(path, bytes).expect("the directory is writable");
    }
}

fn append(log: &mut LogWriter) {
    let mut builder = BatchBuilder::new(Compression::NONE);
    builder.push(1, None, Some(b"value"), &[]);
    let mut batch = builder.finish().expect("a small batch");
    log.append(&mut batch, AppendOrigin::Client, LeaderEpoch(0), Now::default())
        .expect("the log is writable");
}
