//! Log directories: formatting, refused starts without side effects, partitions, and failures.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use storage::checkpoint::{MetaProperties, OffsetFile, Offsets};
use storage::dirs::{DirHandle, DirKind, DirsError, LogDirs, OnFailure, formatted_users, is_journal_current};
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};
use storage::disk::{Disk, DiskErrorKind, Open};
use uuid::Uuid;

fn open_on(
    disk: &FaultDisk,
    paths: &[&str],
    node_id: i32,
    on_failure: OnFailure,
) -> Result<LogDirs, DirsError> {
    let paths: Vec<PathBuf> = paths.iter().map(PathBuf::from).collect();
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    // Ids that differ each time the directories are opened.
    let used_ids = disk.list(Path::new("/")).unwrap_or_default().len() as u128 * 100;
    let mut ids = (used_ids + 1..).map(Uuid::from_u128);
    LogDirs::open(&disk, &paths, node_id, &mut || ids.next().unwrap(), on_failure)
}

fn open(disk: &FaultDisk, paths: &[&str], node_id: i32) -> Result<LogDirs, DirsError> {
    open_on(disk, paths, node_id, Arc::new(|_: &DirHandle| {}))
}

fn meta(disk: &FaultDisk, path: &str) -> MetaProperties {
    MetaProperties::read(disk, Path::new(path)).unwrap().unwrap()
}

fn broken(op: Op, under: &str, errno: Errno) -> Fault {
    Fault { op, under: under.into(), when: When::From(1), errno }
}

#[test]
fn empty_directories_are_formatted_and_keep_their_identity() {
    for seed in 0..100 {
        let disk = FaultDisk::new(seed);
        let ids: Vec<Uuid> =
            open(&disk, &["/x/a", "/b"], 1).unwrap().all().iter().map(|dir| dir.id()).collect();
        assert_ne!(ids[0], ids[1]);
        disk.crash();
        let again = open(&disk, &["/x/a", "/b"], 1).unwrap();
        assert_eq!(again.all().iter().map(|dir| dir.id()).collect::<Vec<_>>(), ids);
        assert_eq!(again.by_id(ids[1]).unwrap().path(), Path::new("/b"));
        assert_eq!(again.cluster_id(), None);
        again.set_cluster_id("c1").unwrap();
        disk.crash();
        assert_eq!(meta(&disk, "/b").cluster_id.as_deref(), Some("c1"));
        let more = open(&disk, &["/x/a", "/b", "/new"], 1).unwrap();
        assert_eq!(
            meta(&disk, "/new").cluster_id.as_deref(),
            Some("c1"),
            "a new directory joins the others' cluster"
        );
        assert!(matches!(more.set_cluster_id("c2"), Err(DirsError::ClusterId { .. })));
    }
}

#[test]
fn a_log_directory_is_locked_while_it_is_open() {
    let disk = FaultDisk::new(1);
    let first = open(&disk, &["/a"], 1).unwrap();
    let error = open(&disk, &["/a"], 1).unwrap_err();
    assert_eq!(error.to_string(), "/a: another process is using this log directory");
    drop(first);
    open(&disk, &["/a"], 1).unwrap();
    assert!(matches!(open(&disk, &["/a", "/a"], 1), Err(DirsError::Twice(_))));
}

#[test]
fn refused_starts_leave_directories_unchanged() {
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/kafka/__cluster_metadata-0")).unwrap();
    disk.create_dir(Path::new("/used/t-0")).unwrap();
    drop(open(&disk, &["/mine"], 1).unwrap());
    open(&disk, &["/theirs"], 1).unwrap().set_cluster_id("c2").unwrap();
    drop(open(&disk, &["/other"], 2).unwrap());
    open(&disk, &["/ours"], 1).unwrap().set_cluster_id("c1").unwrap();
    copy_meta(&disk, "/mine", "/copy");
    let cases: [(&[&str], &str); 5] = [
        (&["/new", "/kafka"], "/kafka: log directory contains Apache Kafka data"),
        (&["/mine", "/used"], "/used: log directory has partitions but no meta.properties"),
        (&["/mine", "/other"], "/other: log directory belongs to node.id 2, but node.id 1 is configured"),
        (&["/ours", "/theirs"], "/theirs: log directory belongs to cluster c2, not to cluster c1"),
        (&["/mine", "/copy"], "/mine and /copy: log directories have the same directory.id"),
    ];
    for (paths, message) in cases {
        let bytes = disk.used();
        let mine = meta(&disk, "/mine");
        let error = open(&disk, paths, 1).unwrap_err().to_string();
        assert!(error.starts_with(message), "{error}");
        assert_eq!((disk.used(), meta(&disk, "/mine")), (bytes, mine), "{message}");
    }
    assert!(disk.list(Path::new("/new")).is_err());
    assert_eq!(disk.list(Path::new("/kafka")).unwrap().len(), 1, "not even a lock file");
}

