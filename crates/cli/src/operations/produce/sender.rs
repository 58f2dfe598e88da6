//! Distributes records over the partitions of a topic.

use super::import_warnings::ImportWarning;
use super::input::{InputFormat, InputReader, MAX_LINE_BYTES, NumberedRecords};
use super::tombstones::TombstoneRoute;
use super::written_lines::{LineMark, WrittenLines};
use super::{BATCH_RECORDS, targets};
use crate::operations::record_warning::{RecordWarning, ignored_delay, is_tombstone};
use crate::operations::schemas::encoder::PartEncoder;
use crate::operations::topic_identity::TopicIdentity;
use crate::operations::topic_limits::{RecordExtent, TopicLimits, set_command};
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::warn;
use crate::terminal::record_lines::{InputRecord, LineFormat};
use crate::terminal::screen::Screen;
use client::{
    BatchWriter, ClientError, ClusterClient, NamedPartition, NewRecord, WriteEvent, WriterOptions,
    partition_of,
};
use common::seam::Clock;
use common::types::ErrorCode;
use futures_util::future::try_join3;
use std::collections::BTreeMap;
use std::future::pending;
use std::io::Read;
use std::time::Duration;
use storage::batch::{Prepared, ProducerFields};
use storage::compress::{Codec, Compression};
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, timeout};

/// Just below the default of `socket.request.max.bytes`, at which a broker closes the connection.
const MAX_REQUEST_BYTES: usize = (100 << 20) - 1024;
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);
/// A broker may need the controller for a producer id, but records are accepted without one.
const PRODUCER_ID_TIME: Duration = Duration::from_secs(3);

pub(crate) struct LineProducer<'a> {
    cluster: &'a mut ClusterClient,
    topic: &'a str,
    /// The partitions that can get records, with their leaders.
    leaders: Vec<(NamedPartition, i32)>,
    limits: TopicLimits,
    identity: TopicIdentity,
    writer: BatchWriter<LineMark>,
    /// The first failure of a partition.
    failure: Option<CommandError>,
    options: SendOptions,
    pub stop: Interruption,
    /// Chooses the partition for records without a key.
    turn: usize,
    /// The time at which the user was last told of each kind of wait.
    told_of_wait: BTreeMap<&'static str, Instant>,
    /// Uncompressed bytes of imported records, by partition.
    imported: BTreeMap<usize, u64>,
    import_warning: ImportWarning,
    written: WrittenLines,
    /// The first and the last written offset, by partition.
    offsets: BTreeMap<i32, (i64, i64)>,
}

pub(crate) struct SendOptions {
    pub partition: Option<i32>,
    pub codec: Codec,
    pub batch_records: u32,
    /// How long a batch waits for a full queue or for in-sync replicas.
    pub wait: Duration,
    /// That limit does not apply to a full queue, because the source of the input will not send it again.
    pub outwaits_queue: bool,
    /// Ignores the partitions of exported records.
    pub repartition: bool,
    /// Imports records even if the topic's settings would delete or reject them.
    pub force: bool,
    pub encoders: Vec<PartEncoder>,
    pub warnings: Vec<RecordWarning>,
    /// If it is `None`, it is looked up at the first tombstone.
    pub tombstone_route: Option<TombstoneRoute>,
}

impl SendOptions {
    pub fn new(codec: Codec) -> SendOptions {
        let wait = Duration::from_secs(10);
        SendOptions {
            partition: None,
            codec,
            batch_records: BATCH_RECORDS,
            wait,
            outwaits_queue: false,
            repartition: false,
            force: false,
            encoders: vec![],
            warnings: vec![],
            tombstone_route: None,
        }
    }
}

