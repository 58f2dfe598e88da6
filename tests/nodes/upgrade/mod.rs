//! Upgrades from earlier releases, and downgrades.

mod aborted_records;
mod feature_levels;
mod kafka_4_4;
mod mirrors;
mod releases_page;
mod rolling;
