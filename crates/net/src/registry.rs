//! The registry of open connections: enforces the connection limits, and tells connections to close.

use std::collections::HashMap;
use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use storage::sync::Mutex;
use thiserror::Error;
use tokio::sync::Notify;
use transport::wire::ClientInfo;

/// The shutdown phase of a connection. It only advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub(super) enum ShutdownPhase {
    Serving = 0,
    /// Reads no more requests, answers those it has read, then closes.
    Draining = 1,
    /// Closes at once.
    Closing = 2,
}

/// Tells the task of one connection to close it.
#[derive(Debug, Default)]
pub(super) struct ConnectionControl {
    phase: AtomicU8,
    task: AtomicWaker,
    /// See [`ConnectionRegistry::close_clients`].
    is_of_client: AtomicBool,
    /// Set on a listener with SASL.
    client: OnceLock<Arc<ClientInfo>>,
}

impl ConnectionControl {
    /// Closes the connection at once.
    pub fn close(&self) {
        self.advance(ShutdownPhase::Closing);
    }

    pub fn mark_as_client(&self) {
        self.is_of_client.store(true, Ordering::Relaxed);
    }

    /// Makes the connection known to [`ConnectionRegistry::close_logins`].
    pub fn track_login(&self, client: &Arc<ClientInfo>) {
        self.client.get_or_init(|| client.clone());
    }

    fn advance(&self, phase: ShutdownPhase) {
        self.phase.fetch_max(phase as u8, Ordering::SeqCst);
        self.task.wake();
    }

    /// The current phase. The task is woken when it changes.
    pub(crate) fn poll_phase(&self, cx: &mut Context<'_>) -> ShutdownPhase {
        self.task.register(cx.waker());
        match self.phase.load(Ordering::SeqCst) {
            0 => ShutdownPhase::Serving,
            1 => ShutdownPhase::Draining,
            _ => ShutdownPhase::Closing,
        }
    }

    /// Waits until the server begins to stop.
    pub async fn stopping(&self) {
        poll_fn(
            |cx| if self.poll_phase(cx) == ShutdownPhase::Serving { Poll::Pending } else { Poll::Ready(()) },
        )
        .await;
    }
}

/// The connection limits of the process.
#[derive(Clone, Debug)]
pub(super) struct ConnectionLimits {
    pub all: usize,
    pub per_ip: usize,
    /// Limits of single addresses.
    pub overrides: HashMap<IpAddr, usize>,
}

impl ConnectionLimits {
    fn of(&self, ip: IpAddr) -> usize {
        self.overrides.get(&ip).copied().unwrap_or(self.per_ip)
    }
}

#[derive(Debug, Error, PartialEq, Eq)]
pub(super) enum ConnectionLimitError {
    #[error("reached max.connections={0}")]
    All(usize),
    #[error("reached max.connections.per.ip={0} for this address")]
    PerIp(usize),
    #[error("the server is shutting down")]
    Stopping,
}

/// All open connections.
#[derive(Debug)]
pub(super) struct ConnectionRegistry {
    limits: ConnectionLimits,
    table: Mutex<Table>,
    /// Notified when a connection closes.
    closed: Notify,
}

#[derive(Debug, Default)]
struct Table {
    next_id: u64,
    stopping: bool,
    controls: HashMap<u64, Arc<ConnectionControl>>,
    per_ip: HashMap<IpAddr, usize>,
}

/// The entry of a connection in the registry, removed on drop.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    registry: Arc<ConnectionRegistry>,
    pub id: u64,
    ip: IpAddr,
    pub control: Arc<ConnectionControl>,
}

impl ConnectionRegistry {
    pub fn new(limits: ConnectionLimits) -> ConnectionRegistry {
        ConnectionRegistry { limits, table: Mutex::default(), closed: Notify::new() }
    }

    /// Registers a connection. `is_broker`: its listener is for brokers only, and `max.connections` does not apply.
    pub fn register(
        self: &Arc<ConnectionRegistry>,
        ip: IpAddr,
        is_broker: bool,
    ) -> Result<ConnectionSlot, ConnectionLimitError> {
        let mut table = self.table.lock();
        table.check(ip, is_broker, &self.limits)?;
        let id = table.next_id;
        let control = Arc::new(ConnectionControl::default());
        table.next_id += 1;
        table.controls.insert(id, control.clone());
        *table.per_ip.entry(ip).or_default() += 1;
        Ok(ConnectionSlot { registry: self.clone(), id, ip, control })
    }

    pub fn len(&self) -> usize {
        self.table.lock().controls.len()
    }

    /// Advances all connections to `phase`, and refuses new ones.
    pub fn advance(&self, phase: ShutdownPhase) {
        let mut table = self.table.lock();
        table.stopping = true;
        for control in table.controls.values() {
            control.advance(phase);
        }
    }

    /// Closes the present connections, and accepts further ones.
    pub fn close_all(&self) {
        self.table.lock().controls.values().for_each(|control| control.close());
    }

    /// Closes the connections of clients that then look for their leaders and coordinators anew.
    pub fn close_clients(&self) {
        let table = self.table.lock();
        let clients = table.controls.values().filter(|control| control.is_of_client.load(Ordering::Relaxed));
        clients.for_each(|control| control.close());
    }

    /// Closes the connections with SASL whose clients are `chosen`, and returns their number.
    pub fn close_logins(&self, chosen: &dyn Fn(&ClientInfo) -> bool) -> usize {
        // New connections must not wait for the checks.
        let mut controls = Vec::from_iter(self.table.lock().controls.values().cloned());
        controls.retain(|control| control.client.get().is_some_and(|client| chosen(client)));
        controls.iter().for_each(|control| control.close());
        controls.len()
    }

    /// Waits until all connections are closed.
    pub(crate) async fn all_closed(&self) {
        loop {
            let closed = self.closed.notified();
            if self.len() == 0 {
                return;
            }
            closed.await;
        }
    }
}

impl Table {
    fn check(
        &self,
        ip: IpAddr,
        is_broker: bool,
        limits: &ConnectionLimits,
    ) -> Result<(), ConnectionLimitError> {
        if self.stopping {
            return Err(ConnectionLimitError::Stopping);
        }
        if !is_broker && self.controls.len() >= limits.all {
            return Err(ConnectionLimitError::All(limits.all));
        }
        if self.per_ip.get(&ip).copied().unwrap_or(0) >= limits.of(ip) {
            return Err(ConnectionLimitError::PerIp(limits.of(ip)));
        }
        Ok(())
    }

    fn remove(&mut self, id: u64, ip: IpAddr) {
        self.controls.remove(&id);
        if let Some(count) = self.per_ip.get_mut(&ip) {
            *count -= 1;
            if *count == 0 {
                self.per_ip.remove(&ip);
            }
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.registry.table.lock().remove(self.id, self.ip);
        self.registry.closed.notify_waiters();
    }
}
