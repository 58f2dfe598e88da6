//! The directory of one partition. It may be renamed while its files are open.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use crate::disk::{DirEntry, Disk, File, Open, create_dir_durably};
use crate::files::FileCache;
use crate::sync::RwLock;
use crate::time::Wall;

use crate::log::{DamageEvent, LogEnv};

/// Shared by the log's writer, readers and segments, so that all of them follow a rename.
#[derive(Debug)]
pub(crate) struct Directory {
    env: LogEnv,
    path: RwLock<PathBuf>,
    listener: OnceLock<Listener>,
}

struct Listener(Box<dyn Fn(DamageEvent) + Send + Sync>);

impl fmt::Debug for Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Listener")
    }
}

impl Directory {
    /// Opens the directory at `path`. Creates it durably if it is missing.
    pub fn open(env: LogEnv, path: PathBuf) -> io::Result<Arc<Directory>> {
        create_dir_durably(&*env.disk, &path)?;
        Ok(Directory::existing(env, path))
    }

    pub fn existing(env: LogEnv, path: PathBuf) -> Arc<Directory> {
        Arc::new(Directory { env, path: RwLock::new(path), listener: OnceLock::new() })
    }

    pub fn listen(&self, notify: Box<dyn Fn(DamageEvent) + Send + Sync>) {
        self.listener.get_or_init(|| Listener(notify));
    }

    pub fn report(&self, event: DamageEvent) {
        if let Some(Listener(notify)) = self.listener.get() {
            notify(event);
        }
    }

    pub fn path(&self) -> PathBuf {
        self.path.read().clone()
    }

    pub fn disk(&self) -> &dyn Disk {
        &*self.env.disk
    }

    pub fn files(&self) -> &FileCache {
        &self.env.files
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.path.read().join(name)
    }

    pub fn list(&self) -> io::Result<Vec<DirEntry>> {
        let path = self.path();
        self.files().with_free_descriptors(|| self.disk().list(&path))
    }

    /// Opens a file. Holds the lock so that the directory is not renamed meanwhile: another log may then have the old
    /// path.
    pub(crate) fn open_file(&self, name: &str, how: Open) -> io::Result<Arc<dyn File>> {
        let path = self.path.read();
        self.files().get(&path.join(name), how)
    }

    /// The modification time of a file.
    pub fn modified(&self, name: &str) -> io::Result<Wall> {
        self.disk().modified(&self.join(name))
    }

    /// Renames a file. Replaces an existing one.
    pub(crate) fn rename_file(&self, from: &str, to: &str) -> io::Result<()> {
        let from = self.join(from);
        let to = self.join(to);
        self.disk().rename(&from, &to)?;
        self.files().forget_file(&from);
        self.files().forget_file(&to);
        Ok(())
    }

    pub fn remove_file(&self, name: &str) -> io::Result<()> {
        let path = self.join(name);
        self.disk().remove(&path)?;
        self.files().forget_file(&path);
        Ok(())
    }

    /// Makes the file names durable.
    pub fn sync(&self) -> io::Result<()> {
        let path = self.path();
        self.files().with_free_descriptors(|| self.disk().sync_dir(&path))
    }

    /// Renames the directory within its parent. Durable once the parent is synced.
    pub fn rename(&self, to: &Path) -> io::Result<()> {
        let mut path = self.path.write();
        self.disk().rename(&path, to)?;
        self.files().forget(&path);
        *path = to.to_owned();
        Ok(())
    }

    /// Opens files in `to` from now on, which must contain the same files.
    pub fn relocate(&self, to: PathBuf) {
        let mut path = self.path.write();
        self.files().forget(&path);
        *path = to;
    }
}

/// Maps a missing file to `Ok(None)`.
pub(crate) fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(e),
    }
}
