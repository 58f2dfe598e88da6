//! `drave consume --share --exec`: runs a program for each job, and acknowledges the job by its exit status.
//!
//! Each parallel job has a member of its own, which locks one record at a time, so a slow job holds back no other.

mod program;

pub(crate) use program::JobProgram;

use super::shared::{SharedSelection, WAIT};
use crate::terminal::error::CommandError;
use crate::terminal::interruption::Interruption;
use crate::terminal::output::warn;
use crate::terminal::record_format::RecordFormat;
use crate::terminal::stop_signals::on_interrupt;
use client::{AcknowledgeType, ClusterClient, ConsumedRecord, ShareMembership, SharedRecords};
use common::types::counted;
use futures_util::future::join_all;
use std::cell::Cell;
use std::pin::pin;
use std::process::ExitStatus;
use tokio::time::{Instant, sleep, timeout};

/// The state that the workers of one command share.
struct JobPool<'a> {
    selection: &'a SharedSelection<'a>,
    program: &'a JobProgram,
    /// The form of a record on standard input.
    format: &'a RecordFormat,
    /// The jobs that `--count` still allows, without those for which a worker is asking.
    left: Cell<u64>,
    running: Cell<usize>,
    is_stopping: Cell<bool>,
    has_outage: Cell<bool>,
}

struct JobWorker<'a> {
    pool: &'a JobPool<'a>,
    cluster: ClusterClient,
    member: ShareMembership,
}

/// Works until the selection is complete or a signal stops the command, and then lets the running jobs finish.
pub(crate) async fn run_jobs(
    cluster: &mut ClusterClient,
    selection: &SharedSelection<'_>,
    (program, format): (&JobProgram, &RecordFormat),
    parallel: u16,
) -> Result<(), CommandError> {
    if let Some(decoder) = selection.decoder {
        decoder.check_registry(cluster).await?;
    }
    let (left, (running, is_stopping, has_outage)) =
        (Cell::new(selection.count.unwrap_or(u64::MAX)), Default::default());
    let pool = JobPool { selection, program, format, left, running, is_stopping, has_outage };
    let member = || ShareMembership::new(selection.group, selection.topics);
    let workers =
        (0..parallel).map(|_| JobWorker { pool: &pool, cluster: cluster.fork(), member: member() }.run());
    let (mut workers, mut stop) = (pin!(join_all(workers)), Interruption::listen()?);
    on_interrupt("the running programs were abandoned, and their jobs will be delivered again");
    if let Some(outcomes) = stop.cancel(&mut workers).await {
        return outcomes.into_iter().collect();
    }
    pool.is_stopping.set(true);
    if pool.running.get() > 0 {
        warn(&format!(
            "waiting for {}; interrupt again to stop at once",
            counted(pool.running.get(), "running job")
        ));
    }
    workers.await.into_iter().collect::<Result<(), _>>()?;
    if selection.until_end || selection.count.is_some() { Err(CommandError::Interrupted) } else { Ok(()) }
}

impl JobWorker<'_> {
    async fn run(mut self) -> Result<(), CommandError> {
        let outcome = self.work().await;
        if outcome.is_err() {
            self.pool.is_stopping.set(true);
        }
        // The coordinator also removes a silent member, which has no locks.
        let _ = timeout(4 * WAIT, self.cluster.leave_share_group(&self.member)).await;
        outcome
    }

    async fn work(&mut self) -> Result<(), CommandError> {
        let (JobPool { selection, left, is_stopping, .. }, mut quiet_since) = (self.pool, Instant::now());
        while !is_stopping.get() && left.get() > 0 {
            left.update(|left| left - 1);
            let mut received = self.receive().await?;
            let is_quiet = received.ranges.is_empty() && self.member.has_partitions();
            if received.iter_mut().next().is_none() {
                left.update(|left| left + 1);
            }
            self.process(received).await?;
            if !is_quiet {
                quiet_since = Instant::now();
            } else if selection.is_complete(&mut self.cluster, quiet_since).await? {
                break;
            }
        }
        Ok(())
    }

    /// Outlasts an outage of the cluster.
    async fn receive(&mut self) -> Result<SharedRecords, CommandError> {
        loop {
            match self.cluster.receive(&mut self.member, 1, WAIT).await {
                Err(error) if (error.is_outage() || error.is_transient()) && !self.pool.is_stopping.get() => {
                    if !self.pool.has_outage.replace(true) {
                        warn(&format!("{error}; retrying"));
                    }
                    sleep(WAIT).await;
                }
                outcome => {
                    self.pool.has_outage.set(false);
                    return Ok(outcome?);
                }
            }
        }
    }

    async fn process(&mut self, mut received: SharedRecords) -> Result<(), CommandError> {
        let record = received.iter_mut().next().map(|shared| shared.record.clone());
        let mut job = "offsets without a record".to_owned();
        if let Some(record) = record {
            job = format!("job {}:{}:{}", record.topic, record.partition, record.offset);
            let status = if self.pool.is_stopping.get() {
                Ok(None)
            } else {
                self.execute(record, &received).await.map(Some)
            };
            let Ok(Some(status)) = status else {
                if let Err(error) = self.cluster.return_unstarted(&mut self.member, &received).await {
                    warn(&format!("{job} was not started, but may have used an attempt: {error}"));
                }
                return status.map(drop);
            };
            if status.success() {
                received
                    .iter_mut()
                    .take(1)
                    .for_each(|shared| shared.acknowledgement = AcknowledgeType::Accept);
            } else {
                warn(&format!("{job} has failed ({status}), and is released"));
            }
        }
        if let Err(error) = self.cluster.acknowledge(&mut self.member, &received).await {
            warn(&format!("{job} was not acknowledged, and may run again: {error}"));
        }
        Ok(())
    }

    /// Fails only if the program has not begun.
    async fn execute(
        &mut self,
        record: ConsumedRecord,
        locked: &SharedRecords,
    ) -> Result<ExitStatus, CommandError> {
        let JobPool { selection, program, format, running, .. } = self.pool;
        let (record, types) = match selection.decoder {
            Some(decoder) => decoder.decoded(&mut self.cluster, &record).await?,
            None => (record, Default::default()),
        };
        let mut input = vec![];
        format.write(&record, &types, false, &mut input)?;
        running.update(|count| count + 1);
        let status = self.holding(locked, program.run(&record, input)).await;
        running.update(|count| count - 1);
        status
    }

    /// Keeps the membership and the lock while `work` runs. The next acknowledgement reports a lost lock.
    async fn holding<T>(&mut self, locked: &SharedRecords, work: impl Future<Output = T>) -> T {
        let (mut work, mut has_lock) = (pin!(work), true);
        loop {
            let interval = self.member.heartbeat_interval().min(locked.lock / 3).max(WAIT / 5);
            if let Ok(outcome) = timeout(interval, &mut work).await {
                return outcome;
            }
            has_lock = has_lock && self.cluster.renew_locks(&mut self.member, locked).await.is_ok();
            self.cluster.keep_membership(&mut self.member).await;
        }
    }
}
