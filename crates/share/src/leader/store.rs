//! The share coordinator, as the leaders of partitions use it.

use common::types::{
    ErrorCode, LeaderEpoch, LoadedShareState, ShareLeases, ShareOutcomes, SharePartitionKey,
    ShareStateChange, ShareStateSummary,
};
use futures_util::future::{BoxFuture, FutureExt};
use peer::ShareStateClient;
use std::sync::Arc;

/// Keeps the state of share partitions.
pub trait ShareStateStore: Send + Sync + 'static {
    /// Reads the state, and fences earlier leaders.
    fn read(
        self: Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<LoadedShareState, ErrorCode>>;

    /// Adds changes to the state. Fails with FENCED_LEADER_EPOCH if another leader has read it since, and with
    /// FENCED_STATE_EPOCH or INVALID_REQUEST if it must be read again. After any other error, the outcome is unknown.
    ///
    /// `outcomes` are the totals with this change. `None` keeps the stored ones. `leases` are those of its records.
    fn write(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> BoxFuture<'static, Result<(), ErrorCode>>;

    /// `None` if none are stored.
    fn outcomes(
        self: Arc<Self>,
        key: SharePartitionKey,
    ) -> BoxFuture<'static, Result<Option<ShareOutcomes>, ErrorCode>>;

    /// `None` if there is no state.
    fn summary(
        self: Arc<Self>,
        key: SharePartitionKey,
    ) -> BoxFuture<'static, Result<Option<ShareStateSummary>, ErrorCode>>;

    /// Fences no leader.
    fn leases(self: Arc<Self>, key: SharePartitionKey) -> BoxFuture<'static, Result<ShareLeases, ErrorCode>>;
}

impl ShareStateStore for ShareStateClient {
    fn read(
        self: Arc<Self>,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> BoxFuture<'static, Result<LoadedShareState, ErrorCode>> {
        async move { ShareStateClient::read(&self, key, leader_epoch).await }.boxed()
    }

    fn write(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        async move { self.write_leased(key, change, outcomes, leases).await }.boxed()
    }

    fn outcomes(
        self: Arc<Self>,
        key: SharePartitionKey,
    ) -> BoxFuture<'static, Result<Option<ShareOutcomes>, ErrorCode>> {
        async move { ShareStateClient::outcomes(&self, key).await }.boxed()
    }

    fn summary(
        self: Arc<Self>,
        key: SharePartitionKey,
    ) -> BoxFuture<'static, Result<Option<ShareStateSummary>, ErrorCode>> {
        async move { ShareStateClient::summary(&self, key).await }.boxed()
    }

    fn leases(self: Arc<Self>, key: SharePartitionKey) -> BoxFuture<'static, Result<ShareLeases, ErrorCode>> {
        async move { ShareStateClient::leases(&self, key).await }.boxed()
    }
}
