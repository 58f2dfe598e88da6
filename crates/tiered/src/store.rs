//! The object store of a broker, with timeouts, retries of reads, and limits for memory and parallel requests.

use crate::cache::{DownloadCache, Downloads};
use crate::encoding::decode;
use crate::error::TierError;
use crate::object::{SCAN_BUFFER_BYTES, Section, UPLOAD_BUFFER_BYTES};
use crate::{backups, buckets};
use bytes::Bytes;
use common::seam::bucket::{self, Bucket, BucketError, BucketResult, ObjectVersion, PutCondition};
use common::types::Uuid;
use config::RemoteStorageSettings;
use serde::de::DeserializeOwned;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::kafka_uuid;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

const BASE_TIMEOUT: Duration = Duration::from_secs(15);
/// A slower transfer counts as hanging.
const MIN_BYTES_PER_SECOND: usize = 128 << 10;
/// The timeout of a listing allows for this size.
const LISTING_BYTES: usize = 64 << 20;
/// The share of the upload half that is reserved for scans.
const SCAN_DIVISOR: usize = 6;
const MAX_PARALLEL_REQUESTS: usize = 64;
/// MinIO, for one, resets the connection after a failed condition.
const RETRY_DELAYS: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(200)];

pub struct RemoteStore {
    pub(crate) bucket: Arc<dyn Bucket>,
    /// The directory of the cluster's objects. Unknown until the metadata has a store id.
    root: OnceLock<String>,
    /// One permit, because each compaction needs an offset map.
    pub compactions: Arc<Semaphore>,
    pub(crate) cache: DownloadCache,
    /// A permit for each upload buffer.
    pub(crate) uploads: Semaphore,
    /// A permit for each scan buffer. A task that needs both takes the upload buffer first.
    pub(crate) scans: Arc<Semaphore>,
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
        backups::check_key(settings)?;
        let Some(url) = &settings.url else {
            let why = "drave.remote.storage.new.topics.enable requires drave.remote.storage.url";
            return if settings.tiers_new_topics { Err(TierError::Setting(why.into())) } else { Ok(None) };
        };
        let bucket = bucket::simulated().map_or_else(|| buckets::open(url, settings), Ok)?;
        Ok(Some(RemoteStore::new(bucket, settings.clone())))
    }

    pub fn new(bucket: Arc<dyn Bucket>, settings: RemoteStorageSettings) -> Arc<RemoteStore> {
        Arc::new(RemoteStore::with_own_buffers(bucket, settings))
    }

    fn with_own_buffers(bucket: Arc<dyn Bucket>, settings: RemoteStorageSettings) -> RemoteStore {
        let half = settings.buffer_bytes / 2;
        let scans = (half / SCAN_DIVISOR / SCAN_BUFFER_BYTES).max(1);
        let uploads = half.saturating_sub(scans * SCAN_BUFFER_BYTES) / UPLOAD_BUFFER_BYTES;
        RemoteStore {
            bucket,
            root: OnceLock::new(),
            compactions: Arc::new(Semaphore::new(1)),
            cache: DownloadCache::new(half),
            uploads: Semaphore::new(uploads.clamp(1, MAX_PARALLEL_REQUESTS / 2)),
            scans: Arc::new(Semaphore::new(scans)),
            requests: Semaphore::new(MAX_PARALLEL_REQUESTS),
            is_writable: AtomicBool::new(false),
            settings,
        }
    }

    /// Only the first call has an effect.
    pub fn set_id(&self, id: Uuid) {
        self.root.get_or_init(|| kafka_uuid::encode(id));
    }

    /// The objects of another cluster with the same URL. They are only read.
    pub fn of_cluster(&self, id: Uuid) -> Arc<RemoteStore> {
        let other = RemoteStore::with_own_buffers(self.bucket.clone(), self.settings.clone());
        other.set_id(id);
        Arc::new(RemoteStore { scans: self.scans.clone(), ..other })
    }

    pub(crate) fn root(&self) -> Result<&str, TierError> {
        self.root.get().map(String::as_str).ok_or(TierError::Unchecked)
    }

    /// The name in the bucket of one of this cluster's objects.
    pub(crate) fn path(&self, name: &str) -> Result<String, TierError> {
        Ok(format!("{}/{name}", self.root()?))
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
        with_retries(|| async { if_found(self.call(0, self.bucket.get(&self.path(name)?)).await) }).await
    }

    pub(crate) async fn get_decoded<T: DeserializeOwned>(
        &self,
        name: &str,
    ) -> Result<Option<(T, ObjectVersion)>, TierError> {
        let Some((bytes, version)) = self.get(name).await? else { return Ok(None) };
        Ok(Some((decode(&bytes).ok_or(TierError::Corrupt(self.path(name)?))?, version)))
    }

    /// Downloads adjacent sections with one request, and verifies each.
    pub(crate) async fn get_sections(&self, name: &str, sections: &[Section]) -> Result<Bytes, TierError> {
        let (name, (at, len)) = (&self.path(name)?, Section::span(sections));
        with_retries(|| async {
            let bytes = self
                .call(len as usize, self.bucket.get_range(name, at..at.saturating_add(len.into())))
                .await?;
            let rest = sections.iter().try_fold(&bytes[..], |rest, section| {
                let (part, rest) = rest.split_at_checked(section.len as usize)?;
                (crc32c::crc32c(part) == section.crc).then_some(rest)
            });
            if rest == Some(&[]) { Ok(bytes) } else { Err(TierError::Corrupt(name.into())) }
        })
        .await
    }

    pub(crate) async fn put(
        &self,
        name: &str,
        bytes: Bytes,
        condition: PutCondition,
    ) -> Result<(), TierError> {
        self.call(bytes.len(), self.bucket.put(&self.path(name)?, bytes, condition)).await
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>, TierError> {
        let names = self.call(LISTING_BYTES, self.bucket.list(&self.path(prefix)?)).await?;
        Ok(names.iter().filter_map(|name| Some(name.split_once('/')?.1.to_owned())).collect())
    }
}

pub(crate) fn random() -> u64 {
    let (high, low) = Uuid::new_v4().as_u64_pair();
    high ^ low
}

pub(crate) fn if_found<T>(result: Result<T, TierError>) -> Result<Option<T>, TierError> {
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