fn copy_meta(disk: &FaultDisk, from: &str, to: &str) {
    disk.create_dir(Path::new(to)).unwrap();
    meta(disk, from).write(disk, Path::new(to)).unwrap();
}

#[test]
fn directories_of_older_kafka_versions_get_an_id() {
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/a")).unwrap();
    let old = MetaProperties { node_id: 1, directory_id: None, cluster_id: Some("c".to_owned()) };
    old.write(&disk, Path::new("/a")).unwrap();
    let dirs = open(&disk, &["/a"], 1).unwrap();
    assert_eq!(meta(&disk, "/a"), MetaProperties { directory_id: Some(dirs.all()[0].id()), ..old });
}

#[test]
fn partition_directories_of_all_kinds_are_listed() {
    let disk = FaultDisk::new(1);
    let dirs = open(&disk, &["/a"], 1).unwrap();
    let unique = "5f0c27f2d0b84cf39e5b0ea6d6bd6dd5";
    let delete = format!("t-1.{unique}-delete");
    for name in ["t-0", delete.as_str(), "lost+found"] {
        disk.create_dir(&Path::new("/a").join(name)).unwrap();
    }
    disk.open(Path::new("/a/u-0"), Open::Create).unwrap();
    let mut found = dirs.all()[0].partitions().unwrap();
    found.sort_by_key(|dir| dir.path.clone());
    let found: Vec<_> = found.iter().map(|dir| (dir.partition.to_string(), dir.kind)).collect();
    assert_eq!(found, [("t-0".to_owned(), DirKind::Current), ("t-1".to_owned(), DirKind::Delete)]);
}

#[test]
fn the_clean_shutdown_marker_is_returned_once() {
    let disk = FaultDisk::new(1);
    let dir = open(&disk, &["/a"], 1).unwrap().all()[0].clone();
    assert_eq!(dir.take_clean_shutdown().unwrap(), None);
    dir.mark_clean_shutdown(7).unwrap();
    drop(dir);
    let dir = open(&disk, &["/a"], 1).unwrap().all()[0].clone();
    assert_eq!(dir.take_clean_shutdown().unwrap().map(|mark| mark.broker_epoch), Some(7));
    assert_eq!(dir.take_clean_shutdown().unwrap(), None);
}

#[test]
fn the_boot_file_returns_the_last_broker_epoch_on_the_same_mount() {
    let disk = FaultDisk::new(1);
    let dir = open(&disk, &["/a"], 1).unwrap().all()[0].clone();
    assert_eq!(dir.epoch_on_mount("mount-1").unwrap(), None);
    assert!(!dir.has_boot_record() && !is_journal_current(&disk, dir.path()).unwrap());
    dir.record_boot("mount-1", 7).unwrap();
    assert!(dir.has_boot_record() && is_journal_current(&disk, dir.path()).unwrap());
    assert_eq!(dir.epoch_on_mount("mount-1").unwrap(), None, "the logs are not recovered yet");
    dir.mark_recovered();
    assert_eq!(dir.epoch_on_mount("mount-1").unwrap(), Some(7));
    assert_eq!(dir.epoch_on_mount("mount-2").unwrap(), None);
    dir.record_boot("mount-1", 8).unwrap();
    assert_eq!(dir.epoch_on_mount("mount-1").unwrap(), Some(8));
    disk.set_capacity(disk.used());
    assert!(dir.record_boot("mount-1", 9).is_err() && !dir.has_boot_record());
    assert_eq!(dir.epoch_on_mount("mount-1").unwrap(), None, "the next start must not trust an older epoch");
    disk.heal();
    dir.record_boot("mount-1", 9).unwrap();
    dir.fail(&io::Error::other("broken"));
    assert!(dir.record_boot("mount-1", 10).is_err());
    drop(dir);
    let dir = open(&disk, &["/a"], 1).unwrap().all()[0].clone();
    assert_eq!(dir.epoch_on_mount("mount-1").unwrap(), None, "a directory that has failed is not trusted");
    assert_eq!(dir.last_use().unwrap(), Some(("mount-1".into(), 9)));
    assert!(is_journal_current(&disk, dir.path()).unwrap(), "its journal is replayed");
    dir.record_boot("", 9).unwrap();
    dir.mark_recovered();
    assert_eq!(dir.epoch_on_mount("").unwrap(), None, "an unknown mount never matches");
}

