//! When the next request of a connection is received.
//!
//! A client that exceeds a quota is told so in the response, which is sent at once, and its connection is not read for
//! this time (KIP-219). Clients that share a quota could exceed it together: their Produce requests wait for their turn
//! too.

use super::clients::{ClientLimits, QuotaBucket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// The longest wait of a request for its turn. The client was not told to wait, and must not time out.
const MAX_TURN: Duration = Duration::from_secs(10);
/// How soon a changed quota ends a pause.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The quotas of a connection's client, and the pause of the connection.
#[derive(Debug, Default)]
pub struct ClientPace {
    /// False if the connection may receive requests at any time.
    is_limited: AtomicBool,
    is_exempt: AtomicBool,
    /// Whether the bytes of the last Produce request were counted before it was received.
    is_counted: AtomicBool,
    state: Mutex<PaceState>,
}

/// Boxed, because most connections have no quota.
#[derive(Debug, Default)]
struct PaceState {
    known: Option<Box<KnownLimits>>,
    pause: Option<Box<Pause>>,
}

/// The quotas as of a revision of the rules.
#[derive(Debug)]
struct KnownLimits {
    revision: u64,
    principal: Arc<str>,
    client_id: String,
    limits: Arc<ClientLimits>,
}

#[derive(Debug)]
struct Pause {
    until: Instant,
    bucket: Arc<QuotaBucket>,
}

impl ClientPace {
    /// The quotas of the client. `find` is called if they may have changed.
    pub(super) fn limits(
        &self,
        revision: u64,
        principal: Arc<str>,
        client_id: &str,
        find: impl FnOnce(&str) -> ClientLimits,
    ) -> Arc<ClientLimits> {
        let mut state = self.state.lock();
        if let Some(known) = &state.known
            && (known.revision, &known.principal, &*known.client_id) == (revision, &principal, client_id)
        {
            return known.limits.clone();
        }
        let limits = Arc::new(find(&principal));
        let client_id = client_id.to_owned();
        state.known = Some(Box::new(KnownLimits { revision, principal, client_id, limits: limits.clone() }));
        self.note(&state);
        limits
    }

    fn note(&self, state: &PaceState) {
        let is_producer = state.known.as_ref().is_some_and(|known| known.limits.produced_bytes.is_some());
        self.is_limited.store(is_producer || state.pause.is_some(), Ordering::Relaxed);
    }

    /// Notes that the client is another node of the cluster, which has no quotas.
    pub fn exempt(&self) {
        self.is_exempt.store(true, Ordering::Relaxed);
    }

    pub fn is_exempt(&self) -> bool {
        self.is_exempt.load(Ordering::Relaxed)
    }

    /// Whether [`ClientPace::paused_until`] or [`ClientPace::admit`] may return a time.
    pub fn is_limited(&self) -> bool {
        self.is_limited.load(Ordering::Relaxed)
    }

    /// Pauses the connection, because its client was told to wait for this bucket.
    pub fn pause(&self, bucket: &Arc<QuotaBucket>, wait: Duration) {
        let until = Instant::now() + wait;
        let mut state = self.state.lock();
        if !wait.is_zero() && state.pause.as_ref().is_none_or(|pause| pause.until < until) {
            state.pause = Some(Box::new(Pause { until, bucket: bucket.clone() }));
            self.note(&state);
        }
    }

    /// The time until which to receive no request, or at which to ask again. `None` if the connection is not paused.
    pub fn paused_until(&self) -> Option<Instant> {
        if !self.is_limited() {
            return None;
        }
        let mut state = self.state.lock();
        let now = Instant::now();
        match &state.pause {
            Some(pause) if pause.until > now && pause.bucket.is_exhausted() => {
                Some(pause.until.min(now + RECHECK_INTERVAL))
            }
            _ => {
                state.pause = None;
                self.note(&state);
                None
            }
        }
    }

    /// Whether [`ClientPace::admit`] has counted the present Produce request. It does not know the client of the first
    /// request of a connection.
    pub fn take_counted(&self) -> bool {
        self.is_counted.swap(false, Ordering::Relaxed)
    }

    /// Counts the bytes of a Produce request. Returns the time at which to receive it, unless that is now.
    pub fn admit(&self, bytes: usize) -> Option<Instant> {
        if !self.is_limited() {
            return None;
        }
        let bucket = self.state.lock().known.as_ref()?.limits.produced_bytes.clone()?;
        self.is_counted.store(true, Ordering::Relaxed);
        let turn = bucket.reserve(bytes as f64).min(MAX_TURN);
        (!turn.is_zero()).then(|| Instant::now() + turn)
    }
}
