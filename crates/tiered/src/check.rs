//! Reads segments to prove that they are intact. Needs only read access.

use crate::comparison::ObjectFault;
use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::ManifestRef;
use crate::object::ObjectId;
use crate::remote_log::RemoteLog;
use common::backup_catalog::{BackupEvent, MAX_CORRUPT};
use common::seam::bucket::BucketError;
use common::types::counted;
use futures_util::future::try_join_all;
use futures_util::stream::StreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use storage::sync::Mutex;

const PARALLEL_SEGMENTS: usize = 4;

/// Reads each segment once, however many heads name it.
#[derive(Default)]
pub struct ObjectCheck {
    is_deep: bool,
    /// The catalog's corrupt objects, which are always read completely.
    suspects: BTreeSet<u64>,
    outcomes: Mutex<BTreeMap<ObjectId, Option<ObjectFault>>>,
    bytes: AtomicU64,
}

impl ObjectCheck {
    /// A deep check reads all records, and any other only the sizes and footers.
    pub fn new(is_deep: bool, suspects: BTreeSet<u64>) -> ObjectCheck {
        ObjectCheck { is_deep, suspects, ..ObjectCheck::default() }
    }

    pub fn progress(&self) -> String {
        let objects = counted(self.outcomes.lock().len(), "object");
        format!("{objects} checked, {} MiB read", self.bytes.load(Ordering::Relaxed) >> 20)
    }

    /// Tells the catalog about the faults that a listing does not reveal.
    pub fn to_event(&self) -> BackupEvent {
        let (mut corrupt, mut intact) = (vec![], vec![]);
        for (id, fault) in self.outcomes.lock().iter() {
            match fault {
                Some(ObjectFault::Corrupt(_) | ObjectFault::Archived(_)) if corrupt.len() < MAX_CORRUPT => {
                    corrupt.push(id.random)
                }
                None if self.suspects.contains(&id.random) => intact.push(id.random),
                _ => {}
            }
        }
        BackupEvent::ObjectsChecked { corrupt, intact }
    }

    pub(crate) async fn manifest(
        &self,
        log: &RemoteLog,
        manifest: &ManifestRef,
    ) -> Result<Result<PartitionHead, ObjectFault>, TierError> {
        let name = manifest.id.name(log.id);
        let found = match log.store.fault_of(name.clone(), manifest.len.into(), &BTreeMap::new()).await? {
            Some(fault) => Err(fault),
            None => or_fault(log.store.load_manifest(log.id, manifest).await, log.store.path(&name)?)?,
        };
        self.outcomes.lock().insert(manifest.id.0, found.as_ref().err().cloned());
        Ok(found)
    }

    pub(crate) async fn lost(
        &self,
        log: &RemoteLog,
        head: &PartitionHead,
    ) -> Result<Vec<(RemoteSegment, ObjectFault)>, TierError> {
        let mut lost = vec![];
        for some in head.segments.chunks(PARALLEL_SEGMENTS) {
            let faults = try_join_all(some.iter().map(|segment| self.segment(log, *segment))).await?;
            lost.extend(some.iter().zip(faults).filter_map(|(segment, fault)| Some((*segment, fault?))));
        }
        Ok(lost)
    }

    async fn segment(
        &self,
        log: &RemoteLog,
        segment: RemoteSegment,
    ) -> Result<Option<ObjectFault>, TierError> {
        let known = self.outcomes.lock().get(&segment.id).cloned();
        if let Some(known) = known {
            return Ok(known);
        }
        let name = log.object_name(segment.id);
        let mut fault = log.store.fault_of(name.clone(), segment.object_bytes(), &BTreeMap::new()).await?;
        if fault.is_none() {
            fault = or_fault(self.read(log, segment).await, log.store.path(&name)?)?.err();
        }
        self.outcomes.lock().insert(segment.id, fault.clone());
        Ok(fault)
    }

    async fn read(&self, log: &RemoteLog, segment: RemoteSegment) -> Result<(), TierError> {
        let footer = log.load_footer(&segment).await?;
        if !self.is_deep && !self.suspects.contains(&segment.id.random) {
            return Ok(());
        }
        for section in
            footer.producers.map(|(section, _)| section).into_iter().chain(footer.complete_producers)
        {
            log.store.get_sections(&log.object_name(segment.id), &[section]).await?;
        }
        let mut blocks = log.scan(segment, footer.blocks).await;
        while let Some(block) = blocks.next().await {
            let bytes: usize = block?.iter().map(|batch| batch.bytes.len()).sum();
            self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// An outage proves nothing about an object, so it remains an error.
pub(crate) fn or_fault<T>(
    read: Result<T, TierError>,
    path: String,
) -> Result<Result<T, ObjectFault>, TierError> {
    match read {
        Err(TierError::Corrupt(_)) => Ok(Err(ObjectFault::Corrupt(path))),
        Err(TierError::Bucket(BucketError::NotFound(_))) => Ok(Err(ObjectFault::Missing(path))),
        Err(TierError::Bucket(BucketError::Archived(_))) => Ok(Err(ObjectFault::Archived(path))),
        read => read.map(Ok),
    }
}
