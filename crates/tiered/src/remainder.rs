//! The *remainder* of a segment is a new object with only its records from an offset on.
//!
//! The head simply names the remainder instead. A manifest cannot change, so after an erasure a *pointer* beside the
//! old object names the remainder, and the backups to which the erasure applies follow it. The old object is deleted
//! only if all its backups do. A pointer changes only by conditional writes, and only to a later remainder.

use crate::cluster::partition_prefix;
use crate::encoding::{decode, encode};
use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::KeptManifest;
use crate::object::ObjectId;
use crate::pinned_objects::UnusedNames;
use crate::remote_log::RemoteLog;
use crate::store::RemoteStore;
use crate::upload::{Guard, NewObject, ObjectEnd};
use common::metrics::TopicTraffic;
use common::seam;
use common::seam::bucket::PutCondition;
use common::types::{LeaderEpoch, Offset, TopicPartition};
use futures_util::TryStreamExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::log::erase_below;
use tokio::time::Instant;

const PREFIX: &str = "remainder-";

/// Copies the records of `segment` from `start` on to a new object.
pub async fn upload_remainder(
    log: &RemoteLog,
    segment: RemoteSegment,
    start: Offset,
    epoch: LeaderEpoch,
    guard: Guard<'_>,
) -> Result<RemoteSegment, TierError> {
    let mut object = NewObject::begin(log, start, epoch).await;
    let end = copy_from(log, segment, start, &mut object, guard).await;
    // Records without a timestamp expire by this time.
    Ok(RemoteSegment { uploaded_at: segment.uploaded_at, ..object.finish(end).await? })
}

async fn copy_from(
    log: &RemoteLog,
    segment: RemoteSegment,
    start: Offset,
    object: &mut NewObject<'_>,
    guard: Guard<'_>,
) -> Result<ObjectEnd, TierError> {
    let mut footer = log.load_footer(&segment).await?;
    let producers = log.load_producers(&segment, &footer).await?;
    footer.blocks.retain(|block| block.end > start);
    footer.aborted.retain(|txn| txn.last_offset >= start);
    let mut blocks = log.scan(segment, footer.blocks).await;
    while let Some(block) = blocks.try_next().await? {
        guard()?;
        for mut batch in block.into_iter().filter(|batch| batch.header.next_offset() > start) {
            if batch.header.base_offset < start {
                let rest = seam::run_blocking(move || erase_below(batch, start)).await;
                batch = rest.map_err(|_| TierError::Corrupt(log.object_name(segment.id)))?;
            }
            object.encoder.push(&batch);
        }
        object.send_full_parts().await?;
    }
    Ok(ObjectEnd { offset: segment.end, aborted: footer.aborted, producers })
}

/// Names the remainder of the object with this id.
#[derive(Clone, Copy)]
pub(crate) struct RemainderPointer(pub ObjectId);

impl RemainderPointer {
    pub fn name(self, at: TopicPartition) -> String {
        format!("{}/{PREFIX}{}", partition_prefix(at), self.0)
    }

    pub fn parse(name: &str) -> Option<RemainderPointer> {
        ObjectId::parse(name.rsplit('/').next()?.strip_prefix(PREFIX)?).map(RemainderPointer)
    }

    /// The remainder, and the condition for a write that replaces it.
    async fn load(
        self,
        store: &RemoteStore,
        at: TopicPartition,
    ) -> Result<(Option<RemoteSegment>, PutCondition), TierError> {
        let name = self.name(at);
        let Some((bytes, version)) = store.get(&name).await? else {
            return Ok((None, PutCondition::IfAbsent));
        };
        Ok((Some(decode(&bytes).ok_or(TierError::Corrupt(name))?), PutCondition::IfUnchanged(version)))
    }

    /// Returns the intact object that backups read for `segment`, after replacing it if it has records below `start`.
    /// Adds the objects that it writes to `unused`.
    pub async fn advance(
        self,
        log: &RemoteLog,
        segment: RemoteSegment,
        start: Offset,
        epoch: LeaderEpoch,
        unused: &mut UnusedNames,
    ) -> Result<RemoteSegment, TierError> {
        let (earlier, condition) = self.load(&log.store, log.id).await?;
        let source = earlier.unwrap_or(segment);
        if source.id.start >= start {
            return log.load_footer(&source).await.map(|_| source);
        }
        let guard = || log.store.check_writable();
        let remainder = upload_remainder(log, source, start, epoch, &guard).await?;
        guard()?;
        let name = self.name(log.id);
        // The deletion delay of the source begins again, for the restores that read it.
        let written = [log.object_name(source.id), log.object_name(remainder.id), name.clone()];
        unused.extend(written.map(|name| (name, Instant::now())));
        let response = log.store.put(&name, encode(&remainder), condition).await;
        if self.load(&log.store, log.id).await?.0 != Some(remainder) {
            return response.and(Err(TierError::Local(format!("the store has not kept {name}"))));
        }
        Ok(remainder)
    }
}

/// Gives each segment that an erasure splits its remainder. The manifests are all that a deleted topic has left.
pub(crate) async fn split_erased(
    store: &Arc<RemoteStore>,
    kept: &BTreeSet<KeptManifest>,
) -> Result<(), TierError> {
    if !store.allows_remainders() || kept.iter().all(|manifest| manifest.from == 0) {
        return Ok(());
    }
    // Each segment with its highest end, and the first offset that any backup needs.
    let mut needs = BTreeMap::<_, (RemoteSegment, Offset)>::new();
    for KeptManifest { at, manifest, from } in kept {
        for segment in store.load_manifest(*at, manifest).await?.within(*from..Offset::MAX) {
            let (known, start) = needs.entry((*at, segment.id)).or_insert((*segment, *from));
            (known.end, *start) = (known.end.max(segment.end), *from.min(start));
        }
    }
    for ((at, id), (segment, start)) in needs.into_iter().filter(|((_, id), (_, start))| id.start < *start) {
        let log = RemoteLog::new(store.clone(), at, TopicTraffic::default().of(""));
        RemainderPointer(id).advance(&log, segment, start, id.epoch, &mut UnusedNames::new()).await?;
    }
    Ok(())
}

/// Removes the records below `erased_end` from the head of a backup. Returns the pointer that it has followed.
pub(crate) async fn skip_erased(
    store: &RemoteStore,
    at: TopicPartition,
    head: &mut PartitionHead,
    erased_end: Offset,
) -> Result<Option<(RemainderPointer, RemoteSegment)>, TierError> {
    head.raise_start(erased_end);
    let Some(first) = head.segments.first().copied().filter(|first| first.id.start < erased_end) else {
        return Ok(None);
    };
    let pointer = RemainderPointer(first.id);
    let remainder = match pointer.load(store, at).await {
        // The old object then counts as lost, unless it still exists.
        Err(error) if error.is_lost_object() => None,
        loaded => loaded?.0,
    };
    let Some(remainder) = remainder.filter(|it| it.id.start <= head.log_start && it.end >= first.end) else {
        return Ok(None);
    };
    head.replace_first(RemoteSegment { end: first.end, ..remainder });
    Ok(Some((pointer, remainder)))
}
