//! Brokers in processes of their own, and the clients and tools that people use with them.
//!
//! Each module but `fixtures` and `support` is an area. `cargo test --test nodes mirrors::` runs the tests of one.
//!
//! A test that needs more than Rust and a C compiler is ignored, and fails if it is selected without its tools. The
//! reason is `slow` or `nightly`, `needs A, B`, or both: `slow, needs A, B`.

mod cli;
mod console;
mod ecosystem;
mod fixtures;
mod groups;
mod mirrors;
mod packaging;
mod protocol;
mod queues;
mod quorum;
mod reference;
mod replication;
mod schemas;
mod security;
mod storage;
#[path = "../support/mod.rs"]
mod support;
mod tables;
mod tiering;
mod transactions;
mod upgrade;
