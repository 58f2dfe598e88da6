//! Tiered storage: the closed segments of partitions in an object store.
//!
//! ```text
//!   clusters/<store id>                  announces a cluster; the id is random, and stored in its metadata
//!   <store id>/owner                     the lease, without which a cluster only reads
//!             /nodes/<id>                a broker's token, which stands in for the lease below `drave.version` 7
//!             /topics/<topic id>/<partition>/head      the list of segments; changes only by conditional writes
//!                                           /<offset>-<leader epoch>-<random>      batches, producer state, footer
//!             /deleted/<topic id>        the objects of this topic are to be deleted
//!             /restores/<topic id>       a restore is copying objects for this future topic
//!             /backups/<number>          metadata and the progress of groups
//! ```
//! These rules keep acknowledged records safe:
//!
//! 1. Only records below the last stable offset are uploaded, so an upload by a deposed leader does no harm.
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

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod backups;
mod buckets;
mod cache;
mod cluster;
mod compact;
mod deletion;
mod encoding;
mod error;
mod head;
mod head_writer;
mod lease;
mod object;
mod permit;
mod rate_limit;
mod read;
mod reattach;
mod remote_log;
mod requests;
mod restore;
mod store;
mod topic_copy;
mod upload;

pub use cache::Downloads;
pub use compact::{CompactionPolicy, RemoteCompaction};
pub use deletion::{ObjectDeletion, UnusedObjects};
pub use encoding::{StoredFields, VersionedObject};
pub use error::{RemoteMiss, TierError, TierFailure};
pub use head::{PartitionHead, RemoteSegment};
pub use head_writer::HeadWriter;
pub use lease::{LeaseKeeper, LeaseMetadata};
pub use rate_limit::TransferLimit;
pub use read::{RemoteBatches, RemoteView};
pub use remote_log::RemoteLog;
pub use requests::StoreRetry;
pub use restore::PartitionRestore;
pub use store::RemoteStore;
pub use topic_copy::TopicCopy;
