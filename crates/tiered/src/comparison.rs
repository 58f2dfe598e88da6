//! Compares manifests with a listing of the store. Needs only read access.

use crate::cluster::{CLUSTERS, TOPICS, partition_prefix};
use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::KeptManifest;
use crate::object::ObjectId;
use crate::remote_log::RemoteLog;
use crate::requests::TimeLimit;
use crate::store::{RemoteStore, if_found, random};
use common::seam::bucket::BucketError;
use common::types::TopicPartition;
use futures_util::future::try_join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

const PARALLEL_MANIFESTS: usize = 16;
/// The segments that each comparison probes, besides the oldest: a listing does not reveal the storage class.
const ARCHIVE_SAMPLES: usize = 8;
/// By default, lifecycle rules archive no smaller object.
const MIN_ARCHIVED_BYTES: u64 = 128 << 10;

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
    #[error("the object {0} is archived: remove the bucket's rule that archives objects")]
    Archived(String),
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct StoreComparison {
    /// Without the announcement, restores find the cluster only by its store id.
    pub is_announced: bool,
    /// The partitions whose manifest or segments are lost.
    pub faults: BTreeMap<TopicPartition, Vec<ObjectFault>>,
    /// The partitions without a head. Their manifests can be restored, and for a deleted topic this is normal.
    pub headless: Vec<TopicPartition>,
    /// For [`common::backup_catalog::BackupCatalog::corrupt`]: a listing does not reveal that these objects are lost.
    pub archived: Vec<u64>,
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
        let archived = self.archived(&listing).await?;
        found.archived.extend(archived.iter().filter_map(|name| Some(ObjectId::parse(name)?.random)));
        intact.corrupt = self.catalog().map(|catalog| catalog.corrupt.clone()).unwrap_or_default();
        if known.corrupt != intact.corrupt || !archived.is_empty() {
            known.hashes.clear();
        }
        for (nth, some) in manifests.chunks(PARALLEL_MANIFESTS).enumerate() {
            on_progress(nth * PARALLEL_MANIFESTS);
            let outcomes =
                try_join_all(some.iter().map(|kept| self.faults_of(kept, &listing, &known, &archived)))
                    .await?;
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

    /// Probes the oldest small segment, the oldest large one and a random sample, and all if one of these is archived.
    async fn archived(&self, listing: &Listing) -> Result<BTreeSet<String>, TierError> {
        let mut segments = Vec::from_iter(listing.iter().filter(|(name, _)| ObjectId::parse(name).is_some()));
        segments.sort_by_key(|(_, (_, modified))| *modified);
        let oldest = [false, true].map(|is_large| {
            segments.iter().position(|(_, (size, _))| (*size >= MIN_ARCHIVED_BYTES) == is_large)
        });
        let first = random() as usize % segments.len().max(1);
        let spread = (0..ARCHIVE_SAMPLES)
            .map(|nth| (first + nth * segments.len() / ARCHIVE_SAMPLES).checked_rem(segments.len()));
        let sample: BTreeSet<usize> = spread.chain(oldest).flatten().collect();
        let archived = self.archived_among(sample.into_iter().map(|at| segments[at].0).collect()).await?;
        if archived.is_empty() {
            return Ok(archived);
        }
        self.archived_among(segments.into_iter().map(|(name, _)| name).collect()).await
    }

    async fn archived_among(&self, names: Vec<&String>) -> Result<BTreeSet<String>, TierError> {
        let mut archived = BTreeSet::new();
        for some in names.chunks(PARALLEL_MANIFESTS) {
            let found = try_join_all(some.iter().map(|name| self.is_archived(name))).await?;
            archived
                .extend(some.iter().zip(found).filter(|(_, found)| *found).map(|(name, _)| (*name).clone()));
        }
        Ok(archived)
    }

    async fn is_archived(&self, name: &str) -> Result<bool, TierError> {
        let path = self.path(name)?;
        match self.call(TimeLimit::Total(0), || self.bucket.get_range(&path, 0..1)).await {
            Err(error) if !error.is_lost_object() => Err(error),
            read => Ok(matches!(read, Err(TierError::Bucket(BucketError::Archived(_))))),
        }
    }

    /// A listing may be incomplete, so only a request for the object proves that it is missing.
    async fn size_of(&self, name: &str, listing: &Listing) -> Result<Option<u64>, TierError> {
        if let Some((size, _)) = listing.get(name) {
            return Ok(Some(*size));
        }
        let path = self.path(name)?;
        if_found(self.call(TimeLimit::Total(0), || self.bucket.size(&path)).await)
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
        archived: &BTreeSet<String>,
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
            if archived.contains(&name) {
                faults.push(ObjectFault::Archived(self.path(&name)?));
            } else {
                faults.extend(self.fault_of(name, expected, listing).await?);
            }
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
