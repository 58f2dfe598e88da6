//! The directory of one Iceberg table. The package `table` decides what it contains.

use crate::deletion::ObjectDeletion;
use crate::error::TierError;
use crate::requests::TimeLimit;
use crate::store::{RemoteStore, if_found};
use bytes::Bytes;
use common::seam::bucket::{ListedObject, MultipartUpload, ObjectVersion, PutCondition};
use common::types::Uuid;
use std::sync::Arc;
use storage::kafka_uuid;

pub(crate) const TABLES: &str = "tables";
/// S3 requires 5 MiB of all parts but the last.
const PART_BYTES: usize = 8 << 20;

/// Names are relative to the table's directory. Changes need the cluster's lease.
#[derive(Clone)]
pub struct TableFiles {
    store: Arc<RemoteStore>,
    directory: String,
}

/// A file that is written in pieces, and exists once it is finished.
pub struct TableUpload {
    store: Arc<RemoteStore>,
    path: String,
    unsent: Vec<u8>,
    size: u64,
    multipart: Option<Box<dyn MultipartUpload>>,
}

impl TableFiles {
    pub fn new(store: &Arc<RemoteStore>, topic: &str, table: Uuid) -> TableFiles {
        TableFiles { store: store.clone(), directory: format!("{TABLES}/{}", TableFiles::name(topic, table)) }
    }

    /// The name of the directory, which no other table has.
    pub fn name(topic: &str, table: Uuid) -> String {
        // A file system allows 255 bytes.
        format!("{topic:.200}-{}", kafka_uuid::encode(table))
    }

    /// The URI of the directory for the table's readers.
    pub fn location(&self) -> String {
        format!("{}/{}", crate::buckets::reader_url(&self.store.settings), self.directory)
    }

    fn path(&self, name: &str) -> String {
        format!("{}/{name}", self.directory)
    }

    pub async fn get(&self, name: &str) -> Result<Option<(Bytes, ObjectVersion)>, TierError> {
        if_found(self.store.get_at(&self.path(name)).await)
    }

    pub async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> Result<(), TierError> {
        self.store.check_writable()?;
        self.store.put_at(&self.path(name), bytes, condition).await
    }

    pub fn upload(&self, name: &str) -> TableUpload {
        TableUpload {
            store: self.store.clone(),
            path: self.path(name),
            unsent: vec![],
            size: 0,
            multipart: None,
        }
    }

    pub async fn list(&self) -> Result<Vec<ListedObject>, TierError> {
        let relative = |object: ListedObject| {
            let name = object.name.strip_prefix(&self.directory)?.strip_prefix('/')?.to_owned();
            Some(ListedObject { name, ..object })
        };
        Ok(self.store.list_at(&self.directory).await?.into_iter().filter_map(relative).collect())
    }

    pub async fn delete(&self, reason: ObjectDeletion, name: &str) -> Result<(), TierError> {
        let path = self.path(name);
        self.store.delete_at(reason, &path, &path).await
    }

    /// Call this after all files are deleted.
    pub async fn remove_directory(&self) -> Result<(), TierError> {
        let remove = || self.store.bucket.remove_empty_directory(&self.directory);
        if_found(self.store.call(TimeLimit::Total(0), remove).await).map(drop)
    }
}

impl TableUpload {
    pub async fn write(&mut self, bytes: Vec<u8>) -> Result<(), TierError> {
        let store = &self.store;
        store.check_writable()?;
        self.size += bytes.len() as u64;
        self.unsent.extend(bytes);
        while self.unsent.len() > PART_BYTES {
            let multipart = match &mut self.multipart {
                Some(multipart) => multipart,
                none => none
                    .insert(store.call(TimeLimit::Total(0), || store.bucket.begin_upload(&self.path)).await?),
            };
            let rest = self.unsent.split_off(PART_BYTES);
            store.put_part(multipart.as_mut(), std::mem::replace(&mut self.unsent, rest).into()).await?;
        }
        Ok(())
    }

    /// Returns once the store has shown that it has the whole file.
    pub async fn finish(&mut self) -> Result<(), TierError> {
        let (store, rest) = (&self.store, Bytes::from(std::mem::take(&mut self.unsent)));
        store.check_writable()?;
        let Some(multipart) = &mut self.multipart else {
            return store.put_at(&self.path, rest, PutCondition::Always).await;
        };
        store.put_part(multipart.as_mut(), rest).await?;
        store.complete_upload(multipart.as_mut()).await?;
        if store.call(TimeLimit::Total(0), || store.bucket.size(&self.path)).await? != self.size {
            return Err(TierError::Corrupt(self.path.clone()));
        }
        Ok(())
    }

    /// Frees the parts of a file that is not finished.
    pub async fn abort(self) {
        if let Some(mut multipart) = self.multipart {
            // The caller reports the error that has caused this.
            let _ = self.store.requests.attempt(TimeLimit::Total(0), multipart.abort()).await;
        }
    }
}
