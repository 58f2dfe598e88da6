//! Real processes for tests: brokers of this build, and other programs under a time limit.
#![allow(dead_code, reason = "each test binary uses only a part")]

pub mod broker;
pub mod browser;
pub mod certificates;
pub mod cluster;
pub mod docker;
pub mod java;
pub mod kafka;
pub mod kdc;
pub mod local_cluster;
pub mod lock;
pub mod port;
pub mod process;
pub mod python;
pub mod quorum;
pub mod quorum_table;
pub mod s3;
pub mod sample;
pub mod small_disk;
pub mod survivors;
pub mod terminal;
pub mod throttling_proxy;
pub mod tool_server;
pub mod wire;
