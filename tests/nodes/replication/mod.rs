//! Leaders, followers, reassignments and balancing.

mod balancer;
mod cluster;
mod conflicts;
mod default_replicas;
mod leaderships;
mod nearest;
mod redirection;
mod restored_disks;
mod throttle;
mod unreachable;
