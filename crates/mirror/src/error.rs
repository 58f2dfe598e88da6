//! The errors of mirrors. Each becomes text where it enters a report, the findings of a pass or a partition's status.

use client::ClientError;
use common::mirror::{NameMatcher, NamePatterns};
use common::types::{ErrorCode, Offset};
use config::SHARE_ORDER;
use host::steps::StepError;
use metadata::change::{AclResourceType, Operation};
use metadata::controller::ApiError;
use mirror_fetcher::SourceError;
use storage::batch::{CursorError, UnreadableBatch};

pub(crate) const MAX_NAME_BYTES: usize = 100;

pub(crate) type MirrorResult<T> = Result<T, MirrorError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum MirrorError {
    // The source.
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error("the source cluster is not responding")]
    SilentSource,
    #[error("the source has no address: set one with --from-bootstrap")]
    NoAddress,
    #[error("the source's address leads to cluster {found}, but the mirror follows cluster {expected}")]
    OtherCluster { found: String, expected: String },
    #[error("the source advertises the addresses of this cluster: check --from-bootstrap and --bootstrap")]
    OwnCluster,
    #[error(
        "the source topic was deleted and created again; delete the topic at the target to copy the new one"
    )]
    OriginalReplaced,
    #[error("the source's leader epoch has decreased: the topic was created again, or restored")]
    EpochDecreased,
    #[error("{0} is offline at the source")]
    OfflineAtSource(String),
    #[error("__consumer_offsets is offline at the source, which hides groups")]
    HiddenGroups,
    #[error("its settings at the source cannot be read")]
    UnknownSettings,
    #[error("the source returns no records at offset {0}; try again")]
    NoRecords(Offset),
    #[error("it exceeds {mebibytes} MiB")]
    LargeRegistry { mebibytes: usize },
    #[error("it is still being loaded")]
    LoadingRegistry,

    // This cluster.
    #[error("this cluster: {0}")]
    Local(#[from] StepError),
    #[error("{}", .0.message)]
    Rejected(ApiError),
    #[error("{principal} lacks the {operation:?} permission on {kind:?}:{name} in this cluster")]
    Forbidden { principal: String, operation: Operation, kind: AclResourceType, name: String },
    #[error(transparent)]
    LastingWork(#[from] host::lasting_work::LastingWorkError),
    #[error("{0} was deleted")]
    Deleted(String),
    #[error("{0} is offline")]
    Offline(String),
    #[error("{0} is offline at the target, or has too few in-sync replicas: see drave status")]
    Unsettled(String),
    #[error("it cannot be read at the target ({0}); see drave status")]
    Unreadable(ErrorCode),
    #[error(
        "the open transactions of this cluster cannot be aborted ({0}): see drave status, and repeat the command"
    )]
    OpenTransactions(ErrorCode),
    #[error("group {group}: its offsets cannot be replaced: {cause}")]
    OffsetsKept { group: String, cause: StepError },
    #[error("it has settings of its own at the target, and may serve another application")]
    LocalGroup,
    #[error("{key} cannot follow while it has members at the target; stop them", key = SHARE_ORDER)]
    OrderInUse,
    #[error("{key} cannot follow, because its members are unknown: {0}", key = SHARE_ORDER)]
    UnknownMembers(StepError),

    // The batches of either cluster.
    #[error(transparent)]
    Cursor(#[from] CursorError),
    #[error(transparent)]
    Batch(#[from] UnreadableBatch),

    // Commands that are invalid, or that the mirror's state does not allow.
    /// With the message of the parser of patterns or client settings.
    #[error("{0}")]
    Invalid(String),
    #[error(
        "a mirror's name consists of up to {max} letters, digits, '.', '_' and '-', and begins with a letter or digit",
        max = MAX_NAME_BYTES
    )]
    InvalidName,
    #[error("the replication factor must be between 1 and the number of brokers, {brokers}")]
    InvalidReplicas { brokers: usize },
    #[error("the throttle must be at least 1KiB per second; to stop copying, use drave mirror pause")]
    InvalidThrottle,
    #[error("this cluster would not enforce ACLs: set authorizer.class.name on all nodes")]
    NoAuthorizer,
    #[error(
        "the source protects its records with ACLs, but every client of this cluster could read them: set \
         authorizer.class.name on all nodes, or bind their listeners to 127.0.0.1"
    )]
    WouldExpose,
    #[error("mirror {0} does not exist")]
    Unknown(String),
    #[error("mirror {0} exists: change it with drave mirror set, or choose another name")]
    Exists(String),
    #[error("the mirror is paused: run drave mirror resume {0}")]
    Paused(String),
    #[error(
        "mirror {0} has ended, because its topics are writable. To follow the source again, run drave mirror rejoin {0}; to stay at the target, run drave mirror delete {0}, or let the source fail back"
    )]
    Ended(String),
    #[error("a failback or rejoin is unfinished: repeat it, or undo it with drave mirror resume {0}")]
    UnfinishedReturn(String),
    #[error("no topic of mirror {mirror} matches {pattern}")]
    UnusedPattern { mirror: String, pattern: String },
    #[error("{partition} does not belong to mirror {mirror}")]
    NotMirrored { partition: String, mirror: String },
    #[error("topic {0} has appeared meanwhile: repeat the command")]
    NewTopic(String),
    #[error(
        "more records would be discarded than the plan counted: stop the producers of this cluster, and repeat the command"
    )]
    OutdatedPlan,
    /// The errors among the findings of a step.
    #[error("{}", .0.join("; "))]
    Findings(Vec<String>),

    // Another error with its context.
    #[error("{0}: {1}")]
    About(String, Box<MirrorError>),
    #[error("at the source, {0}")]
    InSourceLog(Box<MirrorError>),
    #[error("{0}; no topic is added until the ACLs follow")]
    AclsBehind(Box<MirrorError>),
    #[error("{0}; if the source is lost, use drave mirror failover")]
    NotPromotable(Box<MirrorError>),
}

