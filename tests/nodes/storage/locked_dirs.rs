//! Log directories locked by another process.

use crate::support::broker::Broker;
use crate::support::process::wait_until;
use storage::disk::{Disk, RealDisk};

/// After a kill the kernel may take a moment to release the files of a process.
#[test]
fn a_start_waits_for_the_lock_of_the_previous_process() {
    let mut broker = Broker::start(&[]);
    for lock in [".lock", "drave-metadata/.lock"] {
        broker.kill9();
        let reported = broker.log().matches("is using this").count();
        let held = RealDisk.lock(&broker.data().join(lock)).unwrap();
        broker.begin();
        wait_until("the log says that the start waits", || {
            broker.log().matches("is using this").count() == reported + 1
        });
        drop(held);
        broker.await_ready();
        assert_eq!(
            broker.log().matches("is using this").count(),
            reported + 1,
            "the message must appear once"
        );
    }
}

/// Apache Kafka locks this file too.
#[test]
fn a_metadata_directory_outside_of_the_log_directories_is_locked() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("metadata");
    let mut broker = Broker::start(&[("metadata.log.dir", &dir.display().to_string())]);
    let lock = || RealDisk.lock(&dir.join(".lock"));
    assert!(lock().is_err());
    broker.kill9();
    let _held = lock().unwrap();
    broker.begin();
    assert!(!broker.await_end().success());
    let expected = format!("{}: another process is using this metadata log", dir.display());
    assert!(broker.log().contains(&expected), "{}", broker.log());
}
