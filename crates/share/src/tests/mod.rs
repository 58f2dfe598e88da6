//! Tests of a share partition: text scenarios, and random operations beside a model.

mod leases;
mod model;
mod order;
mod ranges;
mod retries;
pub(crate) mod saved;
mod scenarios;
mod soak;
mod spans;
