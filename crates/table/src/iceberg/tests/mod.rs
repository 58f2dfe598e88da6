mod bucket;
mod interleavings;
mod upkeep;

use super::commit::{TableLog, VersionDraft};
use super::contents::{FileMerge, Span, WrittenFile};
use super::metadata::TablePosition;
use super::names::data_file;
use crate::columns::FileStats;
use crate::error::TableResult;
use bucket::StepBucket;
use common::seam::bucket::PutCondition;
use common::types::Uuid;
use config::{BrokerConfig, RemoteStorageSettings};
use metadata::change::TableDefinition;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tiered::{RemoteStore, TableFiles};

const HOUR: i64 = 3_600_000;

static SETTINGS: LazyLock<RemoteStorageSettings> = LazyLock::new(|| BrokerConfig::default().remote_storage);

/// A committer whose records are imaginary: each offset has one row.
struct Writer {
    files: TableFiles,
    log: TableLog,
}

fn files_at(url: &str, bucket: &StepBucket) -> TableFiles {
    let settings = RemoteStorageSettings { url: Some(url.into()), ..SETTINGS.clone() };
    let store = RemoteStore::new(Arc::new(bucket.clone()), settings);
    store.allow_writes(Duration::MAX);
    TableFiles::new(&store, "t", Uuid::nil())
}

fn definition() -> TableDefinition {
    let (id, topic) = (Uuid::nil(), Uuid::nil());
    TableDefinition {
        id,
        topic,
        topic_name: "t".into(),
        first_offsets: vec![],
        is_dropped: false,
        is_written: false,
    }
}

impl Writer {
    async fn load(bucket: &StepBucket) -> TableResult<Writer> {
        Writer::load_from(files_at("s3://b", bucket)).await
    }

    async fn load_from(files: TableFiles) -> TableResult<Writer> {
        Ok(Writer { log: TableLog::load(files.clone(), &definition()).await?, files })
    }

    /// For the next version.
    async fn write(&self, spans: Vec<Span>) -> WrittenFile {
        let rows = spans.iter().map(|span| (span.offsets.end - span.offsets.start) as u64).sum();
        let name = data_file(self.log.current.number + 1);
        self.files.put(&name, "rows".into(), PutCondition::Always).await.unwrap();
        let stats = FileStats { rows, partitions: Some((0, 0)), ..FileStats::default() };
        WrittenFile { name, stats, input_bytes: 100 * rows, spans }
    }

    /// Has one more record of each partition, in a file of its own.
    async fn round(&self, partitions: i32, now: i64) -> VersionDraft {
        let mut draft = self.log.current.draft(now);
        for partition in 0..partitions {
            let start = draft.progress.position(partition).0;
            draft.append(self.write(vec![Span { partition, offsets: start..start + 1 }]).await);
            draft.progress.set_position(partition, TablePosition::at(start + 1));
        }
        draft
    }

    async fn append(&mut self, partitions: i32, now: i64) -> TableResult<()> {
        let draft = self.round(partitions, now).await;
        self.log.commit(draft).await
    }

    /// One file for each partition.
    async fn convert_again(&self) -> Option<(FileMerge, Vec<WrittenFile>)> {
        let (merge, mut files) = (self.log.current.contents.next_merge()?, vec![]);
        for span in merge.spans() {
            files.push(self.write(vec![span]).await);
        }
        Some((merge, files))
    }

    async fn replace(&mut self, (merge, files): (FileMerge, Vec<WrittenFile>), now: i64) -> TableResult<()> {
        let mut draft = self.log.current.draft(now);
        draft.replace(&merge, files);
        self.log.commit(draft).await
    }

    fn rows(&self) -> u64 {
        self.log.current.contents.totals().rows
    }
}
