//! Distributes records over the partitions of a topic, and tracks which lines are written.

use super::import_warnings::ImportWarning;
use super::input::{CHUNK_BYTES, InputFormat, InputReader, MAX_LINE_BYTES, NumberedRecords};
use super::tombstones::TombstoneRoute;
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
use bytes::Bytes;
use client::{ClientError, ClusterClient, NamedPartition, OffsetAt, partition_of};
use common::retries::RetryBackoff;
use common::seam::Clock;
use common::types::{ErrorCode, counted};
use std::collections::BTreeMap;
use std::io::Read;
use std::slice::from_ref;
use std::time::Duration;
use storage::batch::BatchBuilder;
use storage::compress::{Codec, Compression};
use tokio::time::{Instant, sleep};
use transport::wire::queues::{QUEUE_FULL, SCHEDULE_FULL};

/// Just below the default of `socket.request.max.bytes`, at which a broker closes the connection.
const MAX_REQUEST_BYTES: usize = (100 << 20) - 1024;
const REMINDER_INTERVAL: Duration = Duration::from_mins(1);

/// A full queue or schedule has the error code of missing replicas, the only one after which all producers retry.
fn is_full(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { why, .. } if [QUEUE_FULL, SCHEDULE_FULL].iter().any(|full| why.starts_with(full)))
}

/// Outlasts restarts and elections. A batch that met a closed connection could not be repeated safely.
async fn serving_leader(cluster: &mut ClusterClient, place: &NamedPartition) -> Result<i32, ClientError> {
    let mut has_told = false;
    loop {
        let probe = async {
            let mut leaders = vec![];
            for topic in cluster.topics(from_ref(&place.0)).await? {
                leaders = topic.leaders()?;
            }
            leaders.retain(|(partition, _)| partition == place);
            cluster
                .offsets(&leaders, OffsetAt::End)
                .await
                .map(|_| leaders.pop().map_or(-1, |(_, leader)| leader))
        };
        match probe.await {
            Err(error) if error.is_outage() || error.is_transient() => {
                if !std::mem::replace(&mut has_told, true) {
                    warn(&format!("{error}; waiting for the queue's leader"));
                }
                sleep(Duration::from_secs(1)).await;
            }
            outcome => return outcome,
        }
    }
}

pub(crate) struct LineProducer<'a> {
    cluster: &'a mut ClusterClient,
    topic: &'a str,
    /// The partitions that can get records, with their leaders.
    leaders: Vec<(NamedPartition, i32)>,
    limits: TopicLimits,
    options: SendOptions,
    pub stop: Interruption,
    /// Chooses the partition for records without a key.
    turn: usize,
    /// The time at which the user was last told of a wait.
    told_of_wait: Option<Instant>,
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

#[derive(Default)]
struct WrittenLines {
    records: usize,
    /// All lines up to this one are written.
    last_line: u64,
    /// The number of written records after a gap.
    ahead: usize,
    /// A batch has neither been acknowledged nor rejected.
    is_in_doubt: bool,
}

impl WrittenLines {
    fn advice(&self) -> String {
        let mut text = format!("records written: {}", self.records);
        if self.last_line > 0 {
            text += &format!("; continue at line {0} (tail -n +{0})", self.last_line + 1);
        }
        if self.ahead > 0 {
            text += &format!(
                "; {} went to other partitions and would be duplicated",
                counted(self.ahead, "later line")
            );
        }
        if self.is_in_doubt {
            text += "; the last batch was not acknowledged, but may have been written too";
        }
        text
    }
}

