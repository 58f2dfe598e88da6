//! Simulated clusters: real nodes on machines that lose power, with a network that delays and breaks
//! connections and disks that are slow or fail. A seed determines everything.
//!
//! See `docs/contribute/simulation.md`. Each seed runs in a process of its own, so that a run depends on nothing
//! but its seed.
//!
//! This is no general simulator such as turmoil, which provides runtimes and connections: most of the code here
//! simulates synchronous disks, blocking work, paused processes and links that hold packets in one direction.

mod client;
mod damage;
mod disk;
mod history;
mod invariants;
mod lines;
mod machine;
mod nemesis;
mod net;
mod random;
mod scenario;
mod seeds;
mod setup;
mod trace;
mod violations;
mod world;
