//! A manifest is an immutable copy of a head, without its pins and detached segments.

use crate::cluster::partition_prefix;
use crate::encoding::encode;
use crate::error::TierError;
use crate::head::{HeadExtension, PartitionHead};
use crate::object::{ObjectId, Section};
use crate::remainder::skip_erased;
use crate::store::{RemoteStore, random};
use common::seam::bucket::PutCondition;
use common::types::{LeaderEpoch, Offset, TopicPartition};
use serde::{Deserialize, Serialize};

const PREFIX: &str = "manifest-";

/// Has the number of its first backup in place of an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ManifestId(pub ObjectId);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ManifestRef {
    pub(crate) id: ManifestId,
    pub(crate) len: u32,
    crc: u32,
    pub start: Offset,
    pub end: Offset,
    /// The size of the batches in its segments.
    pub bytes: u64,
}

/// A leader's answer to a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedLog {
    pub manifest: ManifestRef,
    /// The size of the segments that only earlier backups keep.
    pub backup_only_bytes: u64,
    /// Retention has last raised the log start offset, which does not wait for groups anyway.
    pub starts_by_retention: bool,
    /// See [`PartitionHead::replacing_end`]. `None` from release 0.8.0.
    #[serde(default)]
    pub replacing_end: Option<Offset>,
}

/// The part of a manifest that a backup needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeptManifest {
    pub at: TopicPartition,
    pub manifest: ManifestRef,
    /// The records below this offset are erased.
    pub from: Offset,
}

impl ManifestRef {
    /// The epoch of the leader that has written the manifest.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.id.0.epoch
    }
}

impl ManifestId {
    pub fn number(self) -> u64 {
        self.0.start as u64
    }

    pub fn name(self, at: TopicPartition) -> String {
        format!("{}/{PREFIX}{}", partition_prefix(at), self.0)
    }

    pub fn parse(name: &str) -> Option<ManifestId> {
        ObjectId::parse(name.rsplit('/').next()?.strip_prefix(PREFIX)?).map(ManifestId)
    }
}

impl RemoteStore {
    pub(crate) async fn add_manifest(
        &self,
        at: TopicPartition,
        head: &PartitionHead,
        number: u64,
    ) -> Result<ManifestRef, TierError> {
        let mut saved = head.clone();
        (saved.detached, saved.extension) = (vec![], HeadExtension::default());
        let stored = saved.encode();
        let manifest = ManifestRef {
            id: ManifestId(ObjectId { start: number as Offset, epoch: head.leader_epoch, random: random() }),
            len: stored.len() as u32,
            crc: crc32c::crc32c(&stored),
            start: head.log_start,
            end: head.end(),
            bytes: head.segments.iter().map(|segment| segment.bytes).sum(),
        };
        self.check_writable()?;
        self.put(&manifest.id.name(at), stored, PutCondition::Always).await?;
        self.load_manifest(at, &manifest).await.map(|_| manifest)
    }

    pub async fn load_manifest(
        &self,
        at: TopicPartition,
        manifest: &ManifestRef,
    ) -> Result<PartitionHead, TierError> {
        let name = manifest.id.name(at);
        let bytes =
            self.get_sections(&name, &[Section { at: 0, len: manifest.len, crc: manifest.crc }]).await?;
        PartitionHead::decode(&bytes).ok_or(TierError::Corrupt(name))
    }

    /// The names and sizes of the objects that a restore reads.
    pub(crate) async fn segments_of(&self, kept: &KeptManifest) -> Result<Vec<(String, u64)>, TierError> {
        let (mut saved, prefix) =
            (self.load_manifest(kept.at, &kept.manifest).await?, partition_prefix(kept.at));
        let followed = skip_erased(self, kept.at, &mut saved, kept.from).await?;
        let pointer =
            followed.map(|(pointer, remainder)| (pointer.name(kept.at), encode(&remainder).len() as u64));
        let segments =
            saved.segments.iter().map(|segment| (format!("{prefix}/{}", segment.id), segment.object_bytes()));
        Ok(segments.chain(pointer).collect())
    }
}
