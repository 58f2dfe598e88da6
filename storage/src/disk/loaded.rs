//! Bytes that were read past the page cache. They stand in for their file, so that the device is not read again.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::Bytes;

use super::{File, FileSlice};
use crate::time::Wall;

#[derive(Debug)]
struct Loaded(Bytes);

impl FileSlice {
    pub(crate) fn loaded(bytes: Bytes) -> FileSlice {
        FileSlice { at: 0, len: bytes.len(), file: Arc::new(Loaded(bytes)) }
    }

    /// The bytes, if the process holds them.
    pub fn in_memory(&self) -> Option<Bytes> {
        Some(self.file.memory()?.slice(self.at as usize..self.at as usize + self.len))
    }
}

impl File for Loaded {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        io::Read::read(&mut self.0.get(at as usize..).unwrap_or_default(), buf)
    }

    fn write_at(&self, _parts: &[IoSlice<'_>], _at: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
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
        Ok(Box::new(self.0.slice(..len)))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }

    fn memory(&self) -> Option<&Bytes> {
        Some(&self.0)
    }
}
