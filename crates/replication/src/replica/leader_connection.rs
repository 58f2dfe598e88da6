//! The connection of a fetcher to its leader.

use bytes::Bytes;
use common::types::BrokerId;
use peer::{FetchProgress, OnProgress};
use std::future::{Future, ready};
use std::sync::Arc;
use std::time::Duration;

/// Sends a report to the leader without waiting.
pub type ProgressReporter = Box<dyn Fn(FetchProgress) + Send + Sync>;

pub trait LeaderConnections: Send + Sync + 'static {
    type Connection: LeaderConnection;
    /// A new connection, which opens with its first request. `None` if the broker's address is unknown.
    fn connect(&self, to: BrokerId) -> Option<Self::Connection>;

    fn progress_reporter(&self, _to: BrokerId) -> ProgressReporter {
        Box::new(drop)
    }
}

/// A connection with one request in flight, except for those of a stream.
pub trait LeaderConnection: Send + Sync + 'static {
    /// Connects before the next request, unless the connection is open. Returns false if that fails.
    fn open(&mut self, _timeout: Duration) -> impl Future<Output = bool> + Send {
        ready(true)
    }

    /// Sends a request and returns its response, both without headers. `None` if the connection fails, or is silent for
    /// `timeout`.
    fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        on_progress: OnProgress<'_>,
    ) -> impl Future<Output = Option<Bytes>> + Send;

    /// Sends a request of a stream, without waiting for a response. Returns false if the connection is closed.
    fn send(
        &mut self,
        _key: i16,
        _version: i16,
        _body: &[u8],
        _timeout: Duration,
    ) -> impl Future<Output = bool> + Send {
        ready(false)
    }

    /// The next frame of a stream. Nothing is lost if the future is dropped. With `may_block`, the task may be unable
    /// to react to anything else for a moment.
    fn receive(
        &mut self,
        _timeout: Duration,
        _may_block: bool,
        _on_progress: OnProgress<'_>,
    ) -> impl Future<Output = Option<Bytes>> + Send {
        ready(None)
    }

    /// Whether [`LeaderConnection::receive`] returns without a read.
    fn has_response(&self) -> bool {
        false
    }
}

impl LeaderConnections for Arc<peer::BrokerConnector> {
    type Connection = peer::FetchConnection;
    fn connect(&self, to: BrokerId) -> Option<peer::FetchConnection> {
        self.fetch_connection(to)
    }

    fn progress_reporter(&self, to: BrokerId) -> ProgressReporter {
        // A shared connection would run on the thread of another fetcher, whose disk may hang.
        let brokers = self.separate();
        Box::new(move |progress| progress.send(&brokers, to))
    }
}

impl LeaderConnection for peer::FetchConnection {
    async fn open(&mut self, timeout: Duration) -> bool {
        let opened = peer::FetchConnection::open(self, timeout).await;
        opened.inspect_err(|error| tracing::debug!(%error, "a connection to a leader failed")).is_ok()
    }

    async fn call(
        &mut self,
        key: i16,
        version: i16,
        body: Bytes,
        timeout: Duration,
        on_progress: OnProgress<'_>,
    ) -> Option<Bytes> {
        let response = peer::FetchConnection::call(self, key, version, &body, timeout, on_progress).await;
        response.inspect_err(|error| tracing::debug!(%error, "a fetch from a leader failed")).ok()
    }

    async fn send(&mut self, key: i16, version: i16, body: &[u8], timeout: Duration) -> bool {
        peer::FetchConnection::send(self, key, version, body, timeout).await.is_ok()
    }

    async fn receive(
        &mut self,
        timeout: Duration,
        may_block: bool,
        on_progress: OnProgress<'_>,
    ) -> Option<Bytes> {
        let response = peer::FetchConnection::receive(self, timeout, may_block, on_progress).await;
        response
            .inspect_err(|error| tracing::debug!(%error, "a replication stream from a leader failed"))
            .ok()
    }

    fn has_response(&self) -> bool {
        peer::FetchConnection::has_response(self)
    }
}
