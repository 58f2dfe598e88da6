//! Checks the files that identify a node. It cannot start while one of them is damaged.

use common::seam;
use std::io;
use std::path::Path;
use storage::checkpoint::MetaProperties;
use storage::dirs::read_text;
use storage::disk::Disk;
use storage::log::Finding;
use transport::wire::integrity::{CheckRow, CheckState};

/// The id of this node in the quorum. It belongs to the directory: a new directory gets a new id.
pub(crate) const MEMBER_ID: &str = "raft-node.id";

type IdentityCheck = fn(&dyn Disk, &Path) -> io::Result<Option<Finding>>;

/// Finds damage in the metadata directory of a stopped node. Modifies nothing.
pub fn check_metadata_dir(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<Finding>> {
    Ok(raft::check_files(disk, dir)?.into_iter().chain(check_member_id(disk, dir)?).collect())
}

/// Compares the file with the metadata log. It is never repaired from there: if the log was copied from another node,
/// two nodes would share a vote.
pub(crate) fn check_member_id(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Finding>> {
    let Some(owner) = raft::log_owner(disk, dir)? else { return Ok(None) };
    let state = match read_text(disk, &dir.join(MEMBER_ID))? {
        Some(text) if text.trim().parse() == Ok(owner) => return Ok(None),
        Some(_) => "does not match the metadata log",
        None => "is missing",
    };
    let cause =
        format!("the file {state}; unless the log was copied from another node, write {owner} to the file");
    Ok(Some(Finding { file: MEMBER_ID.into(), offsets: None, cause }))
}

pub(super) fn check_properties(disk: &dyn Disk, dir: &Path) -> io::Result<Option<Finding>> {
    let cause = match MetaProperties::read(disk, dir) {
        Ok(Some(_)) => return Ok(None),
        Ok(None) => "the file is missing".into(),
        Err(error) if error.is_damage() => error.to_string(),
        Err(error) => return Err(io::Error::other(error)),
    };
    Ok(Some(Finding { file: MetaProperties::NAME.into(), offsets: None, cause }))
}

/// Runs a check on a running node.
pub(super) async fn rows(check: IdentityCheck, dir: &Path) -> Vec<CheckRow> {
    let (disk, path) = (seam::disk(), dir.to_owned());
    let outcome = seam::run_blocking(move || check(&*disk, &path)).await;
    CheckRow::of_outcome(
        dir,
        outcome.map(Vec::from_iter).map_err(|error| error.to_string()),
        CheckState::Damaged,
    )
}
