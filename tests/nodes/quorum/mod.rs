//! Controllers, the metadata log, and the membership of nodes.

mod clones;
mod controllers;
mod copies;
mod gone;
mod identity;
mod layouts;
mod membership;
mod metadata_repair;
mod slow_links;
mod waiting;
