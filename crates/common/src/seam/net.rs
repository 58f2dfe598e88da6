//! Sockets of the kernel, or of a simulated network.

mod bbr;
mod kernel;

pub use bbr::BbrRestarts;

#[cfg(not(feature = "simulation"))]
pub use kernel::*;

#[cfg(feature = "simulation")]
mod either;
#[cfg(feature = "simulation")]
pub use either::*;
