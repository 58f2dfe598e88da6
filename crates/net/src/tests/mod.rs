//! Tests of a server on the loopback interface with a test service.

mod closing;
mod descriptors;
mod flow;
mod limits;
mod partial_frames;
pub(super) mod service;
mod stream;
