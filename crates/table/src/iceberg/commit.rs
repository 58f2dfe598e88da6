//! Loads the latest version of a table, and commits the next one.

use super::avro::own_value;
use super::contents::{DataFile, FileMerge, Manifest, TableContents, WrittenFile};
use super::manifest::ManifestWriter;
use super::metadata::{SNAPSHOT_LIFETIME_MS, SnapshotHistory, StoredProgress, TableMetadata};
use super::names::{HINT, avro_file, metadata_file};
use crate::columns::TableColumns;
use crate::error::{TableError, TableResult};
use bytes::Bytes;
use common::seam::bucket::{BucketError, ObjectVersion, PutCondition};
use futures_util::future::try_join_all;
use metadata::change::TableDefinition;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tiered::{TableFiles, TierError};

/// A committed state of a table. Number 0 is the empty state before the first commit.
#[derive(Debug)]
pub(crate) struct Version {
    pub number: u64,
    pub progress: StoredProgress,
    pub columns: Arc<TableColumns>,
    pub contents: TableContents,
    pub(super) metadata: TableMetadata,
}

/// The next version, while it is put together.
pub(crate) struct VersionDraft {
    pub number: u64,
    pub progress: StoredProgress,
    pub columns: Arc<TableColumns>,
    pub contents: TableContents,
    /// In milliseconds since the epoch.
    pub now: i64,
    /// The version for which a running merge writes its files.
    pub merging_for: Option<u64>,
}

/// The committer's view of a table. After an error of [`TableLog::commit`], it must be loaded again.
pub(crate) struct TableLog {
    files: TableFiles,
    pub current: Arc<Version>,
}

impl Version {
    pub fn draft(&self, now: i64) -> VersionDraft {
        let Version { number, progress, columns, contents, metadata } = self;
        VersionDraft {
            number: number + 1,
            progress: progress.clone(),
            columns: columns.clone(),
            contents: contents.clone(),
            // Readers refuse a history that goes back in time.
            now: now.max(metadata.last_updated_ms + 1),
            merging_for: None,
        }
    }

    /// The body of the catalog's response.
    pub fn for_catalog(&self, history: SnapshotHistory) -> String {
        let location = serde_json::Value::from(self.metadata.file_location(self.number));
        format!(
            r#"{{"metadata-location":{location},"metadata":{},"config":{{}}}}"#,
            self.metadata.to_json(history)
        )
    }
}

impl VersionDraft {
    pub fn append(&mut self, file: WrittenFile) {
        self.contents.append(file, self.number, self.now);
    }

    pub fn replace(&mut self, merge: &FileMerge, files: Vec<WrittenFile>) {
        self.contents.replace(merge, files, self.number);
    }
}

impl TableLog {
    pub async fn load(files: TableFiles, table: &TableDefinition) -> TableResult<TableLog> {
        let current = read_latest(&files, table).await?;
        if current.number > 0 {
            raise_hint(&files, current.number).await?;
        }
        Ok(TableLog { files, current: current.into() })
    }

    /// Removes the files that were committed before this time from `draft`.
    pub async fn expire(&self, draft: &mut VersionDraft, before: i64) -> TableResult<()> {
        self.unseal(&mut draft.contents, before).await?;
        draft.contents.expire_before(before);
        Ok(())
    }

    async fn unseal(&self, contents: &mut TableContents, committed_before: i64) -> TableResult<()> {
        let is_due = |manifest: &mut Manifest| manifest.oldest_commit < committed_before;
        for manifest in Vec::from_iter(contents.sealed.extract_if(.., is_due)).iter().rev() {
            contents.unseal(read_own::<Vec<DataFile>>(&self.files, &manifest.name).await?);
        }
        Ok(())
    }

    /// Writes nothing if nothing has changed, unless old snapshots keep the files of a quiet table.
    pub async fn commit(&mut self, mut draft: VersionDraft) -> TableResult<()> {
        let (old, location) = (&*self.current, self.files.location());
        // Paths are absolute. A new table has no location yet.
        let has_moved = old.metadata.location != location;
        let needs_snapshot = has_moved || (&draft.contents, &draft.columns) != (&old.contents, &old.columns);
        let is_overdue = old.metadata.last_updated_ms + SNAPSHOT_LIFETIME_MS < draft.now
            && old.metadata.snapshots.len() > 1;
        if !needs_snapshot && !is_overdue && draft.progress == old.progress {
            return Ok(());
        }
        let is_hint_unchanged = self.check_hint().await?;
        let mut metadata = old.metadata.clone();
        (metadata.location, metadata.last_updated_ms) = (location, draft.now);
        let schema = metadata.set_own_properties(&draft.progress, &draft.columns);
        if has_moved {
            metadata.snapshots.clear();
            self.unseal(&mut draft.contents, i64::MAX).await?;
        }
        if needs_snapshot {
            let writer =
                ManifestWriter { version: draft.number, location: &metadata.location, schema: &schema };
            let parent = metadata.snapshots.last().map(|snapshot| snapshot.snapshot_id);
            let list = self.write_manifests(&writer, &mut draft, parent).await?;
            let operation = operation(&old.contents, &draft.contents);
            metadata.add_snapshot(draft.number, &list, operation, draft.contents.totals());
        }
        metadata.snapshots.drain(..metadata.expired_snapshots(draft.now));
        let VersionDraft { number, progress, columns, contents, .. } = draft;
        put_contested(
            &self.files,
            &metadata_file(number),
            metadata.to_json(SnapshotHistory::Real),
            PutCondition::IfAbsent,
        )
        .await?;
        // This proves that the metadata file is a commit, and has not taken the name of a deleted one.
        put_contested(&self.files, HINT, number.to_string(), is_hint_unchanged).await?;
        self.current = Arc::new(Version { number, progress, columns, contents, metadata });
        Ok(())
    }

