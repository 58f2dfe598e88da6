//! Reads a journal after a crash. An invalid last record is a torn write, and was never acknowledged.

use std::io;
use std::path::Path;
use std::sync::Arc;

use thiserror::Error;

use super::format::{
    BLOCK, FILE_HEADER_LEN, FileHeader, JournalRecordHeader, RECORD_HEADER_LEN, StoredEntry,
};
use super::{JOURNAL_FILE_BYTES, RECORD_DIVISOR, existing};
use crate::disk::{Disk, File, Open};

/// Acknowledged entries may be missing.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum JournalDamage {
    #[error("a file has an invalid header")]
    Header,
    #[error("record {0} is damaged or missing")]
    Record(u64),
}

/// Visits all intact entries of the journal in `dir`, oldest first, also those after damage.
pub fn read_journal(
    disk: &dyn Disk,
    dir: &Path,
    visit: &mut dyn FnMut(StoredEntry<'_>) -> io::Result<()>,
) -> io::Result<Option<JournalDamage>> {
    let mut damage = None;
    let mut files = vec![];
    for path in existing(disk, dir, "")? {
        let file = disk.open(&path, Open::Read)?;
        match read_header(&*file)? {
            Some(header) => files.push(FileReader { len: file.len()?, file, header, entries: vec![] }),
            None => damage = Some(JournalDamage::Header),
        }
    }
    files.sort_by_key(|file| file.header.first_sequence);
    let mut next = files.first().map_or(0, |file| file.header.first_sequence);
    for mut file in files {
        if file.header.first_sequence > next {
            damage.get_or_insert(JournalDamage::Record(next));
        }
        next = file.header.first_sequence;
        let mut at = BLOCK;
        while at < file.len {
            let record = file.read_record(at)?;
            let Some((sequence, entries)) = record.zip(StoredEntry::decode_all(&file.entries)) else {
                at += BLOCK;
                continue;
            };
            if sequence != next {
                damage.get_or_insert(JournalDamage::Record(next));
            }
            entries.into_iter().try_for_each(&mut *visit)?;
            next = sequence.wrapping_add(1);
            at += ((RECORD_HEADER_LEN + file.entries.len()) as u64).next_multiple_of(BLOCK);
        }
    }
    Ok(damage)
}

fn read_header(file: &dyn File) -> io::Result<Option<FileHeader>> {
    let mut bytes = [0; FILE_HEADER_LEN];
    if file.len()? < bytes.len() as u64 {
        return Ok(None);
    }
    file.read_exact_at(&mut bytes, 0)?;
    Ok(FileHeader::decode(&bytes))
}

struct FileReader {
    file: Arc<dyn File>,
    len: u64,
    header: FileHeader,
    /// The entries of the last record that was read.
    entries: Vec<u8>,
}

impl FileReader {
    /// The sequence number of the record at this position, if there is an intact one.
    fn read_record(&mut self, at: u64) -> io::Result<Option<u64>> {
        self.entries.clear();
        let start = at + RECORD_HEADER_LEN as u64;
        if start > self.len {
            return Ok(None);
        }
        let mut bytes = [0; RECORD_HEADER_LEN];
        self.file.read_exact_at(&mut bytes, at)?;
        let record = JournalRecordHeader::decode(&bytes);
        let max_len = (self.len - start).min(JOURNAL_FILE_BYTES / RECORD_DIVISOR);
        if record.seed != self.header.seed || record.len == 0 || u64::from(record.len) > max_len {
            return Ok(None);
        }
        self.entries.resize(record.len as usize, 0);
        self.file.read_exact_at(&mut self.entries, start)?;
        Ok(record.matches(&self.entries).then_some(record.sequence))
    }
}
