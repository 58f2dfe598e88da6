//! The topics for dead letters, as the leaders of partitions use them (KIP-1191).

use super::log::ShareLog;
use crate::{
    CopiedRecords, DeadLetters, FoundLetters, LetterSearch, MergedRecords, RecoveredRecords, WrittenLetters,
};
use bytes::Bytes;
use common::types::{LeaderEpoch, SharePartitionKey, TopicPartition};
use futures_util::future::{BoxFuture, FutureExt, ready};
use std::sync::Arc;

/// Records that a group gives up, and the log that has them.
pub struct GivenUpRecords {
    pub key: SharePartitionKey,
    pub log: Arc<dyn ShareLog>,
    /// The epoch in which this broker leads the partition.
    pub epoch: LeaderEpoch,
    pub letters: Vec<DeadLetters>,
    /// Set if the first ones exist only in earlier dead letters.
    pub copies: Option<CopiedRecords>,
}

/// Writes and reads dead letters in the topics that the groups name.
pub trait DeadLetterTopics: Send + Sync + 'static {
    /// Writes the first records, as many as fit into a batch, and returns these. An error is the reason why the topic
    /// cannot be written; some records may be in it even so.
    fn write(self: Arc<Self>, given_up: GivenUpRecords)
    -> BoxFuture<'static, Result<WrittenLetters, String>>;

    /// Restores the first records from their dead letters, each as a batch with its original offset. Returns none if
    /// the first dead letter is deleted. An error is the reason why the topic cannot be read.
    fn restore(
        self: Arc<Self>,
        key: SharePartitionKey,
        copies: CopiedRecords,
    ) -> BoxFuture<'static, Result<Vec<Bytes>, String>>;

    /// Finds the dead letters of a share partition that still exist. An error is the reason why they cannot be read.
    fn find(
        self: Arc<Self>,
        _key: SharePartitionKey,
        _search: LetterSearch,
    ) -> BoxFuture<'static, Result<FoundLetters, String>> {
        ready(Err("the dead letters cannot be searched".to_owned())).boxed()
    }

    /// Finds the failed ones among the first merged records, in a log that this broker leads in `epoch`. `None` if the
    /// dead letters do not show them.
    fn recover(
        self: Arc<Self>,
        _key: SharePartitionKey,
        _log: Arc<dyn ShareLog>,
        _epoch: LeaderEpoch,
        _merged: MergedRecords,
    ) -> BoxFuture<'static, Result<Option<RecoveredRecords>, String>> {
        ready(Ok(None)).boxed()
    }

    /// Whether a partition exists, or can be restored.
    fn exists(&self, at: TopicPartition) -> bool;
}
