//! Tests of the messages that this folder defines.

mod kafka;
mod kafka_4_4;
mod rules;
