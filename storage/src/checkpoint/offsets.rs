//! Offset checkpoints of a log directory, with one line for each partition.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use super::{CheckpointError, Lines, table};
use crate::dirs::PartitionName;
use crate::disk::{Disk, is_unreadable, replace_file};

/// Offsets by partition.
pub type Offsets = BTreeMap<PartitionName, i64>;

/// The offset checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetFile {
    /// The recovery point of each log. Recovery checks the data above it.
    RecoveryPoint,
    /// The high watermark.
    HighWatermark,
    /// The log start offset, if it is not the start of a segment. Without it deleted records would reappear.
    LogStart,
    /// The offset up to which each log was compacted.
    Cleaner,
}

impl OffsetFile {
    pub fn name(self) -> &'static str {
        match self {
            OffsetFile::RecoveryPoint => "recovery-point-offset-checkpoint",
            OffsetFile::HighWatermark => "replication-offset-checkpoint",
            OffsetFile::LogStart => "log-start-offset-checkpoint",
            OffsetFile::Cleaner => "cleaner-offset-checkpoint",
        }
    }

    /// Reads the file. A missing file has no offsets. A bad block makes it malformed: its directory has not failed.
    pub fn read(self, disk: &dyn Disk, dir: &Path) -> Result<Offsets, CheckpointError> {
        let path = dir.join(self.name());
        let lines = match Lines::read(disk, &path) {
            Err(CheckpointError::Io(error)) if is_unreadable(&error) => {
                return Err(CheckpointError::Malformed { path, line: 1, what: error.to_string() });
            }
            other => other?,
        };
        let Some(lines) = lines else { return Ok(Offsets::new()) };
        let mut offsets = Offsets::new();
        for (line, row) in lines.rows()? {
            let [topic, partition, offset] = lines.words(line, row)?;
            let partition = lines.natural(line, "partition", partition)?;
            let name = PartitionName { topic: topic.to_owned(), partition };
            if offsets.insert(name, lines.natural(line, "offset", offset)?).is_some() {
                return Err(lines.malformed(line, format!("{topic}-{partition} appears twice")));
            }
        }
        Ok(offsets)
    }

    /// Replaces the file.
    pub fn write(self, disk: &dyn Disk, dir: &Path, offsets: &Offsets) -> io::Result<()> {
        let row = |(at, offset): (&PartitionName, &i64)| format!("{} {} {offset}", at.topic, at.partition);
        replace_file(disk, &dir.join(self.name()), table(offsets.iter().map(row).collect()).as_bytes())
    }
}
