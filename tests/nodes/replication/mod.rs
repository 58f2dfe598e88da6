//! Leaders, followers, reassignments and balancing.

mod balancer;
mod cluster;
mod conflicts;
mod leaderships;
mod nearest;
mod restored_disks;
mod throttle;
mod unreachable;
