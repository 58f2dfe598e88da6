//! Logs whose journal is damaged, read without a replay, or shared with a copy. `histories` has the crashes.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use storage::disk::fault::FaultDisk;
use storage::disk::{Disk, FileSlice, Open, replace_file};
use storage::journal::{Journal, JournalDamage, JournalRecord, has_journal, kept_journal_files};
use storage::log::{JournalReplay, LogCheckpoint, LogConfig, LogWriter, ReplayedDir, check_partition_dir};

use super::fixture::{CRASHED, append, at, batch, env_on, read_all, sync};
use crate::journal::BLOCK;

const SEGMENT: &str = "/t-0/00000000000000000000.log";

struct Node {
    disk: FaultDisk,
    journal: Journal,
}

impl Node {
    /// Of the four batches in `t-0`, the last three are in the journal.
    fn with_log() -> (Node, LogWriter) {
        let disk = FaultDisk::new(0);
        replace_file(&disk, Path::new("/boot.id"), b"mount:1 1 1\n").unwrap();
        let mut node = Node { journal: Journal::new(Arc::new(disk.clone()), "/".into(), 1 << 16), disk };
        let mut log = node.open("/t-0");
        (0..4).for_each(|_| node.append(&mut log, 10));
        (node, log)
    }

    fn open(&self, path: &str) -> LogWriter {
        let env = env_on(Arc::new(self.disk.clone()));
        LogWriter::open(env, path.into(), LogConfig::default(), CRASHED, at(0)).unwrap()
    }

    fn append(&mut self, log: &mut LogWriter, bytes: usize) {
        append(log, batch(1, bytes, 0), 0);
        let Some(commit) = log.begin_commit() else {
            log.join_journal();
            return sync(log);
        };
        let mut record = JournalRecord::default();
        record.add(&commit.entry).unwrap();
        assert!(self.journal.write(&mut record).unwrap());
        log.end_commit(&commit);
    }

    /// The segment keeps only its first batch.
    fn lose_power(&self) {
        self.disk.damage(SEGMENT.as_ref(), |file| file.truncate(batch(1, 10, 0).size()));
        self.disk.crash();
    }

    fn damage_second_record(&self) {
        self.disk.damage(Path::new("/drave-journal.0"), |file| file[2 * BLOCK + 50] ^= 1);
    }

    fn replay(&self, logs: &[&str]) -> Option<JournalDamage> {
        let logs = Vec::from_iter(logs.iter().map(PathBuf::from));
        let replay =
            JournalReplay::apply(env_on(Arc::new(self.disk.clone())), Path::new("/"), &logs).unwrap();
        replay.segments().into_iter().for_each(|segment| replay.sync(segment).unwrap());
        replay.finish().unwrap()
    }

    fn view(&self) -> ReplayedDir {
        ReplayedDir::read(Arc::new(self.disk.clone()), Path::new("/")).unwrap()
    }
}

fn contents(disk: &dyn Disk, path: impl AsRef<Path>) -> Vec<u8> {
    let file = disk.open(path.as_ref(), Open::Read).unwrap();
    FileSlice { len: file.len().unwrap() as usize, file, at: 0 }.read().unwrap()
}

#[test]
fn a_damaged_journal_is_kept_and_marks_the_logs_that_use_it_until_they_grow() {
    let (mut node, _log) = Node::with_log();
    node.open("/idle-0").close().unwrap();
    node.lose_power();
    node.damage_second_record();
    assert_eq!(node.replay(&["/t-0", "/idle-0"]), Some(JournalDamage::Record(1)));
    assert!(!has_journal(&node.disk, Path::new("/")).unwrap());
    assert_eq!(kept_journal_files(&node.disk, Path::new("/")).unwrap(), [Path::new("/drave-journal.0.kept")]);
    assert!(!node.open("/idle-0").was_found_faulty());
    assert!(node.open("/t-0").was_found_faulty());
    let mut log = node.open("/t-0");
    assert_eq!((log.log_end_offset(), log.has_cut_intact_batches()), (2, true));
    node.append(&mut log, 10);
    assert!(!node.open("/t-0").has_cut_intact_batches());
}

