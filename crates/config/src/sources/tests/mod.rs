//! Tests of the sources with realistic files.

mod environment;
mod properties;
mod providers;
