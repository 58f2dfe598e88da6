//! `drave node mark`. It removes the files by which a node recognises its directories as unchanged, or as incomplete.

use crate::operations::log_dir::{METADATA_LOSS, lock};
use crate::terminal::error::CommandError;
use crate::terminal::screen::Screen;
use clap::{Args, ValueEnum};
use config::METADATA_DIR;
use std::io::ErrorKind;
use std::path::PathBuf;
use storage::checkpoint::MetaProperties;
use storage::dirs::{LIFTED_GUARD, LOCK, RESTORE_GUARD};
use storage::disk::{Disk, RealDisk};

#[derive(Clone, Debug, Args)]
pub(crate) struct MarkArgs {
    /// The event to record in the directories
    event: DirectoryEvent,
    /// The node's directories from log.dirs and metadata.log.dir
    #[arg(required = true, value_name = "dir")]
    dirs: Vec<PathBuf>,
    /// Skips the confirmation prompt of metadata-lost
    #[arg(short, long)]
    yes: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum DirectoryEvent {
    /// They come from a volume snapshot, or were overwritten in place, as by rsync
    Restored,
    /// This controller was restored, and the backup of another controller is lost for good
    ControllerLost,
    /// The metadata log was damaged, and the node is to continue without the changes that it cannot fetch again
    MetadataLost,
}

impl MarkArgs {
    pub(super) fn run(self, screen: &mut Screen) -> Result<(), CommandError> {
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
        let (name, effect) = match self.event {
            DirectoryEvent::Restored => (LOCK, "treats its data as a restored copy"),
            DirectoryEvent::ControllerLost => (RESTORE_GUARD, "no longer waits for all controllers"),
            DirectoryEvent::MetadataLost => return give_up_metadata(&dirs, screen, self.yes),
        };
        for dir in &dirs {
            let removed = match name {
                // Without a trace of it, a copy that has not started yet would call the nodes of its original.
                RESTORE_GUARD => RealDisk.rename(&dir.join(name), &dir.join(LIFTED_GUARD)),
                _ => RealDisk.remove(&dir.join(name)),
            };
            match removed {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                removed => removed.and_then(|()| RealDisk.sync_dir(dir))?,
            }
        }
        Ok(screen.tell(format!("from its next start, the node {effect}"))?)
    }
}

/// The directories are locked.
fn give_up_metadata(dirs: &[PathBuf], screen: &mut Screen, yes: bool) -> Result<(), CommandError> {
    let unavailable = || CommandError::Refused("this program cannot read metadata logs".into());
    let accept_loss = METADATA_LOSS.get().ok_or_else(unavailable)?;
    let logs = Vec::from_iter(dirs.iter().filter(|dir| dir.ends_with(METADATA_DIR)));
    let [dir] = logs[..] else {
        let why = "exactly one directory must contain a metadata log: pass metadata.log.dir, or the first of log.dirs";
        return Err(CommandError::NotFound(why.into()));
    };
    let Some(loss) = accept_loss(&RealDisk, dir, false)? else {
        return Ok(
            screen.tell(format!("the metadata log in {} lacks nothing: start the node", dir.display()))?
        );
    };
    screen.tell(loss)?;
    screen.warn(
        "warning: the lost changes can include topics, users, ACLs and leader elections, and with them acknowledged \
         records"
            .into(),
    )?;
    screen.confirm("Give up these metadata changes?", yes)?;
    accept_loss(&RealDisk, dir, true)?;
    Ok(screen.tell("from its next start, the node continues without the lost changes".into())?)
}