#[test]
fn an_entry_beyond_the_end_of_its_log_proves_a_loss() {
    let losses: [fn(&FaultDisk); 2] =
        [|disk| disk.damage(SEGMENT.as_ref(), Vec::clear), |disk| disk.remove(SEGMENT.as_ref()).unwrap()];
    for lose in losses {
        let (node, _log) = Node::with_log();
        lose(&node.disk);
        assert_eq!(node.replay(&["/t-0"]), None);
        assert!(node.open("/t-0").has_cut_intact_batches());
    }
}

#[test]
fn a_copy_of_a_partition_directory_does_not_share_the_entries_of_its_original() {
    let (mut node, mut log) = Node::with_log();
    node.disk.create_dir(Path::new("/copy-0")).unwrap();
    for entry in node.disk.list(Path::new("/t-0")).unwrap() {
        let bytes = contents(&node.disk, Path::new("/t-0").join(&entry.name));
        replace_file(&node.disk, &Path::new("/copy-0").join(&entry.name), &bytes).unwrap();
    }
    let mut copy = node.open("/copy-0");
    for _ in 0..3 {
        node.append(&mut log, 20);
        node.append(&mut copy, 30);
    }
    let segments = || [SEGMENT, "/copy-0/00000000000000000000.log"].map(|path| contents(&node.disk, path));
    let before = segments();
    node.replay(&["/t-0", "/copy-0"]);
    assert!(segments() == before);
    assert!(node.open("/t-0").uses_journal(), "the original keeps its key");
}

#[test]
fn a_log_that_is_cut_when_it_is_opened_again_voids_its_entries() {
    let (mut node, _failed) = Node::with_log();
    node.disk.damage(SEGMENT.as_ref(), |file| *file.last_mut().unwrap() ^= 1);
    let mut log = node.open("/t-0");
    assert_eq!(log.log_end_offset(), 3);
    node.append(&mut log, 20);
    let before = contents(&node.disk, SEGMENT);
    node.replay(&["/t-0"]);
    assert!(contents(&node.disk, SEGMENT) == before);
}

#[test]
fn a_journal_that_may_not_fit_its_logs_is_not_skipped_in_silence() {
    let (node, _log) = Node::with_log();
    let read = || ReplayedDir::read(Arc::new(node.disk.clone()), Path::new("/")).unwrap_err().to_string();
    replace_file(&node.disk, Path::new("/boot.id"), b"boot-1 2 1\n").unwrap();
    assert!(read().contains("an earlier release has used the logs"));
    node.disk.remove(Path::new("/boot.id")).unwrap();
    assert!(read().contains("boot.id is missing"));
}

#[test]
fn a_directory_can_be_read_as_after_the_replay_without_a_change() {
    let (mut node, mut log) = Node::with_log();
    let whole = contents(&node.disk, SEGMENT);
    node.append(&mut log, 10);
    assert_eq!(contents(&*node.view().disk, SEGMENT), contents(&node.disk, SEGMENT));
    node.disk.damage(Path::new("/drave-journal.0"), |file| file.truncate(4 * BLOCK));
    node.lose_power();
    let changes = node.disk.changes();
    let view = node.view();
    assert_eq!((contents(&*view.disk, SEGMENT), view.damage, view.incomplete.len()), (whole, None, 0));
    let committed = LogCheckpoint { written_end: Some(4), ..CRASHED };
    let check = |disk| check_partition_dir(disk, Path::new("/t-0"), committed, &mut |_| {}).unwrap();
    assert_eq!(check(view.disk), []);
    assert_ne!(check(Arc::new(node.disk.clone())), []);
    assert_eq!(node.disk.changes(), changes);
    node.replay(&["/t-0"]);
    assert_eq!(read_all(&node.open("/t-0"), 0, 1000).len(), 4);
}

#[test]
fn such_a_read_reports_damage() {
    let (node, _log) = Node::with_log();
    node.lose_power();
    node.damage_second_record();
    let view = node.view();
    assert_eq!((view.damage, view.incomplete), (Some(JournalDamage::Record(1)), ["/t-0".into()].into()));
}
