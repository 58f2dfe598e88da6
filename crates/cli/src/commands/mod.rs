//! The commands of `drave`. They do not import each other: shared work belongs in `operations`.

pub mod acl;
pub mod backup;
pub mod balancer;
pub mod check;
pub mod client_list;
pub mod config;
pub mod consume;
pub mod context;
pub mod debug;
pub mod disk;
pub mod feature;
pub mod group;
pub mod import;
pub mod login;
pub mod mirror;
pub mod node;
pub mod partition;
pub mod produce;
pub mod queue;
pub mod quota;
pub mod ready;
pub mod schemas;
pub mod status;
pub mod table;
pub mod topic;
pub mod user;
