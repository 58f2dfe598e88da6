//! Tells readers which partitions have changed. An idle partition costs nothing: no fetch session, fetcher or
//! background task visits it.
//!
//! ```text
//!   marks, under the partition's lock       is notified                             reads the partition
//!
//!   replica ─┬─ PublishedOffsets ─┬──────► waiters ───────────────────────────────► acks, DeleteRecords
//!            │  publish           │
//!            │                    └──────► ChangeNotifier, one per reader ──┬─────► fetch sessions
//!            │                             notify: wakes the reader         ├─────► waiting fetches, streams
//!            │                             mark_dirty: does not wake it     ├─────► fetchers
//!            │                                                              └─────► moves between log directories
//!            │
//!            └─ DirtyMarker ─────────────► DirtyPartitions, one per task ───┬─────► log maintenance
//!               mark_dirty                 nobody: tasks look regularly     ├─────► ISR check
//!                                                                           └─────► reconciler
//! ```
//!
//! A `ChangeNotifier` is a set of `DirtyPartitions` that can wake its reader. Both follow one rule:
//!
//! ```text
//!   replica   change the partition ─► mark it dirty
//!   reader    take the dirty set ─► read the partition
//! ```
//! No change is lost: one that comes before the read is read, one that comes after it is in the next set.

mod certainty;
mod dirty;
mod notifier;
mod offsets;
mod published;
#[cfg(test)]
mod tests;
mod wake_ups;

pub use certainty::LeaderCertainty;
pub use dirty::{BackgroundTask, DirtyByTask, DirtyMarker, DirtyPartitions};
pub use notifier::ChangeNotifier;
pub(crate) use notifier::InlineReader;
pub use offsets::{AwaitedOffset, PartitionOffsets};
pub use published::{Interest, OffsetWait, PublishedOffsets, Subscription};
pub use wake_ups::WakeUps;
