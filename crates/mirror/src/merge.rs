//! The three-way merge. It is defined with the metadata, because the controller applies it to settings.

pub(super) use metadata::merge::{MergeStep, merge};
