//! The object store of a broker, with timeouts, retries of reads, and limits for memory and parallel requests.

use crate::buckets;
use crate::cache::{DownloadCache, Downloads};
use crate::error::TierError;
use crate::object::{Section, UPLOAD_BUFFER_BYTES};
use bytes::Bytes;
use common::config::RemoteStorageSettings;
use common::seam::bucket::{self, Bucket, BucketError, BucketResult, ObjectVersion, PutCondition};
use common::types::Uuid;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const BASE_TIMEOUT: Duration = Duration::from_secs(15);
/// A slower transfer counts as hanging.
const MIN_BYTES_PER_SECOND: usize = 128 << 10;
/// The timeout of a listing allows for this size.
const LISTING_BYTES: usize = 64 << 20;
const MAX_PARALLEL_REQUESTS: usize = 64;
/// MinIO, for one, resets the connection after a failed condition.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(200)];

pub struct RemoteStore {
    pub(crate) bucket: Arc<dyn Bucket>,
    pub(crate) cache: DownloadCache,
    /// A permit for each upload buffer.
    pub(crate) uploads: Semaphore,
    requests: Semaphore,
    /// The last [check](RemoteStore::check) has passed. Otherwise the objects of partitions are only read.
    pub(crate) is_writable: AtomicBool,
    pub settings: RemoteStorageSettings,
}

impl fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteStore").field(&self.settings.url).finish()
    }
}

impl RemoteStore {
    /// Sends no request, so that an outage does not prevent a start. `None` if no store is configured.
    pub fn open(settings: &RemoteStorageSettings) -> Result<Option<Arc<RemoteStore>>, TierError> {
        let Some(url) = &settings.url else { return Ok(None) };
        let bucket = bucket::simulated().map_or_else(|| buckets::open(url, settings), Ok)?;
        Ok(Some(RemoteStore::new(bucket, settings.clone())))
    }

    pub fn new(bucket: Arc<dyn Bucket>, settings: RemoteStorageSettings) -> Arc<RemoteStore> {
        let half = settings.buffer_bytes / 2;
        Arc::new(RemoteStore {
            bucket,
            cache: DownloadCache::new(half),
            uploads: Semaphore::new((half / UPLOAD_BUFFER_BYTES).clamp(1, MAX_PARALLEL_REQUESTS / 2)),
            requests: Semaphore::new(MAX_PARALLEL_REQUESTS),
            is_writable: AtomicBool::new(false),
            settings,
        })
    }

    /// Carries out the downloads that reads request. Never returns.
    pub async fn run_downloads(&self) {
        self.cache.run().await;
    }

    /// Must be called before the read whose download is awaited.
    pub fn downloads(&self) -> Downloads {
        self.cache.subscribe()
    }

    /// Runs a request that transfers about so many bytes.
    pub(crate) async fn call<T>(
        &self,
        bytes: usize,
        request: impl Future<Output = BucketResult<T>>,
    ) -> Result<T, TierError> {
        let _permit = self.requests.acquire().await;
        let limit = BASE_TIMEOUT + Duration::from_secs((bytes / MIN_BYTES_PER_SECOND) as u64);
        Ok(timeout(limit, request).await.map_err(|_| TierError::Timeout(limit))??)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Option<(Bytes, ObjectVersion)>, TierError> {
        with_retries(|| async { if_found(self.call(0, self.bucket.get(name)).await) }).await
    }

    pub(crate) async fn get_section(
        &self,
        name: &str,
        Section { at, len, crc }: Section,
    ) -> Result<Bytes, TierError> {
        with_retries(|| async {
            let bytes = self
                .call(len as usize, self.bucket.get_range(name, at..at.saturating_add(len.into())))
                .await?;
            let is_intact = bytes.len() == len as usize && crc32c::crc32c(&bytes) == crc;
            if is_intact { Ok(bytes) } else { Err(TierError::Corrupt(name.into())) }
        })
        .await
    }

    pub(crate) async fn put(
        &self,
        name: &str,
        bytes: Bytes,
        condition: PutCondition,
    ) -> Result<(), TierError> {
        self.call(bytes.len(), self.bucket.put(name, bytes, condition)).await
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>, TierError> {
        self.call(LISTING_BYTES, self.bucket.list(prefix)).await
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), TierError> {
        if_found(self.call(0, self.bucket.delete(name)).await).map(drop)
    }
}

pub(crate) fn random() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}

fn if_found<T>(result: Result<T, TierError>) -> Result<Option<T>, TierError> {
    match result {
        Err(TierError::Bucket(BucketError::NotFound(_))) => Ok(None),
        result => result.map(Some),
    }
}

pub(crate) async fn with_retries<T, F: Future<Output = Result<T, TierError>>>(
    attempt: impl Fn() -> F,
) -> Result<T, TierError> {
    for delay in RETRY_DELAYS {
        if let done @ (Ok(_) | Err(TierError::Timeout(_))) = attempt().await {
            return done;
        }
        sleep(delay).await;
    }
    attempt().await
}
