//! Tiered storage and backups: the records of partitions in an object store.
//!
//! ```text
//!   clusters/<store id>                  announces a cluster; the id is random, and stored in its metadata
//!   holds/<store id>/<number>-<random>   a restore, in any cluster, is reading this backup
//!   tables/<topic>-<table id>/           an Iceberg table: apart, so that its readers can be denied all else
//!   <store id>/owner                     the lease, without which a cluster only reads
//!             /nodes/<id>                a broker's token, which decides which copy of a cluster gets the first lease
//!             /topics/<topic id>/<partition>/head      the list of segments; changes only by conditional writes
//!                                           /<offset>-<leader epoch>-<random>      batches, producer state, footer
//!                                           /manifest-<number>-<leader epoch>-<random>      a head, as backed up
//!                                           /remainder-<segment>      names its successor after an erasure
//!             /topics/<topic id>/losses  the backed-up records that a restored topic lacks
//!             /deleted/<topic id>        the objects of this topic are to be deleted
//!             /restores/<topic id>       a restore is copying objects for this future topic
//!             /backups/<number>          metadata, the progress of groups, and the manifest of each partition
//!             /erasures/<number>.<offset>.<topic id>      records that the backups up to this one have given up
//! ```
//! These rules keep acknowledged records safe:
//!
//! 1. Only records below the high watermark are uploaded, so an upload by a deposed leader does no harm. A tiered log
//!    stops at the last stable offset, so that each object lists all its aborted transactions.
//! 2. A segment name never has two contents. Requests are repeated unchanged, and a repeated upload is a new object.
//! 3. A leader writes its epoch to `head` before any other change, and again after each failure. That fences earlier
//!    leaders and its own delayed requests. Only reading `head` back proves that a write has succeeded.
//! 4. A replica removes a local segment only after it has itself read the current leader's `head`, compared the epoch
//!    histories, and compared the last batch of each object with its own.
//! 5. The log start offset rises first. Then the segment leaves `head`, and after a delay its object is deleted.
//! 6. Replicas use `head` only as far as it matches their epoch history. A new leader detaches the rest, and
//!    reattaches the detached records of its own history that it no longer has on disk.
//! 7. A tombstone or transaction marker outlives every copy of its records. Its retention begins once it has left all
//!    disks, and a log that has already removed some never continues the uploads of another version.
//! 8. `head` names its owner. After a takeover, a leader keeps only the part of a foreign head that it lacks on disk.
//!
//! These rules keep backups restorable:
//!
//! 1. A backup uses a manifest only once `head` pins it. A manifest names only segments of the current `head`, so
//!    neither a leader's own sweep nor that of a deposed one can race with it.
//! 2. A pin covers a range of backup numbers, which stays open until the log changes. Idle partitions write nothing.
//! 3. An object is deleted only if the metadata proves that no backup in these ranges needs it. An unknown number or
//!    an unreadable manifest keeps it.
//! 4. A restore writes its hold and then reads the backup. Expiry deletes the backup and then reads the holds.
//! 5. An erasure is in the store before it releases any object. One that it splits is released only by its remainder.
//! 6. The head of an untiered topic only follows the disk. No replica reads its records, or adopts its offsets.
//! 7. Such a copy of a compacted log begins again if a new leader finds it cut or unfinished. A tiered log never does.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod backups;
mod buckets;
mod cache;
mod check;
mod cluster;
mod compact;
mod comparison;
mod cut;
mod deletion;
mod disk_copy;
mod encoding;
mod error;
mod fork;
mod head;
mod head_writer;
mod hold;
mod lease;
mod manifest;
mod object;
mod permit;
mod pinned_objects;
mod pins;
mod rate_limit;
mod read;
mod reattach;
mod remainder;
mod remote_log;
mod requests;
mod restore;
mod restore_point;
mod store;
mod table_files;
mod topic_copy;
mod upload;

pub use cache::Downloads;
pub use check::ObjectCheck;
pub use compact::{CompactionPolicy, RemoteCompaction};
pub use comparison::{IntactManifests, ObjectFault, StoreComparison};
pub use cut::{LeaderCut, LogCut, UnfinishedTransaction};
pub use deletion::{ObjectDeletion, UnusedObjects};
pub use disk_copy::{CleanerProgress, UploadedVersion};
pub use encoding::{StoredFields, VersionedObject};
pub use error::{RemoteMiss, TierError, TierFailure};
pub use head::{PartitionHead, RemoteSegment};
pub use head_writer::HeadWriter;
pub use hold::RestoreHold;
pub use lease::{LeaseKeeper, LeaseMetadata};
pub use manifest::{KeptManifest, ManifestRef, PinnedLog};
pub use rate_limit::TransferLimit;
pub use read::{RemoteBatches, RemoteView};
pub use remainder::upload_remainder;
pub use remote_log::RemoteLog;
pub use requests::StoreRetry;
pub use restore::{PartitionRestore, RestoredPart};
pub use restore_point::{FoundRecords, RestoreCaveat, RestoreExtent, RestoreLoss, RestorePoint};
pub use store::RemoteStore;
pub use table_files::{TableFiles, TableUpload};
pub use topic_copy::TopicCopy;
