//! Sockets of the kernel, or of a simulated network.

mod kernel;

#[cfg(not(feature = "simulation"))]
pub use kernel::*;

#[cfg(feature = "simulation")]
mod either;
#[cfg(feature = "simulation")]
pub use either::*;

#[deprecated = "does nothing: a socket keeps the system's congestion control"]
#[derive(Debug)]
pub struct BbrRestarts;

#[expect(deprecated, reason = "the methods of a released type")]
impl BbrRestarts {
    pub fn new(_socket: Output<'_>) -> BbrRestarts {
        BbrRestarts
    }

    pub fn before_send(&mut self, _socket: Output<'_>) {}
}
