//! `drave node mark`. It removes the files by which a node recognises its directories as unchanged.

use crate::operations::log_dir::lock;
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use clap::{Args, ValueEnum};
use config::METADATA_DIR;
use std::io::ErrorKind;
use std::path::PathBuf;
use storage::checkpoint::MetaProperties;
use storage::dirs::{BOOT_FILE, LOCK, RESTORE_GUARD};
use storage::disk::{Disk, RealDisk};

#[derive(Clone, Debug, Args)]
pub struct MarkArgs {
    /// The event that the directories have undergone
    event: DirectoryEvent,
    /// The node's directories from log.dirs and metadata.log.dir
    #[arg(required = true, value_name = "dir")]
    dirs: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DirectoryEvent {
    /// They come from a volume snapshot, or were overwritten in place, as by rsync
    Restored,
    /// Their file system has failed or was mounted again without a reboot, so unsynced records may be missing
    Remounted,
    /// This controller was restored and has been started since, and the backup of another controller is lost for good
    ControllerLost,
}

impl MarkArgs {
    pub(super) fn run(self, screen: &mut Screen) -> Result<(), CommandError> {
        let (name, effect) = match self.event {
            DirectoryEvent::Restored => (LOCK, "treats its data as a restored copy"),
            DirectoryEvent::Remounted => (BOOT_FILE, "expects unsynced records to be missing"),
            DirectoryEvent::ControllerLost => (RESTORE_GUARD, "no longer waits for all controllers"),
        };
        let (mut dirs, mut locks) = (vec![], vec![]);
        for dir in self.dirs {
            let metadata_dir = dir.join(METADATA_DIR);
            if !metadata_dir.is_dir() && !dir.join(MetaProperties::NAME).exists() {
                let why = "is not a log directory: pass those from log.dirs and metadata.log.dir";
                return Err(CommandError::NotFound(format!("{} {why}", dir.display())));
            }
            dirs.extend([dir, metadata_dir].into_iter().filter(|dir| dir.is_dir()));
        }
        for dir in &dirs {
            locks.push(lock(dir)?);
        }
        for dir in &dirs {
            match RealDisk.remove(&dir.join(name)) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed.and_then(|()| RealDisk.sync_dir(dir))?,
            }
        }
        Ok(screen.tell(format!("from its next start, the node {effect}"))?)
    }
}
