//! The interface of a simulated machine. It replaces the operating system for everything on the simulation's thread.

use super::bucket::Bucket;
use crate::types::{Mono, Wall};
use futures_util::future::BoxFuture;
use std::cell::RefCell;
use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use storage::disk::Disk;

/// The machine of one simulated node.
pub trait Host: Send + Sync {
    /// The first reading of the monotonic clock of a process that starts now.
    fn first_reading(&self) -> Mono;
    fn wall(&self) -> Wall;
    fn boot_id(&self) -> String;
    fn disk(&self) -> Arc<dyn Disk>;
    fn write_back_chunk(&self) -> u64 {
        storage::disk::WRITE_BACK_CHUNK
    }
    fn bucket(&self) -> Arc<dyn Bucket>;
    /// Simulates the latency of data disks. Blocking work waits for it first.
    fn data_turn(&self) -> BoxFuture<'static, ()>;
    /// The same for the disk of the metadata log, which may be another one.
    fn metadata_turn(&self) -> BoxFuture<'static, ()>;
    fn listen(&self, at: SocketAddr) -> io::Result<Arc<dyn SimulatedListener>>;
    fn connect(&self, to: SocketAddr) -> BoxFuture<'static, io::Result<Arc<dyn SimulatedStream>>>;
}

/// A listening socket. Dropping it closes it.
pub trait SimulatedListener: Send + Sync + Debug {
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(Arc<dyn SimulatedStream>, SocketAddr)>>;
    fn local_addr(&self) -> SocketAddr;
}

/// One end of a connection. Dropping it closes it.
pub trait SimulatedStream: Send + Sync + Debug {
    /// Ready once [`SimulatedStream::try_read`] does not return `WouldBlock`.
    fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<()>;
    /// Returns the number of bytes read, 0 at the end of the stream, `WouldBlock` if there are none yet.
    fn try_read(&self, buf: &mut [u8]) -> io::Result<usize>;
    /// Ready once [`SimulatedStream::try_write`] does not return `WouldBlock`.
    fn poll_write_ready(&self, cx: &mut Context<'_>) -> Poll<()>;
    /// Returns the number of bytes written, or `WouldBlock`.
    fn try_write(&self, pieces: &[IoSlice<'_>]) -> io::Result<usize>;
    /// Shuts down the sending side.
    fn shut(&self);
    /// Whether the peer has closed the connection, or it is broken.
    fn has_hung_up(&self) -> bool;
}

thread_local! {
    static HOST: RefCell<Option<Arc<dyn Host>>> = const { RefCell::new(None) };
}

/// Runs `work` as a process of `host`.
pub fn within<T>(host: Arc<dyn Host>, work: impl FnOnce() -> T) -> T {
    let previous = HOST.replace(Some(host));
    let result = work();
    HOST.set(previous);
    result
}

/// The machine of the running simulated process. `None` on threads without a simulation.
pub fn host() -> Option<Arc<dyn Host>> {
    HOST.with_borrow(Clone::clone)
}
