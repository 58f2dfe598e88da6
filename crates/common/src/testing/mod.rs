//! Helpers for the tests of all packages.

mod bucket;
mod clock;
mod private_messages;
mod scenarios;
mod until;

pub use bucket::{BucketFault, BucketRequest, MemoryBucket};
pub use clock::{START, guard_at_start, time};
pub use private_messages::{bytes, private_message, private_messages};
pub use scenarios::{Words, come_out_as_written, replay_lines};
pub use until::{hang_limit, until};
