//! Tests of the group state machine: text scenarios, random operations, and records written by Kafka.

mod census;
mod command;
mod consumer_runner;
mod consumer_soak;
mod driver;
mod golden;
mod large_group;
mod memory;
mod mirrored;
mod renewals;
mod runner;
mod scenarios;
mod share_runner;
mod share_soak;
mod soak;
mod streams_runner;
mod streams_soak;
mod transactions;

/// The cases of each random test, few enough to run after every change. `PROPTEST_CASES` sets another number.
const SOAK_CASES: u32 = 40;