#[test]
fn the_boot_file_of_an_earlier_release_matches_no_mount_and_no_journal() {
    let disk = FaultDisk::new(1);
    let dir = open(&disk, &["/a"], 1).unwrap().all()[0].clone();
    dir.record_boot("boot-1", 7).unwrap();
    dir.mark_recovered();
    disk.damage(Path::new("/a/boot.id"), |text| drop(text.drain(.."mount:".len())));
    assert_eq!(dir.epoch_on_mount("boot-1").unwrap(), None);
    assert_eq!(dir.last_use().unwrap(), None);
    assert!(!is_journal_current(&disk, dir.path()).unwrap() && !dir.is_copy().unwrap());
}

#[test]
fn a_failed_directory_goes_offline_and_reports_its_first_error() {
    let disk = FaultDisk::new(1);
    let failures = Arc::new(AtomicUsize::new(0));
    let counter = failures.clone();
    let on_failure = Arc::new(move |dir: &DirHandle| {
        assert!(!dir.is_online());
        counter.fetch_add(1, Ordering::Relaxed);
    });
    let dirs = open_on(&disk, &["/a", "/b"], 1, on_failure).unwrap();
    let [a, b] = [0, 1].map(|i| dirs.all()[i].clone());
    disk.set_max_open(0);
    assert!(a.write_offsets(OffsetFile::LogStart, &Offsets::new()).is_err());
    assert!(a.is_online(), "running out of descriptors is not a disk failure");
    disk.heal();
    assert_eq!(a.handle_error(&io::ErrorKind::UnexpectedEof.into()), DiskErrorKind::Other);
    disk.set_capacity(disk.used());
    assert!(a.write_offsets(OffsetFile::LogStart, &Offsets::new()).is_err());
    assert!(a.is_online(), "a full disk is not a failure");
    disk.heal();
    disk.inject(Fault { op: Op::Write, under: "/a".into(), when: When::Nth(1), errno: Errno::ROFS });
    assert!(a.write_offsets(OffsetFile::LogStart, &Offsets::new()).is_err());
    assert!(
        a.failure().unwrap().contains("/a/log-start-offset-checkpoint.tmp: Read-only file system"),
        "{:?}",
        a.failure()
    );
    let refused = a.write_offsets(OffsetFile::LogStart, &Offsets::new()).unwrap_err().to_string();
    assert!(refused.starts_with("log directory is offline: /a/log-start"), "{refused}");
    a.fail(&io::Error::other("again"));
    assert_eq!((failures.load(Ordering::Relaxed), b.is_online()), (1, true));
    disk.inject(broken(Op::Read, "/b", Errno::NXIO));
    b.write_offsets(OffsetFile::LogStart, &Offsets::new()).unwrap();
    assert!(b.read_offsets(OffsetFile::LogStart).is_err());
    assert!(!b.is_online());
}

#[test]
fn a_missing_file_takes_only_a_deleted_directory_offline() {
    let disk = FaultDisk::new(1);
    let dirs = open(&disk, &["/a", "/b"], 1).unwrap();
    let [a, b] = [0, 1].map(|i| dirs.all()[i].clone());
    disk.rename(Path::new("/a"), Path::new("/gone")).unwrap();
    assert!(a.write_offsets(OffsetFile::LogStart, &Offsets::new()).is_err());
    assert!(a.failure().unwrap().starts_with("the directory was deleted"), "{:?}", a.failure());
    assert!(b.run(|disk| disk.list(Path::new("/b/moved-0"))).is_err());
    disk.inject(broken(Op::Read, "/b", Errno::NOMEM));
    assert!(!b.fail_if_deleted() && b.is_online());
}

