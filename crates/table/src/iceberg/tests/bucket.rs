//! A bucket whose requests each wait for one poll, so that a test chooses their order.

use super::super::avro::own_value;
use super::super::contents::{DataFile, TableContents};
use super::super::metadata::TableMetadata;
use super::super::names::version_of;
use async_trait::async_trait;
use bytes::Bytes;
use common::seam::bucket::{
    Bucket, BucketError, BucketResult, ListedObject, ListingPage, MultipartUpload, ObjectVersion,
    PutCondition,
};
use common::types::Wall;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use storage::sync::Mutex;

#[derive(Clone, Default)]
pub(super) struct StepBucket(pub Arc<Mutex<Objects>>);

/// By their names in the table's directory.
#[derive(Clone, Default)]
pub(super) struct Objects {
    pub present: BTreeMap<String, (Bytes, Wall)>,
    /// The first content of each version, which is its commit, and the files of its snapshots.
    pub commits: BTreeMap<u64, (Bytes, Arc<BTreeSet<String>>)>,
    pub now: i64,
}

impl Objects {
    fn referenced(&self, metadata: &[u8]) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for snapshot in serde_json::from_slice::<TableMetadata>(metadata).unwrap().snapshots {
            let contents: TableContents = own_value(&self.present[&snapshot.list_name()].0).unwrap();
            for manifest in contents.manifests() {
                let files: Vec<DataFile> = own_value(&self.present[&manifest.name].0).unwrap();
                names.extend(files.into_iter().map(|file| file.name).chain([manifest.name.clone()]));
            }
            names.insert(snapshot.list_name());
        }
        names
    }

    fn assert_whole(&self) {
        for (name, (bytes, _)) in self.present.range("metadata/v".to_owned()..) {
            if let Some((_, files)) = version_of(name).map(|it| &self.commits[&it]).filter(|it| it.0 == bytes)
            {
                let lost = Vec::from_iter(files.iter().filter(|file| !self.present.contains_key(*file)));
                assert!(lost.is_empty(), "{name} lacks {lost:?}");
            }
        }
    }
}

async fn await_turn() {
    let mut has_waited = false;
    let turn = poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending }
    });
    turn.await
}

fn relative(path: &str) -> &str {
    path.splitn(3, '/').last().unwrap()
}

fn version(bytes: &Bytes) -> ObjectVersion {
    ObjectVersion {
        e_tag: Some(String::from_utf8_lossy(&bytes[..bytes.len().min(20)]).into()),
        generation: None,
    }
}

/// Panics as soon as a committed version lacks a file.
#[async_trait]
impl Bucket for StepBucket {
    async fn get(&self, path: &str) -> BucketResult<(Bytes, ObjectVersion)> {
        // A manifest never changes. If it were deleted before this read, the reader would only give up.
        if !path.ends_with(".avro") {
            await_turn().await;
        }
        let found =
            self.0.lock().present.get(relative(path)).map(|(bytes, _)| (bytes.clone(), version(bytes)));
        found.ok_or_else(|| BucketError::NotFound(path.into()))
    }

    async fn put(&self, path: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()> {
        // Only a cleaner can notice a file with a new name, and the earlier it is written, the more it risks.
        if condition != PutCondition::Always {
            await_turn().await;
        }
        let (name, mut objects) = (relative(path), self.0.lock());
        if !condition.is_met_by(objects.present.get(name).map(|(stored, _)| version(stored)).as_ref()) {
            return Err(BucketError::Conflict(path.into()));
        }
        let now = Wall::from_unix_ms(objects.now);
        objects.present.insert(name.into(), (bytes.clone(), now));
        if let Some(number) = version_of(name).filter(|number| !objects.commits.contains_key(number)) {
            let files = objects.referenced(&bytes);
            assert!(
                files.iter().all(|file| objects.present.contains_key(file)),
                "{name} adds a deleted file"
            );
            objects.commits.insert(number, (bytes, files.into()));
        }
        Ok(())
    }

    async fn list(&self, prefix: &str, _: Option<String>) -> BucketResult<ListingPage> {
        await_turn().await;
        let listed = |(name, (_, modified)): (&String, &(Bytes, Wall))| ListedObject {
            name: format!("{prefix}/{name}"),
            size: 0,
            modified: *modified,
        };
        Ok(ListingPage { objects: self.0.lock().present.iter().map(listed).collect(), next: None })
    }

    async fn delete(&self, path: &str) -> BucketResult<()> {
        await_turn().await;
        let mut objects = self.0.lock();
        objects.present.remove(relative(path));
        objects.assert_whole();
        Ok(())
    }

    async fn get_range(&self, _: &str, _: Range<u64>) -> BucketResult<Bytes> {
        unreachable!("metadata is read whole")
    }

    async fn size(&self, _: &str) -> BucketResult<u64> {
        unreachable!("no request times out")
    }

    async fn begin_upload(&self, _: &str) -> BucketResult<Box<dyn MultipartUpload>> {
        unreachable!("the files are small")
    }

    async fn copy(&self, _: &str, _: &str) -> BucketResult<()> {
        unreachable!("tables copy nothing")
    }
}
