//! Tests of the partition log through its public interface.

mod active_index;
mod append;
mod compact;
mod compacted_recovery;
mod epochs;
mod erase;
mod expired_producers;
mod expiry;
mod fixture;
mod flush;
mod group;
mod histories;
mod journal;
mod kafka;
mod large_batches;
mod lookup;
mod missing_aborts;
mod model;
mod page_cache;
mod race;
mod recover;
mod resume_points;
mod retain;
mod tiered;
mod transactions;
mod truncate;
