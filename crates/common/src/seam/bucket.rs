//! The interface to an object store. Names are relative to its URL.
//!
//! Each call makes one attempt, without a timeout. A write that failed or was cancelled may still take effect, at any
//! later time.

use crate::types::Wall;
use async_trait::async_trait;
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BucketError {
    #[error("the object {0} does not exist")]
    NotFound(String),
    #[error("another writer has changed the object {0}")]
    Conflict(String),
    #[error("the object {0} is archived")]
    Archived(String),
    #[error("the object {0} exceeds the limit of 1 GiB")]
    TooLarge(String),
    /// The store asks for fewer requests: 429 or 503.
    #[error("{0}")]
    Throttled(String),
    /// Another attempt may succeed, as after a lost connection.
    #[error("{0}")]
    Unavailable(String),
    /// Another attempt would fail too, as without a permission.
    #[error("{0}")]
    Failed(String),
}

pub type BucketResult<T> = Result<T, BucketError>;

/// The limit of [`Bucket::get`], which reads manifests and other metadata into memory.
pub const MAX_WHOLE_OBJECT_BYTES: u64 = 1 << 30;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedObject {
    pub name: String,
    pub size: u64,
    /// By the clock of the store.
    pub modified: Wall,
}

#[derive(Debug)]
pub struct ListingPage {
    pub objects: Vec<ListedObject>,
    /// The token of the next page, unless this is the last one.
    pub next: Option<String>,
}

/// Identifies one content of an object. GCS compares generations, and other stores ETags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectVersion {
    pub e_tag: Option<String>,
    pub generation: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PutCondition {
    Always,
    IfAbsent,
    IfUnchanged(ObjectVersion),
}

impl PutCondition {
    pub fn is_met_by(&self, current: Option<&ObjectVersion>) -> bool {
        match self {
            PutCondition::Always => true,
            PutCondition::IfAbsent => current.is_none(),
            PutCondition::IfUnchanged(expected) => current == Some(expected),
        }
    }
}

#[async_trait]
pub trait Bucket: Send + Sync {
    async fn get(&self, name: &str) -> BucketResult<(Bytes, ObjectVersion)>;
    async fn get_range(&self, name: &str, range: Range<u64>) -> BucketResult<Bytes>;
    async fn size(&self, name: &str) -> BucketResult<u64>;
    async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()>;
    async fn begin_upload(&self, name: &str) -> BucketResult<Box<dyn MultipartUpload>>;
    /// The objects whose names begin with `prefix` and a slash, in any order. The first `page` is `None`.
    async fn list(&self, prefix: &str, page: Option<String>) -> BucketResult<ListingPage>;
    /// Copies an object that never changes to a new name, within the store. Returns when the copy is complete.
    async fn copy(&self, from: &str, to: &str) -> BucketResult<()>;
    async fn delete(&self, name: &str) -> BucketResult<()>;

    /// Removes a prefix that has no objects left. Only a file system has anything to do.
    async fn remove_empty_directory(&self, _name: &str) -> BucketResult<()> {
        Ok(())
    }
}

/// An object that becomes visible when it is complete. All parts but the last must have the same size.
#[async_trait]
pub trait MultipartUpload: Send {
    /// After a failed or cancelled call, the next one must repeat the part.
    async fn put_part(&mut self, bytes: Bytes) -> BucketResult<()>;
    async fn complete(&mut self) -> BucketResult<()>;
    async fn abort(&mut self) -> BucketResult<()>;
}

/// Counts the bytes that a request has sent and received, so that its caller can tell a slow transfer from silence.
#[derive(Clone, Debug, Default)]
pub struct TransferMeter(Arc<AtomicU64>);

tokio::task_local! {
    static METER: TransferMeter;
}

impl TransferMeter {
    /// The meter of the request that the current task is making.
    pub fn current() -> Option<TransferMeter> {
        METER.try_with(Clone::clone).ok()
    }

    pub async fn measure<T>(&self, request: impl Future<Output = T>) -> T {
        METER.scope(self.clone(), request).await
    }

    pub fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The bytes since the last call.
    pub fn take(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed)
    }
}

/// The bucket that replaces the configured one in a simulation.
pub fn simulated() -> Option<Arc<dyn Bucket>> {
    #[cfg(feature = "simulation")]
    return super::simulation::host().map(|host| host.bucket());
    #[cfg(not(feature = "simulation"))]
    None
}
