//! `drave topic copy`

mod pending;
mod settings;
mod writer;

use crate::operations::completion::{group_names, topic_names};
use crate::operations::consume::{RecordSelection, consume};
use crate::operations::position::{POSITIONS, Position};
use crate::operations::schedules::{ScheduleRole, schedule_role_with};
use crate::operations::schemas::decoder::RecordDecoder;
use crate::operations::search::SearchArgs;
use crate::operations::target::ClusterArgs;
use crate::operations::topic_limits::{TopicLimits, set_command};
use crate::terminal::arguments::codec;
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::{tell, warn};
use crate::terminal::screen::Screen;
use clap::Args;
use clap_complete::engine::ArgValueCompleter;
use client::{ClientError, ClusterClient, ClusterTopic, NamedPartition};
use common::types::ErrorCode;
use config::{QUEUE_GROUPS, TopicSetting};
use futures_util::future::join;
use settings::{SourceSettings, TargetCheck};
use std::sync::Arc;
use storage::compress::Codec;
use writer::TopicWriter;

#[derive(Clone, Debug, Args)]
pub(crate) struct CopyArgs {
    /// The topic to copy from
    #[arg(add = ArgValueCompleter::new(topic_names))]
    topic: String,
    /// The target topic. If it does not exist, it is created with the source's partition count and settings
    to: String,
    #[arg(long, value_name = "position", default_value = "start", help = format!("Where to start: {POSITIONS}"), allow_hyphen_values = true)]
    from: Position,
    /// Commits progress to this consumer group, so that rerunning the command resumes the copy
    #[arg(short, long, conflicts_with = "partition", add = ArgValueCompleter::new(group_names))]
    group: Option<String>,
    /// Bootstrap servers of the target cluster, if it differs from the source cluster
    #[arg(long, value_name = "host:port,…")]
    to_bootstrap: Option<String>,
    /// Saved context for the target cluster, if it differs from the source cluster
    #[arg(long, value_name = "name")]
    to_context: Option<String>,
    /// Compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "codec", default_value = "lz4", value_parser = codec)]
    compression: Codec,
    /// Copies a schedule topic as a consumer would see it, instead of copying its pending records
    #[arg(long)]
    raw: bool,
    /// Copies even if the target topic's settings would delete or reject records
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    search: SearchArgs,
    #[arg(skip)]
    decoder: Option<Arc<RecordDecoder>>,
}

struct CopySource {
    topic: ClusterTopic,
    /// Of the selected partitions. Empty with `--raw`.
    leaders: Vec<(NamedPartition, i32)>,
    settings: SourceSettings,
    role: ScheduleRole,
}

enum CopyTarget {
    Open(Box<TopicWriter>),
    Missing(Box<ClusterClient>),
}

impl CopyTarget {
    fn cluster(&self) -> &ClusterClient {
        match self {
            CopyTarget::Open(writer) => &writer.cluster,
            CopyTarget::Missing(cluster) => cluster,
        }
    }
}

impl CopyArgs {
    /// Copies records from `cluster`, which `source` describes.
    pub async fn run(
        mut self,
        cluster: &mut ClusterClient,
        source: &ClusterArgs,
    ) -> Result<(), CommandError> {
        self.decoder = self.search.prepare_decoding(source, None).await?.map(Arc::new);
        if self.decoder.is_some() && self.search.filter.is_empty() {
            return Err(CommandError::Usage(
                "records are copied unchanged, so --decode needs a search such as --field".into(),
            ));
        }
        self.copy(cluster, source).await
    }

