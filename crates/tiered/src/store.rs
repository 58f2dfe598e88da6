//! The object store of a broker, with its limits for memory. All operations retry transient failures, so their callers
//! need not.

use crate::cache::{DownloadCache, Downloads};
use crate::encoding::decode;
use crate::error::{TierError, TierFailure};
use crate::object::{BLOCK_BYTES, SCAN_BUFFER_BYTES, Section, UPLOAD_BUFFER_BYTES};
use crate::permit::StorePermit;
use crate::rate_limit::TransferLimit;
use crate::requests::{MAX_PARALLEL_REQUESTS, Requests, Retries, TimeLimit};
use crate::{backups, buckets};
use bytes::Bytes;
use common::backup_catalog::BackupCatalog;
use common::seam::bucket::{
    self, Bucket, BucketError, BucketResult, ListedObject, ObjectVersion, PutCondition,
};
use common::types::Uuid;
use config::RemoteStorageSettings;
use serde::de::DeserializeOwned;
use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use storage::kafka_uuid;
use storage::sync::Mutex;
use tokio::sync::Semaphore;

/// A larger object that is written under a condition, such as a backup, has no competing writer.
const MAX_CONTESTED_BYTES: usize = 16 << 10;

/// A directory is listed as one page, whose timeout allows for this size.
const LISTING_BYTES: usize = 64 << 20;
const LISTING_PAGE_BYTES: usize = 4 << 20;
/// The share of the upload half that is reserved for scans.
const SCAN_DIVISOR: usize = 6;
/// The downloads after which a missing or corrupt section counts as lost.
const SECTION_DOWNLOADS: usize = 3;

type CatalogSource = Box<dyn Fn() -> Option<Arc<BackupCatalog>> + Send + Sync>;

pub struct RemoteStore {
    pub(crate) bucket: Arc<dyn Bucket>,
    /// The directory of the cluster's objects. Unknown until the metadata has a store id.
    root: OnceLock<String>,
    catalog: OnceLock<CatalogSource>,
    /// One permit, because each compaction needs an offset map.
    pub compactions: Arc<Semaphore>,
    pub(crate) cache: DownloadCache,
    /// A permit for each upload buffer.
    pub(crate) uploads: Semaphore,
    /// A permit for each scan buffer. A task that needs both takes the upload buffer first.
    pub(crate) scans: Arc<Semaphore>,
    /// A permit for each MiB that a restore has downloaded ahead of its writes.
    pub(crate) restored_blocks: Arc<Semaphore>,
    pub(crate) requests: Arc<Requests>,
    lease_requests: Arc<Requests>,
    pub copy_limit: TransferLimit,
    pub fetch_limit: TransferLimit,
    /// A store that refuses deletions still serves all other purposes.
    pub deletion_failure: TierFailure,
    pub(crate) permit: Mutex<StorePermit>,
    is_versioned: Arc<AtomicBool>,
    pub settings: RemoteStorageSettings,
}

impl fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RemoteStore").field(&self.settings.url).finish()
    }
}

impl RemoteStore {
    /// Sends no request, so that an outage does not prevent a start. `None` if no store is configured.
    /// A store below the directory `disposable` is never synced.
    pub fn open(
        settings: &RemoteStorageSettings,
        disposable: Option<&Path>,
    ) -> Result<Option<Arc<RemoteStore>>, TierError> {
        backups::check_key(settings)?;
        let Some(url) = &settings.url else {
            let why = "drave.remote.storage.new.topics.enable requires drave.remote.storage.url";
            return if settings.tiers_new_topics { Err(TierError::Setting(why.into())) } else { Ok(None) };
        };
        let bucket = bucket::simulated().map_or_else(|| buckets::open(url, settings, disposable), Ok)?;
        Ok(Some(RemoteStore::new(bucket, settings.clone())))
    }

