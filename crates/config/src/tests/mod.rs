//! Tests of the configuration. The scenarios in text files have a legend at the top.

mod load;
mod page;
mod resolve;
mod rows;
mod secrets;
mod table;
mod topic_policy;
mod typed;
mod unenforced;
mod validate;
mod verdicts;
