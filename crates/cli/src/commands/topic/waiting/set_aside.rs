//! `drave topic set-aside`: the records that the target of a schedule has rejected.

use super::{schedule_partitions, text};
use crate::operations::completion::topic_names;
use crate::operations::schedules::PendingRecords;
use crate::terminal::error::CommandError;
use crate::terminal::output::{Table, bytes, stdout};
use crate::terminal::screen::Screen;
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use client::{BatchWriter, ClientError, ClusterClient, NamedPartition, WriterOptions};
use common::seam::Clock;
use common::types::ErrorCode;
use schedule::SetAsideRecord;
use std::slice::from_ref;
use storage::batch::{BatchBuilder, HEADER_LEN};
use storage::compress::Codec;
use transport::wire::tagged;

/// Bytes of a key or value that a terminal shows. Many records are set aside because they are too large.
const SHOWN_BYTES: usize = 1000;
/// The limits of a batch with several records.
const BATCH_RECORDS: usize = 100;
const BATCH_BYTES: usize = 512 << 10;

#[derive(Clone, Debug, Args)]
pub(crate) struct SetAsideArgs {
    /// The name of the topic
    #[arg(add = ArgValueCompleter::new(topic_names))]
    topic: String,
    /// Only this partition
    #[arg(short, long)]
    partition: Option<i32>,
    /// Only the record at this offset
    #[arg(long, requires = "partition")]
    offset: Option<i64>,
    /// Reschedules the records for delivery
    #[arg(long)]
    resend: bool,
    /// Sets this key on resent records that have no key
    #[arg(short, long, requires = "resend", requires = "offset")]
    key: Option<String>,
    /// Deletes the records
    #[arg(long, conflicts_with = "resend")]
    discard: bool,
    /// Skips the confirmation prompt
    #[arg(short, long)]
    yes: bool,
}

/// Writes to one partition of the schedule.
struct Writer {
    place: NamedPartition,
    leader: i32,
    /// `None` before the first batch, and after a refused one.
    batches: Option<BatchWriter<()>>,
}

