//! `drave produce`

use crate::operations::completion::topic_names;
use crate::operations::partitions::{PartitionChoice, RecordPlace, leaders};
use crate::operations::produce::input::{InputFormat, InputReader, MAX_LINE_BYTES};
use crate::operations::produce::sender::{LineProducer, SendOptions};
use crate::operations::produce::tombstones::TombstoneRoute;
use crate::operations::produce::{BATCH_RECORDS, targets};
use crate::operations::record_warning::{has_delay, ignored_delay, is_tombstone};
use crate::operations::schedules::{ScheduleRole, schedule_role};
use crate::operations::schemas::encoder::EncodeArgs;
use crate::operations::target::ClusterArgs;
use crate::operations::topic_limits::TopicLimits;
use crate::terminal::arguments::{assignment, codec};
use crate::terminal::duration::parse_duration;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::visible;
use crate::terminal::record_lines::{InputRecord, LineFormat};
use crate::terminal::screen::Screen;
use bytes::Bytes;
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use clap_complete::engine::ArgValueCompleter;
use client::{ClusterClient, ConsumedRecord};
use common::types::counted;
use futures_util::future::join;
use std::collections::BTreeMap;
use std::io::{Cursor, IsTerminal, stdin};
use std::time::Duration;
use storage::compress::Codec;
use storage::schema_id::RecordPart;

const SHOWN_KEY_CHARS: usize = 200;

