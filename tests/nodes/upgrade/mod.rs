//! Upgrades from earlier releases, and downgrades.

mod feature_levels;
mod releases_page;
mod rolling;
