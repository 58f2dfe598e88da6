//! The task that keeps one table: its rounds, merges, retention and cleaning.

pub(crate) mod queries;
mod round;

use crate::broker::{Schemas, TableServices, TopicProbe};
use crate::columns::ValueKind;
use crate::error::{TableError, TableResult};
use crate::iceberg::{FileMerge, TableLog, VersionDraft, WrittenFile, clean};
use crate::jobs::TableJob;
use common::retries::RetryBackoff;
use config::TopicSetting;
use futures_util::future::join;
use metadata::change::TableDefinition;
use metadata::controller::EditTable;
use metadata::image::{ConfigResource, TopicImage};
use round::{RoundEnd, TableRound};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

/// Between two looks at the logs of a table that nobody queries.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Queries share rounds, which begin at least so far apart. GCS accepts one write of the hint per second.
const ROUND_SPACING: Duration = Duration::from_secs(1);
/// A broker that has so many bytes to convert does not wait for a query, which would then take too long.
const ROUND_BYTES: u64 = 128 << 20;
const FIRST_CLEANING: Duration = Duration::from_secs(60);
const CLEANING_INTERVAL: Duration = Duration::from_hours(1);

/// The settings of a topic that adds records to its table.
struct Settings {
    topic: Arc<TopicImage>,
    kind: ValueKind,
    interval: Duration,
    retention_ms: Option<i64>,
}

struct Committer<'a> {
    tables: &'a Arc<TableServices>,
    table: &'a Arc<TableDefinition>,
    job: &'a TableJob,
    /// The start of the last round, and of the last probe that left nothing to convert.
    last_round: Option<Instant>,
    last_complete: Option<Instant>,
    /// A query waits, or the last round has left records.
    is_due: bool,
}

/// The state that ends with the loaded log: another committer may have raised the floor.
struct Session {
    log: TableLog,
    /// At most one. It runs beside the rounds, so that no query waits for it.
    merges: JoinSet<TableResult<(FileMerge, Vec<WrittenFile>)>>,
    merging_for: u64,
    /// Since the last merge has failed.
    merge_failure: Option<(TableError, Instant)>,
}

/// Never returns.
pub(crate) async fn keep_table(tables: &Arc<TableServices>, table: &Arc<TableDefinition>, job: &TableJob) {
    let committer = Committer { tables, table, job, last_round: None, last_complete: None, is_due: true };
    join(committer.run(), keep_clean(tables, table, job)).await;
}

impl Settings {
    fn of(tables: &TableServices, table: &TableDefinition) -> Option<Settings> {
        let image = tables.broker.metadata.image();
        let topic = image.topics.by_id(table.topic)?.clone();
        let own = image.configs.of(&ConfigResource::topic(&topic.name)).map(|own| &**own);
        Some(Settings {
            topic,
            kind: serde_json::from_value(TopicSetting::TABLE_VALUE.of(own).into()).ok()?,
            interval: TopicSetting::TABLE_COMMIT_MS.of(own),
            retention_ms: Some(TopicSetting::TABLE_RETENTION_MS.of(own)).filter(|ms| *ms >= 0),
        })
    }
}

