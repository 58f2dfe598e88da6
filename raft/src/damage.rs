//! Damaged files, as opposed to a failing disk and to files that this member must not use.

use std::io;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use storage::disk::{Disk, MOST_LOADED, Open, is_damaged};
use storage::log::Finding;

/// Flushed bytes were lost or changed. Wrapped in an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
struct Damage {
    path: PathBuf,
    cause: String,
}

pub(crate) fn damaged(path: &Path, cause: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, Damage { path: path.to_owned(), cause: cause.into() })
}

/// Classifies the error of a read of `path`.
pub(crate) fn read_error(path: &Path, error: io::Error) -> io::Error {
    if is_damaged(&error) { damaged(path, error.to_string()) } else { error }
}

/// Describes damage, and passes any other error on.
pub(crate) fn finding(error: io::Error) -> io::Result<Finding> {
    let Damage { path, cause } = error.downcast::<Damage>()?;
    let file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Finding { file, offsets: None, cause })
}

/// Where a file is read from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadFrom {
    PageCache,
    /// Falls back to the page cache where direct reads are impossible.
    Device,
}

/// Reads a whole file. A missing or unreadable file is damaged.
pub(crate) fn read_file(disk: &dyn Disk, path: &Path, source: ReadFrom) -> io::Result<Bytes> {
    let read = || -> io::Result<Bytes> {
        let file = disk.open(path, Open::Read)?;
        let mut bytes = vec![0; file.len()? as usize];
        for (part, at) in bytes.chunks_mut(MOST_LOADED).zip((0..).step_by(MOST_LOADED)) {
            let loaded = if source == ReadFrom::Device { file.load(at, part.len()) } else { None };
            match loaded {
                Some(loaded) => part.copy_from_slice(&loaded),
                None => file.read_exact_at(part, at)?,
            }
        }
        Ok(bytes.into())
    };
    read().map_err(|error| read_error(path, error))
}