    /// Checks that the store has the current version: a directory can have been unmounted, or put back from a copy.
    async fn check_hint(&self) -> TableResult<PutCondition> {
        match read_hint(&self.files).await? {
            None if self.current.number == 0 => Ok(PutCondition::IfAbsent),
            None => Err(TableError::Lost),
            Some((hinted, version)) if hinted == self.current.number => {
                Ok(PutCondition::IfUnchanged(version))
            }
            Some(_) => Err(TableError::Superseded),
        }
    }

    /// Returns the name of the manifest list.
    async fn write_manifests(
        &self,
        writer: &ManifestWriter<'_>,
        draft: &mut VersionDraft,
        parent: Option<u64>,
    ) -> TableResult<String> {
        let (contents, mut objects) = (&mut draft.contents, Vec::<(String, Bytes)>::new());
        let mut add = |files: Vec<&DataFile>| {
            let (manifest, bytes) = writer.manifest(&files);
            objects.push((manifest.name.clone(), bytes));
            manifest
        };
        while let Some(files) = contents.take_sealable() {
            contents.sealed.push(add(files.iter().collect()));
        }
        contents.head =
            Some(Vec::from_iter(contents.head_files())).filter(|files| !files.is_empty()).map(add);
        contents.floor = draft.merging_for.unwrap_or(draft.number);
        let list = avro_file(draft.number);
        objects.push((list.clone(), writer.manifest_list(contents, parent)));
        try_join_all(
            objects.iter().map(|(name, bytes)| self.files.put(name, bytes.clone(), PutCondition::Always)),
        )
        .await?;
        Ok(list)
    }
}

/// Iceberg's name for the change. A draft only adds rows, only removes rows, or only replaces files.
fn operation(before: &TableContents, after: &TableContents) -> &'static str {
    let [before, after] = [before, after].map(TableContents::totals);
    if after.rows < before.rows {
        "delete"
    } else if after.rows == before.rows && before.files > 0 {
        "replace"
    } else {
        "append"
    }
}

/// Follows the versions from the hint on. It writes nothing.
pub(crate) async fn read_latest(files: &TableFiles, table: &TableDefinition) -> TableResult<Version> {
    let hinted = read_hint(files).await?.map_or(0, |(number, _)| number);
    let (mut number, mut latest) = (hinted.max(1) - 1, None);
    while let Some((bytes, _)) = files.get(&metadata_file(number + 1)).await? {
        (number, latest) = (number + 1, Some(bytes));
    }
    if hinted == 0 && latest.is_none() {
        if table.is_written {
            return Err(TableError::Lost);
        }
        let (progress, metadata) =
            (StoredProgress::starting_at(&table.first_offsets), TableMetadata::new(table.id));
        return Ok(Version {
            number,
            progress,
            columns: TableColumns::new().into(),
            contents: TableContents::default(),
            metadata,
        });
    }
    let corrupt = || TableError::Corrupt(metadata_file(number.max(hinted)));
    let metadata: TableMetadata =
        latest.and_then(|json| serde_json::from_slice(&json).ok()).ok_or_else(corrupt)?;
    let (progress, columns) = metadata.own_properties().ok_or_else(corrupt)?;
    let contents = read_own(files, &metadata.snapshots.last().ok_or_else(corrupt)?.list_name()).await?;
    Ok(Version { number, progress, columns, contents, metadata })
}

/// Drave's value in a manifest or a manifest list.
pub(super) async fn read_own<T: DeserializeOwned>(files: &TableFiles, name: &str) -> TableResult<T> {
    let found = files.get(name).await?;
    found.and_then(|(bytes, _)| own_value(&bytes)).ok_or_else(|| TableError::Corrupt(name.into()))
}

async fn read_hint(files: &TableFiles) -> TableResult<Option<(u64, ObjectVersion)>> {
    let Some((text, version)) = files.get(HINT).await? else { return Ok(None) };
    let number = serde_json::from_slice(&text).map_err(|_| TableError::Corrupt(HINT.into()))?;
    Ok(Some((number, version)))
}

/// Also proves that the metadata file of `number` is a commit, and has not taken the name of a deleted one.
async fn raise_hint(files: &TableFiles, number: u64) -> TableResult<()> {
    let condition = match read_hint(files).await? {
        None => PutCondition::IfAbsent,
        Some((hinted, version)) if hinted < number => PutCondition::IfUnchanged(version),
        Some((hinted, _)) if hinted == number => return Ok(()),
        Some(_) => return Err(TableError::Superseded),
    };
    put_contested(files, HINT, number.to_string(), condition).await
}

async fn put_contested(
    files: &TableFiles,
    name: &str,
    text: String,
    condition: PutCondition,
) -> TableResult<()> {
    match files.put(name, text.into(), condition).await {
        Err(TierError::Bucket(BucketError::Conflict(_))) => Err(TableError::Superseded),
        outcome => Ok(outcome?),
    }
}
