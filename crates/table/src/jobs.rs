//! Runs a task for each table whose committer this broker is.

use crate::broker::{TableServices, TopicProbe, release_logs};
use crate::committer::{POLL_INTERVAL, keep_table};
use crate::error::{TableError, TableResult};
use crate::iceberg::{StoredProgress, Version, delete_all};
use common::retries::RetryBackoff;
use common::seam;
use common::types::{BrokerId, Uuid};
use futures_util::future::{BoxFuture, join};
use host::backup_broker;
use host::steps::FAILOVER_TIME;
use metadata::MetadataImage;
use metadata::change::TableDefinition;
use metadata::controller::EditTable;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::sync::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use transport::wire::tables::TableGap;

/// The first pause after a failure, which is usually a leader change that is about to end.
const FIRST_RETRY: Duration = Duration::from_millis(100);
/// A write that was under way when its table was dropped has arrived by then.
const LATE_WRITES: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum JobKey {
    /// With the id of the topic. The others have that of the table.
    Create(Uuid),
    Keep(Uuid),
    Delete(Uuid),
}

#[derive(Default)]
pub(crate) struct Jobs(Mutex<BTreeMap<JobKey, Arc<TableJob>>>);

/// The state that a task shares with queries and reports.
pub(crate) struct TableJob {
    pub topic: Uuid,
    pub topic_name: String,
    /// `None` until the table is loaded.
    pub versions: watch::Sender<Option<Arc<Version>>>,
    /// A query waits for a round.
    pub is_wanted: Notify,
    pub status: Mutex<JobStatus>,
}

#[derive(Clone, Default)]
pub(crate) struct JobStatus {
    /// The latest error, and the time of the first one.
    pub failure: Option<(TableError, Instant)>,
    pub cleaning_failure: Option<TableError>,
    /// In offsets, as of the last probe.
    pub lag: u64,
    /// The last time up to which the table was known to be complete, if it has lagged since.
    pub behind_since: Option<Instant>,
    /// Includes those that are not committed yet.
    pub gaps: Vec<TableGap>,
    /// Of a dropped table. `None` until they are listed.
    pub files_left: Option<u64>,
}

impl JobStatus {
    /// The latest error, unless a failover can explain it.
    pub fn lasting_failure(&self) -> Option<&TableError> {
        self.failure.as_ref().filter(|(_, since)| since.elapsed() >= FAILOVER_TIME).map(|(error, _)| error)
    }
}

impl TableJob {
    pub fn version(&self) -> Option<Arc<Version>> {
        self.versions.borrow().clone()
    }

    pub fn is_on(&self, image: &MetadataImage) -> bool {
        image.topics.by_id(self.topic).is_some() && image.configs.has_table(&self.topic_name)
    }

    pub fn failure(&self) -> Option<TableError> {
        self.status.lock().failure.clone().map(|(error, _)| error)
    }

    pub fn note<T>(&self, outcome: &TableResult<T>) {
        let mut status = self.status.lock();
        let since = status.failure.as_ref().map_or_else(Instant::now, |(_, since)| *since);
        status.failure = outcome.as_ref().err().map(|error| (error.clone(), since));
    }

    /// Repeats `attempt` until it succeeds.
    async fn retry<T, F: Future<Output = TableResult<T>>>(&self, attempt: impl Fn() -> F) -> T {
        let backoff = RetryBackoff::between(FIRST_RETRY, POLL_INTERVAL);
        loop {
            let outcome = attempt().await;
            self.note(&outcome);
            match outcome {
                Ok(done) => return done,
                Err(_) => backoff.wait().await,
            }
        }
    }
}

impl Jobs {
    pub fn get(&self, key: JobKey) -> Option<Arc<TableJob>> {
        self.0.lock().get(&key).cloned()
    }

    pub fn all(&self) -> Vec<(JobKey, Arc<TableJob>)> {
        self.0.lock().iter().map(|(key, job)| (*key, job.clone())).collect()
    }
}

/// The leader of the topic's first partition, which spreads the tables over the brokers.
pub(crate) fn committer_of(image: &MetadataImage, topic: Uuid) -> Option<BrokerId> {
    image.topics.by_id(topic).and_then(|topic| topic.partition(0)?.leader).or_else(|| backup_broker(image))
}

