//! The log of a coordinator shard: a partition that this broker leads.

use super::machine::{BatchKind, CoordinatorRecord, Replayed};
use common::types::{ErrorCode, LeaderEpoch, Now, Offset};
use futures_util::future::BoxFuture;

/// One partition of `__consumer_offsets` or `__transaction_state`, across leader epochs.
pub trait ShardLog: Send + Sync + 'static {
    /// Appends all `records` or none, if this broker leads in `epoch`. Returns the log end offset after them.
    ///
    /// After an error nothing was appended, with one exception: after `KafkaStorageError` and `UnknownServerError` the
    /// outcome is unknown, and the shard reloads the log.
    fn append(
        &self,
        records: Vec<CoordinatorRecord>,
        batch: BatchKind,
        epoch: LeaderEpoch,
        now: Now,
    ) -> Result<Offset, ErrorCode>;

    /// Passes all entries from the log start offset to the log end offset to `replay`, in order and with their offsets,
    /// and returns the end. Blocks while it reads. Fails with `NotLeaderOrFollower` when `epoch` is over.
    fn load(&self, epoch: LeaderEpoch, replay: &mut dyn FnMut(Offset, Replayed))
    -> Result<Offset, ErrorCode>;

    /// Whether [`ShardLog::committed`] would succeed at once.
    fn is_committed(&self, end: Offset, epoch: LeaderEpoch) -> bool;

    /// Waits until the high watermark reaches `end` in the same `epoch`. Fails as soon as the epoch is over.
    fn committed(&self, end: Offset, epoch: LeaderEpoch) -> BoxFuture<'static, Result<(), ErrorCode>>;
}
