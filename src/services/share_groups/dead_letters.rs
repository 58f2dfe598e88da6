//! Writes the dead letters of share groups: records that a group rejects, or does not acknowledge in all its attempts
//! (KIP-1191).
//!
//! The leader of such a record's partition produces the dead letter to the topic that the group names. If that fails,
//! it keeps the record and tries again, whereas Apache Kafka gives the record up.

mod batch;
mod copy;
mod recovery;
mod search;

use crate::services::leaders::internal_producer::InternalProducer;
use crate::services::topics::auto_create;
use batch::LetterBatch;
use bytes::Bytes;
use common::metrics::RepeatedWarning;
use common::seam;
use common::types::{
    ErrorCode, GivenUpRange, LeaderEpoch, Offset, RedriveSource, SharePartitionKey, TopicPartition,
};
use config::{CompressionType, GroupDeadLetters, MAX_RECEIVES, is_queue};
use futures_util::future::{BoxFuture, FutureExt};
use host::configs;
use host::copy_permission::CopySetting;
use host::metadata_wait::catch_up;
use metadata::image::ConfigResource;
use peer::ShareStateClient;
use recovery::LetterComparison;
use search::{LetterCollector, LetterOrigin};
pub(crate) use search::{count_span, letters_key};
use share::leader::{DeadLetterTopics, GivenUpRecords, ShareLog};
use share::{
    CopiedRecords, FoundLetters, LetterSearch, MergedRecords, OffsetRange, RecoveredRecords, WrittenLetters,
};
use std::hash::RandomState;
use std::sync::Arc;
use storage::sync::Mutex;

/// Produces dead letters for the partitions that this broker leads.
pub struct DeadLetterProducer {
    producer: InternalProducer,
    /// Reads dead letters from their leaders.
    leaders: Arc<ShareStateClient>,
    cycle_warning: Mutex<RepeatedWarning>,
}

/// The partition for dead letters, and an empty batch for it.
struct Destination {
    topic: String,
    at: TopicPartition,
    batch: LetterBatch,
}

