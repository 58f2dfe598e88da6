//! Kafka's small text files: offsets by partition, leader epochs, a partition's topic id, and a directory's identity.
//!
//! Files are replaced atomically. Reads have a size limit, and errors name the file and line.
//!
//! The last row of a checkpoint ends with the CRC-32C of all text before it, as 32 spaces (0) and tabs (1). Kafka and
//! earlier releases ignore trailing whitespace, and write files without a checksum.

mod clock;
mod deletion;
mod epochs;
mod meta;
mod offsets;
mod partition;
mod start_reasons;

use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use thiserror::Error;

use crate::disk::{Disk, Open, is_unreadable};

pub use clock::ClockCheckpoint;
pub use deletion::{read_deletion_offsets, remove_deletion_offsets, write_deletion_offsets};
pub(crate) use epochs::EPOCH_CHECKPOINT;
pub use epochs::{read_epochs, write_epochs};
pub use meta::{CleanShutdown, MetaProperties};
pub use offsets::{OffsetFile, Offsets};
pub use partition::{TOPIC_ID_FILE, closest_topic_id, read_topic_id, write_topic_id, write_topic_ids};
pub use start_reasons::{StartReasonRows, read_start_reasons, write_start_reasons};

/// Size limit for reading a file, in bytes: a hundred times what 4,000 partitions need.
const FILE_MAX_BYTES: u64 = 64 << 20;
const CHECKSUM_DIGITS: [char; 2] = [' ', '\t'];

/// A checkpoint file cannot be read.
#[derive(Debug, Error)]
pub enum CheckpointError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("{}, line {line}: {what}", path.display())]
    Malformed { path: PathBuf, line: usize, what: String },
    #[error("{}: file of {len} bytes is too large", path.display())]
    TooLong { path: PathBuf, len: u64 },
}

impl CheckpointError {
    /// Whether the error concerns only the contents of this file, so that replacing it helps.
    pub fn is_damage(&self) -> bool {
        !matches!(self, CheckpointError::Io(error) if !is_unreadable(error))
    }
}

/// The lines of a small file. Errors name the line number.
struct Lines {
    path: PathBuf,
    text: String,
}

impl Lines {
    /// Returns `None` if the file does not exist.
    fn read(disk: &dyn Disk, path: &Path) -> Result<Option<Lines>, CheckpointError> {
        let file = match disk.open(path, Open::Read) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let len = file.len()?;
        if len > FILE_MAX_BYTES {
            return Err(CheckpointError::TooLong { path: path.to_owned(), len });
        }
        let mut bytes = vec![0; len as usize];
        file.read_exact_at(&mut bytes, 0)?;
        let path = path.to_owned();
        let text = String::from_utf8_lossy(&bytes).into_owned();
        Ok(Some(Lines { path, text }))
    }

    /// Lines with their numbers, from 1.
    fn all(&self) -> impl Iterator<Item = (usize, &str)> {
        (1..).zip(self.text.lines())
    }

    fn malformed(&self, line: usize, what: impl Into<String>) -> CheckpointError {
        CheckpointError::Malformed { path: self.path.clone(), line, what: what.into() }
    }

    fn number<T: FromStr>(&self, line: usize, what: &str, text: &str) -> Result<T, CheckpointError> {
        text.trim()
            .parse()
            .map_err(|_| self.malformed(line, format!("{what} {text:?} is not a number in range")))
    }

    /// The rows of a checkpoint file: version 0, their count, then one row per line. Kafka creates empty files, which
    /// have none.
    fn rows(&self) -> Result<Vec<(usize, &str)>, CheckpointError> {
        let mut lines = self.all();
        let Some((line, version)) = lines.next() else { return Ok(Vec::new()) };
        if version.trim() != "0" {
            return Err(self.malformed(line, format!("unknown version {version:?}")));
        }
        let (line, count) = lines.next().ok_or_else(|| self.malformed(2, "entry count is missing"))?;
        let count: usize = self.number(line, "count", count)?;
        let rows: Vec<_> = lines.collect();
        if rows.len() != count {
            return Err(self.malformed(line, format!("expected {count} entries, found {}", rows.len())));
        }
        self.verify_checksum(line + count)?;
        Ok(rows)
    }

    fn verify_checksum(&self, last_line: usize) -> Result<(), CheckpointError> {
        let text =
            self.text.strip_suffix('\n').ok_or_else(|| self.malformed(last_line, "line is incomplete"))?;
        let (covered, stored) = text.split_at(text.trim_end_matches(CHECKSUM_DIGITS).len());
        if stored.is_empty() || stored == checksum(covered) {
            Ok(())
        } else {
            Err(self.malformed(last_line, "checksum does not match"))
        }
    }

    /// Splits a row into `N` words.
    fn words<'a, const N: usize>(&self, line: usize, row: &'a str) -> Result<[&'a str; N], CheckpointError> {
        let words: Vec<&str> = row.split_ascii_whitespace().collect();
        words.try_into().map_err(|_| self.malformed(line, format!("expected {N} fields, found {row:?}")))
    }

    /// Parses a non-negative number, such as an offset, an epoch or a partition.
    fn natural<T: FromStr + PartialOrd + Default>(
        &self,
        line: usize,
        what: &str,
        text: &str,
    ) -> Result<T, CheckpointError> {
        let number = self.number(line, what, text)?;
        if number < T::default() {
            Err(self.malformed(line, format!("{what} {text} is negative")))
        } else {
            Ok(number)
        }
    }
}

/// Formats a checkpoint file, the inverse of [`Lines::rows`].
fn table(rows: Vec<String>) -> String {
    if rows.is_empty() {
        // Kafka accepts no whitespace after the count.
        return "0\n0\n".to_owned();
    }
    let text = format!("0\n{}\n{}", rows.len(), rows.join("\n"));
    format!("{text}{}\n", checksum(&text))
}

fn checksum(text: &str) -> String {
    let crc = crc32c::crc32c(text.as_bytes());
    (0..u32::BITS).rev().map(|bit| CHECKSUM_DIGITS[((crc >> bit) & 1) as usize]).collect()
}