impl SetAsideArgs {
    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        // It reads the whole topic.
        screen.need_terminal()?;
        let mut partitions = schedule_partitions(cluster, &self.topic).await?;
        partitions.retain(|((_, index), _)| self.partition.is_none_or(|wanted| wanted == *index));
        if self.discard && !self.yes {
            let listing = SetAsideArgs { discard: false, ..self.clone() };
            listing.process(cluster, screen, &partitions).await?;
            screen.confirm(&format!("Delete these set-aside records from {}?", self.topic), false)?;
        } else if self.discard {
            screen.end_plan()?;
        }
        self.process(cluster, screen, &partitions).await
    }

    /// Lists, resends or discards the chosen records.
    async fn process(
        &self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
        partitions: &[(NamedPartition, i32)],
    ) -> Result<(), CommandError> {
        let mut table = Table::new(&["due", "partition", "offset", "reason", "key", "value"]);
        let (mut found, mut rejected) = (0, 0);
        let limit = if screen.may_abridge(stdout()) { SHOWN_BYTES } else { usize::MAX };
        for partition in partitions {
            let mut pending = PendingRecords::find(cluster, partition).await?;
            self.check_unique(cluster, &pending).await?;
            let (place, leader) = partition.clone();
            let index = place.1;
            let mut writer = Writer { place, leader, batches: None };
            while let Some(records) = pending.next(cluster).await? {
                let all = records.into_iter().filter_map(|(at, record)| SetAsideRecord::of(at.due, &record));
                let chosen =
                    Vec::from_iter(all.filter(|it| self.offset.is_none_or(|wanted| wanted == it.at.offset)));
                found += chosen.len();
                if self.resend || self.discard {
                    rejected += self.settle_all(cluster, screen, &mut writer, &chosen).await?;
                    continue;
                }
                for SetAsideRecord { at, reason, record } in chosen {
                    let [key, value] =
                        [record.key, record.value].map(|part| abridged(part.as_deref(), limit).into());
                    table.push([at.due.into(), index.into(), at.offset.into(), reason.into(), key, value]);
                }
            }
        }
        if partitions.is_empty() || (found == 0 && self.offset.is_some()) {
            return Err(CommandError::NotFound(format!(
                "{} contains no matching set-aside record",
                self.topic
            )));
        }
        match (self.resend, self.discard) {
            (true, _) => screen.tell(format!("records resent: {}", found - rejected))?,
            (_, true) => screen.tell(format!("records discarded: {}", found - rejected))?,
            _ => screen.show(table)?,
        }
        if rejected > 0 {
            return Err(CommandError::Refused(format!("records that remain set aside: {rejected}")));
        }
        Ok(())
    }

    /// Records that were copied from another schedule can share an offset with others.
    async fn check_unique(
        &self,
        cluster: &mut ClusterClient,
        pending: &PendingRecords,
    ) -> Result<(), CommandError> {
        let Some(offset) = self.offset.filter(|_| self.resend || self.discard) else { return Ok(()) };
        let (mut pending, mut count) = (pending.clone(), 0);
        while let Some(records) = pending.next(cluster).await? {
            let aside = records.iter().filter_map(|(at, record)| SetAsideRecord::of(at.due, record));
            count += aside.filter(|aside| aside.at.offset == offset).count();
        }
        if count > 1 {
            return Err(CommandError::Refused(format!(
                "{count} set-aside records have offset {offset}: omit --offset to select all records, or move the \
                 schedule with drave topic copy, which renumbers them"
            )));
        }
        Ok(())
    }

    fn rejection(&self, aside: &SetAsideRecord, error: &ClientError) -> String {
        let message = format!("offset {} of {error}", aside.at.offset);
        if error.code() != Some(ErrorCode::MessageTooLarge) {
            return message;
        }
        let size = HEADER_LEN + self.batch(from_ref(aside), aside.record.codec).len();
        format!("{message}; raise max.message.bytes on {} and its target to at least {size}", self.topic)
    }

    /// Returns the number of rejected records. A batch is rejected whole, so its records are then tried one by one.
    async fn settle_all(
        &self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
        writer: &mut Writer,
        chosen: &[SetAsideRecord],
    ) -> Result<usize, CommandError> {
        let is_rejection = |error: &ClientError| {
            matches!(error.code(), Some(ErrorCode::InvalidRecord | ErrorCode::MessageTooLarge))
        };
        let alike = chosen.chunk_by(|a, b| a.record.codec == b.record.codec);
        let mut rejected = 0;
        for some in Vec::from_iter(alike.flat_map(|alike| alike.chunks(BATCH_RECORDS))) {
            let batch = self.batch(some, some[0].record.codec);
            if some.len() > 1 && batch.len() <= BATCH_BYTES {
                match writer.append(cluster, batch).await {
                    Ok(()) => continue,
                    Err(error) if is_rejection(&error) => {}
                    Err(error) => return Err(error.into()),
                }
            }
            for aside in some {
                match self.settle(cluster, writer, aside).await {
                    Err(error) if is_rejection(&error) => {
                        rejected += 1;
                        screen.warn(self.rejection(aside, &error))?;
                    }
                    outcome => outcome?,
                }
            }
        }
        Ok(rejected)
    }

    /// Resends or discards a record.
    async fn settle(
        &self,
        cluster: &mut ClusterClient,
        writer: &mut Writer,
        aside: &SetAsideRecord,
    ) -> Result<(), ClientError> {
        match writer.append(cluster, self.batch(from_ref(aside), aside.record.codec)).await {
            // The record may have fitted only with the compression of its producer, which copies do not keep.
            Err(error) if error.code() == Some(ErrorCode::MessageTooLarge) => {
                writer.append(cluster, self.batch(from_ref(aside), Codec::Gzip)).await
            }
            outcome => outcome,
        }
    }

    /// The cancellation of the stored copy and the new record share a batch, so that both take effect or neither.
    fn batch(&self, records: &[SetAsideRecord], codec: Codec) -> BatchBuilder {
        let now = Clock::wall().unix_ms();
        let mut batch = BatchBuilder::new(codec.into());
        for aside in records {
            batch.push(now, Some(&aside.stored_key()), None, &[]);
            if self.resend {
                let record = aside.record.clone().due_at(aside.at.due);
                let content = record.content();
                let key = content.key.or(self.key.as_deref().map(str::as_bytes));
                batch.push(now, key, content.value, &content.headers);
            }
        }
        batch
    }
}

impl Writer {
    async fn append(&mut self, cluster: &mut ClusterClient, batch: BatchBuilder) -> Result<(), ClientError> {
        let mut batches = match self.batches.take() {
            Some(batches) => batches,
            None => {
                let mut batches = BatchWriter::new(WriterOptions {
                    tag: Some(tagged::SET_ASIDE),
                    ..WriterOptions::default()
                });
                batches.add_partition(self.place.clone(), self.leader, cluster.new_producer().await?);
                batches
            }
        };
        batches.push_batch(0, batch.finish().map_err(ClientError::unwritable)?, vec![()])?;
        batches.write_all(cluster).await?;
        self.batches = Some(batches);
        Ok(())
    }
}

fn abridged(part: Option<&[u8]>, limit: usize) -> Option<String> {
    match part {
        Some(part) if part.len() > limit => {
            let start = String::from_utf8_lossy(&part[..limit]);
            Some(format!("{start}… ({}; --output json shows all)", bytes(part.len() as u64)))
        }
        _ => text(part),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_value_is_cut_and_says_how_to_see_the_rest() {
        assert_eq!(abridged(None, 3), None);
        assert_eq!(abridged(Some(b"abc"), 3).unwrap(), "abc");
        assert_eq!(abridged(Some(b"abcd"), 3).unwrap(), "abc… (4 bytes; --output json shows all)");
    }
}
