//! The public interface of the quorum.

mod common;
mod damaged;
mod far_apart;
mod keep_alives;
mod net;
mod restored;
mod secrets;
mod single;
mod three;
mod unreachable;
mod voters;
