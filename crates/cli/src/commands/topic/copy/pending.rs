//! The copy of a schedule topic has its pending records, each with an absolute due time.
//!
//! A consumer would miss the records that the leader has moved within the log, and get those that are delivered.

use super::{CopyArgs, TopicWriter};
use crate::operations::consume::RecordSink;
use crate::operations::position::Position;
use crate::operations::schedules::{PendingRecords, ScheduleRole, may_have_records, schedule_role};
use crate::operations::topic_identity::TopicIdentity;
use crate::operations::topic_settings::DescribedSettings;
use crate::terminal::error::CommandError;
use crate::terminal::output::warn;
use bytes::Bytes;
use client::{ClusterClient, ClusterTopic, ConsumedRecord, NamedPartition, OffsetAt};
use common::types::{ErrorCode, counted};
use config::{SCHEDULE_TARGET, TopicSetting};
use schedule::{DueRecord, PendingRecord, SetAsideRecord};
use storage::batch::TimestampType;

/// Room for the due time of a record, and for the headers and key with which it is set aside.
const HEADER_ROOM: i32 = 4 << 10;

impl CopyArgs {
    /// Checks the arguments for the copy of a schedule. Returns the settings for a new topic.
    pub(super) async fn prepare_schedule(
        &self,
        cluster: &mut ClusterClient,
        destination: &ClusterClient,
    ) -> Result<Vec<(String, String)>, CommandError> {
        self.check_schedule_options()?;
        let CopyArgs { topic, to, .. } = self;
        // Pending records can be older than any retention.
        let mut configs =
            vec![(TopicSetting::RETENTION_MS.name, -1), (TopicSetting::RETENTION_BYTES.name, -1)];
        if let Some(settings) = DescribedSettings::of(cluster, topic).await? {
            if settings.get(SCHEDULE_TARGET) == Some(to.as_str())
                && cluster.cluster_id == destination.cluster_id
            {
                return Err(CommandError::Refused(format!(
                    "{to} is the target of {topic}, so records would arrive early and again when due: \
                     copy to a new topic"
                )));
            }
            let limit = settings.max_message_bytes();
            configs.extend(
                limit.map(|limit| (TopicSetting::MAX_MESSAGE_BYTES.name, limit.saturating_add(HEADER_ROOM))),
            );
        }
        Ok(configs.into_iter().map(|(key, value)| (key.to_owned(), value.to_string())).collect())
    }

    fn check_schedule_options(&self) -> Result<(), CommandError> {
        if self.group.is_none() && self.from == Position::Start && self.search.until.is_none() {
            return Ok(());
        }
        Err(CommandError::Usage(format!(
            "{} is a schedule: --group, --from and --until require --raw, which can miss pending records and \
             includes delivered ones",
            self.topic
        )))
    }

    pub(super) async fn copy_pending(
        &self,
        cluster: &mut ClusterClient,
        (source, partitions): (&[ClusterTopic], &[(NamedPartition, i32)]),
        role: &ScheduleRole,
        writer: &mut TopicWriter,
    ) -> Result<(), CommandError> {
        let mut next_offsets = self.prepare_destination(writer).await?;
        self.check_roles(role, writer).await?;
        let mut identity = TopicIdentity::of(source);
        let mut found = vec![];
        for partition @ (place, _) in partitions {
            let pending = PendingRecords::find(cluster, partition).await?;
            let name = format!("{}-{}", place.0, place.1);
            if pending.uncommitted > 0 {
                return Err(CommandError::Refused(format!(
                    "{name} has an open transaction: retry after it commits or aborts"
                )));
            }
            if pending.under_way > 0 {
                let count = pending.under_way;
                return Err(CommandError::Refused(format!(
                    "the target has not acknowledged {} from {name}, so a copy could deliver \
                     them twice: pause the schedule, keep its target set, and retry when the target is \
                     available",
                    counted(count, "record")
                )));
            }
            found.push((place, pending));
        }
        let limit = self.search.count.map_or(usize::MAX, |count| count as usize);
        for (place, mut pending) in found {
            while writer.written < limit
                && let Some(records) = pending.next(cluster).await?
            {
                let mut chosen = vec![];
                for record in records {
                    if writer.written + chosen.len() == limit {
                        break;
                    }
                    chosen.extend(self.copy_of(cluster, place, record, writer, &mut next_offsets).await?);
                }
                let chosen: Vec<_> = chosen.iter().map(|(index, record)| (*index, record)).collect();
                writer.push_to(&chosen)?;
                writer.flush().await.map_err(Self::with_remedy)?;
            }
        }
        identity.verify(cluster).await
    }

