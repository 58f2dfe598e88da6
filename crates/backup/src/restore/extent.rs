//! Decides where the records of a restored partition end.

use crate::contents::ClusterBackup;
use crate::error::BackupResult;
use common::backup_catalog::BackupErasure;
use common::types::{Offset, TopicPartition};
use config::{Overrides, is_queue, is_tiered, schedule_target};
use tiered::{FoundRecords, LogCut, RemoteLog, RestoreExtent, RestorePoint};
use transport::wire::backup::RestoreOptions;

/// One partition of the backup, as these options restore it.
pub(super) struct PartitionExtent<'a> {
    pub point: RestorePoint,
    /// `None` if the restore does not keep to the backup's instant.
    pub cut: Option<&'a LogCut>,
    time: i64,
}

impl<'a> PartitionExtent<'a> {
    /// A restore that wants the latest records, or those of one topic, takes all later uploads.
    pub fn of(
        backup: &'a ClusterBackup,
        at: TopicPartition,
        erasures: &[BackupErasure],
        options: &RestoreOptions,
    ) -> PartitionExtent<'a> {
        let mut point =
            backup.restore_point(at, erasures, extent(options, &backup.topics[&at.topic].configs));
        let is_plain = options.topic.is_none() && !options.is_live;
        let cut = backup.cut(at).filter(|_| is_plain || options.backup.is_some() || options.at.is_some());
        point.end = cut.map_or(point.end, |cut| cut.end);
        PartitionExtent { point, cut, time: backup.time }
    }

    /// The end of the records that split no transaction. `None` without a cut, and for damaged records.
    pub(crate) async fn consistent_end(
        &self,
        log: &RemoteLog,
        found: &FoundRecords,
    ) -> BackupResult<Option<Offset>> {
        let Some(cut) = self.cut.filter(|_| found.losses.is_empty()) else { return Ok(None) };
        if self.point.extent != RestoreExtent::Continued {
            return Ok(Some(cut.end));
        }
        match cut.next_transaction(log, &found.head, self.time).await {
            // Damaged later uploads do not spoil the backup.
            Err(error) if error.is_lost_object() => Ok(Some(cut.end)),
            end => Ok(Some(end?)),
        }
    }
}

/// How far beyond its backup a topic with these settings is restored.
fn extent(options: &RestoreOptions, configs: &Overrides) -> RestoreExtent {
    if options.backup.is_some() || options.at.is_some() {
        // The live copy of a compacted log may be a later version, which cannot be cut at the backup's end.
        if is_tiered(configs) { RestoreExtent::Exact } else { RestoreExtent::OwnObjects }
    } else if is_queue(configs) || schedule_target(configs).is_some() {
        // A later head may lack records whose copies are not uploaded.
        RestoreExtent::Saved
    } else if options.is_live {
        RestoreExtent::Live
    } else {
        RestoreExtent::Continued
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use RestoreExtent::*;
    use config::{REMOTE_STORAGE, SCHEDULE_TARGET};

    #[test]
    fn queues_and_schedules_never_continue_beyond_their_backup() {
        let plain = RestoreOptions::default;
        for (options, expected) in [
            (plain(), [Continued, Saved, Saved]),
            (RestoreOptions { is_live: true, ..plain() }, [Live, Saved, Saved]),
            (RestoreOptions { backup: Some(1), ..plain() }, [Exact; 3]),
            (RestoreOptions { at: Some(1), ..plain() }, [Exact; 3]),
        ] {
            let with = |key: &str| {
                extent(
                    &options,
                    &Overrides::from([(key.into(), "x".into()), (REMOTE_STORAGE.into(), "true".into())]),
                )
            };
            assert_eq!(["retention.ms", "drave.queue.groups", SCHEDULE_TARGET].map(with), expected);
        }
    }
}
