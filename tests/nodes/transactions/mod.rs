//! Transactions and exactly-once processing.

mod exactly_once;
mod open_transactions;
mod producers;
mod recovery;
