//! The replicas on this broker (`partition`), and their replication: fetching from leaders and changes of the ISR
//! (`replica`).

pub mod partition;
pub mod replica;
