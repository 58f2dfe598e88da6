//! An object store in memory, with the faults of real ones.

use crate::seam::bucket::{Bucket, BucketError, BucketResult, MultipartUpload, ObjectVersion, PutCondition};
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::fault::Rng;
use storage::sync::Mutex;
use tokio::time::sleep;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// 403, 429 or 503.
    Rejected,
    /// No response for half a minute.
    Stalled,
    /// A write takes effect, and is reported as a conflict, as after a retry by a proxy.
    LostResponse,
    /// A write fails, and takes effect with [`MemoryBucket::deliver_late_writes`].
    LateWrite,
    /// A write is confirmed, but not stored.
    DroppedWrite,
    IgnoredCondition,
    FlippedBit,
    /// A body or a listing lacks its second half.
    Truncated,
    /// 404 for an object that exists.
    Hidden,
    /// A read returns the previous version.
    Stale,
}

type Object = (Bytes, ObjectVersion);

/// Clones share their objects.
#[derive(Clone, Default)]
pub struct MemoryBucket(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Object>,
    replaced: BTreeMap<String, Object>,
    late: Vec<(String, Bytes, PutCondition)>,
    faults: Vec<BucketFault>,
    one_in: u32,
    requests: u64,
    writes: u64,
}

impl State {
    fn put(&mut self, name: &str, bytes: Bytes, condition: &PutCondition) -> BucketResult<()> {
        if !condition.is_met_by(self.objects.get(name).map(|(_, version)| version)) {
            return Err(BucketError::Conflict(name.into()));
        }
        self.writes += 1;
        let version = ObjectVersion { e_tag: Some(self.writes.to_string()), generation: None };
        let old = self.objects.insert(name.into(), (bytes, version));
        self.replaced.extend(old.map(|old| (name.into(), old)));
        Ok(())
    }
}

impl MemoryBucket {
    /// The duration of each request.
    pub const LATENCY: Duration = Duration::from_millis(10);

    /// From now on, one request in `one_in` suffers one of the faults.
    pub fn set_faults(&self, faults: &[BucketFault], one_in: u32) {
        let mut state = self.0.lock();
        (state.faults, state.one_in) = (faults.to_vec(), one_in);
    }

    pub fn heal(&self) {
        self.set_faults(&[], 1);
    }

    pub fn deliver_late_writes(&self) {
        let mut state = self.0.lock();
        for (name, bytes, condition) in std::mem::take(&mut state.late) {
            // Nobody waits for the response.
            let _ = state.put(&name, bytes, &condition);
        }
    }

    pub fn objects(&self) -> BTreeMap<String, Bytes> {
        self.0.lock().objects.iter().map(|(name, (bytes, _))| (name.clone(), bytes.clone())).collect()
    }

    /// The names that were written more than once.
    pub fn replaced(&self) -> Vec<String> {
        self.0.lock().replaced.keys().cloned().collect()
    }

    pub fn requests(&self) -> u64 {
        self.0.lock().requests
    }

    fn draw_fault(&self) -> Option<BucketFault> {
        let mut state = self.0.lock();
        state.requests += 1;
        let mut rng = Rng::new(state.requests ^ state.writes << 32);
        state.faults.get(rng.below(state.faults.len())).copied().filter(|_| rng.one_in(state.one_in))
    }

    async fn request(&self) -> BucketResult<Option<BucketFault>> {
        let fault = self.draw_fault();
        let is_stalled = fault == Some(BucketFault::Stalled);
        sleep(if is_stalled { Duration::from_secs(30) } else { MemoryBucket::LATENCY }).await;
        if fault == Some(BucketFault::Rejected) { Err(unavailable()) } else { Ok(fault) }
    }

    async fn read(&self, name: &str, range: Option<Range<u64>>) -> BucketResult<Object> {
        let fault = self.request().await?;
        let state = self.0.lock();
        let stale = state.replaced.get(name).filter(|_| fault == Some(BucketFault::Stale));
        let found = stale.or(state.objects.get(name)).filter(|_| fault != Some(BucketFault::Hidden));
        let (bytes, version) = found.ok_or_else(|| BucketError::NotFound(name.into()))?;
        let range = range.map_or(0..bytes.len(), |range| range.start as usize..range.end as usize);
        let mut bytes = bytes.get(range).ok_or_else(unavailable)?.to_vec();
        let middle = bytes.len() / 2;
        match fault {
            Some(BucketFault::FlippedBit) if middle > 0 => bytes[middle] ^= 1,
            Some(BucketFault::Truncated) => bytes.truncate(middle),
            _ => {}
        }
        Ok((bytes.into(), version.clone()))
    }
}

fn unavailable() -> BucketError {
    BucketError::Failed("503 Service Unavailable".into())
}

#[async_trait]
impl Bucket for MemoryBucket {
    async fn get(&self, name: &str) -> BucketResult<Object> {
        self.read(name, None).await
    }

    async fn get_range(&self, name: &str, range: Range<u64>) -> BucketResult<Bytes> {
        Ok(self.read(name, Some(range)).await?.0)
    }

    async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()> {
        let fault = self.request().await?;
        let mut state = self.0.lock();
        match fault {
            Some(BucketFault::DroppedWrite) => Ok(()),
            Some(BucketFault::IgnoredCondition) => state.put(name, bytes, &PutCondition::Always),
            Some(BucketFault::LostResponse) => {
                state.put(name, bytes, &condition).and(Err(BucketError::Conflict(name.into())))
            }
            Some(BucketFault::LateWrite) => {
                state.late.push((name.into(), bytes, condition));
                Err(unavailable())
            }
            _ => state.put(name, bytes, &condition),
        }
    }

    async fn begin_upload(&self, name: &str) -> BucketResult<Box<dyn MultipartUpload>> {
        self.request().await?;
        Ok(Box::new(Upload { bucket: self.clone(), name: name.into(), parts: vec![] }))
    }

    async fn list(&self, prefix: &str) -> BucketResult<Vec<String>> {
        let (fault, prefix) = (self.request().await?, format!("{prefix}/"));
        let mut names: Vec<_> = self.objects().into_keys().filter(|name| name.starts_with(&prefix)).collect();
        if fault == Some(BucketFault::Truncated) {
            names.truncate(names.len() / 2);
        }
        Ok(names)
    }

    async fn copy(&self, from: &str, to: &str) -> BucketResult<()> {
        let found = self.0.lock().objects.get(from).cloned();
        let (bytes, _) = found.ok_or_else(|| BucketError::NotFound(from.into()))?;
        self.put(to, bytes, PutCondition::Always).await
    }

    async fn delete(&self, name: &str) -> BucketResult<()> {
        let fault = self.request().await?;
        self.0.lock().objects.remove(name);
        if fault == Some(BucketFault::LostResponse) { Err(unavailable()) } else { Ok(()) }
    }
}

struct Upload {
    bucket: MemoryBucket,
    name: String,
    parts: Vec<Bytes>,
}

#[async_trait]
impl MultipartUpload for Upload {
    async fn put_part(&mut self, bytes: Bytes) -> BucketResult<()> {
        self.bucket.request().await?;
        assert!(self.parts.iter().all(|part| part.len() == self.parts[0].len()), "parts differ in size");
        self.parts.push(bytes);
        Ok(())
    }

    async fn complete(&mut self) -> BucketResult<()> {
        self.bucket.put(&self.name, self.parts.concat().into(), PutCondition::Always).await
    }

    async fn abort(&mut self) -> BucketResult<()> {
        self.bucket.request().await.map(drop)
    }
}
