//! Tests of the messages that this folder defines.

mod kafka;
mod rules;
