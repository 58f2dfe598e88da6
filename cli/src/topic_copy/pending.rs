//! The copy of a schedule topic has its pending records, each with an absolute due time.
//!
//! A consumer would miss the records that the leader has moved within the log, and get those that are delivered.

use super::{CopyArgs, TopicWriter};
use crate::client::{ClusterClient, ConsumedRecord, PartitionPlace};
use crate::consume::RecordSink;
use crate::error::CommandError;
use crate::position::Position;
use crate::waiting::{PendingRecords, ScheduleRole, schedule_role};
use bytes::Bytes;
use schedule::{DueRecord, PendingRecord};
use std::io::{Write, stderr};
use storage::batch::TimestampType;

impl CopyArgs {
    pub(super) fn check_schedule_options(&self) -> Result<(), CommandError> {
        if self.group.is_none() && self.from == Position::Start && self.search.until.is_none() {
            return Ok(());
        }
        Err(CommandError::Usage(format!(
            "{} is a schedule: --group, --from and --until need --raw, which can miss pending records and \
             includes delivered ones",
            self.topic
        )))
    }

    /// Returns the number of copied records.
    pub(super) async fn copy_pending(
        &self,
        cluster: &mut ClusterClient,
        partitions: &[(PartitionPlace, i32)],
        role: &ScheduleRole,
        writer: &mut TopicWriter,
    ) -> Result<u64, CommandError> {
        self.check_roles(role, writer).await?;
        let mut found = vec![];
        for partition @ (place, _) in partitions {
            let pending = PendingRecords::find(cluster, partition).await?;
            let name = format!("{}-{}", place.0, place.1);
            if pending.uncommitted > 0 {
                return Err(CommandError::Refused(format!(
                    "{name} has an open transaction: try again when it has ended"
                )));
            }
            if pending.under_way > 0 {
                let count = pending.under_way;
                writeln!(
                    stderr(),
                    "drave: {count} records of {name} are copied although the target may have them"
                )?;
            }
            found.push((place, pending));
        }
        let limit = self.search.count.map_or(usize::MAX, |count| count as usize);
        for (place, mut pending) in found {
            while writer.written < limit
                && let Some(records) = pending.next(cluster).await?
            {
                let records: Vec<_> =
                    records.into_iter().map(|(at, record)| consumed(place, at, record)).collect();
                let chosen = records.iter().filter(|record| self.search.filter.finds(record));
                let chosen: Vec<_> = chosen.take(limit - writer.written).collect();
                writer.write(&chosen).await?;
            }
        }
        Ok(writer.written as u64)
    }

    /// Refuses a copy after which two schedules would deliver the same records to a topic of the same name.
    async fn check_roles(&self, role: &ScheduleRole, writer: &mut TopicWriter) -> Result<(), CommandError> {
        let CopyArgs { topic, to, .. } = self;
        if *role == ScheduleRole::Paused {
            return Ok(writeln!(stderr(), "{topic} is a schedule: only its pending records are copied")?);
        }
        let first: Vec<_> =
            writer.partitions.iter().take(1).map(|first| (first.place.clone(), first.leader)).collect();
        if schedule_role(&mut writer.cluster, &first).await? == *role {
            return Err(CommandError::Refused(format!(
                "both {topic} and its copy {to} would deliver these records: first set \
                 drave.schedule.paused=true on {topic}"
            )));
        }
        Ok(writeln!(
            stderr(),
            "drave: {topic} is a schedule: its pending records are copied, and it still delivers them"
        )?)
    }
}

fn consumed((topic, partition): &PartitionPlace, at: DueRecord, record: PendingRecord) -> ConsumedRecord {
    let record = record.due_at(at.due);
    let headers = record
        .headers()
        .map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), value.map(Bytes::copy_from_slice)));
    ConsumedRecord {
        topic: topic.clone(),
        partition: *partition,
        offset: at.offset,
        timestamp: record.timestamp,
        timestamp_type: TimestampType::CreateTime,
        headers: headers.collect(),
        key: record.key.map(Bytes::from),
        value: record.value.map(Bytes::from),
        deliveries: None,
    }
}
