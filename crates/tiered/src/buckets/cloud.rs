//! S3, GCS and Azure, through `object_store`.

use super::connector::CopyPending;
use async_trait::async_trait;
use bytes::Bytes;
use common::seam::bucket::{
    Bucket, BucketError, BucketResult, ListedObject, ListingPage, MAX_WHOLE_OBJECT_BYTES, MultipartUpload,
    ObjectVersion, PutCondition,
};
use common::types::Wall;
use object_store::client::{HttpError, HttpErrorKind};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, RetryError, UpdateVersion};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;

const COPY_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The codes of transient errors that S3 sends with the status 200 or 400.
const TRANSIENT_CODES: [&str; 5] =
    ["InternalError", "ServiceUnavailable", "RequestTimeout", "ExpiredToken", "TokenRefreshRequired"];

/// The codes with which S3 and MinIO refuse a write without a checksum, if the bucket has Object Lock.
const CHECKSUM_CODES: [&str; 2] = ["InvalidRequest", "MissingContentMD5"];
/// The codes of S3 and Azure for a read of an archived object.
const ARCHIVE_CODES: [&str; 2] = ["InvalidObjectState", "BlobArchived"];

pub(super) trait CloudStore: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> CloudStore for T {}

/// Some S3-compatible servers reject checksums, so writes carry them only once the bucket has demanded one.
pub(super) struct ChecksumFallback {
    pub store: Arc<dyn CloudStore>,
    pub is_needed: AtomicBool,
}

pub(super) struct CloudBucket {
    pub store: Arc<dyn CloudStore>,
    pub with_checksums: Option<Arc<ChecksumFallback>>,
    pub prefix: Path,
    /// Azure may respond before a copy is complete.
    pub copies_asynchronously: bool,
}

/// Numbers the parts itself, so that a repeated part replaces its failed attempt.
struct CloudUpload {
    store: Arc<dyn CloudStore>,
    with_checksums: Option<Arc<ChecksumFallback>>,
    path: Path,
    id: String,
    parts: Vec<PartId>,
}

impl ChecksumFallback {
    /// Returns whether the error asks for checksums.
    fn learn(&self, error: &BucketError) -> bool {
        let asks =
            matches!(error, BucketError::Failed(why) if CHECKSUM_CODES.iter().any(|code| why.contains(code)));
        self.is_needed.fetch_or(asks, Ordering::Relaxed);
        asks
    }
}

impl CloudBucket {
    fn writer(&self) -> &Arc<dyn CloudStore> {
        let needed = self.with_checksums.as_ref().filter(|it| it.is_needed.load(Ordering::Relaxed));
        needed.map_or(&self.store, |it| &it.store)
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(name.split('/').map(Into::into)).collect()
    }
}

#[async_trait]
impl Bucket for CloudBucket {
    async fn get(&self, name: &str) -> BucketResult<(Bytes, ObjectVersion)> {
        let found = self.store.get(&self.path(name)).await.map_err(|error| convert_for_read(error, name))?;
        if found.meta.size > MAX_WHOLE_OBJECT_BYTES {
            return Err(BucketError::TooLarge(name.into()));
        }
        let version =
            ObjectVersion { e_tag: found.meta.e_tag.clone(), generation: found.meta.version.clone() };
        Ok((found.bytes().await.map_err(convert)?, version))
    }

    async fn get_range(&self, name: &str, range: Range<u64>) -> BucketResult<Bytes> {
        self.store.get_range(&self.path(name), range).await.map_err(|error| convert_for_read(error, name))
    }

    async fn size(&self, name: &str) -> BucketResult<u64> {
        Ok(self.store.head(&self.path(name)).await.map_err(convert)?.size)
    }

    async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()> {
        let mode = match condition {
            PutCondition::Always => PutMode::Overwrite,
            PutCondition::IfAbsent => PutMode::Create,
            PutCondition::IfUnchanged(ObjectVersion { e_tag, generation }) => {
                PutMode::Update(UpdateVersion { e_tag, version: generation })
            }
        };
        let path = self.path(name);
        let put = async || {
            let written = self.writer().put_opts(&path, bytes.clone().into(), mode.clone().into()).await;
            written.map(drop).map_err(convert_for_bucket)
        };
        match put().await {
            Err(error) if self.with_checksums.as_ref().is_some_and(|it| it.learn(&error)) => put().await,
            outcome => outcome,
        }
    }