#[test]
fn a_start_requires_one_working_log_directory() {
    let disk = FaultDisk::new(1);
    drop(open(&disk, &["/a", "/b"], 1).unwrap());
    disk.inject(broken(Op::Lock, "/b", Errno::ROFS));
    let dirs = open(&disk, &["/a", "/b"], 1).unwrap();
    assert_eq!((dirs.all().len(), dirs.broken_at_start().len()), (1, 1));
    drop(dirs);
    disk.inject(broken(Op::Read, "/a", Errno::IO));
    let error = open(&disk, &["/a", "/b"], 1).unwrap_err().to_string();
    assert!(error.starts_with("no log directory is usable: /a/meta.properties: "), "{error}");
    disk.heal();
    disk.set_max_open(0);
    assert!(
        matches!(open(&disk, &["/a", "/b"], 1), Err(DirsError::Io(_))),
        "running out of descriptors is not a disk failure"
    );
}

#[test]
fn meta_properties_are_replaced_atomically() {
    for (seed, changes) in (0..30).flat_map(|seed| (0..12).map(move |changes| (seed, changes))) {
        let disk = FaultDisk::new(seed);
        disk.power_off_after(changes);
        let _ = open(&disk, &["/a"], 1);
        disk.crash();
        open(&disk, &["/a"], 1).unwrap_or_else(|e| panic!("seed {seed}, {changes} changes: {e}"));
    }
}

#[test]
fn malformed_meta_properties_refuse_the_start() {
    let disk = FaultDisk::new(1);
    disk.create_dir(Path::new("/a")).unwrap();
    let file = disk.open(Path::new("/a/meta.properties"), Open::Create).unwrap();
    file.write_at(&[IoSlice::new(b"version=1\nnode.id=one\n")], 0).unwrap();
    let error = open(&disk, &["/a"], 1).unwrap_err().to_string();
    assert_eq!(error, "/a/meta.properties, line 2: node.id \"one\" is not a number in range");
}

const BOOTSTRAP: &[u8] = include_bytes!("../formatted/bootstrap.checkpoint");
const WITH_USER: &[u8] = include_bytes!("../formatted/bootstrap-with-user.checkpoint");
const VOTERS: &[u8] = include_bytes!("../formatted/voters.checkpoint");
const KAFKA_LOG: &str = "__cluster_metadata-0";
const SNAPSHOT: &str = "__cluster_metadata-0/00000000000000000000-0000000000.checkpoint";

/// Name and content.
type File<'a> = (&'a str, &'a [u8]);

fn write(disk: &FaultDisk, path: &Path, bytes: &[u8]) {
    disk.create_dir(path.parent().unwrap()).unwrap();
    disk.open(path, Open::Create).unwrap().write_at(&[IoSlice::new(bytes)], 0).unwrap();
}

