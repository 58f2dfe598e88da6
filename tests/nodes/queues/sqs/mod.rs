//! The SQS listeners, with real clients. The steps of most tests are in `tests/clients/sqs_*.py`.

mod actions;
pub mod cluster;
mod fan_out;
mod fifo;
mod frameworks;
mod hidden;
pub mod json_client;
mod logins;
mod page;
mod retries;
mod suites;
mod teams;
mod terraform;
mod undo;
