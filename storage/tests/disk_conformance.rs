//! Conformance tests for all disks: the same cases on the real disk and on the fault-injecting one.

use std::fs;
use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;
use storage::testing::skipped;

use rustix::fs::{Advice, FlockOperation, fadvise, fcntl_lock, flock, statfs};
use storage::disk::fault::{Errno, Fault, FaultDisk, Op, When};
use storage::disk::sandbox::{Call, refuse};
use storage::disk::{Disk, File, Open, RealDisk, WriteBackStep, os_code, without_blocking};
use storage::time::Wall;

type Case = fn(&dyn Disk, &Path);

const CASES: &[(&str, Case)] = &[
    ("open modes", open_modes),
    ("positional reads and writes", positional),
    ("many parts", many_parts),
    ("length", length),
    ("map", map),
    ("list", list),
    ("has a directory", has_dir),
    ("rename", rename),
    ("hard links", hard_links),
    ("write-back", write_back),
    ("remove", remove),
    ("removed but open", removed_but_open),
    ("sync", sync),
    ("time", time),
    ("identity", identity),
    ("in memory", in_memory),
    ("lock", lock),
    ("errors name the path", errors_name_the_path),
];

#[test]
fn the_real_disk_conforms() {
    for (name, case) in CASES {
        let dir = tempfile::tempdir().unwrap();
        println!("{name}");
        case(&RealDisk, dir.path());
    }
}

/// Optional calls have a fallback. Sandboxes return EPERM or ENOSYS for them, file systems EINVAL or EOPNOTSUPP.
#[test]
fn the_real_disk_conforms_without_optional_system_calls() {
    let calls =
        [Call::FADVISE, Call::FLOCK, Call::LOCK_DESCRIPTION, Call::PREADV2, Call::PWRITEV, Call::SENDFILE];
    for errno in [Errno::PERM, Errno::NOSYS, Errno::INVAL, Errno::OPNOTSUPP] {
        for locks in [Call::FLOCK, Call::LOCK_DESCRIPTION] {
            // One kind of lock must work.
            let refused = calls.iter().filter(|call| **call != locks).map(|call| (*call, errno));
            in_sandbox(&refused.collect::<Vec<_>>(), || {
                for (name, case) in CASES {
                    let dir = tempfile::tempdir().unwrap();
                    println!("{errno}: {name}");
                    case(&RealDisk, dir.path());
                }
            });
        }
    }
}

/// A filter returns the kernel's answer for uncached data. Evicting the data would not do: a non-blocking read starts
/// the device, and in a virtual machine the data often arrives before the call returns.
#[test]
fn non_blocking_reads_of_uncached_data_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let file = put(&RealDisk, &dir.path().join("log"), b"abc");
    in_sandbox(&[(Call::NON_BLOCKING_READ, Errno::AGAIN)], || {
        // The second round shows that a refusal does not disable non-blocking reads.
        for _ in 0..2 {
            let read = || assert_eq!(kind(file.read_at(&mut [0; 3], 0)), ErrorKind::WouldBlock);
            assert_eq!(without_blocking(read), None);
            assert_eq!(bytes(&*file), b"abc", "later reads block again");
        }
    });
}

/// Runs `work` on a thread on which these calls fail.
fn in_sandbox(refused: &[(Call, Errno)], work: impl FnOnce() + Send) {
    let sandboxed = || refuse(refused).map(|()| work());
    if let Err(error) = std::thread::scope(|scope| scope.spawn(sandboxed).join().unwrap()) {
        skipped(format!("seccomp filters are not supported: {error}"));
    }
}

/// Linux has two independent kinds of locks. Older releases of Drave use flock, Apache Kafka uses fcntl.
#[test]
fn lock_files_are_locked_with_flock_and_fcntl() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(".lock");
    let exclusive = FlockOperation::NonBlockingLockExclusive;
    let held = RealDisk.lock(&path).unwrap();
    for _ in 0..2 {
        // Closing the file at the end of the block must not release the holder's lock.
        let other = fs::File::options().write(true).open(&path).unwrap();
        assert_eq!(flock(&other, exclusive), Err(Errno::AGAIN));
        assert_eq!(fcntl_lock(&other, exclusive), Err(Errno::AGAIN));
    }
    drop(held);
    let other = fs::File::options().write(true).open(&path).unwrap();
    flock(&other, exclusive).unwrap();
    assert_eq!(kind(RealDisk.lock(&path)), ErrorKind::WouldBlock);
    flock(&other, FlockOperation::Unlock).unwrap();
    fcntl_lock(&other, exclusive).unwrap();
    assert_eq!(kind(RealDisk.lock(&path)), ErrorKind::WouldBlock);
}

