//! Bytes in memory that stand in for their file, so that it is not read again.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::Bytes;

use super::{File, FileSlice};
use crate::time::Wall;

#[derive(Debug)]
struct Loaded {
    bytes: Bytes,
    holds_read_buffer: bool,
}

impl FileSlice {
    /// The result of a direct read or a download.
    pub fn loaded(bytes: Bytes) -> FileSlice {
        FileSlice { at: 0, len: bytes.len(), file: Arc::new(Loaded { bytes, holds_read_buffer: true }) }
    }

    pub(crate) fn copied(bytes: Bytes) -> FileSlice {
        FileSlice { at: 0, len: bytes.len(), file: Arc::new(Loaded { bytes, holds_read_buffer: false }) }
    }

    /// The bytes, if the process holds them.
    pub fn in_memory(&self) -> Option<Bytes> {
        Some(self.file.memory()?.slice(self.at as usize..self.at as usize + self.len))
    }
}

impl File for Loaded {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        io::Read::read(&mut self.bytes.get(at as usize..).unwrap_or_default(), buf)
    }

    fn write_at(&self, _parts: &[IoSlice<'_>], _at: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes.len() as u64)
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn set_modified(&self, _time: Wall) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn map(&self, len: usize) -> io::Result<Box<dyn AsRef<[u8]> + Send + Sync>> {
        Ok(Box::new(self.bytes.slice(..len)))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn memory(&self) -> Option<&Bytes> {
        Some(&self.bytes)
    }

    fn holds_read_buffer(&self) -> bool {
        self.holds_read_buffer
    }
}
