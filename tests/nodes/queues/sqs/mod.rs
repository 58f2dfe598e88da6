//! The SQS listeners, with real clients. The steps of most tests are in `tests/clients/sqs_*.py`.

mod actions;
pub(super) mod cluster;
mod frameworks;
mod hidden;
mod logins;
mod page;
mod suites;
mod terraform;