impl Committer<'_> {
    async fn run(mut self) {
        let (mut session, mut backoff) = (None, RetryBackoff::between(ROUND_SPACING, POLL_INTERVAL));
        loop {
            let settings = Settings::of(self.tables, self.table);
            let outcome =
                self.step(&mut session, settings.as_ref()).await.map_err(|error| self.first_cause(error));
            self.job.note(&outcome);
            let pause = match outcome {
                Ok(RoundEnd::HasMore) => Duration::ZERO,
                Ok(RoundEnd::Complete) => {
                    backoff.restart();
                    settings.map_or(POLL_INTERVAL, |settings| settings.interval.min(POLL_INTERVAL))
                }
                Err(_) => backoff.interval(),
            };
            self.wait(&mut session, pause).await;
        }
    }

    /// An outage of the store also ends the lease.
    fn first_cause(&self, error: TableError) -> TableError {
        if error == TableError::AwaitsLease
            && let Ok(store) = self.tables.store()
            && let Some(outage) = store.any_outage()
        {
            return outage.into();
        }
        error
    }

    async fn wait(&mut self, session: &mut Option<Session>, pause: Duration) {
        let merged = async { session.as_mut()?.merges.join_next().await };
        tokio::select! {
            biased;
            Some(merged) = merged => {
                let merged = merged.unwrap_or_else(|error| Err(TableError::Parquet(error.to_string())));
                self.end_merge(session, merged).await;
            }
            () = self.job.is_wanted.notified(), if !pause.is_zero() => {
                self.is_due = true;
                sleep_until(self.last_round.map_or_else(Instant::now, |last| last + ROUND_SPACING)).await;
            }
            () = sleep(pause) => {}
        }
    }

    async fn step(
        &mut self,
        session: &mut Option<Session>,
        settings: Option<&Settings>,
    ) -> TableResult<RoundEnd> {
        let loaded = if session.is_none() { self.load().await.map(|it| *session = Some(it)) } else { Ok(()) };
        // Without the store, the last known version still tells the lag and the gaps.
        let Some(mut draft) = self.job.version().map(|version| version.draft(self.now())) else {
            return loaded.map(|()| RoundEnd::Complete);
        };
        let Some(settings) = settings else {
            loaded?;
            return self.commit(session, draft).await.map(|()| RoundEnd::Complete);
        };
        let begun = Instant::now();
        let probe = TopicProbe::take(self.tables, &settings.topic, &draft.progress, false).await;
        let round = TableRound { tables: self.tables, table: self.table, kind: settings.kind, probe: &probe };
        round.prepare(&mut draft);
        self.note_lag(&probe, &draft, begun);
        loaded?;
        let converted = self.convert(&round, &mut draft, settings, begun).await;
        self.commit(session, draft).await?;
        if converted == Ok(RoundEnd::Complete)
            && self.last_round == Some(begun)
            && probe.check_complete().is_ok()
        {
            self.note_complete(begun);
        }
        self.expire(session, settings).await?;
        let merging = session.as_mut().map_or(Ok(()), |open| self.tend_merge(open, &round));
        let end = converted?;
        probe.check_complete().and(merging).map(|()| end)
    }

    async fn load(&self) -> TableResult<Session> {
        let log = TableLog::load(self.tables.files(self.table)?, &*self.definition()?).await?;
        self.job.status.lock().gaps = log.current.progress.gaps.clone();
        self.job.versions.send_replace(Some(log.current.clone()));
        Ok(Session { log, merges: JoinSet::new(), merging_for: 0, merge_failure: None })
    }

    /// Unlike `self.table`, it tells whether the table has been written since this task began.
    fn definition(&self) -> TableResult<Arc<TableDefinition>> {
        self.tables.broker.metadata.peek().tables.get(&self.table.id).cloned().ok_or(TableError::NoCommitter)
    }

    fn now(&self) -> i64 {
        self.tables.broker.clock.now().wall.unix_ms()
    }

    fn note_lag(&mut self, probe: &TopicProbe, draft: &VersionDraft, begun: Instant) {
        if probe.lag() == 0 && probe.check_complete().is_ok() {
            self.note_complete(begun);
        } else {
            let mut status = self.job.status.lock();
            (status.lag, status.behind_since) = (probe.lag(), Some(*self.last_complete.get_or_insert(begun)));
        }
        self.job.status.lock().gaps = draft.progress.gaps.clone();
    }

    fn note_complete(&mut self, at: Instant) {
        self.last_complete = Some(at);
        let mut status = self.job.status.lock();
        (status.lag, status.behind_since) = (0, None);
    }

    /// Adds the new records to `draft` if a round is due. After an error, it can have those of some brokers.
    async fn convert(
        &mut self,
        round: &TableRound<'_>,
        draft: &mut VersionDraft,
        settings: &Settings,
        begun: Instant,
    ) -> TableResult<RoundEnd> {
        let schemas = Schemas::authorize(self.tables, &settings.topic.name)?;
        let waited = self.last_round.max(self.last_complete).map_or(Duration::MAX, |since| begun - since);
        self.is_due |= waited.saturating_add(POLL_INTERVAL) > settings.interval
            || round.probe.logs().any(|(_, log)| log.is_urgent)
            || round.largest_share(draft) >= ROUND_BYTES;
        if round.probe.lag() == 0 || !self.is_due {
            self.is_due = false;
            return Ok(RoundEnd::Complete);
        }
        self.tables.store()?.check_writable()?;
        self.last_round = Some(begun);
        let end = round.convert(draft, schemas).await?;
        self.is_due = end == RoundEnd::HasMore;
        Ok(end)
    }

    async fn commit(&self, session: &mut Option<Session>, mut draft: VersionDraft) -> TableResult<()> {
        let mut open = session.take().ok_or(TableError::Superseded)?;
        draft.merging_for = (!open.merges.is_empty()).then_some(open.merging_for);
        let number = draft.number;
        open.log.commit(draft).await?;
        if open.log.current.number > 0 && !self.definition()?.is_written {
            let mark = EditTable::MarkWritten(self.table.id);
            self.tables.broker.metadata.submit(mark).await.map_err(TableError::of_controller)?;
        }
        if open.log.current.number == number {
            self.job.status.lock().gaps = open.log.current.progress.gaps.clone();
            self.job.versions.send_replace(Some(open.log.current.clone()));
        }
        *session = Some(open);
        Ok(())
    }

    /// Applies `drave.table.retention.ms` in a commit of its own.
    async fn expire(&self, session: &mut Option<Session>, settings: &Settings) -> TableResult<()> {
        let clock = self.tables.broker.clock;
        let (Some(open), Some(retention_ms)) =
            (&*session, settings.retention_ms.filter(|_| !clock.holds_all()))
        else {
            return Ok(());
        };
        let (mut draft, now) =
            (open.log.current.draft(self.now()), clock.for_expiry(clock.now()).wall.unix_ms());
        // A merged file expires with its latest row.
        draft.contents.finish_before(now - retention_ms / 2);
        open.log.expire(&mut draft, now.saturating_sub(retention_ms)).await?;
        self.commit(session, draft).await
    }

    /// Starts a merge if one is due. Fails while the last one has failed.
    fn tend_merge(&self, session: &mut Session, round: &TableRound<'_>) -> TableResult<()> {
        let current = &session.log.current;
        let Some(merge) = current.contents.next_merge() else {
            session.merge_failure = None;
            return Ok(());
        };
        let may_retry = session.merge_failure.as_ref().is_none_or(|(_, at)| at.elapsed() >= POLL_INTERVAL);
        if session.merges.is_empty() && may_retry && round.reaches(&merge) {
            session.merging_for = current.number + 1;
            session.merges.spawn(round.merge(merge, current));
        }
        session.merge_failure.as_ref().map_or(Ok(()), |(error, _)| Err(error.clone()))
    }

    async fn end_merge(
        &self,
        session: &mut Option<Session>,
        merged: TableResult<(FileMerge, Vec<WrittenFile>)>,
    ) {
        let Some(open) = session else { return };
        open.merge_failure = merged.as_ref().err().map(|error| (error.clone(), Instant::now()));
        if let Ok((merge, files)) = merged {
            let mut draft = open.log.current.draft(self.now());
            draft.replace(&merge, files);
            // The next step loads the table again, and reports an error that lasts.
            let _ = self.commit(session, draft).await;
        }
    }
}

/// A table that no longer changes is not listed again once its last version is the only one.
async fn keep_clean(tables: &TableServices, table: &TableDefinition, job: &TableJob) {
    let (clock, mut oldest_kept) = (tables.broker.clock, 0);
    sleep(FIRST_CLEANING).await;
    loop {
        if let Some(latest) = job.version().filter(|it| it.number > oldest_kept && !clock.holds_all()) {
            let now = clock.for_expiry(clock.now()).wall;
            let cleaned = async { clean(&tables.files(table)?, &latest, now).await }.await;
            oldest_kept = *cleaned.as_ref().unwrap_or(&0);
            job.status.lock().cleaning_failure = cleaned.err();
        }
        let has_failed = job.status.lock().cleaning_failure.is_some();
        sleep(if has_failed { FIRST_CLEANING } else { CLEANING_INTERVAL }).await;
    }
}