impl DeadLetterTopics for DeadLetterProducer {
    fn write(
        self: Arc<Self>,
        given_up: GivenUpRecords,
    ) -> BoxFuture<'static, Result<WrittenLetters, String>> {
        async move {
            let Destination { topic, at, mut batch } = self.destination(&given_up.key).await?;
            if at.topic == given_up.key.partition.topic {
                return Ok(self.leave_in_place(given_up));
            }
            let restored = match given_up.copies.clone() {
                Some(copies) => self.clone().restore(given_up.key.clone(), copies).await?,
                None => vec![],
            };
            let key = SharePartitionKey { partition: at, ..given_up.key.clone() };
            // Decompression can take long.
            let filled = seam::run_blocking(move || {
                let letters = batch.fill(&given_up, &restored)?;
                Ok::<_, ErrorCode>((letters, batch.finish()?))
            });
            let (letters, batch) =
                filled.await.map_err(|code| format!("the original records cannot be read: {code}"))?;
            let Some((records, contents)) = batch else {
                return Ok(WrittenLetters { letters, ..WrittenLetters::default() });
            };
            let epoch =
                self.producer.broker.metadata.image().topics.partition(at).map(|found| found.leader_epoch);
            let epoch = epoch.ok_or_else(|| format!("topic {topic} does not exist"))?;
            let appended = self
                .producer
                .append(at, records)
                .await
                .map_err(|reason| format!("topic {topic}: {reason}"))?;
            let sources = contents.sources(at, epoch, appended.base_offset);
            if sources.iter().any(GivenUpRange::is_copied) {
                let confirmed = self.confirm_epoch(key, epoch, appended.base_offset).await;
                confirmed.map_err(|code| format!("topic {topic}: {code}"))?;
            }
            Ok(WrittenLetters { letters, sources, log_start: Some((at, appended.log_start)) })
        }
        .boxed()
    }

    fn restore(
        self: Arc<Self>,
        key: SharePartitionKey,
        copies: CopiedRecords,
    ) -> BoxFuture<'static, Result<Vec<Bytes>, String>> {
        async move {
            let CopiedRecords { at, epoch, offsets } = copies;
            let Some(name) = self.name_of(at)? else { return Ok(vec![]) };
            let first = offsets[0].1;
            let last = offsets.iter().fold(first, |last, (_, letter)| last.max(*letter));
            let failure = |code| format!("partition {name}: {code}");
            let read = self.leaders.dead_letters(letters_key(at), first, last).await.map_err(failure)?;
            let restored =
                seam::run_blocking(move || copy::restore(&key, &read.into(), epoch, &offsets)).await;
            restored.ok_or_else(|| failure(ErrorCode::CorruptMessage))
        }
        .boxed()
    }

    fn find(
        self: Arc<Self>,
        key: SharePartitionKey,
        search: LetterSearch,
    ) -> BoxFuture<'static, Result<FoundLetters, String>> {
        async move {
            let Some(name) = self.name_of(search.at)? else {
                return Ok(FoundLetters { letters: vec![], last: search.records.last });
            };
            search::find(&self.leaders, &key, search)
                .await
                .map_err(|code| format!("partition {name}: {code}"))
        }
        .boxed()
    }

    fn recover(
        self: Arc<Self>,
        key: SharePartitionKey,
        log: Arc<dyn ShareLog>,
        epoch: LeaderEpoch,
        MergedRecords { records, previous, limit }: MergedRecords,
    ) -> BoxFuture<'static, Result<Option<RecoveredRecords>, String>> {
        async move {
            // A former leader of the dead-letter topic would lack the latest dead letters.
            catch_up(&self.producer.broker.metadata).await.map_err(|code| format!("the metadata: {code}"))?;
            let Destination { topic, at, batch } = self.destination(&key).await?;
            // If the destination has changed, the dead letters may be in either partition.
            let has_all = at.topic != key.partition.topic && previous.is_none_or(|previous| previous == at);
            let Some(source) = batch.copied().filter(|_| has_all) else { return Ok(None) };
            let failure = |code| format!("topic {topic}: {code}");
            let (first, end) = self.leaders.bounds(letters_key(at), None).await.map_err(failure)?;
            let letters = OffsetRange { first, last: end - 1 };
            let search = LetterSearch { at, epoch: LeaderEpoch(i32::MAX), letters, records, limit };
            let mut found =
                LetterCollector::new(&key, LetterOrigin::Topic(source, key.partition.topic), search);
            found.hasher = Some(RandomState::new());
            let found = found.read(&self.leaders).await.map_err(failure)?;
            let Some(comparison) = LetterComparison::new(found) else { return Ok(None) };
            comparison
                .run(log, epoch)
                .await
                .map(Some)
                .map_err(|code| format!("the original records cannot be read: {code}"))
        }
        .boxed()
    }

    fn exists(&self, at: TopicPartition) -> bool {
        self.producer.broker.metadata.peek().topics.is_kept(at.topic)
    }
}

impl DeadLetterProducer {
    pub fn new(producer: InternalProducer, leaders: Arc<ShareStateClient>) -> DeadLetterProducer {
        DeadLetterProducer { producer, leaders, cycle_warning: Mutex::default() }
    }

    /// `topic-partition` for a partition with dead letters. `None` if it is deleted for good.
    fn name_of(&self, at: TopicPartition) -> Result<Option<String>, String> {
        match self.producer.broker.metadata.image().topics.by_id(at.topic) {
            Some(topic) => Ok(Some(format!("{}-{}", topic.name, at.partition))),
            None if self.exists(at) => {
                Err("the dead-letter topic was deleted, but can still be restored".into())
            }
            None => Ok(None),
        }
    }

