mod deleted_topics;
mod driver;
mod end_txn;
mod golden;
mod hold;
mod machine;
mod soak;