/// Directories of /proc have no fsync, like those of some shared folders.
#[test]
fn directories_without_fsync_fall_back_to_syncfs() {
    RealDisk.sync_dir(Path::new("/proc")).unwrap();
}

/// An in-memory file system always has all data cached.
#[test]
fn uncached_data_is_loaded_from_the_device() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let file = put(&RealDisk, &dir.path().join("a"), &vec![7; 3 << 20]);
    file.sync().unwrap();
    fadvise(file.fd().unwrap(), 0, None, Advice::DontNeed).unwrap();
    let is_evicted = !file.is_cached(1 << 20, 1 << 20);
    let loaded = file.load(1 << 20, 1 << 20);
    if is_evicted && loaded.is_some() {
        assert!(!file.is_cached(1 << 20, 2 << 20), "the read has filled the page cache");
    }
    assert!(loaded.is_some_and(|loaded| loaded == vec![7; 1 << 20]) || file.is_cached(1 << 20, 1 << 20));
    assert!(is_evicted || !is_on_a_device(dir.path()), "no data was evicted from the page cache");
}

fn is_on_a_device(dir: &Path) -> bool {
    const TMPFS: i64 = 0x0102_1994;
    statfs(dir).unwrap().f_type as i64 != TMPFS
}

#[test]
fn the_fault_disk_conforms() {
    for (name, case) in CASES {
        let disk = FaultDisk::new(1);
        disk.create_dir(Path::new("/data")).unwrap();
        println!("{name}");
        case(&disk, Path::new("/data"));
    }
}

#[test]
fn a_linked_file_uses_space_until_its_last_name_is_removed() {
    let disk = FaultDisk::new(1);
    let [a, b] = ["/a", "/b"].map(Path::new);
    put(&disk, a, b"abc").sync().unwrap();
    disk.link(a, b).unwrap();
    disk.sync_dir(Path::new("/")).unwrap();
    disk.crash();
    let used_after_removal = [a, b].map(|path| disk.remove(path).map(|()| disk.used()).unwrap());
    assert_eq!(used_after_removal, [3, 0]);
}

#[test]
fn the_page_cache_hides_the_loss_of_a_failed_write_back() {
    let has_lost_bytes = |seed| {
        let disk = FaultDisk::new(seed);
        let file = put(&disk, Path::new("/f"), b"abc");
        disk.inject(Fault { op: Op::WriteBack, under: "/".into(), when: When::Nth(1), errno: Errno::IO });
        assert!(file.write_back(0..3, WriteBackStep::Begin).is_err());
        file.sync().expect("the kernel reports an error once");
        assert_eq!(bytes(&*file), b"abc");
        let on_device = file.load(0, 3).unwrap();
        disk.limit_page_cache();
        while file.is_cached(0, 3) {
            file.sync().unwrap();
        }
        assert_eq!(bytes(&*file), on_device, "after an eviction, other reads show the loss too");
        on_device != b"abc"[..]
    };
    assert!((0..10).any(has_lost_bytes));
}

#[test]
fn after_a_power_failure_the_first_read_waits_for_the_device() {
    let (disk, path) = (FaultDisk::new(1), Path::new("/f"));
    disk.sync_all_after(Path::new("/"), &mut || put(&disk, path, b"abc").sync()).unwrap();
    disk.crash();
    let file = disk.open(path, Open::Read).unwrap();
    let can_read_at_once = || without_blocking(|| file.read_at(&mut [0; 3], 0)).is_some();
    assert_eq!(file.load(0, 3).unwrap(), b"abc"[..]);
    assert!(!can_read_at_once(), "a direct read does not fill the page cache");
    assert_eq!(bytes(&*file), b"abc");
    assert!(can_read_at_once());
}

