//! The committer's side of a query: it returns a version that has all records that were committed before.

use crate::broker::{TableServices, TopicProbe};
use crate::error::{TableError, TableResult};
use crate::iceberg::{SnapshotHistory, Version};
use crate::jobs::{JobKey, TableJob};
use common::types::{Offset, Uuid};
use host::metadata_wait::catch_up;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Between two probes of an unavailable partition.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The reason why a table is not up to date.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Staleness {
    /// The offsets that it lacks in the available partitions.
    pub lag: Option<u64>,
    /// `None` if its rounds work.
    pub cause: Option<TableError>,
}

impl From<TableError> for Staleness {
    fn from(cause: TableError) -> Staleness {
        Staleness { cause: Some(cause), ..Staleness::default() }
    }
}

/// Returns the body of the catalog's response. Without a time limit, it has the last version.
pub(crate) async fn load(
    tables: &Arc<TableServices>,
    table: Uuid,
    within: Option<Duration>,
) -> Result<Box<RawValue>, Staleness> {
    let job = tables.jobs.get(JobKey::Keep(table)).ok_or(TableError::NoCommitter)?;
    let version = match within {
        None => committed(&job).ok_or_else(|| job.failure().unwrap_or(TableError::NoCommitter))?,
        Some(limit) => {
            let mut query =
                Query { tables, table, job: &job, goals: BTreeMap::new(), stale: Staleness::default() };
            match timeout(limit, query.await_version()).await {
                Ok(Ok(version)) => version,
                Ok(Err(cause)) => return Err(Staleness { cause: Some(cause), ..query.stale }),
                Err(_) => {
                    // A round that hangs in the store has not failed yet.
                    let outage = || Some(tables.store().ok()?.outage()?.into());
                    let cause = query.stale.cause.or(job.failure()).or_else(outage);
                    return Err(Staleness { cause, ..query.stale });
                }
            }
        }
    };
    let history = if within.is_some() { SnapshotHistory::AlwaysCurrent } else { SnapshotHistory::Real };
    RawValue::from_string(version.for_catalog(history))
        .map_err(|error| TableError::Corrupt(error.to_string()).into())
}

fn committed(job: &TableJob) -> Option<Arc<Version>> {
    job.version().filter(|version| version.number > 0)
}

struct Query<'a> {
    tables: &'a Arc<TableServices>,
    table: Uuid,
    job: &'a TableJob,
    /// The first last stable offset that each partition has reported. Later records do not delay the query.
    goals: BTreeMap<i32, Offset>,
    stale: Staleness,
}

impl Query<'_> {
    async fn await_version(&mut self) -> TableResult<Arc<Version>> {
        // A leader that has been replaced would report an old end.
        self.stale.cause = Some(TableError::Controller("it has not responded".into()));
        catch_up(&self.tables.broker.metadata).await.map_err(TableError::of_controller)?;
        self.stale.cause = None;
        let mut versions = self.job.versions.subscribe();
        loop {
            versions.mark_unchanged();
            let image = self.tables.broker.metadata.image();
            let is_own =
                self.tables.jobs.get(JobKey::Keep(self.table)).is_some_and(|it| std::ptr::eq(&*it, self.job));
            let is_kept = image.tables.get(&self.table).is_some_and(|table| !table.is_dropped);
            let topic = image
                .topics
                .by_id(self.job.topic)
                .filter(|_| is_own && is_kept)
                .ok_or(TableError::NoCommitter)?;
            if let Some(version) = self.job.version() {
                let mut probe =
                    TopicProbe::take(self.tables, topic, &version.progress, self.goals.is_empty()).await;
                if self.goals.is_empty() && probe.logs().any(|(_, log)| log.has_open_transaction) {
                    // A producer's commit returns before the markers are written.
                    TopicProbe::await_markers(self.tables).await;
                    probe = TopicProbe::take(self.tables, topic, &version.progress, true).await;
                }
                let lag = self.lag(&probe);
                self.stale = Staleness { lag: Some(lag), cause: probe.check_complete().err() };
                if lag == 0 && self.stale.cause.is_none() && version.number > 0 {
                    return Ok(version);
                }
                if lag > 0 && !image.configs.has_table(&topic.name) {
                    return Err(TableError::Off);
                }
            }
            self.job.is_wanted.notify_one();
            let _ = timeout(RETRY_INTERVAL, versions.changed()).await;
        }
    }

    fn lag(&mut self, probe: &TopicProbe) -> u64 {
        let lags = probe.logs().map(|(partition, log)| {
            // An unclean election can have lowered the end since.
            let goal = log.stable_end.min(*self.goals.entry(partition).or_insert(log.stable_end));
            (goal - log.next.0).max(0) as u64
        });
        lags.sum()
    }
}
