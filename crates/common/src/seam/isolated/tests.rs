use super::*;
use storage::disk::fault::FaultDisk;
use storage::disk::{DiskErrorKind, classify_error};
use storage::sync::Mutex;

fn two_dirs(tick: Duration) -> (FaultDisk, IsolatingDisk) {
    let disk = FaultDisk::new(1);
    let dirs = vec![PathBuf::from("/a"), PathBuf::from("/b")];
    dirs.iter().for_each(|dir| disk.create_dir(dir).unwrap());
    (disk.clone(), IsolatingDisk::start(Arc::new(disk), dirs, tick).unwrap())
}

fn write(disk: &dyn Disk, path: &str) -> io::Result<()> {
    disk.open(Path::new(path), Open::Create)?.write_at(&[IoSlice::new(b"ab"), IoSlice::new(b"c")], 0)
}

#[test]
fn only_disks_that_the_node_can_do_without_are_isolated() {
    let isolated = |log_dirs: &[&str], metadata_dir: &str| {
        let log_dirs: Vec<_> = log_dirs.iter().map(PathBuf::from).collect();
        dispensable(&log_dirs, Path::new(metadata_dir), &|dir| dir.to_str()?[..1].parse().ok())
    };
    assert!(isolated(&["1/a"], "2/m").is_empty());
    assert!(isolated(&["1/a", "1/b"], "2/m").is_empty());
    assert_eq!(isolated(&["1/a", "1/b", "2/c"], "1/a"), [Path::new("2/c")]);
    assert_eq!(isolated(&["1/a", "2/b"], "3/m").len(), 2);
}

#[test]
fn calls_return_their_results() {
    let (_, disk) = two_dirs(TICK);
    disk.sync_all_after(Path::new("/a"), &mut || write(&disk, "/a/file")).unwrap();
    let failed = disk.sync_all_after(Path::new("/a"), &mut || Err(io::ErrorKind::StorageFull.into()));
    assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
    let mut bytes = [0; 3];
    let read = disk.open(Path::new("/a/file"), Open::Read).unwrap().read_at(&mut bytes, 1).unwrap();
    assert_eq!(&bytes[..read], b"bc");
}

#[test]
fn a_hanging_directory_fails_alone_and_stays_locked() {
    let (faults, disk) = two_dirs(Duration::from_millis(50));
    let lock = disk.lock(Path::new("/a/.lock")).unwrap();
    let hang = faults.hang("/a");
    assert_eq!(classify_error(&write(&disk, "/a/file").unwrap_err()), DiskErrorKind::Broken);
    write(&disk, "/b/file").unwrap();
    drop((hang, lock));
    assert!(write(&disk, "/a/file").is_err());
    assert!(faults.lock(Path::new("/a/.lock")).is_err());
}

#[test]
fn other_tasks_run_while_some_wait_for_a_disk_or_a_lock() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap();
    let (faults, disk) = two_dirs(TICK);
    let disk = Arc::new(Mutex::new(disk));
    let hang = faults.hang("/a");
    let writers = [disk.clone(), disk].map(|disk| {
        let (begin, begun) = channel();
        let writer = runtime.spawn(async move {
            begin.send(()).unwrap();
            write(&*disk.lock(), "/a/file")
        });
        begun.recv().unwrap();
        writer
    });
    runtime.spawn(async move { drop(hang) });
    for writer in writers {
        runtime.block_on(writer).unwrap().unwrap();
    }
}
