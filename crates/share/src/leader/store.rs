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
    /// `outcomes` are the totals with this change. `None` keeps the stored ones.
    fn write(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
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

    /// Whether a write may contain the records that the group has given up.
    fn stores_history(&self) -> bool;

    /// Whether spans of dead letters may be among them.
    fn stores_spans(&self) -> bool {
        false
    }

    fn stores_leases(&self) -> bool {
        false
    }

    /// Like [`ShareStateStore::write`], and stores the leases of its records if it can.
    fn write_leased(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        _leases: ShareLeases,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        self.write(key, change, outcomes)
    }

    /// Fences no leader.
    fn leases(
        self: Arc<Self>,
        _key: SharePartitionKey,
    ) -> BoxFuture<'static, Result<ShareLeases, ErrorCode>> {
        async { Ok(ShareLeases::default()) }.boxed()
    }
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
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        ShareStateStore::write_leased(self, key, change, outcomes, ShareLeases::default())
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

    fn stores_history(&self) -> bool {
        ShareStateClient::stores_history(self)
    }

    fn stores_spans(&self) -> bool {
        ShareStateClient::stores_spans(self)
    }

    fn stores_leases(&self) -> bool {
        ShareStateClient::stores_leases(self)
    }

    fn write_leased(
        self: Arc<Self>,
        key: SharePartitionKey,
        change: ShareStateChange,
        outcomes: Option<ShareOutcomes>,
        leases: ShareLeases,
    ) -> BoxFuture<'static, Result<(), ErrorCode>> {
        async move { ShareStateClient::write_leased(&self, key, change, outcomes, leases).await }.boxed()
    }

    fn leases(self: Arc<Self>, key: SharePartitionKey) -> BoxFuture<'static, Result<ShareLeases, ErrorCode>> {
        async move { ShareStateClient::leases(&self, key).await }.boxed()
    }
}