    /// A store that a user has named, which is only read. `settings` are those of the broker.
    pub fn open_for_reading(
        url: &str,
        settings: &RemoteStorageSettings,
    ) -> Result<Arc<RemoteStore>, TierError> {
        let bucket = buckets::open_for_user(url, settings)?;
        Ok(RemoteStore::new(bucket, RemoteStorageSettings { url: Some(url.into()), ..settings.clone() }))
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
            catalog: OnceLock::new(),
            compactions: Arc::new(Semaphore::new(1)),
            cache: DownloadCache::new(half),
            uploads: Semaphore::new(uploads.clamp(1, MAX_PARALLEL_REQUESTS / 2)),
            scans: Arc::new(Semaphore::new(scans)),
            restored_blocks: Arc::new(Semaphore::new(restore_window(&settings))),
            requests: Arc::default(),
            lease_requests: Arc::default(),
            copy_limit: TransferLimit::new(settings.copy_bytes_per_second),
            fetch_limit: TransferLimit::new(settings.fetch_bytes_per_second),
            deletion_failure: TierFailure::default(),
            permit: Mutex::default(),
            is_versioned: Arc::default(),
            settings,
        }
    }

    /// Applies the dynamic settings, also to running transfers.
    pub fn set_rates(&self, settings: &RemoteStorageSettings) {
        self.copy_limit.set_rate(settings.copy_bytes_per_second);
        self.fetch_limit.set_rate(settings.fetch_bytes_per_second);
    }

    /// Only the first call has an effect.
    pub fn set_id(&self, id: Uuid) {
        self.root.get_or_init(|| kafka_uuid::encode(id));
    }

    /// The result of `source` must be at least as recent as the roles of the replicas. Only the first call counts.
    pub fn set_catalog(&self, source: impl Fn() -> Option<Arc<BackupCatalog>> + Send + Sync + 'static) {
        let _ = self.catalog.set(Box::new(source));
    }

    /// `None` while the store may have backups that the metadata lacks.
    pub(crate) fn catalog(&self) -> Option<Arc<BackupCatalog>> {
        self.catalog.get().map_or_else(|| Some(Arc::default()), |source| source())
    }

    pub fn is_backup_running(&self, number: u64) -> bool {
        self.running_backup() == Some(number)
    }

    pub fn running_backup(&self) -> Option<u64> {
        Some(self.catalog()?.running?.number)
    }

    /// The objects of another cluster with the same URL. They are only read.
    pub fn of_cluster(&self, id: Uuid) -> Arc<RemoteStore> {
        let other = RemoteStore::with_own_buffers(self.bucket.clone(), self.settings.clone());
        other.set_id(id);
        Arc::new(RemoteStore { scans: self.scans.clone(), requests: self.requests.clone(), ..other })
    }

    /// The same objects, for requests that must not queue behind transfers.
    pub(crate) fn with_own_queue(&self) -> RemoteStore {
        RemoteStore {
            root: self.root.clone(),
            requests: self.lease_requests.clone(),
            is_versioned: self.is_versioned.clone(),
            ..RemoteStore::with_own_buffers(self.bucket.clone(), self.settings.clone())
        }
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

    /// The latest error, if all attempts have been failing for some seconds. Their retries may go on for longer.
    pub fn outage(&self) -> Option<TierError> {
        self.requests.outage()
    }

    /// Like [`RemoteStore::outage`], but also for the requests of the lease, which even an idle broker sends.
    pub fn any_outage(&self) -> Option<TierError> {
        self.outage().or_else(|| self.lease_requests.outage())
    }

    /// The number of requests that may run at once. It falls while the store throttles.
    pub fn request_limit(&self) -> usize {
        self.requests.parallel_limit()
    }

    /// Runs an idempotent request.
    pub(crate) async fn call<T, F: Future<Output = BucketResult<T>>>(
        &self,
        limit: TimeLimit,
        request: impl Fn() -> F,
    ) -> Result<T, TierError> {
        let mut retries = Retries::default();
        loop {
            match self.requests.attempt(limit, request()).await {
                Ok(response) => return Ok(response),
                Err(error) => retries.after(error).await?,
            }
        }
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Option<(Bytes, ObjectVersion)>, TierError> {
        let found = if_found(self.get_at(&self.path(name)?).await)?;
        if found
            .as_ref()
            .and_then(|(_, version)| version.generation.as_deref())
            .is_some_and(|id| id != "null")
        {
            self.is_versioned.store(true, Ordering::Relaxed);
        }
        Ok(found)
    }

    /// Whether the bucket has been seen to keep noncurrent versions. GCS numbers the objects of any bucket.
    pub fn is_versioned(&self) -> bool {
        let has_versions = |url: &String| url.starts_with("s3:") || url.starts_with("az:");
        self.is_versioned.load(Ordering::Relaxed) && self.settings.url.as_ref().is_some_and(has_versions)
    }

    /// `path` is a name in the bucket, as for all methods that end in `_at`.
    pub(crate) async fn get_at(&self, path: &str) -> Result<(Bytes, ObjectVersion), TierError> {
        let mut retries = Retries::default();
        loop {
            match self.requests.attempt(TimeLimit::Silence(0), self.bucket.get(path)).await {
                Ok(found) => return Ok(found),
                Err(TierError::Timeout(_)) => break,
                Err(TierError::Bucket(BucketError::TooLarge(_))) => {
                    return Err(TierError::Corrupt(format!("{path}, which exceeds the limit of 1 GiB,")));
                }
                Err(error) => retries.after(error).await?,
            }
        }
        // A directory store is silent for longer than the shortest timeout only if the object is large.
        let size = self.call(TimeLimit::Total(0), || self.bucket.size(path)).await?;
        self.call(TimeLimit::Silence(size as usize), || self.bucket.get(path)).await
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
        let path = self.path(name)?;
        for _ in 1..SECTION_DOWNLOADS {
            match self.get_sections_at(&path, sections).await {
                Err(error) if error.is_lost_object() => {}
                outcome => return outcome,
            }
        }
        self.get_sections_at(&path, sections).await
    }

    async fn get_sections_at(&self, path: &str, sections: &[Section]) -> Result<Bytes, TierError> {
        let (at, len) = Section::span(sections);
        let bytes = self
            .call(TimeLimit::Silence(len as usize), || {
                self.bucket.get_range(path, at..at.saturating_add(len.into()))
            })
            .await?;
        let rest = sections.iter().try_fold(&bytes[..], |rest, section| {
            let (part, rest) = rest.split_at_checked(section.len as usize)?;
            (crc32c::crc32c(part) == section.crc).then_some(rest)
        });
        if rest == Some(&[]) { Ok(bytes) } else { Err(TierError::Corrupt(path.into())) }
    }

    /// Writers that compete under a condition must write different bytes, by which a retry recognises its success.
    pub(crate) async fn put(
        &self,
        name: &str,
        bytes: Bytes,
        condition: PutCondition,
    ) -> Result<(), TierError> {
        self.put_at(&self.path(name)?, bytes, condition).await
    }

    pub(crate) async fn put_at(
        &self,
        path: &str,
        bytes: Bytes,
        condition: PutCondition,
    ) -> Result<(), TierError> {
        let (mut retries, has_lease) = (Retries::default(), self.check_writable().is_ok());
        // Leases and heads are small, and written under a condition.
        let is_transfer = condition == PutCondition::Always || bytes.len() > MAX_CONTESTED_BYTES;
        let limit = if is_transfer { TimeLimit::Silence(bytes.len()) } else { TimeLimit::Total(bytes.len()) };
        loop {
            let write =
                self.unless_expired(has_lease, self.bucket.put(path, bytes.clone(), condition.clone()));
            let Err(mut error) = self.requests.attempt_write(path, limit, write).await else {
                return Ok(());
            };
            if condition != PutCondition::Always
                && matches!(error, TierError::Bucket(BucketError::Conflict(_)))
            {
                let (stored, version) = if_found(self.get_at(path).await)?.unzip();
                if retries.has_failed() && stored.as_ref() == Some(&bytes) {
                    return Ok(());
                }
                // S3 also reports a conflict with a concurrent write that has failed itself.
                if condition.is_met_by(version.as_ref()) {
                    error = BucketError::Unavailable(error.to_string()).into();
                }
            }
            retries.after(error).await?;
        }
    }

    /// Copies an object of about so many bytes. `from` is a name in the bucket, and `to` one of this cluster.
    pub(crate) async fn copy(&self, from: &str, to: &str, bytes: u64) -> Result<(), TierError> {
        let to = self.path(to)?;
        self.call(TimeLimit::Total(bytes as usize), || self.bucket.copy(from, &to)).await
    }

    pub(crate) async fn list(&self, prefix: &str) -> Result<Vec<String>, TierError> {
        Ok(self.list_objects(prefix).await?.into_iter().map(|object| object.name).collect())
    }

    pub(crate) async fn list_objects(&self, prefix: &str) -> Result<Vec<ListedObject>, TierError> {
        let objects = self.list_at(&self.path(prefix)?).await?;
        let relative = |object: ListedObject| {
            Some(ListedObject { name: object.name.split_once('/')?.1.to_owned(), ..object })
        };
        Ok(objects.into_iter().filter_map(relative).collect())
    }

    pub(crate) async fn list_at(&self, path: &str) -> Result<Vec<ListedObject>, TierError> {
        let is_directory = self.settings.url.as_ref().is_some_and(|url| url.starts_with("file:"));
        let bytes = if is_directory { LISTING_BYTES } else { LISTING_PAGE_BYTES };
        let (mut objects, mut next) = (vec![], None::<String>);
        loop {
            let page = self.call(TimeLimit::Silence(bytes), || self.bucket.list(path, next.clone())).await?;
            objects.extend(page.objects);
            match page.next {
                None => return Ok(objects),
                token if token == next => {
                    return Err(
                        BucketError::Failed("the object store repeats a page of a listing".into()).into()
                    );
                }
                token => next = token,
            }
        }
    }
}

/// The blocks that a restore requests at once. It leaves half of the downloads' memory and of the requests to others.
pub(crate) fn restore_window(settings: &RemoteStorageSettings) -> usize {
    (settings.buffer_bytes / 4 / BLOCK_BYTES).clamp(1, MAX_PARALLEL_REQUESTS / 2)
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
