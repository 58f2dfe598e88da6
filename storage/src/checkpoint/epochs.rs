//! `leader-epoch-checkpoint` in a partition directory.

use std::path::Path;

use super::{CheckpointError, Lines, table};
use crate::disk::{Disk, replace_file};
use crate::epochs::EpochEntry;

pub(crate) const EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

/// Reads the entries in file order. A missing file has none.
pub fn read_epochs(disk: &dyn Disk, partition_dir: &Path) -> Result<Vec<EpochEntry>, CheckpointError> {
    let Some(lines) = Lines::read(disk, &partition_dir.join(EPOCH_CHECKPOINT))? else {
        return Ok(Vec::new());
    };
    let entry = |(line, row): (usize, &str)| {
        let [epoch, start] = lines.words(line, row)?;
        let epoch = lines.natural(line, "epoch", epoch)?;
        Ok(EpochEntry { epoch, start_offset: lines.natural(line, "start offset", start)? })
    };
    lines.rows()?.into_iter().map(entry).collect()
}

/// Replaces the file.
pub fn write_epochs(disk: &dyn Disk, partition_dir: &Path, entries: &[EpochEntry]) -> std::io::Result<()> {
    let rows = entries.iter().map(|entry| format!("{} {}", entry.epoch, entry.start_offset)).collect();
    replace_file(disk, &partition_dir.join(EPOCH_CHECKPOINT), table(rows).as_bytes())
}
