//! Why a node does not start, or stops: one line for the operator.

use crate::services::access::node_security::ListenerSecurityError;
use common::types::{BrokerId, ErrorCode};
use config::InvalidSetting;
use net::BindError;
use peer::{BootstrapError, LiftError};
use raft::StartError;
use std::io;
use std::path::PathBuf;
use storage::dirs::DirsError;
use thiserror::Error;
use tiered::TierError;
use transport::tls::InvalidSecurity;

#[derive(Debug, Error)]
pub enum BrokerError {
    #[error("{0}; correct one of these settings")]
    Settings(#[from] InvalidSetting),
    #[error(transparent)]
    Dirs(#[from] DirsError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(transparent)]
    Protection(#[from] ListenerSecurityError),
    #[error(transparent)]
    RemoteStore(#[from] TierError),
    #[error("connections to other nodes: {0}")]
    Dialers(#[from] InvalidSecurity),
    #[error(transparent)]
    Metadata(#[from] MetadataRuntimeError),
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the controller rejected this broker's registration: {0}")]
    Refused(ErrorCode),
    #[error("the cluster uses feature levels that this release does not support; upgrade this node")]
    OldRelease,
    #[error("another running broker has node.id {0}; give each node its own node.id")]
    SameId(BrokerId),
    #[error("another process has registered as node {0}; give each node its own node.id")]
    Replaced(BrokerId),
    #[error("broker {0} was unregistered from the cluster; restart it to register again")]
    Unregistered(BrokerId),
    #[error("all log directories have failed")]
    AllDirsFailed,
}

impl BrokerError {
    /// Whether the node has to start again, and needs no operator for that.
    pub fn needs_restart(&self) -> bool {
        matches!(self, BrokerError::Metadata(MetadataRuntimeError::Restored))
    }
}

#[derive(Debug, Error)]
pub enum MetadataRuntimeError {
    #[error(
        "the controllers have resumed from a backup or from incomplete metadata; this node has to restart, to fetch \
         their metadata and compare its logs"
    )]
    Restored,
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    #[error(transparent)]
    Lift(#[from] LiftError),
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error(transparent)]
    Dirs(#[from] DirsError),
    #[error("{}: another process is using this metadata log", .0.display())]
    InUse(PathBuf),
    #[error("the metadata log has failed: {0}")]
    Failed(String),
    #[error(
        "CLUSTER_ID is {configured}, but these directories belong to cluster {found}; correct CLUSTER_ID or \
         choose other directories"
    )]
    ClusterId { configured: String, found: String },
    #[error("{}: this metadata directory belongs to node {other}; correct node.id or metadata.log.dir, or delete the directory if it never joined a cluster", dir.display())]
    OtherNode { dir: PathBuf, other: BrokerId },
    #[error("the controller refused to form the cluster: {0}")]
    Form(ErrorCode),
    #[error(transparent)]
    Io(#[from] io::Error),
}