/// Creates a directory as `kafka-storage format` leaves it, with these files.
fn formatted(disk: &FaultDisk, dir: &str, id: u128, files: &[File<'_>]) {
    let dir = Path::new(dir);
    disk.create_dir(dir).unwrap();
    let directory_id = Some(Uuid::from_u128(id));
    let meta = MetaProperties { node_id: 1, directory_id, cluster_id: Some("c1".into()) };
    meta.write(disk, dir).unwrap();
    files.iter().for_each(|(name, bytes)| write(disk, &dir.join(name), bytes));
}

#[test]
fn directories_formatted_by_kafka_storage_are_accepted() {
    let disk = FaultDisk::new(1);
    formatted(&disk, "/a", 7, &[("bootstrap.checkpoint", BOOTSTRAP), (SNAPSHOT, VOTERS)]);
    formatted(&disk, "/b", 8, &[("bootstrap.checkpoint", BOOTSTRAP)]);
    for _ in 0..2 {
        let dirs = open(&disk, &["/a", "/b"], 1).unwrap();
        assert_eq!(dirs.cluster_id().as_deref(), Some("c1"));
        assert_eq!(dirs.all()[0].id(), Uuid::from_u128(7));
        assert_eq!(dirs.all()[0].partitions().unwrap(), [], "Kafka's metadata log must not be listed");
        assert!(
            disk.has_dir(&Path::new("/a").join(KAFKA_LOG)),
            "a start that may still be refused must not change it"
        );
    }
    for _ in 0..2 {
        open(&disk, &["/a", "/b"], 1).unwrap().set_cluster_id("c1").unwrap();
        assert!(!disk.has_dir(&Path::new("/a").join(KAFKA_LOG)), "Kafka must not start on it");
        assert!(disk.open(&Path::new("/a").join(KAFKA_LOG), Open::Read).is_ok());
        assert_eq!(disk.list(Path::new("/a/kafka-metadata")).unwrap().len(), 1);
        assert!(disk.open(&Path::new("/b").join(KAFKA_LOG), Open::Read).is_err());
    }
}

#[test]
fn replacing_kafkas_metadata_log_completes_after_a_crash() {
    for (seed, changes) in (0..10).flat_map(|seed| (0..12).map(move |changes| (seed, changes))) {
        let disk = FaultDisk::new(seed);
        formatted(&disk, "/a", 7, &[(SNAPSHOT, VOTERS)]);
        let snapshot = disk.open(&Path::new("/a").join(SNAPSHOT), Open::Write).unwrap();
        snapshot.sync().unwrap();
        [KAFKA_LOG, ""].iter().for_each(|dir| disk.sync_dir(&Path::new("/a").join(dir)).unwrap());
        disk.sync_dir(Path::new("/")).unwrap();
        disk.power_off_after(changes);
        let _ = open(&disk, &["/a"], 1).and_then(|dirs| dirs.set_cluster_id("c1"));
        disk.crash();
        let dirs = open(&disk, &["/a"], 1).unwrap_or_else(|e| panic!("seed {seed}, {changes} changes: {e}"));
        dirs.set_cluster_id("c1").unwrap();
        assert!(disk.open(&Path::new("/a").join(KAFKA_LOG), Open::Read).is_ok());
    }
}

#[test]
fn kafka_metadata_that_would_be_lost_is_refused() {
    let corrupt = [&BOOTSTRAP[..200], &[0xff], &BOOTSTRAP[201..]].concat();
    let cases: [(&[File<'_>], &str); 3] = [
        (
            &[(SNAPSHOT, VOTERS), ("__cluster_metadata-0/00000000000000000000.log", b"")],
            "/a: log directory contains Apache Kafka data (__cluster_metadata-0)",
        ),
        (
            &[("bootstrap.checkpoint", &corrupt)],
            "/a/bootstrap.checkpoint: Apache Kafka checkpoint is unreadable: ",
        ),
        (
            &[("bootstrap.checkpoint", &BOOTSTRAP[..300])],
            "/a/bootstrap.checkpoint: Apache Kafka checkpoint is unreadable: ",
        ),
    ];
    for (files, message) in cases {
        let disk = FaultDisk::new(1);
        formatted(&disk, "/a", 7, files);
        let before = disk.list(Path::new("/a")).unwrap();
        let error = open(&disk, &["/new", "/a"], 1).unwrap_err().to_string();
        assert!(error.starts_with(message), "{error}");
        assert_eq!(disk.list(Path::new("/a")).unwrap(), before);
        assert!(disk.list(Path::new("/new")).is_err());
    }
}

#[test]
fn the_users_of_kafka_storage_are_found() {
    let disk = FaultDisk::new(1);
    formatted(&disk, "/a", 7, &[("bootstrap.checkpoint", WITH_USER), (SNAPSHOT, VOTERS)]);
    formatted(&disk, "/b", 8, &[("bootstrap.checkpoint", BOOTSTRAP)]);
    open(&disk, &["/a", "/b"], 1).unwrap();
    let users = formatted_users(&disk, Path::new("/a")).unwrap();
    let [user] = &users[..] else { panic!("{users:?}") };
    assert_eq!((user.name.as_str(), user.mechanism, user.iterations), ("alice", 1, 4096));
    assert_eq!((user.stored_key.len(), user.server_key.len()), (32, 32));
    for dir in ["/b", "/none"] {
        assert_eq!(formatted_users(&disk, Path::new(dir)).unwrap(), []);
    }
}

#[test]
fn the_bootstrap_checkpoint_of_a_used_directory_is_ignored() {
    let disk = FaultDisk::new(1);
    formatted(&disk, "/a", 7, &[("bootstrap.checkpoint", WITH_USER), ("t-0/partition.metadata", b"")]);
    open(&disk, &["/a"], 1).unwrap();
}
