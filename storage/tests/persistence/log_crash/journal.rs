//! The events of a seed, which are printed if it fails.

use std::fmt::Debug;

use storage::log::LogWriter;

#[derive(Default)]
pub struct Journal(Vec<String>);

impl Journal {
    pub fn add(&mut self, event: impl Debug) {
        self.0.push(format!("{event:?}"));
    }

    /// Adds a step with the offsets of the log before it.
    pub fn note(&mut self, step: impl Debug, log: &LogWriter) {
        let (start, synced, end) = (log.log_start_offset(), log.synced_end_offset(), log.log_end_offset());
        self.0.push(format!("  {step:?} at {start}..{end}, synced up to {synced}"));
    }
}

impl Drop for Journal {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.0.join("\n"));
        }
    }
}
