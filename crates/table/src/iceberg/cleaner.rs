//! Deletes the files that a table no longer needs.

use super::commit::{Version, read_own};
use super::contents::{DataFile, TableContents};
use super::metadata::TableMetadata;
use super::names::{metadata_file, version_of, written_for};
use crate::error::{TableError, TableResult};
use common::types::Wall;
use futures_util::future::try_join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tiered::{ObjectDeletion, TableFiles};

/// A query can read the files of a version for this long after the next commit.
pub(super) const GRACE: Duration = Duration::from_hours(6);
const PARALLEL_DELETES: usize = 8;

/// Keeps the version that was current [`GRACE`] ago, and all later ones. Returns the number of the first of these.
///
/// `latest` can be any commit: the clock and this broker's knowledge decide only how much is deleted.
pub(crate) async fn clean(files: &TableFiles, latest: &Version, now: Wall) -> TableResult<u64> {
    let listed = files.list().await?;
    let old = listed.iter().filter(|object| now.since(object.modified) >= GRACE);
    let Some(kept) =
        old.filter_map(|object| version_of(&object.name)).filter(|it| *it <= latest.number).max()
    else {
        return Ok(0);
    };
    let stored =
        files.get(&metadata_file(kept)).await?.and_then(|(json, _)| serde_json::from_slice(&json).ok());
    let oldest: TableMetadata = stored.ok_or_else(|| TableError::Corrupt(metadata_file(kept)))?;
    let (mut floor, mut needed) = (u64::MAX, BTreeSet::new());
    // Each later snapshot has only the files of the first one, and files from its floor on.
    for metadata in [&oldest, &latest.metadata] {
        let first = metadata.snapshots.first().ok_or_else(|| TableError::Corrupt(metadata_file(kept)))?;
        floor = floor.min(add_referenced(files, first.list_name(), &mut needed).await?);
    }
    let names = listed.into_iter().map(|object| object.name);
    let (mut versions, mut others): (Vec<_>, Vec<_>) = names.partition(|name| version_of(name).is_some());
    versions.retain(|name| version_of(name) < Some(kept));
    others.retain(|name| written_for(name).is_some_and(|version| version < floor) && !needed.contains(name));
    // In this order, no version ever lacks a file.
    for names in [&versions, &others] {
        delete(files, ObjectDeletion::UnusedTableFile, names, |_| ()).await?;
    }
    Ok(kept)
}

/// Returns the floor of the snapshot with this manifest list.
async fn add_referenced(files: &TableFiles, list: String, names: &mut BTreeSet<String>) -> TableResult<u64> {
    let contents: TableContents = read_own(files, &list).await?;
    for manifest in contents.sealed.iter().filter(|it| !names.contains(&it.name)).collect::<Vec<_>>() {
        names.extend(
            read_own::<Vec<DataFile>>(files, &manifest.name).await?.into_iter().map(|file| file.name),
        );
    }
    names.extend(contents.manifests().map(|manifest| manifest.name.clone()));
    names.extend(contents.head_files().map(|file| file.name.clone()));
    names.insert(list);
    Ok(contents.floor)
}

/// Deletes a dropped table. `on_progress` receives the number of files that are left.
pub(crate) async fn delete_all(files: &TableFiles, on_progress: impl Fn(usize)) -> TableResult<()> {
    let mut names = Vec::from_iter(files.list().await?.into_iter().map(|object| object.name));
    // Without its metadata, no reader takes the rest for a table.
    names.sort_by_key(|name| written_for(name).is_some());
    delete(files, ObjectDeletion::TableDropped, &names, on_progress).await?;
    Ok(files.remove_directory().await?)
}

async fn delete(
    files: &TableFiles,
    reason: ObjectDeletion,
    names: &[String],
    on_progress: impl Fn(usize),
) -> TableResult<()> {
    for (nth, some) in names.chunks(PARALLEL_DELETES).enumerate() {
        on_progress(names.len() - nth * PARALLEL_DELETES);
        try_join_all(some.iter().map(|name| files.delete(reason, name))).await?;
    }
    Ok(())
}
