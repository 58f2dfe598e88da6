//! Compares manifests with a listing of the store. Needs only read access.

use crate::cluster::{CLUSTERS, TOPICS, partition_prefix};
use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::KeptManifest;
use crate::object::ObjectId;
use crate::remote_log::RemoteLog;
use crate::store::{RemoteStore, if_found};
use common::types::TopicPartition;
use futures_util::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

const PARALLEL_MANIFESTS: usize = 16;

/// The size and the time of modification, by name.
type Listing = BTreeMap<String, (u64, i64)>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ObjectFault {
    #[error("the object {0} is missing")]
    Missing(String),
    #[error("the object {name} has {found} bytes instead of {expected}")]
    WrongSize { name: String, found: u64, expected: u64 },
    #[error("the object {0} is corrupt")]
    Corrupt(String),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct StoreComparison {
    /// Without the announcement, restores find the cluster only by its store id.
    pub is_announced: bool,
    /// The partitions whose manifest or segments are lost.
    pub faults: BTreeMap<TopicPartition, Vec<ObjectFault>>,
    /// The partitions without a head. Their manifests can be restored, and for a deleted topic this is normal.
    pub headless: Vec<TopicPartition>,
}

/// The manifests that the last comparison has found intact, each with a hash of its partition's listing. While that
/// stays the same, the manifest is not read again.
#[derive(Default)]
pub struct IntactManifests {
    hashes: BTreeMap<KeptManifest, u64>,
    /// As in the catalog at that time.
    corrupt: BTreeSet<u64>,
}

fn listing_hash(listing: &Listing, at: TopicPartition) -> u64 {
    let (prefix, mut hasher) = (partition_prefix(at) + "/", DefaultHasher::new());
    for object in listing.range(prefix.clone()..).take_while(|(name, _)| name.starts_with(&prefix)) {
        object.hash(&mut hasher);
    }
    hasher.finish()
}

impl RemoteStore {
    /// `on_progress` receives the number of manifests that have been compared.
    pub async fn compare(
        &self,
        manifests: &[KeptManifest],
        intact: &mut IntactManifests,
        on_progress: &(dyn Fn(usize) + Sync),
    ) -> Result<StoreComparison, TierError> {
        let announcement = format!("{CLUSTERS}/{}", self.root()?);
        let is_announced = if_found(self.get_at(&announcement).await)?.is_some();
        let mut found = StoreComparison { is_announced, ..StoreComparison::default() };
        let listing = self.listing(TOPICS).await?;
        let mut known = std::mem::take(intact);
        intact.corrupt = self.catalog().map(|catalog| catalog.corrupt.clone()).unwrap_or_default();
        if known.corrupt != intact.corrupt {
            known.hashes.clear();
        }
        for (nth, some) in manifests.chunks(PARALLEL_MANIFESTS).enumerate() {
            on_progress(nth * PARALLEL_MANIFESTS);
            let outcomes =
                try_join_all(some.iter().map(|kept| self.faults_of(kept, &listing, &known))).await?;
            for (kept, faults) in some.iter().zip(outcomes) {
                if faults.is_empty() {
                    intact.hashes.insert(*kept, listing_hash(&listing, kept.at));
                } else {
                    found.faults.entry(kept.at).or_default().extend(faults);
                }
                if self.size_of(&format!("{}/head", partition_prefix(kept.at)), &listing).await?.is_none() {
                    found.headless.push(kept.at);
                }
            }
        }
        Ok(found)
    }

    async fn listing(&self, prefix: &str) -> Result<Listing, TierError> {
        let objects = self.list_objects(prefix).await?;
        Ok(objects
            .into_iter()
            .map(|object| (object.name, (object.size, object.modified.unix_ms())))
            .collect())
    }

    /// A listing may be incomplete, so only a request for the object proves that it is missing.
    async fn size_of(&self, name: &str, listing: &Listing) -> Result<Option<u64>, TierError> {
        if let Some((size, _)) = listing.get(name) {
            return Ok(Some(*size));
        }
        let path = self.path(name)?;
        if_found(self.call(0, || self.bucket.size(&path)).await)
    }

    pub(crate) async fn fault_of(
        &self,
        name: String,
        expected: u64,
        listing: &Listing,
    ) -> Result<Option<ObjectFault>, TierError> {
        let size = self.size_of(&name, listing).await?;
        let is_corrupt = ObjectId::parse(&name)
            .zip(self.catalog())
            .is_some_and(|(id, catalog)| catalog.corrupt.contains(&id.random));
        let name = self.path(&name)?;
        Ok(match size {
            None => Some(ObjectFault::Missing(name)),
            Some(_) if is_corrupt => Some(ObjectFault::Corrupt(name)),
            Some(found) => (found != expected).then_some(ObjectFault::WrongSize { name, found, expected }),
        })
    }

    async fn faults_of(
        &self,
        kept: &KeptManifest,
        listing: &Listing,
        known: &IntactManifests,
    ) -> Result<Vec<ObjectFault>, TierError> {
        let name = kept.manifest.id.name(kept.at);
        if let Some(fault) = self.fault_of(name.clone(), kept.manifest.len.into(), listing).await? {
            return Ok(vec![fault]);
        }
        if known.hashes.get(kept) == Some(&listing_hash(listing, kept.at)) {
            return Ok(vec![]);
        }
        let segments = match self.segments_of(kept).await {
            Err(error) if error.is_lost_object() => return Ok(vec![ObjectFault::Corrupt(self.path(&name)?)]),
            segments => segments?,
        };
        let mut faults = vec![];
        for (name, expected) in segments {
            faults.extend(self.fault_of(name, expected, listing).await?);
        }
        Ok(faults)
    }
}

impl RemoteLog {
    /// The segments whose objects are missing, have another size, or are known to be corrupt.
    pub async fn lost_segments(&self, head: &PartitionHead) -> Result<Vec<RemoteSegment>, TierError> {
        let (listing, mut lost) = (self.store.listing(&self.prefix).await?, vec![]);
        for segment in &head.segments {
            if self
                .store
                .fault_of(self.object_name(segment.id), segment.object_bytes(), &listing)
                .await?
                .is_some()
            {
                lost.push(*segment);
            }
        }
        Ok(lost)
    }
}