#[derive(Clone, Debug, Args)]
pub struct ProduceArgs {
    /// The name of the topic
    #[arg(add = ArgValueCompleter::new(topic_names))]
    pub(crate) topic: String,
    /// Input format. Defaults to json if the first line comes from drave consume --output json
    #[arg(long, value_name = "format", conflicts_with_all = ["key", "separator", "null", "again"])]
    input: Option<InputFormat>,
    /// Partitions JSON records by key. By default they keep their partition if it exists in the topic
    #[arg(long, conflicts_with = "partition")]
    repartition: bool,
    /// Imports JSON records even if the topic's settings would delete or reject them
    #[arg(long)]
    force: bool,
    /// How long to retry while a queue is full or there are too few in-sync replicas. Defaults to 10s, but input
    /// that is not typed waits for a full queue without a limit
    #[arg(long, value_name = "duration", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Sets this key on every record
    #[arg(short, long, conflicts_with = "separator")]
    key: Option<String>,
    /// Splits each line into a key and a value at this separator
    #[arg(short, long, value_name = "text", value_parser = NonEmptyStringValueParser::new())]
    separator: Option<String>,
    /// Marker for a null key or value. A record with a null value is a tombstone
    #[arg(long, value_name = "text")]
    null: Option<String>,
    /// Adds this header to every record; may be repeated
    #[arg(short = 'H', long = "header", value_name = "name=value", value_parser = assignment)]
    headers: Vec<(String, String)>,
    /// Produces only to this partition. By default, records are partitioned by key, as in the Java client
    #[arg(short, long)]
    partition: Option<i32>,
    /// Produces a copy of this record, with its key, value and headers, instead of reading standard input
    #[arg(
        long,
        value_name = "topic:partition:offset",
        conflicts_with_all = ["key", "separator", "null", "headers", "encode", "encode_key", "value_schema", "key_schema"]
    )]
    again: Option<RecordPlace>,
    /// With --again, produces a tombstone for the record's key instead of a copy, which deletes the key
    #[arg(long, requires = "again")]
    tombstone: bool,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "codec", default_value = "none", value_parser = codec)]
    compression: Codec,
    /// How many records a batch can hold. Share group consumers acquire whole batches
    #[arg(long, value_name = "records", default_value_t = BATCH_RECORDS, value_parser = clap::value_parser!(u32).range(1..))]
    batch_records: u32,
    #[command(flatten)]
    schemas: EncodeArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ProduceArgs {
    pub async fn run(self) -> Result<(), CommandError> {
        let mut cluster = self.cluster.connect_after_start().await?;
        let mut screen = Screen::Terminal(self.cluster.output);
        self.perform(&mut cluster, &mut screen).await
    }

    pub(crate) async fn perform(
        self,
        cluster: &mut ClusterClient,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let defaults = SendOptions::new(self.compression);
        let mut options = SendOptions {
            partition: self.partition,
            batch_records: self.batch_records,
            wait: if matches!(screen, Screen::Page(_)) {
                Duration::ZERO
            } else {
                self.wait.unwrap_or(defaults.wait)
            },
            outwaits_queue: self.wait.is_none()
                && matches!(screen, Screen::Terminal(_))
                && !stdin().is_terminal()
                && self.again.is_none(),
            repartition: self.repartition,
            force: self.force,
            encoders: self.schemas.encoders(&self.topic, cluster, &self.cluster, screen).await?,
            ..defaults
        };
        let has_line_options = self.key.is_some() || self.separator.is_some() || self.null.is_some();
        let is_lines = has_line_options || matches!(screen, Screen::Page(_));
        let input = self.input.or(is_lines.then_some(InputFormat::Lines));
        if self.again.is_none() && matches!(screen, Screen::Terminal(_)) {
            let mut registry = cluster.lane();
            let warnings = self.schemas.warnings(&self.topic, &mut registry, &self.cluster, screen);
            let (warnings, producer) =
                join(warnings, LineProducer::open(cluster, &self.topic, options)).await;
            let mut producer = producer?;
            producer.warn_of(warnings);
            producer.stop = Interruption::listen()?;
            return producer.write_lines(self.line_format(), input, Box::new(stdin())).await;
        }
        options.warnings = self.schemas.warnings(&self.topic, cluster, &self.cluster, screen).await;
        match &self.again {
            Some(place) => resend(cluster, place, &self.topic, options, self.tombstone, screen).await,
            None => self.write_typed(cluster, input, options, screen).await,
        }
    }

    fn line_format(&self) -> LineFormat {
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (name.clone().into_bytes(), Some(value.clone().into_bytes())));
        LineFormat {
            key: self.key.clone(),
            separator: self.separator.clone(),
            headers: headers.collect(),
            null: self.null.clone(),
            ..LineFormat::default()
        }
    }

    /// Writes the lines that the user of a page has typed.
    async fn write_typed(
        &self,
        cluster: &mut ClusterClient,
        input: Option<InputFormat>,
        mut options: SendOptions,
        screen: &mut Screen,
    ) -> Result<(), CommandError> {
        let Screen::Page(page) = screen else { return Ok(()) };
        let text = std::mem::take(&mut page.input);
        let finds = |is_wanted: &dyn Fn(&InputRecord) -> bool| {
            let reader = InputReader {
                lines: self.line_format(),
                format: input,
                max_line_bytes: MAX_LINE_BYTES,
                encoders: vec![],
            };
            reader.finds(Box::new(Cursor::new(text.clone())), is_wanted)
        };
        page.lines.extend(page_warnings(cluster, &self.topic, &mut options, finds).await?);
        screen.announce(&format!(
            "Produce {} to topic {}?",
            counted(text.lines().count(), "record"),
            self.topic
        ))?;
        let mut producer = LineProducer::open(cluster, &self.topic, options).await?;
        producer.write_lines(self.line_format(), input, Box::new(Cursor::new(text))).await?;
        producer.report_offsets(screen);
        Ok(())
    }
}

/// The warnings that a terminal gets while it sends. `finds` says whether the input has a certain record.
async fn page_warnings(
    cluster: &mut ClusterClient,
    topic: &str,
    options: &mut SendOptions,
    finds: impl Fn(&dyn Fn(&InputRecord) -> bool) -> bool,
) -> Result<Vec<String>, CommandError> {
    if finds(&has_delay) {
        // The topic may not exist yet.
        options
            .warnings
            .extend(ignored_delay(topic, &TopicLimits::of(cluster, topic).await.unwrap_or_default()));
    }
    let due = options.warnings.drain(..).filter(|warning| finds(&warning.applies));
    let mut warnings = Vec::from_iter(due.map(|warning| warning.text));
    // A plan must not create the topic.
    if finds(&is_tombstone)
        && let Ok(found) = cluster.topics(&[topic.to_owned()]).await
    {
        let (leaders, limits) =
            (targets(&found[0], options.partition)?, TopicLimits::of(cluster, topic).await?);
        let route =
            options.tombstone_route.insert(TombstoneRoute::find(cluster, &leaders, Some(&limits)).await?);
        warnings.extend(route.warning(topic));
    }
    Ok(warnings)
}

