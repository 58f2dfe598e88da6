//! The last trusted time of a node, as one line: `CRC UNIX_MS DOUBTED_MS`. Later releases may add fields.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::{CheckpointError, Lines};
use crate::disk::{Disk, replace_file};
use crate::time::Wall;

const FILE: &str = "clock-checkpoint";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockCheckpoint {
    pub trusted: Wall,
    /// How long the node has run while its system clock differed from the trusted time.
    pub doubted: Duration,
}

impl ClockCheckpoint {
    /// Returns `None` if `dir` has no such file.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<ClockCheckpoint>, CheckpointError> {
        let Some(Lines { path, text }) = Lines::read(disk, &dir.join(FILE))? else { return Ok(None) };
        let malformed = || CheckpointError::Malformed { path, line: 1, what: "checksum mismatch".into() };
        ClockCheckpoint::parse(&text).map(Some).ok_or_else(malformed)
    }

    fn parse(text: &str) -> Option<ClockCheckpoint> {
        let (crc, row) = text.trim_end().split_once(' ')?;
        let mut fields = (crc.parse() == Ok(crc32c::crc32c(row.as_bytes()))).then(|| row.split(' '))?;
        let trusted = Wall::from_unix_ms(fields.next()?.parse().ok()?);
        Some(ClockCheckpoint { trusted, doubted: Duration::from_millis(fields.next()?.parse().ok()?) })
    }

    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let row = format!("{} {}", self.trusted.unix_ms(), self.doubted.as_millis());
        replace_file(disk, &dir.join(FILE), format!("{} {row}\n", crc32c::crc32c(row.as_bytes())).as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::fault::FaultDisk;

    #[test]
    fn a_time_is_read_only_with_its_checksum() {
        let (disk, dir) = (FaultDisk::new(1), Path::new("/"));
        assert_eq!(ClockCheckpoint::read(&disk, dir).unwrap(), None);
        let stored = ClockCheckpoint { trusted: Wall::from_unix_ms(17), doubted: Duration::from_secs(2) };
        stored.write(&disk, dir).unwrap();
        assert_eq!(ClockCheckpoint::read(&disk, dir).unwrap(), Some(stored));
        let Lines { path, text } = Lines::read(&disk, &dir.join(FILE)).unwrap().unwrap();
        replace_file(&disk, &path, text.replace(" 17 ", " 97 ").as_bytes()).unwrap();
        assert!(ClockCheckpoint::read(&disk, dir).is_err());
    }
}
