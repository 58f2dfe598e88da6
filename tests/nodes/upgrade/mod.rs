//! Upgrades from earlier releases, and downgrades.

mod aborted_records;
mod defaults;
mod feature_levels;
mod lift;
mod mirrors;
mod releases_page;
mod rolling;
mod streams;