/// Produces a copy of a record, or a tombstone for its key.
async fn resend(
    cluster: &mut ClusterClient,
    place: &RecordPlace,
    topic: &str,
    mut options: SendOptions,
    as_tombstone: bool,
    screen: &mut Screen,
) -> Result<(), CommandError> {
    let mut record = existing(cluster, place, screen).await?;
    let mut warnings = std::mem::take(&mut options.warnings);
    // A copy in the same topic goes to the same partition, but a cancellation to all partitions of a schedule.
    let mut keeps_partition = place.place.0 == topic;
    if as_tombstone {
        let Some(key) = &record.key else {
            return Err(CommandError::Refused(format!(
                "record {place} has no key, so no tombstone can delete it"
            )));
        };
        // Nobody recognises a binary key, such as an Avro one, by its bytes.
        let text = std::str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control));
        let key = text.map(|text| visible(&format!(" ({text:.SHOWN_KEY_CHARS$})"))).unwrap_or_default();
        let question = format!("Produce a tombstone for the key of record {place}{key} to topic {topic}?");
        record.value = None;
        record.headers.retain(|(name, _)| name == RecordPart::Key.header());
        let partition = leaders(cluster, &[PartitionChoice::single(&place.place)]).await?;
        keeps_partition &= schedule_role(cluster, &partition).await? == ScheduleRole::None;
        if keeps_partition {
            let limits = TopicLimits::of(cluster, topic).await?;
            if !limits.is_compacted() && !limits.values.is_empty() {
                screen.warn(format!("warning: {topic} is not compacted, so a tombstone deletes nothing"))?;
            }
        }
        screen.announce(&question)?;
    } else {
        warnings.retain(|warning| (warning.applies)(&record));
        warnings.into_iter().try_for_each(|warning| screen.warn(warning.text))?;
        screen.announce(&format!("Produce a copy of record {place} to topic {topic}?"))?;
    }
    options.partition = options.partition.or(keeps_partition.then_some(place.place.1));
    let mut producer = LineProducer::open(cluster, topic, options).await?;
    producer.write_record(record).await?;
    producer.report_offsets(screen);
    Ok(())
}

/// Reads a record that a command names.
async fn existing(
    cluster: &mut ClusterClient,
    at: &RecordPlace,
    screen: &mut Screen,
) -> Result<InputRecord, CommandError> {
    let leader = leaders(cluster, &[PartitionChoice::single(&at.place)]).await?[0].1;
    let Some(found) = read_at(cluster, leader, at, false).await? else {
        return Err(CommandError::NotFound(format!("record {at} does not exist")));
    };
    if found.is_transactional && read_at(cluster, leader, at, true).await?.is_none() {
        screen.warn(format!(
            "warning: record {at} belongs to an aborted or undecided transaction, but all consumers will see the new \
             record"
        ))?;
    }
    let copy = |bytes: Bytes| bytes.to_vec();
    let headers = found.headers.into_iter().map(|(name, value)| (name.into_bytes(), value.map(copy)));
    Ok(InputRecord {
        key: found.key.map(copy),
        value: found.value.map(copy),
        headers: headers.collect(),
        ..InputRecord::default()
    })
}

async fn read_at(
    cluster: &mut ClusterClient,
    leader: i32,
    RecordPlace { place, offset }: &RecordPlace,
    committed: bool,
) -> Result<Option<ConsumedRecord>, CommandError> {
    let mut position = BTreeMap::from_iter([(place.clone(), *offset)]);
    let read = cluster.fetch(leader, &mut position, Duration::ZERO, committed).await?;
    Ok(read.into_iter().find(|record| record.offset == *offset))
}