impl MirrorError {
    /// Names the topic, partition or kind of state that the error concerns.
    pub fn about(self, subject: &str) -> MirrorError {
        MirrorError::About(subject.into(), Box::new(self))
    }

    /// The error of a request that needs this `permission` at the source.
    pub fn of_request(error: ClientError, permission: &'static str) -> MirrorError {
        error.code().map_or(error.into(), |code| source_error(code, permission))
    }
}

impl From<ClientError> for MirrorError {
    fn from(error: ClientError) -> MirrorError {
        SourceError::Request(error).into()
    }
}

impl From<ErrorCode> for MirrorError {
    fn from(code: ErrorCode) -> MirrorError {
        StepError::Cluster(code).into()
    }
}

impl From<ApiError> for MirrorError {
    fn from(error: ApiError) -> MirrorError {
        MirrorError::Rejected(error)
    }
}

pub(crate) trait Patterns {
    fn matcher(&self) -> MirrorResult<NameMatcher>;
}

impl Patterns for NamePatterns {
    fn matcher(&self) -> MirrorResult<NameMatcher> {
        self.compile().map_err(MirrorError::Invalid)
    }
}

pub(crate) fn source_error(code: ErrorCode, permission: &'static str) -> MirrorError {
    SourceError::of_code(code, permission).into()
}

/// The line of a report for one topic or group of a response.
pub(crate) fn item_error(error: &ClientError, permission: &'static str) -> String {
    error.code().map_or_else(|| error.to_string(), |code| source_error(code, permission).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_of_the_source_names_the_option_of_mirrors() {
        let error = MirrorError::from(ClientError::NeedsTls { address: "old:9093".into() });
        assert!(error.to_string().ends_with("in the --from-config file"), "{error}");
    }
}
