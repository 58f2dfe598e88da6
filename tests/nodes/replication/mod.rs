//! Leaders, followers, reassignments and balancing.

mod balancer;
mod clean_stops;
mod cluster;
mod leaderships;
mod nearest;
mod replica_streams;
mod restored_disks;
mod throttle;
