//! Finds the records of one partition of a backup. The first of these that is intact is used:
//!
//! 1. the manifest, continued by later uploads, if these are wanted;
//! 2. the manifest;
//! 3. the live head, if it has the same records in other objects, or the backup is unpinned.

use crate::check::{ObjectCheck, or_fault};
use crate::comparison::ObjectFault;
use crate::error::TierError;
use crate::head::{PartitionHead, RemoteSegment};
use crate::manifest::ManifestRef;
use crate::remainder::skip_erased;
use crate::remote_log::RemoteLog;
use common::types::Offset;
use std::ops::Range;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RestoreExtent {
    /// The backed-up records, only from the backup's own objects.
    OwnObjects,
    /// The backed-up records.
    #[default]
    Exact,
    /// Like `Exact`, but an unpinned backup may yield whatever the topic has kept.
    Saved,
    /// Like `Saved`, with the later uploads.
    Continued,
    Live,
}

/// One partition of a backup.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RestorePoint {
    pub manifest: Option<ManifestRef>,
    /// Stands in for the manifest of a queue or a schedule topic in format 1.
    pub head: Option<PartitionHead>,
    pub end: Offset,
    pub is_pinned: bool,
    /// `Offset::MAX` if all records are erased.
    pub erased_end: Offset,
    pub extent: RestoreExtent,
}

/// A difference from the backup that is no fault of the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreCaveat {
    #[error("the records below offset {0} were erased from the backup")]
    Erased(Offset),
    #[error("offsets {} to {} were deleted after the backup", .0.start, .0.end - 1)]
    Deleted(Range<Offset>),
    #[error("an unclean election may have replaced backed-up records from offset {0} on")]
    Replaced(Offset),
    #[error("compaction may have replaced backed-up records with later ones")]
    Compacted,
    #[error("the later uploads of offsets {} to {} do not continue the backup, and are omitted: --live restores the current log instead", .0.start, .0.end - 1)]
    Omitted(Range<Offset>),
    #[error("any later uploads are omitted, because {0}")]
    Unreadable(ObjectFault),
}

