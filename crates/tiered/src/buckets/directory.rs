//! A directory as an object store. An object is written to a temporary file, fsynced, and renamed. Conditional writes
//! compare and rename under a file lock.

use crate::store::random;
use async_trait::async_trait;
use bytes::Bytes;
use common::seam;
use common::seam::bucket::{
    Bucket, BucketError, BucketResult, ListedObject, ListingPage, MAX_WHOLE_OBJECT_BYTES, MultipartUpload,
    ObjectVersion, PutCondition,
};
use common::types::Wall;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use storage::disk::{Disk, FILE_MODE, RealDisk, create_dir_durably, parent};
use storage::sync::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// A network file system that hangs must not occupy the threads that local logs need.
const MAX_THREADS: usize = 8;
/// If the directory shares a disk with the logs, their syncs wait behind this much.
const SYNC_BYTES: usize = 1 << 20;
const LOCK_FILE: &str = ".lock";
/// A temporary file that has not changed for this time has no writer.
const ABANDONED_AGE: Duration = Duration::from_secs(24 * 3600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub(super) struct DirectoryBucket {
    root: Arc<Path>,
    /// A user has named the directory, so only regular files within it exist.
    is_confined: bool,
    /// False for a directory that is not used after a failure of the machine.
    syncs: bool,
    threads: Arc<Semaphore>,
    /// The start of the current sweep interval, and the directories that have been swept in it.
    swept: Arc<Mutex<(Instant, BTreeSet<PathBuf>)>>,
}

struct FileUpload {
    bucket: DirectoryBucket,
    name: String,
    temporary: String,
    /// The size of the confirmed parts.
    len: u64,
}

impl DirectoryBucket {
    pub fn new(root: PathBuf) -> DirectoryBucket {
        let swept = Arc::new(Mutex::new((Instant::now(), BTreeSet::new())));
        let threads = Arc::new(Semaphore::new(MAX_THREADS));
        DirectoryBucket { root: root.into(), is_confined: false, syncs: true, threads, swept }
    }

    pub fn disposable(root: PathBuf) -> DirectoryBucket {
        DirectoryBucket { syncs: false, ..DirectoryBucket::new(root) }
    }

    pub fn confined(root: PathBuf) -> DirectoryBucket {
        DirectoryBucket { is_confined: true, ..DirectoryBucket::new(root) }
    }

    /// True for the first write to a directory in each interval. A broker that only reads deletes nothing.
    fn take_sweep(&self, name: &str) -> bool {
        let mut swept = self.swept.lock();
        if swept.0.elapsed() >= SWEEP_INTERVAL {
            *swept = (Instant::now(), BTreeSet::new());
        }
        swept.1.insert(parent(Path::new(name)).to_owned())
    }

    async fn run<T: Send + 'static>(
        &self,
        name: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> BucketResult<T> {
        let (permit, path) = (self.threads.clone().acquire_owned().await, self.root.join(name));
        let root = self.is_confined.then(|| self.root.clone());
        let checked =
            move || root.map_or(Ok(()), |root| check_within(&root, &path)).and_then(|()| work(&path));
        let (done, _) = seam::run_blocking(move || (checked(), permit)).await;
        done.map_err(|error| match error.kind() {
            ErrorKind::NotFound => BucketError::NotFound(name.into()),
            _ => BucketError::Failed(format!("{}: {error}", self.root.join(name).display())),
        })
    }

    async fn create(&self, name: &str) -> BucketResult<FileUpload> {
        let temporary = format!("{name}.{:016x}.tmp", random());
        let (sweeps, syncs) = (self.take_sweep(name), self.syncs);
        let top = name.split_once('/').filter(|_| sweeps).map(|(top, _)| self.root.join(top));
        self.run(&temporary, move |path| {
            if syncs { create_dir_durably(&RealDisk, parent(path))?; } else { fs::create_dir_all(parent(path))?; }
            let file = File::options().write(true).create_new(true).mode(FILE_MODE).open(path)?;
            if let Some(top) = &top {
                // Earlier releases left it open. Some file systems have no permissions.
                let _ = RealDisk.make_private(top);
            }
            // The new file shows the time of the file server, whose clock may differ from this one.
            if sweeps && let Err(error) = sweep(parent(path), modified(&file.metadata()?)) {
                tracing::warn!(dir = %parent(path).display(), %error, "cannot delete abandoned temporary files");
            }
            Ok(())
        })
        .await?;
        Ok(FileUpload { bucket: self.clone(), name: name.into(), temporary, len: 0 })
    }
}

#[async_trait]
impl Bucket for DirectoryBucket {
    async fn get(&self, name: &str) -> BucketResult<(Bytes, ObjectVersion)> {
        // A read-only medium has no fsync.
        let syncs = self.syncs && !self.is_confined;
        let found = self.run(name, move |path| {
            if fs::metadata(path)?.len() > MAX_WHOLE_OBJECT_BYTES {
                return Ok(None);
            }
            let found = read(path)?;
            if syncs {
                // Readers act on the content, so it must be durable even if its writer has not got that far.
                File::open(parent(path))?.sync_all()?;
            }
            Ok(Some(found))
        });
        found.await?.ok_or_else(|| BucketError::TooLarge(name.into()))
    }

    async fn get_range(&self, name: &str, range: Range<u64>) -> BucketResult<Bytes> {
        self.run(name, move |path| {
            let file = File::open(path)?;
            let mut bytes =
                vec![0; range.end.min(file.metadata()?.len()).saturating_sub(range.start) as usize];
            file.read_exact_at(&mut bytes, range.start).map(|()| bytes.into())
        })
        .await
    }

    async fn size(&self, name: &str) -> BucketResult<u64> {
        self.run(name, |path| Ok(fs::metadata(path)?.len())).await
    }

    async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()> {
        let mut upload = self.create(name).await?;
        let mut written = upload.put_part(bytes).await;
        if written.is_ok() {
            written = upload.rename_if(condition).await;
        }
        if written.is_err() { written.and(upload.abort().await) } else { written }
    }

    async fn begin_upload(&self, name: &str) -> BucketResult<Box<dyn MultipartUpload>> {
        Ok(Box::new(self.create(name).await?))
    }

    async fn list(&self, prefix: &str, _page: Option<String>) -> BucketResult<ListingPage> {
        let owned = prefix.to_owned();
        let objects = match self.run(prefix, move |path| list(path, &owned)).await {
            Err(BucketError::NotFound(_)) => vec![],
            listed => listed?,
        };
        Ok(ListingPage { objects, next: None })
    }

    async fn copy(&self, from: &str, to: &str) -> BucketResult<()> {
        let mut upload = self.create(to).await?;
        let (temporary, syncs) = (self.root.join(&upload.temporary), self.syncs);
        let copy = move |path: &Path| {
            fs::copy(path, &temporary)?;
            if syncs { File::open(temporary)?.sync_data() } else { Ok(()) }
        };
        match self.run(from, copy).await {
            Ok(()) => upload.complete().await,
            failed => failed.and(upload.abort().await),
        }
    }

    async fn delete(&self, name: &str) -> BucketResult<()> {
        // A cluster's top-level directories remain, because other brokers are about to use them.
        let depth = name.matches('/').count().saturating_sub(2);
        self.run(name, move |path| {
            fs::remove_file(path)?;
            // Fails at the first directory that is not empty.
            let _ = path.ancestors().skip(1).take(depth).try_for_each(fs::remove_dir);
            Ok(())
        })
        .await
    }

    async fn remove_empty_directory(&self, name: &str) -> BucketResult<()> {
        self.run(name, |path| {
            fs::read_dir(path)?.try_for_each(|entry| fs::remove_dir(entry?.path()))?;
            fs::remove_dir(path)
        })
        .await
    }
}

impl FileUpload {
    async fn rename_if(&self, condition: PutCondition) -> BucketResult<()> {
        let (temporary, syncs) = (self.bucket.root.join(&self.temporary), self.bucket.syncs);
        let renamed = self.bucket.run(&self.name, move |path| {
            let lock;
            if condition != PutCondition::Always {
                lock = File::options()
                    .append(true)
                    .create(true)
                    .mode(FILE_MODE)
                    .open(path.with_file_name(LOCK_FILE))?;
                lock.lock()?;
                let current = if path.try_exists()? { Some(read(path)?.1) } else { None };
                if !condition.is_met_by(current.as_ref()) {
                    return Ok(false);
                }
            }
            fs::rename(temporary, path)?;
            if syncs {
                File::open(parent(path))?.sync_all()?;
            }
            Ok(true)
        });
        if renamed.await? { Ok(()) } else { Err(BucketError::Conflict(self.name.clone())) }
    }
}

#[async_trait]
impl MultipartUpload for FileUpload {
    async fn put_part(&mut self, bytes: Bytes) -> BucketResult<()> {
        let (at, len, syncs) = (self.len, bytes.len() as u64, self.bucket.syncs);
        let write = move |path: &Path| {
            let file = File::options().write(true).open(path)?;
            for (piece, at) in bytes.chunks(SYNC_BYTES).zip((at..).step_by(SYNC_BYTES)) {
                file.write_all_at(piece, at)?;
                if syncs {
                    file.sync_data()?;
                }
            }
            Ok(())
        };
        self.bucket.run(&self.temporary, write).await?;
        self.len += len;
        Ok(())
    }

    async fn complete(&mut self) -> BucketResult<()> {
        self.rename_if(PutCondition::Always).await
    }

    #[expect(clippy::disallowed_methods, reason = "the temporary file is not an object yet")]
    async fn abort(&mut self) -> BucketResult<()> {
        self.bucket.delete(&self.temporary).await
    }
}

fn check_within(root: &Path, path: &Path) -> io::Result<()> {
    let found = path.canonicalize()?;
    let is_within = found.starts_with(root.canonicalize()?) && (found.is_file() || found.is_dir());
    if is_within { Ok(()) } else { Err(ErrorKind::NotFound.into()) }
}

/// The version is a hash of the content, as an ETag is. It never leaves the process.
fn read(path: &Path) -> io::Result<(Bytes, ObjectVersion)> {
    let (bytes, mut hasher) = (fs::read(path)?, DefaultHasher::new());
    hasher.write(&bytes);
    Ok((bytes.into(), ObjectVersion { e_tag: Some(hasher.finish().to_string()), generation: None }))
}

fn modified(metadata: &Metadata) -> Wall {
    Wall::from_unix_ms(
        metadata.mtime().saturating_mul(1000).saturating_add(metadata.mtime_nsec() / 1_000_000),
    )
}

/// Other brokers rename and delete files at any time.
fn unless_gone<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn list(dir: &Path, prefix: &str) -> io::Result<Vec<ListedObject>> {
    let mut objects = vec![];
    for entry in unless_gone(fs::read_dir(dir))?.into_iter().flatten() {
        let entry = entry?;
        let name = format!("{prefix}/{}", entry.file_name().to_string_lossy());
        match unless_gone(entry.metadata())? {
            Some(found) if found.is_dir() => objects.extend(list(&entry.path(), &name)?),
            Some(found) => objects.push(ListedObject { name, size: found.len(), modified: modified(&found) }),
            None => {}
        }
    }
    Ok(objects)
}

/// Deletes the temporary files that crashes have left.
fn sweep(dir: &Path, now: Wall) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "tmp")
            && unless_gone(path.metadata())?.is_some_and(|found| now.since(modified(&found)) > ABANDONED_AGE)
        {
            unless_gone(fs::remove_file(&path))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;

    #[tokio::test]
    async fn exactly_one_of_several_writers_wins() {
        let dir = tempfile::tempdir().unwrap();
        let (bucket, mut condition) = (DirectoryBucket::new(dir.path().into()), PutCondition::IfAbsent);
        for round in 0..10 {
            let write = |writer| bucket.put("a/head", vec![round, writer].into(), condition.clone());
            let outcomes = join_all((0..8).map(write)).await;
            let winners: Vec<u8> = (0..8).filter(|writer| outcomes[usize::from(*writer)].is_ok()).collect();
            let (stored, version) = bucket.get("a/head").await.unwrap();
            assert_eq!(winners, stored[1..]);
            condition = PutCondition::IfUnchanged(version);
        }
        assert!(
            bucket.list("a", None).await.unwrap().objects.iter().all(|object| !object.name.ends_with(".tmp"))
        );
    }

    #[tokio::test]
    async fn a_huge_object_is_not_read_into_memory() {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join("manifest")).unwrap().set_len(MAX_WHOLE_OBJECT_BYTES + 1).unwrap();
        let found = DirectoryBucket::new(dir.path().into()).get("manifest").await;
        assert_eq!(found, Err(BucketError::TooLarge("manifest".into())));
    }

    #[tokio::test]
    async fn a_write_deletes_only_old_temporary_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("a")).unwrap();
        for (name, days) in [("a/old", 2), ("a/head.1.tmp", 2), ("a/head.2.tmp", 0)] {
            let time = std::time::SystemTime::now() - ABANDONED_AGE * days;
            File::create(dir.path().join(name)).unwrap().set_modified(time).unwrap();
        }
        let bucket = DirectoryBucket::new(dir.path().into());
        bucket.put("a/head", "abc".into(), PutCondition::Always).await.unwrap();
        let listed = bucket.list("a", None).await.unwrap().objects;
        let found: BTreeSet<_> = listed.iter().map(|object| (object.name.as_str(), object.size)).collect();
        assert_eq!(found, BTreeSet::from([("a/head", 3), ("a/head.2.tmp", 0), ("a/old", 0)]));
    }
}
