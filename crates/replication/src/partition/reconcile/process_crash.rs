//! Determines whether only the process has crashed, so that each log must reach its checkpointed high watermark.
//!
//! The boot id does not prove that: it is recorded before the logs are opened, and that process may have been killed
//! while it recovered from a power failure. An empty file marks a complete recovery. It needs no sync, because it
//! counts only within one boot.

use super::Reconciler;
use std::io;
use storage::dirs::DirHandle;
use storage::disk::Open;

const RECOVERED_FILE: &str = "drave-recovered";

impl Reconciler {
    /// Reads the markers of this boot and removes all others. Must precede [`DirHandle::record_boot`].
    pub fn detect_process_crash(&mut self, boot_id: &str) {
        for dir in self.parts.dirs.all() {
            if !matches!(dir.epoch_in_boot(boot_id), Ok(Some(_))) {
                unmark_recovered(dir).unwrap_or_else(|error| dir.fail(&error));
            } else if dir.run(|disk| disk.open(&dir.path().join(RECOVERED_FILE), Open::Read)).is_ok() {
                self.inventory.note_all_writes_kept(dir);
            }
        }
    }

    /// The checkpoints of `dir` must have been lowered. Offline logs have not been recovered yet.
    pub(super) fn mark_recovered(&self, dir: &DirHandle) {
        if self.parts.table.offline().iter().all(|(_, log)| log.dir != dir.id()) {
            // Without the marker, the next start recovers as after a power failure.
            let _ = dir.run(|disk| disk.open(&dir.path().join(RECOVERED_FILE), Open::Create));
        }
    }
}

pub(super) fn unmark_recovered(dir: &DirHandle) -> io::Result<()> {
    match dir.run(|disk| disk.remove(&dir.path().join(RECOVERED_FILE))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}
