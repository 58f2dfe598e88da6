//! The names of the tables, and their state for commands and metrics.

use crate::broker::{BrokerStep, TableServices, TopicProbe};
use crate::error::TableError;
use crate::iceberg::Version;
use crate::jobs::{JobKey, all_jobs, committer_of};
use common::types::{BrokerId, Uuid};
use config::TopicSetting;
use futures_util::future::{BoxFuture, join_all};
use metadata::MetadataImage;
use metadata::change::{Operation, TableDefinition};
use metadata::image::ConfigResource;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tiered::TableFiles;
use transport::wire::tables::{TablePhase, TableProgress, TableReport};

const TIMEOUT: Duration = Duration::from_secs(5);
/// A new topic or a leader change causes shorter failures.
const MIN_FAILURE_TIME: Duration = Duration::from_secs(2);

pub struct NamedTable<'a> {
    /// A new topic can have the name of a deleted one, so the table of that one has its id in its name.
    pub name: String,
    pub topic_name: &'a str,
    pub phase: TablePhase,
    /// `None` until it is created.
    pub definition: Option<&'a TableDefinition>,
    pub(crate) topic: Uuid,
    has_topic: bool,
    key: JobKey,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct JobReport {
    progress: Option<TableProgress>,
    failure: Option<String>,
}

/// A table whose committer this broker is.
#[derive(Debug)]
pub struct ObservedTable {
    pub name: String,
    /// Without columns and gaps.
    pub progress: TableProgress,
    pub behind_for: Duration,
    pub is_stopped: bool,
}

impl<'a> NamedTable<'a> {
    /// The permission for an operation on the table: on a topic, or else on the cluster. The ACLs of a deleted topic
    /// may be meant for its successor.
    pub fn permission(&self, operation: Operation) -> (Operation, Option<&'a str>) {
        if self.has_topic { (operation, Some(self.topic_name)) } else { (Operation::Alter, None) }
    }
}

/// By name.
pub fn named_tables(image: &MetadataImage) -> Vec<NamedTable<'_>> {
    let mut tables = vec![];
    for (key, topic, topic_name) in all_jobs(image) {
        let (JobKey::Create(id) | JobKey::Keep(id) | JobKey::Delete(id)) = key;
        let has_topic = image.topics.by_id(topic).is_some();
        let phase = match key {
            JobKey::Delete(_) => TablePhase::Dropping,
            _ if !has_topic => TablePhase::TopicDeleted,
            _ if image.configs.has_table(topic_name) => TablePhase::On,
            _ => TablePhase::Off,
        };
        let name = if has_topic { topic_name.into() } else { TableFiles::name(topic_name, id) };
        let definition = image.tables.get(&id).map(|table| &**table);
        tables.push(NamedTable { name, topic_name, phase, definition, topic, has_topic, key });
    }
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    tables
}

/// One report for each table. The progress comes from the committers.
pub fn report_tables<'a>(
    tables: &'a Arc<TableServices>,
    image: &'a MetadataImage,
    named: &'a [NamedTable<'a>],
    with_progress: bool,
) -> BoxFuture<'a, Vec<TableReport>> {
    Box::pin(async move {
        let mut by_committer = BTreeMap::<_, Vec<_>>::new();
        for table in named.iter().filter(|_| with_progress) {
            by_committer.entry(committer_of(image, table.topic)).or_default().push(table.key);
        }
        let asked =
            by_committer.into_iter().filter_map(|(committer, keys)| Some(ask(tables, committer?, keys)));
        let mut jobs = BTreeMap::from_iter(join_all(Vec::from_iter(asked)).await.concat());
        let report = |table: &NamedTable<'_>| {
            let JobReport { progress, failure } = jobs.remove(&table.key).unwrap_or_default();
            let own = image.configs.of(&ConfigResource::topic(table.topic_name)).map(|own| &**own);
            TableReport {
                name: table.name.clone(),
                topic: table.topic_name.into(),
                id: table.definition.map(|it| it.id),
                phase: table.phase,
                value: TopicSetting::TABLE_VALUE.of(own).filter(|_| table.phase == TablePhase::On),
                location: table.definition.and_then(|it| Some(tables.files(it).ok()?.location())),
                progress,
                failure,
            }
        };
        named.iter().map(report).collect()
    })
}

async fn ask(
    tables: &Arc<TableServices>,
    committer: BrokerId,
    keys: Vec<JobKey>,
) -> Vec<(JobKey, JobReport)> {
    let reports = tables.ask(committer, BrokerStep::Report(keys.clone()), TIMEOUT).await;
    let failed = |error: TableError| JobReport { progress: None, failure: Some(error.to_string()) };
    let reports = reports.unwrap_or_else(|error| vec![failed(error); keys.len()]);
    keys.into_iter().zip(reports).collect()
}

pub(crate) async fn of_jobs(tables: &Arc<TableServices>, keys: Vec<JobKey>) -> Vec<JobReport> {
    join_all(keys.into_iter().map(async |key| of_job(tables, key).await.unwrap_or_default())).await
}

async fn of_job(tables: &Arc<TableServices>, key: JobKey) -> Option<JobReport> {
    let job = tables.jobs.get(key)?;
    let status = job.status.lock().clone();
    let mut progress = status.files_left.map(|files| TableProgress { files, ..TableProgress::default() });
    if let Some(version) = job.version() {
        let mut lag = None;
        if let Some(topic) = tables.broker.metadata.image().topics.by_id(job.topic) {
            let probe = TopicProbe::take(tables, topic, &version.progress, false).await;
            lag = probe.check_complete().ok().map(|()| probe.lag());
        }
        progress = Some(TableProgress {
            lag,
            gaps: status.gaps,
            columns: version.columns.outline(),
            ..counts(&version)
        });
    }
    let failure = status.failure.filter(|(_, since)| since.elapsed() >= MIN_FAILURE_TIME);
    Some(JobReport { progress, failure: failure.map(|(error, _)| error.to_string()) })
}

fn counts(version: &Version) -> TableProgress {
    let totals = version.contents.totals();
    TableProgress {
        rows: totals.rows,
        undecoded_rows: totals.undecoded,
        files: totals.files,
        bytes: totals.bytes,
        ..TableProgress::default()
    }
}

/// The tables that are turned on.
pub fn observe(tables: &TableServices) -> Vec<ObservedTable> {
    let image = tables.broker.metadata.image();
    let mut observed = vec![];
    for (key, job) in tables.jobs.all() {
        if matches!(key, JobKey::Delete(_)) || !job.is_on(&image) {
            continue;
        }
        let counts = job.version().map(|version| counts(&version)).unwrap_or_default();
        let status = job.status.lock();
        observed.push(ObservedTable {
            name: job.topic_name.clone(),
            progress: TableProgress { lag: Some(status.lag), ..counts },
            behind_for: status.behind_since.map_or(Duration::ZERO, |since| since.elapsed()),
            is_stopped: status.lasting_failure().is_some(),
        });
    }
    observed
}
