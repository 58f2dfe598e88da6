//! Upgrades from earlier releases, and downgrades.

mod feature_levels;
mod mirrors;
mod released_paths;
mod releases_page;
mod rolling;