fn kind<T>(result: std::io::Result<T>) -> ErrorKind {
    result.err().expect("an error").kind()
}

fn put(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> Arc<dyn File> {
    let file = disk.open(path, Open::Create).unwrap();
    file.write_at(&[IoSlice::new(bytes)], 0).unwrap();
    file
}

fn bytes(file: &dyn File) -> Vec<u8> {
    let mut all = vec![0; file.len().unwrap() as usize];
    file.read_exact_at(&mut all, 0).unwrap();
    all
}

fn names(disk: &dyn Disk, dir: &Path) -> Vec<(String, bool, u64)> {
    let mut names: Vec<_> = disk.list(dir).unwrap().into_iter().map(|e| (e.name, e.is_dir, e.len)).collect();
    names.sort();
    names
}

fn has_dir(disk: &dyn Disk, dir: &Path) {
    let made = dir.join("made");
    assert!(disk.has_dir(dir) && !disk.has_dir(&made));
    disk.create_dir(&made).unwrap();
    put(disk, &dir.join("file"), b"abc");
    assert!(disk.has_dir(&made) && !disk.has_dir(&dir.join("file")));
    disk.remove(&made).unwrap();
    assert!(!disk.has_dir(&made));
}

fn open_modes(disk: &dyn Disk, dir: &Path) {
    let path = dir.join("f");
    assert_eq!(kind(disk.open(&path, Open::Read)), ErrorKind::NotFound);
    assert_eq!(kind(disk.open(&path, Open::Write)), ErrorKind::NotFound);
    assert_eq!(kind(disk.open(&dir.join("no/f"), Open::Create)), ErrorKind::NotFound);
    put(disk, &path, b"abc");
    assert_eq!(kind(disk.open(&path, Open::CreateNew)), ErrorKind::AlreadyExists);
    assert_eq!(kind(disk.open(&dir.join("f/g"), Open::Create)), ErrorKind::NotADirectory);
    assert_eq!(kind(disk.open(dir, Open::Write)), ErrorKind::IsADirectory);
    assert_eq!(bytes(&*disk.open(&path, Open::Create).unwrap()), b"abc");
    assert!(disk.open(&dir.join("new"), Open::CreateNew).unwrap().is_empty().unwrap());
    let reader = disk.open(&path, Open::Read).unwrap();
    let refused = reader.write_at(&[IoSlice::new(b"x")], 0).unwrap_err();
    assert_eq!(os_code(&refused), Some(Errno::BADF.raw_os_error()));
}

fn positional(disk: &dyn Disk, dir: &Path) {
    let file = put(disk, &dir.join("f"), b"0123456789");
    file.write_at(&[IoSlice::new(b"ab"), IoSlice::new(b""), IoSlice::new(b"c")], 3).unwrap();
    assert_eq!(bytes(&*file), b"012abc6789");
    file.write_at(&[IoSlice::new(b"xyz")], 9).unwrap();
    file.write_at(&[IoSlice::new(b"end")], 14).unwrap();
    assert_eq!(bytes(&*file), b"012abc678xyz\0\0end");
    let mut buf = [0; 8];
    assert_eq!(file.read_at(&mut buf, 14).unwrap(), 3);
    assert_eq!(&buf[..3], b"end");
    assert_eq!(file.read_at(&mut buf, 17).unwrap(), 0);
    assert_eq!(file.read_at(&mut buf, 1 << 40).unwrap(), 0);
    assert_eq!(kind(file.read_exact_at(&mut buf, 14)), ErrorKind::UnexpectedEof);
    file.write_at(&[], 99).unwrap();
    assert_eq!(file.len().unwrap(), 17);
}

fn many_parts(disk: &dyn Disk, dir: &Path) {
    let parts: Vec<Vec<u8>> = (0..2500_usize).map(|i| vec![i as u8; i % 7]).collect();
    let slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let file = put(disk, &dir.join("f"), b"head");
    file.write_at(&slices, 4).unwrap();
    assert_eq!(bytes(&*file), [b"head".to_vec(), parts.concat()].concat());
}

fn length(disk: &dyn Disk, dir: &Path) {
    let file = put(disk, &dir.join("f"), b"abcdef");
    file.set_len(4).unwrap();
    file.set_len(6).unwrap();
    assert_eq!(bytes(&*file), b"abcd\0\0");
}

fn map(disk: &dyn Disk, dir: &Path) {
    let file = put(disk, &dir.join("f"), b"abcdef");
    let view = file.map(4).unwrap();
    drop(file);
    assert_eq!((*view).as_ref(), b"abcd");
    let file = disk.open(&dir.join("f"), Open::Read).unwrap();
    assert_eq!((*file.map(0).unwrap()).as_ref(), b"");
    assert_eq!(file.map(7).err().unwrap().kind(), ErrorKind::UnexpectedEof);
}

fn list(disk: &dyn Disk, dir: &Path) {
    assert_eq!(names(disk, dir), []);
    disk.create_dir(&dir.join("a/b")).unwrap();
    disk.create_dir(&dir.join("a")).unwrap();
    put(disk, &dir.join("f"), b"abc");
    assert_eq!(names(disk, dir), [("a".into(), true, 0), ("f".into(), false, 3)]);
    assert_eq!(kind(disk.list(&dir.join("none"))), ErrorKind::NotFound);
    assert_eq!(kind(disk.list(&dir.join("f"))), ErrorKind::NotADirectory);
}

fn rename(disk: &dyn Disk, dir: &Path) {
    let a = dir.join("a");
    let b = dir.join("b");
    put(disk, &a, b"new");
    put(disk, &b, b"old");
    disk.rename(&a, &b).unwrap();
    assert_eq!(bytes(&*disk.open(&b, Open::Read).unwrap()), b"new");
    assert_eq!(kind(disk.rename(&a, &b)), ErrorKind::NotFound);
    disk.create_dir(&dir.join("t-0")).unwrap();
    put(disk, &dir.join("t-0/log"), b"log");
    disk.rename(&dir.join("t-0"), &dir.join("t-0-delete")).unwrap();
    assert_eq!(names(disk, dir), [("b".into(), false, 3), ("t-0-delete".into(), true, 0)]);
    assert_eq!(names(disk, &dir.join("t-0-delete")), [("log".into(), false, 3)]);
    disk.create_dir(&dir.join("other")).unwrap();
    assert_eq!(kind(disk.rename(&dir.join("other"), &dir.join("t-0-delete"))), ErrorKind::DirectoryNotEmpty);
    disk.rename(&dir.join("t-0-delete/log"), &dir.join("other/log")).unwrap();
    assert_eq!(names(disk, &dir.join("other")), [("log".into(), false, 3)]);
}

fn hard_links(disk: &dyn Disk, dir: &Path) {
    let [a, b] = ["a", "b"].map(|name| dir.join(name));
    assert_eq!(kind(disk.link(&a, &b)), ErrorKind::NotFound);
    let file = put(disk, &a, b"ab");
    disk.link(&a, &b).unwrap();
    assert_eq!(kind(disk.link(&a, &b)), ErrorKind::AlreadyExists);
    assert_eq!(disk.identity(&a).unwrap(), disk.identity(&b).unwrap());
    file.write_at(&[IoSlice::new(b"c")], 2).unwrap();
    disk.rename(&a, &b).unwrap();
    assert_eq!(names(disk, dir), [("a".into(), false, 3), ("b".into(), false, 3)]);
    disk.remove(&a).unwrap();
    assert_eq!(bytes(&*disk.open(&b, Open::Read).unwrap()), b"abc");
}

fn write_back(disk: &dyn Disk, dir: &Path) {
    let file = put(disk, &dir.join("f"), b"abc");
    file.write_back(0..3, WriteBackStep::Begin).unwrap();
    file.write_back(0..3, WriteBackStep::Finish).unwrap();
    assert!(file.load(1, 2).is_none_or(|loaded| loaded == b"bc"[..]));
    assert_eq!(file.load(1, 3), None, "beyond the end of the file");
}

fn remove(disk: &dyn Disk, dir: &Path) {
    put(disk, &dir.join("f"), b"x");
    disk.remove(&dir.join("f")).unwrap();
    assert_eq!(kind(disk.remove(&dir.join("f"))), ErrorKind::NotFound);
    disk.create_dir(&dir.join("d/e")).unwrap();
    put(disk, &dir.join("d/e/f"), b"x");
    disk.remove(&dir.join("d")).unwrap();
    assert_eq!(names(disk, dir), []);
}

fn removed_but_open(disk: &dyn Disk, dir: &Path) {
    let path = dir.join("f");
    let old = put(disk, &path, b"old");
    disk.remove(&path).unwrap();
    disk.sync_dir(dir).unwrap();
    let new = put(disk, &path, b"new");
    old.write_at(&[IoSlice::new(b"er")], 3).unwrap();
    assert_eq!((bytes(&*old), bytes(&*new)), (b"older".to_vec(), b"new".to_vec()));
}

fn sync(disk: &dyn Disk, dir: &Path) {
    put(disk, &dir.join("f"), b"x").sync().unwrap();
    disk.sync_dir(dir).unwrap();
    assert_eq!(kind(disk.sync_dir(&dir.join("none"))), ErrorKind::NotFound);
    disk.sync_all_after(dir, &mut || disk.open(&dir.join("g"), Open::CreateNew).map(drop)).unwrap();
    assert_eq!(
        kind(disk.sync_all_after(dir, &mut || Err(ErrorKind::StorageFull.into()))),
        ErrorKind::StorageFull
    );
}

fn time(disk: &dyn Disk, dir: &Path) {
    let path = dir.join("f");
    assert_eq!(kind(disk.modified(&path)), ErrorKind::NotFound);
    let file = put(disk, &path, b"x");
    let written = disk.modified(&path).unwrap();
    file.write_at(&[IoSlice::new(b"y")], 0).unwrap();
    assert!(disk.modified(&path).unwrap() >= written);
    file.set_modified(Wall::from_unix_ms(1_000_000_007)).unwrap();
    assert_eq!(disk.modified(&path).unwrap(), Wall::from_unix_ms(1_000_000_007));
}

fn identity(disk: &dyn Disk, dir: &Path) {
    let first = dir.join("a");
    let second = dir.join("b");
    let moved = dir.join("c");
    assert_eq!(kind(disk.identity(&first)), ErrorKind::NotFound);
    let file = put(disk, &first, b"x");
    put(disk, &second, b"x");
    let known = disk.identity(&first).unwrap();
    assert_ne!(disk.identity(&second).unwrap(), known, "a copy must have another identity");
    file.write_at(&[IoSlice::new(b"y")], 0).unwrap();
    disk.rename(&first, &moved).unwrap();
    assert_eq!(disk.identity(&moved).unwrap(), known);
}

fn in_memory(disk: &dyn Disk, dir: &Path) {
    let file = put(disk, &dir.join("a"), b"abc");
    let read = without_blocking(|| bytes(&*file));
    assert_eq!(read.as_deref(), Some(&b"abc"[..]));
    assert!(file.is_cached(0, 3) && file.is_cached(3, 0));
    file.load(0, 3);
    // Reads beyond the end of the file do not block.
    file.load(2, 1 << 20);
    assert_eq!(bytes(&*file), b"abc");
}

fn lock(disk: &dyn Disk, dir: &Path) {
    let path = dir.join(".lock");
    let held = disk.lock(&path).unwrap();
    assert_eq!(disk.lock(&path).err().unwrap().kind(), ErrorKind::WouldBlock);
    drop(held);
    drop(disk.lock(&path).unwrap());
    assert_eq!(names(disk, dir), [(".lock".into(), false, 0)]);
}

fn errors_name_the_path(disk: &dyn Disk, dir: &Path) {
    let path = dir.join("absent");
    let named = |error: std::io::Error| assert!(error.to_string().contains("absent"), "{error}");
    named(disk.open(&path, Open::Read).unwrap_err());
    named(disk.list(&path).unwrap_err());
    named(disk.remove(&path).unwrap_err());
    named(disk.rename(&path, dir).unwrap_err());
    named(disk.sync_dir(&path).unwrap_err());
    named(disk.create_dir(&put_file(disk, &path)).unwrap_err());
    assert_eq!(kind(disk.create_dir(&path)), ErrorKind::NotADirectory);
}

/// Creates a file at `path` and returns an impossible path below it.
fn put_file(disk: &dyn Disk, path: &Path) -> std::path::PathBuf {
    put(disk, path, b"x");
    path.join("below")
}
