//! Transactions and idempotent producers.

pub mod hanging_transactions;
pub mod markers;
pub mod producer_ids;
pub mod topic_transactions;
pub mod transaction_calls;
pub mod transaction_client;