/// The jobs of all brokers, each with the id and the name of its topic.
pub(crate) fn all_jobs(image: &MetadataImage) -> Vec<(JobKey, Uuid, &str)> {
    let key = |it: &TableDefinition| if it.is_dropped { JobKey::Delete(it.id) } else { JobKey::Keep(it.id) };
    let mut jobs =
        Vec::from_iter(image.tables.values().map(|it| (key(it), it.topic, it.topic_name.as_str())));
    let kept = BTreeSet::from_iter(image.tables.values().filter(|it| !it.is_dropped).map(|it| it.topic));
    let new = image.table_topics().filter(|topic| !kept.contains(&topic.id));
    jobs.extend(new.map(|topic| (JobKey::Create(topic.id), topic.id, topic.name.as_str())));
    jobs
}

/// Never returns. A cluster without tables has no thread for them.
pub fn run(tables: Arc<TableServices>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let has_jobs =
            |image: &Arc<MetadataImage>| !image.tables.is_empty() || image.table_topics().next().is_some();
        if tables.broker.metadata.watch().wait_for(has_jobs).await.is_err() {
            return;
        }
        tables.broker.replicas.caught_up(1).await;
        let all = async move {
            tables.thread.get_or_init(Handle::current);
            join(follow_metadata(&tables), release_logs(&tables)).await;
        };
        seam::run_dedicated("tables", Box::pin(all)).await;
    })
}

async fn follow_metadata(tables: &Arc<TableServices>) {
    let (mut images, mut tasks) = (tables.broker.metadata.watch(), JoinSet::new());
    let mut running = BTreeMap::<JobKey, AbortHandle>::new();
    loop {
        let image = images.borrow_and_update().clone();
        let own =
            all_jobs(&image).into_iter().filter(|it| committer_of(&image, it.1) == Some(tables.broker.id));
        let own = BTreeMap::from_iter(own.map(|(key, topic, name)| (key, (topic, name))));
        for (key, task) in running.extract_if(.., |key, _| !own.contains_key(key)) {
            task.abort();
            // Waiting queries then look for the next committer.
            tables.jobs.0.lock().remove(&key).inspect(|job| _ = job.versions.send_replace(None));
        }
        for (key, (topic, name)) in own {
            running.entry(key).or_insert_with(|| {
                let (versions, is_wanted, status) = Default::default();
                let job = Arc::new(TableJob { topic, topic_name: name.into(), versions, is_wanted, status });
                tables.jobs.0.lock().insert(key, job.clone());
                tasks.spawn(perform(tables.clone(), key, job))
            });
        }
        while tasks.try_join_next().is_some() {}
        if images.changed().await.is_err() {
            return;
        }
    }
}

async fn perform(tables: Arc<TableServices>, key: JobKey, job: Arc<TableJob>) {
    let definition = |id| tables.broker.metadata.image().tables.get(&id).cloned();
    match key {
        JobKey::Create(_) => job.retry(|| create(&tables, &job)).await,
        JobKey::Keep(id) if let Some(table) = definition(id) => keep_table(&tables, &table, &job).await,
        JobKey::Delete(id) if let Some(table) = definition(id) => delete(&tables, &table, &job).await,
        JobKey::Keep(_) | JobKey::Delete(_) => {}
    }
}

/// Needs no object store, so that a gap is noticed even if the store is down from the start.
async fn create(tables: &Arc<TableServices>, job: &TableJob) -> TableResult<()> {
    let (metadata, topic) = (&tables.broker.metadata, job.topic);
    // A restore raises the log start offsets last.
    let is_loaded = |image: &Arc<MetadataImage>| image.topics.by_id(topic).is_some_and(|it| !it.is_loading());
    let image = metadata.watch().wait_for(is_loaded).await.map(|image| image.clone());
    let known =
        image.ok().and_then(|image| image.topics.by_id(topic).cloned()).ok_or(TableError::NoCommitter)?;
    let probe = TopicProbe::take(tables, &known, &StoredProgress::default(), false).await;
    probe.check_complete()?;
    let first_offsets = probe.logs().map(|(_, log)| log.next.0..log.stable_end).collect();
    metadata.submit(EditTable::Create { topic, first_offsets }).await.map_err(TableError::of_controller)
}

async fn delete(tables: &TableServices, table: &TableDefinition, job: &TableJob) {
    let on_progress = |left: usize| job.status.lock().files_left = Some(left as u64);
    let pass = || async { delete_all(&tables.files(table)?, on_progress).await };
    job.retry(pass).await;
    on_progress(0);
    sleep(LATE_WRITES).await;
    job.retry(pass).await;
    job.retry(|| async {
        tables.broker.metadata.submit(EditTable::Remove(table.id)).await.map_err(TableError::of_controller)
    })
    .await;
}