impl<'a> LineProducer<'a> {
    pub async fn open(
        cluster: &'a mut ClusterClient,
        topic: &'a str,
        options: SendOptions,
    ) -> Result<LineProducer<'a>, CommandError> {
        Ok(LineProducer {
            leaders: targets(cluster, topic, options.partition).await?,
            limits: TopicLimits::of(cluster, topic).await?,
            cluster,
            topic,
            options,
            stop: Interruption::default(),
            turn: uuid::Uuid::new_v4().as_fields().0 as usize,
            told_of_wait: None,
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
        let mut identity = TopicIdentity::of(self.cluster, &[self.topic.to_owned()]).await?;
        let encoders = std::mem::take(&mut self.options.encoders);
        let mut chunks = InputReader { lines, format, max_line_bytes, encoders }.start(input)?;
        let outcome = async {
            while let Some(chunk) = self.stop.cancel(chunks.recv()).await.ok_or(CommandError::Interrupted)? {
                self.send(&chunk?).await?;
            }
            self.stop.cancel(identity.verify(self.cluster)).await.ok_or(CommandError::Interrupted)??;
            // Ctrl-C also ends the writer of the pipe, and the end of the input can arrive before the signal.
            self.stop.cancel(tokio::task::yield_now()).await.ok_or(CommandError::Interrupted)
        };
        let outcome = outcome.await;
        if identity.is_recreated {
            return outcome;
        }
        outcome.map_err(|error| error.with_advice(self.written.advice()))
    }

    /// Records without a key of one call go to the same partition.
    pub async fn send(&mut self, records: &NumberedRecords) -> Result<(), CommandError> {
        self.turn += 1;
        self.check_import(records)?;
        let is_due =
            |warning: &mut RecordWarning| records.iter().any(|(_, record)| (warning.applies)(record));
        self.options.warnings.extract_if(.., is_due).for_each(|warning| warn(&warning.text));
        let mut batches = self.plan(records).await?.into_iter().peekable();
        let mut outcome = Ok(());
        while let Some((at, members)) = batches.peek() {
            let members: Vec<_> = members.iter().map(|index| &records[*index]).collect();
            outcome = self.append(*at, &members).await;
            if outcome.is_err() {
                break;
            }
            batches.next();
        }
        let mut is_written = vec![true; records.len()];
        batches.flat_map(|(_, members)| members).for_each(|index| is_written[index] = false);
        let gap = is_written.iter().take_while(|is_written| **is_written).count();
        self.written.ahead = is_written[gap..].iter().filter(|is_written| **is_written).count();
        self.written.records += gap + self.written.ahead;
        self.written.last_line = records[..gap].last().map_or(self.written.last_line, |(line, _)| *line);
        outcome
    }

    pub(crate) fn warn_of_ignored_delays(&mut self) {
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

    /// The partition and the record indexes of each batch, ordered by first record.
    async fn plan(&mut self, records: &NumberedRecords) -> Result<Vec<(usize, Vec<usize>)>, ClientError> {
        let (partitions, max_bytes) = (self.leaders.len(), self.limits.batch_budget(CHUNK_BYTES));
        let mut batches: Vec<(usize, Vec<usize>)> = vec![];
        // The index and size of the last batch of each partition.
        let mut open: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
        for (index, (_, record)) in records.iter().enumerate() {
            let (own, size) = (self.partition_for(record), record.max_encoded_size());
            // A tombstone with a partition of its own comes from an export.
            let further = if is_tombstone(record) && record.partition != Some(own) {
                self.tombstone_route().await?.further_partitions(record, own, partitions)
            } else {
                vec![]
            };
            for at in further.into_iter().chain([own]) {
                if let Some((last, bytes)) = open.get_mut(&at)
                    && *bytes + size <= max_bytes
                    && batches[*last].1.len() < self.options.batch_records as usize
                {
                    *bytes += size;
                    batches[*last].1.push(index);
                } else {
                    open.insert(at, (batches.len(), size));
                    batches.push((at, vec![index]));
                }
            }
        }
        Ok(batches)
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

    fn encode(&self, records: &[&(u64, InputRecord)]) -> Result<Bytes, CommandError> {
        let now = Clock::wall().unix_ms();
        let fill = |mut batch: BatchBuilder| {
            for (_, record) in records {
                let headers: Vec<_> = record.headers().collect();
                batch.push(
                    record.timestamp.unwrap_or(now),
                    record.key.as_deref(),
                    record.value.as_deref(),
                    &headers,
                );
            }
            batch
        };
        let batch = if self.imported.is_empty() {
            fill(BatchBuilder::new(Compression::from(self.options.codec))).finish()
        } else {
            self.limits.fitting_batch(self.options.codec, &fill)
        };
        let batch = batch.map_err(ClientError::unwritable)?.to_bytes();
        if batch.len() > self.limits.max_batch_bytes().unwrap_or(0).max(MAX_REQUEST_BYTES) {
            let (line, size) = (records[0].0, batch.len());
            return Err(CommandError::Refused(format!(
                "line {line}: too long: {size} bytes exceed max.message.bytes"
            )));
        }
        Ok(batch)
    }

    async fn append(&mut self, at: usize, records: &[&(u64, InputRecord)]) -> Result<(), CommandError> {
        let batch = self.encode(records)?;
        let (place, mut leader) = self.leaders[at].clone();
        let begun = Instant::now();
        let backoff = RetryBackoff::between(Duration::from_millis(200), Duration::from_millis(500));
        while !self.stop.is_received() {
            let outcome = self.stop.finish(self.cluster.produce(&place, leader, batch.clone())).await;
            let Some(outcome) = outcome else {
                self.written.is_in_doubt = true;
                break;
            };
            let error = match outcome {
                Ok(first) => {
                    self.offsets.entry(place.1).or_insert((first, first)).1 =
                        first + records.len() as i64 - 1;
                    return Ok(());
                }
                Err(error) => error,
            };
            let has_no_limit = self.options.outwaits_queue && is_full(&error);
            match error.code() {
                // The broker has appended nothing, so a retry cannot duplicate records.
                Some(ErrorCode::NotEnoughReplicas) if has_no_limit || begun.elapsed() < self.options.wait => {
                    if self.told_of_wait.is_none_or(|told| told.elapsed() >= REMINDER_INTERVAL) {
                        self.told_of_wait = Some(Instant::now());
                        let action =
                            if has_no_limit { "waiting for room (--wait sets a limit)" } else { "retrying" };
                        warn(&format!("{error}; {action}"));
                    }
                    self.stop.cancel(backoff.wait()).await;
                    if has_no_limit {
                        leader = self
                            .stop
                            .cancel(serving_leader(self.cluster, &place))
                            .await
                            .unwrap_or(Ok(leader))?;
                    }
                }
                Some(ErrorCode::MessageTooLarge) => {
                    return Err(CommandError::Refused(format!("line {}: too long: {error}", records[0].0)));
                }
                code => {
                    self.written.is_in_doubt = matches!(
                        code,
                        None | Some(ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend)
                    );
                    return Err(error.into());
                }
            }
        }
        Err(CommandError::Interrupted)
    }
}