    async fn begin_upload(&self, name: &str) -> BucketResult<Box<dyn MultipartUpload>> {
        let (path, store, with_checksums) =
            (self.path(name), self.writer().clone(), self.with_checksums.clone());
        let id = store.create_multipart(&path).await.map_err(convert)?;
        Ok(Box::new(CloudUpload { store, with_checksums, path, id, parts: vec![] }))
    }

    async fn list(&self, prefix: &str, page: Option<String>) -> BucketResult<ListingPage> {
        let relative = |found: ObjectMeta| {
            let name: Path = found.location.prefix_match(&self.prefix).into_iter().flatten().collect();
            let modified = Wall::from_unix_ms(found.last_modified.timestamp_millis());
            ListedObject { name: name.into(), size: found.size, modified }
        };
        let prefix = format!("{}/", self.path(prefix));
        let options = PaginatedListOptions { page_token: page, ..PaginatedListOptions::default() };
        let found = self.store.list_paginated(Some(&prefix), options).await.map_err(convert_for_bucket)?;
        // Azure ends with an empty token.
        let next = found.page_token.filter(|token| !token.is_empty());
        Ok(ListingPage { objects: found.result.objects.into_iter().map(relative).collect(), next })
    }

    async fn copy(&self, from: &str, to: &str) -> BucketResult<()> {
        let to = self.path(to);
        match self.store.copy(&self.path(from), &to).await {
            // A conflict means that the copy of an earlier attempt is still running.
            Ok(()) | Err(Error::AlreadyExists { .. }) if self.copies_asynchronously => {}
            outcome => return outcome.map_err(convert),
        }
        while let Err(error) = self.store.head(&to).await {
            if source::<CopyPending>(&error).is_none() {
                return Err(convert(error));
            }
            sleep(COPY_POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn delete(&self, name: &str) -> BucketResult<()> {
        self.store.delete(&self.path(name)).await.map_err(convert)
    }
}

#[async_trait]
impl MultipartUpload for CloudUpload {
    async fn put_part(&mut self, bytes: Bytes) -> BucketResult<()> {
        let part = self.store.put_part(&self.path, &self.id, self.parts.len(), bytes.into()).await;
        let learn = |error: &BucketError| _ = self.with_checksums.as_ref().map(|it| it.learn(error));
        self.parts.push(part.map_err(convert).inspect_err(learn)?);
        Ok(())
    }

    async fn complete(&mut self) -> BucketResult<()> {
        self.store
            .complete_multipart(&self.path, &self.id, self.parts.clone())
            .await
            .map(drop)
            .map_err(convert)
    }

    async fn abort(&mut self) -> BucketResult<()> {
        self.store.abort_multipart(&self.path, &self.id).await.map_err(convert)
    }
}

/// For requests that need no existing object.
fn convert_for_bucket(error: Error) -> BucketError {
    match error {
        Error::NotFound { .. } => BucketError::Failed("the bucket does not exist".into()),
        error => convert(error),
    }
}

fn convert_for_read(error: Error, name: &str) -> BucketError {
    let why = cause(&error);
    if ARCHIVE_CODES.iter().any(|code| why.contains(code)) {
        BucketError::Archived(name.into())
    } else {
        convert(error)
    }
}

fn convert(error: Error) -> BucketError {
    match error {
        Error::NotFound { path, .. } => BucketError::NotFound(path),
        Error::AlreadyExists { path, .. } | Error::Precondition { path, .. } => BucketError::Conflict(path),
        error => classify(&error),
    }
}

/// Also covers the requests for credentials.
fn classify(error: &Error) -> BucketError {
    let why = cause(error);
    let is_transient = TRANSIENT_CODES.iter().any(|code| why.contains(*code))
        || source::<HttpError>(error).is_some_and(|error| error.kind() != HttpErrorKind::InvalidRequest);
    match source::<RetryError>(error).and_then(RetryError::status).map(|status| status.as_u16()) {
        Some(429 | 503) => BucketError::Throttled(why),
        _ if why.contains("SlowDown") => BucketError::Throttled(why),
        Some(401 | 408 | 500 | 502 | 504..) => BucketError::Unavailable(why),
        _ if is_transient => BucketError::Unavailable(why),
        _ => BucketError::Failed(why),
    }
}

fn source<'a, T: std::error::Error + 'static>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a T> {
    error.downcast_ref::<T>().or_else(|| source::<T>(error.source()?))
}

/// The innermost error, without the URL and most of the response. Both can contain credentials.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let text = std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string();
    let Some((status, body)) = text.split_once('<') else { return text };
    let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next());
    format!("{status}{}", code.unwrap_or_default())
}