    /// Opens the target if it exists.
    async fn find_target(&self, source: &ClusterArgs) -> Result<CopyTarget, CommandError> {
        let other = ClusterArgs {
            bootstrap: self.to_bootstrap.clone(),
            context: self.to_context.clone(),
            ..ClusterArgs::default()
        };
        let is_other = other.bootstrap.is_some() || other.context.is_some();
        let mut cluster = if is_other { other.connect().await? } else { source.connect().await? };
        match cluster.topics(std::slice::from_ref(&self.to)).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                Ok(CopyTarget::Missing(cluster.into()))
            }
            Err(error) => Err(error.into()),
            Ok(_) => Ok(CopyTarget::Open(self.open_writer(cluster).await?.into())),
        }
    }

    async fn open_writer(&self, target: ClusterClient) -> Result<TopicWriter, ClientError> {
        TopicWriter::open(target, [&self.topic, &self.to], self.compression).await
    }

    async fn examine_source(&self, cluster: &mut ClusterClient) -> Result<CopySource, CommandError> {
        let mut lane = cluster.lane();
        let (found, settings) = join(
            cluster.topics(std::slice::from_ref(&self.topic)),
            SourceSettings::of(&mut lane, &self.topic),
        )
        .await;
        let (topic, settings) = (found?.remove(0), settings?);
        let count = topic.partitions.len();
        if let Some(index) = self.search.partition.filter(|index| !(0..count as i32).contains(index)) {
            return Err(CommandError::NotFound(format!("partition {index} does not exist")));
        }
        let is_selected = |index| !self.raw && self.search.partition.is_none_or(|wanted| wanted == index);
        let (leaders, values) = (topic.leaders_of(is_selected)?, settings.limits().values);
        let role = schedule_role_with(cluster, &leaders, Some(&values).filter(|it| !it.is_empty())).await?;
        Ok(CopySource { topic, leaders, settings, role })
    }

    async fn copy(&self, cluster: &mut ClusterClient, source: &ClusterArgs) -> Result<(), CommandError> {
        let (examined, target) = join(self.examine_source(cluster), self.find_target(source)).await;
        let target = target?;
        let is_same_cluster = cluster.cluster_id == target.cluster().cluster_id;
        if self.topic == self.to && is_same_cluster {
            return Err(CommandError::Usage("a topic cannot be copied to itself".into()));
        }
        let CopySource { topic, leaders, settings, role } = examined?;
        let is_schedule = role != ScheduleRole::None;
        let configs =
            if is_schedule { self.prepare_schedule(cluster, target.cluster()).await? } else { vec![] };
        self.selection().check_positions(cluster).await?;
        self.confirm_skipped_jobs(&settings.limits())?;
        let mut writer = match target {
            CopyTarget::Open(writer) => *writer,
            CopyTarget::Missing(mut target) => {
                settings.create_target(&mut target, &topic, &self.to, is_same_cluster, &configs).await?;
                self.open_writer(*target).await?
            }
        };
        writer.keeps_partitions = writer.partitions.len() == topic.partitions.len();
        writer.warns_of_schema_ids = !is_same_cluster;
        let mut stop = Interruption::listen()?;
        let outcome = if is_schedule {
            let copied =
                stop.cancel(self.copy_pending(cluster, (&[topic], &leaders), &role, &mut writer)).await;
            copied.unwrap_or(Err(CommandError::Interrupted)).map_err(|error| match writer.written {
                0 if !stop.is_received() => error,
                count => {
                    error.with_advice(format!("records copied: {count}; delete {} and start again", self.to))
                }
            })
        } else {
            self.check_target(cluster, &settings.limits(), &writer, &mut stop).await?;
            self.copy_log(cluster, &[topic], &mut writer, &mut stop).await
        };
        writer.progress.end()?;
        self.search.filter.warn_of_misses();
        outcome?;
        let needed = writer.limits.needed(&writer.extent);
        if needed.contains_key(TopicSetting::RETENTION_MS.name) {
            warn(&format!(
                "retention will delete the oldest copied records; to keep them: {}",
                set_command(&self.to, &needed)
            ));
        }
        Ok(tell(&format!("records copied: {}", writer.written))?)
    }

    /// The group also commits the records that the filter skips, and a queue deletes committed records.
    fn confirm_skipped_jobs(&self, source: &TopicLimits) -> Result<(), CommandError> {
        let (Some(group), Some(groups)) = (&self.group, source.values.get(QUEUE_GROUPS)) else {
            return Ok(());
        };
        if self.search.filter.is_empty() || !groups.split(',').any(|name| name.trim() == group.as_str()) {
            return Ok(());
        }
        let loss = format!(
            "group {group} also commits the records that do not match, so queue {} will delete them uncopied; \
             to keep them, omit --group",
            self.topic
        );
        Screen::Terminal(None).confirm_losses(&[loss], "Copy anyway?", self.force)
    }

    /// Refuses a target that would lose records, before any is written.
    async fn check_target(
        &self,
        cluster: &mut ClusterClient,
        source: &TopicLimits,
        writer: &TopicWriter,
        stop: &mut Interruption,
    ) -> Result<(), CommandError> {
        writer.limits.warn_of_append_time(&self.to);
        if writer.limits.values.is_empty() {
            warn(&format!("no permission to describe the settings of {}: check its retention", self.to));
        }
        let Some(mut check) = TargetCheck::new(source, writer).filter(|_| !self.force) else { return Ok(()) };
        let selection = RecordSelection { commits: false, is_strict: false, ..self.selection() };
        let read = consume(cluster, &selection, &mut check, stop).await;
        read.outcome.map_err(|error| error.with_advice("nothing was copied".into()))?;
        // The copy counts them again.
        selection.filter.take_unreadable();
        selection.filter.take_undecoded();
        check.verdict(&self.to)
    }

    async fn copy_log(
        &self,
        cluster: &mut ClusterClient,
        source: &[ClusterTopic],
        writer: &mut TopicWriter,
        stop: &mut Interruption,
    ) -> Result<(), CommandError> {
        let selection = RecordSelection { described: Some(source), ..self.selection() };
        let read = consume(cluster, &selection, writer, stop).await;
        if writer.identity.is_recreated {
            return read.outcome.map_err(|error| match self.group {
                Some(_) => error.with_advice("use a new --group".into()),
                None => error,
            });
        }
        let mut advice = format!("the copy is incomplete; records copied: {}", writer.written);
        if let Some(how) = read.continuation {
            advice += &format!("; {how}");
        }
        if writer.has_unwritten() {
            advice += "; resuming may duplicate the last records";
        }
        read.outcome.map_err(|error| error.with_advice(advice))
    }

    fn selection(&self) -> RecordSelection<'_> {
        RecordSelection {
            topics: std::slice::from_ref(&self.topic),
            described: None,
            partition: self.search.partition,
            from: self.from,
            until: Some(self.search.until.unwrap_or(Position::End)),
            filter: self.search.filter.clone(),
            decoder: self.decoder.as_deref(),
            count: self.search.count,
            max_silence: None,
            group: self.group.as_deref(),
            commits: true,
            committed: true,
            is_strict: true,
        }
    }
}
