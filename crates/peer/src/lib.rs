//! Private APIs between the nodes of a cluster. They use the ordinary listeners and are never advertised to clients.
//!
//! | API key | name | request | purpose |
//! |---|---|---|---|
//! | 20000 | `DESCRIBE_NODE` | `DescribeNodeRequest` | find the cluster and its leader; report one's own address |
//! | 20001 | `RAFT` | messages of `raft` | votes, log entries and snapshots |
//! | 20002 | `COMMAND` | commands of `cluster` | forward a command to the active controller |
//! | 20003 | `HEARTBEAT` | `HeartbeatRequest` | keep the session of a broker alive |
//! | 20004 | `JOIN_QUORUM` | `JoinQuorumRequest` | join the quorum as an observer, or change one's own address |
//! | 20005 | `QUORUM_ADMIN` | `AdminRequest` | describe the quorum, add and remove voters, ask for features |
//! | 20006 | `PLEDGE` | `PledgeRequest` | ask a voter for its pledge to join a new cluster |
//! | 20007 | `SHARE_STATE` | `ShareStateRequest` | read and write the progress of groups, from broker to broker |
//! | 20008 | `REPLICA_STREAM` | `StreamRequest` | receive records as a follower, and acknowledge them |
//! | 20009 | `ACT_FOR_USER` | `PresentUser` | send the next requests of the connection for a user of the console |
//! | 20010 | `RAFT_AND_HEARTBEAT` | late brokers, and a message of `raft` | as `RAFT`; the response is also a heartbeat |
//! | 20011 | `SHARE_TURNS` | a share group and a member | apply priorities to topics with different leaders |
//! | 20012 | `REPAIR_READ` | `RepairRequest` | read records that are damaged in another replica |
//! | 20013 | `FETCH_PROGRESS` | `FetchProgress` | stay in the ISR while a long response arrives |
//! | 20014 | `REVERSE` | a response | answer a controller's request on a connection that the broker has opened |
//!
//! [`PeerService`] serves the APIs of the quorum. The other side is a [`QuorumClient`], which connects to its members:
//!
//! ```text
//!   Bootstrap, MembershipTask, HeartbeatSender, QuorumAdmin, QuorumTransport (for raft), cluster
//!       └──► QuorumClient ──► PeerClient ══ many requests in flight ══► PeerService
//!                                                                           │ heartbeats, closed connections
//!                                                                           ▼
//!                                                FailureDetector ── fences brokers, replaces the leader
//! ```
//!
//! A controller sends its requests to a node that is only a broker over connections that the broker opens
//! ([`keep_reverse_connections`]).
//!
//! [`BrokerConnector`] sends Kafka's own requests to other brokers, and those of a [`ShareStateClient`]. A fetcher gets
//! a [`FetchConnection`] of its own.

#![cfg_attr(not(test), warn(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types))]

mod addressee;
mod auto_join;
mod bootstrap;
mod broker_connector;
mod console_user;
mod controller_endpoints;
mod controller_handover;
mod crash_check;
mod failure_detector;
mod feature_levels;
mod fetch_connection;
mod fetch_progress;
#[cfg(test)]
mod golden;
mod heartbeat;
mod last_attempts;
mod late_brokers;
mod leader_client;
mod lift;
mod lost_voters;
mod member_address;
mod membership;
mod message;
mod node_access;
mod peer_client;
mod piggyback;
mod quorum_admin;
mod quorum_client;
mod repair;
mod restored_copy;
mod reverse;
mod service;
mod share_state;
mod share_turns;

pub use auto_join::{has_settled_vote, keep_vote};
pub use bootstrap::{Bootstrap, BootstrapError, Pledge};
pub use broker_connector::BrokerConnector;
pub use console_user::serve_console_user;
pub use failure_detector::{FailureDetector, PeerEvent, replace_silent_leaders};
pub use feature_levels::{report_higher_levels, take_snapshot_of_lower_levels};
pub use fetch_connection::{FetchConnection, OnProgress};
pub use fetch_progress::{FetchProgress, serve_fetch_progress};
pub use heartbeat::{DesiredState, HeartbeatSender};
pub use late_brokers::LateBrokers;
pub use leader_client::{LeaderCallError, LeaderClient, LeaderRoute, RemoteLeader};
pub use lift::{LiftError, lift};
pub use member_address::MemberAddress;
pub use membership::{LocalMember, MembershipTask};
pub use node_access::{
    NodeAccess, NodePermission, NodeRefusal, PeerPrincipal, claimed_node, keep_voters_known,
};
pub use peer_client::PeerUnreachable;
pub use piggyback::{PiggybackedHeartbeats, QuorumTransport};
pub use quorum_admin::{
    ProblemSource, QuorumAdmin, QuorumDescription, QuorumError, QuorumReplica, ReplicaKey, ReportedProblem,
};
pub use quorum_client::QuorumClient;
pub use repair::{RepairRange, RepairRefusal, RepairRequest, RepairResponse, serve_repair_read};
pub use restored_copy::RestoredCopy;
pub use reverse::keep_reverse_connections;
pub use service::PeerService;
pub use share_state::{
    ShareStateClient, ShareStateHandler, ShareStateRequest, ShareStateResponse, ShareStateResult,
    serve_share_state,
};
pub use share_turns::{SessionTurns, ShareTurnsClient, serve_share_turns};

use transport::wire::header::{ACT_FOR_USER, PEER_KEYS, SHARE_STATE};

const DESCRIBE_NODE: i16 = PEER_KEYS.start;
const RAFT: i16 = PEER_KEYS.start + 1;
const COMMAND: i16 = PEER_KEYS.start + 2;
const HEARTBEAT: i16 = PEER_KEYS.start + 3;
const JOIN_QUORUM: i16 = PEER_KEYS.start + 4;
const QUORUM_ADMIN: i16 = PEER_KEYS.start + 5;
const PLEDGE: i16 = PEER_KEYS.start + 6;
const RAFT_AND_HEARTBEAT: i16 = PEER_KEYS.start + 10;
const REVERSE: i16 = PEER_KEYS.start + 14;

/// The version of all private APIs.
const VERSION: i16 = 0;