    /// A record of the dead-letter topic serves as its own dead letter. Another one would be delivered and fail again,
    /// and grow with each round.
    fn leave_in_place(&self, GivenUpRecords { key, log, letters, .. }: GivenUpRecords) -> WrittenLetters {
        if self.cycle_warning.lock().admit(self.producer.broker.clock.mono()) {
            tracing::warn!(
                group = key.group,
                partition = log.name(),
                "a share group has failed to process records of its own dead-letter topic; they stay there without \
                 new dead letters: unsubscribe the group from that topic"
            );
        }
        let log_start = log.published().current().log_start;
        let in_log = letters.iter().filter_map(|letters| letters.offsets.starting_at(log_start));
        let sources = in_log.map(|offsets| offsets.with_source(Some(RedriveSource::Retained))).collect();
        WrittenLetters { letters, sources, log_start: None }
    }

    /// Checks that the batch at `offset` was written in `epoch` or before, as a redrive would ignore it otherwise. The
    /// metadata of this broker may be outdated, and a Produce response does not contain the epoch.
    async fn confirm_epoch(
        &self,
        letters: SharePartitionKey,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let (_, end) = self.leaders.bounds(letters, Some(epoch)).await?;
        if end <= offset {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        Ok(())
    }

    /// The partition for the dead letters of a share partition, by the present settings.
    async fn destination(&self, key: &SharePartitionKey) -> Result<Destination, String> {
        let broker = &self.producer.broker;
        let mut image = broker.metadata.image();
        let GroupDeadLetters { topic, copies_records } =
            image.configs.dead_letters(&key.group).ok_or("the group no longer has a dead-letter topic")?;
        let config = configs::effective(&broker.config, &image);
        let prefix = config.dead_letter_topics.name_prefix.as_deref().unwrap_or_default();
        let is_for_sqs = image.configs.has_dead_letter_queue(&key.group);
        if !is_for_sqs && !topic.starts_with(prefix) {
            return Err(match image.configs.get(&ConfigResource::group(&key.group), MAX_RECEIVES) {
                Some(_) => format!("queue {topic}, which its RedrivePolicy names, does not exist"),
                None => format!("topic {topic}: its name does not begin with {prefix}"),
            });
        }
        let source =
            image.topics.by_id(key.partition.topic).ok_or("the source topic no longer exists")?.clone();
        broker
            .authorize_copy(&image, CopySetting::DeadLetters { group: &key.group }, &source.name, &topic)
            .map_err(|denied| format!("{denied}; {}", denied.remedy()))?;
        if image.topics.by_name(&topic).is_none() && config.dead_letter_topics.auto_create {
            auto_create::for_dead_letters(broker, &topic).await;
            image = broker.metadata.image();
            broker.replicas.caught_up(image.applied.index).await;
        }
        let found = image.topics.by_name(&topic).ok_or_else(|| format!("topic {topic} does not exist"))?;
        let settings = configs::of_topic(&config, &image, &topic);
        if !is_for_sqs && !settings.takes_dead_letters {
            return Err(format!("topic {topic} does not have errors.deadletterqueue.group.enable=true"));
        }
        if image.configs.is_queue_of(&source.name, &key.group) && settings.cleanup.compact {
            return Err(format!("topic {topic} is compacted, and would lose records that the queue deletes"));
        }
        // A queue deletes the records of unlisted groups too.
        let deletes = image.configs.of(&ConfigResource::topic(&source.name)).is_some_and(|own| is_queue(own));
        let copies_records = copies_records.unwrap_or(deletes);
        let partition = key.partition.partition % found.partition_count().max(1);
        let at = TopicPartition { topic: found.id, partition };
        let max_bytes = settings.max_message_bytes.max(0) as usize;
        let mut batch =
            LetterBatch::new(key, &source.name, copies_records, max_bytes, broker.clock.now().wall);
        batch.keeps_codec = settings.compression.codec == CompressionType::Producer;
        Ok(Destination { topic, at, batch })
    }
}
