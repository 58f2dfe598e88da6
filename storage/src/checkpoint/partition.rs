//! `partition.metadata` in a partition directory: the id of the topic that the directory belongs to.

use std::io;
use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::{CheckpointError, Lines};
use crate::disk::{Disk, create_files, replace_file};
use crate::kafka_uuid;

pub const TOPIC_ID_FILE: &str = "partition.metadata";

/// Reads the topic id. Returns `None` if the file does not exist.
pub fn read_topic_id(disk: &dyn Disk, partition_dir: &Path) -> Result<Option<Uuid>, CheckpointError> {
    let Some(lines) = Lines::read(disk, &partition_dir.join(TOPIC_ID_FILE))? else { return Ok(None) };
    let mut version = None;
    let mut id = None;
    for (line, text) in lines.all() {
        match text.split_once(": ") {
            Some(("version", "0")) => version = Some(0),
            Some(("version", other)) => {
                return Err(lines.malformed(line, format!("unknown version {other:?}")));
            }
            Some(("topic_id", text)) => {
                id = Some(
                    kafka_uuid::decode(text)
                        .ok_or_else(|| lines.malformed(line, format!("invalid topic id {text:?}")))?,
                );
            }
            _ => return Err(lines.malformed(line, format!("expected version or topic_id, found {text:?}"))),
        }
    }
    match (version, id) {
        (Some(_), Some(id)) => Ok(Some(id)),
        _ => Err(lines.malformed(1, "version or topic_id is missing")),
    }
}

/// The candidate that a damaged file contains with at most one wrong character. Random ids are never that similar.
pub fn closest_topic_id(disk: &dyn Disk, partition_dir: &Path, candidates: &[Uuid]) -> Option<Uuid> {
    let lines = Lines::read(disk, &partition_dir.join(TOPIC_ID_FILE)).ok()??;
    let stored: Vec<char> = lines.text.chars().collect();
    let close = candidates.iter().filter_map(|id| {
        let text = kafka_uuid::encode(*id);
        let differences = |window: &[char]| text.chars().zip(window).filter(|(a, b)| a != *b).count();
        let distance = stored.windows(text.len()).map(differences).min()?;
        (distance <= 1).then_some((distance, *id))
    });
    close.min().map(|(_, id)| id)
}

/// Replaces the file. After an error it is removed: its name may not be durable, and the next attempt has to sync it.
pub fn write_topic_id(disk: &dyn Disk, partition_dir: &Path, id: Uuid) -> io::Result<()> {
    let path = partition_dir.join(TOPIC_ID_FILE);
    replace_file(disk, &path, text(id).as_bytes()).inspect_err(|_| _ = disk.remove(&path))
}

/// Writes the topic ids of many new partition directories in one log directory. Their names are durable then, too.
pub fn write_topic_ids(
    disk: &dyn Disk,
    log_dir: &Path,
    partition_dirs: impl Iterator<Item = (PathBuf, Uuid)>,
) -> io::Result<()> {
    let files: Vec<_> = partition_dirs.map(|(dir, id)| (dir.join(TOPIC_ID_FILE), text(id))).collect();
    create_files(disk, log_dir, &files)
}

fn text(id: Uuid) -> String {
    format!("version: 0\ntopic_id: {}", kafka_uuid::encode(id))
}