impl RestoreCaveat {
    pub fn omits_later_uploads(&self) -> bool {
        matches!(self, RestoreCaveat::Omitted(_) | RestoreCaveat::Unreadable(_))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RestoreLoss {
    #[error("offsets {} to {} are lost, because {fault}", .offsets.start, .offsets.end - 1)]
    Segment { offsets: Range<Offset>, fault: ObjectFault },
    #[error("the list of its segments is lost, because {0}")]
    List(ObjectFault),
    #[error("offsets {} to {} are no longer in the object store", .0.start, .0.end - 1)]
    Tail(Range<Offset>),
    /// The topic's current records stand in for those of the backup.
    #[error("the backup is unpinned, and has lost the records that the topic has deleted or compacted since")]
    Unpinned,
}

#[derive(Debug, Default)]
pub struct FoundRecords {
    pub head: PartitionHead,
    /// The segments of `head` that cannot be read.
    pub lost: Vec<RemoteSegment>,
    pub losses: Vec<RestoreLoss>,
    pub caveats: Vec<RestoreCaveat>,
}

impl FoundRecords {
    /// Omits the later uploads from `end` on. Returns whether the records end there.
    pub fn cut_at(&mut self, end: Offset) -> bool {
        if self.head.end() > end && self.head.compacted_end <= end && self.losses.is_empty() {
            self.head.detach_from(end, end);
        }
        self.head.end() == end
    }

    /// Whether it has all backed-up records.
    pub fn is_complete(&self) -> bool {
        self.losses.is_empty() && self.caveats.iter().all(RestoreCaveat::omits_later_uploads)
    }
}

impl RestorePoint {
    pub async fn find(&self, log: &RemoteLog, check: &ObjectCheck) -> Result<FoundRecords, TierError> {
        let mut found =
            if self.erased_end == Offset::MAX { self.nothing() } else { self.choose(log, check).await? };
        let erased_end = self.erased_end.min(found.head.end());
        if erased_end > self.start().unwrap_or(0) {
            found.caveats.push(RestoreCaveat::Erased(erased_end));
        }
        Ok(found)
    }

    /// Whether a copy with these offsets spans all that this restore would yield from the backup.
    pub fn is_within(&self, copy: &Range<Offset>) -> bool {
        let start = self.start().filter(|_| self.extent != RestoreExtent::Live);
        let needed = start.unwrap_or(copy.start).max(self.erased_end)..self.end;
        needed.is_empty() || (copy.start <= needed.start && needed.end <= copy.end)
    }

    fn start(&self) -> Option<Offset> {
        self.manifest.map(|manifest| manifest.start).or(self.head.as_ref().map(|head| head.log_start))
    }

    fn nothing(&self) -> FoundRecords {
        let mut found = FoundRecords::default();
        found.head.log_start = self.end;
        found
    }

    async fn choose(&self, log: &RemoteLog, check: &ObjectCheck) -> Result<FoundRecords, TierError> {
        let saved = match &self.manifest {
            Some(manifest) => Some(check.manifest(log, manifest).await?),
            None => self.head.clone().map(Ok),
        };
        let saved_head = saved.as_ref().and_then(|saved| saved.as_ref().ok());
        let own = match &saved {
            Some(Ok(head)) if self.extent != RestoreExtent::Live => self.read_saved(log, check, head).await?,
            Some(Err(fault)) if self.extent != RestoreExtent::Live => {
                FoundRecords { losses: vec![RestoreLoss::List(fault.clone())], ..self.nothing() }
            }
            _ => return self.read_live(log, check, saved_head).await,
        };
        if own.losses.is_empty() || self.extent == RestoreExtent::OwnObjects {
            return Ok(own);
        }
        let mut live = self.read_live(log, check, saved_head).await?;
        // An unpinned backup does not promise to outlast deletions and compaction.
        let may_differ = !self.is_pinned
            && self.extent != RestoreExtent::Exact
            && !live.caveats.iter().any(|caveat| matches!(caveat, RestoreCaveat::Replaced(_)));
        if live.is_complete() {
            return Ok(live);
        }
        if may_differ && live.losses.is_empty() {
            return Ok(FoundRecords { losses: vec![RestoreLoss::Unpinned], ..live });
        }
        if saved_head.is_some() {
            return Ok(own);
        }
        live.losses.extend(own.losses);
        Ok(live)
    }

    async fn read_saved(
        &self,
        log: &RemoteLog,
        check: &ObjectCheck,
        saved: &PartitionHead,
    ) -> Result<FoundRecords, TierError> {
        let mut caveats = vec![];
        if let Some(manifest) = self.manifest.filter(|_| self.extent == RestoreExtent::Continued) {
            match live_head(log).await? {
                Ok(live) if live.end() > saved.end() => match live.continuing(&manifest, saved) {
                    Some(joined) => {
                        let found = self.read(log, check, joined).await?;
                        match found.losses.last() {
                            Some(RestoreLoss::Segment { offsets, fault }) if offsets.end > saved.end() => {
                                caveats.push(RestoreCaveat::Unreadable(fault.clone()));
                            }
                            _ => return Ok(found),
                        }
                    }
                    None if live.segments.is_empty() => {}
                    None => caveats.push(RestoreCaveat::Omitted(saved.end().max(live.log_start)..live.end())),
                },
                // A deleted topic has no head.
                Ok(_) | Err(ObjectFault::Missing(_)) => {}
                Err(fault) => caveats.push(RestoreCaveat::Unreadable(fault)),
            }
        }
        Ok(FoundRecords { caveats, ..self.read(log, check, saved.clone()).await? })
    }

    async fn read_live(
        &self,
        log: &RemoteLog,
        check: &ObjectCheck,
        saved: Option<&PartitionHead>,
    ) -> Result<FoundRecords, TierError> {
        let mut live = match live_head(log).await? {
            Ok(live) => live,
            Err(ObjectFault::Missing(_)) if self.end == 0 => return Ok(self.nothing()),
            Err(fault) => {
                return Ok(FoundRecords { losses: vec![RestoreLoss::List(fault)], ..self.nothing() });
            }
        };
        let caveats = self.differences(&live, saved);
        // Cutting a compacted range would drop the only remaining values of keys.
        if self.is_exact() && live.compacted_end <= self.end {
            live.detach_from(self.end, self.end);
        }
        let tail = live.end()..self.end;
        let mut found = FoundRecords { caveats, ..self.read(log, check, live).await? };
        if !tail.is_empty() {
            found.losses.push(RestoreLoss::Tail(tail));
        }
        Ok(found)
    }

    fn is_exact(&self) -> bool {
        matches!(self.extent, RestoreExtent::Exact | RestoreExtent::OwnObjects)
    }

    fn differences(&self, live: &PartitionHead, saved: Option<&PartitionHead>) -> Vec<RestoreCaveat> {
        let deleted = self.start().map(|start| start.max(self.erased_end)..live.log_start.min(self.end));
        let replaced = match saved {
            Some(saved) => Some(live.matching_end(&saved.epochs(), saved.end())),
            None => live.detached.iter().map(|segment| segment.id.start).min(),
        };
        let replaced =
            replaced.map(|from| from.max(live.log_start)).filter(|from| *from < self.end.min(live.end()));
        let is_compacted = match saved {
            Some(saved) => live.compacted_end > saved.compacted_end,
            None => live.compacted_end > self.end && (self.is_exact() || self.is_pinned),
        };
        let deleted = deleted.filter(|offsets| !offsets.is_empty()).map(RestoreCaveat::Deleted);
        [deleted, replaced.map(RestoreCaveat::Replaced), is_compacted.then_some(RestoreCaveat::Compacted)]
            .into_iter()
            .flatten()
            .collect()
    }

    async fn read(
        &self,
        log: &RemoteLog,
        check: &ObjectCheck,
        mut head: PartitionHead,
    ) -> Result<FoundRecords, TierError> {
        skip_erased(&log.store, log.id, &mut head, self.erased_end).await?;
        let (mut lost, mut losses) = (vec![], vec![]);
        for (segment, fault) in check.lost(log, &head).await? {
            lost.push(segment);
            losses.push(RestoreLoss::Segment {
                offsets: segment.id.start.max(head.log_start)..segment.end,
                fault,
            });
        }
        Ok(FoundRecords { head, lost, losses, caveats: vec![] })
    }
}

async fn live_head(log: &RemoteLog) -> Result<Result<PartitionHead, ObjectFault>, TierError> {
    let path = log.store.path(&log.head_name())?;
    let stored = or_fault(log.load_head().await, path.clone())?;
    Ok(stored.and_then(|stored| {
        stored.map(|(head, _)| PartitionHead::clone(&head)).ok_or(ObjectFault::Missing(path))
    }))
}
