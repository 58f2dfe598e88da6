//! The interface to clocks, sockets, disks, object stores and threads, which a simulation replaces.
//!
//! Without the feature `simulation`, this is only a thin layer over the operating system. With it, one thread can
//! simulate the machines of a whole cluster (`simulation`). All other threads still use the operating system.

#![expect(clippy::disallowed_methods, reason = "the seam makes these calls for all other code")]

pub mod bucket;
mod clock;
mod clock_guard;
mod dedicated;
mod isolated;
mod machine;
pub mod net;
mod panics;
#[cfg(feature = "simulation")]
pub mod simulation;
mod steady_clock;
mod task_threads;
mod work;
pub mod workers;

pub use clock::Clock;
pub use clock_guard::{ClockDoubt, ClockGuard, ClockReading, DeletionHold};
pub use dedicated::transfer_threads;
pub use dedicated::{run_dedicated, spawn_dedicated};
pub use isolated::IsolatingDisk;
pub use machine::{boot_id, device, disk, journal_file_bytes, mount_id, write_back_chunk};
pub use panics::{CatchPanic, PLEASE_REPORT, catch_panic, end_process_on_panic};
pub use steady_clock::SteadyClock;
pub use task_threads::TaskThreads;
pub use work::{
    BlockingHandle, Thread, YIELD_BYTES, background, blocking, can_block, read_file_data, run_blocking, spawn,
};
