//! The evidence that a crashed broker has confirmed only durable records, so that its replicas can still be elected.
//!
//! A file in each log directory vouches for all its logs, except those of the topics that it lists, which have had
//! write caching. Without the file, a crash counts as one that may have lost the end of any log.
//!
//! | the file | when | because |
//! |---|---|---|
//! | is removed | at the start | a recovery that is interrupted leaves no trace of the damage that it has cut |
//! | is written | once the controller knows the logs that may lack records | |
//! | gains a topic | before a log of it confirms records from the page cache | |
//! | is removed | before a controlled shutdown | the next leader commits what this one has sent (`state::predecessor`) |

use common::types::Uuid;
use std::collections::BTreeSet;
use std::io::{self, IoSlice};
use std::sync::Arc;
use storage::dirs::DirHandle;
use storage::disk::{Disk, Open, is_damaged, remove_durably, replace_file};
use storage::kafka_uuid;
use storage::sync::Mutex;

/// One topic id in each line.
const FILE: &str = "drave-synced";
/// A longer file is damaged.
const MAX_FILE_BYTES: u64 = 64 << 20;

#[derive(Debug, Default)]
pub struct SyncedLogs(Mutex<Evidence>);

#[derive(Debug, Default)]
struct Evidence {
    caching: BTreeSet<Uuid>,
    /// The directories that may have the file.
    dirs: Vec<Arc<DirHandle>>,
    is_withdrawn: bool,
}

impl SyncedLogs {
    /// Removes the file of the last process, and returns its topics. Blocks.
    pub(super) fn take(dir: &DirHandle) -> io::Result<Option<BTreeSet<Uuid>>> {
        let text = match read(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if is_damaged(&error) => None,
            text => Some(text?),
        };
        dir.run(|disk| remove_durably(disk, &dir.path().join(FILE)))?;
        Ok(text.and_then(|text| text.lines().map(kafka_uuid::decode).collect()))
    }

    /// Writes the files. Blocks.
    pub fn vouch(&self, dirs: &[Arc<DirHandle>]) {
        let mut evidence = self.0.lock();
        if evidence.is_withdrawn {
            return;
        }
        let text = lines(&evidence.caching);
        evidence.dirs = dirs.to_vec();
        evidence.update(|disk, dir| replace_file(disk, &dir.path().join(FILE), text.as_bytes()));
    }

    /// Blocks if one of the topics is new.
    pub(super) fn add_caching(&self, topics: impl IntoIterator<Item = Uuid>) {
        let mut topics = BTreeSet::from_iter(topics);
        if topics.is_empty() {
            return;
        }
        let mut evidence = self.0.lock();
        topics.retain(|topic| evidence.caching.insert(*topic));
        if topics.is_empty() {
            return;
        }
        let text = lines(&topics);
        evidence.update(|disk, dir| {
            let file = disk.open(&dir.path().join(FILE), Open::Write)?;
            file.write_at(&[IoSlice::new(text.as_bytes())], file.len()?)?;
            file.sync()
        });
    }

    /// Removes the files for good. Returns false if a directory may have kept its file. Blocks.
    pub fn withdraw(&self) -> bool {
        let mut evidence = self.0.lock();
        evidence.is_withdrawn = true;
        evidence.dirs.retain(|dir| !remove(dir));
        evidence.dirs.is_empty()
    }
}

impl Evidence {
    /// A directory in which `write` fails loses its file.
    fn update(&mut self, write: impl Fn(&dyn Disk, &DirHandle) -> io::Result<()>) {
        self.dirs.retain(|dir| dir.run(|disk| write(disk, dir)).is_ok() || !remove(dir));
    }
}

/// Returns whether the file is gone. A directory that keeps it must confirm nothing more.
fn remove(dir: &DirHandle) -> bool {
    match dir.run(|disk| remove_durably(disk, &dir.path().join(FILE))) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            dir.fail(&error);
            false
        }
        _ => true,
    }
}

fn read(dir: &DirHandle) -> io::Result<String> {
    dir.run(|disk| {
        let file = disk.open(&dir.path().join(FILE), Open::Read)?;
        let mut bytes = vec![0; file.len()?.min(MAX_FILE_BYTES) as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    })
}

fn lines(topics: &BTreeSet<Uuid>) -> String {
    topics.iter().map(|topic| kafka_uuid::encode(*topic) + "\n").collect()
}