impl<'a> LineProducer<'a> {
    pub async fn open(
        cluster: &'a mut ClusterClient,
        topic: &'a str,
        options: SendOptions,
    ) -> Result<LineProducer<'a>, CommandError> {
        let (mut for_limits, mut for_id) = (cluster.lane(), cluster.lane());
        let names = [topic.to_owned()];
        let limits = async { Ok(TopicLimits::of(&mut for_limits, topic).await) };
        // A user who may not write learns that from the first batch.
        let producer =
            async { Ok(timeout(PRODUCER_ID_TIME, for_id.new_producer()).await.ok().and_then(Result::ok)) };
        let (found, limits, producer) = try_join3(cluster.create_by_use(&names), limits, producer).await?;
        let (leaders, limits) = (targets(&found[0], options.partition)?, limits?);
        let identity = TopicIdentity::of(&found);
        let mut writer = BatchWriter::new(WriterOptions {
            codec: options.codec,
            batch_records: options.batch_records as usize,
            batch_bytes: limits.batch_budget(),
            wait: options.wait,
            outwaits_queue: options.outwaits_queue,
            tag: None,
        })
        .with_ids(identity.ids());
        for (place, leader) in &leaders {
            writer.add_partition(place.clone(), *leader, producer.unwrap_or(ProducerFields::NONE));
        }
        Ok(LineProducer {
            leaders,
            limits,
            identity,
            writer,
            failure: None,
            cluster,
            topic,
            options,
            stop: Interruption::default(),
            turn: uuid::Uuid::new_v4().as_fields().0 as usize,
            told_of_wait: BTreeMap::new(),
            imported: BTreeMap::new(),
            import_warning: ImportWarning::None,
            written: WrittenLines::default(),
            offsets: BTreeMap::new(),
        })
    }

    pub(crate) async fn write_lines(
        &mut self,
        lines: LineFormat,
        format: Option<InputFormat>,
        input: Box<dyn Read + Send>,
    ) -> Result<(), CommandError> {
        let max_line_bytes = match self.options.codec {
            Codec::None if self.options.encoders.is_empty() => {
                self.limits.max_batch_bytes().unwrap_or(MAX_REQUEST_BYTES)
            }
            _ => MAX_LINE_BYTES,
        };
        let encoders = std::mem::take(&mut self.options.encoders);
        let chunks = InputReader { lines, format, max_line_bytes, encoders }.start(input)?;
        let mut stop = std::mem::take(&mut self.stop);
        let read = stop.cancel(self.take_input(chunks)).await.unwrap_or(Err(CommandError::Interrupted));
        let was_busy = !self.writer.is_idle();
        // The lines that were read are written even after an error in a later one, or after a signal.
        let written = match stop.cancel(self.drain()).await {
            Some(written) => written,
            None => {
                if self.writer.is_delayed() {
                    self.writer.close_all();
                }
                stop.finish(self.drain()).await.unwrap_or(Ok(())).and(Err(CommandError::Interrupted))
            }
        };
        let outcome = async {
            let sent = written.and(read);
            if matches!(sent, Ok(()) | Err(CommandError::Client(_))) {
                let failure = if let Err(CommandError::Client(error)) = &sent { Some(error) } else { None };
                let is_checked = was_busy && !self.writer.has_sent_names();
                let verified = self.identity.verify_writes(self.cluster, is_checked, failure);
                stop.cancel(verified).await.ok_or(CommandError::Interrupted)??;
            }
            sent?;
            // Ctrl-C also ends the writer of the pipe, and the end of the input can arrive before the signal.
            stop.cancel(tokio::task::yield_now()).await.ok_or(CommandError::Interrupted)
        };
        let outcome = outcome.await;
        if self.identity.is_recreated {
            return outcome;
        }
        outcome.map_err(|error| error.with_advice(self.written.advice(self.writer.unwritten())))
    }

    pub async fn write_record(&mut self, record: InputRecord) -> Result<(), CommandError> {
        self.push(&vec![(1, record)]).await?;
        self.drain().await
    }

    /// Ends with the input, or when a partition has failed.
    async fn take_input(
        &mut self,
        mut chunks: Receiver<Result<NumberedRecords, CommandError>>,
    ) -> Result<(), CommandError> {
        while self.failure.is_none() {
            let has_room = self.writer.has_room();
            let next = async { if has_room { chunks.recv().await } else { pending().await } };
            match self.writer.advance(self.cluster, next).await {
                Some(Some(chunk)) => self.push(&chunk?).await?,
                Some(None) => break,
                None => self.take_events(),
            }
        }
        Ok(())
    }

    /// Waits until each record is written or given up.
    async fn drain(&mut self) -> Result<(), CommandError> {
        self.writer.seal_all()?;
        self.take_events();
        while !self.writer.is_idle() {
            self.writer.advance(self.cluster, pending::<()>()).await;
            self.take_events();
        }
        self.failure.take().map_or(Ok(()), Err)
    }

    fn take_events(&mut self) {
        for event in self.writer.take_events() {
            match event {
                WriteEvent::Written { partition, first_offset, marks } => {
                    let ((_, index), _) = self.leaders[partition];
                    let last = first_offset + marks.len() as i64 - 1;
                    self.offsets.entry(index).or_insert((first_offset, last)).1 = last;
                    self.written.note_written(&marks);
                }
                WriteEvent::Delayed { error, is_unlimited } => self.tell_of_wait(&error, is_unlimited),
                WriteEvent::Failed { error, first, .. } => {
                    self.writer.close_all();
                    self.failure.get_or_insert(match error.code() {
                        Some(ErrorCode::MessageTooLarge) => {
                            CommandError::Refused(format!("line {}: too long: {error}", first.line))
                        }
                        _ => error.into(),
                    });
                }
            }
        }
    }

    fn tell_of_wait(&mut self, error: &ClientError, is_unlimited: bool) {
        let action = match error.code() {
            Some(ErrorCode::NotEnoughReplicas) if is_unlimited => "waiting for room (--wait sets a limit)",
            _ if is_unlimited => "waiting for the queue's leader",
            // Leaders move in any healthy cluster.
            Some(ErrorCode::NotLeaderOrFollower | ErrorCode::UnknownTopicOrPartition) => return,
            _ => "retrying",
        };
        if self.told_of_wait.get(action).is_none_or(|told| told.elapsed() >= REMINDER_INTERVAL) {
            self.told_of_wait.insert(action, Instant::now());
            warn(&format!("{error}; {action}"));
        }
    }

    /// Records without a key of one call go to the same partition.
    async fn push(&mut self, records: &NumberedRecords) -> Result<(), CommandError> {
        self.turn += 1;
        self.check_import(records)?;
        let is_due =
            |warning: &mut RecordWarning| records.iter().any(|(_, record)| (warning.applies)(record));
        self.options.warnings.extract_if(.., is_due).for_each(|warning| warn(&warning.text));
        let (now, budget) = (Clock::wall().unix_ms(), self.limits.batch_budget());
        let mut headers = vec![];
        for (line, record) in records {
            let own = self.partition_for(record);
            // A tombstone with a partition of its own comes from an export.
            let further = if is_tombstone(record) && record.partition != Some(own) {
                self.tombstone_route().await?.further_partitions(record, own, self.leaders.len())
            } else {
                vec![]
            };
            headers.clear();
            headers.extend(record.headers());
            let (key, value) = (record.key.as_deref(), record.value.as_deref());
            let new = NewRecord { timestamp: record.timestamp.unwrap_or(now), key, value, headers: &headers };
            let large =
                (record.max_encoded_size() > budget).then(|| self.own_batch(*line, new)).transpose()?;
            let mark = self.written.next_mark(*line);
            for at in further.into_iter().chain([own]) {
                match &large {
                    Some(batch) => self.writer.push_batch(at, batch.clone(), vec![mark])?,
                    None => self.writer.push(at, new, mark)?,
                }
            }
        }
        Ok(())
    }

    /// Gives these warnings when they apply, and also that of delays which the topic ignores.
    pub(crate) fn warn_of(&mut self, warnings: Vec<RecordWarning>) {
        self.options.warnings.extend(warnings);
        self.options.warnings.extend(ignored_delay(self.topic, &self.limits));
    }

    /// Tells the user of a page where the records are.
    pub(crate) fn report_offsets(&self, screen: &mut Screen) {
        let Screen::Page(page) = screen else { return };
        page.lines.extend(self.offsets.iter().map(|(partition, (first, last))| match last - first {
            0 => format!("Produced to partition {partition} at offset {first}."),
            _ => format!("Produced to partition {partition} at offsets {first} to {last}."),
        }));
    }

    /// Refuses exported records that the topic would delete or reject because of their age or volume.
    fn check_import(&mut self, records: &NumberedRecords) -> Result<(), CommandError> {
        let mut extent = RecordExtent::default();
        for (line, record) in records {
            let Some(timestamp) = record.timestamp else { continue };
            if self.imported.is_empty() {
                self.limits.warn_of_append_time(self.topic);
                self.import_warning = ImportWarning::of(&self.limits);
            }
            if let Some(message) = self.import_warning.check(record) {
                warn(&format!("line {line}: {message}"));
            }
            extent.add_time(timestamp);
            let bytes = self.imported.entry(self.partition_for(record)).or_default();
            *bytes += record.max_encoded_size() as u64;
            extent.partition_bytes = extent.partition_bytes.max(*bytes);
        }
        let needed = self.limits.needed(&extent);
        if needed.is_empty() || self.options.force {
            return Ok(());
        }
        let (topic, command) = (self.topic, set_command(self.topic, &needed));
        Err(CommandError::Refused(format!(
            "{topic} would delete or reject records: run {command}, or add --force"
        )))
    }

    fn partition_for(&self, record: &InputRecord) -> usize {
        let count = self.leaders.len();
        match (record.partition.filter(|_| !self.options.repartition), &record.key) {
            (Some(original), _) if original < count => original,
            (_, Some(key)) => partition_of(key, count),
            (original, None) => original.unwrap_or(self.turn) % count,
        }
    }

    async fn tombstone_route(&mut self) -> Result<TombstoneRoute, ClientError> {
        if let Some(known) = self.options.tombstone_route {
            return Ok(known);
        }
        // In an import, each tombstone follows the records of its key.
        let limits = self.imported.is_empty().then_some(&self.limits);
        let route = TombstoneRoute::find(self.cluster, &self.leaders, limits).await?;
        route.warning(self.topic).inspect(|warning| warn(warning));
        Ok(*self.options.tombstone_route.insert(route))
    }

    /// The batch of a record that is too large to share one.
    fn own_batch(&self, line: u64, record: NewRecord<'_>) -> Result<Prepared, CommandError> {
        let batch = if self.imported.is_empty() {
            record.alone(Compression::from(self.options.codec))
        } else {
            self.limits.fitting_batch(self.options.codec, record)
        }?;
        if batch.size() > self.limits.max_batch_bytes().unwrap_or(0).max(MAX_REQUEST_BYTES) {
            let size = batch.size();
            return Err(CommandError::Refused(format!(
                "line {line}: too long: {size} bytes exceed max.message.bytes"
            )));
        }
        Ok(batch)
    }
}
