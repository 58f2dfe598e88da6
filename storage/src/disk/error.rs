//! Disk errors. Each names its path, and is classified as a failure of the directory or of the process.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

/// An error of the operating system for one path. Wrapped in an [`io::Error`] of the same kind.
#[derive(Debug)]
struct PathError {
    path: PathBuf,
    source: io::Error,
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.path.display(), self.source)
    }
}

impl std::error::Error for PathError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

/// Adds `path` to the message of `error`. Kind and [`os_code`] are preserved.
pub fn at_path(path: &Path, error: impl Into<io::Error>) -> io::Error {
    let source = error.into();
    io::Error::new(source.kind(), PathError { path: path.to_owned(), source })
}

/// The error of a failed sync. Some file systems notice only then that they have no space for written data, which is
/// lost: the directory has failed, and is not merely full.
pub(super) fn after_sync(path: &Path, error: impl Into<io::Error>) -> io::Error {
    let error = at_path(path, error);
    if classify_error(&error) != DiskErrorKind::Full {
        return error;
    }
    tracing::error!(%error, "written data is lost: the file system had no space for it");
    at_path(path, Errno::IO)
}

/// The error number of the operating system, also of an error with a path.
pub fn os_code(error: &io::Error) -> Option<i32> {
    let inner = || error.get_ref()?.downcast_ref::<PathError>();
    error.raw_os_error().or_else(|| os_code(&inner()?.source))
}

/// The classification of an I/O error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskErrorKind {
    /// The directory cannot be trusted or written any more, and goes offline.
    Broken,
    /// The file system or a quota has no space for a write. Nothing that was written is lost.
    Full,
    /// The process is out of descriptors or memory, or was interrupted. The directory is not affected.
    Process,
    /// Unrelated to the directory's health: a missing file, an existing name, or a file that is too short.
    Other,
}

const BROKEN: [Errno; 11] = [
    Errno::IO,
    Errno::ROFS,
    Errno::NODEV,
    Errno::NXIO,
    Errno::STALE,
    Errno::UCLEAN,
    Errno::BADMSG,
    Errno::ACCESS,
    Errno::PERM,
    Errno::NOTCONN,
    Errno::TIMEDOUT,
];
const FULL: [Errno; 2] = [Errno::NOSPC, Errno::DQUOT];
const PROCESS: [Errno; 5] = [Errno::MFILE, Errno::NFILE, Errno::INTR, Errno::NOMEM, Errno::AGAIN];

/// Classifies an I/O error.
pub fn classify_error(error: &io::Error) -> DiskErrorKind {
    let Some(code) = os_code(error) else { return DiskErrorKind::Other };
    let is = |errno: &Errno| errno.raw_os_error() == code;
    if BROKEN.iter().any(is) {
        DiskErrorKind::Broken
    } else if FULL.iter().any(is) {
        DiskErrorKind::Full
    } else if PROCESS.iter().any(is) {
        DiskErrorKind::Process
    } else {
        DiskErrorKind::Other
    }
}

/// Whether the device or the file system's checksum has rejected a read.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    let codes = [Errno::IO, Errno::BADMSG, Errno::UCLEAN].map(Errno::raw_os_error);
    os_code(error).is_some_and(|code| codes.contains(&code))
}

/// Whether the error of a read concerns only that file: it is unreadable, invalid, too short or missing.
pub fn is_damaged(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, NotFound, UnexpectedEof};
    is_unreadable(error) || matches!(error.kind(), InvalidData | NotFound | UnexpectedEof)
}

/// Whether the process or the machine is out of file descriptors.
pub fn out_of_descriptors(error: &io::Error) -> bool {
    os_code(error).is_some_and(|code| [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error).contains(&code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_errors_keep_path_and_code() {
        let error = at_path(Path::new("/logs/a"), at_path(Path::new("inner"), Errno::NOSPC));
        assert_eq!(os_code(&error), Some(Errno::NOSPC.raw_os_error()));
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
        assert!(error.to_string().starts_with("/logs/a: inner: "), "{error}");
    }

    #[test]
    fn errors_are_classified_by_errno() {
        let of = |errno: Errno| classify_error(&at_path(Path::new("x"), errno));
        assert_eq!(of(Errno::IO), DiskErrorKind::Broken);
        assert_eq!(of(Errno::NOSPC), DiskErrorKind::Full);
        assert_eq!(classify_error(&after_sync(Path::new("x"), Errno::NOSPC)), DiskErrorKind::Broken);
        assert_eq!(classify_error(&after_sync(Path::new("x"), Errno::MFILE)), DiskErrorKind::Process);
        assert_eq!(of(Errno::MFILE), DiskErrorKind::Process);
        assert_eq!(of(Errno::NOMEM), DiskErrorKind::Process);
        assert_eq!(of(Errno::NOENT), DiskErrorKind::Other);
        assert_eq!(classify_error(&io::ErrorKind::UnexpectedEof.into()), DiskErrorKind::Other);
        assert!(out_of_descriptors(&Errno::NFILE.into()) && !out_of_descriptors(&Errno::IO.into()));
    }
}
