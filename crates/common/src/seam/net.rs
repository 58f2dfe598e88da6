//! Sockets of the kernel, or of a simulated network.

mod kernel;

#[cfg(not(feature = "simulation"))]
pub use kernel::*;

#[cfg(feature = "simulation")]
mod either;
#[cfg(feature = "simulation")]
pub use either::*;
