//! An object store in memory, with the faults of real ones.

use crate::seam::Clock;
use crate::seam::bucket::{
    Bucket, BucketError, BucketResult, ListedObject, ListingPage, MultipartUpload, ObjectVersion,
    PutCondition,
};
use crate::types::Wall;
use async_trait::async_trait;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::disk::fault::Rng;
use storage::sync::Mutex;
use tokio::time::{Instant, sleep};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketFault {
    /// 500, or a lost connection.
    Rejected,
    /// 503.
    Throttled,
    /// 429 for the second write of a name within a second.
    OneWritePerSecond,
    /// 403 for one kind of request.
    Denied(BucketRequest),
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BucketRequest {
    Get,
    /// Includes the start and the end of a multipart upload.
    Put,
    Part,
    Copy,
    List,
    Delete,
}

const PAGE_OBJECTS: usize = 1000;

type Object = (Bytes, ObjectVersion);

/// Clones share their objects.
#[derive(Clone, Default)]
pub struct MemoryBucket(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Object>,
    replaced: BTreeMap<String, Object>,
    /// With the version that cannot be read.
    archived: BTreeMap<String, ObjectVersion>,
    late: Vec<(String, Bytes, PutCondition)>,
    faults: Vec<BucketFault>,
    one_in: u32,
    requests: BTreeMap<BucketRequest, u64>,
    modified: BTreeMap<String, (Wall, Instant)>,
    writes: u64,
}

impl State {
    fn put(&mut self, name: &str, bytes: Bytes, condition: &PutCondition) -> BucketResult<()> {
        if !condition.is_met_by(self.objects.get(name).map(|(_, version)| version)) {
            return Err(BucketError::Conflict(name.into()));
        }
        self.writes += 1;
        let version = ObjectVersion { e_tag: Some(self.writes.to_string()), generation: None };
        let old = self.objects.insert(name.into(), (bytes.clone(), version));
        self.replaced.extend(old.filter(|old| old.0 != bytes).map(|old| (name.into(), old)));
        self.modified.insert(name.into(), (Clock::wall(), Instant::now()));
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

    pub fn archive(&self, name: &str) {
        let mut state = self.0.lock();
        let version = state.objects[name].1.clone();
        state.archived.insert(name.into(), version);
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

    /// The names whose content has changed.
    pub fn replaced(&self) -> Vec<String> {
        self.0.lock().replaced.keys().cloned().collect()
    }

    pub fn requests(&self) -> u64 {
        self.0.lock().requests.values().sum()
    }

    /// Includes those that have failed.
    pub fn requests_of(&self, kind: BucketRequest) -> u64 {
        self.0.lock().requests.get(&kind).copied().unwrap_or(0)
    }

    fn draw_fault(&self, kind: BucketRequest) -> Option<BucketFault> {
        let mut state = self.0.lock();
        *state.requests.entry(kind).or_default() += 1;
        let mut rng = Rng::new(state.requests.values().sum::<u64>() ^ state.writes << 32);
        state.faults.get(rng.below(state.faults.len())).copied().filter(|_| rng.one_in(state.one_in))
    }

    async fn request(&self, kind: BucketRequest) -> BucketResult<Option<BucketFault>> {
        let fault = self.draw_fault(kind);
        let is_stalled = fault == Some(BucketFault::Stalled);
        sleep(if is_stalled { Duration::from_secs(30) } else { MemoryBucket::LATENCY }).await;
        match fault {
            Some(BucketFault::Rejected) => Err(unavailable()),
            Some(BucketFault::Throttled) => Err(BucketError::Throttled("503 Slow Down".into())),
            Some(BucketFault::Denied(denied)) if denied == kind => {
                Err(BucketError::Failed("403 Forbidden".into()))
            }
            _ => Ok(fault),
        }
    }

    async fn write(
        &self,
        kind: BucketRequest,
        name: &str,
        bytes: Bytes,
        condition: PutCondition,
    ) -> BucketResult<()> {
        let fault = self.request(kind).await?;
        let mut state = self.0.lock();
        let is_repeated = state.modified.get(name).is_some_and(|(_, time)| time.elapsed().as_secs() == 0);
        match fault {
            Some(BucketFault::OneWritePerSecond) if is_repeated => {
                Err(BucketError::Throttled("429 Too Many Requests".into()))
            }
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

    async fn read(&self, name: &str, range: Option<Range<u64>>) -> BucketResult<Object> {
        let fault = self.request(BucketRequest::Get).await?;
        let state = self.0.lock();
        let stale = state.replaced.get(name).filter(|_| fault == Some(BucketFault::Stale));
        let found = stale.or(state.objects.get(name)).filter(|_| fault != Some(BucketFault::Hidden));
        let (bytes, version) = found.ok_or_else(|| BucketError::NotFound(name.into()))?;
        if state.archived.get(name) == Some(version) {
            return Err(BucketError::Archived(name.into()));
        }
        let range = range.map_or(0..bytes.len(), |range| range.start as usize..range.end as usize);
        let mut bytes =
            bytes.get(range).ok_or_else(|| BucketError::Failed("416 Range Not Satisfiable".into()))?.to_vec();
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
    BucketError::Unavailable("500 Internal Server Error".into())
}

#[async_trait]
impl Bucket for MemoryBucket {
    async fn get(&self, name: &str) -> BucketResult<Object> {
        self.read(name, None).await
    }

    async fn get_range(&self, name: &str, range: Range<u64>) -> BucketResult<Bytes> {
        Ok(self.read(name, Some(range)).await?.0)
    }

    async fn size(&self, name: &str) -> BucketResult<u64> {
        Ok(self.read(name, None).await?.0.len() as u64)
    }

    async fn put(&self, name: &str, bytes: Bytes, condition: PutCondition) -> BucketResult<()> {
        self.write(BucketRequest::Put, name, bytes, condition).await
    }

    async fn begin_upload(&self, name: &str) -> BucketResult<Box<dyn MultipartUpload>> {
        self.request(BucketRequest::Put).await?;
        Ok(Box::new(Upload { bucket: self.clone(), name: name.into(), parts: vec![] }))
    }

    async fn list(&self, prefix: &str, page: Option<String>) -> BucketResult<ListingPage> {
        let (fault, prefix) = (self.request(BucketRequest::List).await?, format!("{prefix}/"));
        let state = self.0.lock();
        let first = page.unwrap_or_else(|| prefix.clone());
        let mut found = state.objects.range(first..).take_while(|(name, _)| name.starts_with(&prefix));
        let mut listed: Vec<_> = found
            .by_ref()
            .take(PAGE_OBJECTS)
            .map(|(name, (bytes, _))| ListedObject {
                name: name.clone(),
                size: bytes.len() as u64,
                modified: state.modified[name].0,
            })
            .collect();
        if fault == Some(BucketFault::Truncated) {
            listed.truncate(listed.len() / 2);
        }
        let next = found.next().map(|(name, _)| name.clone());
        Ok(ListingPage { objects: listed, next })
    }

    async fn copy(&self, from: &str, to: &str) -> BucketResult<()> {
        let found = self.0.lock().objects.get(from).cloned();
        let (bytes, _) = found.ok_or_else(|| BucketError::NotFound(from.into()))?;
        self.write(BucketRequest::Copy, to, bytes, PutCondition::Always).await
    }

    async fn delete(&self, name: &str) -> BucketResult<()> {
        let fault = self.request(BucketRequest::Delete).await?;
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
        self.bucket.request(BucketRequest::Part).await?;
        assert!(self.parts.iter().all(|part| part.len() == self.parts[0].len()), "parts differ in size");
        self.parts.push(bytes);
        Ok(())
    }

    async fn complete(&mut self) -> BucketResult<()> {
        self.bucket.put(&self.name, self.parts.concat().into(), PutCondition::Always).await
    }

    async fn abort(&mut self) -> BucketResult<()> {
        self.bucket.request(BucketRequest::Put).await.map(drop)
    }
}
