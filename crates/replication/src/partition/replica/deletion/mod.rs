//! Every deletion from a log. `clippy.toml` bans the deleting methods of `storage` everywhere else.
//!
//! ```text
//!   reason ─► lock the replica ─► check the reason's guards ─► delete ─► count, and note why the log starts there
//! ```
//! This module is a part of `replica`, because no other code may take the replica's lock.

#![expect(clippy::disallowed_methods, reason = "deletes from logs for all other code")]

pub(in crate::partition) mod directories;
mod guards;
mod log_start;
mod segments;
mod start_reasons;
mod tail;

pub(super) use guards::LogDeletion;
pub(in crate::partition) use log_start::skip_restored;
pub use start_reasons::StartReasons;
pub(in crate::partition) use tail::Truncation;

common::counted_reasons! {
    /// The reason to delete records. The names appear in metrics, in `drave topic show` and on disk.
    DeletionReason {
        DeleteRecords = "delete_records",
        QueueConsumed = "queue_consumed",
        ScheduleDelivered = "schedule_delivered",
        ShareStatePruned = "share_state_pruned",
        RetentionTime = "retention_time",
        RetentionSize = "retention_size",
        /// Retention across both tiers.
        TieredRetentionTime = "retention_time",
        TieredRetentionSize = "retention_size",
        /// The local copies of uploaded segments.
        LocalRetention = "local_retention",
        /// The records that were only in the object store.
        TieringDisabled = "tiering_disabled",
        /// The source of a mirror has raised its log start offset.
        MirrorSource = "mirror_source",
        /// A new mirror starts at the source's log start offset.
        MirrorStart = "mirror_source",
        /// The leader has raised its log start offset.
        LeaderStart = "adopted_from_leader",
        /// The leader's log starts after the end of this one.
        BehindLeader = "adopted_from_leader",
        /// An earlier leader has raised the log start offset in the object store.
        RemoteStart = "adopted_from_store",
        /// A follower continues after the records in the object store.
        SkipRemote = "adopted_from_store",
        /// All other replicas have deleted the records that are damaged here.
        PeerStart = "adopted_from_replicas",
        BackupRestore = "backup_restore",
        Divergence = "divergence",
        Recopy = "recopy",
        LostTail = "lost_tail",
        Failback = "failback",
        Compaction = "compaction",
        AcceptedLoss = "accepted_loss",
        TopicDeleted = "topic_deleted",
        ReplicaMoved = "replica_moved",
        /// The copy of a move to another log directory.
        MoveAbandoned = "move_abandoned",
        /// The copy that a truncation has kept.
        TruncatedCopy = "truncated_copy",
    }
}
