//! Files of removed segments: renamed at once, and unlinked after `file.delete.delay.ms`, when no reader can be about
//! to open them.

use std::io;
use std::sync::Arc;

use super::shared::Shared;
use crate::segment::Segment;
use crate::segment::directory::{Directory, if_exists};
use crate::segment::names::DELETED;
use crate::time::Mono;

/// Names to unlink, and the time.
#[derive(Debug)]
pub(super) struct Removed {
    names: Vec<String>,
    pub due: Mono,
}

impl Removed {
    /// Renames the files of `segment`, so that a new segment can have their names. They are unlinked at `due`.
    pub(crate) fn rename_files(segment: &Segment, due: Mono) -> io::Result<Removed> {
        let mut names = Vec::new();
        for name in segment.file_names() {
            names.extend(rename_for_deletion(segment.dir(), &name)?);
        }
        Ok(Removed { names, due })
    }
}

/// Files that may be unlinked. This can take long for large files, so it runs without the log's lock.
#[derive(Debug)]
pub struct OldFiles {
    pub(super) shared: Arc<Shared>,
    pub(super) removed: Vec<Removed>,
}

impl OldFiles {
    pub fn unlink(&self) -> io::Result<()> {
        if !self.removed.is_empty() {
            // Until then, these files show that the listed segments are not missing.
            if_exists(self.shared.store_list())?;
        }
        let mut names = self.removed.iter().flat_map(|removed| &removed.names);
        names.try_for_each(|name| if_exists(self.shared.dir.remove_file(name)).map(drop))
    }
}

/// Renames a file for deletion. Returns its new name, or `None` if it does not exist.
fn rename_for_deletion(dir: &Directory, name: &str) -> io::Result<Option<String>> {
    let to = format!("{name}{DELETED}");
    Ok(if_exists(dir.rename_file(name, &to))?.map(|()| to))
}
