//! The errors of backups and restores. Each becomes text where it enters the report of a job.

use common::problems::abridged;
use common::types::ErrorCode;
use host::steps::{MayPass, StepError};
use metadata::change::Operation;
use metadata::controller::ApiError;
use tiered::TierError;

const RESTORE_AGAIN: &str = "to restore it again, delete it first, or use --topic with another name for --as";

pub(crate) type BackupResult<T> = Result<T, BackupError>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    // The store and the cluster.
    #[error(transparent)]
    Store(#[from] TierError),
    #[error(transparent)]
    Step(#[from] StepError),
    #[error("{}{}", .0.message, remedy(.0.code))]
    Rejected(ApiError),
    #[error(
        "backups require an object store: set drave.remote.storage.url on all nodes. To read the backups in a store \
         without that, run `drave backup list --from URL`"
    )]
    NoStore,
    #[error("the cluster cannot use its object store: {0}; see `drave status`")]
    UnusableStore(TierError),
    #[error("--from: {0}")]
    InvalidSource(TierError),
    #[error("{action} requires the {operation:?} permission on topic {topic:.249}")]
    Forbidden { action: &'static str, operation: Operation, topic: String },
    #[error(transparent)]
    LastingWork(#[from] host::lasting_work::LastingWorkError),
    #[error("under the name {new_name}, the records would escape the ACL {acl}: add it for that name first")]
    EscapesDenial { new_name: String, acl: String },
    #[error(
        "ACLs protected these records, but this cluster has no authorizer, and other machines can reach it: start its \
         nodes with authorizer.class.name and super.users, or with listeners on localhost"
    )]
    OpenCluster,

    // Taking a backup.
    #[error("another backup, or the deletion of one, has interrupted it: run `drave backup create`")]
    Superseded,
    /// With its first gap.
    #[error("{0}")]
    Incomplete(String),

    // Choosing a backup. A place is a phrase such as "in s3://bucket".
    #[error("there is no backup {place}: check the URL or store id of --from")]
    EmptySource { place: String },
    #[error("there is no {which} {place}: {advice}")]
    NoBackup { which: String, place: String, advice: String },
    #[error("no {which} {place} contains topic {topic}: {advice}")]
    NoBackupOfTopic { which: String, place: String, topic: String, advice: String },
    #[error("there is no such backup {place}: see `drave backup list --all`")]
    NoSuchBackup { place: String },
    #[error("this cluster has no backup: run `drave backup create`, or use --from")]
    NoOwnBackup,
    #[error("this cluster has no backup {0}: see `drave backup list --all`")]
    UnknownNumber(u64),
    #[error("backup {0} no longer exists: see `drave backup list --all`")]
    Expired(u64),
    #[error("backup {0} of the plan no longer exists: repeat the command")]
    ExpiredPlan(u64),
    #[error("no backup was verified: run the command again")]
    NothingVerified,
    #[error("{0} clusters have backups: choose one from `drave backup list` with --from")]
    SeveralClusters(usize),
    #[error(
        "{0} clusters have backups: choose one from `drave backup list --from URL`, and pass URL/<store id> to --from"
    )]
    SeveralClustersAtUrl(usize),
    #[error("use only one of --backup, --at and --live")]
    SeveralChoices,
    #[error(
        "no backup is known to have whole transactions, so choose: --backup {0} restores the latest one, and --live adds \
         its later uploads. Either may have only a part of some transactions"
    )]
    NoInstant(u64),
    #[error(
        "the last backup with whole transactions is {age} older than the latest one, so choose: --backup {whole} \
         restores it, whereas --backup {latest} and --live may have only a part of some transactions"
    )]
    OldInstant { whole: u64, latest: u64, age: String },

    // Deleting and erasing.
    #[error("the store has no cluster {0:.64}: see `drave backup list`")]
    UnknownCluster(String),
    #[error("that is the store id of this cluster: delete its backups by their numbers")]
    OwnCluster,
    #[error("that cluster is still running: stop all its nodes first")]
    RunningCluster,
    #[error("a restore is reading its backups, or was interrupted within the last hour")]
    Held,
    #[error("the restore of its topic {0} has not finished: repeat `drave backup restore`")]
    UnfinishedRestore(String),
    #[error("--before requires an offset above 0")]
    InvalidOffset,
    #[error("topic {0} is protected: set drave.deletion.protection=false first")]
    Protected(String),
    #[error("no backup of this cluster contains topic {0:.249}")]
    UnknownTopic(String),

    // Restoring.
    #[error("another restore is running: repeat its command to follow it")]
    RestoreRunning,
    #[error("--config cannot change remote.storage.enable: change it after the restore")]
    ChangesTiering,
    #[error(
        "a whole backup is restored only into an empty cluster, and this one contains the topics {}: restore single \
         topics with --topic, or use a new cluster",
        abridged(.0)
    )]
    NotEmpty(Vec<String>),
    #[error(
        "this cluster contains topics from another backup of the original, and mixing two backups could skip records: \
         choose that one with --backup, use an empty cluster, or restore single topics with --topic"
    )]
    MixedBackups,
    #[error(
        "the credentials in the backup cannot be decrypted: start the brokers with the drave.backup.encryption.key of \
         the original cluster, or use --without-credentials"
    )]
    WrongKey,
    #[error("the members of these groups would start without their offsets, so stop them first: {}", abridged(.0))]
    ActiveGroups(Vec<String>),
    #[error("the cluster's settings cannot be restored: {0}")]
    ClusterSettings(Box<BackupError>),
    #[error("topic {0} exists: choose another name with --as")]
    TopicExists(String),
    #[error(
        "its records were erased from backup {0}; an earlier topic of this name requires --backup or --at"
    )]
    Erased(u64),
    #[error("its later uploads have changed since the plan: repeat the command")]
    OutdatedPlan,
    #[error("it lacks backed-up records: choose another backup, or restore the rest with --accept-loss")]
    LacksRecords,
    #[error(
        "an interrupted restore has begun to write other records: choose its backup with --backup, or delete the topic \
         and repeat the command"
    )]
    OtherRecordsWritten,
    /// With a summary of the losses, if it is known.
    #[error(
        "it was restored without some backed-up records{}; {remedy}",
        .0.as_ref().map_or(String::new(), |losses| format!(" ({losses})")),
        remedy = RESTORE_AGAIN
    )]
    RestoredPartly(Option<String>),
    #[error("it was restored from another backup, or with --live; {remedy}", remedy = RESTORE_AGAIN)]
    RestoredDifferently,
    #[error("partition {partition} accepts no records ({}); see `drave status`", describe_stall(.cause))]
    Stalled { partition: i32, cause: StepError },
}

fn remedy(code: ErrorCode) -> &'static str {
    if code == ErrorCode::InvalidReplicationFactor { " Start more brokers, or use --replicas." } else { "" }
}

fn describe_stall(cause: &StepError) -> String {
    match cause {
        StepError::Cluster(ErrorCode::KafkaStorageError) => "its leader's disk is full or has failed".into(),
        _ => cause.to_string(),
    }
}

impl From<ErrorCode> for BackupError {
    fn from(code: ErrorCode) -> BackupError {
        BackupError::Step(code.into())
    }
}

impl From<ApiError> for BackupError {
    fn from(error: ApiError) -> BackupError {
        BackupError::Rejected(error)
    }
}

impl MayPass for BackupError {
    fn may_pass(&self) -> bool {
        match self {
            BackupError::Store(error) => error.may_pass(),
            BackupError::Step(error) => error.may_pass(),
            _ => false,
        }
    }
}