    /// Refuses a destination with records. Returns the end offset of each partition.
    async fn prepare_destination(&self, writer: &mut TopicWriter) -> Result<Vec<i64>, CommandError> {
        let to = &self.to;
        let partitions = writer.partitions.clone();
        let only = self.search.partition.filter(|_| writer.keeps_partitions);
        for partition @ ((_, index), _) in &partitions {
            if only.is_none_or(|only| only == *index)
                && may_have_records(&mut writer.cluster, partition).await?
            {
                return Err(CommandError::Refused(format!(
                    "{to} is not empty, so records could be delivered twice: copy the schedule to a new topic"
                )));
            }
        }
        let ends = writer.cluster.offsets(&partitions, OffsetAt::End).await?;
        Ok(partitions.iter().map(|(place, _)| ends.get(place).copied().unwrap_or(0)).collect())
    }

    /// The index of the destination partition and the record for it, unless the filter excludes the record.
    async fn copy_of(
        &self,
        cluster: &mut ClusterClient,
        place: &NamedPartition,
        (at, stored): (DueRecord, PendingRecord),
        writer: &TopicWriter,
        next_offsets: &mut [i64],
    ) -> Result<Option<(usize, ConsumedRecord)>, CommandError> {
        let aside = SetAsideRecord::of(at.due, &stored);
        let (at, original) = aside.clone().map_or((at, stored), |aside| (aside.at, aside.record));
        let mut copy = consumed(place, at, original.due_at(at.due));
        if !self.finds(cluster, &copy).await? {
            return Ok(None);
        }
        let index = writer.target_of(&copy);
        if let Some(mut aside) = aside {
            // The offset identifies a set-aside record, and the old one is unique only in the source partition.
            aside.at.offset = next_offsets[index];
            copy = consumed(place, at, aside.into_stored());
        }
        next_offsets[index] += 1;
        Ok(Some((index, copy)))
    }

    async fn finds(
        &self,
        cluster: &mut ClusterClient,
        record: &ConsumedRecord,
    ) -> Result<bool, CommandError> {
        let Some(decoder) = &self.decoder else {
            return self.search.filter.decode_and_find(cluster, record).await;
        };
        let (text, _) = decoder.decoded(cluster, record).await?;
        decoder.verdict()?;
        Ok(self.search.filter.finds_decoded(&text))
    }

    fn with_remedy(error: CommandError) -> CommandError {
        let CommandError::Client(cause) = &error else { return error };
        let settings = match cause.code() {
            Some(ErrorCode::MessageTooLarge) => "a higher max.message.bytes and no target",
            Some(ErrorCode::InvalidRecord) => "no target",
            _ => return error,
        };
        CommandError::Refused(format!(
            "{error}; the copy is incomplete: copy to a new topic with {settings}, and set the target afterwards"
        ))
    }

    /// Refuses a copy after which two schedules would deliver the same records to a topic of the same name.
    async fn check_roles(&self, role: &ScheduleRole, writer: &mut TopicWriter) -> Result<(), CommandError> {
        let CopyArgs { topic, to, .. } = self;
        if *role == ScheduleRole::Paused {
            warn(&format!("{topic} is a schedule: only its pending records are copied"));
            return Ok(());
        }
        if schedule_role(&mut writer.cluster, &writer.partitions[..1]).await? == *role {
            return Err(CommandError::Refused(format!(
                "both {topic} and its copy {to} would deliver these records: first set \
                 drave.schedule.paused=true on {topic}"
            )));
        }
        warn(&format!(
            "{topic} is a schedule: its pending records are copied, but it will still deliver them"
        ));
        Ok(())
    }
}

fn consumed((topic, partition): &NamedPartition, at: DueRecord, record: PendingRecord) -> ConsumedRecord {
    let headers = record
        .headers()
        .map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), value.map(Bytes::copy_from_slice)));
    ConsumedRecord {
        topic: topic.as_str().into(),
        partition: *partition,
        offset: at.offset,
        timestamp: record.timestamp,
        timestamp_type: TimestampType::CreateTime,
        headers: headers.collect(),
        key: record.key.map(Bytes::from),
        value: record.value.map(Bytes::from),
        deliveries: None,
        is_transactional: false,
    }
}
