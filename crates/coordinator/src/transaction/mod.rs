//! Transactions: one state machine for each partition of `__transaction_state`, whose records are those of Kafka.
//!
//! ```text
//!   InitProducerId ──► Empty ──► Ongoing ──► PrepareCommit ──► CompleteCommit ──► Ongoing …
//!                                   │    └─► PrepareAbort  ──► CompleteAbort  ──┘
//!                                   └ timeout, or another instance of the producer: PrepareAbort with the next epoch
//! ```
//! The outcome is decided once the Prepare record is committed. Markers then tell each partition of the transaction.

pub mod command;
pub mod config;
pub mod coordinator;
mod hold;
pub mod machine;
pub mod record;
mod topics;
mod transition;

#[cfg(test)]
mod tests;
