//! S3, GCS and Azure, through `object_store`.

use async_trait::async_trait;
use bytes::Bytes;
use common::seam::bucket::{Bucket, BucketError, BucketResult, MultipartUpload, ObjectVersion, PutCondition};
use futures_util::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};
use std::ops::Range;

pub(super) struct CloudBucket {
    pub store: Box<dyn ObjectStore>,
    pub prefix: Path,
}

struct CloudUpload(Box<dyn object_store::MultipartUpload>);

impl CloudBucket {
    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain(name.split('/').map(Into::into)).collect()
    }
}

#[async_trait]
impl Bucket for CloudBucket {
    async fn get(&self, name: &str) -> BucketResult<(Bytes, ObjectVersion)> {
        let found = self.store.get(&self.path(name)).await.map_err(convert)?;
        let version =
            ObjectVersion { e_tag: found.meta.e_tag.clone(), generation: found.meta.version.clone() };
        Ok((found.bytes().await.map_err(convert)?, version))
    }

    async fn get_range(&self, name: &str, range: Range<u64>) -> BucketResult<Bytes> {
        self.store.get_range(&self.path(name), range).await.map_err(convert)
    }

    async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()> {
        let mode = match condition {
            PutCondition::Always => PutMode::Overwrite,
            PutCondition::IfAbsent => PutMode::Create,
            PutCondition::IfUnchanged(ObjectVersion { e_tag, generation }) => {
                PutMode::Update(UpdateVersion { e_tag, version: generation })
            }
        };
        self.store
            .put_opts(&self.path(name), bytes.into(), mode.into())
            .await
            .map(drop)
            .map_err(convert_for_bucket)
    }

    async fn begin_upload(&self, name: &str) -> BucketResult<Box<dyn MultipartUpload>> {
        Ok(Box::new(CloudUpload(self.store.put_multipart(&self.path(name)).await.map_err(convert)?)))
    }

    async fn list(&self, prefix: &str) -> BucketResult<Vec<String>> {
        let relative = |found: ObjectMeta| {
            found.location.prefix_match(&self.prefix).into_iter().flatten().collect::<Path>().into()
        };
        self.store
            .list(Some(&self.path(prefix)))
            .map_ok(relative)
            .map_err(convert_for_bucket)
            .try_collect::<Vec<String>>()
            .await
    }

    async fn copy(&self, from: &str, to: &str) -> BucketResult<()> {
        self.store.copy(&self.path(from), &self.path(to)).await.map_err(convert)
    }

    async fn delete(&self, name: &str) -> BucketResult<()> {
        self.store.delete(&self.path(name)).await.map_err(convert)
    }
}

#[async_trait]
impl MultipartUpload for CloudUpload {
    async fn put_part(&mut self, bytes: Bytes) -> BucketResult<()> {
        self.0.put_part(bytes.into()).await.map_err(convert)
    }

    async fn complete(&mut self) -> BucketResult<()> {
        self.0.complete().await.map(drop).map_err(convert)
    }

    async fn abort(&mut self) -> BucketResult<()> {
        self.0.abort().await.map_err(convert)
    }
}

/// For requests that need no existing object.
fn convert_for_bucket(error: Error) -> BucketError {
    match error {
        Error::NotFound { .. } => BucketError::Failed("the bucket does not exist".into()),
        error => convert(error),
    }
}

fn convert(error: Error) -> BucketError {
    match error {
        Error::NotFound { path, .. } => BucketError::NotFound(path),
        Error::AlreadyExists { path, .. } | Error::Precondition { path, .. } => BucketError::Conflict(path),
        error => BucketError::Failed(cause(&error)),
    }
}

/// The innermost error, without the URL and most of the response. Both can contain credentials.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    let text = std::iter::successors(Some(error), |error| error.source()).last().unwrap_or(error).to_string();
    let Some((status, body)) = text.split_once('<') else { return text };
    let code = body.split_once("<Code>").and_then(|(_, rest)| rest.split('<').next());
    format!("{status}{}", code.unwrap_or_default())
}
