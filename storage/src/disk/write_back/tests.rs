//! A disk of fixed bandwidth, and writers that take turns.

use super::*;

#[test]
fn nothing_is_rationed_before_the_first_admission() {
    let disk = WriteBack::default();
    disk.backlog.store(1 << 40, Relaxed);
    assert!(!disk.is_behind() && !WritePriority::ALL.iter().any(|priority| disk.is_rationed(*priority)));
}
